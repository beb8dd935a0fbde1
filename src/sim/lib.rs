//! Whole nodes of picored on a seeded virtual network and clock: hours of a cluster's life in seconds.
//!
//! A [`Simulation`] has machines, and each runs the core as the daemon does: membership, node states, view, plan and
//! deliveries. The [`Network`] between them loses, delays, repeats, reorders and cuts. What the nodes report is
//! compared with the truth at that moment ([`Report`]). Nothing here reads a clock or has randomness of its own, so the
//! same seed gives the same history. The tests beside this crate use it, and `picored sim` ships it.
//!
//! The same network also carries plain foca ([`System::Foca`]): a simulator in which nothing ever fails proves nothing.

mod bare;
mod machine;
mod measure;
mod network;
mod oracle;
mod program;
mod provider;
mod report;
mod scenario;
mod simulation;
mod template;
mod trace;

pub use network::{Conditions, CutId, Network, Packets};
pub use oracle::{CAUSE_WINDOW, Cause, Removals, SETTLE_TIME};
pub use program::System;
pub use provider::{MAX_WRITE_DELAY, Mood, RUN_TIMEOUT};
pub use report::Report;
pub use scenario::{Fault, FaultKind, Progress, Scenario, ScenarioError};
pub use simulation::{EPOCH_MS, Simulation};
pub use template::{Template, fallback_name, node_name};
pub use trace::{Line, What};
