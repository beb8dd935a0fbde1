//! A file of test cases for a handler: its event and snapshot, the answers of servers, and the expected result.
//!
//! Read like the config: each mistake has a place and a remedy. Values that a case does not set are the same in every
//! run, such as the event's id and time, and the members' names. `picored handler test` runs the cases; this module
//! only reads them.

pub(crate) mod file;
mod grants;
mod read;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use picored_core::config::reader::Findings;
use picored_core::config::{Action, Arguments, ConfigErrors, ManagedFile, MemoryLimit};
use picored_core::permissions::policy::{AuthScheme, DnsGrant, Grant, Method, Target};
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, EventKind, RunEnd};
use picored_core::types::instance::{Health, Instance};
use picored_core::types::name::{ActionName, AppName, FileName, NodeName, ValueKey};
use picored_core::types::snapshot::{Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot, Value};
use picored_core::types::tag::Tags;
use picored_core::types::time::Wall;

pub use self::read::CASE_SECTIONS;

/// 2026-01-31T12:00:00Z, the time of the event unless the case sets one.
const NOON: Wall = Wall(1_769_860_800_000);
/// The port of the endpoints, unless the case sets one.
const DEFAULT_PORT: u16 = 80;
/// The revision of the snapshot and its set, and of a value unless the case sets one.
const FIRST_REVISION: &str = "revision-1";

/// The maximum size of a case file, and of a body that it takes from another file.
pub const MAX_FILE_BYTES: usize = 16 << 20;

/// Returns the content of a file that a case names, or why it cannot be read.
pub type ReadFile<'r> = dyn FnMut(&str) -> Result<Vec<u8>, String> + 'r;

/// A file of cases, checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Cases {
    /// Fields of the answers that the component never reads. Each is a path of names, joined by dots.
    pub unread: Vec<String>,
    /// The cases, in the order of the file. There is at least one, and their names are unique.
    pub cases: Vec<Case>,
}

/// One run, and its expected result.
#[derive(Clone, Debug, PartialEq)]
pub struct Case {
    /// The case's name, which says what it shows.
    pub name: String,
    /// The event that the handler gets.
    pub event: Event,
    /// Which try of its delivery the run is, from 1.
    pub attempt: u32,
    /// How long the run may take, if the case says so.
    pub timeout: Option<Duration>,
    /// The memory that the run may use, if the case raises it.
    pub memory_limit: Option<MemoryLimit>,
    /// The arguments of a plain program, with the texts of their files.
    pub args: Arguments,
    /// The snapshot without its values, if the case has all of it instead of `wanted` and the like.
    pub cluster: Option<Snapshot>,
    /// The handler's config.
    pub config: BTreeMap<String, String>,
    /// The published addresses, one on each member: `web1`, `web2` and so on.
    pub wanted: Vec<IpAddr>,
    /// Addresses that were published earlier, each on one more member.
    pub claimed: Vec<IpAddr>,
    /// Other applications that the handler sees. They have nothing to publish.
    pub apps: Vec<AppName>,
    /// The port of the endpoints, unless their server has its own.
    pub port: u16,
    /// The members that have tags or their own port.
    pub servers: BTreeMap<NodeName, Server>,
    /// The keys that the handler may read, with their values if they are set.
    pub values: BTreeMap<ValueKey, Option<Value>>,
    /// Grants in addition to those that the component asks for.
    pub grants: Vec<Grant>,
    /// Likewise for DNS updates.
    pub dns_grants: Vec<DnsGrant>,
    /// Likewise for files.
    pub granted_files: Vec<FileName>,
    /// Likewise for actions.
    pub granted_actions: Vec<ActionName>,
    /// The data in `wasi:keyvalue` from earlier runs.
    pub state: BTreeMap<String, Vec<u8>>,
    /// The requests that the handler must send, in order.
    pub http: Vec<Exchange>,
    /// The DNS calls that it must make, in order.
    pub dns: Vec<DnsExchange>,
    /// The files that it must write, in order.
    pub files: Vec<ExpectedFile>,
    /// The actions that it must run, in order.
    pub actions: Vec<ExpectedAction>,
    /// How the run failed that this case was recorded from. Its requests, files and actions are then not expected,
    /// but only answered.
    pub recorded_failure: Option<RunEnd>,
    /// The component that failed in that run, which therefore cannot pass.
    pub failed_component: Option<Digest>,
    /// The expected end of the run. In the text, `*` matches anything. Only a recorded failure may have none.
    pub end: Option<RunEnd>,
    /// The expected values of some of the outcome's attributes, in order. Other keys are not checked.
    pub attributes: BTreeMap<String, Vec<String>>,
    /// The expected data in `wasi:keyvalue` after the run, if it is checked.
    pub state_after: Option<BTreeMap<String, String>>,
}

/// What a case says about one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The port of its endpoint.
    pub port: u16,
    /// Its own tags.
    pub tags: Tags,
    /// The tags of the application on it.
    pub app_tags: Tags,
    /// The health of that application.
    pub health: ServerHealth,
}

/// What a case says about the health of an application on a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerHealth {
    /// `None` leaves it to the event and the addresses.
    pub health: Option<Health>,
    /// Since when it has that health.
    pub since: Wall,
    /// The error of its check.
    pub reason: Option<String>,
}

/// An expected write of a file, and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedFile {
    /// The file's name.
    pub name: FileName,
    /// The expected text, if it is checked. A `*` matches anything.
    pub text: Option<String>,
    /// The shapes that the text must have. The path is empty, and there are no commands.
    pub rules: ManagedFile,
    /// Whether the file had another text before.
    pub is_changed: bool,
    /// The error that the handler gets instead.
    pub error: Option<StubError>,
}

/// An expected run of an action, and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedAction {
    /// The action's name.
    pub name: ActionName,
    /// The expected arguments, if they are checked. A `*` matches anything.
    pub arguments: Option<Vec<String>>,
    /// The shapes that the arguments must have, if they are checked. The command is empty.
    pub rules: Option<Action>,
    /// What the command prints, for a handler that reads it.
    pub output: Option<String>,
    /// The error that the handler gets.
    pub error: Option<StubError>,
}

/// An expected call of `picored:dns`, and its answer. The texts are compared as they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsExchange {
    /// `QUERY SERVER ZONE NAME` or `UPDATE SERVER ZONE`.
    pub request: String,
    /// The changes of an update, if they are checked: `NAME TYPE [EXPECTED] -> [VALUES] ttl SECONDS`.
    pub changes: Option<Vec<String>>,
    /// The records that a query finds, or the error.
    pub answer: Result<Vec<DnsRecord>, StubError>,
    /// How long the answer takes.
    pub delay: Duration,
}

/// A record that a DNS query finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsRecord {
    /// The TTL in seconds.
    pub ttl: u32,
    /// `A`, `AAAA` or `CNAME`.
    pub kind: String,
    /// An address, or the target of a CNAME.
    pub value: String,
}

/// As a case file writes it.
impl fmt::Display for DnsRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.ttl, self.kind, self.value)
    }
}

/// An error of a file, an action or a DNS call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StubError {
    /// Its kind.
    pub kind: &'static str,
    /// Its message.
    pub reason: String,
}

/// An expected request and its answer. In the expected texts, `*` matches anything.
#[derive(Clone, Debug, PartialEq)]
pub struct Exchange {
    /// The method.
    pub method: Method,
    /// The URL.
    pub target: Target,
    /// Whether a `*` in the URL's path and query matches anything.
    pub is_pattern: bool,
    /// Headers that the request must have, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// Whether it must have no other headers.
    pub has_all_headers: bool,
    /// The expected body, if it is checked.
    pub body: Option<String>,
    /// The schemes with which the request is shown signed, each with a made-up key.
    pub auth: Vec<(AuthScheme, String)>,
    /// Whether the recorded run failed before the answer came, so that only its delay is known.
    pub is_unanswered: bool,
    /// The answer.
    pub answer: Answer,
}

/// A server's answer, or the reason that there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// How long the answer takes. The test does not wait: an answer that would be too late is a timeout at once.
    pub delay: Duration,
    /// The response or the error.
    pub reply: Result<Reply, NetworkError>,
    /// The error's message.
    pub reason: String,
}

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The status, 200 to 599.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

/// Why a valid request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "wit/handler.wit says what they are")]
pub enum NetworkError {
    Resolve,
    Connect,
    Tls,
    Timeout,
    TooLarge,
    Protocol,
    Denied,
    Limit,
}

impl NetworkError {
    /// All errors, as the case file writes them.
    pub const NAMES: [(&str, Self); 8] = [
        ("resolve", Self::Resolve),
        ("connect", Self::Connect),
        ("tls", Self::Tls),
        ("timeout", Self::Timeout),
        ("too-large", Self::TooLarge),
        ("protocol", Self::Protocol),
        ("denied", Self::Denied),
        ("limit", Self::Limit),
    ];
}

impl Cases {
    /// Reads and checks a file's text.
    ///
    /// Every mistake in the text, or every syntax error if it is not valid TOML.
    pub fn parse(text: &str) -> Result<Self, ConfigErrors> {
        Self::parse_with_files(text, &mut |_| Err("these cases are not read from a file".to_owned()))
    }

    /// Like [`Cases::parse`], and gets each `body_file` and `sends_file` from `read`.
    pub fn parse_with_files(text: &str, read: &mut ReadFile<'_>) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        let cases = read::cases(text, read, &mut findings);
        findings.finish(text, cases)
    }
}

impl Case {
    /// The event, as the handler gets it.
    pub fn event(&self) -> Event {
        self.event.clone()
    }

    /// The cluster, as the handler sees it.
    pub fn snapshot(&self) -> Snapshot {
        let values = self.values.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        Snapshot { values, ..self.cluster.clone().unwrap_or_else(|| self.derived_cluster()) }
    }

    /// The cluster that follows from `wanted` and the like, as `web1` sees it.
    fn derived_cluster(&self) -> Snapshot {
        let addresses = self.wanted.iter().chain(&self.claimed);
        let mut members: Vec<MemberInfo> =
            addresses.enumerate().map(|(index, address)| self.member_at(server_name(index), *address)).collect();
        let endpoint = |(member, address): (&MemberInfo, &IpAddr)| Endpoint {
            member: member.name.clone(),
            address: *address,
            port: self.servers.get(&member.name).map_or(self.port, |server| server.port),
        };
        let mut endpoints: Vec<Endpoint> = members.iter().zip(&self.wanted).map(endpoint).collect();
        endpoints.sort();
        let own = EndpointSet {
            revision: FIRST_REVISION.into(),
            endpoints,
            claimed: members.iter().map(|member| member.address).collect::<BTreeSet<_>>().into_iter().collect(),
            unpublished: BTreeMap::new(),
        };
        for name in [server_name(0)].into_iter().chain(self.event.member.clone()) {
            if !members.iter().any(|member| member.name == name) {
                members.push(self.member_at(name, IpAddr::V4(Ipv4Addr::LOCALHOST)));
            }
        }
        for member in members.iter_mut().filter(|member| Some(&member.name) == self.event.member.as_ref()) {
            member.state = match self.event.kind {
                EventKind::MemberDown => MemberState::Down,
                EventKind::MemberLeft => MemberState::Left,
                _ => MemberState::Alive,
            };
        }
        let node = members.iter().find(|member| member.name == server_name(0)).expect("it is there").clone();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        let app = self.event.app.clone().unwrap_or_else(default_app);
        let app_tags = self.servers.iter().map(|(name, server)| ((app.clone(), name.clone()), server.app_tags.clone()));
        let others = self.apps.iter().map(|app| (app.clone(), EndpointSet::default()));
        let instances = members.iter().map(|member| self.instance_on(&member.name, &own)).collect();
        Snapshot {
            node,
            members,
            instances: BTreeMap::from([(app.clone(), instances)]),
            app_tags: app_tags.collect(),
            apps: others.chain([(app, own)]).collect(),
            values: BTreeMap::new(),
            revision: FIRST_REVISION.into(),
        }
    }

    fn instance_on(&self, name: &NodeName, set: &EndpointSet) -> Instance {
        let is_published = set.publishes(name);
        let usual = if is_published || set.claimed.is_empty() { Health::Healthy } else { Health::Failing };
        let mut instance = Instance::new(name.clone(), self.health_in_event(name).unwrap_or(usual), is_published, NOON);

        if let Some(Server { health: given, app_tags, .. }) = self.servers.get(name) {
            instance.health = given.health.unwrap_or(instance.health);
            (instance.since, instance.reason, instance.tags) = (given.since, given.reason.clone(), app_tags.clone());
        }
        instance
    }

    /// The health that the event implies, if it is about this server.
    fn health_in_event(&self, name: &NodeName) -> Option<Health> {
        if self.event.member.as_ref() != Some(name) {
            return None;
        }

        let cause = self.event.attributes.iter().find(|(key, _)| key == "cause").map(|(_, cause)| cause.as_str());
        match (self.event.kind, cause) {
            (EventKind::Reconcile, _) => None,
            (EventKind::AppUp | EventKind::MemberUp, _) => Some(Health::Healthy),
            (EventKind::MemberDown, _) | (_, Some("unreachable")) => Some(Health::Unreachable),
            (EventKind::MemberLeft, _) | (_, Some("stop")) => Some(Health::Stopped),
            (_, Some("maintenance")) => Some(Health::Maintenance),
            (EventKind::AppDown, _) => Some(Health::Failing),
        }
    }

    fn member_at(&self, name: NodeName, address: IpAddr) -> MemberInfo {
        let tags = self.servers.get(&name).map(|server| server.tags.clone()).unwrap_or_default();
        MemberInfo { name, state: MemberState::Alive, departure: None, address, tags }
    }
}

/// The application of an event if the case names none.
fn default_app() -> AppName {
    AppName::new("www").expect("it is a name")
}

/// The name of the member with this index: `web1`, `web2` and so on.
fn server_name(index: usize) -> NodeName {
    NodeName::new(&format!("web{}", index + 1)).expect("it is a name")
}
