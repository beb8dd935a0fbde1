//! Queues a `reconcile` when something that a handler may read has changed, although no event says so.
//!
//! The dispatcher compares the handler's snapshot with the previous one. A handler with a single scope runs for every
//! difference. For other handlers only tags matter here, because events and published sets have their own paths.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Book, SingleScopes};
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::snapshot::snapshot;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{Event, EventKind};
use crate::types::name::HandlerName;
use crate::types::snapshot::Snapshot;

/// Why a handler reconciles: the `cause` attribute of the event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// The node has started, or the handler is new or has another config.
    Start,
    /// The node is part of a majority again.
    Majority,
    Values,
    Endpoints,
    Members,
    Tags,
}

impl Cause {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Majority => "majority",
            Self::Values => "values",
            Self::Endpoints => "endpoints",
            Self::Members => "members",
            Self::Tags => "tags",
        }
    }

    /// The first difference between two snapshots.
    fn between(old: &Snapshot, new: &Snapshot) -> Option<Self> {
        let [old_sets, new_sets] =
            [old, new].map(|it| it.apps.iter().map(|(app, set)| (app, &set.endpoints, &set.unpublished)));
        let [old_members, new_members] =
            [old, new].map(|it| it.members.iter().map(|it| (&it.name, it.state, it.departure, it.address)));
        let differences = [
            (Self::Values, old.values != new.values),
            (Self::Endpoints, old_sets.ne(new_sets)),
            (Self::Members, old_members.ne(new_members)),
            (Self::Tags, tags_differ(old, new)),
        ];
        differences.into_iter().find_map(|(cause, differs)| differs.then_some(cause))
    }
}

fn tags_differ(old: &Snapshot, new: &Snapshot) -> bool {
    let [old_tags, new_tags] = [old, new].map(|snapshot| {
        let tagged = snapshot.members.iter().filter(|member| !member.tags.is_empty());
        tagged.map(|member| (&member.name, &member.tags)).collect::<BTreeMap<_, _>>()
    });
    old_tags != new_tags || old.app_tags != new.app_tags
}

/// What the dispatcher saw when it last looked for changes that concern one handler.
#[derive(Debug, Default)]
pub(super) struct Watch {
    pub(super) seen: Option<Arc<Snapshot>>,
    /// Whether this node was part of a majority. `None` until it has been.
    had_majority: Option<bool>,
}

impl Watch {
    /// Records that this node was cut off, or saw no leader for longer than an election takes.
    fn lose_majority(&mut self) {
        self.had_majority = self.had_majority.map(|_| false);
    }
}

impl SingleScopes {
    /// Records that other nodes may have run the handlers.
    pub(crate) fn lose_majority(&mut self) {
        self.books.values_mut().for_each(|book| book.watch.lose_majority());
    }

    /// Queues the runs for everything that has changed since the last call.
    pub(crate) fn offer_changes(&mut self, cx: Context<'_>, scheduler: &mut Scheduler) {
        for handler in &cx.known.settings.handlers {
            if cx.known.mode(handler).has_single_scope() {
                self.offer_to_single(cx, scheduler, handler);
            } else if !handler.tags.is_empty() {
                self.offer_tags(cx, scheduler, handler);
            }
        }
    }

    /// Runs a handler as at its start, because the config of its files or actions has changed.
    pub(crate) fn on_targets_changed(&mut self, cx: Context<'_>, scheduler: &mut Scheduler, handler: &HandlerName) {
        if let Some(book) = self.books.get_mut(handler) {
            book.watch.seen = None;
        }
        scheduler.ledger.reset(cx.now.at, handler);
        self.offer_changes(cx, scheduler);
    }

    fn offer_tags(&mut self, cx: Context<'_>, scheduler: &mut Scheduler, handler: &Handler) {
        let snapshot = Arc::new(snapshot(cx, handler, None));
        let Some(book) = self.books.get_mut(&handler.name) else { return };
        if book.watch.seen.replace(snapshot.clone()).is_some_and(|old| tags_differ(&old, &snapshot)) {
            scheduler.reconcile(cx, &handler.name);
        }
    }

    fn offer_to_single(&mut self, cx: Context<'_>, scheduler: &mut Scheduler, handler: &Handler) {
        let Context { known, facts, now } = cx;
        let key = ScopeKey { handler: handler.name.clone(), app: None };
        let snapshot = scheduler.runners.is_own(&key).then(|| Arc::new(self.current_snapshot(cx, handler)));
        let Some(Book { watch, runs, .. }) = self.books.get_mut(&handler.name) else { return };
        if !known.sees_majority() {
            watch.lose_majority();
        }
        let old = std::mem::replace(&mut watch.seen, snapshot.clone());
        let Some(new) = snapshot else { return };
        if old.as_ref().or(runs.started.as_ref()).is_some_and(|old| old.values != new.values) {
            scheduler.ledger.reset(now.at, &handler.name);
        }
        let is_back = facts.has_quorum && watch.had_majority.replace(true) == Some(false);
        let cause = match old {
            _ if is_back => Some(Cause::Majority),
            Some(old) => Cause::between(&old, &new),
            None => Some(Cause::Start),
        };
        let Some(cause) = cause else { return };
        // A grant of values subscribes to their changes, whatever `on` says.
        let may_be_values =
            !handler.values.is_empty() && matches!(cause, Cause::Start | Cause::Majority | Cause::Values);
        if known.mode(handler).reconciles || may_be_values {
            Self::offer_cause(cx, scheduler, key, cause);
            self.hurry_recovery(scheduler, now.at, handler);
        }
    }

    fn offer_cause(cx: Context<'_>, scheduler: &mut Scheduler, key: ScopeKey, cause: Cause) {
        let Context { known, facts, now } = cx;
        if scheduler.is_halted(known, &key) {
            return;
        }
        // A waiting delivery will read the newest snapshot too. It is replaced if it has failed before, or if its event
        // comes from a time without a majority.
        let suffices = |waiting: &Delivery| match cause {
            Cause::Start => true,
            Cause::Majority => false,
            _ => waiting.is_untried() && (facts.has_quorum || waiting.event.kind == EventKind::Reconcile),
        };
        if scheduler.ledger.waiting(&key).is_some_and(suffices) {
            return scheduler.ledger.hurry(now.at, &key.handler);
        }
        let attributes = vec![("cause".to_owned(), cause.as_str().to_owned())];
        let event = Event { attributes, ..scheduler.reconcile_event(known, now, &key) };
        if let Some(replaced) = scheduler.ledger.replace(now.at, key, event) {
            scheduler.supersede(now, replaced);
        }
    }
}
