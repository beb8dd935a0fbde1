//! Starting the runs that are due, and what follows from their ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::config::{Handler, RunOn};
use crate::digest::Digest;
use crate::event::{DeliveryId, EventKind, Outcome, RunEnd};
use crate::ledger::{Delivery, ScopeKey};
use crate::name::AppName;
use crate::node::{Invocation, Node, Notice, Output};
use crate::plan;
use crate::snapshot::{EndpointSet, MemberInfo, MemberState, Snapshot};
use crate::status::LastRun;
use crate::time::{Instant, Now};

impl Node {
    /// Whether a run can wait no longer for the leader's decisions, or does not depend on them.
    fn is_decided_for(&self, now: Instant) -> impl Fn(&ScopeKey) -> bool + use<> {
        let is_decided = self.is_decided(now) && self.is_accepted();
        let keeper = |handler: &&Handler| handler.on.contains(&EventKind::Reconcile);
        let keepers: BTreeSet<_> = self.settings.handlers.iter().filter(keeper).map(|it| it.name.clone()).collect();
        move |key| is_decided || !keepers.contains(&key.handler)
    }

    /// When the next run can start.
    pub(super) fn next_delivery(&self, now: Instant) -> Option<Instant> {
        // Nearly always nothing waits.
        self.dispatcher.ledger.all_pending().next()?;
        let may_start = self.may_start() && self.acts_until(now).is_some();
        self.dispatcher.ledger.poll_timeout(self.is_decided_for(now)).filter(|_| may_start)
    }

    /// Starts the runs that are due.
    pub(in crate::node) fn dispatch(&mut self, now: Now) {
        while self.next_delivery(now.at).is_some_and(|at| at <= now.at) {
            let may_start = self.is_decided_for(now.at);
            let Some(delivery) = self.dispatcher.ledger.start(now.at, may_start) else { return };
            // The members may have changed since the delivery was queued. Then the new runner has taken the scope over
            // and reconciles it. But a handler that hears of single events only would miss this one, so it runs here.
            // Where each node runs the handler, this node may have turned out to differ from the majority.
            let is_own = |handler: &Handler| handler.run_on != RunOn::One && delivery.attempt == 1;
            let looks = |handler: &Handler| handler.on.contains(&EventKind::Reconcile) || is_own(handler);
            let is_looked_at = self.handler(&delivery.key).is_none_or(looks);
            if is_looked_at && !self.runs(&delivery.key, delivery.event.member.as_ref()) {
                self.dispatcher.ledger.hand_over(&delivery);
                self.end(delivery, Outcome::HandedOver, None, Duration::ZERO);
                continue;
            }
            self.draft_receipt(now, &delivery);
            let Some(handler) = self.handler(&delivery.key) else { continue };
            let snapshot = Arc::new(self.snapshot(handler, delivery.key.app.as_ref()));
            let queued = now.at.since(delivery.since);
            self.outputs.push_back(Output::Invoke(Box::new(Invocation { delivery, snapshot, queued })));
        }
    }

    /// What a run of `handler` reads: the applications that it sees, and the one that the run is about even if no
    /// member has it any more.
    pub(in crate::node) fn snapshot(&self, handler: &Handler, about: Option<&AppName>) -> Snapshot {
        let gone = about.filter(|about| !self.view.apps().any(|app| app == *about));
        let sets = self.view.apps().chain(gone).filter(|app| handler.sees(app)).filter_map(|app| {
            let endpoints = self.publisher.governor().wanted(app)?.to_vec();
            let revision = plan::revision(&endpoints);
            Some((app.clone(), EndpointSet { revision, endpoints, claimed: self.claimed(self.seen.at, app) }))
        });
        let apps: BTreeMap<_, _> = sets.collect();
        let members = self.view.infos();
        let mut text = String::new();
        for (app, set) in &apps {
            text.extend([app.as_str(), " ", &set.revision, "\n"]);
        }
        for member in &members {
            text.extend([member.name.as_str(), " ", member.state.as_str(), "\n"]);
        }
        let own = self.membership.identity();
        let node = MemberInfo { name: own.name.clone(), state: MemberState::Alive, address: own.address.ip() };
        Snapshot { node, members, apps, revision: plan::short_hash(text.as_bytes()) }
    }

    pub(in crate::node) fn on_run_done(
        &mut self,
        now: Now,
        id: &DeliveryId,
        end: RunEnd,
        took: Duration,
        version: Option<Digest>,
    ) {
        if let Some((delivery, outcome)) = self.dispatcher.ledger.finish(now.at, id, &end, &mut self.rng) {
            self.keep(now, &delivery, outcome, &end);
            self.issue_receipt(now.at, &delivery, &end);
            self.note_end(now.at, &delivery.key, &end);
            if let RunEnd::Done { text, .. } = &end {
                self.note_foreign(now, &delivery.key, text);
            }
            self.note_change(now.at, &delivery, &end);
            if !matches!(end, RunEnd::Done { .. }) {
                self.dispatcher.failed_at.insert(delivery.key.clone(), now.at);
            } else if let Some(failed_at) = self.dispatcher.failed_at.remove(&delivery.key) {
                self.look_again_after(failed_at, delivery.key.clone());
            }
            if outcome == Outcome::Dead {
                // The DNS record is as wrong as before.
                self.look_again_after(now.at, delivery.key.clone());
            }
            if let Some(book) = self.dispatcher.books.get_mut(&delivery.key.handler) {
                book.last = Some(LastRun {
                    event: delivery.event.kind.to_string(),
                    scope: delivery.key.scope().to_owned(),
                    outcome: end.word().to_owned(),
                    text: end.text().to_owned(),
                    time: now.wall.rfc3339(),
                    attempt: delivery.attempt,
                    run_ms: took.as_secs_f64() * 1000.0,
                });
            }
            self.end(delivery, outcome, Some(end.clone()), took);
            if let Some(version) = version {
                self.judge_version(now, &id.handler, version, &end);
            }
        }
    }

    /// Records an outcome. This is the only place that does.
    pub(in crate::node) fn end(&mut self, delivery: Delivery, outcome: Outcome, end: Option<RunEnd>, took: Duration) {
        if let Some(book) = self.dispatcher.books.get_mut(&delivery.key.handler) {
            *book.outcomes.entry(outcome.as_str()).or_default() += 1;
        }
        self.settle_letter(&delivery, outcome);
        self.notice(Notice::Ended { delivery: Box::new(delivery), outcome, end, took });
    }
}
