//! What the parts do when the config has other handlers, or a handler another version.
//!
//! A new version reconciles every scope at once, so that its faults show while the operator is watching. A version that comes
//! back does the same, and gets the events that the failed one gave up.

use std::sync::Arc;

use super::scope::backoff_of;
use super::{Context, Dispatcher, snapshot, test_notice};
use crate::boundary::effect::RolloutNews;
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::Backoff;
use crate::types::event::{Event, EventKind};
use crate::types::name::HandlerName;
use crate::types::snapshot::Snapshot;
use crate::types::stored_delivery::StoredDelivery;
use crate::types::time::Now;

impl Dispatcher {
    /// Begins with the config's handlers, and the deliveries that the last process has left.
    pub(crate) fn start(&mut self, known: &Known, now: Now, stored: Vec<StoredDelivery>) {
        self.follow_config(known, now);
        known.settings.handlers.iter().for_each(|handler| self.scheduler.schedule_reconcile(now.at, handler));
        self.scheduler.restore(known, now, stored);
    }

    fn follow_config(&mut self, known: &Known, now: Now) {
        self.scheduler.follow_config(known, now);
        self.records.follow_config(known);
        self.single.follow_config(known);
        self.verifiers.follow_config(known, now.at);
    }

    /// Follows a change of the handlers from `old`. Handlers are matched by name.
    pub(crate) fn replace_handlers(&mut self, cx: Context<'_>, old: &[Handler]) {
        let Context { known, now, .. } = cx;
        self.follow_config(known, now);
        for handler in &known.settings.handlers {
            let before = old.iter().find(|before| before.name == handler.name);
            // A new handler's scopes are taken over like any scope that comes to this node.
            if before.is_none_or(|before| before.reconcile_every != handler.reconcile_every) {
                self.scheduler.schedule_reconcile(now.at, handler);
            }
            if before != Some(handler) {
                self.feeds.on_configured(&handler.name);
            }
            if before.is_some_and(|before| before != handler) {
                self.scheduler.ledger.reset(now.at, &handler.name);
                self.records.forget_refusals(&handler.name);
                self.single.start_over(&handler.name);
                // `single` queues the run of a single scope.
                if !known.mode(handler).has_single_scope() {
                    self.scheduler.reconcile(cx, &handler.name);
                }
            }
        }
        super::watch_tokens(known, &mut self.scheduler.out);
        self.feeds.mark_due();
        self.incidents.resume();
    }

    /// Forgets the failures of the previous version of `handler`.
    pub(crate) fn on_took_over(&mut self, handler: &HandlerName) {
        self.records.forget_ignored_report(handler);
        self.records.forget_refusals(handler);
        self.incidents.resume();
        self.scheduler.runners.end_cooldown(handler, &mut self.scheduler.out);
        self.feeds.mark_due();
    }

    /// Gives work to a version that has just taken over.
    pub(crate) fn start_version(&mut self, cx: Context<'_>, handler: &HandlerName) {
        if backoff_of(cx.known, handler) == Backoff::OfScope {
            self.scheduler.ledger.reset(cx.now.at, handler);
        }
        self.scheduler.reconcile(cx, handler);
        self.repeat_given_up(cx);
    }

    pub(crate) fn on_rollouts(&mut self, cx: Context<'_>, news: RolloutNews) {
        self.scheduler.versions.on_rollouts(cx.known, cx.now, news, &mut self.scheduler.out);
        self.incidents.mark_changed();
        self.repeat_given_up(cx);
    }

    /// Queues the dead letters of failed versions again, once all nodes have gone back. A `reconcile` does their work
    /// for a handler that writes the whole state.
    fn repeat_given_up(&mut self, cx: Context<'_>) {
        let Context { known, now, .. } = cx;
        for handler in &known.settings.handlers {
            for id in &self.scheduler.versions.take_given_up(&handler.name) {
                if !self.scheduler.requeue(known, now, id) && !known.mode(handler).follows_state() {
                    // If this node no longer runs the scope, the dead letter stays for the operator.
                    let _ = self.redeliver(cx, id);
                }
                self.feeds.mark_due();
            }
        }
    }

    /// What a dry run of a new version gets: a `reconcile` if it takes one, otherwise an event about this node.
    pub(crate) fn trial(cx: Context<'_>, handler: &Handler, is_notifier: bool) -> (Event, Arc<Snapshot>) {
        let Context { known, facts, now } = cx;
        let kind = handler.on.first().filter(|_| !known.mode(handler).reconciles);
        let member = kind.map(|_| known.settings.name.clone());
        let mut apps = known.view.apps().filter(|app| handler.sees(app) && facts.governor.wanted(app).is_some());
        let app = apps.next().filter(|_| member.is_some() || !known.mode(handler).has_single_scope());
        let event = if is_notifier {
            test_notice(known, now)
        } else {
            let id = format!("trial/{}/{}", known.settings.name, now.wall.0);
            Event::new(id, kind.copied().unwrap_or(EventKind::Reconcile), app.cloned(), member, now.wall)
        };
        (event, Arc::new(snapshot(cx, handler, None)))
    }
}
