//! The dispatcher's part in rollouts: the event for a trial, and what follows from a switch or a rollback.

use std::sync::Arc;

use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::node::effect::RolloutNews;
use crate::types::event::{Event, EventKind};
use crate::types::name::HandlerName;
use crate::types::snapshot::Snapshot;
use crate::types::time::Now;

impl Dispatcher {
    pub(crate) fn on_rollouts(&mut self, known: &Known, facts: &Facts<'_>, now: Now, news: RolloutNews) {
        for (handler, probation) in &news.probations {
            if let Some(book) = self.books.get_mut(handler).filter(|_| probation.is_none()) {
                book.given_up.clear();
            }
            self.step(known, now, handler, |it, _| it.follow_order(*probation));
        }
        self.rollouts = news;
        self.incidents.mark_changed();
        self.repeat_given_up(known, facts, now);
    }

    /// Whether the nodes are changing the version of `handler`, so that a difference between them is no fault.
    pub(super) fn is_switching(&self, handler: &HandlerName) -> bool {
        self.rollouts.switching.contains(handler)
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
        let kind = handler.on.first().filter(|_| !known.mode(handler).reconciles);
        let member = kind.map(|_| known.settings.name.clone());
        let mut apps = known.view.apps().filter(|app| handler.sees(app) && facts.governor.wanted(app).is_some());
        let app = apps.next().filter(|_| member.is_some() || !known.mode(handler).has_single_scope());
        let event = if is_notifier {
            Self::test_notice(known, now)
        } else {
            let id = format!("trial/{}/{}", known.settings.name, now.wall.0);
            Event::new(id, kind.copied().unwrap_or(EventKind::Reconcile), app.cloned(), member, now.wall)
        };
        (event, Arc::new(Self::snapshot(known, facts, handler, None)))
    }
}
