//! Reconciling: runs that compare a DNS record with the whole published set, and so make up for whatever went wrong
//! before. They come at regular times, after a change without an event, and when a node takes a scope over.

use std::time::Duration;

use rand::RngExt;

use super::Scheduler;
use crate::cluster::known::Known;
use crate::config::{Handler, Source};
use crate::dispatcher::facts::Context;
use crate::dispatcher::scope::needs_first_read;
use crate::lifecycle::{self, Request};
use crate::types::delivery::ScopeKey;
use crate::types::event::{DeliveryId, Event, EventKind, RunEnd};
use crate::types::name::HandlerName;
use crate::types::time::{Instant, Now};

/// The first pause after an incomplete success. It doubles until it reaches `reconcile_every`.
const FIRST_REPEAT: Duration = Duration::from_secs(5);

impl Scheduler {
    pub(crate) fn reconcile_scope(&mut self, cx: Context<'_>, key: &ScopeKey) {
        let Context { known, facts, now } = cx;
        let Some(handler) = known.handler(key) else { return };
        let mode = known.mode(handler);
        if !mode.reconciles || mode.is_notifier {
            return;
        }
        // An application that was never up has a health, but nothing to write. The handler's own queue is reconciled
        // only if the handler sees no application.
        let wanted = match &key.app {
            Some(_) if self.reads_health(handler) && !mode.has_role => true,
            Some(app) => facts.governor.wanted(app).is_some() || needs_first_read(cx, key),
            None => mode.has_single_scope() || !known.view.apps().any(|app| handler.sees(app)),
        };
        if wanted {
            let event = self.reconcile_event(known, now, key);
            self.enqueue(known, now, key.clone(), event);
        }
    }

    pub(crate) fn reconcile_event(&mut self, known: &Known, now: Now, key: &ScopeKey) -> Event {
        let id = format!("{}/{}/{}", EventKind::Reconcile, known.settings.name, self.next_event_number());
        Event::new(id, EventKind::Reconcile, key.app.clone(), None, now.wall)
    }

    pub(crate) fn schedule_reconcile(&mut self, now: Instant, handler: &Handler) {
        let wait = handler.reconcile_every.mul_f64(self.rng.random_range(0.9..=1.1));
        self.activity.entry(handler.name.clone()).or_default().reconcile_at = now + wait;
    }

    /// Brings the next `reconcile` forward if a run ends as a success, although one of its requests has met an outage.
    ///
    /// A script that only logs a failed read, or one refused write of three, would leave its API wrong for minutes. Its event
    /// is not retried, because that could repeat the other writes. The stock handlers ignore no error.
    pub(crate) fn repeat_if_incomplete(
        &mut self,
        cx: Context<'_>,
        id: &DeliveryId,
        end: &RunEnd,
        has_met_outage: bool,
    ) {
        let Some(key) = self.ledger.running_scope(id).filter(|_| matches!(end, RunEnd::Done { .. })) else { return };
        let (Some(handler), Some(activity)) = (cx.known.handler(key), self.activity.get_mut(&key.handler)) else {
            return;
        };
        if !has_met_outage || matches!(handler.source, Source::Builtin(_)) {
            activity.incomplete.remove(key);
            return;
        }

        let pause = activity.incomplete.get(key).map_or(FIRST_REPEAT, |last| handler.reconcile_every.min(*last * 2));
        activity.incomplete.insert(key.clone(), pause);
        activity.reconcile_at = activity.reconcile_at.min(cx.now.at + pause);
    }

    /// The next regular `reconcile`, or end of a cooldown.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.activity.values().map(|it| it.reconcile_at).chain(self.runners.poll_timeout()).min()
    }

    /// Queues a `reconcile` for each handler whose interval has elapsed.
    pub(crate) fn handle_timeout(&mut self, cx: Context<'_>) {
        let Context { known, now, .. } = cx;
        let is_due = |handler: &Handler| self.activity.get(&handler.name).is_some_and(|it| it.reconcile_at <= now.at);
        let due: Vec<_> = known.settings.handlers.iter().filter(|handler| is_due(handler)).cloned().collect();
        for handler in due {
            self.schedule_reconcile(now.at, &handler);
            // If it cannot be loaded, other nodes run it, so no delivery on this node would try again.
            self.versions.on_version(
                known,
                now,
                &handler.name,
                lifecycle::Event::Request(Request::Load),
                &mut self.out,
            );
            self.reconcile(cx, &handler.name);
        }
        self.runners.handle_timeout(now.at, &mut self.out);
    }

    /// Queues a `reconcile` in each of the handler's scopes that this node runs.
    pub(crate) fn reconcile(&mut self, cx: Context<'_>, handler: &HandlerName) {
        if cx.known.is_member() {
            self.reconcile_where(cx, |key| key.handler == *handler);
        }
    }

    /// The same for the scopes that `is_one` accepts.
    pub(crate) fn reconcile_where(&mut self, cx: Context<'_>, is_one: impl Fn(&ScopeKey) -> bool) {
        for key in Vec::from_iter(self.runners.own().filter(|key| is_one(key)).cloned()) {
            self.reconcile_scope(cx, &key);
        }
    }
}
