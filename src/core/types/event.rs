//! The events that handlers get, and how a run of a handler can end. The WIT, the config, the CLI and the log use the words
//! defined here.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::time::Wall;

/// What the attribute `incident` of a notice can be. A slash and the name of its subject may follow.
pub const INCIDENT_KINDS: [&str; 20] = [
    "server",
    "intermittent",
    "address",
    "port",
    "dns",
    "majority",
    "no-healthy-server",
    "shared",
    "fallback",
    "primary",
    "unprotected",
    "takeover",
    "served",
    "certificate",
    "local",
    "turn",
    "rollout",
    "warning",
    "reminder",
    "test",
];

/// The kinds of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EventKind {
    /// A member joined or came back.
    MemberUp,
    /// A member failed.
    MemberDown,
    /// A member left the cluster on purpose.
    MemberLeft,
    /// An application on a member became healthy.
    AppUp,
    /// An application on a member became unhealthy, or its member is gone.
    AppDown,
    /// Nothing happened; a regular look at whether all is as it should be.
    Reconcile,
}

impl EventKind {
    /// All kinds, in the order of the documentation.
    pub const ALL: [Self; 6] =
        [Self::MemberUp, Self::MemberDown, Self::MemberLeft, Self::AppUp, Self::AppDown, Self::Reconcile];

    /// The kind's one spelling.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::MemberUp => "member-up",
            Self::MemberDown => "member-down",
            Self::MemberLeft => "member-left",
            Self::AppUp => "app-up",
            Self::AppDown => "app-down",
            Self::Reconcile => "reconcile",
        }
    }

    /// Whether `pattern` matches it: its name, or the start of its name and `*`.
    pub fn fits(self, pattern: &str) -> bool {
        crate::types::pattern::matches(pattern, self.as_str())
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for EventKind {
    type Err = UnknownEvent;

    fn from_str(text: &str) -> Result<Self, UnknownEvent> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text).ok_or(UnknownEvent)
    }
}

/// A text that names no event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no such event. Events: {}", EventKind::ALL.map(EventKind::as_str).join(", "))]
pub struct UnknownEvent;

impl Serialize for EventKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for EventKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// Why an event exists. Decisions read this, and never an event's id or attributes, which are texts for handlers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A change of a member or an application.
    Change,
    /// A timer, or a difference that is no event.
    Reconcile,
    /// An operator's order.
    Manual,
    /// An incident, for a notifier.
    Notice,
    /// The notice that a node has lost its majority or the way to its only peer's site, or its all-clear.
    LeaderlessNotice,
}

impl Origin {
    /// The ids of manual events start with this.
    pub(crate) const MANUAL_PREFIX: &str = "manual/";

    /// Whether its runs may send requests only while there is a leader.
    pub const fn needs_leader(self) -> bool {
        !matches!(self, Self::LeaderlessNotice)
    }

    /// The origin of an event that nothing else has caused.
    const fn of(kind: EventKind) -> Self {
        match kind {
            EventKind::Reconcile => Self::Reconcile,
            _ => Self::Change,
        }
    }
}

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// The same on every node for the same occurrence, except for `reconcile`, whose ids are the node's own.
    pub id: String,
    /// What happened.
    pub kind: EventKind,
    /// The application it is about, if any.
    pub app: Option<AppName>,
    /// The member it is about, if any.
    pub member: Option<NodeName>,
    /// When this node learned of it.
    #[serde(serialize_with = "rfc3339")]
    pub time: Wall,
    /// Further facts for the handler, as `wit/handler.wit` documents them.
    #[serde(skip)]
    pub attributes: Vec<(String, String)>,
    /// Why it exists.
    #[serde(skip)]
    pub origin: Origin,
}

impl Event {
    /// An event without attributes.
    pub const fn new(id: String, kind: EventKind, app: Option<AppName>, member: Option<NodeName>, time: Wall) -> Self {
        Self { id, kind, app, member, time, attributes: Vec::new(), origin: Origin::of(kind) }
    }

    /// An event from the journal or from a message. Only its id says there whether it is a manual one.
    /// The dispatcher rebuilds a notice for each run, so a decoded event always needs a leader.
    pub(crate) fn decoded(self) -> Self {
        let is_manual = self.id.starts_with(Origin::MANUAL_PREFIX);
        Self { origin: if is_manual { Origin::Manual } else { Origin::of(self.kind) }, ..self }
    }
}

fn rfc3339<S: Serializer>(wall: &Wall, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&wall.rfc3339())
}

/// The name of a delivery on this node: the handler and a number. Numbers only grow, also over a restart with deliveries
/// left.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DeliveryId {
    /// The handler that it is for.
    pub handler: HandlerName,
    /// Unique on this node.
    pub number: u64,
}

impl FromStr for DeliveryId {
    type Err = NoDeliveryId;

    fn from_str(text: &str) -> Result<Self, NoDeliveryId> {
        let (handler, number) = text.split_once('/').ok_or(NoDeliveryId)?;
        // One spelling: no sign, no leading zeros.
        let number = number.parse().ok().filter(|parsed: &u64| parsed.to_string() == number).ok_or(NoDeliveryId)?;
        Ok(Self { handler: HandlerName::new(handler).map_err(|_| NoDeliveryId)?, number })
    }
}

/// A text that names no delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a delivery has the name of its handler and a number, such as dns/12: `picored deliveries` lists them")]
pub struct NoDeliveryId;

impl fmt::Display for DeliveryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.handler, self.number)
    }
}

/// How one run of a handler ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunEnd {
    /// It worked.
    Done {
        /// Whether the world outside was changed.
        changed: bool,
        /// One line for the event log.
        text: String,
        /// The outcome's attributes, as `wit/handler.wit` documents them.
        attributes: Vec<(String, String)>,
    },
    /// The handler asked for another try, after the usual backoff.
    Retry(String),
    /// The handler asked for another try, no sooner than this.
    RetryAfter(Duration, String),
    /// The handler says that it would fail the same way again.
    Permanent(String),
    /// The host ended it.
    Stopped(StopReason, String),
}

impl RunEnd {
    /// How it ended, in a word: `done`, `retry`, `retry-after`, `permanent`, or the reason why the host stopped it.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Done { .. } => "done",
            Self::Retry(_) => "retry",
            Self::RetryAfter(..) => "retry-after",
            Self::Permanent(_) => "permanent",
            Self::Stopped(reason, _) => reason.as_str(),
        }
    }

    /// Whether the host ended the run because of the cluster's state, so that it says nothing about the handler.
    pub const fn is_inconclusive(&self) -> bool {
        matches!(self, Self::Stopped(StopReason::Fenced | StopReason::Busy, _))
    }

    /// An attribute of the outcome of a run that succeeded.
    pub fn attribute(&self, key: &str) -> Option<&str> {
        let Self::Done { attributes, .. } = self else { return None };
        attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// What was said.
    pub fn text(&self) -> &str {
        match self {
            Self::Done { text, .. } => text,
            Self::Retry(text) | Self::RetryAfter(_, text) | Self::Permanent(text) | Self::Stopped(_, text) => text,
        }
    }
}

/// How a delivery, or one try of it, ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The handler succeeded.
    Done,
    /// It will be tried again.
    Retry,
    /// It runs again when this node has its turn. That is no failure.
    Waiting,
    /// Given up after [`MAX_ATTEMPTS`](crate::dispatcher::ledger::MAX_ATTEMPTS) tries.
    Dead,
    /// The handler reported that another try is useless.
    Permanent,
    /// A newer event replaced it before it ran, or a later retry of the present state will.
    Superseded,
    /// Another node runs it now.
    HandedOver,
    /// A new config removed its handler, so it is not run or not tried again.
    Cancelled,
}

impl Outcome {
    /// The outcome's one spelling.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Retry => "retry",
            Self::Waiting => "waiting",
            Self::Dead => "dead",
            Self::Permanent => "permanent",
            Self::Superseded => "superseded",
            Self::HandedOver => "handed-over",
            Self::Cancelled => "cancelled",
        }
    }
}

/// Why the host stopped a run. The delivery is tried again, after a growing wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopReason {
    /// Past its wall-clock deadline.
    Timeout,
    /// Used more CPU time than it may.
    Cpu,
    /// Asked for more memory, tables or instances than it may have.
    Memory,
    /// Ran out of stack.
    Stack,
    /// Passed more data or handles to the host than allowed.
    Limit,
    /// Trapped, for example after a panic.
    Trap,
    /// Wanted to send a request when its view could be out of date: past its deadline, or on a node without a majority.
    Fenced,
    /// Called a rolling action, and has to wait for this node's turn. That does not count as a try.
    Busy,
    /// Could not be loaded or instantiated.
    Load,
    /// A fault in the host while running it.
    Host,
}

impl StopReason {
    /// Those that the handler itself causes.
    pub const OF_GUESTS: [Self; 6] = [Self::Timeout, Self::Cpu, Self::Memory, Self::Stack, Self::Limit, Self::Trap];

    /// The reason's one spelling.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Timeout => "timeout",
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Stack => "stack",
            Self::Limit => "limit",
            Self::Trap => "trap",
            Self::Fenced => "fenced",
            Self::Busy => "busy",
            Self::Load => "load",
            Self::Host => "host",
        }
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoded_event_has_its_origin_again_but_needs_a_leader() {
        let rows = [
            ("member-down/web1/3/www", EventKind::AppDown, Origin::Change),
            ("app-down/www/web1/1/7", EventKind::AppDown, Origin::Change),
            ("manual/web1/1", EventKind::MemberDown, Origin::Manual),
            ("incident/majority/web1/open/1-60", EventKind::Reconcile, Origin::Reconcile),
        ];
        for (id, kind, origin) in rows {
            assert_eq!(Event::new(id.into(), kind, None, None, Wall(0)).decoded().origin, origin, "{id}");
        }
    }

    #[test]
    fn every_kind_is_spelled_once_and_apart() {
        let mut words: Vec<_> = EventKind::ALL.iter().map(|k| k.as_str()).collect();
        words.sort_unstable();
        words.dedup();
        assert_eq!(words.len(), EventKind::ALL.len());
        assert!(EventKind::ALL.iter().all(|kind| kind.as_str().parse() == Ok(*kind)));
        for wrong in ["dns", "dns/", "/1", "dns/01", "dns/+1", "dns/1/2", "d s/1"] {
            assert_eq!(wrong.parse::<DeliveryId>(), Err(NoDeliveryId), "{wrong}");
        }
        assert_eq!("dns/12".parse::<DeliveryId>().unwrap().to_string(), "dns/12");
        assert!("app-*".parse::<EventKind>().unwrap_err().to_string().contains("app-down"));
    }
}
