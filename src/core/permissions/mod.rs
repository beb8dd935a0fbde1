//! What a handler may do: the rights that it asks for, the grants of the config, and the approved component.

pub mod approval;
mod dry_run;
pub mod incidents;
pub mod lock;
pub mod policy;
pub mod shape;
pub mod signature;
pub(crate) mod token;
pub mod wants;
