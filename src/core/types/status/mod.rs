//! A node's status: the answers of the admin socket, and of `picored members` and `picored status`.
//!
//! Plain data with stable names; programs read it as JSON.

mod app;
mod delivery;
mod dns;
mod drill;
mod handler;
mod open_enum;
mod problem;
mod protection;
mod rollout;
mod selection;
pub mod state;
mod turn;
mod warning;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::app::{ListedStatus, MaintenanceStatus, UnreachedFamily};
pub use self::delivery::DeliveryStatus;
pub use self::dns::{Content, DnsFailure, DnsStatus, FailedUpdate, NameStatus, UpdateWarning};
pub use self::drill::{DrillResult, DrillStatus};
pub use self::handler::{
    FailingStatus, FaultStatus, GainStatus, HandlerStatus, HeldStatus, LastRun, LastUpgrade, LockStatus,
    MismatchStatus, MissingAsk, PinStatus, RolledBackStatus,
};
pub use self::problem::{Chat, Incident, Level, ProblemKind, ProblemStatus};
pub use self::protection::{Protection, ProtectionStatus};
pub use self::rollout::{NodeProgress, Phase, RejectedOrder, RolloutStatus, SignedStatus, Step};
pub use self::selection::SelectionStatus;
pub(crate) use self::turn::failed_action;
pub use self::turn::{DeployStatus, TurnPhase, TurnProgress, TurnStatus, TurnStep, TurnWork};
pub use self::warning::{Warning, Warnings};
use crate::types::stored_delivery::StoredDelivery;
use crate::types::tag::Tags;
use crate::types::value_status::ValueStatus;

/// The whole answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// This node's name.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// This node's state.
    pub state: state::Node,
    /// Whether this node has started so recently that it may not have met the others yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub just_started: bool,
    /// All known members, this node among them, by name.
    pub members: Vec<MemberStatus>,
    /// Whether a majority of the cluster is alive and has a leader. Without one nothing is removed from DNS, and no
    /// handler runs.
    pub quorum: bool,
    /// Whether the leader has gone a moment ago, and the next one is not known yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changing_leader: bool,
    /// The leader, if there is one.
    pub leader: Option<LeaderStatus>,
    /// How many members the majority is counted from, dead or alive.
    pub known_size: usize,
    /// The members that this node has not seen since it started. They are not in `members`, and count all the same.
    pub unseen: Vec<String>,
    /// Those of them that have published an application, by application.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub unseen_by_app: std::collections::BTreeMap<String, Vec<String>>,
    /// Whether each application would survive the next failure.
    pub protection: Vec<ProtectionStatus>,
    /// The last drill of each of this node's applications that has DNS records.
    pub drills: Vec<DrillStatus>,
    /// The servers that have a vote and do not answer: suspected, down, stopped or unseen.
    pub missing_votes: Vec<String>,
    /// The witness, if there is one.
    pub witness: Option<WitnessStatus>,
    /// Servers that stay in DNS though they fail, or out of it though they are healthy, by application and member.
    pub holds: Vec<HoldStatus>,
    /// The applications with backups, the single-server mode or a fallback.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selections: Vec<SelectionStatus>,
    /// What operators hold.
    pub operator_holds: Vec<OperatorHoldStatus>,
    /// Another live node with this node's name, which cannot join.
    pub name_claim: Option<NameClaimStatus>,
    /// When this node last had to join again because its peers refused it.
    pub renewed: Option<RenewedStatus>,
    /// What was written last, by handler and application.
    pub receipts: Vec<ReceiptStatus>,
    /// The DNS records that handlers on any node maintain. Empty for a site without a DNS handler.
    pub dns: Vec<DnsStatus>,
    /// The handlers without DNS records that fail to follow an application, such as those of floating addresses.
    pub failed_updates: Vec<FailedUpdate>,
    /// The warnings of such handlers, and the members that handlers cannot publish.
    pub update_warnings: Vec<UpdateWarning>,
    /// The running nodes on which files or actions do not work.
    pub faults: Vec<FaultStatus>,
    /// The managed files that may still list this node while it is in maintenance, or a member whose maintenance was
    /// ordered here.
    pub listed: Vec<ListedStatus>,
    /// The nodes that hold a turn, and then those that wait for one.
    pub turns: Vec<TurnStatus>,
    /// The values that rolling handlers deploy, and which one each server has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deploys: Vec<DeployStatus>,
    /// Handlers that other nodes have and this one lacks, except those that manage their own server.
    pub absent_handlers: Vec<AbsentHandler>,
    /// The problems that cannot be derived from the other fields; nothing if all is well.
    pub problems: Vec<ProblemStatus>,
    /// Those of the level `note`. They are apart, because scripts take any entry of `problems` for a warning.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<ProblemStatus>,
    /// Certificates that expire soon, as seen by the checks of all running members and by this node's handlers.
    pub certificates: Vec<CertificateStatus>,
    /// The handler whose component this node is compiling.
    pub compiling: Option<String>,
    /// Addresses in DNS records that belong to no member, by application.
    pub foreign: Vec<ForeignStatus>,
    /// The handlers, in the order of the config.
    pub handlers: Vec<HandlerStatus>,
    /// For each handler, the signed order in force, and then a newer one that is staged or was refused.
    pub rollouts: Vec<RolloutStatus>,
    /// The orders that are in force on other nodes, and that this node cannot verify.
    pub rejected_orders: Vec<RejectedOrder>,
    /// Datagrams and frames by fate: `sent`, `accepted`, and a name for each reason of refusal.
    pub datagrams: std::collections::BTreeMap<String, u64>,
    /// Deliveries that run or wait, by handler and scope; `/v1/deliveries` has them.
    #[serde(skip)]
    pub deliveries: Vec<DeliveryStatus>,
    /// Deliveries that were given up, the oldest first; `/v1/deliveries` has them.
    #[serde(skip)]
    pub dead: Vec<Arc<StoredDelivery>>,
    /// The cluster-wide values that are set, by key; `/v1/values` has them.
    #[serde(skip)]
    pub values: Vec<ValueStatus>,
}

impl Status {
    /// The applications of `server` whose DNS updates fail while the state of their names is not known. A failed run may
    /// have written some names, so the receipts do not show that the server is out.
    pub fn unconfirmed_apps(&self, server: &str) -> impl Iterator<Item = &str> {
        let apps = self.members.iter().filter(move |member| member.name == server).flat_map(|member| &member.apps);
        let is_failing =
            |app: &&str| self.dns.iter().any(|dns| dns.app == *app && dns.failure.is_some() && dns.names.is_empty());
        apps.map(|app| app.name.as_str()).filter(is_failing)
    }

    /// One of these applications for which this node may still be published.
    pub fn may_be_published_here(&self, is_one: impl Fn(&str) -> bool) -> Option<&str> {
        self.may_be_published_on(&self.node, is_one)
    }

    /// The same for any member.
    pub fn may_be_published_on(&self, server: &str, is_one: impl Fn(&str) -> bool) -> Option<&str> {
        // Without a DNS handler, other handlers may publish the application.
        let counts =
            |receipt: &&ReceiptStatus| receipt.record.is_some() || self.dns.iter().all(|dns| dns.app != receipt.app);
        let listed =
            self.receipts.iter().filter(counts).filter(|receipt| receipt.published.iter().any(|it| it == server));
        let listed = listed.filter(|receipt| !self.is_outdated(receipt)).map(|receipt| &receipt.app);
        let named = self.dns.iter().filter(|dns| dns.names.iter().any(|it| it.may_have(server))).map(|dns| &dns.app);
        let has_receipt =
            |dns: &DnsStatus| self.receipts.iter().any(|it| (&it.app, &it.handler) == (&dns.app, &dns.handler));
        let unread = self.dns.iter().filter(|dns| dns.failure.is_some() && dns.names.is_empty() && !has_receipt(dns));
        let own = self.members.iter().filter(|member| member.name == server).flat_map(|member| &member.apps);
        let unread = unread.map(|dns| &dns.app).filter(|app| own.clone().any(|own| own.name == **app));
        listed.chain(named).chain(unread).map(String::as_str).find(|app| is_one(app))
    }
}

/// A handler that only other nodes have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsentHandler {
    /// Its name. None until one of those nodes has sent it.
    pub name: Option<String>,
    /// The live nodes that have it.
    pub nodes: Vec<String>,
}

/// The node that decides, and the nodes that elected it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderStatus {
    /// Its name.
    pub name: String,
    /// When it was elected: RFC 3339, UTC.
    pub since: String,
    /// The nodes that elect the leader, and are alive.
    pub voters: Vec<String>,
}

impl LeaderStatus {
    /// `with web1 and web3`
    pub fn company(&self) -> String {
        const MAX_NAMES: usize = 10;
        let others: Vec<_> = self.voters.iter().filter(|name| **name != self.name).map(String::as_str).collect();
        if others.is_empty() { "alone".into() } else { format!("with {}", super::text::list(&others, MAX_NAMES)) }
    }
}

/// `web1, web2 and web3`
pub fn all(names: &[impl AsRef<str>]) -> String {
    super::text::list(names, usize::MAX)
}

impl fmt::Display for LeaderStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} leads, {}", self.name, self.company())
    }
}

/// Two live nodes have one name. This node keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameClaimStatus {
    /// Where this node is, as its peers see it.
    pub holder: String,
    /// Where the other one is.
    pub claimant: String,
    /// When it was heard last: RFC 3339, UTC.
    pub time: String,
}

impl fmt::Display for NameClaimStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { holder, claimant, .. } = self;
        write!(
            f,
            "another live server, at {claimant}, has the same name as this one at {holder}, and cannot join. If it is a copy \
             of this server, give the copy another node.name and remove its state_dir"
        )
    }
}

/// What a node logs that cannot join because the live node at `holder` has its name. This node is at `own`.
pub fn name_taken(holder: &SocketAddr, own: &SocketAddr) -> String {
    format!(
        "another live server, at {holder}, has the same name as this one at {own}, which cannot join. If this server is a copy, \
         give it another node.name and remove its state_dir"
    )
}

/// A new generation, as peers refused the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewedStatus {
    /// When: RFC 3339, UTC.
    pub time: String,
    /// The peer that said so; none if this node found it in gossip.
    pub told_by: Option<String>,
}

impl fmt::Display for RenewedStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "the other servers refused this one, because they knew a later start of it. A copy of it ran, its state was lost, \
             its clock was wrong, or its machine was restored from a snapshot. It has joined again by itself",
        )
    }
}

/// The witness: an address that shows one of two nodes that it is not cut off itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessStatus {
    /// Host and port.
    pub address: String,
    /// Whether it answers.
    pub state: state::Health,
}

/// A server certificate that expires soon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateStatus {
    /// The node that has seen it.
    pub node: String,
    /// The application whose check needs it, if one does.
    pub app: Option<String>,
    /// The handler that needs it, if one does.
    pub handler: Option<String>,
    /// The name or address that it was verified for.
    pub host: String,
    /// When it ends: RFC 3339, UTC.
    pub until: String,
}

/// Addresses that a handler found in the DNS record of an application, and that no member ever published.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignStatus {
    /// The application.
    pub app: String,
    /// The name of the DNS record, if it is known.
    pub record: Option<String>,
    /// The node whose handler found them.
    pub node: String,
    /// When: RFC 3339, UTC.
    pub time: String,
    /// The addresses.
    pub addresses: Vec<IpAddr>,
    /// The type of a record of that name whose addresses the handler cannot read, such as an alias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record_type: Option<String>,
}

impl fmt::Display for ForeignStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { app, record, addresses, record_type, .. } = self;
        let list = addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ");
        let record = record.as_ref().map_or_else(|| format!("the DNS record of {app}"), Clone::clone);
        let record = record.trim_end_matches('.');
        if let Some(kind) = record_type.as_ref().filter(|_| addresses.is_empty()) {
            return write!(
                f,
                "{record} also has a record of type {kind}, whose addresses picored never removes. It can keep a failed \
                 server in the answers, so delete it at the DNS provider"
            );
        }

        let (belongs, them) = if addresses.len() == 1 { ("belongs", "it") } else { ("belong", "them") };
        write!(
            f,
            "{record} also has {list}, which {belongs} to no server of this cluster. picored never removes {them}: "
        )?;
        write!(f, "if visitors must not be sent there, delete {them} at the DNS provider. ")?;
        f.write_str(
            "If picored runs there, join the two clusters: use one name and key, add that server to cluster.seeds, and restart",
        )
    }
}

/// What a handler wrote last for one application, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptStatus {
    /// The handler, if its name is known.
    pub handler: Option<String>,
    /// The application.
    pub app: String,
    /// The node that ran the handler.
    pub node: String,
    /// When the run read the state that it wrote: RFC 3339, UTC, by the clock of that node.
    pub time: String,
    /// The name of the set that was written. Empty while a run adds to it, and after that run failed.
    pub revision: String,
    /// The members whose addresses are in it; or may be in it, if it has no name.
    pub published: Vec<String>,
    /// Whether the fallback is in it instead.
    pub fallback: bool,
    /// The first of `records`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,
    /// The names of the DNS records; none if they are not known, or the handler keeps no record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<String>,
}

/// One member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Its name.
    pub name: String,
    /// Where it gossips: address and port.
    pub address: String,
    /// Its state.
    pub state: state::Member,
    /// Why its state is `left`. Its node state may not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub departure: Option<state::Departure>,
    /// Grows with each start of the member.
    pub generation: u64,
    /// The release of picored that it runs. None before it has said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Whether it takes its applications out of DNS in order to stop.
    pub stopping: bool,
    /// The newest version of the protocol that it speaks. None before this node has heard it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<u8>,
    /// How long its last answer to a probe of this node took, in microseconds. None before the first answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_us: Option<u64>,
    /// Its tags.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
    /// The fingerprints of its cluster keys; it sends with the first. Empty if it reports none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// Its applications, by name.
    pub apps: Vec<AppStatus>,
    /// Why it is suspected or down; none while it is alive or has left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<Evidence>,
    /// If it was taken out of DNS because it is dead: the members that it did not answer, a majority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agreed: Vec<String>,
}

impl MemberStatus {
    /// Its state for people, which tells a stop from a leave.
    pub fn shown_state(&self) -> &str {
        self.departure.as_deref().unwrap_or(&self.state)
    }

    /// Whether it is known to have left for good, or to be forgotten.
    pub fn is_gone(&self) -> bool {
        matches!(self.departure, Some(state::Departure::Left | state::Departure::Forgotten))
    }
}

/// Why a member is suspected or down, as far as this node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// When this node first knew that it does not answer: RFC 3339, UTC. None if this node only heard that it is down.
    pub suspected_since: Option<String>,
    /// The members whose own probes it did not answer, at most the first four. Empty if this node does not know them.
    pub accusers: Vec<AccuserStatus>,
    /// Since when it is down for this node: RFC 3339, UTC. None while it is only suspected.
    pub down_since: Option<String>,
    /// How long it was suspected before, in milliseconds.
    pub suspected_ms: Option<u64>,
    /// `own` if this node waited for a refutal until the end; `heard` if another did, which is not known. None while it
    /// is only suspected.
    pub verdict: Option<String>,
}

/// A member whose own probe of another was not answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccuserStatus {
    /// Its name.
    pub name: String,
    /// When this node learnt of it: RFC 3339, UTC.
    pub since: String,
    /// `direct`, or `indirect` if others were asked to reach the suspect as well.
    pub probe: String,
    /// How many others were asked.
    pub asked: u8,
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.suspected_since {
            Some(since) => write!(f, "no answer since {since}")?,
            None => return f.write_str("another server reported that it is down"),
        }
        for (index, AccuserStatus { name, .. }) in self.accusers.iter().enumerate() {
            write!(f, "{} {name}", if index == 0 { " to" } else { "," })?;
        }
        let seconds = |ms: u64| format!("{}.{} s", ms / 1000, ms % 1000 / 100);
        match (self.verdict.as_deref(), self.suspected_ms.map(seconds)) {
            (Some("own"), Some(waited)) => write!(f, "; this server gave up waiting after {waited}"),
            (Some("own"), None) => f.write_str("; this server gave up waiting"),
            (Some(_), waited) => {
                let waited = waited.map_or_else(String::new, |waited| format!(" after {waited}"));
                write!(f, "; another server reported it down{waited}")
            }
            (None, Some(waited)) => write!(f, ", for {waited}"),
            (None, None) => Ok(()),
        }
    }
}

/// A member that stays in DNS though it fails, or out of it though it is healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldStatus {
    /// The application.
    pub app: String,
    /// The member.
    pub member: String,
    /// `never-empty`, `operator`, `quorum`, `site-answers`, `shared`, `settle`, `flap`, `budget` or `panic`.
    pub reason: String,
}

/// An application or a member that an operator holds, and the node where the hold was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorHoldStatus {
    /// Its name.
    pub name: String,
    /// The node.
    pub node: String,
    /// When it ends by itself: RFC 3339, UTC; known on that node alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// One application on a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppStatus {
    /// Its name.
    pub name: String,
    /// Its state, as its owner reports it.
    pub state: state::Health,
    /// What it publishes while it is up.
    pub publish: Vec<IpAddr>,
    /// Its `port`, or else the port of its check. None if it has neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Its tags, without those of its member.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
    /// Whether it should be published. The receipts say whether it is.
    pub wanted: bool,
    /// Whether it is healthy, but not published because it is not needed. In the primary mode, also whether its check
    /// fails and it is not published.
    pub standby: bool,
    /// Its priority, if the application is in `selections`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// Why its last check failed, while it is down: its own check, or else an observer's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_failure: Option<String>,
    /// Its observers that can no longer reach it.
    pub unreached_by: Vec<String>,
    /// Whether these are enough to count it as down, though its own check passes.
    pub observed_down: bool,
    /// Whether it is up, although its checks pass and fail by turns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub intermittent: bool,
    /// The address family over which most of its observers cannot reach it, while the other one works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreached_family: Option<UnreachedFamily>,
    /// The end and the note of its maintenance, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<MaintenanceStatus>,
    /// When it last came up or went down: RFC 3339, UTC. None if that was before this node saw it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
}
