//! Explanations for operators: what is in DNS and why, and which settings of a valid config cannot work.

pub(crate) mod config_lint;
pub(crate) mod denial;
pub(crate) mod explain;
pub(crate) mod uptime;

pub use self::explain::verdict::{Verdict, current_problems};
