//! Taking other handlers while the node runs.

use super::scope::Timer;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::ScopeKey;
use crate::types::time::Now;

impl Dispatcher {
    /// Follows a change of the handlers from `old`. Handlers are matched by name.
    pub(crate) fn replace_handlers(&mut self, known: &Known, facts: &Facts<'_>, now: Now, old: &[Handler]) {
        let handlers = &known.settings.handlers;
        self.scopes.retain(|key| has_place(known, key));
        for delivery in self.ledger.cancel(|key| !has_place(known, key)) {
            self.cancel(now, delivery);
        }
        self.ledger.retain_serial(|name| handlers.iter().any(|handler| handler.name == *name));
        self.books.retain(|name, _| handlers.iter().any(|handler| handler.name == *name));
        for handler in handlers {
            let before = old.iter().find(|before| before.name == handler.name);
            self.verify_if_refused(known, now.at, handler);
            // A new handler's scopes are taken over like any scope that comes to this node.
            if before.is_none_or(|before| before.reconcile_every != handler.reconcile_every) {
                self.schedule_reconcile(now.at, handler);
            }
            if before.is_some_and(|before| before != handler) {
                self.ledger.reset(now.at, &handler.name);
                if let Some(book) = self.books.get_mut(&handler.name) {
                    (book.watch, book.runs) = Default::default();
                }
                // `changes` queues the run of a single scope.
                if !known.mode(handler).has_single_scope() {
                    self.reconcile(known, facts, now, &handler.name);
                }
            }
        }
        // The cause of failed runs may be fixed.
        for (_, scope) in self.scopes.iter_mut() {
            scope.set(Timer::Cooldown, None);
            scope.retries_after_all_failed = 0;
        }
        self.watch_tokens(known);
        self.incidents.resume();
    }
}

/// Whether the config has a handler for deliveries of this scope.
pub(super) fn has_place(known: &Known, key: &ScopeKey) -> bool {
    known.handler(key).is_some_and(|handler| {
        key.app.as_ref().is_none_or(|app| handler.sees(app) && !known.mode(handler).has_single_scope())
    })
}
