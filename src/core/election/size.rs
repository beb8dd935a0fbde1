//! How many members the cluster has. A majority is more than half of them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Election, Facts};
use crate::cluster::known::{Census, Known};
use crate::cluster::presence::Presence;
use crate::protocol::vote::MAX_VOTERS;
use crate::types::name::NodeName;
use crate::types::time::Instant;

#[derive(Debug, Default)]
pub(super) struct State {
    /// How many members the cluster has, dead or alive, as far as this node knows.
    known_size: usize,
    /// Whether the cluster once had as many members as the config expects.
    has_seen_all: bool,
    /// How many members are seen, including this node.
    seen: usize,
    /// When they were counted.
    at: Instant,
    /// The members that count although this node has not seen them since it started.
    pub(super) unseen: BTreeSet<NodeName>,
    /// Since when enough nodes are there to elect a leader.
    pub(super) enough_since: Option<Instant>,
    /// The members that have left for good or were forgotten, and when this node first knew of it.
    pub(super) left_since: BTreeMap<NodeName, Instant>,
    /// The same for the members that are stopped.
    pub(super) stopped_since: BTreeMap<NodeName, Instant>,
    /// Whether this node knows of no leader, and misses half of the members that it had before its start. They may have
    /// one, and the nodes that are here may have lost their votes without knowing it.
    pub(super) misses_old_majority: bool,
    /// Whether a leader has had a majority at any time since this node's start.
    was_led: bool,
}

impl Election {
    /// How many members there are, dead or alive, as far as this node knows. Once the expected number was there, the
    /// members are known, and one that leaves is no longer missed.
    pub(crate) fn known_size(&self, known: &Known) -> usize {
        let expected = if self.size.has_seen_all { 0 } else { known.gone.remaining_of(known.settings.expect) };
        self.size.known_size.max(expected)
    }

    /// Whether the cluster has never had as many members as the config expects.
    pub(crate) const fn awaits_expected(&self) -> bool {
        !self.size.has_seen_all
    }

    /// How many members elect the leader, dead or alive. A majority of this number is one of the real voters.
    pub(crate) fn voter_count(&self, known: &Known) -> usize {
        self.known_size(known).min(2 * self.lead.needed() + 1)
    }

    /// Takes over a new number of expected members.
    pub(crate) fn set_expected_size(&mut self, known: &Known, expect: usize) {
        self.size.has_seen_all &= expect <= known.settings.expect;
    }

    /// Whether the cluster has two members and the other one is not seen.
    pub(crate) fn is_one_of_two(&self, known: &Known) -> bool {
        self.known_size(known) == 2 && self.size.seen == 1
    }

    /// Takes the size of the cluster, and finds the voters that do not exist any more.
    pub(crate) fn count(&mut self, known: &Known, facts: &Facts<'_>, now: Instant, census: Census) {
        let Census { seen, listed, size, renamed: mut gone, unseen } = census;
        self.size.unseen = unseen;
        let counted = &mut self.size;
        counted.has_seen_all |= listed.max(known.remembered.len()) >= known.gone.remaining_of(known.settings.expect);
        (counted.known_size, counted.seen, counted.at) = (size, seen, now);
        self.size.was_led |= known.sees_majority();
        self.size.misses_old_majority =
            (!self.has_had_leader() || self.doubts_voters(known)) && self.misses_remembered(known, &gone);
        self.record_left(known, now);
        // What a member granted before it left may still count.
        let is_over = |since: Instant| now.since(since) >= self.lead.lease();
        let left = self.size.left_since.iter();
        let left = left.filter(|(name, since)| is_over(**since) || self.has_resigned(known, name));
        gone.extend(left.map(|(name, _)| name.clone()));
        self.lead.set_gone(gone);
        self.lead.expect(self.known_size(known));
        self.rank(known);
        let has_enough = seen > self.lead.needed() || self.may_go_on_alone(known, facts);
        let enough_since = self.size.enough_since.filter(|_| has_enough);
        self.size.enough_since = enough_since.or(has_enough.then_some(now));
    }

    /// Whether the voters that others name may be older than this node's memory. Members that were forgotten behind a
    /// cut still take themselves for voters, and must not win over a node that has restarted on their side.
    pub(super) fn doubts_voters(&self, known: &Known) -> bool {
        !self.size.was_led && known.is_fleet()
    }

    /// Whether `member` may be such a forgotten one. When the cut ends, this node meets its own side a moment before it hears
    /// that side's leader. A vote for a forgotten member in that moment would elect a second leader.
    pub(super) fn may_be_forgotten(&self, known: &Known, member: &NodeName) -> bool {
        let remembers_voters = (1..=MAX_VOTERS).contains(&known.remembered.len());
        self.doubts_voters(known) && remembers_voters && known.remembered.iter().all(|(name, _)| name != member)
    }

    fn record_left(&mut self, known: &Known, now: Instant) {
        let own = &known.settings.name;

        let left_before = std::mem::take(&mut self.size.left_since);
        for node_state in known.node_states.iter() {
            let name = &node_state.node;
            if node_state.has_no_vote() && name != own && known.view.presence(name).is_none_or(Presence::has_departed) {
                let since = left_before.get(name).copied().unwrap_or(now);
                self.size.left_since.insert(name.clone(), since);
            }
        }

        let stopped_before = std::mem::take(&mut self.size.stopped_since);
        for (name, member) in known.view.members() {
            if matches!(member.presence, Presence::Stopped { has_vote: true }) && name != own {
                let since = stopped_before.get(name).copied().unwrap_or(now);
                self.size.stopped_since.insert(name.clone(), since);
            }
        }
    }

    /// Whether at least half of the members from before this node's start are missing. In a cluster in which not all
    /// vote, they say nothing about the voters.
    fn misses_remembered(&self, known: &Known, renamed: &BTreeSet<NodeName>) -> bool {
        if known.remembered.len() > MAX_VOTERS {
            return false;
        }

        let mut missing = 0;
        for (name, _) in &known.remembered {
            let is_missing = match known.view.presence(name) {
                Some(presence) => presence.has_vote() && !presence.is_running() && !renamed.contains(name),
                None => self.size.unseen.contains(name),
            };
            missing += usize::from(is_missing);
        }
        if missing == 0 {
            return false;
        }

        let mut running = 0;
        for (name, address) in &known.remembered {
            if known.view.running().any(|(other, member)| other == name || member.address == *address) {
                running += 1;
            }
        }
        missing >= running
    }

    /// When to count again, because the vote of a member that has left ends.
    pub(crate) fn recount_at(&self) -> Option<Instant> {
        let ends = self.size.left_since.values().map(|since| *since + self.lead.lease());
        ends.filter(|at| *at > self.size.at).min()
    }
}
