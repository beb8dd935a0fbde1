//! What this node knows about each scope besides its queue, with all of the scope's deadlines in one table.

use std::collections::BTreeMap;

use super::recheck::Recheck;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::ScopeKey;
use crate::node::effect::Effect;
use crate::types::time::{Instant, Now};

/// The deadlines of a scope.
#[derive(Clone, Copy, Debug)]
pub(super) enum Timer {
    /// Requests of an earlier run or runner can no longer take effect, so the scope is reconciled.
    LateWrites,
    /// A DNS record that a run has changed is read again.
    Recheck,
    /// This node stops leaving the scope to others after a failed run.
    Cooldown,
}

impl Timer {
    const ALL: [Self; 3] = [Self::LateWrites, Self::Recheck, Self::Cooldown];
}

#[derive(Debug, Default)]
pub(super) struct ScopeState {
    /// Whether this node runs the scope.
    pub(super) is_own: bool,
    /// When the last run ended, if it failed.
    pub(super) failed_at: Option<Instant>,
    /// How often all nodes had failed since a run last succeeded.
    pub(super) retries_after_all_failed: u32,
    /// Set if the DNS record was changed lately.
    pub(super) recheck: Option<Recheck>,
    timers: [Option<Instant>; Timer::ALL.len()],
}

impl ScopeState {
    pub(super) const fn deadline(&self, timer: Timer) -> Option<Instant> {
        self.timers[timer as usize]
    }

    /// Sets or stops a timer, and returns whether it was running.
    pub(super) const fn set(&mut self, timer: Timer, deadline: Option<Instant>) -> bool {
        std::mem::replace(&mut self.timers[timer as usize], deadline).is_some()
    }

    fn is_empty(&self) -> bool {
        !self.is_own && self.failed_at.is_none() && self.timers.iter().all(Option::is_none)
    }
}

#[derive(Debug, Default)]
pub(super) struct Scopes(BTreeMap<ScopeKey, ScopeState>);

impl Scopes {
    pub(super) fn get(&self, key: &ScopeKey) -> Option<&ScopeState> {
        self.0.get(key)
    }

    pub(super) fn entry(&mut self, key: &ScopeKey) -> &mut ScopeState {
        self.0.entry(key.clone()).or_default()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ScopeKey, &mut ScopeState)> {
        self.0.iter_mut()
    }

    pub(super) fn retain(&mut self, has_place: impl Fn(&ScopeKey) -> bool) {
        self.0.retain(|key, _| has_place(key));
    }

    /// Drops the entries that hold nothing, such as those of applications that are gone.
    pub(super) fn prune(&mut self) {
        self.0.retain(|_, scope| !scope.is_empty());
    }

    pub(super) fn is_own(&self, key: &ScopeKey) -> bool {
        self.get(key).is_some_and(|scope| scope.is_own)
    }

    /// The scopes that this node runs.
    pub(super) fn own(&self) -> impl Iterator<Item = &ScopeKey> {
        self.0.iter().filter(|(_, scope)| scope.is_own).map(|(key, _)| key)
    }

    /// The scopes in which `timer` runs.
    pub(super) fn with_timer(&self, timer: Timer) -> impl Iterator<Item = &ScopeKey> {
        self.0.iter().filter(move |(_, scope)| scope.deadline(timer).is_some()).map(|(key, _)| key)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().flat_map(|scope| scope.timers).flatten().min()
    }

    /// Stops a timer that has expired, and returns it.
    fn pop_expired(&mut self, now: Instant) -> Option<(ScopeKey, Timer)> {
        self.0.iter_mut().find_map(|(key, scope)| {
            let timer = Timer::ALL.into_iter().find(|timer| scope.deadline(*timer).is_some_and(|at| at <= now))?;
            scope.set(timer, None);
            Some((key.clone(), timer))
        })
    }
}

impl Dispatcher {
    /// Acts on the deadlines that have passed.
    pub(crate) fn handle_timeout(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        self.reconcile_due(known, facts, now);
        self.ask_proxies(known, now.at);
        while let Some((key, timer)) = self.scopes.pop_expired(now.at) {
            match timer {
                Timer::LateWrites if self.scopes.is_own(&key) => self.reconcile_scope(known, facts, now, &key),
                Timer::LateWrites => {}
                Timer::Recheck => self.on_recheck(known, facts, now, &key),
                Timer::Cooldown => self.out.push(Effect::Announce),
            }
        }
    }

    /// The next deadline of a scope, regular `reconcile` or request to proxies.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.books
            .values()
            .map(|book| book.reconcile_at)
            .chain(self.scopes.poll_timeout())
            .chain(self.next_inquiry())
            .min()
    }
}
