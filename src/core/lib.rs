//! The decisions of picored, without I/O.
//!
//! All decisions are made here: which members are alive, which applications are healthy, what happened, what a handler
//! is told and what it may reach. Nothing here reads a clock, a file or a socket, starts a thread, or prints. Time
//! comes in as [`time::Now`], randomness comes from a seed, and effects leave as values. `Cargo.toml` lists the few
//! crates that can be used here, and `clippy.toml` forbids the calls that would break the rule.
//!
//! Layers, from the bottom up; none imports a layer above it:
//! 1. values: [`time`], [`name`], [`event`], [`snapshot`], [`policy`], [`config`]
//! 2. state machines, which never import each other
//! 3. [`node`], which owns the state machines

pub mod agreement;
pub mod ask;
pub mod broadcast;
pub mod claim;
pub mod config;
pub mod contacts;
pub mod defences;
pub mod digest;
pub mod envelope;
pub mod event;
pub mod foreign;
pub mod governor;
pub mod health;
pub mod identity;
pub mod lead;
pub mod ledger;
pub mod letter;
pub mod lock;
pub mod membership;
pub mod message;
pub mod name;
pub mod node;
pub mod plan;
pub mod policy;
pub mod receipt;
pub mod record;
pub mod reload;
pub mod restart;
pub mod route;
#[cfg(test)]
mod seeds;
pub mod snapshot;
pub mod stale;
pub mod status;
pub mod time;
pub mod versions;
pub mod view;
pub mod vote;
pub mod wire;
