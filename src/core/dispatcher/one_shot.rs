//! Events that no later run makes up for, on their way to the node that delivers them.
//!
//! Each node remembers such an event, because that node may die. It forgets the event when it hears of its outcome (`queues`).
//! Not all nodes see the same events, so it also forgets one that nobody claims to owe: the leader tells the others for how
//! long the oldest event has waited that it has not passed on.
//!
//! A node that has restarted since an event never sees it. If that node leads, another one delivers the event. If a third
//! one is elected meanwhile, both may do so.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::queues::event_hash;
use super::replace::has_place;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{Delivery, MAX_QUEUED, Pending, ScopeKey};
use crate::dispatcher::mode::Mode;
use crate::protocol::node_state::RENEWALS;
use crate::types::event::{Event, EventKind, Origin, Outcome};
use crate::types::name::{HandlerName, NodeName};
use crate::types::time::{Instant, Now};

/// Two nodes may see the same event this long apart.
const KNOWN_BY_ALL: Duration = Duration::from_secs(1);
/// At most this many events wait for a handler with a single scope.
const MAX_UNDELIVERED: usize = 64;

/// The generation of each member, sorted by name.
type Generations = Arc<[(NodeName, u64)]>;

/// An event that this node or another one has yet to deliver.
#[derive(Clone, Debug)]
pub(super) struct Undelivered {
    since: Instant,
    pub(super) key: ScopeKey,
    event: Event,
    /// The generations at the time of the event.
    generations: Generations,
    /// Whether this node has been without a leader since. Then it may have been cut off, and the event may be false.
    is_doubtful: bool,
    /// Its name in reports.
    pub(super) hash: u64,
    /// When another node last said that it owes the event.
    claimed_at: Option<Instant>,
    /// Whether this node has it from another one's queue.
    is_copy: bool,
    /// Whether it ends an absence that this node has reported. The runner may not see that end if it is the member that
    /// was absent, or if there was no majority then.
    ends_own_report: bool,
}

impl Undelivered {
    /// Records a report about the event's scope. Nodes may differ in the id of an event, so its time counts too.
    pub(super) fn record_claim(&mut self, now: Instant, owed_for: Duration, owed: &[u64]) {
        if owed.contains(&self.hash)
            || !self.is_doubtful && now.since(self.since) <= owed_for.saturating_add(KNOWN_BY_ALL)
        {
            (self.claimed_at, self.is_doubtful) = (Some(now), false);
        }
    }

    /// Whether `node` is another process than at the time of the event.
    fn has_restarted(&self, known: &Known, node: &NodeName) -> bool {
        let then = self.generations.binary_search_by(|(name, _)| name.cmp(node)).ok().map(|at| self.generations[at].1);
        let now = known.view.members().get(node).map(|member| member.generation);
        then.zip(now).is_some_and(|(then, now)| now.saturating_sub(then) > RENEWALS)
    }
}

impl Dispatcher {
    /// Keeps an event until some node has delivered it.
    pub(super) fn keep_undelivered(&mut self, known: &Known, since: Instant, key: ScopeKey, event: Event) {
        let hash = event_hash(&key, &event);
        let ends_own_report = self.queues.take_absence(&key, &event);
        if self.queues.is_just_done(since, hash) {
            return;
        }
        // A member does not see its own return, so the node that reports its death reports that too.
        let is_its_death =
            |it: &&Undelivered| it.event.kind == EventKind::MemberDown && it.event.member == event.member;
        let death = self.undelivered.iter().find(is_its_death).filter(|_| event.kind == EventKind::MemberUp);
        let generations = death.map_or_else(|| self.generations(known), |death| death.generations.clone());
        self.undelivered.push_front(Undelivered {
            since,
            key,
            event,
            generations,
            is_doubtful: false,
            hash,
            claimed_at: None,
            is_copy: false,
            ends_own_report,
        });
    }

    /// Keeps an event that another node has owed `since` before this one joined. Copies may arrive in any order.
    pub(super) fn keep_copy(&mut self, known: &Known, now: Instant, since: Instant, key: ScopeKey, event: Event) {
        let (hash, generations) = (event_hash(&key, &event), self.generations(known));
        let place = self.undelivered.iter().position(|it| it.is_copy && it.event.time <= event.time);
        let copy = Undelivered {
            since,
            key,
            event,
            generations,
            is_doubtful: false,
            hash,
            claimed_at: Some(now),
            is_copy: true,
            ends_own_report: false,
        };
        self.undelivered.insert(place.unwrap_or(self.undelivered.len()), copy);
    }

    /// The members' current generations. The events of a burst share one list.
    fn generations(&self, known: &Known) -> Generations {
        let members = known.view.members().iter();
        let current: Generations = members.map(|(name, member)| (name.clone(), member.generation)).collect();
        let shared = self.undelivered.front().map(|newest| &newest.generations).filter(|it| **it == current);
        shared.cloned().unwrap_or(current)
    }

    /// The node that delivers the event: the scope's runner, or another node if that cannot have seen the event.
    fn deliverer<'a>(&self, known: &'a Known, facts: &Facts<'_>, it: &Undelivered) -> Option<&'a NodeName> {
        // A doubtful event is true at least if it is about this node, or its subject has restarted.
        let is_certain = !it.is_doubtful
            || it
                .event
                .member
                .as_ref()
                .is_some_and(|node| *node == known.settings.name || it.has_restarted(known, node));
        let has_seen = |node: &NodeName| *node == known.settings.name || !(is_certain && it.has_restarted(known, node));
        let runner = self.runner(known, facts, &it.key)?;
        if it.ends_own_report && (it.is_doubtful || it.event.member.as_ref() == Some(runner)) {
            return Some(&known.settings.name);
        }
        if has_seen(runner) { Some(runner) } else { self.runner_among(known, facts, &it.key, has_seen) }
    }

    /// How long other nodes remember an event that hangs on one node: by then they know whether that node is dead.
    pub(super) fn remembered_for(known: &Known) -> Duration {
        known.membership.shortest_suspicion() * 3
    }

    /// How long the oldest event has waited that this node has not delivered, or seen another node accept. Runs that fail
    /// for longer do not count.
    pub(crate) fn owed_for(&self, known: &Known, facts: &Facts<'_>, now: Instant) -> Duration {
        let is_shared = |key: &ScopeKey| known.scope_mode(key).is_some_and(Mode::shares_single_events);
        let is_recent = |since: Instant| now.since(since) < Self::remembered_for(known);
        let in_line = self.ledger.all_pending().map(|pending| match pending {
            Pending::Running(it) | Pending::Waiting(it, _) => (it.queued_at.unwrap_or(it.since), &it.key),
        });
        let in_line = in_line.filter(|(since, key)| is_recent(*since) && is_shared(key)).map(|(since, _)| since);
        let mut shared = self.undelivered.iter().rev().filter(|it| it.claimed_at.is_none() && is_shared(&it.key));
        let oldest = shared.find(|it| {
            self.deliverer(known, facts, it) == Some(&known.settings.name) || !it.is_doubtful && is_recent(it.since)
        });
        in_line.chain(oldest.map(|it| it.since)).min().map(|since| now.since(since)).unwrap_or_default()
    }

    /// A leader without a majority queues the deaths that it sees. If a node that has run all along leads afterwards, this
    /// one was only cut off, and those deaths and their ends are withdrawn.
    fn withdraw_false_absences(&mut self, known: &Known, facts: &Facts<'_>, now: Instant) {
        let Some(leader) = facts.leader.filter(|it| facts.has_quorum || **it != known.settings.name) else { return };
        let mut deaths = std::mem::take(&mut self.queues.unconfirmed);
        deaths.retain(|death| *leader != known.settings.name && !death.has_restarted(known, leader));
        for Undelivered { since, key, event, .. } in deaths {
            self.queues.forget_absence(&key, &event);
            let ends = self.undelivered.iter_mut().filter(|it| it.key == key && it.event.member == event.member);
            ends.for_each(|it| it.ends_own_report = false);
            let is_false = |it: &Delivery| {
                let is_presence = matches!(it.event.origin, Origin::Death | Origin::Arrival);
                it.event.member == event.member && it.queued_at >= Some(since) && is_presence
            };
            for delivery in self.ledger.remove_queued(now, &key, is_false) {
                self.end(delivery, Outcome::Cancelled, None, Duration::ZERO);
            }
        }
    }

    /// Passes the events that this node has to deliver to its ledger, and forgets those that no node owes.
    pub(crate) fn deliver_one_shot_events(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        self.withdraw_false_absences(known, facts, now.at);
        let told_until = facts.told_until.map(|until| until.before(KNOWN_BY_ALL));
        let is_old = |since: Instant| now.at.since(since) >= Self::remembered_for(known);
        let mut counts: BTreeMap<HandlerName, usize> = BTreeMap::new();
        self.undelivered.iter().for_each(|it| *counts.entry(it.key.handler.clone()).or_default() += 1);
        let mut left = VecDeque::new();
        while let Some(mut it) = self.undelivered.pop_back() {
            // A reload or another component may have changed how the handler gets its events.
            let mode = known.scope_mode(&it.key).filter(|mode| mode.shares_single_events() || !mode.follows_state());
            let Some(mode) = mode.filter(|_| has_place(known, &it.key)) else { continue };
            let Some(count) = counts.get_mut(&it.key.handler) else { continue };
            let has_room = *count <= if mode.queues_events { MAX_QUEUED } else { MAX_UNDELIVERED };
            it.is_doubtful |= !facts.has_quorum && it.claimed_at.is_none();
            let deliverer = self.deliverer(known, facts, &it);
            let is_own = deliverer == Some(&known.settings.name);
            if !facts.has_quorum || deliverer.is_none() {
                it.claimed_at = it.claimed_at.and(Some(now.at));
            }
            let is_told = match told_until {
                _ if is_own || it.claimed_at.is_some_and(|at| !is_old(at)) => false,
                // No node can run the handler now.
                _ if deliverer.is_none() && mode.queues_events && !it.is_doubtful => false,
                _ if deliverer != facts.leader => is_old(it.since),
                told_until => told_until.is_some_and(|until| it.since <= until),
            };
            if is_own && mode.queues_events {
                if !facts.has_quorum && mode.has_one_runner() && it.is_doubtful && it.event.origin == Origin::Death {
                    self.queues.unconfirmed.truncate(MAX_QUEUED - 1);
                    self.queues.unconfirmed.push(it.clone());
                }
                self.append(known, now, it.since, it.key, it.event);
            } else if is_own && (!has_room || self.ledger.waiting(&it.key).is_none()) {
                // Without room, the event replaces the one that waits, and people are told.
                self.enqueue(known, now, it.key.clone(), it.event);
                self.persist_waiting(now, &it.key);
            } else if has_room && !is_told {
                left.push_front(it);
                continue;
            }
            *count -= 1;
        }
        self.undelivered = left;
        self.update_queues(known, now);
    }
}
