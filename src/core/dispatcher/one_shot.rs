//! Events for handlers that subscribe to single events only, such as notices to people. No later run makes up for a lost
//! one. So each node keeps an event until the leader says that it has delivered everything up to that time: it tells the
//! others for how long the oldest event has waited that it still owes.
//!
//! A node that has restarted since an event never sees it. If that node leads, another one delivers the event. If a third
//! one is elected meanwhile, both may do so.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{Pending, ScopeKey};
use crate::dispatcher::mode::Mode;
use crate::protocol::node_state::RENEWALS;
use crate::types::event::{Event, EventKind};
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// Two nodes may see the same event this long apart.
const KNOWN_BY_ALL: Duration = Duration::from_secs(1);
/// At most this many events wait to be delivered one after the other.
const MAX_UNDELIVERED: usize = 64;

/// The generation of each member, sorted by name.
type Generations = Arc<[(NodeName, u64)]>;

/// An event that this node or another one has yet to deliver.
#[derive(Debug)]
pub(super) struct Undelivered {
    since: Instant,
    pub(super) key: ScopeKey,
    event: Event,
    /// The generations at the time of the event.
    generations: Generations,
    /// Whether this node has been without a leader since. Then it may have been cut off, and the event may be false.
    is_doubtful: bool,
}

impl Undelivered {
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
        // A member does not see its own return, so the node that reports its death reports that too.
        let is_its_death =
            |it: &&Undelivered| it.event.kind == EventKind::MemberDown && it.event.member == event.member;
        let death = self.undelivered.iter().find(is_its_death).filter(|_| event.kind == EventKind::MemberUp);
        let generations = death.map_or_else(|| self.generations(known), |death| death.generations.clone());
        self.undelivered.push_front(Undelivered { since, key, event, generations, is_doubtful: false });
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
        // A doubtful event is true at least if its own subject has restarted.
        let is_certain = |node: &NodeName| !it.is_doubtful || it.event.member.as_ref() == Some(node);
        let has_seen =
            |node: &NodeName| *node == known.settings.name || !(is_certain(node) && it.has_restarted(known, node));
        let runner = self.runner(known, facts, &it.key)?;
        if has_seen(runner) { Some(runner) } else { self.runner_among(known, facts, &it.key, has_seen) }
    }

    /// How long other nodes remember an event that hangs on one node: by then they know whether that node is dead.
    fn remembered_for(known: &Known) -> Duration {
        known.membership.shortest_suspicion() * 3
    }

    /// How long the oldest event has waited that this node has not delivered yet, to handlers that hear of single events
    /// only. Runs that fail for longer do not count.
    pub(crate) fn owed_for(&self, known: &Known, facts: &Facts<'_>, now: Instant) -> Duration {
        let is_shared = |key: &ScopeKey| known.scope_mode(key).is_some_and(Mode::shares_single_events);
        let in_line = self.ledger.all_pending().map(|pending| match pending {
            Pending::Running(delivery) | Pending::Waiting(delivery, _) => delivery,
        });
        let in_line = in_line.filter(|it| is_shared(&it.key)).map(|it| now.since(it.since));
        let in_line = in_line.filter(|age| *age < Self::remembered_for(known)).max();
        let mut shared = self.undelivered.iter().rev().filter(|it| is_shared(&it.key));
        let oldest = shared.find(|it| self.deliverer(known, facts, it) == Some(&known.settings.name));
        oldest.map(|it| now.since(it.since)).max(in_line).unwrap_or_default()
    }

    /// Delivers events to handlers that hear of single events only, one after the other. All nodes remember them until
    /// the leader has delivered them, as it may die before. The next leader does it then, perhaps a second time. If
    /// another node runs the handler, they cannot know, and remember the events for a while.
    pub(crate) fn deliver_one_shot_events(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        let told_until = facts.told_until.map(|until| until.before(KNOWN_BY_ALL));
        let mut left = VecDeque::new();
        while let Some(mut it) = self.undelivered.pop_back() {
            it.is_doubtful |= !facts.has_quorum;
            let deliverer = self.deliverer(known, facts, &it);
            let is_own = deliverer == Some(&known.settings.name);
            let has_room = self.undelivered.len() + left.len() < MAX_UNDELIVERED;
            // Without room, the event replaces the one that waits, and people are told.
            if is_own && (!has_room || self.ledger.waiting(&it.key).is_none()) {
                self.enqueue(known, now, it.key.clone(), it.event);
                self.persist_waiting(now, &it.key);
            } else if has_room {
                let is_told = match told_until {
                    _ if is_own => false,
                    _ if deliverer != facts.leader => now.at.since(it.since) >= Self::remembered_for(known),
                    told_until => told_until.is_some_and(|until| it.since <= until),
                };
                if !is_told {
                    left.push_front(it);
                }
            }
        }
        self.undelivered = left;
    }
}
