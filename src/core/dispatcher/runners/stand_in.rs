//! Nodes whose runs fail: another node runs their scopes.
//!
//! A node may be alive and still unable to run a scope: its way to the provider is blocked, its address is not allowed,
//! or its handler does not load. It says so in its node state, and another node runs the scope for a while. All nodes that
//! see the same states choose the same stand-in.
//!
//! If many nodes fail, the fault lies elsewhere, and the leader goes on trying. Soon the others may try again too, as the
//! leader may also have a fault of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Runners;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::cluster::mode::Mode;
use crate::dispatcher::candidates::has_failed_everywhere;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{RunEnd, StopReason};
use crate::types::name::HandlerName;
use crate::types::time::Instant;

/// How long a node does not run a scope after its run failed, unless no other node is left.
const FAILURE_COOLDOWN: Duration = Duration::from_secs(300);
/// A queue has no regular run that could show a recovery. So its cooldown, which is also a warning, lasts only as long as it has
/// been failing, but at least this long.
const MIN_QUEUE_COOLDOWN: Duration = Duration::from_secs(60);
/// How long it waits instead once all nodes have failed. This doubles each time until a run succeeds.
const RETRY_AFTER_ALL_FAILED: Duration = Duration::from_secs(4);
/// The longest such wait.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// A queue of events moves to another node after this many failed tries.
pub(crate) const QUEUE_MOVES_AFTER: u32 = 3;

/// The failed runs of this node in one scope.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The first of them.
    since: Instant,
    /// Until when it leaves the scope to others.
    cooldown: Option<Instant>,
    /// How often all nodes had failed since a run last succeeded.
    retries_after_all_failed: u32,
}

impl Runners {
    /// Records from the end of a run whether this node can run its scope.
    pub(crate) fn record_end(
        &mut self,
        known: &Known,
        now: Instant,
        delivery: &Delivery,
        end: &RunEnd,
        out: &mut Outbox,
    ) {
        let key = &delivery.key;
        let is_queue = known.scope_mode(key).is_some_and(|mode| mode.queues_events);
        let keeps_queue = is_queue && delivery.attempt < QUEUE_MOVES_AFTER;
        let has_failed = match end {
            RunEnd::Done { .. } => false,
            // This says nothing about the node: the run was to stop, or the provider said when to retry.
            RunEnd::Stopped(StopReason::Fenced | StopReason::Busy, _) | RunEnd::RetryAfter(..) => return,
            RunEnd::Retry(_) | RunEnd::Stopped(..) if keeps_queue => return,
            RunEnd::Retry(_) | RunEnd::Permanent(_) | RunEnd::Stopped(..) => true,
        };
        let had_cooldown = self.has_cooldown(key);
        if !has_failed {
            self.failures.remove(key);
        } else if known.scope_mode(key).is_some_and(Mode::has_stand_in) {
            let failures = self.failures.entry(key.clone()).or_insert(Failures { since: now, ..Failures::default() });
            let shortest = if is_queue { MIN_QUEUE_COOLDOWN } else { FAILURE_COOLDOWN };
            failures.cooldown = Some(now + now.since(failures.since).clamp(shortest, FAILURE_COOLDOWN));
        }
        if had_cooldown != self.has_cooldown(key) {
            out.push(Effect::Announce);
        }
    }

    /// Whether this node leaves a scope to others.
    pub(crate) fn has_cooldown(&self, key: &ScopeKey) -> bool {
        self.failures.get(key).is_some_and(|it| it.cooldown.is_some())
    }

    /// When the next cooldown ends.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.failures.values().filter_map(|it| it.cooldown).min()
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) {
        self.end_cooldowns(out, |_, until| until <= now);
    }

    /// Lets this node run `handler` again, because it has another version or may be online again.
    pub(crate) fn end_cooldown(&mut self, handler: &HandlerName, out: &mut Outbox) {
        self.end_cooldowns(out, |key, _| key.handler == *handler);
    }

    fn end_cooldowns(&mut self, out: &mut Outbox, is_over: impl Fn(&ScopeKey, Instant) -> bool) {
        let ended = self.failures.iter_mut().filter_map(|(key, it)| it.cooldown.take_if(|until| is_over(key, *until)));
        if ended.count() > 0 {
            out.push(Effect::Announce);
        }
    }

    /// Lets this node try again soon in scopes where all nodes have failed.
    pub(crate) fn retry_after_all_failed(&mut self, known: &Known, now: Instant) {
        for (key, scope) in &mut self.failures {
            let Some(until) = scope.cooldown else { continue };
            let soon =
                now + MAX_RETRY_DELAY.min(RETRY_AFTER_ALL_FAILED * (1 << scope.retries_after_all_failed.min(16)));
            if until > soon && has_failed_everywhere(known, key) {
                scope.retries_after_all_failed += 1;
                scope.cooldown = Some(soon);
            }
        }
    }

    /// The failed scopes for this node's state. A node that fails in more than one scope of a
    /// handler is taken to fail in all.
    pub(crate) fn failing_tags(&self) -> Vec<ShortDigest> {
        let mut scopes: BTreeMap<&HandlerName, Vec<&ScopeKey>> = BTreeMap::new();
        for key in self.failures.keys().filter(|key| self.has_cooldown(key)) {
            scopes.entry(&key.handler).or_default().push(key);
        }
        let tags = scopes.into_iter().map(|(handler, keys)| match keys[..] {
            [key] => ShortDigest::of_scope(handler, key.scope()),
            _ => ShortDigest::of_name(handler),
        });
        tags.collect()
    }

    /// Another node's run has succeeded, so the provider works again.
    pub(crate) fn record_written(&mut self, (handler, app): &Scope) {
        let is_it = |key: &ScopeKey| key.app.as_ref() == Some(app) && ShortDigest::of_name(&key.handler) == *handler;
        self.failures
            .iter_mut()
            .filter(|(key, _)| is_it(key))
            .for_each(|(_, scope)| scope.retries_after_all_failed = 0);
    }
}
