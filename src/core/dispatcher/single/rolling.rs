//! Handlers with rolling actions. A run without a turn ends as `busy` when it calls such an action, and its delivery waits
//! until this node has the turn. It then runs with the current values, so an action never gets an outdated one.

use std::collections::BTreeMap;

use super::{Book, SingleScopes};
use crate::boundary::effect::{Effect, Outbox, Rolling, TurnNews};
use crate::cluster::known::Known;
use crate::config::{Access, Handler};
use crate::dispatcher::facts::Context;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::snapshot::granted_values;
use crate::protocol::node_state::ShortDigest;
use crate::types::delivery::ScopeKey;
use crate::types::event::{RunEnd, StopReason};
use crate::types::name::{HandlerName, ValueKey};
use crate::types::tag::Text;
use crate::types::time::Instant;

fn rolling_handlers(known: &Known) -> impl Iterator<Item = &Handler> {
    known.settings.handlers.iter().filter(|handler| known.settings.turns.is_rolling(handler))
}

/// Identifies the values that the rolling handlers read.
fn job(cx: Context<'_>) -> ShortDigest {
    let values: BTreeMap<_, _> =
        rolling_handlers(cx.known).flat_map(|handler| granted_values(cx.facts, handler)).collect();
    ShortDigest::of_job(
        &values.iter().flat_map(|(key, it)| [key.as_str(), " ", &it.revision, "\n"]).collect::<String>(),
    )
}

impl SingleScopes {
    /// The state of this node's rolling handlers.
    pub(crate) fn rolling(&self, cx: Context<'_>, scheduler: &Scheduler) -> Rolling {
        let Context { known, facts, .. } = cx;
        let mut rolling = Rolling {
            job: job(cx),
            is_wanted: false,
            is_running: false,
            is_settled: true,
            is_idle: true,
            is_current: true,
            deployed: self.deployed(known),
            failure: None,
        };
        for handler in rolling_handlers(known) {
            let Some(Book { runs, watch, .. }) = self.books.get(&handler.name) else { continue };
            let key = ScopeKey { handler: handler.name.clone(), app: None };
            let is_running = scheduler.ledger.is_running(&key);
            let is_current = runs.started.as_ref().is_some_and(|run| run.values == granted_values(facts, handler));
            let follows_values = scheduler.runners.is_own(&key) || known.mode(handler).is_per_node();
            // A run with other values may no longer need the turn, so the want lasts only while a delivery is pending.
            rolling.is_wanted |= runs.is_deferred && scheduler.ledger.pending(&handler.name) > 0;
            rolling.is_running |= is_running && runs.has_turn;
            rolling.is_settled &= !is_running && (is_current || handler.values.is_empty() || !follows_values);
            let reconciles = follows_values && known.mode(handler).reconciles;
            let runs_at_start = reconciles || follows_values && !handler.values.is_empty();
            rolling.is_idle &=
                scheduler.ledger.pending(&handler.name) == 0 && (runs.started.is_some() || !runs_at_start);
            let [read, seen] = [&runs.started, &watch.seen].map(|it| it.as_ref().map(|snapshot| &snapshot.revision));
            rolling.is_current &= !runs.is_deferred || !is_running && (read == seen || !reconciles);
            let failed = runs.failed.as_ref().filter(|_| !runs.is_deferred);
            rolling.failure = rolling.failure.or_else(|| failed.map(|run| format!("{}: {}", handler.name, run.text)));
        }
        rolling
    }

    /// Each key of this node's releases, with the value that all its handlers have succeeded with.
    fn deployed(&self, known: &Known) -> BTreeMap<ValueKey, Option<Text>> {
        let mut deployed = BTreeMap::new();
        for handler in known.deploy_handlers() {
            let done = self.books.get(&handler.name).and_then(|book| book.runs.done.as_ref());
            for key in &handler.values {
                let text = done.and_then(|run| run.values.get(key)).map(|value| &value.text);
                deployed.entry(key.clone()).or_insert_with(|| text.cloned()).take_if(|other| Some(&*other) != text);
            }
        }
        deployed
    }

    /// The calls of `handler` that need no turn, because they are done.
    pub(crate) fn done_calls(&self, cx: Context<'_>, handler: &Handler) -> Vec<ShortDigest> {
        let done = self.turns.done.as_ref().and_then(|done| Some((done.job, done.calls.get(&handler.name)?)));
        done.filter(|(done, _)| *done == job(cx)).map(|(_, calls)| calls.clone()).unwrap_or_default()
    }

    /// Whether `handler` sees the cluster as it was before this node's turn. One that may publish the cluster must
    /// see the node leave.
    pub(super) fn has_frozen_view(&self, known: &Known, handler: &Handler) -> bool {
        self.turns.is_view_frozen
            && handler.files.is_empty()
            && !handler.has_access(Access::Network)
            && known.settings.turns.is_rolling(handler)
    }

    pub(crate) fn on_turns(&mut self, cx: Context<'_>, scheduler: &mut Scheduler, news: TurnNews) {
        let now = cx.now.at;
        if news.job.is_some() && news.job != self.turns.job {
            rolling_handlers(cx.known).for_each(|handler| scheduler.ledger.hurry(now, &handler.name));
        }
        let before = std::mem::replace(&mut self.turns, news);
        if before.is_view_frozen && !self.turns.is_view_frozen {
            self.offer_changes(cx, scheduler);
        }
    }

    /// Decides whether a run of `handler` that starts now may use rolling actions.
    pub(crate) fn start_rolling(&mut self, cx: Context<'_>, handler: &Handler, out: &mut Outbox) -> bool {
        let Some(book) = self.books.get_mut(&handler.name) else { return false };
        book.runs.has_turn = book.runs.is_deferred && self.turns.job.is_some_and(|granted| granted == job(cx));
        if book.runs.has_turn {
            out.push(Effect::ActionStarted);
        }
        book.runs.has_turn
    }

    /// Repeats a run that has ended as `busy`, if the turn has come while it was in progress.
    pub(super) fn end_rolling(&self, scheduler: &mut Scheduler, now: Instant, handler: &HandlerName, end: &RunEnd) {
        if matches!(end, RunEnd::Stopped(StopReason::Busy, _)) && self.turns.job.is_some() {
            scheduler.ledger.hurry(now, handler);
        }
    }
}
