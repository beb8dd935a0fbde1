//! The memory budget that all runs of a daemon share.
//!
//! A run's `Limiter` asks its [`Share`] before a memory grows. If there is no room, the run is suspended until another
//! one ends, so it repeats no work and loses no try. `ledger` decides which run may grow.

mod ledger;

use std::sync::Arc;

use picored_core::config::{Handler, RunOn};
use picored_core::types::name::HandlerName;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use self::ledger::{Ledger, Owner, RunId};
use crate::handler::Limits;
use crate::handler::egress::Egress;
use crate::handler::egress::stub::Mode;

/// The memory of all runs.
pub(crate) struct MemoryBudget(watch::Sender<Ledger>);

/// One run's part of the budget. Dropping it releases the memory.
pub(crate) struct Share {
    ledger: watch::Sender<Ledger>,
    id: RunId,
    limit: usize,
    handler: HandlerName,
    egress: Arc<Egress>,
    /// Set if the run publishes for the cluster. The next leader relies on the deadline of such a run, so it cannot be
    /// postponed, and the run waits only while it has enough time left for its work.
    wait_until: Option<Instant>,
}

/// A run has waited for memory as long as it may.
#[derive(Debug, thiserror::Error)]
#[error("other runs that publish held the memory that it needs for half of its `timeout`")]
pub(crate) struct NoRoom;

impl MemoryBudget {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self(watch::Sender::new(Ledger::new(limits.total_memory_bytes, limits.publisher_memory_bytes)))
    }

    /// Registers a run that starts now and may grow to `limit` bytes.
    pub(crate) fn share(&self, section: &Handler, limit: usize, egress: Arc<Egress>) -> Share {
        let (handler, is_live) = (section.name.clone(), matches!(egress.mode(), Mode::Live { .. }));
        let publishes = section.is_publisher();
        let limit = limit.min(self.0.borrow().max_limit(publishes));
        let mut id = RunId::default();
        self.0.send_modify(|ledger| id = ledger.enter(Owner { handler: handler.clone(), is_live, publishes }, limit));
        let has_fixed_deadline = publishes && is_live && section.run_on == RunOn::One;
        let wait_until = has_fixed_deadline.then(|| Instant::now() + section.timeout / 2);
        Share { ledger: self.0.clone(), id, limit, handler, egress, wait_until }
    }
}

impl Share {
    /// The run's limit, as far as the budget can guarantee it.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Waits until the run may hold `bytes` in all, which must be within its limit.
    pub(crate) async fn grow_to(&self, bytes: usize) -> Result<(), NoRoom> {
        // Only a release can help a waiting run, so a request wakes nobody.
        self.ledger.send_if_modified(|ledger| {
            ledger.request(self.id, bytes);
            false
        });
        if !self.ledger.borrow().is_waiting(self.id) {
            return Ok(());
        }
        tracing::info!(target: "picored::handler", handler = %self.handler, bytes, "a run waits for memory");
        let granted = async { drop(self.ledger.subscribe().wait_for(|ledger| !ledger.is_waiting(self.id)).await) };
        match self.wait_until {
            Some(until) => timeout_at(until, granted).await.map_err(|_| NoRoom)?,
            None => self.egress.postponing(granted).await,
        }
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.ledger.send_modify(|ledger| ledger.leave(self.id));
    }
}
