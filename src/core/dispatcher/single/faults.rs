//! Whether this node's files and actions work. The answer travels in its node state, so every node can report it.

use std::time::Duration;

use super::SingleScopes;
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::runners::Runners;
use crate::protocol::node_state::LocalHealth;
use crate::types::delivery::ScopeKey;
use crate::types::event::RunEnd;
use crate::types::text::list;
use crate::types::time::Instant;

/// A fault is announced after this time. Before, a retry may still make up for it.
const LASTING_FAULT: Duration = Duration::from_secs(5);
/// The text of a fault names this many handlers.
const MAX_NAMES: usize = 3;

/// Runs in a row that failed, or succeeded with a warning.
#[derive(Debug)]
pub(super) struct Fault {
    since: Instant,
    health: LocalHealth,
    reason: String,
}

impl Fault {
    /// The fault after a run that has ended with `end`.
    pub(super) fn after(before: Option<Self>, now: Instant, end: &RunEnd) -> Option<Self> {
        let (health, reason) = match end {
            RunEnd::Done { .. } => (LocalHealth::Warning, end.attribute("warning")?),
            _ => (LocalHealth::Failing, end.text()),
        };
        Some(Self { since: before.map_or(now, |before| before.since), health, reason: reason.to_owned() })
    }
}

/// The handlers with files or actions that this node runs, or has left to others because they failed here.
fn local_handlers<'a>(known: &'a Known, runners: &'a Runners) -> impl Iterator<Item = &'a Handler> {
    known.settings.handlers.iter().filter(|handler| {
        let mode = known.mode(handler);
        let key = || ScopeKey { handler: handler.name.clone(), app: None };
        let is_own = || runners.is_own(&key()) || runners.has_cooldown(&key());
        mode.changes_machine && (mode.is_per_node() || is_own())
    })
}

impl SingleScopes {
    fn lasting_fault(&self, known: &Known, handler: &Handler) -> Option<&Fault> {
        // A failed turn is an incident of its own.
        let is_in_turn =
            known.settings.turns.is_rolling(handler) && self.turns.holders.contains_key(&known.settings.name);
        let fault = self.books.get(&handler.name)?.runs.fault.as_ref();
        fault.filter(|fault| !is_in_turn && known.seen.at.since(fault.since) >= LASTING_FAULT)
    }

    /// The worst state among this node's files and actions.
    pub(crate) fn local_health(&self, known: &Known, runners: &Runners) -> LocalHealth {
        let health = |handler: &Handler| match self.lasting_fault(known, handler) {
            Some(fault) => fault.health,
            None if !known.mode(handler).reconciles => LocalHealth::Working,
            None if self.books.get(&handler.name).is_some_and(|book| book.runs.has_worked) => LocalHealth::Working,
            None => LocalHealth::Unproven,
        };
        local_handlers(known, runners).map(health).max().unwrap_or_default()
    }

    /// The handlers with the worst fault, and the reason of the first one.
    pub(crate) fn fault_text(&self, known: &Known, runners: &Runners) -> Option<String> {
        let faults =
            || local_handlers(known, runners).filter_map(|it| Some((&it.name, self.lasting_fault(known, it)?)));
        let worst = faults().map(|(_, fault)| fault.health).max()?;
        let (names, faults): (Vec<_>, Vec<_>) =
            faults().filter(|(_, fault)| fault.health == worst).map(|(name, fault)| (name.as_str(), fault)).unzip();
        Some(format!("{}: {}", list(&names, MAX_NAMES), faults.first()?.reason))
    }
}
