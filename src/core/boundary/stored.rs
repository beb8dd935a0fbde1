//! The state that a node finds on its disk when it starts. Each part goes to the owner that persists it.

use std::collections::BTreeMap;

use super::agreements::Agreements;
use crate::protocol::feed::StoredFeed;
use crate::protocol::gone::StoredGone;
use crate::protocol::identity::Place;
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::StoredNotified;
use crate::protocol::restart::RestartNote;
use crate::protocol::turn::StoredTurns;
use crate::protocol::values::Store;
use crate::types::address::OwnedAddresses;
use crate::types::maintenance::Term;
use crate::types::name::{AppName, HoldName};
use crate::types::proven::ProvenByHandler;
use crate::types::role::StoredRoles;
use crate::types::stored_delivery::StoredDelivery;
use crate::types::time::Wall;
use crate::types::visit::WatchedPort;

/// What earlier runs of a node have persisted. The default is that of a first start.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The members when this node last ran, with their addresses, as [`Output::Remember`](super::Output::Remember) gave them. While the node
    /// looks for its cluster it greets them like seeds, but it does not wait for them.
    pub remembered: Vec<Place>,
    /// The servers that have left or were forgotten, as [`Output::PersistGone`](super::Output::PersistGone) gave them.
    pub gone: StoredGone,
    /// Whether this node was set up to join a running cluster, and has never joined it. The first
    /// [`Output::Remember`](super::Output::Remember) ends that.
    pub is_newcomer: bool,
    /// The addresses that members published before this start, by application, as [`Output::KeepClaimed`](super::Output::KeepClaimed) gave it.
    pub claimed: OwnedAddresses,
    /// The receipts from when this node last ran, as [`Output::KeepReceipts`](super::Output::KeepReceipts) gave it.
    pub receipts: Vec<Receipt>,
    /// The incidents that notifiers have reported, as [`Output::KeepNotified`](super::Output::KeepNotified) gave them.
    pub notified: Vec<StoredNotified>,
    /// The feeds, as [`Output::PersistFeeds`](super::Output::PersistFeeds) gave them.
    pub feeds: Vec<StoredFeed>,
    /// The inputs of managed files, as [`Output::PersistProven`](super::Output::PersistProven) gave them.
    pub proven: ProvenByHandler,
    /// The turns when this node last ran, as [`Output::PersistTurns`](super::Output::PersistTurns) gave them.
    pub turns: StoredTurns,
    /// Applications in maintenance, and when that ends by itself, as [`Output::Maintain`](super::Output::Maintain) gave them.
    pub maintained: BTreeMap<AppName, Term>,
    /// Whether the machine was rebooted since `maintained` was kept. Then only its wall clock tells when maintenance
    /// ends.
    pub maintained_by_clock: bool,
    /// The holds of operators on this node, and when each ends by itself, as [`Output::Hold`](super::Output::Hold) gave them.
    pub held: BTreeMap<HoldName, Option<Wall>>,
    /// Whether the machine was rebooted since `held` was kept. Then only its wall clock tells when a hold ends.
    pub held_by_clock: bool,
    /// The cluster-wide values, as [`Output::PersistValues`](super::Output::PersistValues) gave them.
    pub values: Store,
    /// Deliveries left over from the last run of the process: those of [`Output::Keep`](super::Output::Keep) without those of
    /// [`Output::Settled`](super::Output::Settled).
    pub deliveries: Vec<StoredDelivery>,
    /// The roles of handlers, as [`Output::PersistRole`](super::Output::PersistRole) gave them.
    pub roles: StoredRoles,
    /// The watched ports, as [`Output::PersistPorts`](super::Output::PersistPorts) gave them.
    pub ports: Vec<WatchedPort>,
    /// What the servers have had in common, as [`Output::PersistAgreements`](super::Output::PersistAgreements) gave it.
    pub agreements: Agreements,
    /// The note of the life right before this one, as [`crate::node::Node::end_for_restart`] gave it.
    pub restart_note: Option<RestartNote>,
}
