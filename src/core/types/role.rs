//! A handler's role: whether it publishes applications. These are its stored and shown forms; `cluster::known` decides it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::name::HandlerName;
use super::text::list;
use super::time::Wall;

/// The kind and value of the ask that stands for the attribute `writes` of a description.
pub const PUBLISHES: (&str, &str) = ("cluster", "publishes");

/// What a node persists about the role of a handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredRole {
    /// Whether its reports have made it a publisher under an earlier release.
    pub has_reported: bool,
    /// Whether its dry runs on this node keep failing.
    pub is_refused: bool,
    /// The fingerprint of a token with which a write has succeeded, on any node.
    pub written_with: Option<u32>,
    /// For how long resolvers may keep its records, as of the last change of their TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cached: Option<Cached>,
}

/// Resolvers may keep an answer for `length`, counted from `since`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cached {
    /// When that was known.
    pub since: Wall,
    /// The time that was left then.
    pub length: Duration,
}

impl Cached {
    /// The time that is left. A clock that was set back does not make it longer than it was.
    pub(crate) fn remaining(self, now: Wall) -> Duration {
        self.length.saturating_sub(now.since(self.since))
    }
}

/// The same for all handlers.
pub type StoredRoles = BTreeMap<HandlerName, StoredRole>;

/// A handler's role in the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoleStatus {
    /// Whether it publishes the applications that it sees.
    pub publishes: bool,
    /// Whether it reports records or unusable servers, although no operator has said whether it publishes.
    pub reports_ignored: bool,
    /// Whether each event is delivered, so that no later run makes up for a dead letter.
    pub queues_events: bool,
    /// Whether its section has `dry_run = true`.
    pub dry_run: bool,
    /// When this server last reached its provider with the present token: RFC 3339, UTC.
    pub verified: Option<String>,
    /// The lines that would mark the reads of a publisher that has marked none. The shell knows the derived grants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unmarked_reads: Option<String>,
}

/// How a loaded handler reaches its provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProviderAccess {
    /// The fingerprint of its secrets, if it has any. It is too short to identify them.
    pub token: Option<u32>,
    /// Whether a strict dry run can send anything.
    pub has_declared_reads: bool,
    /// Where its connections have led.
    pub location: ProviderLocation,
}

/// Where all connections of a run have led.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProviderLocation {
    /// There was none, or they have led to a proxy or to different places.
    #[default]
    Unknown,
    /// To this machine.
    Here,
    /// To this address of another machine.
    At(IpAddr),
}

/// Whether a run has reached another host. The greatest of several attempts counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contact {
    /// It has not tried.
    #[default]
    Untried,
    /// It has resolved no name or opened no connection.
    Failed,
    /// Only this machine itself has accepted a connection, which also works without a network.
    Local,
    /// Another host has accepted a connection.
    Connected,
}

impl Contact {
    /// Whether its destination has accepted a connection, wherever that is.
    pub(crate) const fn has_connected(self) -> bool {
        matches!(self, Self::Local | Self::Connected)
    }
}

/// What dry runs have shown about the way to a provider. The greatest of several results counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verification {
    /// Nothing: no read was sent, or the provider asked for a pause.
    Inconclusive,
    /// The reads have succeeded.
    Reached,
    /// A run has failed for this reason.
    Failed(String),
}

/// ` (handler dns)` for the handlers that a drain waits for. Empty if none is known.
pub fn awaited(handlers: impl Iterator<Item = impl Display>) -> String {
    match &Vec::from_iter(handlers.map(|it| it.to_string()).collect::<BTreeSet<_>>())[..] {
        [] => String::new(),
        [one] => format!(" (handler {one})"),
        several => format!(" (handlers {})", list(several, 3)),
    }
}
