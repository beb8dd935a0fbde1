//! The boundary between a node and its shell: what a node starts with ([`Stored`]), its inputs ([`Input`]), the
//! effects that it wants ([`Output`]), and what a person may want to know ([`Notice`]).
//!
//! `effect` is the inner boundary: what the parts of a node ask of each other.
//!
//! There are only values here. The node gives them their meaning.

pub mod agreements;
pub(crate) mod effect;
mod notice;
pub(crate) mod orders;
pub mod rollout;
mod stored;
pub mod visit;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use self::agreements::Agreements;
use self::orders::{Held, Maintained, Maintenance, RemoteMaintenanceError};
use self::rollout::{Task, TaskEnd};
use self::visit::Visit;
use crate::config::App;
use crate::lifecycle;
use crate::protocol::envelope::OpenError;
use crate::protocol::feed::StoredFeed;
use crate::protocol::gone::StoredGone;
use crate::protocol::identity::Place;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::StoredNotified;
use crate::protocol::route::Connection;
use crate::protocol::turn::StoredTurns;
use crate::protocol::values::Store;
use crate::types::address::{InterfaceAddress, OwnedAddresses};
use crate::types::certificate::Certificate;
use crate::types::delivery::Delivery;
use crate::types::digest::Digest;
use crate::types::event::{DeliveryId, Event, RunEnd};
use crate::types::failure::Failure;
use crate::types::lookup::LookupResult;
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::proven::ProvenByHandler;
use crate::types::role::{Contact, ProviderAccess, StoredRole, Verification};
use crate::types::snapshot::Snapshot;
use crate::types::status::{HeldStatus, LockStatus, MissingAsk, PinStatus};
use crate::types::stored_delivery::StoredDelivery;
use crate::types::visit::{Finding, WatchedPort};

pub use self::notice::Notice;
pub use self::stored::Stored;

/// An event outside the node.
#[derive(Clone, Debug)]
pub enum Input {
    /// A datagram came in.
    Datagram {
        /// The sender's address.
        from: SocketAddr,
        /// Its bytes.
        data: Vec<u8>,
    },
    /// A frame arrived on a TCP connection. The shell reads no more from it until [`Output::Listen`].
    Frame {
        /// The connection.
        connection: Connection,
        /// The address at its other end.
        from: SocketAddr,
        /// The frame without its length prefix.
        data: Vec<u8>,
    },
    /// A connection was cut, or not accepted, before the node could look at its frame.
    FrameRefused {
        /// The address at its other end.
        from: SocketAddr,
        /// The reason.
        refusal: OpenError,
    },
    /// A connection that the node asked for is open.
    Connected {
        /// The connection.
        connection: Connection,
    },
    /// A connection that the node asked for could not be opened, or has ended. Its frames were delivered before this.
    Closed {
        /// The connection.
        connection: Connection,
    },
    /// The result of an [`Output::LookUpRecord`] for this name.
    RecordLookedUp(String, LookupResult),
    /// A seed's name was looked up. There is no address if the lookup failed.
    Resolved {
        /// The name.
        name: String,
        /// The seed's port.
        port: u16,
        /// Its addresses.
        addresses: Vec<SocketAddr>,
    },
    /// All addresses of this machine. A node whose config names an interface or `auto` needs them at its start and after
    /// each change.
    Interfaces(Vec<InterfaceAddress>),
    /// A check has ended, with the reason if it failed.
    CheckDone {
        /// The check's number. The node ignores the result of a check that it has ended.
        number: u64,
        /// The result.
        result: Result<(), Failure>,
    },
    /// The answer to the [`Output::Visit`] with this number.
    Visited(u64, Box<Finding>),
    /// The check of one of this node's applications has seen this certificate.
    Certificate(AppName, Certificate),
    /// A run has ended.
    RunDone {
        /// The delivery that it ran for.
        id: DeliveryId,
        /// How the run ended.
        end: RunEnd,
        /// How long the run took.
        took: Duration,
        /// The version that ran, or `None` if none could be loaded.
        version: Option<Digest>,
        /// Whether a retry stands for a script's own mistake, which counts against its version like a trap.
        is_crash: bool,
        /// Whether the run has reached another host.
        contact: Contact,
        /// Whether it has called `instances`.
        has_read_health: bool,
        /// Whether one of its requests has met a server that is down or overloaded.
        has_met_outage: bool,
        /// What became of its actions.
        actions: ActionResults,
    },
    /// The rolling actions that a successful run has made in its turn. This comes before its [`Self::RunDone`].
    RollingCallsDone {
        /// The run's handler.
        handler: HandlerName,
        /// The [`ShortDigest::of_call`] of each.
        calls: Vec<ShortDigest>,
    },
    /// Load the handlers that have no version yet. The shell says this at its start, and after another config.
    LoadHandlers,
    /// Something that concerns the version of this handler.
    Version(HandlerName, Box<lifecycle::Event>),
    /// A handler was loaded. This is what it asks for and is not granted.
    HandlerAsks {
        /// The handler.
        handler: HandlerName,
        /// The permissions that it is not granted.
        missing: Vec<MissingAsk>,
    },
    /// How a handler reaches its provider. The shell says this when it may have changed, and before an [`Input::RunDone`].
    Access(HandlerName, ProviderAccess),
    /// The dry runs of an [`Output::Verify`] have ended.
    Verified(HandlerName, Verification),
    /// What `picored.lock` says about a handler.
    HandlerLock {
        /// The handler.
        handler: HandlerName,
        /// The version that runs, if it is pinned.
        pinned: Option<Box<PinStatus>>,
        /// The component that waits for an operator's approval.
        held: Option<Box<HeldStatus>>,
        /// The rest.
        lock: Box<LockStatus>,
    },
    /// A reload has changed a file or an action that a handler is granted, so the handler must run again.
    HandlerTargetsChanged {
        /// The handler.
        handler: HandlerName,
    },
    /// The disk has taken or refused the values of an [`Output::PersistValues`].
    ValuesPersisted {
        /// Their digest.
        digest: u64,
        /// Whether they are on the disk.
        is_saved: bool,
    },
    /// The disk has taken or refused the turns of an [`Output::PersistTurns`].
    TurnsPersisted {
        /// Whether they are on the disk.
        is_saved: bool,
    },
    /// The task of an [`Output::Rollout`] has ended.
    Rollout(Box<TaskEnd>),
    /// Stop, and keep the vote. The node has its addresses taken out, and then tells the members. Each step takes three
    /// seconds at most, and [`Output::Left`] follows.
    Stop,
    /// Leave the cluster for good. [`Output::Left`] follows as after a stop.
    Leave,
}

/// An effect that the shell has to carry out.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a datagram. It may be lost.
    Send {
        /// The receiver's address.
        to: SocketAddr,
        /// Its bytes.
        data: Vec<u8>,
    },
    /// Open a TCP connection, and read its first frame of at most [`MAX_FRAME`](crate::protocol::envelope::MAX_FRAME)
    /// bytes. Frames to send follow as [`Output::Frame`]. They may be lost, and [`Input::Closed`] reports the
    /// connection's end.
    Dial {
        /// A new [`Connection::Dialed`].
        connection: Connection,
        /// The address to dial.
        to: SocketAddr,
    },
    /// Send a frame on a connection, if it is still open.
    Frame {
        /// The connection.
        connection: Connection,
        /// The frame without its length prefix.
        data: Vec<u8>,
    },
    /// Read the next frame of a connection.
    Listen {
        /// The connection.
        connection: Connection,
        /// How many bytes the frame may have, without its length prefix.
        at_most: usize,
    },
    /// End a connection when its frames have been sent. [`Input::Closed`] need not follow.
    Close {
        /// The connection.
        connection: Connection,
    },
    /// Ask the resolver for the addresses of a published name, and answer with [`Input::RecordLookedUp`].
    LookUpRecord(String),
    /// Look up a seed's name, and answer with [`Input::Resolved`].
    Resolve {
        /// The name.
        name: String,
        /// The seed's port.
        port: u16,
    },
    /// Check an application, and answer with [`Input::CheckDone`].
    Check {
        /// No other check of this node has this number.
        number: u64,
        /// The application as it is configured now.
        app: Box<App>,
    },
    /// Check whether the witness accepts a connection, as with [`Output::Check`].
    AskWitness {
        /// No other check of this node has this number.
        number: u64,
        /// The witness, described as an application.
        app: Box<App>,
    },
    /// Probe an application of another member from outside, as with [`Output::Check`]: request its URL at any address
    /// that it publishes.
    Observe {
        /// No other check of this node has this number.
        number: u64,
        /// The request, the addresses to try, and the timeout.
        app: Box<App>,
    },
    /// Make a test visit, and answer with [`Input::Visited`].
    Visit(Box<Visit>),
    /// End a check whose result is no longer needed.
    EndCheck {
        /// The check's number.
        number: u64,
    },
    /// Do a task for the version of this handler. These overtake runs that have not started yet, so that none starts
    /// with a version that has been replaced.
    Version(HandlerName, Box<lifecycle::Task>),
    /// Run a handler, and answer with [`Input::RunDone`].
    Invoke(Box<Invocation>),
    /// Look whether the secrets of a handler have changed, and answer with [`Input::Access`].
    ReadAccess(HandlerName),
    /// Make a strict dry run for each event, and answer with [`Input::Verified`].
    Verify(HandlerName, Vec<Event>, Arc<Snapshot>),
    /// This generation is in use, so the boot of the next start must be higher.
    RaiseGeneration(u64),
    /// Keep these members for the next start, when every seed may be gone.
    Remember(Vec<Place>),
    /// Persist exactly these servers as gone for good.
    PersistGone(StoredGone),
    /// Keep exactly these claims of members for the next start.
    KeepClaimed(OwnedAddresses),
    /// Keep exactly these receipts of what was published last for the next start.
    KeepReceipts(Vec<Receipt>),
    /// Keep exactly these lists of reported incidents for the next start.
    KeepNotified(Vec<StoredNotified>),
    /// Persist all feeds of this node. Nothing waits for the disk.
    PersistFeeds(Vec<StoredFeed>),
    /// Persist exactly these inputs of managed files for the next start.
    PersistProven(ProvenByHandler),
    /// Keep exactly these applications as in maintenance for the next start.
    Maintain(Vec<Maintained>),
    /// An order of [`crate::node::Node::order_maintenance`] is over.
    MaintenanceDone {
        /// The order.
        id: u64,
        /// The other node's maintenance now.
        result: Box<Result<Maintenance, RemoteMaintenanceError>>,
    },
    /// The answer to [`crate::node::Node::ask_chosen`].
    JobVerdict {
        /// The question.
        id: u64,
        /// Whether this node is chosen.
        verdict: JobVerdict,
    },
    /// Keep exactly these holds of operators for the next start.
    Hold(Vec<Held>),
    /// Keep exactly these cluster-wide values for the next start, and answer with [`Input::ValuesPersisted`].
    PersistValues {
        /// Their digest.
        digest: u64,
        /// The values.
        store: Box<Store>,
    },
    /// Persist exactly these turns for the next start, and answer with [`Input::TurnsPersisted`].
    PersistTurns(Box<StoredTurns>),
    /// Do a task for a rollout.
    Rollout(Box<Task>),
    /// Keep this delivery for the next start, in place of what was kept of it before. It must be on the disk before the
    /// [`Notice::Ended`] that follows is shown to anybody. No run waits for this.
    Keep(Arc<StoredDelivery>),
    /// Forget what was kept of this delivery, as with [`Output::Keep`].
    Settled(DeliveryId),
    /// Persist this role of a handler for the next start, or forget it.
    PersistRole(HandlerName, Option<Box<StoredRole>>),
    /// Persist exactly these watched ports for the next start.
    PersistPorts(Vec<WatchedPort>),
    /// Persist which sections and secrets the servers have had in common, for the next start.
    PersistAgreements(Agreements),
    /// Something that a person may want to know.
    Notice(Notice),
    /// The cluster knows that this node has stopped or left, so the process may end.
    Left,
}

/// Whether a node is chosen for the jobs of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobVerdict {
    /// This node is chosen, and no other one can be until its lease ends.
    Chosen,
    /// The named node is chosen instead.
    Other(NodeName),
    /// The other one of two servers is chosen, but only its site answers. Its daemon may not run.
    Silent(NodeName),
    /// No node is, because the choice is moving to another one.
    Changing,
    /// No node is both healthy and published.
    NoCandidate,
    /// No leader has answered in time.
    NoLeader,
}

/// A run to start.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// The delivery to run.
    pub delivery: Delivery,
    /// The cluster as the run sees it.
    pub snapshot: Arc<Snapshot>,
    /// How long the delivery was due before it started.
    pub queued: Duration,
    /// Whether the run may use rolling actions. If it calls one without this, it must end as
    /// [`StopReason::Busy`](crate::types::event::StopReason::Busy).
    pub has_turn: bool,
    /// The calls of actions that are done. They succeed and do nothing, unless they are rolling and the run has the turn.
    pub done_calls: Vec<ShortDigest>,
    /// Whether the snapshot has only inputs that have worked before. The run may then write a text that was
    /// [rejected](crate::types::rejection::Rejection).
    pub is_recovery: bool,
    /// Whether the run may send only its declared reads. It must end as changed if it would have written.
    pub is_read_only: bool,
    /// Whether the run may send nothing. Once it has connected, it must end as
    /// [`StopReason::Fenced`](crate::types::event::StopReason::Fenced).
    pub is_connect_only: bool,
}

/// What became of the actions of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionResults {
    /// Whether the command of one has failed.
    pub has_failed: bool,
    /// The [`ShortDigest::of_call`] of each that has succeeded, unless the handler has read its output.
    pub succeeded: Vec<ShortDigest>,
}
