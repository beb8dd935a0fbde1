//! Tests of the core's public functions, and of the layers of the code. Tests of whole nodes are in `../node`.
#![allow(clippy::unwrap_used, reason = "clippy knows tests, not the functions that they share")]

mod approvals;
mod config;
mod encoded_slash;
mod layers;
mod lifecycle;
mod policy;
mod presence;
mod reload;
mod target;
