//! The parts of the config's reader that other files in TOML use too, such as the test cases of handlers.
//!
//! So their mistakes look like those of a config: all come at once, each with its place and a remedy.

pub use super::advice::did_you_mean;
pub use super::error::{Findings, Reported, all};
pub use super::raw::{Table, Text, as_scalar, as_text, document, wrong_type};
pub use super::validate::app_check::headers;
pub use super::validate::handler::{Lists, pairs};
pub use super::validate::managed::{argument_shapes, shapes};
pub use super::validate::secret::made_up_auth;
pub use super::validate::tags::TagReader;
pub use super::validate::value::{count, duration, name, parse_name, required_duration};
pub use super::validate::{one_of, unique};
