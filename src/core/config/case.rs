//! A file of test cases for a handler: its event and snapshot, the answers of servers, and the expected result.
//!
//! Read like the config: each mistake has a place and a remedy. Values that a case does not set are the same in every
//! run, such as the event's id and time, and the members' names. `picored handler test` runs the cases; this module
//! only reads them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::error::Findings;
use super::{ConfigErrors, validate};
use crate::permissions::policy::{Grant, Method, Target};
use crate::types::event::{Event, EventKind, RunEnd};
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::{Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot};
use crate::types::time::Wall;

/// 2026-01-31T12:00:00Z, the time of every event in a case.
const NOON: Wall = Wall(1_769_860_800_000);
/// The port of every endpoint in a case.
const PORT: u16 = 80;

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
    pub event: EventKind,
    /// The application of the event, if it has one.
    pub app: Option<AppName>,
    /// The member of the event, if it has one.
    pub member: Option<NodeName>,
    /// The handler's config.
    pub config: BTreeMap<String, String>,
    /// The published addresses, one on each member: `web1`, `web2` and so on.
    pub wanted: Vec<IpAddr>,
    /// Addresses that were published earlier, each on one more member.
    pub claimed: Vec<IpAddr>,
    /// Other applications that the handler sees. They have nothing to publish.
    pub apps: Vec<AppName>,
    /// Grants in addition to those that the component asks for.
    pub grants: Vec<Grant>,
    /// The data in `wasi:keyvalue` from earlier runs.
    pub state: BTreeMap<String, String>,
    /// The requests that the handler must send, in order.
    pub http: Vec<Exchange>,
    /// The expected end of the run. In the text, `*` matches anything.
    pub end: RunEnd,
    /// The expected values of some of the outcome's attributes, in order. Other keys are not checked.
    pub attributes: BTreeMap<String, Vec<String>>,
    /// The expected data in `wasi:keyvalue` after the run, if it is checked.
    pub state_after: Option<BTreeMap<String, String>>,
}

/// An expected request and its answer. In the expected texts, `*` matches anything.
#[derive(Clone, Debug, PartialEq)]
pub struct Exchange {
    /// The method.
    pub method: Method,
    /// The URL.
    pub target: Target,
    /// Headers that the request must have, with names in lower case. It may have others.
    pub headers: Vec<(String, String)>,
    /// The expected body, if it is checked.
    pub body: Option<String>,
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
}

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The status, 200 to 599.
    pub status: u16,
    /// Valid HTTP headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: String,
}

/// Why a request that was sent got no response. The other errors of the contract's `http` come from the request itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "wit/handler.wit says what they are")]
pub enum NetworkError {
    Resolve,
    Connect,
    Tls,
    Timeout,
    TooLarge,
    Protocol,
}

impl NetworkError {
    /// All errors, as the case file writes them.
    pub const NAMES: [(&str, Self); 6] = [
        ("resolve", Self::Resolve),
        ("connect", Self::Connect),
        ("tls", Self::Tls),
        ("timeout", Self::Timeout),
        ("too-large", Self::TooLarge),
        ("protocol", Self::Protocol),
    ];
}

impl Cases {
    /// Reads and checks a file's text.
    ///
    /// Every mistake in the text, or every syntax error if it is not valid TOML.
    pub fn parse(text: &str) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        let cases = validate::cases(text, &mut findings);
        findings.finish(text, cases)
    }
}

impl Case {
    /// The event, as the handler gets it.
    pub fn event(&self) -> Event {
        let (app, member) = (self.app.clone(), self.member.clone());
        Event::new("event-1".into(), self.event, app, member, NOON)
    }

    /// The cluster, as the handler sees it from `web1`.
    pub fn snapshot(&self) -> Snapshot {
        let addresses = self.wanted.iter().chain(&self.claimed);
        let mut members: Vec<MemberInfo> =
            addresses.enumerate().map(|(index, address)| member(&format!("web{}", index + 1), *address)).collect();
        let endpoint = |(member, address): (&MemberInfo, &IpAddr)| Endpoint {
            member: member.name.clone(),
            address: *address,
            port: PORT,
        };
        let mut endpoints: Vec<Endpoint> = members.iter().zip(&self.wanted).map(endpoint).collect();
        endpoints.sort();
        let own = EndpointSet {
            revision: "revision-1".into(),
            endpoints,
            claimed: members.iter().map(|member| member.address).collect::<BTreeSet<_>>().into_iter().collect(),
        };
        let elsewhere = IpAddr::V4(Ipv4Addr::LOCALHOST);
        for name in ["web1"].into_iter().chain(self.member.as_ref().map(NodeName::as_str)) {
            if !members.iter().any(|member| member.name.as_str() == name) {
                members.push(member(name, elsewhere));
            }
        }
        for member in members.iter_mut().filter(|member| Some(&member.name) == self.member.as_ref()) {
            member.state = match self.event {
                EventKind::MemberDown => MemberState::Down,
                EventKind::MemberLeft => MemberState::Left,
                _ => MemberState::Alive,
            };
        }
        members.sort_by(|one, other| one.name.cmp(&other.name));
        let node = members.iter().find(|member| member.name.as_str() == "web1").expect("it is there").clone();
        let app = self.app.clone().unwrap_or_else(default_app);
        let others = self.apps.iter().map(|app| (app.clone(), EndpointSet::default()));
        Snapshot {
            node,
            members,
            apps: others.chain([(app, own)]).collect(),
            app_tags: BTreeMap::new(),
            values: BTreeMap::new(),
            revision: "revision-1".into(),
        }
    }
}

/// The application of an event if the case names none.
pub(super) fn default_app() -> AppName {
    AppName::new("www").expect("it is a name")
}

fn member(name: &str, address: IpAddr) -> MemberInfo {
    MemberInfo {
        name: NodeName::new(name).expect("it is a name"),
        state: MemberState::Alive,
        address,
        tags: BTreeMap::new(),
    }
}
