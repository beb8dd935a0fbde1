//! Handlers with rolling actions. A run without a turn ends as `busy` when it calls such an action, and its delivery waits
//! until this node has the turn. It then runs with a fresh snapshot, so an action never gets an outdated value.

use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::ScopeKey;
use crate::node::effect::{Effect, Rolling, TurnNews};
use crate::protocol::node_state::ShortDigest;
use crate::types::event::{RunEnd, StopReason};
use crate::types::name::HandlerName;
use crate::types::time::Instant;

fn rolling_handlers(known: &Known) -> impl Iterator<Item = &Handler> {
    known.settings.handlers.iter().filter(|handler| known.settings.turns.is_rolling(handler))
}

/// Identifies the values that the rolling handlers read.
fn job(known: &Known, facts: &Facts<'_>) -> ShortDigest {
    let values: std::collections::BTreeMap<_, _> =
        rolling_handlers(known).flat_map(|handler| Dispatcher::granted_values(facts, handler)).collect();
    ShortDigest::of_job(
        &values.iter().flat_map(|(key, it)| [key.as_str(), " ", &it.revision, "\n"]).collect::<String>(),
    )
}

impl Dispatcher {
    /// The state of this node's rolling handlers.
    pub(crate) fn rolling(&self, known: &Known, facts: &Facts<'_>) -> Rolling {
        let mut rolling =
            Rolling { job: job(known, facts), is_wanted: false, is_running: false, is_settled: true, failure: None };
        for handler in rolling_handlers(known) {
            let Some(runs) = self.books.get(&handler.name).map(|book| &book.runs) else { continue };
            let key = ScopeKey { handler: handler.name.clone(), app: None };
            let is_running = self.ledger.is_running(&key);
            let is_current =
                runs.started.as_ref().is_some_and(|run| run.values == Self::granted_values(facts, handler));
            let follows_values = self.scopes.is_own(&key) || known.mode(handler).is_per_node();
            // A run with other values may no longer need the turn, so the want lasts only while a delivery is pending.
            rolling.is_wanted |= runs.is_deferred && self.ledger.pending(&handler.name) > 0;
            rolling.is_running |= is_running && runs.has_turn;
            rolling.is_settled &= !is_running && (is_current || handler.values.is_empty() || !follows_values);
            let failed = runs.failed.as_ref().filter(|_| !runs.is_deferred);
            rolling.failure = rolling.failure.or_else(|| failed.map(|run| format!("{}: {}", handler.name, run.text)));
        }
        rolling
    }

    pub(crate) fn on_turns(&mut self, known: &Known, now: Instant, news: TurnNews) {
        if news.job.is_some() && news.job != self.turns.job {
            rolling_handlers(known).for_each(|handler| self.ledger.hurry(now, &handler.name));
        }
        self.turns = news;
        self.incidents.mark_changed();
    }

    /// Decides whether a run of `handler` that starts now may use rolling actions.
    pub(super) fn start_rolling(&mut self, known: &Known, facts: &Facts<'_>, handler: &Handler) -> bool {
        let Some(book) = self.books.get_mut(&handler.name) else { return false };
        book.runs.has_turn =
            book.runs.is_deferred && self.turns.job.is_some_and(|granted| granted == job(known, facts));
        if book.runs.has_turn {
            self.out.push(Effect::ActionStarted);
        }
        book.runs.has_turn
    }

    /// Repeats a run that has ended as `busy`, if the turn has come while it was in progress.
    pub(super) fn end_rolling(&mut self, now: Instant, handler: &HandlerName, end: &RunEnd) {
        if matches!(end, RunEnd::Stopped(StopReason::Busy, _)) && self.turns.job.is_some() {
            self.ledger.hurry(now, handler);
        }
    }
}
