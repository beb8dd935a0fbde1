//! A node's initial settings, and the errors for invalid ones.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::OwnedAddresses;
use crate::config::{AddressSource, App, GovernorRules, Handler, Profile, Seed, TcpCheck, TurnRules, TwoNode};
use crate::dispatcher::stored_delivery::StoredDelivery;
use crate::protocol::feed::StoredFeed;
use crate::protocol::identity::Place;
use crate::protocol::keys::Keyring;
use crate::protocol::node_state::MAX_NODE_STATE;
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::Notified;
use crate::protocol::restart::RestartNote;
use crate::protocol::turn::StoredTurns;
use crate::protocol::values::Store;
use crate::types::maintenance::Term;
use crate::types::name::{AppName, ClusterName, HoldName, NodeName};
use crate::types::proven::ProvenByHandler;
use crate::types::role::StoredRoles;
use crate::types::tag::Tags;
use crate::types::time::Wall;

/// Everything that a node starts with.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Unique in the cluster.
    pub name: NodeName,
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The cluster's keys.
    pub keys: Keyring,
    /// Higher than at any start before, and on the disk before the first datagram is sent.
    pub boot: u64,
    /// The address that other nodes dial.
    pub advertise: SocketAddr,
    /// The source whose address replaces that of `advertise` as soon as it has one.
    pub advertise_from: Option<AddressSource>,
    /// Where to look for members.
    pub seeds: Vec<Seed>,
    /// The members when this node last ran, with their addresses, as [`Output::Remember`](super::Output::Remember) gave them. While the node
    /// looks for its cluster it greets them like seeds, but it does not wait for them.
    pub remembered: Vec<Place>,
    /// The addresses that members published before this start, by application, as [`Output::KeepClaimed`](super::Output::KeepClaimed) gave it.
    pub claimed: OwnedAddresses,
    /// The receipts from when this node last ran, as [`Output::KeepReceipts`](super::Output::KeepReceipts) gave it.
    pub receipts: Vec<Receipt>,
    /// The incidents that notifiers have reported, as [`Output::KeepNotified`](super::Output::KeepNotified) gave them.
    pub notified: Vec<Notified>,
    /// The feeds, as [`Output::PersistFeeds`](super::Output::PersistFeeds) gave them.
    pub feeds: Vec<StoredFeed>,
    /// The inputs of managed files, as [`Output::PersistProven`](super::Output::PersistProven) gave them.
    pub proven: ProvenByHandler,
    /// How fast the gossip is.
    pub profile: Profile,
    /// How many members the cluster has at least.
    pub expect: usize,
    /// The rule for the survivor when one of two nodes is missing.
    pub two_node: TwoNode,
    /// An address that tells one of two nodes whether its own network works.
    pub witness: Option<TcpCheck>,
    /// Whether to make test visits.
    pub test_visits: bool,
    /// How careful removals are.
    pub governor: GovernorRules,
    /// The rules for turns.
    pub turns: TurnRules,
    /// The turns when this node last ran, as [`Output::PersistTurns`](super::Output::PersistTurns) gave them.
    pub stored_turns: StoredTurns,
    /// The kernel's boot id, which changes when the machine reboots.
    pub machine_boot: String,
    /// This node's tags.
    pub tags: Tags,
    /// This node's applications.
    pub apps: Vec<App>,
    /// The applications that it observes on other nodes without having them.
    pub observed: Vec<App>,
    /// Applications in maintenance, and when that ends by itself, as [`Output::Maintain`](super::Output::Maintain) gave them.
    pub maintained: BTreeMap<AppName, Term>,
    /// Whether the machine was rebooted since `maintained` was kept. Then only its wall clock tells when maintenance
    /// ends.
    pub maintained_by_clock: bool,
    /// The holds of operators on this node, and when each ends by itself, as [`Output::Hold`](super::Output::Hold) gave them.
    pub held: BTreeMap<HoldName, Option<Wall>>,
    /// Whether the machine was rebooted since `held` was kept. Then only its wall clock tells when a hold ends.
    pub held_by_clock: bool,
    /// Its handlers.
    pub handlers: Vec<Handler>,
    /// The cluster-wide values, as [`Output::PersistValues`](super::Output::PersistValues) gave them.
    pub values: Store,
    /// Deliveries left over from the last run of the process: those of [`Output::Keep`](super::Output::Keep) without those of
    /// [`Output::Settled`](super::Output::Settled).
    pub stored_deliveries: Vec<StoredDelivery>,
    /// The roles of handlers, as [`Output::PersistRole`](super::Output::PersistRole) gave them.
    pub stored_roles: StoredRoles,
    /// The note of the life right before this one, as [`crate::node::Node::end_for_restart`] gave it.
    pub restart_note: Option<RestartNote>,
    /// The seed of all its randomness.
    pub random: [u8; 32],
}

/// Why a node cannot start, or cannot take another config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// The node's own state is too large to travel.
    #[error(
        "the applications and handlers of this server take {0} bytes of what it can tell the others, and {MAX_NODE_STATE} are \
         possible: use shorter names, fewer of them or fewer publish addresses"
    )]
    RecordTooLarge(usize),
    /// The node is leaving, and does nothing else.
    #[error("this server is leaving its cluster")]
    Leaving,
}
