//! From a change to the end of a run: which node runs a handler for which application, and what is owed.
//!
//! Each part has its own state, and uses only the parts above it in this table. `tests/logic/core/layers.rs` checks that.
//!
//! | part | what it decides |
//! |---|---|
//! | `versions` | which component of a handler runs |
//! | `runners` | which node runs each `scope` |
//! | `scheduler` | what waits and runs on this node. It owns those two, the [`ledger`] and the outbox |
//! | `records` | what the runs have published, and until when a late write may change that |
//! | `feeds` | the events of handlers that must get each one |
//! | `single` | when a handler with files, actions or values runs, and what it reads |
//! | `guards` | when a run must only read or connect |
//! | `verify` | whether this node could take a publisher over |
//! | `incidents` | the notices of notifiers |
//!
//! The `Dispatcher` only connects them: `deliver` for a change of the cluster, `dispatch` for the start and the end of a
//! run, `replace` for a new config or version, `manual` for an operator's order, and `status`.

mod candidates;
mod deliver;
mod dispatch;
mod facts;
mod feeds;
mod guards;
mod incidents;
mod instances;
pub mod ledger;
mod manual;
mod records;
mod replace;
mod replicas;
mod runners;
mod scheduler;
mod scope;
mod single;
mod snapshot;
mod status;
mod verify;
mod versions;

use rand::rngs::StdRng;

use crate::protocol::feed::StoredFeed;
use crate::protocol::reports::StoredNotified;
use crate::types::proven::ProvenByHandler;
use crate::types::time::Instant;

pub use self::candidates::MAX_FAILING_NODES;
pub(crate) use self::candidates::can_run;
pub(crate) use self::facts::{Context, Facts, Quorum};
pub(crate) use self::incidents::{sends_notices, test_notice};
pub use self::manual::{ManualError, ManualEvent};
pub(crate) use self::records::{RecordSet, Shares};
pub(crate) use self::snapshot::snapshot;
pub(crate) use self::verify::watch_tokens;

/// The deliveries of this node, and the scopes that it runs.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) scheduler: scheduler::Scheduler,
    pub(crate) records: records::RecordStore,
    pub(crate) feeds: feeds::Feeds,
    pub(crate) single: single::SingleScopes,
    pub(crate) guards: guards::Guards,
    pub(crate) verifiers: verify::Verifiers,
    pub(crate) incidents: incidents::Incidents,
}

impl Dispatcher {
    pub(crate) fn new(
        feeds: Vec<StoredFeed>,
        proven: ProvenByHandler,
        notified: Vec<StoredNotified>,
        rng: StdRng,
    ) -> Self {
        let incidents = incidents::Incidents::new(notified);
        Self {
            scheduler: scheduler::Scheduler::new(rng),
            records: records::RecordStore::new(incidents.still_served.clone()),
            feeds: feeds::Feeds::new(feeds),
            single: single::SingleScopes::new(proven),
            guards: guards::Guards::default(),
            verifiers: verify::Verifiers::default(),
            incidents,
        }
    }

    /// Acts on the deadlines that have passed.
    pub(crate) fn handle_timeout(&mut self, cx: Context<'_>) {
        let Context { known, now, .. } = cx;
        self.scheduler.handle_timeout(cx);
        self.single.ask_proxies(known, &mut self.scheduler, now.at);
        for key in self.records.take_due(known, now.at, |key| self.scheduler.runners.is_own(key)) {
            self.scheduler.reconcile_scope(cx, &key);
        }
        if self.guards.empty_names.poll_timeout().is_some_and(|at| at <= now.at) {
            self.check_for_empty_names(cx);
        }
    }

    /// The next deadline of any part.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        [
            self.scheduler.poll_timeout(),
            self.records.poll_timeout(),
            self.single.next_inquiry(),
            self.guards.empty_names.poll_timeout(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
