//! The part of the status that describes signed orders and how far each node has got with them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::digest::Digest;

/// How far an order has got in the cluster. When two nodes disagree, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The nodes fetch, compile and try the new version. The old one still runs everywhere.
    Staging,
    /// A node refused the order, or its trial failed. Any old version still runs.
    Refused,
    /// The new version runs, and all nodes go back if it fails.
    Probation,
    /// The new version failed, and the order's fallback runs.
    RolledBack,
    /// The new version runs and stays.
    Confirmed,
}

impl Phase {
    /// The phase's name in JSON, events and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Staging => "staging",
            Self::Refused => "refused",
            Self::Probation => "probation",
            Self::RolledBack => "rolled-back",
            Self::Confirmed => "confirmed",
        }
    }

    /// What the phase means, for people.
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Staging => "the servers prepare and try a signed order",
            Self::Refused => "the order is refused, and any old version still runs",
            Self::Probation => "the new version takes over, and all servers go back if its first runs fail",
            Self::RolledBack => "the new version failed, so all servers go back",
            Self::Confirmed => "the order is in force, and is no longer rolled back automatically",
        }
    }

    /// Whether the order decides what runs, so that it replaces all earlier ones.
    pub const fn is_committed(self) -> bool {
        !matches!(self, Self::Staging | Self::Refused)
    }
}

/// How far one node has got with an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// It does not have the order yet, or has not reported on it.
    Waiting,
    /// It fetches the component from another node.
    Fetching,
    /// It checks and compiles the component.
    Compiling,
    /// It can switch at any time.
    Ready,
    /// It tries the new version in a dry run.
    Trying,
    /// It is ready, and the dry run has passed.
    Tried,
    /// It runs what the order's phase demands: the new version, or the fallback after a rollback.
    Done,
    /// It does not accept the order, or cannot carry it out.
    Refused,
    /// The order was refused, so the node runs what it ran before.
    Unchanged,
    /// It is down or has left, and catches up when it returns.
    Offline,
    /// It cannot take part: its release is too old, or its config names no operator key.
    Unable,
}

impl Step {
    /// The step's name in JSON and tables.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Fetching => "fetching",
            Self::Compiling => "compiling",
            Self::Ready => "ready",
            Self::Trying => "trying",
            Self::Tried => "tried",
            Self::Done => "done",
            Self::Refused => "refused",
            Self::Unchanged => "unchanged",
            Self::Offline => "offline",
            Self::Unable => "unable",
        }
    }

    /// Whether the node has nothing more to do in the order's present phase.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Refused | Self::Unchanged | Self::Offline | Self::Unable)
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// One verified order for a handler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutStatus {
    /// The handler's name.
    pub handler: String,
    /// The SHA-256 of the signed order.
    pub order: Digest,
    /// Its sequence number.
    pub sequence: u64,
    /// How far it has got.
    pub phase: Phase,
    /// Why it was refused or rolled back; otherwise empty.
    pub reason: String,
    /// Whether the order is confirmed, or a run on probation has succeeded on a node that is up: on each of them, if
    /// each runs the handler.
    pub has_succeeded: bool,
    /// Whether this node has no answers to the order's present phase from a majority, so that it may be wrong.
    pub lacks_majority: bool,
    /// Every known node, by name.
    pub nodes: Vec<NodeProgress>,
}

impl RolloutStatus {
    /// Whether staging is over, and no node that is up has anything left to do.
    pub fn is_settled(&self) -> bool {
        self.phase != Phase::Staging && self.nodes.iter().all(|node| node.step.is_final())
    }
}

/// An order that other nodes report as in force, and that this node cannot verify.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectedOrder {
    /// The handler that they report it for.
    pub handler: String,
    /// The SHA-256 of the signed order.
    pub order: Digest,
    /// Why this node rejects it.
    pub reason: String,
}

/// One node's part in a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgress {
    /// The node's name.
    pub node: String,
    /// How far it has got.
    pub step: Step,
    /// Why it refuses the order, or cannot take part; otherwise empty.
    pub reason: String,
}

/// The signed section that a handler runs with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedStatus {
    /// The sequence number of the order that has the section.
    pub sequence: u64,
    /// Whether the config has a section of the same name, which is ignored.
    pub overrides_config: bool,
}
