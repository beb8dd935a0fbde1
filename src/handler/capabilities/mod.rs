//! What a guest can import from the host.

pub(crate) mod http;
pub(crate) mod imports;
pub(crate) mod keyvalue;
