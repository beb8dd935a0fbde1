//! What nodes report about their handlers, so that every node can describe the whole site.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::protocol::envelope::{MAX_DATAGRAM, overhead};
use crate::protocol::name_state::NameState;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::wire;
use crate::types::dns_report::{DnsReport, MAX_RECORDS};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::time::Wall;

/// The maximum length of the reason in a [`RunFailure`], in bytes.
pub const MAX_REASON: usize = 300;
/// The maximum number of unusable members in a [`RunReport`].
pub const MAX_UNUSABLE: usize = 64;
/// The maximum number of handlers in one question or answer.
pub const MAX_HANDLER_INFOS: usize = 12;
/// The maximum number of open incidents in one message.
pub const MAX_OPEN_INCIDENTS: usize = 160;

/// How the last run of a DNS handler for one application ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunReport {
    /// The handler's name.
    pub handler: ShortDigest,
    /// The application.
    pub app: AppName,
    /// When the run ended, on the clock of the receipts.
    pub epoch: u64,
    /// What the run found. After a failure, only the names of the records and the warning.
    pub dns: DnsReport,
    /// Why it failed.
    pub failure: Option<RunFailure>,
    /// The members that the handler cannot publish, the most important first.
    pub unusable: Vec<ShortDigest>,
    /// After a failure, what the names in `dns` have.
    pub states: Vec<StateOfNames>,
    /// The component that ran. The sender's node state may not have arrived yet.
    pub component: Option<ShortDigest>,
    /// After a success, for how long an earlier write may still arrive.
    pub late_for: Option<Duration>,
    /// After a success, for how long answers with an earlier and longer TTL may last.
    pub cached_for: Option<Duration>,
}

/// The state that some names of a [`RunReport`] share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateOfNames {
    /// One bit for each of the report's names, the lowest for the first.
    pub names: u8,
    /// Their state.
    pub state: NameState,
}

const _: () = assert!(MAX_RECORDS <= u8::BITS as usize, "each name has a bit");

impl StateOfNames {
    /// Groups the states of a report's names.
    pub fn group(states: impl Iterator<Item = NameState>) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for (index, state) in states.take(MAX_RECORDS).enumerate() {
            match groups.iter_mut().find(|group| group.state == state) {
                Some(group) => group.names |= 1 << index,
                None => groups.push(Self { names: 1 << index, state }),
            }
        }
        groups
    }
}

impl RunReport {
    /// The report without the optional parts that do not fit into a datagram from `sender`.
    pub fn fit(mut self, sender: &NodeName) -> Self {
        // The kind of the message takes one byte.
        let is_too_large = |report: &Self| overhead(sender) + 1 + wire::size(report) > MAX_DATAGRAM;
        while is_too_large(&self) && self.unusable.pop().is_some() {}
        self.states.sort_by_key(|it| !it.state.is_up_to_date());
        while is_too_large(&self) && self.states.pop().is_some() {}
        self.component = self.component.filter(|_| !is_too_large(&self));
        self.cached_for = self.cached_for.filter(|_| !is_too_large(&self));
        self.late_for = self.late_for.filter(|_| !is_too_large(&self));
        self
    }

    /// The state of one of its names.
    pub fn state_of(&self, name: &str) -> NameState {
        let index = self.dns.names.iter().take(MAX_RECORDS).position(|(it, _)| it == name);
        let group = self.states.iter().find(|group| index.is_some_and(|index| group.names & 1 << index != 0));
        group.map_or(NameState::UNKNOWN, |group| group.state.clone())
    }
}

/// A failed run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunFailure {
    /// How long runs have failed, on any node.
    pub age: Duration,
    /// Whether the provider only asked for a pause.
    pub is_delay: bool,
    /// The handler's message.
    pub reason: String,
    /// Whether the run could not even connect.
    pub is_unreached: bool,
    /// Whether the handler has said that a retry cannot help, as after a rejected token.
    pub is_permanent: bool,
}

/// A handler, as described to a node that lacks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandlerInfo {
    /// Its name.
    pub name: HandlerName,
    /// Whether it gets incidents instead of events.
    pub is_notifier: bool,
    /// The digest of its config, and its keys. Only an answer about one handler has them.
    pub section: Option<(ShortDigest, SectionKeys)>,
    /// Whether it is a publisher.
    pub publishes: Option<bool>,
}

/// The keys of a handler's section, each with a digest of its value. Empty if they do not fit into a message.
pub type SectionKeys = Vec<(String, ShortDigest)>;

/// The incidents that a notifier has reported and not resolved yet. The next runner continues from this list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notified {
    /// The handler's name.
    pub handler: ShortDigest,
    /// Grows with each change; at least the wall clock in milliseconds.
    pub epoch: u64,
    /// The subject of each incident, and what was reported about it.
    pub open: Vec<(ShortDigest, Reported)>,
}

/// What was reported about an open incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported {
    /// An operator caused it. For files and actions: it was only a warning.
    pub is_planned: bool,
    /// It concerns the whole server, so its applications share one all-clear.
    pub is_server_wide: bool,
    /// The server was still in DNS, so its removal is worth another message. For failing DNS updates: some names
    /// still worked, so their failure is worth another message. For a primary: there were several, not none. For the
    /// warning `seed`: all seeds were gone.
    pub is_in_dns: bool,
    /// The entry is no open incident. It says that the removal of a server has been reported, or with `is_server_wide`, that
    /// the alert about a server could not be sent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_tombstone: bool,
}

/// The names from which the digest of an incident's subject was made. They are never sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubjectNames {
    pub(crate) server: Option<NodeName>,
    pub(crate) app: Option<AppName>,
    pub(crate) handler: Option<HandlerName>,
    /// The digest of the handler's name, which a node may know without the name.
    pub(crate) handler_digest: Option<ShortDigest>,
}

/// A list in the state directory. Releases up to 0.8.0 read and write only `list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredNotified {
    /// The list as nodes exchange it.
    #[serde(flatten)]
    pub list: Notified,
    /// What its entries are about, as far as this node knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) names: Vec<(ShortDigest, SubjectNames)>,
    /// What this node's own lookups have found. It is stored beside an empty list, which earlier releases ignore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) still_served: Vec<StillServed>,
}

/// A name from which a removal has had no effect. It is never sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StillServed {
    pub(crate) name: String,
    pub(crate) since: Wall,
    /// The written addresses that have been served since. If one of them is removed and disappears, the problem is over.
    pub(crate) seen: Vec<IpAddr>,
}
