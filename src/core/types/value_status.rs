//! The cluster-wide values and each server's result for one of them, as `picored get` and `picored set --wait` show them.

use serde::{Deserialize, Serialize};

use crate::types::name::{NodeName, ValueKey};
use crate::types::tag::Text;

/// A key and its latest write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueStatus {
    /// The key.
    pub key: ValueKey,
    /// Its value; none if it was unset.
    pub value: Option<Text>,
    /// Identifies the write on every node.
    pub revision: String,
    /// The node on which it was written.
    pub node: NodeName,
    /// Whether this node's handlers do not see the write, because it lacks the operator's signature.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ignored: bool,
}

/// How far a node has got with a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResultState {
    /// It has the value, and runs no handler that may read it.
    NoHandler,
    /// Each handler that may read the value has succeeded with it.
    Done,
    /// It has not answered, lacks the value, or a handler has not finished.
    Pending,
    /// A rolling action waits behind a turn that has failed.
    Blocked,
    /// A handler's latest run failed, or the disk refused the value.
    Failed,
    /// It is down.
    Unreachable,
    /// It was stopped, or has left for good.
    Stopped,
}

impl ResultState {
    /// The state's name in JSON and on the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoHandler => "no-handler",
            Self::Done => "done",
            Self::Pending => "pending",
            Self::Blocked => "blocked",
            Self::Failed => "failed",
            Self::Unreachable => "unreachable",
            Self::Stopped => "stopped",
        }
    }
}

/// One node's result for a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueResult {
    /// How far it has got.
    pub state: ResultState,
    /// Details for people, such as a handler's reason.
    pub text: String,
}

impl ValueResult {
    /// The limit of the text in bytes, so that a result fits into a datagram.
    pub const MAX_TEXT_LEN: usize = 700;

    /// A result with the start of `text`.
    pub fn new(state: ResultState, text: &str) -> Self {
        Self { state, text: text[..text.floor_char_boundary(Self::MAX_TEXT_LEN)].to_owned() }
    }
}

/// The result of a named node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeResult {
    /// The node.
    pub node: NodeName,
    /// Its result.
    #[serde(flatten)]
    pub result: ValueResult,
}

/// The latest write of a key, and the result of each node that has not left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueResults {
    /// The write.
    #[serde(flatten)]
    pub write: ValueStatus,
    /// The results, by node.
    pub results: Vec<NodeResult>,
    /// The nearest other key that is set or that a handler of this node reads, in case of a typing mistake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub similar: Option<ValueKey>,
}
