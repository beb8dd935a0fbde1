//! The snapshot that a run of a handler sees: the view of the cluster at the start of the run.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::types::instance::{Health, Instance};
use crate::types::name::{AppName, NodeName, ValueKey};
use crate::types::tag::{Tags, Text};
use crate::types::time::Wall;

/// A member's state, as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberState {
    /// It answers.
    Alive,
    /// It answers only over TCP, as no datagrams get through. It counts as alive.
    Degraded,
    /// It does not answer, but counts as alive until the suspicion timeout is over.
    Suspect,
    /// It has failed.
    Down,
    /// It was stopped, has left or was forgotten: see [`Departure`].
    Left,
}

impl MemberState {
    /// The state's name in JSON, events and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Degraded => "degraded",
            Self::Suspect => "suspect",
            Self::Down => "down",
            Self::Left => "left",
        }
    }

    /// Whether the member counts as present: it is alive, or not declared down yet.
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Alive | Self::Degraded | Self::Suspect)
    }
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Why a member's state is [`MemberState::Left`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// Its daemon was stopped. It is still a member.
    Stopped,
    /// It has left for good.
    Left,
    /// An operator or the cluster has forgotten it.
    Forgotten,
}

impl Departure {
    /// All departures.
    pub const ALL: [Self; 3] = [Self::Stopped, Self::Left, Self::Forgotten];

    /// The name in JSON and attributes.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::Left => "left",
            Self::Forgotten => "forgotten",
        }
    }
}

/// One member, as handlers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// Its name.
    pub name: NodeName,
    /// Its state.
    pub state: MemberState,
    /// Why its state is `left`, if that is known.
    pub departure: Option<Departure>,
    /// The address at which it gossips.
    pub address: IpAddr,
    /// Its tags, as far as the handler is granted them.
    pub tags: Tags,
}

impl MemberInfo {
    /// Its state in one word, which is the departure if that is known.
    pub(crate) fn state_word(&self) -> &'static str {
        self.departure.map_or(self.state.as_str(), Departure::as_str)
    }
}

/// One address of an application on a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// The member.
    pub member: NodeName,
    /// The address to publish.
    pub address: IpAddr,
    /// The application's `port`, or else the port of its check.
    pub port: u16,
}

/// Why an endpoint is not published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unpublished {
    /// It is healthy, but not needed.
    Standby,
    /// It is in maintenance.
    Maintenance,
    /// It has failed, or has not been healthy for long enough.
    Failing,
    /// Its daemon is stopped, or drains in order to stop.
    Stopped,
}

impl Unpublished {
    /// The name in attributes and cases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Maintenance => "maintenance",
            Self::Failing => "failing",
            Self::Stopped => "stopped",
        }
    }
}

/// The published set of an application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointSet {
    /// The revision: two are equal exactly if the endpoints are equal.
    pub revision: String,
    /// The endpoints, sorted by member and address.
    pub endpoints: Vec<Endpoint>,
    /// Every address that a known member ever claimed for this application, sorted. With it, a handler can tell the
    /// cluster's own values in a DNS record from those of others.
    pub claimed: Vec<IpAddr>,
    /// The application's other endpoints, for a handler with files or actions.
    pub unpublished: BTreeMap<Endpoint, Unpublished>,
}

impl EndpointSet {
    /// The published endpoints, then the others.
    pub fn all(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.iter().chain(self.unpublished.keys())
    }

    /// Whether any endpoint of `member` is published.
    pub fn publishes(&self, member: &NodeName) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.member == *member)
    }
}

/// A cluster-wide value, as handlers see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// Its text.
    pub text: Text,
    /// Changes with each `picored set`, even if the text does not. It is the same on every node.
    pub revision: String,
}

/// Everything that a run can read about the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The node on which the handler runs.
    pub node: MemberInfo,
    /// All known members, this node among them, by name.
    pub members: Vec<MemberInfo>,
    /// The applications that the handler may see.
    pub apps: BTreeMap<AppName, EndpointSet>,
    /// The granted tags of those applications on their members, without the members' own tags.
    pub app_tags: BTreeMap<(AppName, NodeName), Tags>,
    /// The instances of each application that the handler may see, sorted by member. Unlike `apps`, it also has those
    /// with nothing to publish.
    pub instances: BTreeMap<AppName, Vec<Instance>>,
    /// The granted values that are set.
    pub values: BTreeMap<ValueKey, Value>,
    /// The revision of the whole snapshot, except for its instances.
    pub revision: String,
}

impl Snapshot {
    /// Gives a made-up snapshot the instances that its members and endpoints suggest.
    pub fn derive_instances(&mut self, since: Wall) {
        for (app, set) in &self.apps {
            let mut instances = BTreeMap::new();
            for endpoint in set.all() {
                let name = &endpoint.member;
                let state = self.members.iter().find(|member| member.name == *name).map(|member| member.state);
                let health = match (state, set.unpublished.get(endpoint)) {
                    (Some(MemberState::Left), _) | (_, Some(Unpublished::Stopped)) => Health::Stopped,
                    (_, Some(Unpublished::Maintenance)) => Health::Maintenance,
                    (Some(MemberState::Down), _) => Health::Unreachable,
                    (_, Some(Unpublished::Failing)) => Health::Failing,
                    (_, Some(Unpublished::Standby) | None) => Health::Healthy,
                };

                let mut instance = Instance::new(name.clone(), health, set.publishes(name), since);
                instance.tags = self.app_tags.get(&(app.clone(), name.clone())).cloned().unwrap_or_default();
                instances.entry(name).or_insert(instance);
            }
            self.instances.insert(app.clone(), instances.into_values().collect());
        }
    }
}
