//! What nodes send each other: messages and broadcasts, their encoding, encryption and replay protection.

pub mod broadcast;
pub mod contacts;
pub mod envelope;
pub mod identity;
pub mod message;
pub mod receipt;
pub mod record;
pub mod restart;
pub mod route;
pub mod vote;
pub mod wire;
