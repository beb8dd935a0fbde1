//! The passes over the feeds: which scopes each one looks at, and when it persists them.
//!
//! A change of the site needs a full pass. The end of a run or a peer's message concerns one scope.
//!
//! A full pass over many feeds is made in slices. If a new leader claimed two thousand feeds at once, it would be silent for
//! seconds, and the answers would overflow its socket. It would lose the lead, and so would the next leader.

use std::time::Duration;

use super::site::Site;
use super::{Feeds, Pass, Scope, Sources, handlers, is_shared, queue, tag};
use crate::boundary::Output;
use crate::cluster::known::Known;
use crate::dispatcher::facts::Context;
use crate::dispatcher::instances::apps;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::scope;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::vote::MAX_VOTERS;
use crate::types::time::Instant;

/// The number of feeds in one slice. With no more than that, each change gets a full pass, and is persisted at once.
const SLICE_SIZE: usize = 32;
/// The time between two slices, in which the node answers its peers and its operator.
const SLICE_PAUSE: Duration = Duration::from_millis(20);

/// How long changes that involve no event are collected for one write, such as the members that join while no handler cares.
///
/// A write costs time in proportion to the number of members. Nothing waits in a cluster in which all members vote.
fn batch_time(known: &Known) -> Duration {
    const PER_MEMBER: Duration = Duration::from_millis(25);
    PER_MEMBER * known.view.members().len().saturating_sub(MAX_VOTERS) as u32
}

impl Scope {
    /// Leads the feed, or offers its events to the runner. Returns whether time alone may bring more.
    fn advance(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler) -> bool {
        let Pass { cx: cx @ Context { known, facts, .. }, handler, key, .. } = *pass;
        // A component may turn out to be a notifier.
        let may_lead = known.is_ready() && facts.has_quorum && !scheduler.versions.is_loading(&handler.name);
        let runner = scheduler.runner(cx, key).filter(|_| may_lead);

        let mut is_timed = false;
        if runner == Some(&known.settings.name) {
            is_timed = self.lead(pass, site, scheduler);
        } else {
            self.lead = None;
            if let Some(runner) = runner.filter(|_| queue::queued(scheduler, key).next().is_some()) {
                self.offer(known, scheduler, key, runner);
                is_timed = true;
            }
        }
        self.feed.iter().for_each(|feed| queue::settle_letters(scheduler, key, feed));
        is_timed
    }
}

impl Feeds {
    /// Asks for a pass over the scope with this `tag`.
    pub(super) fn mark_changed(&mut self, known: &Known, tag: ShortDigest) {
        if self.scopes.len() <= SLICE_SIZE || known.is_leaving {
            self.is_due = true;
        } else {
            self.changed.insert(tag);
        }
    }

    /// Whether [`Self::advance`] is needed now.
    pub(crate) fn take_due(&mut self, known: &Known, scheduler: &Scheduler) -> bool {
        if !self.is_due || self.is_pausing(known) {
            return !self.changed.is_empty() || self.is_slice_due(known);
        }

        let has_work = handlers(known).next().is_some() || !self.scopes.is_empty() || !scheduler.is_idle();
        if known.is_joined() && has_work {
            return true;
        }

        self.has_joined |= known.is_joined();
        self.is_due = false;
        self.changed.clear();
        self.unvisited.clear();
        false
    }

    /// Whether the next full pass must wait. One that starts feeds never does, or a pass over one scope could start that
    /// feed empty, and report each healthy server as new.
    fn is_pausing(&self, known: &Known) -> bool {
        let is_busy = !self.unvisited.is_empty() || known.seen.at < self.paused_until;
        let starts_feeds = !self.has_had_majority || !self.added.is_empty();
        is_busy && !starts_feeds && !known.is_leaving
    }

    fn is_slice_due(&self, known: &Known) -> bool {
        !self.unvisited.is_empty() && self.paused_until <= known.seen.at
    }

    /// When the next slice is due, or a full pass that has had to wait.
    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        let is_waiting = !self.unvisited.is_empty() || self.is_due && self.is_pausing(known);
        is_waiting.then_some(self.paused_until)
    }

    /// Brings the feeds of this node up to date.
    pub(in crate::dispatcher) fn advance(&mut self, sources: Sources<'_>, scheduler: &mut Scheduler) {
        let known = sources.cx.known;
        if self.is_due && !self.is_pausing(known) {
            self.begin_full_pass(sources, scheduler);
            self.advance_slice(sources, scheduler);
        } else if self.is_slice_due(known) {
            self.advance_slice(sources, scheduler);
        }

        for tag in std::mem::take(&mut self.changed) {
            self.advance_scope(sources, scheduler, tag);
            // The next tick's full pass persists it.
            self.is_timed = true;
        }
    }

    /// Lists the scopes of this node's handlers, and starts the feeds that they lack.
    fn begin_full_pass(&mut self, sources: Sources<'_>, scheduler: &mut Scheduler) {
        let Context { known, facts, now } = sources.cx;
        let (added, has_joined) = (std::mem::take(&mut self.added), std::mem::replace(&mut self.has_joined, true));
        let has_majority = known.is_ready() && facts.has_quorum;
        // The state in which several servers found a cluster is no event.
        let is_founding = has_majority
            && !std::mem::replace(&mut self.has_had_majority, true)
            && known.remembered.is_empty()
            && known.view.members().len() > 1;

        self.is_due = false;
        self.is_timed = false;
        self.site.is_waiting = false;
        self.site.unconfirmed_since = None;
        self.unvisited.clear();
        scheduler.end_unused_queues(known, now.at);
        for scope in self.scopes.values_mut() {
            scope.forget_false_deaths(sources.cx);
            scope.key = None;
        }

        for handler in handlers(known) {
            let mode = known.mode(handler);
            let seen = apps(known).into_iter().filter(|app| !mode.has_single_scope() && handler.sees(app));
            for key in seen.map(Some).chain([None]).map(|app| scope::key(handler, app)) {
                let pass = sources.pass(handler, &key);
                let tag = tag(known, &key);
                let scope = self.scopes.entry(tag).or_insert_with(|| Scope::new(tag));
                scope.only_failures = mode.only_failures;
                if !has_joined && !is_shared(known, mode) {
                    scope.start_own(&pass, &mut self.site, scheduler);
                } else if is_founding && is_shared(known, mode) || added.contains(&handler.name) && known.is_ready() {
                    scope.start_from_view(&pass, &mut self.site, scheduler, !is_founding);
                } else if is_shared(known, mode) {
                    scope.inherit(&pass, &mut self.site, scheduler);
                }
                scope.key = Some(key);
                self.unvisited.push_back(tag);
            }
        }

        for unused in self.scopes.values_mut().filter(|scope| scope.key.is_none()) {
            unused.lead = None;
        }
    }

    /// Continues the full pass, and ends it after the last scope. A node that leaves has no time for pauses.
    fn advance_slice(&mut self, sources: Sources<'_>, scheduler: &mut Scheduler) {
        let Context { known, now, .. } = sources.cx;
        let size = if known.is_leaving { self.unvisited.len() } else { self.unvisited.len().min(SLICE_SIZE) };
        for tag in Vec::from_iter(self.unvisited.drain(..size)) {
            self.is_timed |= self.advance_scope(sources, scheduler, tag);
        }

        if self.unvisited.is_empty() {
            self.is_timed |= self.site.is_waiting;
            self.prune_and_persist(known, scheduler);
        }
        if self.scopes.len() > SLICE_SIZE {
            self.paused_until = now.at + SLICE_PAUSE;
        }
    }

    /// Returns whether time alone may bring more.
    fn advance_scope(&mut self, sources: Sources<'_>, scheduler: &mut Scheduler, tag: ShortDigest) -> bool {
        let known = sources.cx.known;
        let Some(scope) = self.scopes.get_mut(&tag) else { return false };
        let Some(key) = scope.key.clone() else { return false };
        // Its component may have turned out to be a notifier since the full pass began.
        let Some(handler) = known.handler(&key).filter(|it| known.mode(it).queues_events) else { return false };
        scope.advance(&sources.pass(handler, &key), &mut self.site, scheduler)
    }

    /// Drops the feeds that no node uses, and persists the others if they have changed.
    fn prune_and_persist(&mut self, known: &Known, scheduler: &mut Scheduler) {
        let mut is_dirty = false;
        self.scopes.retain(|_, scope| {
            let stays = scope.key.is_some() || scope.outlives_its_use(known);
            is_dirty |= std::mem::take(&mut scope.is_dirty) || !stays && scope.is_stored();
            stays
        });
        if is_dirty {
            self.dirty_since.get_or_insert(known.seen.at);
        }

        let Some(since) = self.dirty_since else { return };
        let may_batch = !known.is_leaving && !self.scopes.values().any(Scope::has_deaths_or_owed_events);
        if may_batch && self.is_batching && known.seen.at < since + batch_time(known) {
            self.is_timed = true;
            return;
        }

        self.dirty_since = None;
        self.is_batching = may_batch;
        let stored = self.scopes.values().filter_map(Scope::to_stored).collect();
        scheduler.out.output(Output::PersistFeeds(stored));
    }
}
