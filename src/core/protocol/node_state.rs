//! The node state: what each node reports about itself and its applications. Each node writes only its own.
//!
//! A node state always has the whole state and replaces the older one, so a lost node state does no harm. The node state with the
//! higher (boot, sequence) is newer. Nodes pass on node states that are new to them in foca's broadcasts. Now and then each
//! node also compares its node states with those of one other (see [`crate::node`]). A node state that is too large for a
//! datagram travels in parts (see [`crate::protocol::wire`]).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound;

use crate::config::{Mode, Selection};
use crate::protocol::config_digests::ConfigDigests;
use crate::protocol::drill::DrillNews;
use crate::protocol::identity::Identity;
use crate::protocol::keys::Fingerprints;
use crate::protocol::reasons::Reasons;
pub use crate::protocol::release::Release;
pub use crate::protocol::short_digest::ShortDigest;
use crate::protocol::turn::{Turn, WorkReport};
use crate::protocol::values::Summary;
use crate::protocol::visit_reports::VisitReports;
use crate::protocol::wire::{self, Later};
use crate::types::certificate::Certificate;
use crate::types::digest::Digest;
use crate::types::maintenance::Term;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Departure;
use crate::types::status::Warnings;
use crate::types::tag::Tags;

/// The maximum length of a broadcast in bytes, so that it fits into one datagram with foca's header.
pub const MAX_BROADCAST: usize = 820;
/// The maximum length of a whole node state in bytes, so that it fits into one frame with everything around it.
pub const MAX_NODE_STATE: usize = (15 << 10)
    + VALUES_BYTES
    + KEYS_BYTES
    + ROLLOUTS_BYTES
    + LOCAL_BYTES
    + SYMPTOMS_BYTES
    + WARNINGS_BYTES
    + 1
    + Reasons::MAX_SIZE;
/// This many failing scopes and handlers fit into any node state. More share the room that is left (`overflow`).
pub const RESERVED_FAILING: usize = 8;
/// The maximum number of applications and members that an operator can hold on one node.
pub const MAX_HOLDING: usize = 4;
/// This many reports of an observer fit into any node state. More share the room that is left (`overflow`).
pub const RESERVED_SEES_DOWN: usize = 4;
/// The maximum size of a handler in a node state, in bytes.
const HANDLER_BYTES: usize = 13;
/// The maximum size of the summary of values in a node state, with the empty list of tags before it.
const VALUES_BYTES: usize = 20;
/// The maximum size of the fingerprints of the cluster's keys in a node state.
const KEYS_BYTES: usize = 10;
/// The maximum size of the digest of a node's report about rollouts.
const ROLLOUTS_BYTES: usize = 11;
/// The maximum size of what a node says about its departure, files, actions and turn.
const LOCAL_BYTES: usize = 17;
/// The maximum size of the symptoms of all applications: two numbers with a bit for each.
const SYMPTOMS_BYTES: usize = 20;
/// The maximum size of the warnings: one number with a bit for each kind.
const WARNINGS_BYTES: usize = 10;
/// A process uses at most this many generations above its boot; the boot of the next process is higher.
pub const RENEWALS: u64 = 1024;
/// The maximum number of node states that a node keeps; a cluster has a few hundred nodes.
pub const MAX_NODE_STATES: usize = 4096;

/// An application's health, as its own node reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppState {
    /// Not yet checked often enough since the owner started, or no beat yet.
    Unknown,
    /// Healthy.
    Up,
    /// Unhealthy.
    Down,
    /// An operator has taken it out, whatever its checks say.
    Maintenance,
}

impl AppState {
    /// The state's name in JSON, events and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Down => "down",
            Self::Maintenance => "maintenance",
        }
    }
}

/// What an application's latest checks show beyond its state. It tells a broken server from a shared failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Symptom {
    /// Nothing more.
    #[default]
    Steady,
    /// They pass and fail in turn, whatever the state is.
    Intermittent,
    /// The application is down, and refuses connections.
    Refused,
}

/// Whether the files and actions of a node work, from good to bad.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LocalHealth {
    /// They do, or it has none.
    #[default]
    Working,
    /// A handler has not succeeded since the node started or its config changed, so an earlier fault may persist.
    Unproven,
    /// A handler keeps succeeding with a warning.
    Warning,
    /// A handler keeps failing.
    Failing,
}

/// What a node would do if it were the only one left of two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SurvivorRule {
    /// Nothing, because its config does not say.
    #[default]
    Undecided,
    /// Nothing, because its config says so.
    Hold,
    /// It would decide alone.
    Trust,
    /// It would decide alone, because its witness answers.
    Witness,
    /// Nothing, because its witness does not answer.
    SilentWitness,
    /// Nothing, because its witness is on the other node and would die with it.
    WitnessOnPeer,
}

/// An application in a node state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppReport {
    /// Its name.
    pub name: AppName,
    /// Its health.
    pub state: AppState,
    /// How its checks fail.
    pub symptom: Symptom,
    /// Whether its addresses are new, and must answer another member before they are published.
    pub is_untested: bool,
    /// The node state's sequence when the state last changed: part of the event's id.
    pub changed: u64,
    /// The port of its endpoints; 0 if there is none.
    pub port: u16,
    /// The addresses to publish while it is up.
    pub publish: Vec<IpAddr>,
    /// How many other members must observe it.
    pub observers: u8,
    /// The end and the note of its maintenance, if it has any.
    pub maintenance: Option<Term>,
    /// Its tags.
    pub tags: Tags,
    /// Its priority, mode and fallback, unless all are the defaults.
    pub selection: Option<Box<Selection>>,
    /// See [`Selection::inherited_priority`]. It travels apart from `selection`, which cannot grow.
    pub inherited_priority: Option<u8>,
    /// The state of the certificate that its check verifies.
    pub certificate: Certificate,
    /// What only a later release can read.
    pub later: Later,
}

impl AppReport {
    /// The application as `app` describes it, not yet checked.
    pub fn new(app: &crate::config::App) -> Self {
        let selection = Selection { inherited_priority: None, ..app.selection.clone() };
        Self {
            name: app.name.clone(),
            state: AppState::Unknown,
            symptom: Symptom::Steady,
            is_untested: false,
            changed: 0,
            port: app.endpoint_port(),
            publish: app.publish.clone(),
            observers: app.observe.as_ref().map_or(0, |observe| observe.observers),
            maintenance: None,
            certificate: Certificate::Fine,
            tags: app.tags.clone(),
            selection: (selection != Selection::default()).then(|| Box::new(selection)),
            inherited_priority: None,
            later: Later::default(),
        }
    }

    /// How many bytes of [`MAX_NODE_STATE`] it takes at most.
    pub fn size(&self) -> usize {
        const NAME: usize = 1;
        const STATE_AND_CHANGED: usize = 6;
        const PORT_AND_OBSERVERS: usize = 4;
        const LENGTHS: usize = 3;
        let addresses = self.publish.iter().map(|address| if address.is_ipv4() { 5 } else { 17 }).sum::<usize>();
        let tags = if self.tags.is_empty() { 0 } else { wire::size(&self.tags) };
        // The two lists of tags before it take a byte each, even if they are empty.
        let selection = if self.selection.is_some() { 2 + wire::size(&self.selection) } else { 0 };
        // The flag of the primary mode, and the empty maintenance and certificate before it.
        let primary = if self.selection.as_ref().is_some_and(|it| it.mode == Mode::Primary) { 3 } else { 0 };
        let optional = tags + selection + primary;
        NAME + self.name.as_str().len() + STATE_AND_CHANGED + PORT_AND_OBSERVERS + LENGTHS + addresses + optional
    }
}

/// The part of [`MAX_NODE_STATE`] that is left for applications on a node with the most handlers.
pub const ROOM_FOR_APPS: usize = MAX_NODE_STATE - CONDITION - HANDLER_BYTES * crate::config::MAX_HANDLERS;

/// The maximum size of what a node says besides its applications and handlers, with the lengths of all lists. A node
/// changes its state less than 2^28 times in a boot.
const CONDITION: usize = crate::types::name::MAX_LEN
    + 1
    + 7
    + 4
    + 8
    + 1
    + (4 * RESERVED_FAILING + 1)
    + (4 * MAX_HOLDING + 1)
    + (4 * RESERVED_SEES_DOWN + 1)
    + (1 + Reasons::MAX_SIZE)
    + VALUES_BYTES
    + KEYS_BYTES
    + ROLLOUTS_BYTES
    + LOCAL_BYTES
    + SYMPTOMS_BYTES
    + WARNINGS_BYTES
    + 30;

const _: () = assert!(
    CONDITION + 5 * crate::config::MAX_APPS <= MAX_BROADCAST,
    "the condition and the health of all applications fit into a datagram"
);

/// A handler in a node state: its name, config and component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HandlerTag {
    /// Its name.
    pub name: ShortDigest,
    /// [`Handler::digest`](crate::config::Handler::digest).
    pub config: ShortDigest,
    /// SHA-256 of the component; `None` while none is loaded.
    pub component: Option<ShortDigest>,
}

impl HandlerTag {
    /// The tag of `handler`, running the component with this digest.
    pub fn new(handler: &crate::config::Handler, component: Option<Digest>) -> Self {
        let config = ShortDigest::new(handler.digest().bytes());
        Self {
            name: ShortDigest::of_name(&handler.name),
            config,
            component: component.map(|it| ShortDigest::new(it.bytes())),
        }
    }
}

/// Everything that one node reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeState {
    /// Its owner.
    pub node: NodeName,
    /// The owner's boot.
    pub boot: u64,
    /// A number that grows with each change within a boot.
    pub sequence: u64,
    /// The owner's generation when it announced that it leaves.
    pub leaving: Option<u64>,
    /// Whether the owner has only stopped, and still counts for the majority.
    pub keeps_vote: bool,
    /// Why the owner is `leaving`. `None` if a release that does not say so has written the node state.
    pub departure: Option<Departure>,
    /// The owner's applications.
    pub apps: Vec<AppReport>,
    /// Whether the owner can run handlers now. It cannot until it knows the state of the cluster's applications.
    pub ready: bool,
    /// The owner's handlers.
    pub handlers: Vec<HandlerTag>,
    /// The scopes whose runs failed lately on the owner, or the handler if several of its scopes fail. Other nodes run
    /// them. The list also has the owner's verdicts on components and tokens, and a node ignores tags that it does not know.
    pub failing: Vec<ShortDigest>,
    /// The applications and members that an operator holds on the owner: they stay published even if they fail. At most
    /// [`MAX_HOLDING`].
    pub holding: Vec<ShortDigest>,
    /// The applications of other members that the owner observes and cannot reach any more, at all or over one
    /// address family. Other digests name the verdicts that it ends by reaching one again.
    pub sees_down: Vec<ShortDigest>,
    /// The release that the owner runs.
    pub release: Release,
    /// The owner's tags.
    pub tags: Tags,
    /// Which cluster-wide values the owner has. `None` if its release has no values.
    pub values: Option<Summary>,
    /// The owner's cluster keys. `None` if it has no key, or a release that cannot rotate keys.
    pub keys: Option<Fingerprints>,
    /// The digest of the owner's report about rollouts. `None` if it takes no part in them.
    pub rollouts: Option<u64>,
    /// Whether the owner drains in order to stop, so that its applications are in maintenance for that reason.
    pub is_stopping: bool,
    /// Why the owner's files, actions and checks fail, also the checks of the applications that it observes.
    pub reasons: Reasons,
    /// Whether the owner keeps files up to date, so that a drain must ask it.
    pub has_files: bool,
    /// Whether the owner's files and actions work. The text of a fault is among the `reasons`.
    pub local_health: LocalHealth,
    /// The turn that the owner has or waits for.
    pub turn: Option<Turn>,
    /// The work that the owner has done in turns, unless there is nothing to say.
    pub work: Option<Box<WorkReport>>,
    /// Whether the owner would decide alone if it were the only one left of two.
    pub survivor_rule: SurvivorRule,
    /// The applications that the owner observes without having them.
    pub observes: Vec<ShortDigest>,
    /// Whether the owner has `leave_on_stop`. It stays set when the leader forgets the owner for that reason.
    pub is_transient: bool,
    /// The kinds of warnings that the owner has, for the notifiers.
    pub warnings: Warnings,
    /// What drills have found about the owner's applications.
    pub drills: Vec<DrillNews>,
    /// How often in this boot the owner has had no majority although it was online. The number wraps around.
    pub splits: u8,
    /// What the owner finds at the sites and ports of other members.
    pub visits: VisitReports,
    /// The digests of the owner's config and secrets. `None` if its release has none.
    pub config: Option<Box<ConfigDigests>>,
    /// What only a later release can read.
    pub later: Later,
}

impl NodeState {
    /// The node state of a node that has not reported anything yet.
    pub(crate) fn nothing(node: NodeName, boot: u64) -> Self {
        Self {
            node,
            boot,
            sequence: 0,
            leaving: None,
            keeps_vote: false,
            departure: None,
            apps: Vec::new(),
            ready: false,
            handlers: Vec::new(),
            failing: Vec::new(),
            holding: Vec::new(),
            sees_down: Vec::new(),
            release: Release::OWN,
            tags: Tags::new(),
            values: None,
            keys: None,
            rollouts: None,
            is_stopping: false,
            reasons: Reasons::default(),
            has_files: false,
            local_health: LocalHealth::Working,
            turn: None,
            work: None,
            survivor_rule: SurvivorRule::Undecided,
            observes: Vec::new(),
            is_transient: false,
            warnings: Warnings::default(),
            drills: Vec::new(),
            splits: 0,
            visits: VisitReports::default(),
            config: None,
            later: Later::default(),
        }
    }

    /// The node state's version: newer node states of the same node have a higher one.
    pub fn version(&self) -> Version {
        (self.boot, self.sequence)
    }

    /// Whether the owner counts for no majority: it has left, was forgotten, or has lost its vote after a stop.
    pub const fn has_no_vote(&self) -> bool {
        self.leaving.is_some() && !self.keeps_vote
    }

    /// Whether it says that the owner's daemon was stopped.
    pub(crate) fn says_stopped(&self) -> bool {
        self.departure == Some(Departure::Stopped)
    }

    /// Whether another node has written it, to forget the owner.
    pub(crate) fn says_forgotten(&self) -> bool {
        self.departure == Some(Departure::Forgotten)
    }

    /// Whether the owner wrote it in the process that has this generation: the boot itself or a renewal of it.
    pub fn is_of_life(&self, generation: u64) -> bool {
        (self.boot..=self.boot.saturating_add(RENEWALS)).contains(&generation)
    }

    /// The entry of the application with this name.
    pub fn app(&self, name: &AppName) -> Option<&AppReport> {
        self.apps.iter().find(|app| app.name == *name)
    }

    /// Whether the owner observes `app` without having it.
    pub(crate) fn only_observes(&self, app: &AppName) -> bool {
        !self.observes.is_empty() && self.observes.contains(&ShortDigest::of_app(app))
    }

    /// The entry of the handler with this name.
    pub fn handler(&self, name: ShortDigest) -> Option<&HandlerTag> {
        self.handlers.iter().find(|tag| tag.name == name)
    }
}

/// Boot and sequence: larger is newer.
pub type Version = (u64, u64);

/// The newest known node state of each node.
#[derive(Debug, Default)]
pub struct NodeStates {
    by_node: BTreeMap<NodeName, NodeState>,
}

impl NodeStates {
    /// Stores `node_state` if it is news. If there are [`MAX_NODE_STATES`], a new node takes the place of the oldest one
    /// that has left, or is refused.
    pub fn take(&mut self, node_state: NodeState) -> bool {
        match self.by_node.get(&node_state.node) {
            Some(held) if held.version() >= node_state.version() => return false,
            None if self.by_node.len() >= MAX_NODE_STATES => {
                let left = self.by_node.values().filter(|held| held.leaving.is_some()).min_by_key(|held| held.boot);
                let is_older = |left: &&NodeState| node_state.leaving.is_none() || left.boot < node_state.boot;
                let Some(left) = left.filter(is_older).map(|left| left.node.clone()) else { return false };
                self.by_node.remove(&left);
            }
            _ => {}
        }
        self.by_node.insert(node_state.node.clone(), node_state);
        true
    }

    /// The node state of `node`.
    pub fn get(&self, node: &NodeName) -> Option<&NodeState> {
        self.by_node.get(node)
    }

    /// Whether the member announced that it stops or leaves, in this generation or a later one.
    pub fn has_left(&self, member: &Identity) -> bool {
        self.get(&member.name).and_then(|node_state| node_state.leaving).is_some_and(|left| left >= member.generation)
    }

    /// The number of node states.
    pub fn len(&self) -> usize {
        self.by_node.len()
    }

    /// Whether there are no node states.
    pub fn is_empty(&self) -> bool {
        self.by_node.is_empty()
    }

    /// The node states from `from` to `to`, including both.
    pub fn range(&self, from: Option<&NodeName>, to: Option<&NodeName>) -> impl Iterator<Item = &NodeState> {
        let states =
            self.by_node.range::<NodeName, _>((from.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded));
        states.map(|(_, state)| state).take_while(move |state| to.is_none_or(|to| state.node <= *to))
    }

    /// All node states, by node.
    pub fn iter(&self) -> impl Iterator<Item = &NodeState> {
        self.by_node.values()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn node_state(node: &str, boot: u64, sequence: u64, state: AppState) -> NodeState {
        let app = AppReport {
            name: AppName::new("www").unwrap(),
            state,
            changed: sequence,
            port: 80,
            publish: vec!["192.0.2.1".parse().unwrap()],
            observers: 0,
            maintenance: None,
            tags: Tags::new(),
            selection: None,
            inherited_priority: None,
            symptom: Symptom::Steady,
            is_untested: false,
            certificate: Certificate::Fine,
            later: Later::default(),
        };
        NodeState { sequence, apps: vec![app], ..NodeState::nothing(NodeName::new(node).unwrap(), boot) }
    }

    #[test]
    fn only_news_is_taken() {
        let mut node_states = NodeStates::default();
        assert!(node_states.take(node_state("a", 1, 5, AppState::Up)));
        assert!(!node_states.take(node_state("a", 1, 5, AppState::Down)), "same version");
        assert!(!node_states.take(node_state("a", 1, 4, AppState::Down)), "older");
        assert!(node_states.take(node_state("a", 2, 1, AppState::Down)), "a new boot starts again");
        assert!(!node_states.take(node_state("a", 1, 9, AppState::Up)), "an old boot is over");
        assert_eq!(node_states.iter().count(), 1);
    }

    #[test]
    fn node_states_of_new_nodes_have_a_limit() {
        let mut node_states = NodeStates::default();
        for i in 0..MAX_NODE_STATES {
            assert!(node_states.take(node_state(&format!("n{i}"), 1, 1, AppState::Up)));
        }
        assert!(!node_states.take(node_state("late", 1, 1, AppState::Up)));
        assert!(node_states.take(node_state("n7", 1, 2, AppState::Up)), "known nodes can still report");
        let left = |node: &str, boot: u64| NodeState { leaving: Some(boot), ..node_state(node, boot, 3, AppState::Up) };
        assert!(node_states.take(left("n7", 1)) && node_states.take(left("n8", 2)));
        assert!(node_states.take(node_state("late", 1, 1, AppState::Up)), "the first one that left makes room");
        assert!(!node_states.take(left("n7", 1)), "it does not come back");
        assert!(node_states.get(&NodeName::new("n8").unwrap()).is_some() && node_states.len() == MAX_NODE_STATES);
    }
}
