//! Which deliveries of this node outlive the process: retries and dead letters.
//!
//! They are on the disk before the end of a try is reported. Runs do not wait for the disk: an event starts its
//! handlers even if the disk is slow.

use std::sync::Arc;
use std::time::Duration;

use super::Scheduler;
use crate::boundary::Output;
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{self, DEAD_LETTER_AGE};
use crate::dispatcher::scope::{backoff_of, has_place};
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{Event, EventKind, Outcome, RunEnd, StopReason};
use crate::types::name::HandlerName;
use crate::types::stored_delivery::StoredDelivery;
use crate::types::time::{Now, Wall};

impl Scheduler {
    /// Goes on with the deliveries that the last run of the process left. A retry is cancelled if the config has no
    /// place for it any more, or if it is too old. A dead letter stays, as its handler may return.
    pub(crate) fn restore(&mut self, known: &Known, now: Now, mut stored_deliveries: Vec<StoredDelivery>) {
        stored_deliveries.sort_by_key(|stored| stored.number);
        for mut stored in stored_deliveries {
            let key = ScopeKey { handler: stored.handler.clone(), app: stored.app.clone() };
            let is_over = || now.wall.since(stored.happened) >= DEAD_LETTER_AGE;
            let is_idle = || is_over() || !has_place(known, &key);
            if stored.outcome == Outcome::Retry && is_idle() {
                self.ledger.reserve_number(stored.number);
                self.cancel(now, ledger::delivery(now.at, &stored));
                continue;
            }
            // Earlier releases have not marked any.
            stored.is_queued |=
                stored.event != EventKind::Reconcile && known.scope_mode(&key).is_some_and(|mode| mode.queues_events);
            if let Some(before) = self.ledger.restore(now, stored, backoff_of(known, &key.handler)) {
                self.end(before, Outcome::Superseded, None, Duration::ZERO);
            }
        }
        self.expire_dead_letters(now.wall);
    }

    /// Ends a delivery that can no longer run.
    pub(super) fn cancel(&mut self, now: Now, delivery: Delivery) {
        if delivery.is_queued {
            self.give_up(now, delivery, "the config no longer has its handler or application, or the event is too old");
        } else {
            self.end(delivery, Outcome::Cancelled, None, Duration::ZERO);
        }
    }

    /// Makes a dead letter of a delivery without another try.
    pub(in crate::dispatcher) fn give_up(&mut self, now: Now, mut delivery: Delivery, reason: &str) {
        let end = RunEnd::Stopped(StopReason::Host, reason.to_owned());
        delivery.attempt = delivery.attempt.saturating_sub(1);
        self.keep(now, &delivery, Outcome::Dead, &end);
        self.end(delivery, Outcome::Dead, Some(end), Duration::ZERO);
    }

    /// Persists the delivery if its run has left work to do.
    pub(crate) fn keep(&mut self, now: Now, delivery: &Delivery, outcome: Outcome, end: &RunEnd) {
        let stored = match outcome {
            Outcome::Retry => self.ledger.stored(now, &delivery.key, &delivery.id).map(Arc::new),
            Outcome::Superseded => self.ledger.stored_retry(now, &delivery.key).map(Arc::new),
            Outcome::Dead | Outcome::Permanent => {
                Some(self.ledger.persist_dead_letter(now.wall, delivery, outcome, end))
            }
            _ => None,
        };
        self.out.outputs(stored.map(Output::Keep));
        self.expire_dead_letters(now.wall);
    }

    /// Ends a delivery that a newer one has replaced. Its remaining work passes to the newer one.
    pub(crate) fn supersede(&mut self, now: Now, before: Delivery) {
        let newer = self.ledger.stored_retry(now, &before.key).map(Arc::new);
        self.out.outputs(newer.map(Output::Keep));
        self.end(before, Outcome::Superseded, None, Duration::ZERO);
    }

    /// Deletes a persisted delivery once it is settled.
    pub(super) fn settle_stored(&mut self, delivery: &Delivery, outcome: Outcome) {
        let is_kept = matches!(outcome, Outcome::Retry | Outcome::Dead | Outcome::Permanent);
        if delivery.last.is_some() && !is_kept {
            self.out.output(Output::Settled(delivery.id.clone()));
        }
    }

    /// Removes the dead letters of a scope that ran out of tries, and whose event `is_delivered` by now.
    pub(crate) fn settle_dead_letters(&mut self, key: &ScopeKey, is_delivered: impl Fn(&Event) -> bool) {
        let is_settled = |it: &StoredDelivery| {
            (&it.handler, &it.app, it.outcome) == (&key.handler, &key.app, Outcome::Dead)
                && is_delivered(&it.to_event())
        };
        self.out.outputs(self.ledger.remove_dead(is_settled).into_iter().map(Output::Settled));
    }

    /// Removes the dead letters of a notifier that has reported the state at a later time.
    pub(crate) fn settle_notices(&mut self, handler: &HandlerName, reported: Wall) {
        let is_settled =
            |it: &StoredDelivery| it.handler == *handler && it.event_id.starts_with("incident/") && it.time < reported;
        self.out.outputs(self.ledger.remove_dead(is_settled).into_iter().map(Output::Settled));
    }

    /// Drops the dead letters that are too old or too many.
    pub(crate) fn expire_dead_letters(&mut self, now: Wall) {
        for id in self.ledger.expire(now) {
            if let Some(activity) = self.activity.get_mut(&id.handler) {
                activity.dead_dropped += 1;
            }
            self.out.output(Output::Settled(id));
        }
    }
}
