//! Members that were there and are not seen now. They count for the majority, so that one part of a cluster that
//! restarts does not take itself for the whole. Their names outlive the process.
//!
//! A node may remember nobody, because it or its disk is new. Then it learns from the others which members they miss,
//! before it is joined.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::Peers;
use super::exchange::State;
use crate::boundary::Output;
use crate::cluster::known::{Census, Known};
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::view::Member;
use crate::membership::FORGET_AFTER;
use crate::protocol::identity::Place;
use crate::protocol::vote::MAX_VOTERS;
use crate::protocol::wire;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// How many members are remembered for the next start.
pub const MAX_REMEMBERED: usize = 64;
/// How many bytes of a message the missing members may take, beside the receipts.
const ROOM: usize = 600;

/// Which generation was last at each address. A member that is there now counts as the latest possible one.
pub(crate) struct Taken(BTreeMap<SocketAddr, u64>);

impl Taken {
    /// Whether another member has been at `address` since `generation`. Then the old one is the same node under a new
    /// name.
    pub(crate) fn since(&self, address: SocketAddr, generation: u64) -> bool {
        self.0.get(&address).is_some_and(|last| *last > generation)
    }
}

impl State {
    /// Whether this node started so recently that members which were dead then are not forgotten yet.
    fn is_recent(&self, now: Instant) -> bool {
        now.since(self.started) < FORGET_AFTER
    }

    /// How many members of the last run this node has not seen since. After [`FORGET_AFTER`] a majority waits for none of
    /// them. A node without one may itself be cut off.
    pub(crate) fn count_unseen(&mut self, now: Instant, majority: bool, is_known: impl Fn(&Place) -> bool) -> usize {
        let is_awaited = self.is_recent(now) || !majority;
        self.unseen.retain(|place| is_awaited && !is_known(place));
        self.unseen.len()
    }

    /// Adds members that another node misses.
    pub(super) fn miss(&mut self, places: Vec<Place>, (name, address): (&NodeName, SocketAddr)) {
        let room = MAX_REMEMBERED.saturating_sub(self.unseen.len());
        // A member at the address of a missing one is that node under a new name, unless it was also known by its own
        // name.
        let is_known = places.iter().any(|place| place.0 == *name);
        let others = places.into_iter().filter(|place| place.0 != *name && (is_known || place.1 != address));
        self.unseen.extend(others.take(room));
    }
}

impl Peers {
    /// Has the members kept for the next start if they changed. A node that has just lost most others only adds to
    /// the list.
    pub(crate) fn remember(&mut self, known: &Known, now: Instant) {
        if !known.is_joined() || known.is_leaving {
            return;
        }

        // A dead or stopped member may return, and counts until then unless another one is at its address. So does a
        // member that was not seen since the start.
        let taken = LazyCell::new(|| Self::taken(known));
        let stopped_peer = known.find_stopped_peer().filter(|_| known.may_act_alone());
        let is_dropped = |name: &NodeName| known.has_lost_its_vote(name) && stopped_peer != Some(name);
        let mut places = BTreeSet::new();
        for (identity, standing) in known.membership.members() {
            let has_left = known.node_states.has_left(identity);
            if has_left && is_dropped(&identity.name) {
                continue;
            }
            if (has_left || standing.down) && taken.since(identity.address, identity.generation) {
                continue;
            }
            places.insert((identity.name.clone(), identity.address));
        }

        let own = known.membership.identity();
        places.insert((own.name.clone(), own.address));
        places.extend(self.exchange.unseen.iter().cloned());

        if self.heal.look_after(now).is_some() {
            places.retain(|(name, _)| self.exchange.remembered.iter().all(|(kept, _)| kept != name));
            places.extend(self.exchange.remembered.iter().filter(|(name, _)| !is_dropped(name)).cloned());
        }
        if known.is_fleet() {
            places.retain(|(name, _)| self.is_admitted(known, name));
        }

        let old = places.intersection(&self.exchange.remembered);
        let new = places.difference(&self.exchange.remembered);
        let members: BTreeSet<_> = old.chain(new).take(MAX_REMEMBERED).cloned().collect();
        if members != self.exchange.remembered {
            self.out.output(Output::Remember(members.iter().cloned().collect()));
            self.exchange.remembered = members;
        }
    }

    /// Remembers the `voters` of a leader that has a majority.
    pub(crate) fn remember_voters(&mut self, known: &Known, now: Instant, voters: BTreeSet<NodeName>) {
        if voters != self.exchange.voters {
            self.exchange.voters = voters;
            self.remember(known, now);
        }
    }

    /// Whether a member of a fleet may be remembered. A forgotten member that this node meets behind a cut must not make a
    /// majority with it after a restart, so a new name waits for its vote.
    fn is_admitted(&self, known: &Known, name: &NodeName) -> bool {
        let State { voters, remembered, .. } = &self.exchange;
        let is_new_node = known.remembered.is_empty() && voters.is_empty();
        if is_new_node || voters.len() >= MAX_VOTERS {
            return true;
        }

        *name == known.settings.name || voters.contains(name) || remembered.iter().any(|(other, _)| other == name)
    }

    /// Which generation was last at each address. This goes through all members, so call it only if a member is
    /// missing.
    pub(super) fn taken(known: &Known) -> Taken {
        let mut taken = BTreeMap::from([(known.membership.identity().address, u64::MAX)]);
        for (identity, standing) in known.membership.members() {
            let has_left = known.node_states.has_left(identity);
            if has_left || !standing.down {
                let last = taken.entry(identity.address).or_default();
                *last = if has_left { identity.generation.max(*last) } else { u64::MAX };
            }
        }
        Taken(taken)
    }

    /// The members that this node misses, for other nodes. A node that sees a majority does without them, and so may
    /// others.
    pub(super) fn missed(&self, known: &Known) -> Vec<Place> {
        if known.sees_majority() {
            return Vec::new();
        }
        let mut room = ROOM;
        let fits = |place: &&Place| {
            let size = wire::size(*place);
            let fits = size <= room;
            room = room.saturating_sub(size);
            fits
        };
        self.exchange.unseen.iter().take_while(fits).cloned().collect()
    }

    /// Adds to the `size` of the cluster the members that are not there, and are known by their names or addresses alone.
    /// `renamed` are the members that have another name now.
    fn count_missing(&mut self, known: &Known, now: Instant, size: usize, renamed: &BTreeSet<NodeName>) -> usize {
        let at_seeds = self.votes_at_seeds(known, renamed);
        let hidden = self.hidden(known, now).len();
        let seeds = self.exchange.count_seeds(known.settings.advertise, &at_seeds);

        let is_known = |place: &Place| Self::is_accounted_for(known, place);
        let unseen = self.exchange.count_unseen(now, known.may_forget(), is_known).max(hidden);
        (size + unseen).max(seeds + 1)
    }

    /// The seed addresses at which a server is known, each with whether a server there has a vote.
    fn votes_at_seeds(&self, known: &Known, renamed: &BTreeSet<NodeName>) -> BTreeMap<SocketAddr, bool> {
        let mut at_seeds = BTreeMap::new();
        for (name, member) in known.view.members() {
            if renamed.contains(name) || !self.exchange.is_seed(&member.address) {
                continue;
            }
            // A seed that leaves before this node has joined may have had a cluster, so it is still missed.
            if !member.presence.has_vote() && !known.is_joined() {
                continue;
            }
            // Another member may have taken the address of one that has left.
            *at_seeds.entry(member.address).or_insert(false) |= counted_presence(known, name, member).has_vote();
        }

        for (name, address) in &self.exchange.unseen {
            if known.has_lost_its_vote(name) && self.exchange.is_seed(address) {
                at_seeds.entry(*address).or_insert(false);
            }
        }
        at_seeds
    }

    /// Whether this node knows what has become of a member from before its start.
    fn is_accounted_for(known: &Known, (name, address): &Place) -> bool {
        let members = known.view.members();
        if members.contains_key(name) || known.has_lost_its_vote(name) {
            return true;
        }
        if known.remembered.is_empty() {
            return false;
        }

        // A new member at the address of a missing one is that node under a new name.
        let is_new = |name: &NodeName| known.remembered.iter().all(|(remembered, _)| remembered != name);
        members.iter().any(|(other, member)| member.address == *address && is_new(other))
    }

    /// The members that are known by their node state alone. A node in one part of a split cluster does not tell
    /// newcomers of members that it takes for dead, as it may be wrong. It does pass on their node states.
    fn hidden<'a>(&self, known: &'a Known, now: Instant) -> Vec<&'a NodeName> {
        if known.node_states.len() <= known.view.members().len() || !self.exchange.is_recent(now) {
            return Vec::new();
        }

        let mut hidden = Vec::new();
        for node_state in known.node_states.iter() {
            if !node_state.has_no_vote() && !known.view.has_seen(&node_state.node) {
                hidden.push(&node_state.node);
            }
        }
        hidden
    }

    /// Counts the members.
    pub(crate) fn census(&mut self, known: &Known, now: Instant) -> Census {
        let mut seen = 0;
        let mut listed = 0;
        let taken = LazyCell::new(|| Self::taken(known));
        let mut missed_at = BTreeSet::new();
        let mut renamed = BTreeSet::new();
        for (name, member) in known.view.members() {
            let presence = counted_presence(known, name, member);
            let is_missed = presence.has_vote() && !presence.is_running();
            if is_missed && (taken.since(member.address, member.generation) || !missed_at.insert(member.address)) {
                // Another member is at its address now: the same node under a new name.
                renamed.insert(name.clone());
                continue;
            }
            seen += usize::from(presence.answers());
            listed += usize::from(presence.has_vote());
        }

        self.forget_heard(known.view.members());
        let gone = self.exchange.find_gone(known);
        let size = self.count_missing(known, now, listed, &renamed);
        let named = listed + self.exchange.unseen.len();
        self.exchange.update_gone(known, gone, named);
        self.persist_gone(known);
        if std::mem::replace(&mut self.exchange.named_members, named) > named {
            // Otherwise a member that has left would count again after a restart.
            self.remember(known, now);
        }

        let unseen = self.exchange.unseen.iter().map(|(name, _)| name).chain(self.hidden(known, now));
        Census { seen, listed, size, unseen: unseen.cloned().collect(), renamed }
    }
}

/// This node counts as running until its process ends, because its runs may finish.
fn counted_presence(known: &Known, name: &NodeName, member: &Member) -> Presence {
    if *name == known.settings.name { Presence::Running(Reach::Direct) } else { member.presence }
}
