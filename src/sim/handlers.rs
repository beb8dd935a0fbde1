//! The handlers of a simulation. No component runs: a handler's config decides which stock handler it behaves like.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{Defaults, Handler, Source};
use picored_core::lifecycle::{Change, RequestError};
use picored_core::node::Invocation;
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, EventKind, RunEnd};
use picored_core::types::name::HandlerName;

use crate::provider::Sets;

/// How long a run takes on a [slow](Handlers::slow) machine.
pub(crate) const SLOW_RUN: Duration = Duration::from_secs(9);

/// What the runs of a handler do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// They write DNS records. Every unknown component is taken for such a handler.
    Dns,
    /// They send incidents to a chat.
    Notifier,
    /// They post events somewhere.
    Webhook,
    /// They write a file on their own machine.
    File,
    /// They run a command on their own machine.
    Action,
    /// They refuse connections on their own machine.
    Refusal,
}

impl Role {
    pub(crate) fn of(handler: &Handler) -> Self {
        match &handler.source {
            Source::Builtin(name) if name == "refuse" => Self::Refusal,
            _ if !handler.files.is_empty() => Self::File,
            _ if !handler.actions.is_empty() => Self::Action,
            Source::Builtin(name) if name.starts_with("notify") => Self::Notifier,
            _ if handler.publishes == Some(false) => Self::Webhook,
            source if Defaults::of_stock(source).is_some_and(|defaults| !defaults.is_failover) => Self::Webhook,
            _ => Self::Dns,
        }
    }

    pub(crate) const fn is_local(self) -> bool {
        matches!(self, Self::File | Self::Action | Self::Refusal)
    }
}

/// Whether the runs of a handler call `instances`.
pub(crate) fn reads_health(handler: &Handler) -> bool {
    handler.config.get("reads").is_some_and(|function| function == "instances")
}

/// What a machine finds when it loads a handler of its config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    /// The [`version`] with this mark.
    Marked(u8),
    /// A component that cannot be loaded.
    Broken,
    /// A component whose compilation never ends.
    Hanging,
}

/// The digest of the version with this mark. Handlers start with the mark 1.
pub const fn version(mark: u8) -> Digest {
    Digest::new([mark; 32])
}

/// A message that a notifier has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChatMessage {
    /// The text.
    pub text: String,
    /// The members in each DNS record at that moment.
    pub records: Sets,
    /// The attribute `incident`.
    pub incident: String,
    /// The attribute `incident-state`.
    pub state: String,
    /// Whether the stock notifier would neither trigger nor resolve a critical alert with it at a pager.
    pub is_harmless: bool,
    /// Whether it is a risk that no other service gets. At a pager, that is an alert with the severity `warning`.
    pub is_only_service: bool,
}

impl ChatMessage {
    pub(crate) fn new(run: &Invocation, records: Sets) -> Self {
        let [text, incident, state] =
            ["message", "incident", "incident-state"].map(|key| attribute(run, key).unwrap_or_default().to_owned());
        let is_harmless = matches!(attribute(run, "cause"), Some("maintenance" | "stop" | "rollout" | "unprotected"))
            || state == "update" && matches!(run.delivery.event.kind, EventKind::AppUp | EventKind::MemberUp);
        let is_only_service = attribute(run, "only-service").is_some();
        Self { text, records, incident, state, is_harmless, is_only_service }
    }

    /// Whether it would be a critical alert.
    pub fn pages(&self) -> bool {
        !self.is_harmless && self.state != "resolved"
    }
}

/// What a daemon holds for one handler.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    pub(crate) current: Option<Digest>,
    pub(crate) kept: Option<Digest>,
    pub(crate) offered: Option<Digest>,
    /// The task whose compilation does not end.
    pub(crate) hanging: Option<u64>,
}

/// How handlers load and run, unless all goes well.
#[derive(Debug, Default)]
pub struct Handlers {
    /// The components of each machine, unless they have the mark 1.
    pub components: BTreeMap<usize, Component>,
    pub(crate) slots: BTreeMap<(usize, HandlerName), Slot>,
    /// The answers to operators' commands.
    pub answers: Vec<Result<Change, RequestError>>,
    /// Versions whose runs fail, and how.
    pub bad_versions: BTreeMap<Digest, RunEnd>,
    /// If set, those versions fail only on this kind of event.
    pub fails_only_on: Option<EventKind>,
    /// The handlers whose runs fail on all machines.
    pub failing: BTreeSet<HandlerName>,
    /// The machines on which actions fail.
    pub failing_actions: BTreeSet<usize>,
    /// The machines on which the next reload of a managed file fails. Later ones succeed, as they may if the service is dead.
    pub failing_reloads: BTreeSet<usize>,
    /// The machines whose runs take nine seconds.
    pub slow: BTreeSet<usize>,
    /// The token of each machine's DNS handlers. A machine without one makes no dry runs.
    pub tokens: BTreeMap<usize, u32>,
    /// The machine that the provider runs on, if it is one of the cluster, and its address there. Only a node with a token
    /// connects to it.
    pub provider_at: Option<(usize, IpAddr)>,
    /// Whether no machine can connect to the provider.
    pub is_provider_down: bool,
    /// If set, a receiver's run that begins while its machine is offline fails after this time, even if it is online by then.
    pub connect_timeout: Option<Duration>,
    /// The tokens with which dry runs fail.
    pub revoked: BTreeSet<u32>,
    /// Whether no grant says which requests only read, so that no dry run can verify a token.
    pub lacks_declared_reads: bool,
    /// The machine of each dry run so far.
    pub dry_runs: Vec<usize>,
    /// The share of requests that the receiver of webhooks refuses. If there are any, it is also slow.
    pub receiver_failures: f64,
    /// Whether the API of a webhook that reads the health is down. The handler swallows that error.
    pub is_page_down: bool,
    /// The events that the receiver has accepted.
    pub received: Vec<Event>,
    /// How the runs of notifiers end, unless they succeed.
    pub chat_end: Option<RunEnd>,
    /// The messages that notifiers have sent.
    pub chat: Vec<ChatMessage>,
}

impl Handlers {
    pub(crate) fn is_revoked(&self, machine: usize) -> bool {
        self.tokens.get(&machine).is_some_and(|token| self.revoked.contains(token))
    }

    /// The version of `handler` that runs on `machine`.
    pub fn running(&self, machine: usize, handler: &HandlerName) -> Option<Digest> {
        self.slots.get(&(machine, handler.clone()))?.current
    }
}

/// An attribute of the event that a run handles.
pub(crate) fn attribute<'a>(run: &'a Invocation, key: &str) -> Option<&'a str> {
    run.delivery.event.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}
