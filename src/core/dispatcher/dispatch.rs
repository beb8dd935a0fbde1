//! Starting the runs that are due, and what follows from their ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::guards::{self, Read};
use super::incidents::{self, Sources};
use super::scope::{backoff_of, needs_first_read};
use super::{Context, Dispatcher, snapshot};
use crate::boundary::effect::Effect;
use crate::boundary::{Invocation, Output};
use crate::cluster::known::Known;
use crate::config::EventsFrom;
use crate::lifecycle::Run;
use crate::protocol::receipt::Receipt;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::digest::Digest;
use crate::types::event::{DeliveryId, EventKind, Origin, Outcome, RunEnd};
use crate::types::role::Contact;
use crate::types::time::{Instant, Now};

/// Whether this is a `reconcile` from before the component was loaded, whose description does not ask for one.
fn is_unwanted_reconcile(known: &Known, Delivery { key, event, .. }: &Delivery) -> bool {
    let Some(handler) = known.handler(key) else { return false };
    let is_automatic = event.kind == EventKind::Reconcile && event.origin != Origin::Manual;

    is_automatic && handler.derived.events_from == EventsFrom::Description && !handler.on.contains(&event.kind)
}

/// Whether this is a publisher's delivery from before a restart, for an application that has not been up since. The handler
/// would find no addresses, and blame its config. The first published set brings a `reconcile`.
fn has_nothing_to_publish(cx: Context<'_>, Delivery { key, event, .. }: &Delivery) -> bool {
    let (Some(handler), Some(app)) = (cx.known.handler(key), &key.app) else { return false };
    let only_publishes = cx.known.mode(handler).publishes && handler.files.is_empty();

    only_publishes
        && event.origin != Origin::Manual
        && cx.facts.governor.wanted(app).is_none()
        && !needs_first_read(cx, key)
}

impl Dispatcher {
    /// The scopes whose runs need not wait. A handler that follows the state waits for the leader's decisions. Every
    /// handler waits for its component: the snapshot would be old when that is compiled. After a start, it also
    /// waits for the cluster's signed orders.
    fn may_start<'a>(&'a self, cx: Context<'a>) -> impl Fn(&ScopeKey) -> bool + 'a {
        let Context { known, facts, .. } = cx;
        let (versions, ledger) = (&self.scheduler.versions, &self.scheduler.ledger);
        let waiting = known.settings.handlers.iter().filter(|it| match known.mode(it) {
            _ if self.incidents.has_unfenced_notice(cx, it) => false,
            _ if versions.is_loading(&it.name) => true,
            // It would give up one event after the other.
            mode if mode.queues_events && versions.awaits_rollback(&it.name) => true,
            mode if mode.has_single_scope() => !self.single.may_start(cx, it),
            _ if !facts.may_start => true,
            mode if mode.follows_state() => !facts.is_decided,
            // No later run would show it the set without the server that its `app-down` is about. It does not wait until
            // a majority has that set, because the event would then be stuck if the majority is lost meanwhile.
            _ => !facts.is_stable || facts.is_comparing,
        });
        let waiting: BTreeSet<_> = waiting.map(|it| &it.name).chain(&versions.rollouts().paused).collect();
        let publishes = |key: &ScopeKey| known.scope_mode(key).is_some_and(|it| it.publishes && it.has_one_runner());
        let mut held = BTreeSet::from_iter(ledger.behind_rate_limit(publishes));
        held.extend(self.guards.awaiting_probe(cx, &self.scheduler));
        move |key| {
            let is_held = || held.contains(key) || ledger.waiting(key).is_some_and(|it| self.feeds.holds(known, it));
            !waiting.contains(&key.handler) && !is_held()
        }
    }

    /// When the next run can start.
    pub(crate) fn next_delivery(&self, cx: Context<'_>) -> Option<Instant> {
        self.scheduler.ledger.next(self.may_start(cx)).map(|(due, _)| due)
    }

    /// Queues a delivery for each idle notifier that has something to report.
    pub(crate) fn queue_notices(&mut self, cx: Context<'_>) {
        let sources = Sources { cx, records: &self.records, turns: self.single.turns() };
        self.incidents.queue_notices(sources, &mut self.scheduler);
    }

    /// Starts the runs that are due.
    pub(crate) fn dispatch(&mut self, cx: Context<'_>) {
        loop {
            let next = self.scheduler.ledger.next(self.may_start(cx));
            let Some(key) = next.filter(|(due, _)| *due <= cx.now.at).map(|(_, key)| key.clone()) else { return };
            let Some(mut delivery) = self.scheduler.ledger.start_in(cx.now.at, key) else { return };
            if let Some(reason) = self.single.stale_reason(cx, &delivery) {
                self.scheduler.ledger.hand_over(&delivery);
                self.scheduler.give_up(cx.now, delivery.clone(), &reason);
                self.feeds.on_outcome(cx.known, &mut self.scheduler, &delivery, Outcome::Dead);
            } else if let Err(outcome) = self.prepare(cx, &mut delivery) {
                self.scheduler.ledger.hand_over(&delivery);
                self.scheduler.end(delivery, outcome, None, Duration::ZERO);
            } else {
                self.invoke(cx, delivery);
            }
        }
    }

    /// Starts the checks that are due. None waits in the ledger, where it would absorb a `reconcile` that must write.
    pub(super) fn check_for_empty_names(&mut self, cx: Context<'_>) {
        let mut checks = std::mem::take(&mut self.guards.empty_names);
        let due = {
            let (may_start, ledger) = (self.may_start(cx), &self.scheduler.ledger);
            checks.take_due(cx.now.at, |key| may_start(key) && ledger.is_free(key) && ledger.waiting(key).is_none())
        };
        self.guards.empty_names = checks;

        for key in due {
            self.scheduler.reconcile_where(cx, |own| *own == key);
            if let Some(delivery) = self.scheduler.ledger.start(cx.now.at, |due| *due == key) {
                self.guards.start_empty_check(&delivery);
                self.invoke(cx, delivery);
            }
        }
    }

    /// Completes the event of a delivery that starts now, or returns the outcome with which it ends instead.
    fn prepare(&mut self, cx: Context<'_>, delivery: &mut Delivery) -> Result<(), Outcome> {
        let (key, sources) = (&delivery.key, Sources { cx, records: &self.records, turns: self.single.turns() });
        // The members may have changed since the delivery was queued.
        let must_be_own = !delivery.is_queued
            && cx.known.scope_mode(key).is_none_or(|mode| mode.rechecks_runner(delivery.attempt))
            && !self.incidents.has_own_notice(cx, &key.handler);
        if must_be_own && !self.scheduler.runs(cx, key, delivery.event.member.as_ref()) {
            return Err(Outcome::HandedOver);
        }
        if is_unwanted_reconcile(cx.known, delivery) {
            return Err(Outcome::Cancelled);
        }
        if has_nothing_to_publish(cx, delivery) {
            return Err(Outcome::Superseded);
        }
        if incidents::is_notice(cx.known, delivery) {
            delivery.event =
                self.incidents.draft_notice(sources, &mut self.scheduler, key).ok_or(Outcome::Superseded)?;
        } else if delivery.event.attributes.is_empty() || delivery.is_of_feed() && delivery.is_untried() {
            let is_about_it =
                |it: &&Delivery| (it.event.kind, &it.event.member) == (delivery.event.kind, &delivery.event.member);
            // The present condition belongs to the newest event of its kind.
            if self.scheduler.ledger.queued(key).filter(is_about_it).all(|it| it.id == delivery.id) {
                self.incidents.complete_attributes(sources, &mut delivery.event);
            }
        }
        Ok(())
    }

    fn invoke(&mut self, cx: Context<'_>, delivery: Delivery) {
        let Context { known, now, .. } = cx;
        let Some(handler) = known.handler(&delivery.key) else { return };
        let (mode, scheduler) = (known.mode(handler), &mut self.scheduler);
        scheduler.ledger.update_event(&delivery);
        scheduler.record_health(cx, handler, &delivery.key);
        if delivery.attempt > 1 && !mode.publishes {
            scheduler.ledger.space_retries(now.at, &delivery.key.handler);
        }
        self.records.draft_receipt(cx, &delivery);
        let is_doubted = self.feeds.is_doubted(known, &delivery.key);
        let read = self.guards.start_read(cx, &mut self.records, &delivery, is_doubted);
        let (mut snapshot, is_recovery) = match mode.has_single_scope() {
            true => self.single.start(cx, &scheduler.versions, handler),
            false => (Arc::new(snapshot(cx, handler, delivery.key.app.as_ref())), false),
        };
        if mode.changes_machine {
            self.records.add_cached_answers(cx, &mut snapshot);
        }
        match (read, &delivery.key.app) {
            (Some(Read::Record), Some(app)) => guards::narrow_to_own(known, app, Arc::make_mut(&mut snapshot)),
            (Some(Read::Unwritten | Read::EmptyNames), Some(app)) => {
                guards::claim_nothing(known, app, Arc::make_mut(&mut snapshot));
            }
            _ => {}
        }
        let has_turn = self.single.start_rolling(cx, handler, &mut scheduler.out);
        let mut done_calls = self.single.done_calls(cx, handler);
        done_calls.extend(self.single.stale_actions(cx, &delivery));
        let queued = now.at.since(delivery.since);
        let is_connect_only = read == Some(Read::Receiver);
        let is_read_only = read.is_some() && !is_connect_only;
        let invocation =
            Invocation { delivery, snapshot, queued, has_turn, done_calls, is_recovery, is_read_only, is_connect_only };
        scheduler.out.output(Output::Invoke(Box::new(invocation)));
    }

    /// Acts on the end of a run. With the `version` that ran comes whether it has crashed.
    pub(crate) fn on_run_done(
        &mut self,
        cx: Context<'_>,
        id: &DeliveryId,
        mut end: RunEnd,
        took: Duration,
        contact: Contact,
        version: Option<(Digest, bool)>,
    ) {
        let Context { known, now, .. } = cx;
        let (read, mut draft) = (self.guards.take_read(id), self.records.take_draft(id));
        match &read {
            Some((_, Read::Provider)) if matches!(end, RunEnd::Done { .. }) || contact != Contact::Failed => {
                return self.end_offline(known, now, id, draft.as_ref(), took);
            }
            Some((key, Read::Unwritten)) => {
                self.guards.end_first_read(cx, key, &end, &mut self.scheduler.out);
                return self.end_unwritten(known, now, id, &end, took);
            }
            Some((key, Read::EmptyNames)) => return self.end_empty_check(cx, id, key, &end, took),
            Some((key, Read::Record)) => {
                self.guards.end_read(cx, key, &mut end, contact, &mut draft, &mut self.scheduler.out);
            }
            _ => {}
        }
        let (end, backoff) = self.single.judge_end(known, &mut self.scheduler, &id.handler, end);
        let scheduler = &mut self.scheduler;
        let Some((delivery, outcome)) = scheduler.ledger.finish(now.at, id, (&end, backoff), &mut scheduler.rng) else {
            return;
        };
        self.single.end(known, scheduler, now.at, &delivery, &end);
        scheduler.keep(now, &delivery, outcome, &end);
        self.records.issue_receipt(known, draft.as_ref(), &end, &mut scheduler.out);
        if let Some(draft) = draft.as_ref().filter(|_| read.is_none())
            && let Some(app) = self.guards.record_try(cx, &delivery.key, draft, &end, &mut scheduler.out)
        {
            self.incidents.record_switch(known, app);
        }
        if let Some(draft) = draft.as_ref().filter(|_| read.is_none()) {
            self.records.doubt_stale_read(known, &delivery.key, draft, &end);
            self.guards.empty_names.record_write(known, now.at, &delivery.key, &end);
        }
        scheduler.runners.record_end(known, now.at, &delivery, &end, &mut scheduler.out);
        if known.scope_mode(&delivery.key).is_some_and(|mode| mode.is_receiver()) && contact != Contact::Untried {
            let is_connect_only = matches!(read, Some((_, Read::Receiver)));
            self.record_receiver_run(cx, &delivery, took, contact, is_connect_only);
        }
        self.feeds.on_outcome(known, &mut self.scheduler, &delivery, outcome);
        self.records.record_end(known, now.at, &delivery, &end, outcome);
        if let Some(draft) = &draft {
            self.records.retry_if_refused(known, now.at, &delivery.key, draft, &end);
        }
        self.report_run(known, now, &delivery.key, draft.as_ref(), (&end, contact));
        let scheduler = &mut self.scheduler;
        self.verifiers.record_live_run(known, now, &delivery.key, &end, &mut scheduler.out);
        self.incidents.end_notice(known, &self.records, now, (&delivery.key, outcome), &mut scheduler.out);
        scheduler.record_run(now, &delivery, &end, took);
        scheduler.follow_requests(known, now.at, &delivery.key, &end);
        let kind = delivery.event.kind;
        scheduler.end(delivery, outcome, Some(end.clone()), took);
        if let Some((version, is_crash)) = version.filter(|_| read.is_none()) {
            let run = Run { kind, end: &end, started: now.at.before(took), is_crash };
            scheduler.versions.judge_run(known, now, (id, outcome), (version, run), &mut scheduler.out);
        }
    }

    /// Follows what a receiver's run has shown about this node's own network.
    fn record_receiver_run(
        &mut self,
        cx: Context<'_>,
        delivery: &Delivery,
        took: Duration,
        contact: Contact,
        is_connect_only: bool,
    ) {
        let handler = &delivery.key.handler;
        self.guards.record_contact(cx, handler, contact, is_connect_only, &mut self.scheduler.out);
        self.guards.record_isolated_run(cx.now.at.before(took), cx.now.at, contact);
        if is_connect_only && contact.has_connected() {
            self.scheduler.runners.end_cooldown(handler, &mut self.scheduler.out);
            self.scheduler.ledger.hurry(cx.now.at, handler);
        }

        // The try may have begun while this node was still offline.
        if contact == Contact::Failed && self.guards.has_seen_return_since(cx.now.at.before(took)) {
            self.scheduler.runners.end_cooldown(handler, &mut self.scheduler.out);
        }

        // The site of a silent member may stop answering long after the time of the event.
        let since = delivery.event.time.max(cx.now.wall.before(cx.known.failover_time()));
        let may_be_offline = match contact {
            Contact::Failed => !self.records.is_online_since(cx.known, since),
            _ if is_connect_only => self.feeds.is_doubted(cx.known, &delivery.key) || delivery.attempt == 1,
            _ => false,
        };
        self.feeds.record_try(cx.known, delivery, may_be_offline);
    }

    /// Stores and sends the report of a run on this node, if its handler maintains DNS records or has receipts.
    fn report_run(
        &mut self,
        known: &Known,
        now: Now,
        key: &ScopeKey,
        draft: Option<&Receipt>,
        (end, contact): (&RunEnd, Contact),
    ) {
        if let Some(handler) = known.handler(key).filter(|_| key.app.is_some()) {
            self.records.record_ignored_report(handler, end);
        }
        self.records.report_run(known, now, (key, draft), (end, contact), &mut self.scheduler.out);
        if known.lost_peer().is_some() && matches!(end, RunEnd::Done { .. }) {
            self.guards.keep_reports(self.records.own_messages(known));
        }
        self.incidents.mark_changed();
    }

    /// Ends a run that has read a record from before picored.
    fn end_unwritten(&mut self, known: &Known, now: Now, id: &DeliveryId, end: &RunEnd, took: Duration) {
        let text = match end {
            RunEnd::Done { .. } => "only read, because no check has passed yet".to_owned(),
            _ => format!("no check has passed yet, and the record cannot be read: {}", end.text()),
        };
        self.end_without_receipt(known, now, id, text, took);
    }

    /// Ends a check for empty names, and queues the repair if it has found one.
    fn end_empty_check(&mut self, cx: Context<'_>, id: &DeliveryId, key: &ScopeKey, end: &RunEnd, took: Duration) {
        self.guards.empty_names.record_check(cx.known, key, end);
        let needs_repair = self.guards.empty_names.needs_repair(key);

        let text = match end {
            _ if needs_repair => "a name has none of the servers' addresses, so it is written again".to_owned(),
            RunEnd::Done { .. } => "only read, to check that no name is empty".to_owned(),
            _ => format!("cannot check that no name is empty: {}", end.text()),
        };
        self.end_without_receipt(cx.known, cx.now, id, text, took);

        if needs_repair {
            self.scheduler.reconcile_where(cx, |own| own == key);
        }
    }

    /// Ends a read whose set was made up, so that it leaves no receipt and no report.
    fn end_without_receipt(&mut self, known: &Known, now: Now, id: &DeliveryId, text: String, took: Duration) {
        let end = RunEnd::Done { changed: false, text, attributes: Vec::new() };

        let backoff = backoff_of(known, &id.handler);
        let finished = self.scheduler.ledger.finish(now.at, id, (&end, backoff), &mut self.scheduler.rng);
        if let Some((delivery, _)) = finished {
            self.scheduler.end(delivery, Outcome::Superseded, Some(end), took);
        }
    }

    /// Ends a run that has shown that this node is online, and queues its event again behind the probe.
    fn end_offline(&mut self, known: &Known, now: Now, id: &DeliveryId, draft: Option<&Receipt>, took: Duration) {
        let text =
            "the provider answers again; the unreachable servers get one more probe before the update".to_owned();
        let (end, scheduler) = (RunEnd::Done { changed: false, text, attributes: Vec::new() }, &mut self.scheduler);
        let backoff = backoff_of(known, &id.handler);
        let Some((delivery, _)) = scheduler.ledger.finish(now.at, id, (&end, backoff), &mut scheduler.rng) else {
            return;
        };
        let (key, event) = (delivery.key.clone(), delivery.event.clone());
        self.guards.record_online(&key, draft.map_or(0, |draft| self.records.epoch(&draft.scope())));
        scheduler.end(delivery, Outcome::Superseded, Some(end), took);
        if known.handler(&key).is_some() && scheduler.ledger.waiting(&key).is_none() {
            scheduler.enqueue(known, now, key, event);
        }
        scheduler.out.push(Effect::ProbeAgain);
    }
}
