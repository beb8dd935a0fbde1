//! Reconciling: runs that compare a DNS record with the whole published set, and so make up for whatever went wrong
//! before. They come at regular times, after a change without an event, and when a node takes a scope over.

use std::time::Duration;

use rand::RngExt;

use super::scope::Timer;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::ScopeKey;
use crate::dispatcher::mode::Mode;
use crate::lifecycle::{self, Request};
use crate::types::event::{Event, EventKind};
use crate::types::name::{AppName, HandlerName};
use crate::types::time::{Instant, Now};

/// A provider may carry out a request this long after the run that sent it has ended.
pub(super) const LATE_WRITE_MARGIN: Duration = Duration::from_secs(5);
/// By then nearly all nodes know a new node state: this is three rounds of gossip.
const HEAR_OF_EACH_OTHER: Duration = Duration::from_millis(600);

impl Dispatcher {
    /// Queues a `reconcile` for these applications, in the scopes that this node runs.
    pub(crate) fn reconcile_apps(&mut self, known: &Known, facts: &Facts<'_>, now: Now, apps: &[AppName]) {
        let is_one = |key: &&ScopeKey| key.app.as_ref().is_some_and(|app| apps.contains(app));
        let keys: Vec<_> = self.scopes.own().filter(is_one).cloned().collect();
        for key in keys {
            self.reconcile_scope(known, facts, now, &key);
        }
        self.incidents.mark_changed();
    }

    /// Reconciles the scopes that this node takes over, as it does not know what became of their deliveries.
    ///
    /// A run of the previous runner may still be in progress, and write older data last. So this node reconciles once
    /// more when no such run can be left.
    pub(super) fn take_over(&mut self, known: &Known, facts: &Facts<'_>, now: Now, new: &[ScopeKey]) {
        for key in new {
            // `changes` queues the first run of a single scope.
            if !known.scope_mode(key).is_some_and(Mode::has_single_scope) {
                self.reconcile_scope(known, facts, now, key);
            }
            self.await_report(known, facts, now.at, key);
            // The previous runner may start a last run before it hears of this.
            self.await_late_writes(known, now.at + HEAR_OF_EACH_OTHER, key);
            self.inherit_recheck(known, now.at, key);
        }
    }

    /// Schedules a `reconcile` for when all requests sent before `at` must have taken effect: after the
    /// longest run plus a margin.
    pub(super) fn await_late_writes(&mut self, known: &Known, at: Instant, key: &ScopeKey) {
        if let Some(handler) = known.handler(key).filter(|handler| !known.mode(handler).is_per_node()) {
            let over = at + handler.timeout + LATE_WRITE_MARGIN;
            if over > known.seen.at {
                let scope = self.scopes.entry(key);
                scope.set(Timer::LateWrites, scope.deadline(Timer::LateWrites).max(Some(over)));
            }
        }
    }

    pub(super) fn reconcile_scope(&mut self, known: &Known, facts: &Facts<'_>, now: Now, key: &ScopeKey) {
        let Some(handler) = known.handler(key) else { return };
        let mode = known.mode(handler);
        if !mode.reconciles || mode.is_notifier {
            return;
        }
        // An application that was never up has nothing to reconcile. The handler's own queue is reconciled only if the
        // handler sees no application.
        let wanted = match &key.app {
            Some(app) => facts.governor.wanted(app).is_some(),
            None => mode.has_single_scope() || !known.view.apps().any(|app| handler.sees(app)),
        };
        if wanted {
            let event = self.reconcile_event(known, now, key);
            self.enqueue(known, now, key.clone(), event);
        }
    }

    pub(super) fn reconcile_event(&mut self, known: &Known, now: Now, key: &ScopeKey) -> Event {
        self.next_local_event += 1;
        let id = format!("{}/{}/{}", EventKind::Reconcile, known.settings.name, self.next_local_event);
        Event::new(id, EventKind::Reconcile, key.app.clone(), None, now.wall)
    }

    pub(crate) fn schedule_reconcile(&mut self, now: Instant, handler: &Handler) {
        let wait = handler.reconcile_every.mul_f64(self.rng.random_range(0.9..=1.1));
        self.books.entry(handler.name.clone()).or_default().reconcile_at = now + wait;
    }

    /// Queues a `reconcile` for each handler whose interval has elapsed.
    pub(super) fn reconcile_due(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        let is_due = |handler: &Handler| self.books.get(&handler.name).is_some_and(|book| book.reconcile_at <= now.at);
        let due: Vec<_> = known.settings.handlers.iter().filter(|handler| is_due(handler)).cloned().collect();
        for handler in due {
            self.schedule_reconcile(now.at, &handler);
            // If it cannot be loaded, other nodes run it, so no delivery on this node would try again.
            self.on_version(known, now, &handler.name, lifecycle::Event::Request(Request::Load));
            self.reconcile(known, facts, now, &handler.name);
        }
    }

    /// Queues a `reconcile` in each of the handler's scopes that this node runs.
    pub(super) fn reconcile(&mut self, known: &Known, facts: &Facts<'_>, now: Now, handler: &HandlerName) {
        if known.is_member() {
            let keys: Vec<_> = self.scopes.own().filter(|key| key.handler == *handler).cloned().collect();
            for key in keys {
                self.reconcile_scope(known, facts, now, &key);
            }
        }
    }
}
