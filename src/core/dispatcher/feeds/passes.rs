//! The passes over the feeds: which scopes each one looks at, and when it persists them.
//!
//! A change of the site needs a full pass. The end of a run or a peer's message concerns one scope.

use std::collections::BTreeSet;
use std::time::Duration;

use super::site::Site;
use super::{Describe, Feeds, Pass, Scope, handlers, is_shared, queue, tag};
use crate::boundary::Output;
use crate::cluster::known::Known;
use crate::dispatcher::facts::{Context, Quorum};
use crate::dispatcher::instances::apps;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::scope;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::vote::MAX_VOTERS;
use crate::types::time::Instant;

/// With up to this many feeds a full pass is cheap, so each change gets one, and is persisted at once. With thousands, a pass
/// and a write for each delivery would keep the node from answering its peers, which would take it for dead.
const MAX_EAGER_FEEDS: usize = 32;

/// How long changes that involve no event are collected for one write, such as the members that join while no handler cares.
///
/// A write costs time in proportion to the number of members. Nothing waits in a cluster in which all members vote.
fn batch_time(known: &Known) -> Duration {
    const PER_MEMBER: Duration = Duration::from_millis(25);
    PER_MEMBER * known.view.members().len().saturating_sub(MAX_VOTERS) as u32
}

/// After a full pass, changes of the site are collected for this long. If sixty applications fail at once, a pass for each of
/// them would silence the node for many seconds. A change after a quiet time is not delayed.
fn pause_after_pass(feeds: usize) -> Duration {
    const PER_FEED: Duration = Duration::from_micros(250);
    PER_FEED * feeds.saturating_sub(MAX_EAGER_FEEDS) as u32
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
        if self.scopes.len() <= MAX_EAGER_FEEDS || known.is_leaving {
            self.is_due = true;
        } else {
            self.changed.insert(tag);
        }
    }

    /// Whether the next full pass must wait. One that starts feeds never does, or a pass over one scope could start that
    /// feed empty, and report each healthy server as new.
    pub(super) fn is_pausing(&self, known: &Known) -> bool {
        let starts_feeds = !self.has_had_majority || !self.added.is_empty();
        known.seen.at < self.paused_until && !starts_feeds && !known.is_leaving
    }

    /// When a full pass that has had to wait can begin.
    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        (self.is_due && self.is_pausing(known)).then_some(self.paused_until)
    }

    /// Brings the feeds of this node up to date.
    pub(in crate::dispatcher) fn advance(
        &mut self,
        cx: Context<'_>,
        quorum: &Quorum<'_>,
        is_probing: bool,
        scheduler: &mut Scheduler,
        describe: Describe<'_>,
    ) {
        let Context { known, facts, now } = cx;
        if !self.changed.is_empty() {
            for tag in std::mem::take(&mut self.changed) {
                let Some(scope) = self.scopes.get_mut(&tag) else { continue };
                let Some(key) = scope.key.clone() else { continue };
                let Some(handler) = known.handler(&key) else { continue };
                let pass = Pass { cx, quorum, is_probing, describe, handler, mode: known.mode(handler), key: &key };
                scope.advance(&pass, &mut self.site, scheduler);
            }
            // The next tick's full pass persists them.
            self.is_timed = true;
            return;
        }

        let (added, has_joined) = (std::mem::take(&mut self.added), std::mem::replace(&mut self.has_joined, true));
        let has_majority = known.is_ready() && facts.has_quorum;
        // The state in which several servers found a cluster is no event.
        let is_founding = has_majority
            && !std::mem::replace(&mut self.has_had_majority, true)
            && known.remembered.is_empty()
            && known.view.members().len() > 1;
        self.is_timed = false;
        self.site.is_waiting = false;
        self.site.unconfirmed_since = None;
        scheduler.end_unused_queues(known, now.at);
        self.scopes.values_mut().for_each(|scope| scope.forget_false_deaths(cx));
        let mut used = BTreeSet::new();
        for handler in handlers(known) {
            let mode = known.mode(handler);
            let seen = apps(known).into_iter().filter(|app| !mode.has_single_scope() && handler.sees(app));
            for key in seen.map(Some).chain([None]).map(|app| scope::key(handler, app)) {
                let pass = Pass { cx, quorum, is_probing, describe, handler, mode, key: &key };
                let tag = tag(known, &key);
                let scope = self.scopes.entry(tag).or_insert_with(|| Scope::new(tag));
                scope.only_failures = mode.only_failures;
                scope.key = Some(key.clone());
                used.insert(tag);
                if !has_joined && !is_shared(known, mode) {
                    scope.start_own(&pass, &mut self.site, scheduler);
                } else if is_founding && is_shared(known, mode) || added.contains(&handler.name) && known.is_ready() {
                    scope.start_from_view(&pass, &mut self.site, scheduler, !is_founding);
                } else if is_shared(known, mode) {
                    scope.inherit(&pass, &mut self.site, scheduler);
                }
                self.is_timed |= scope.advance(&pass, &mut self.site, scheduler);
            }
        }
        self.is_timed |= self.site.is_waiting;
        self.prune_and_persist(known, &used, scheduler);
        self.paused_until = now.at + pause_after_pass(self.scopes.len());
    }

    /// Drops the feeds that no node uses, and persists the others if they have changed.
    fn prune_and_persist(&mut self, known: &Known, used: &BTreeSet<ShortDigest>, scheduler: &mut Scheduler) {
        let mut is_dirty = false;
        self.scopes.retain(|tag, scope| {
            scope.lead.take_if(|_| !used.contains(tag));
            scope.key.take_if(|_| !used.contains(tag));
            let stays = used.contains(tag) || scope.outlives_its_use(known);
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
