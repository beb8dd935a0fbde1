//! Starting the runs that are due, and what follows from their ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::reads::Read;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{Backoff, Delivery, ScopeKey};
use crate::lifecycle::Run;
use crate::node::boundary::{Invocation, Notice, Output};
use crate::types::digest::Digest;
use crate::types::event::{DeliveryId, Outcome, RunEnd, StopReason};
use crate::types::name::HandlerName;
use crate::types::role::Contact;
use crate::types::status::LastRun;
use crate::types::time::{Instant, Now};

impl Dispatcher {
    /// The scopes whose runs need not wait. A handler that follows the state waits for the leader's decisions. Every
    /// handler waits for its component: the snapshot would be old when that is compiled. After a start, it also
    /// waits for the cluster's signed orders.
    fn may_start(&self, known: &Known, facts: &Facts<'_>) -> impl Fn(&ScopeKey) -> bool + use<> {
        let waiting = known.settings.handlers.iter().filter(|it| match known.mode(it) {
            mode if mode.has_single_scope() => !self.may_start_single(known, facts, it),
            _ if self.incidents.has_majority_notice(&it.name) => false,
            _ if !facts.may_start || self.is_loading(&it.name) => true,
            // It would give up one event after the other.
            mode if mode.queues_events && self.awaits_rollback(&it.name) => true,
            mode if mode.follows_state() => !facts.is_decided,
            // No later run would show it the set without the server that its `app-down` is about.
            mode => facts.is_comparing && mode.has_one_runner(),
        });
        let waiting: BTreeSet<_> = waiting.map(|it| &it.name).chain(&self.rollouts.paused).cloned().collect();
        let mut yielded = self.yielded_scopes(known, facts);
        let publishes = |key: &ScopeKey| known.scope_mode(key).is_some_and(|it| it.publishes && it.has_one_runner());
        yielded.extend(self.ledger.behind_rate_limit(publishes));
        yielded.extend(self.awaiting_probe(known, facts));
        move |key| !waiting.contains(&key.handler) && !yielded.contains(key)
    }

    /// When the next run can start.
    pub(crate) fn next_delivery(&self, known: &Known, facts: &Facts<'_>) -> Option<Instant> {
        self.ledger.poll_timeout(self.may_start(known, facts))
    }

    /// Starts the runs that are due.
    pub(crate) fn dispatch(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        while self.next_delivery(known, facts).is_some_and(|at| at <= now.at) {
            let may_start = self.may_start(known, facts);
            let Some(mut delivery) = self.ledger.start(now.at, may_start) else { return };
            // The members may have changed since the delivery was queued.
            let must_be_own = !delivery.is_queued()
                && known.scope_mode(&delivery.key).is_none_or(|mode| mode.rechecks_runner(delivery.attempt));
            let must_be_own = must_be_own && !self.incidents.has_majority_notice(&delivery.key.handler);
            if must_be_own && !self.runs(known, facts, &delivery.key, delivery.event.member.as_ref()) {
                self.ledger.hand_over(&delivery);
                self.end(delivery, Outcome::HandedOver, None, Duration::ZERO);
                continue;
            }
            if Self::is_notice(known, &delivery) {
                if !self.draft_notice(known, facts, now, &mut delivery) {
                    self.ledger.hand_over(&delivery);
                    self.end(delivery, Outcome::Superseded, None, Duration::ZERO);
                    continue;
                }
            } else if delivery.event.attributes.is_empty() {
                delivery.event.attributes = self.event_attributes(known, facts, &delivery.event);
            }
            self.ledger.update_event(&delivery);
            if delivery.attempt > 1 && known.scope_mode(&delivery.key).is_some_and(|mode| !mode.publishes) {
                self.ledger.space_retries(now.at, &delivery.key.handler);
            }
            self.draft_receipt(known, facts, now, &delivery);
            let Some(handler) = known.handler(&delivery.key) else { continue };
            let read = self.start_read(known, facts, now, &delivery);
            let (mut snapshot, is_recovery) = match known.mode(handler).has_single_scope() {
                true => self.start_single(known, facts, handler),
                false => (Arc::new(Self::snapshot(known, facts, handler, delivery.key.app.as_ref())), false),
            };
            if let (Some(Read::Record), Some(app)) = (read, &delivery.key.app) {
                Self::narrow_to_own(known, app, Arc::make_mut(&mut snapshot));
            }
            let has_turn = self.start_rolling(known, facts, handler);
            let done_calls = self.done_calls(known, facts, handler);
            let queued = now.at.since(delivery.since);
            self.out.output(Output::Invoke(Box::new(Invocation {
                delivery,
                snapshot,
                queued,
                has_turn,
                done_calls,
                is_recovery,
                is_read_only: read.is_some(),
            })));
        }
    }

    /// Acts on the end of a run. With the `version` that ran comes whether it has crashed.
    pub(crate) fn on_run_done(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        id: &DeliveryId,
        (end, took, contact): (RunEnd, Duration, Contact),
        version: Option<(Digest, bool)>,
    ) {
        let read = self.reads.remove(id);
        let end = match &read {
            Some((key, read)) => self.end_read(known, facts, now, (id, key, *read), (end, took, contact)),
            None => Some(end),
        };
        let Some(end) = end else { return };
        let has_turn = self.books.get(&id.handler).is_some_and(|book| book.runs.has_turn);
        let key = ScopeKey { handler: id.handler.clone(), app: None };
        let is_deploy = known.scope_mode(&key).is_some_and(|it| it.is_deploy);
        let recovering = known.handler(&key).filter(|it| known.mode(it).has_recovery && self.ledger.is_running(&key));
        let has_recovered = recovering.is_some() && matches!(end, RunEnd::Done { .. });
        let end = match recovering {
            Some(handler) => self.end_recovery(known, handler, end),
            None => end,
        };
        // A rolling deploy stops at its first failure.
        let is_final = has_turn && is_deploy && !end.is_inconclusive();
        let backoff = if is_final {
            Backoff::None
        } else if has_recovered || recovering.is_some_and(|handler| self.is_recovery_urgent(handler)) {
            Backoff::OfRecovery
        } else {
            backoff_of(known, &id.handler)
        };
        if let Some((delivery, outcome)) = self.ledger.finish(now.at, id, (&end, backoff), &mut self.rng) {
            self.end_single(known, now.at, &delivery, &end);
            recovering.into_iter().for_each(|handler| self.hurry_recovery(now.at, handler));
            self.end_rolling(now.at, &id.handler, &end);
            self.keep(now, &delivery, outcome, &end);
            let draft = self.drafts.remove(&delivery.id);
            self.issue_receipt(known, draft.as_ref(), &end);
            if let Some(draft) = draft.as_ref().filter(|_| read.is_none()) {
                self.record_try(known, facts, now, (&delivery.key, draft), &end);
            }
            self.record_end(known, now.at, &delivery, &end);
            self.report_outcome(known, now.at, &delivery, outcome);
            self.report_run(known, now, &delivery.key, draft.as_ref(), (&end, contact));
            self.record_live_run(known, now, &delivery.key, &end);
            self.end_notice(known, now, &delivery.key, outcome);
            self.record_change(known, now.at, &delivery, &end);
            if !matches!(end, RunEnd::Done { .. }) {
                self.scopes.entry(&delivery.key).failed_at = Some(now.at);
            } else if let Some(failed_at) = self.scopes.entry(&delivery.key).failed_at.take() {
                self.await_late_writes(known, failed_at, &delivery.key);
            }
            if outcome == Outcome::Dead {
                // The DNS record is as wrong as before.
                self.await_late_writes(known, now.at, &delivery.key);
            }
            if let Some(book) = self.books.get_mut(&delivery.key.handler) {
                if outcome == Outcome::Done {
                    book.succeeded.insert(delivery.key.scope().to_owned(), now.wall);
                }
                book.last = Some(LastRun {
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
            let kind = delivery.event.kind;
            self.end(delivery, outcome, Some(end.clone()), took);
            if let Some((version, is_crash)) = version.filter(|_| read.is_none()) {
                let run = Run { kind, end: &end, started: now.at.before(took), is_crash };
                self.judge_run(known, now, (id, outcome), version, run);
            }
        }
    }

    /// Records an outcome. This is the only place that does.
    pub(super) fn end(&mut self, delivery: Delivery, outcome: Outcome, end: Option<RunEnd>, took: Duration) {
        self.settle_stored(&delivery, outcome);
        let is_waiting = outcome == Outcome::Retry && matches!(end, Some(RunEnd::Stopped(StopReason::Busy, _)));
        let outcome = if is_waiting { Outcome::Waiting } else { outcome };
        if let Some(book) = self.books.get_mut(&delivery.key.handler) {
            *book.outcomes.entry(outcome.as_str()).or_default() += 1;
        }
        self.out.notice(Notice::Ended { delivery: Box::new(delivery), outcome, end, took });
    }
}

/// What the failed runs of `handler` are counted against.
pub(super) fn backoff_of(known: &Known, handler: &HandlerName) -> Backoff {
    let mode = known.scope_mode(&ScopeKey { handler: handler.clone(), app: None });
    if mode.is_some_and(|mode| mode.changes_machine) { Backoff::OfScope } else { Backoff::OfDelivery }
}
