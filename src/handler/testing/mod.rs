//! Runs without side effects: test cases and the preflight of a config.

pub(crate) mod case;
mod failover;
pub(crate) mod preflight;
pub(crate) mod removal;
