//! The results of `picored drill` as nodes persist and gossip them. `node::drills` has the rules.

use serde::{Deserialize, Serialize};

use crate::protocol::node_state::ShortDigest;
use crate::types::digest::Digest;
use crate::types::drill::DrillStep;
use crate::types::status::DrillResult;
use crate::types::time::Wall;

/// The last `picored drill` of an application on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDrill {
    /// Its result. A drill that leaves an earlier failure open does not replace that.
    pub result: DrillResult,
    /// When it ended.
    pub time: Wall,
    /// Why it did not pass in full.
    pub reason: String,
    /// Identifies the check and the publishers that it tested.
    pub setup: Digest,
    /// The versions of those publishers that are not built in. 0.7.0 has not stored them.
    #[serde(default)]
    pub components: Option<Vec<Digest>>,
    /// What it and earlier drills have found, oldest first. 0.7.0 has stored none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<DrillFinding>,
    /// The latest blind check that this node has found or adopted. It outlasts its finding, so that it is adopted only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind_check: Option<BlindCheck>,
}

/// A fault that a drill has found, in a step that no drill has passed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillFinding {
    /// The step.
    pub step: DrillStep,
    /// False for a difference between the servers that may be deliberate.
    pub is_failure: bool,
    /// When that drill ended.
    pub time: Wall,
    /// What it has seen.
    pub reason: String,
    /// Identifies the settings that the step has tested. 0.8.0 has stored only the drill's whole `setup`.
    #[serde(default)]
    pub setup: Option<Digest>,
    /// Whether that drill ran on another server.
    #[serde(default)]
    pub is_adopted: bool,
}

/// A check that has passed while visitors got an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlindCheck {
    /// Identifies the check on all servers.
    pub check: ShortDigest,
    /// When a drill has found that.
    pub time: Wall,
}

/// What a node tells the others about the findings for one application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrillNews {
    /// The application.
    pub app: ShortDigest,
    /// Whether a failure stands on that node.
    pub has_failure: bool,
    /// A check that other nodes may have too, even if that node has replaced it.
    pub blind_check: Option<BlindCheck>,
}
