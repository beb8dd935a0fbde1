//! What nodes send each other: messages and broadcasts, their encoding, encryption and replay protection.
//!
//! The first byte of a datagram is the newest version of the protocol that its sender speaks. `wire` has the bytes of
//! all messages, but not their types. A node seals with its first cluster key, and also accepts a second one.

pub(crate) mod accepted;
pub mod broadcast;
pub(crate) mod chosen;
pub mod config_digests;
pub mod drill;
pub mod envelope;
pub(crate) mod episode;
pub mod feed;
pub mod gone;
pub mod identity;
pub mod job;
pub mod keys;
pub mod message;
pub mod name_state;
pub mod node_state;
pub(crate) mod overflow;
pub mod reasons;
pub mod receipt;
mod release;
pub mod replay;
pub mod reports;
pub mod restart;
pub mod rollout;
pub mod route;
mod short_digest;
pub mod turn;
pub mod values;
pub(crate) mod verdicts;
pub mod visit_reports;
pub mod vote;
pub mod wire;
