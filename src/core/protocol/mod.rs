//! What nodes send each other: messages and broadcasts, their encoding, encryption and replay protection.

pub(crate) mod accepted;
pub mod broadcast;
pub(crate) mod chosen;
pub mod envelope;
pub mod identity;
pub mod job;
pub mod keys;
pub mod message;
pub mod name_state;
pub mod node_state;
pub mod reasons;
pub mod receipt;
pub mod replay;
pub mod reports;
pub mod restart;
pub mod rollout;
pub mod route;
pub mod turn;
pub mod values;
pub(crate) mod verdicts;
pub mod vote;
pub mod wire;
