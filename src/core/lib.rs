//! The decisions of picored, without I/O.
//!
//! All decisions are made here: which members are alive, which applications are healthy, what happened, what a handler
//! is told and what it may reach. Nothing here reads a clock, a file or a socket, starts a thread, or prints. Time
//! comes in as [`types::time::Now`], randomness comes from a seed, and effects leave as values. `Cargo.toml` lists the
//! few crates that can be used here, and `clippy.toml` forbids the calls that would break the rule.
//!
//! Start at [`node`], which owns all state. `tests/logic/core/layers.rs` says which module may import which.

pub mod boundary;
pub mod cluster;
pub mod config;
pub mod dispatcher;
mod drift;
pub mod election;
pub mod governor;
mod jobs;
pub mod lifecycle;
pub mod local;
pub mod membership;
pub mod node;
mod peers;
pub mod permissions;
mod protection;
pub mod protocol;
pub mod publisher;
mod rollout;
#[cfg(test)]
mod seeds;
mod turns;
pub mod types;
pub mod uptime;
mod values;
mod visits;
