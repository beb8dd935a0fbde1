//! The results of this node's handlers for the current value of a key, for `picored set --wait`.

use super::{Ended, SingleScopes};
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::scheduler::Scheduler;
use crate::types::delivery::ScopeKey;
use crate::types::name::ValueKey;
use crate::types::value_status::{ResultState, ValueResult};

impl SingleScopes {
    /// The worst result among the handlers that may read `key`.
    pub(crate) fn value_result(&self, cx: Context<'_>, scheduler: &Scheduler, key: &ValueKey) -> ValueResult {
        let readers = cx.known.settings.handlers.iter().filter(|handler| handler.values.contains(key));
        let results = readers.map(|handler| {
            let (state, text) = self.handler_result(cx, scheduler, handler, key);
            let separator = if text.is_empty() { "" } else { ": " };
            ValueResult::new(state, &format!("{}{separator}{text}", handler.name))
        });
        let none = || ValueResult::new(ResultState::NoHandler, "it has no handler for this key");
        results.max_by_key(|result| result.state).unwrap_or_else(none)
    }

    fn handler_result<'a>(
        &'a self,
        cx: Context<'_>,
        scheduler: &Scheduler,
        handler: &Handler,
        key: &ValueKey,
    ) -> (ResultState, &'a str) {
        let Context { known, facts, .. } = cx;
        let value = facts.values.value(key);
        let has_read = |run: &&Ended| run.values.get(key) == value.as_ref();
        let runs = self.books.get(&handler.name).map(|book| &book.runs);
        let scope = ScopeKey { handler: handler.name.clone(), app: None };
        let is_running = scheduler.ledger.is_running(&scope);
        // An unset key has no revision, so a run from before it was set looks the same. Only the latest run counts then.
        let counts = value.is_some() || !is_running && runs.is_some_and(|runs| runs.failed.is_none());
        let done = runs.and_then(|runs| runs.done.as_ref()).filter(has_read).filter(|_| counts);
        // A rolling action is done only when its turn has ended.
        let is_deferred = runs.is_some_and(|runs| runs.is_deferred);
        let failed = runs.and_then(|runs| runs.failed.as_ref()).filter(has_read);
        let turn = self.turns.result.as_ref().filter(|_| known.settings.turns.is_rolling(handler));
        if let Some(turn) = turn.filter(|_| is_deferred || done.is_some() || failed.is_some()) {
            return (turn.state, &turn.text);
        }
        if let Some(run) = done {
            return (ResultState::Done, &run.text);
        }
        if let Some(run) = failed {
            return (ResultState::Failed, &run.text);
        }
        if is_running {
            return (ResultState::Pending, "still running");
        }
        match scheduler.runner(cx, &scope) {
            Some(runner) if *runner != known.settings.name => (ResultState::NoHandler, "runs on another server"),
            _ if !facts.has_quorum => (ResultState::Pending, "waits for a majority of the servers"),
            _ => (ResultState::Pending, "has not started yet"),
        }
    }
}
