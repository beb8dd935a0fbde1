//! The disk of a machine: everything that outlasts its program.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use picored_core::boundary::agreements::Agreements;
use picored_core::boundary::rollout;
use picored_core::node::{Held, Maintained, OwnedAddresses};
use picored_core::permissions::lock::Locked;
use picored_core::protocol::feed::StoredFeed;
use picored_core::protocol::gone::StoredGone;
use picored_core::protocol::identity::Place;
use picored_core::protocol::receipt::Receipt;
use picored_core::protocol::reports::StoredNotified;
use picored_core::protocol::restart::RestartNote;
use picored_core::protocol::turn::StoredTurns;
use picored_core::protocol::values;
use picored_core::types::digest::Digest;
use picored_core::types::event::DeliveryId;
use picored_core::types::name::HandlerName;
use picored_core::types::proven::ProvenByHandler;
use picored_core::types::rejection::Rejection;
use picored_core::types::role::StoredRoles;
use picored_core::types::snapshot::Snapshot;
use picored_core::types::stored_delivery::StoredDelivery;
use picored_core::types::visit::WatchedPort;
use picored_core::uptime::Segment;

/// The error of a write to a full disk.
pub(crate) const NO_SPACE: &str = "no space left on device";

/// How a disk treats writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskState {
    /// They succeed.
    #[default]
    Working,
    /// They fail.
    Full,
    /// They never end.
    Stalled,
}

/// The state directory of a node, and the files that its handlers manage.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// How it treats writes.
    pub state: DiskState,
    /// The highest generation in use. It is always written, because a daemon does not start otherwise.
    pub generation: u64,
    /// The members of the cluster.
    pub remembered: Vec<Place>,
    /// The servers that have left or were forgotten.
    pub gone: StoredGone,
    /// Whether it has the mark of `join-script`.
    pub is_newcomer: bool,
    /// The addresses that members have published.
    pub claimed: OwnedAddresses,
    /// What was published last.
    pub receipts: Vec<Receipt>,
    /// The incidents that notifiers have reported.
    pub notified: Vec<StoredNotified>,
    /// What handlers have been told, and are owed.
    pub feeds: Vec<StoredFeed>,
    /// The applications in maintenance.
    pub maintained: Vec<Maintained>,
    /// The holds of operators.
    pub held: Vec<Held>,
    /// The deliveries that have failed.
    pub deliveries: BTreeMap<DeliveryId, StoredDelivery>,
    /// The roles of handlers.
    pub roles: StoredRoles,
    /// The ports that its node watches.
    pub ports: Vec<WatchedPort>,
    /// What the configs of the servers have had in common.
    pub agreements: Agreements,
    /// The cluster-wide values.
    pub values: values::Store,
    /// The open turns.
    pub turns: StoredTurns,
    /// The signed orders, and the versions that they have applied.
    pub orders: rollout::Store,
    /// The entries of `picored.lock`.
    pub locks: BTreeMap<HandlerName, Locked>,
    /// The files of orders and components.
    pub blobs: BTreeMap<Digest, Vec<u8>>,
    /// The blobs that are being fetched.
    pub(crate) partial_blobs: BTreeMap<Digest, Vec<u8>>,
    /// The snapshot of the last successful run of each handler with files or actions.
    pub applied: BTreeMap<HandlerName, Arc<Snapshot>>,
    /// The inputs of managed files that have worked.
    pub proven: ProvenByHandler,
    /// The text whose reload has failed, for each handler with a file.
    pub rejected: BTreeMap<HandlerName, Rejection>,
    /// The history of outages.
    pub uptime: Vec<Segment>,
    /// How long programs have run with it. The history cannot cover more.
    pub(crate) awake: Duration,
    /// The note that the last program has left for the next one.
    pub restart_note: Option<RestartNote>,
}
