//! What a node that ends for a restart tells its next life, so that the restart delays no decision.
//!
//! A node without such a note starts as after a crash. It votes only after one lease, counts failed checks and silence
//! from the start, and does not know which applications it had reached as an observer.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::protocol::identity::Identity;
use crate::protocol::vote::Ballot;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;

/// An older note says nothing about the present.
pub const FRESH: Duration = Duration::from_secs(10);

/// The note. Only the very next life of the node may get it: a later one would not know of the votes in between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartNote {
    /// The node that wrote it.
    pub node: NodeName,
    /// When that node ended.
    pub ended: Wall,
    /// The lease that it had granted.
    pub lease: Lease,
    /// The members that did not answer it.
    pub silent: Vec<Silence>,
    /// What the checks of its applications had found.
    pub checks: Vec<Checked>,
    /// What it had found as an observer, for each application of another member that was reached once.
    pub observed: Vec<((AppName, NodeName), Checked)>,
}

impl RestartNote {
    /// Whether a node of this name that starts now may go by it.
    pub fn is_for(&self, node: &NodeName, now: Wall) -> bool {
        self.node == *node && self.ended <= now && now.since(self.ended) <= FRESH
    }
}

/// What binds a voter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The ballot that it has promised last to another node, if it knows one.
    pub promised: Option<Ballot>,
    /// For this long the voter grants nothing to any further node.
    pub remains: Duration,
}

/// A member that is suspected or down, and was not heard since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// The member.
    pub member: Identity,
    /// The incarnation that has not refuted.
    pub incarnation: u16,
    /// How long the node has listened for it.
    pub lasted: Duration,
    /// The members whose probes failed, each with the number of others that it had asked.
    pub accusers: Vec<(NodeName, u8)>,
}

/// The results of an application's checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    /// A hash of the application's config. The results say nothing about another address or check.
    pub config: u64,
    /// Whether the application is up. `None` if that is not known yet.
    pub is_up: Option<bool>,
    /// How many checks have failed since the last good one.
    pub failures: u32,
    /// Why the last one of them failed.
    pub reason: String,
    /// Whether it found that nothing listens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_refused: bool,
}
