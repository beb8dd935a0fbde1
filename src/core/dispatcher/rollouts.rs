//! The dispatcher's part in rollouts: the event for a trial, and what follows from a switch or a rollback.

use std::sync::Arc;
use std::time::Duration;

use super::single_scope::has_single_scope;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::{Handler, RunOn};
use crate::dispatcher::ledger::Delivery;
use crate::node::effect::{Effect, RolloutNews, RunResult};
use crate::types::event::{DeliveryId, Event, EventKind, Outcome, RunEnd};
use crate::types::name::HandlerName;
use crate::types::snapshot::Snapshot;
use crate::types::time::Now;

impl Dispatcher {
    pub(crate) fn on_rollouts(&mut self, news: RolloutNews) {
        self.rollouts = news;
        self.incidents.mark_changed();
    }

    /// Whether the nodes are changing the version of `handler`, so that a difference between them is no fault.
    pub(super) fn is_switching(&self, handler: &HandlerName) -> bool {
        self.rollouts.switching.contains(handler)
    }

    pub(super) fn report_to_rollouts(
        &mut self,
        known: &Known,
        delivery: &Delivery,
        outcome: Outcome,
        end: &RunEnd,
        took: Duration,
    ) {
        let (id, kind) = (delivery.id.clone(), delivery.event.kind);
        let is_handed_over = |it: &Handler| it.run_on == RunOn::One && it.on.contains(&EventKind::Reconcile);
        let is_only_try = kind != EventKind::Reconcile
            && known.handler(&delivery.key).is_some_and(is_handed_over)
            && !Self::is_notice(known, delivery);
        self.out.push(Effect::Ran(RunResult { id, outcome, kind, is_only_try, end: end.clone(), took }));
    }

    /// Queues a dead letter of a failed version again, unless the `reconcile` after the rollback does its work.
    pub(crate) fn make_up_for(&mut self, known: &Known, facts: &Facts<'_>, now: Now, id: &DeliveryId) {
        if known.settings.handlers.iter().any(|handler| handler.name == id.handler && !known.follows_state(handler)) {
            // If this node no longer runs the scope, the letter stays for the operator.
            let _ = self.redeliver(known, facts, now, id);
        }
    }

    /// What a dry run of a new version gets: a `reconcile` if it takes one, otherwise an event about this node.
    pub(crate) fn trial(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        handler: &Handler,
        is_notifier: bool,
    ) -> (Event, Arc<Snapshot>) {
        let kind = handler.on.first().filter(|_| !handler.on.contains(&EventKind::Reconcile));
        let member = kind.map(|_| known.settings.name.clone());
        let mut apps = known.view.apps().filter(|app| handler.sees(app) && facts.governor.wanted(app).is_some());
        let app = apps.next().filter(|_| member.is_some() || !has_single_scope(handler));
        let event = if is_notifier {
            Self::test_notice(known, now)
        } else {
            let id = format!("trial/{}/{}", known.settings.name, now.wall.0);
            Event::new(id, kind.copied().unwrap_or(EventKind::Reconcile), app.cloned(), member, now.wall)
        };
        (event, Arc::new(Self::snapshot(known, facts, handler, None)))
    }
}
