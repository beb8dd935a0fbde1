//! The part of the status that describes this node's handlers.

use serde::{Deserialize, Serialize};

use super::{SignedStatus, state};

/// One handler on this node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HandlerStatus {
    /// Its name.
    pub name: String,
    /// Where its component comes from.
    pub source: String,
    /// Whether it can run.
    pub state: state::Handler,
    /// The component that it runs: its SHA-256 in hexadecimal digits; none before it could be loaded.
    pub version: Option<String>,
    /// Whether a change of its file is enough to replace it: `watch = true`.
    pub watched: bool,
    /// `pinned`: that component and no other runs; `builtin`: the program's own; `unpinned`: whatever the watched file
    /// holds. Empty before anything could be loaded.
    pub pin: String,
    /// Where the pinned component came from, and its signer.
    pub pinned: Option<PinStatus>,
    /// The component that waits for `picored handler approve`.
    pub held: Option<HeldStatus>,
    /// What else the lock says about the component.
    #[serde(flatten)]
    pub lock: LockStatus,
    /// Set if its section comes from a signed order, and not from the config.
    pub signed: Option<SignedStatus>,
    /// How the last upgrade or rollback since the start went.
    pub upgrade: Option<LastUpgrade>,
    /// Rights that it asks for and that the config does not grant; it is refused what needs them.
    pub missing: Vec<MissingAsk>,
    /// `one`, `every` or `subject`.
    pub run_on: String,
    /// Whether it gets incidents instead of events, to notify people.
    pub notifier: bool,
    /// Whether it publishes, and how it gets its events.
    #[serde(flatten)]
    pub role: crate::types::role::RoleStatus,
    /// The live nodes whose config or component of it differs from most nodes', by name.
    pub mismatches: Vec<MismatchStatus>,
    /// The nodes whose runs of it failed of late, by name.
    pub failing: Vec<FailingStatus>,
    /// Deliveries that wait or run.
    pub pending: usize,
    /// Deliveries that were given up and are kept; `picored deliveries --dead` lists them.
    pub dead: usize,
    /// How many of those were dropped since the start, because there were too many or they were too old.
    pub dead_dropped: u64,
    /// Deliveries that ended, by outcome.
    pub outcomes: std::collections::BTreeMap<String, u64>,
    /// When a run last succeeded on this node, by scope: RFC 3339, UTC.
    pub succeeded: std::collections::BTreeMap<String, String>,
    /// How the last run ended.
    pub last: Option<LastRun>,
}

/// The running component's relation to the config and to earlier components.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockStatus {
    /// The semantic version that it declares.
    pub semver: Option<String>,
    /// Whether it is another component than `source` names.
    pub differs_from_config: bool,
    /// The component that was rolled back last, unless it was installed again.
    pub rolled_back: Option<RolledBackStatus>,
}

/// A component that was rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBackStatus {
    /// Its SHA-256 in hexadecimal digits.
    pub version: String,
    /// Whether its runs failed; otherwise an operator rolled it back.
    pub has_failed: bool,
}

/// Something that a handler asks for and is not granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingAsk {
    /// The ask's kind and value, with the values that the config has: `http GET https://dns.example.org/zones`.
    pub ask: String,
    /// The lines of the handler's section that would grant it.
    pub remedy: String,
}

/// Where a pinned component came from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinStatus {
    /// The reference that it was fetched by, or the file that was sent; none of what the handler's own file held.
    pub reference: Option<String>,
    /// Whose signature of it was verified.
    pub signer: Option<String>,
}

/// A component that does not run before an operator approves it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldStatus {
    /// Its SHA-256 in hexadecimal digits.
    pub version: String,
    /// What it calls itself, and which version of that.
    pub says: String,
    /// Why it waits.
    pub reason: String,
    /// Whether it is, by its own words, an older version of what runs.
    pub is_older: bool,
    /// What it imports or asks for, and what runs does not.
    pub gains: Vec<GainStatus>,
}

impl HeldStatus {
    /// The command that lets it run. It says which one is meant: another may be held by the time it is typed.
    pub fn approval(&self, handler: &str) -> String {
        format!("picored handler approve {handler} {}", self.version)
    }
}

/// Something that a component would have and the one that runs has not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GainStatus {
    /// An ask's kind and value, or `import` and the interface.
    pub right: String,
    /// How the config stands to an ask: `granted`, `missing`, `unset` or `unknown`. None for an import: what may be
    /// done with one is decided by grants.
    pub standing: Option<String>,
    /// The lines of the handler's section that would grant what is missing, or why nothing does.
    pub remedy: String,
}

/// How an upgrade or a rollback went.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastUpgrade {
    /// `upgraded`; `refused`, the old version having stayed; or `rolled-back`, by command or because the new one
    /// failed.
    pub outcome: String,
    /// Why it was refused or failed; else empty.
    pub reason: String,
    /// When: RFC 3339, UTC.
    pub time: String,
}

/// A node whose handler is another than most nodes have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MismatchStatus {
    /// The node's name.
    pub node: String,
    /// `config`, `component`, or `config and component`.
    pub differs: String,
    /// The keys of the section that differ, if they are known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// Whether its component has failed on another node, which has rolled it back.
    pub has_failed: bool,
}

/// A node whose runs of a handler fail, so that another runs it there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailingStatus {
    /// The node's name.
    pub node: String,
    /// The scope, as a rule an application; none if it fails in more than one and is asked in none.
    pub scope: Option<String>,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastRun {
    /// The event's kind.
    pub event: String,
    /// The scope's name.
    pub scope: String,
    /// `done`, `retry`, `retry-after`, `permanent`, or the reason why the host stopped it.
    pub outcome: String,
    /// What it said.
    pub text: String,
    /// Its warning, if it succeeded with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// When it ended: RFC 3339, UTC.
    pub time: String,
    /// The try, from 1.
    pub attempt: u32,
    /// How long it ran.
    pub run_ms: f64,
}

/// Files or actions that do not work on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultStatus {
    /// The node.
    pub node: String,
    /// Whether the runs succeed, but with a warning.
    pub is_warning: bool,
    /// The handlers, and the reason of the first one. It may be shortened.
    pub text: String,
}
