//! The deliveries of this node: what waits, what runs, and how each has ended. The other parts decide what to queue, and get the
//! [`Scheduler`] for that.
//!
//! Each delivery has exactly one outcome, because [`Scheduler::end`] is the only place that reports one, and takes the delivery
//! that has left the ledger. `persist` writes it to the disk first.

mod health;
mod persist;
mod reconcile;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;

use crate::boundary::effect::Outbox;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::mode::Mode;
use crate::dispatcher::facts::Context;
use crate::dispatcher::ledger::{Ledger, MAX_QUEUED, Pending};
use crate::dispatcher::runners::Runners;
use crate::dispatcher::scope::{follow_config, has_place};
use crate::dispatcher::versions::Versions;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{DeliveryId, Event, Outcome, RunEnd, StopReason};
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::LastRun;
use crate::types::time::{Instant, Now, Wall};

/// The deliveries of one handler since this node's start.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// When the handler reconciles next.
    reconcile_at: Instant,
    /// For each scope whose last success was incomplete, the pause before its early `reconcile`.
    incomplete: BTreeMap<ScopeKey, Duration>,
    health: health::HealthWatch,
    /// What its last run wants `status` to say.
    note: Option<requests::Note>,
    pub(super) outcomes: BTreeMap<&'static str, u64>,
    /// How many dead letters were dropped because there were too many or they were too old.
    pub(super) dead_dropped: u64,
    /// When a run last succeeded, by scope.
    pub(super) succeeded: BTreeMap<String, Wall>,
    pub(super) last: Option<LastRun>,
}

#[derive(Debug)]
pub(crate) struct Scheduler {
    pub(crate) versions: Versions,
    pub(crate) runners: Runners,
    pub(crate) ledger: Ledger,
    activity: BTreeMap<HandlerName, Activity>,
    next_local_event: u64,
    pub(super) rng: StdRng,
    pub(crate) out: Outbox,
}

impl Scheduler {
    pub(super) fn new(rng: StdRng) -> Self {
        let (versions, runners, ledger, activity, next_local_event, out) = Default::default();
        Self { versions, runners, ledger, activity, next_local_event, rng, out }
    }

    /// Cancels what the config no longer has a place for.
    pub(super) fn follow_config(&mut self, known: &Known, now: Now) {
        for delivery in self.ledger.cancel(|key| !has_place(known, key)) {
            self.cancel(now, delivery);
        }
        self.ledger.retain_serial(|name| known.settings.handlers.iter().any(|handler| handler.name == *name));
        follow_config(known, &mut self.activity);
        self.versions.follow_config(known);
        self.runners.follow_config(known);
    }

    pub(super) fn activity(&self, handler: &HandlerName) -> Option<&Activity> {
        self.activity.get(handler)
    }

    /// The node that runs a scope. If several do, this node is named if it is one of them.
    pub(super) fn runner<'a>(&self, cx: Context<'a>, key: &ScopeKey) -> Option<&'a NodeName> {
        self.runners.runner(cx, &self.versions, key)
    }

    /// Whether this node runs `key` for an event about `member`.
    pub(super) fn runs(&self, cx: Context<'_>, key: &ScopeKey, member: Option<&NodeName>) -> bool {
        self.runners.runs(cx, &self.versions, key, member)
    }

    /// Whether nothing waits and nothing runs, as nearly always.
    pub(crate) fn is_idle(&self) -> bool {
        self.ledger.all_pending().next().is_none()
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

    /// Whether a deploy was given up, so that events no longer run it.
    pub(super) fn is_halted(&self, known: &Known, key: &ScopeKey) -> bool {
        self.ledger.is_exhausted(key) && known.scope_mode(key).is_some_and(|mode| mode.is_deploy)
    }

    /// A number for an event that no other node has.
    pub(super) const fn next_event_number(&mut self) -> u64 {
        self.next_local_event += 1;
        self.next_local_event
    }

    /// Lets an event wait that a newer one may replace.
    pub(super) fn enqueue(&mut self, known: &Known, now: Now, key: ScopeKey, event: Event) {
        if !self.is_halted(known, &key)
            && let Some(delivery) = self.ledger.offer(now.at, key, event)
        {
            self.supersede(now, delivery);
        }
    }

    /// Queues and persists an event that nothing may replace. Returns the delivery that a full queue has given up for it.
    pub(super) fn append(
        &mut self,
        known: &Known,
        now: Now,
        key: &ScopeKey,
        event: Event,
        attempt: u32,
    ) -> Option<Delivery> {
        let (id, replaced) = self.ledger.append(now.at, key.clone(), event, attempt);
        self.persist_queued(now, (key, &id), replaced);
        if known.scope_mode(key).is_some_and(|mode| mode.publishes) {
            // Any run may make the failover.
            self.ledger.hurry(now.at, &key.handler);
        }
        let oldest = self.ledger.overflow(&key.handler)?;
        self.give_up(now, oldest.clone(), &format!("its queue is full: {MAX_QUEUED} events are waiting"));
        Some(oldest)
    }

    /// Queues a dead letter again if it was queued, and returns whether it was. This node need not be the runner.
    pub(super) fn requeue(&mut self, known: &Known, now: Now, id: &DeliveryId) -> bool {
        let letter = self.ledger.dead().iter().find(|letter| letter.is_queued && letter.id() == *id);
        let key = letter.map(|letter| ScopeKey { handler: letter.handler.clone(), app: letter.app.clone() });
        let Some(key) = key.filter(|key| known.scope_mode(key).is_some_and(|it| it.queues_events)) else {
            return false;
        };
        let replaced = self.ledger.requeue(now.at, id);
        self.persist_queued(now, (&key, id), replaced);
        true
    }

    fn persist_queued(&mut self, now: Now, (key, id): (&ScopeKey, &DeliveryId), replaced: Option<Delivery>) {
        self.out.outputs(self.ledger.stored(now, key, id).map(Arc::new).map(Output::Keep));
        replaced.into_iter().for_each(|it| self.end(it, Outcome::Superseded, None, Duration::ZERO));
    }

    /// Ends the queued deliveries of a scope that wait and that `is_over` accepts.
    pub(super) fn end_queued(
        &mut self,
        now: Instant,
        key: &ScopeKey,
        outcome: Outcome,
        is_over: impl Fn(&Delivery) -> bool,
    ) {
        for delivery in self.ledger.remove_queued(now, key, is_over) {
            self.end(delivery, outcome, None, Duration::ZERO);
        }
    }

    /// Ends the queues of handlers that no longer get each event, because of a reload or another component.
    pub(super) fn end_unused_queues(&mut self, known: &Known, now: Instant) {
        let unused = self.ledger.queues().filter(|key| known.scope_mode(key).is_some_and(|mode| !mode.queues_events));
        for key in Vec::from_iter(unused.cloned()) {
            for delivery in self.ledger.collapse(now, &key) {
                self.end(delivery, Outcome::Superseded, None, Duration::ZERO);
            }
        }
    }

    /// Records a run for `status`.
    pub(super) fn record_run(&mut self, now: Now, delivery: &Delivery, end: &RunEnd, took: Duration) {
        let Some(activity) = self.activity.get_mut(&delivery.key.handler) else { return };
        if matches!(end, RunEnd::Done { .. }) {
            activity.succeeded.insert(delivery.key.scope().to_owned(), now.wall);
        }
        activity.last = Some(LastRun {
            event: delivery.event.kind.to_string(),
            scope: delivery.key.scope().to_owned(),
            outcome: end.word().to_owned(),
            text: end.text().to_owned(),
            warning: end.attribute("warning").map(str::to_owned),
            time: now.wall.rfc3339(),
            attempt: delivery.attempt,
            run_ms: took.as_secs_f64() * 1000.0,
        });
    }

    /// Records an outcome. This is the only place that does.
    pub(super) fn end(&mut self, delivery: Delivery, outcome: Outcome, end: Option<RunEnd>, took: Duration) {
        debug_assert!(
            outcome == Outcome::Retry || !self.ledger.contains(&delivery),
            "a delivery with a final outcome has left the ledger"
        );
        self.settle_stored(&delivery, outcome);
        let is_waiting = outcome == Outcome::Retry && matches!(end, Some(RunEnd::Stopped(StopReason::Busy, _)));
        let outcome = if is_waiting { Outcome::Waiting } else { outcome };
        if let Some(activity) = self.activity.get_mut(&delivery.key.handler) {
            *activity.outcomes.entry(outcome.as_str()).or_default() += 1;
        }
        self.out.notice(Notice::Ended { delivery: Box::new(delivery), outcome, end, took });
    }
}
