//! Turns as nodes gossip and persist them. The owner `turns` has the rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::protocol::node_state::{ShortDigest, Version};
use crate::types::name::NodeName;
use crate::types::status::{TurnPhase, TurnWork};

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
}
