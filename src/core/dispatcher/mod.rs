//! From an event to the end of a run: which node runs a handler for which application, and what is owed.
//!
//! A scope is the queue of one handler for one application. An event about a member belongs to each application that
//! the member has. A `reconcile` belongs to each application that the handler sees. So everything that writes one DNS
//! record waits in one queue. An event that belongs to no application waits in the handler's own queue.
//! A handler with files, actions or values has only that queue. `mode` says how each handler is scheduled.
//!
//! The leader is the runner of each scope. If it lacks the handler, or its run failed, rendezvous hashing chooses
//! another node (`runner`, `stand_in`), which asks the leader before it writes. So do the nodes that run a handler with
//! `run_on = "every"` or `"subject"`. A new leader checks each DNS record at once, and again when all runs of the old
//! leader must be over.
//!
//! After each run of a DNS handler, the runner sends all members a report with the names and TTL of the records, or
//! with the failure (`reports`). A receipt counts as "in DNS" only with such a name. The report of a failed run has the
//! state of each name, which replaces the receipt until a run succeeds (`names`).
//!
//! A handler with files, actions or values works for its own node, unless it has `run_on = "one"`. It is therefore not
//! in the node state and needs no agreement. Only a lasting fault is gossiped (`faults`), and a draining node asks the
//! others about their files (`proxies`), so files cause no gossip while they work.

pub mod agreement;
mod changes;
mod compat;
mod deliver;
mod dispatch;
mod exposure;
mod faults;
mod incidents;
pub mod ledger;
mod listing;
mod manual;
pub(crate) mod mode;
mod names;
mod offline;
mod one_shot;
mod persist;
mod proxies;
mod publishers;
mod queue_copies;
mod queues;
mod reads;
mod receipt;
mod recheck;
mod reconcile;
mod records;
mod recovery;
pub mod rendezvous;
mod replace;
mod reports;
mod role;
mod rolling;
mod rollouts;
mod runner;
mod scope;
mod served;
pub(crate) mod shares;
mod single_scope;
mod snapshot;
mod stand_in;
mod status;
mod stock;
pub mod stored_delivery;
mod survivor;
mod unusable;
mod upgrade;
mod value_result;
mod verify;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand::rngs::StdRng;

use crate::cluster::known::Known;
use crate::dispatcher::agreement::Difference;
use crate::dispatcher::ledger::{Ledger, Pending, ScopeKey};
use crate::dispatcher::mode::Mode;
use crate::lifecycle::Lifecycle;
use crate::node::effect::{Judgement, Outbox, RolloutNews, TurnNews};
use crate::protocol::identity::Place;
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::Notified;
use crate::protocol::values::Store;
use crate::publisher::governor::Governor;
use crate::types::event::DeliveryId;
use crate::types::name::{HandlerName, NodeName};
use crate::types::proven::ProvenByHandler;
use crate::types::status::{HeldStatus, LastRun, LastUpgrade, LockStatus, MissingAsk, PinStatus, ProblemStatus};
use crate::types::time::{Instant, Wall};

pub use self::compat::is_failover_handler;
pub use self::manual::{ManualError, ManualEvent};
pub use self::stand_in::MAX_FAILING_NODES;

/// The dispatcher's inputs from the other owners.
pub(crate) struct Facts<'a> {
    /// The published sets.
    pub(crate) governor: &'a Governor,
    /// Whether a majority has them, and no decision is about to be made.
    pub(crate) is_decided: bool,
    /// Whether no decision is about to be made, even if a majority does not have the last one yet.
    pub(crate) is_stable: bool,
    /// Whether the leader is about to confirm a failed check.
    pub(crate) is_comparing: bool,
    pub(crate) leader: Option<&'a NodeName>,
    pub(crate) has_quorum: bool,
    /// Whether runs may start now.
    pub(crate) may_start: bool,
    /// Up to when all events have been delivered that other nodes deliver.
    pub(crate) told_until: Option<Instant>,
    /// Whether the cluster has two members and the other one is not seen.
    pub(crate) is_one_of_two: bool,
    /// Members that this node has only heard of since it started.
    pub(crate) unseen: &'a BTreeSet<Place>,
    /// Until when each silent member may answer this node's own question.
    pub(crate) answer_deadlines: &'a BTreeMap<NodeName, Instant>,
    /// The cluster-wide values.
    pub(crate) values: &'a Store,
    /// Whether they are on the disk, and no newer ones are about to arrive.
    pub(crate) are_values_settled: bool,
}

#[derive(Debug, Default)]
struct HandlerBook {
    missing: Vec<MissingAsk>,
    /// When the handler reconciles next.
    reconcile_at: Instant,
    /// The nodes whose version or config of the handler differs from the majority's.
    mismatches: BTreeMap<NodeName, Difference>,
    outcomes: BTreeMap<&'static str, u64>,
    /// How many dead letters were dropped because there were too many or they were too old.
    dead_dropped: u64,
    /// When a run last succeeded, by scope.
    succeeded: BTreeMap<String, Wall>,
    last: Option<LastRun>,
    lifecycle: Lifecycle,
    /// The last verdict on a version on probation.
    judgement: Option<Judgement>,
    /// The deliveries that a failed version has given up.
    given_up: Vec<DeliveryId>,
    /// Set while a failed version stays.
    problem: Option<Box<ProblemStatus>>,
    upgrade: Option<LastUpgrade>,
    pinned: Option<Box<PinStatus>>,
    held: Option<Box<HeldStatus>>,
    lock: LockStatus,
    /// Whether the running version has reported like a publisher, and could not get that role by it.
    has_ignored_report: bool,
    verifier: verify::Verifier,
    watch: changes::Watch,
    runs: single_scope::Runs,
}

/// The deliveries of this node, and the scopes that it runs.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    ledger: Ledger,
    /// The receipt of each run in progress, to be gossiped when the run succeeds.
    drafts: BTreeMap<DeliveryId, Receipt>,
    reads: reads::Reads,
    probes: offline::Probes,
    survivor: survivor::Survivor,
    books: BTreeMap<HandlerName, HandlerBook>,
    scopes: scope::Scopes,
    runners: RefCell<runner::RunnerCache>,
    /// Events that no later run makes up for, until this node or another one has delivered them.
    undelivered: VecDeque<one_shot::Undelivered>,
    queues: queues::Queues,
    /// The members in maintenance about which this node asks the proxies.
    inquiries: BTreeMap<NodeName, proxies::Inquiry>,
    proven: ProvenByHandler,
    next_local_event: u64,
    /// How many versions the shell was asked to prepare.
    last_task: u64,
    reports: reports::Reports,
    pub(crate) served: served::Served,
    pub(crate) incidents: incidents::Incidents,
    /// Whether a node of an earlier release, which follows no leader, is a member too.
    is_mixed: bool,
    rollouts: RolloutNews,
    turns: TurnNews,
    exposures: exposure::Exposures,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Dispatcher {
    pub(crate) fn new(notified: Vec<Notified>, proven: ProvenByHandler, rng: StdRng) -> Self {
        Self {
            ledger: Ledger::default(),
            drafts: BTreeMap::new(),
            reads: reads::Reads::new(),
            probes: offline::Probes::default(),
            survivor: survivor::Survivor::default(),
            books: BTreeMap::new(),
            scopes: scope::Scopes::default(),
            runners: RefCell::default(),
            undelivered: VecDeque::new(),
            queues: queues::Queues::default(),
            inquiries: BTreeMap::new(),
            proven,
            next_local_event: 0,
            last_task: 0,
            reports: reports::Reports::new(),
            served: served::Served::default(),
            incidents: incidents::Incidents::new(notified),
            is_mixed: false,
            rollouts: RolloutNews::default(),
            turns: TurnNews::default(),
            exposures: exposure::Exposures::default(),
            rng,
            out: Outbox::default(),
        }
    }

    /// Whether this node runs a handler for any application.
    #[cfg(debug_assertions)]
    pub(crate) fn runs_an_app(&self) -> bool {
        self.scopes.own().any(|key| key.app.is_some())
    }

    /// Clears the ownership of all scopes, because other nodes may have run them. The next update reclaims them.
    pub(crate) fn release_scopes(&mut self) {
        self.scopes.iter_mut().for_each(|(_, scope)| scope.is_own = false);
        self.books.values_mut().for_each(|book| book.watch.lose_majority());
    }

    pub(crate) fn run_serially(&mut self, handler: &HandlerName) {
        self.ledger.set_serial(handler);
    }

    /// Whether the first attempt to load a handler has not ended yet.
    fn is_loading(&self, handler: &HandlerName) -> bool {
        self.lifecycle(handler).is_some_and(Lifecycle::is_unloaded)
    }

    /// Whether no event waits and nothing runs, as nearly always.
    pub(crate) fn is_idle(&self) -> bool {
        self.undelivered.is_empty() && self.ledger.all_pending().next().is_none()
    }

    /// Whether a run is in progress that acts for the cluster, and not for this node alone.
    pub(crate) fn is_running(&self, known: &Known) -> bool {
        let is_shared = |key: &ScopeKey| !known.scope_mode(key).is_some_and(Mode::is_per_node);
        self.ledger.all_pending().any(|pending| matches!(pending, Pending::Running(run) if is_shared(&run.key)))
    }

    /// Whether a run is in progress or due.
    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.ledger.all_pending().any(|pending| match pending {
            Pending::Running(_) => true,
            Pending::Waiting(_, due) => due <= now,
        })
    }
}
