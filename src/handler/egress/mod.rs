//! What every way out of the sandbox shares.

pub(crate) mod fence;
pub(crate) mod secrets;
