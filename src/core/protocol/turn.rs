//! Turns as nodes gossip and persist them. The owner `turns` has the rules.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::protocol::drill::StoredDrill;
use crate::protocol::node_state::{ShortDigest, Version};
use crate::types::name::{AppName, HandlerName, NodeName, ValueKey};
use crate::types::status::{TurnPhase, TurnWork};
use crate::types::tag::Text;

/// The maximum number of turns of absent members in one message.
pub const MAX_ABSENT: usize = 4;
/// The maximum number of turns that may be open together, so that their digests fit into one message.
pub const MAX_TURNS: usize = 100;

/// A node's own turn, in its node state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// What it is for.
    pub work: TurnWork,
    /// Identifies the work across nodes: the values of a deploy, or a command line.
    pub job: ShortDigest,
    /// How far it has got.
    pub phase: TurnPhase,
    /// The place in the queue; lower ones go first.
    pub ticket: u16,
    /// Whether it has failed. This stays set during a repair. The reason is among the node state's `reasons`.
    pub has_failed: bool,
}

/// What a node reports about the work that it has done, in its node state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkReport {
    /// Each key that its rolling handlers read, with the value that they have last deployed. That is empty if there was
    /// none, and abbreviated if it is long. `None` if the node state has no room.
    pub deployed: Option<BTreeMap<ValueKey, String>>,
    /// Whether it is about to deploy another value.
    pub is_pending: bool,
    /// The work of its last turn, while a failure may still be due to that.
    pub watched: Option<ShortDigest>,
    /// Whether an application has failed since that work.
    pub is_worse: bool,
    /// Whether it serves only as a last resort.
    pub is_held_back: bool,
    /// A bit for each application that is healthy, and in maintenance only for that reason.
    pub standby: u64,
    /// Whether its turn makes no progress. The reason is among the node state's `reasons`.
    pub is_stuck: bool,
    /// Its failed turns up to this node state have ended. A node that has lost its disk cannot say so.
    pub cleared: Option<Version>,
    /// If its deploy has failed: how many bytes at the start of the reason name the release. Otherwise 0.
    pub release_length: u8,
}

/// A turn that a member holds or claims, as the other nodes record it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTurn {
    /// A node state of the member that has the turn. Only a later one can end it.
    pub version: Version,
    /// What it is for.
    pub work: TurnWork,
    /// Identifies the work.
    pub job: ShortDigest,
    /// Whether it has failed.
    pub has_failed: bool,
    /// Whether the holder itself has reported the failure, and is not merely overdue.
    #[serde(default)]
    pub is_reported: bool,
}

/// A voter's answer to a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TurnResponse {
    /// That of the request.
    pub round: u64,
    /// Whether the voter leads, and finds nothing against the turn.
    pub is_granted: bool,
    /// The members whose turns the voter has recorded.
    pub open: Vec<ShortDigest>,
    /// Whether the claim is on its disk.
    pub is_recorded: bool,
}

/// This node's own turn, from the start of its work on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldTurn {
    /// The turn.
    pub turn: Turn,
    /// Why it has failed.
    pub failure: Option<String>,
    /// The `picored maintenance run` that has it.
    pub caller: Option<u64>,
    /// The kernel's boot id when the work began.
    pub machine_boot: String,
    /// The applications that were healthy before the work. 0.4.0 has not stored them.
    #[serde(default)]
    pub baseline: Option<BTreeSet<AppName>>,
    /// The values that its action deploys, for people.
    #[serde(default)]
    pub release: String,
    /// Whether a restart of the daemon has interrupted its action before.
    #[serde(default)]
    pub was_interrupted: bool,
    /// The callers that were waiting when it failed.
    #[serde(default)]
    pub earlier_callers: BTreeSet<u64>,
}

/// The work of a turn that has ended well, while a failure may still be due to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// What the turn was for.
    pub work: TurnWork,
    /// Identifies the work.
    pub job: ShortDigest,
    /// The values that its action has deployed, for people.
    pub release: String,
    /// The applications that were healthy before or after it.
    pub baseline: BTreeSet<AppName>,
}

/// The calls of rolling actions that have succeeded in this node's last turn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DoneCalls {
    /// The values for which they were made.
    pub job: ShortDigest,
    /// The [`ShortDigest::of_call`] of each, by handler.
    pub calls: BTreeMap<HandlerName, Vec<ShortDigest>>,
}

/// The values that rolling handlers have deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredReleases {
    /// On this node.
    pub deployed: BTreeMap<ValueKey, Text>,
    /// On all servers: the latest value, and the one before it.
    pub completed: BTreeMap<ValueKey, (Text, Option<Text>)>,
}

/// Everything about turns that outlasts the process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredTurns {
    /// This node's own turn.
    pub own: Option<HeldTurn>,
    /// The open turns of all members.
    pub open: BTreeMap<NodeName, OpenTurn>,
    /// Whether this node owes a rolling action.
    pub is_behind: bool,
    /// Whether it stays out of DNS for that reason.
    pub is_withheld: bool,
    /// The caller whose turn ended well last.
    pub succeeded: Option<u64>,
    /// The kernel's boot id, while an action waits for its turn.
    pub waiting_boot: Option<String>,
    /// See [`WorkReport::cleared`].
    pub cleared: Option<Version>,
    /// The work that this node is watched after.
    pub watched: Option<Watched>,
    /// The calls that need no further turn.
    pub done: Option<DoneCalls>,
    /// The values that were deployed.
    pub releases: StoredReleases,
    /// The last drill of each application.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub drills: BTreeMap<AppName, StoredDrill>,
}
