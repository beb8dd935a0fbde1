//! Whole nodes of picored on a seeded virtual network and clock: hours of a cluster's life in seconds.
//!
//! A [`Simulation`] has machines, and each runs the core as the daemon does. Every effect of a node is carried out: on
//! its [`Disk`], by its [`Handlers`], or on the [`Network`], which loses, delays, repeats, reorders and cuts. What the
//! nodes do is compared with the truth at that moment ([`Report`], [`Invariant`]).
//!
//! Nothing here reads a clock or has randomness of its own, so the same seed gives the same history. The tests in
//! `tests/logic` use it, and `picored sim` ships it.
//!
//! The same network also carries plain foca ([`System::Foca`]): a simulator in which nothing ever fails proves nothing.

mod bare;
mod disk;
mod fingerprint;
mod handlers;
mod machine;
mod measure;
mod network;
mod oracle;
mod problems;
mod program;
mod provider;
mod report;
mod scenario;
mod simulation;
mod template;
mod trace;
mod visitors;

pub use disk::{Disk, DiskState};
pub use handlers::{ChatMessage, Component, Handlers, version};
pub use machine::Files;
pub use network::{Conditions, CutId, Datagram, Network, Packets, Tcp, Traffic};
pub use oracle::{CAUSE_WINDOW, Cause, Invariant, Removals, SETTLE_TIME, Violation, judge_protection};
pub use problems::run_with_problems;
pub use program::System;
pub use provider::{Api, MAX_WRITE_DELAY, Mood, Provider, RUN_TIMEOUT, Sets};
pub use report::Report;
pub use scenario::{Fault, FaultKind, Progress, Scenario, ScenarioError};
pub use simulation::{
    Caller, Calls, Checks, Command, EPOCH_MS, Firewall, Jobs, Order, Rollouts, Simulation, Turns, component,
};
pub use template::{Template, address, fallback_name, node_name, published};
pub use trace::{Line, Trace, What};
pub use visitors::Served;
