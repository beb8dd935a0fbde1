//! One leader, elected by a majority of the voters.
//!
//! - A voter promises each ballot only once, and never a lower one after it.
//! - A node with the promises of a majority takes over the newest state that these voters have, and writes it under its
//!   own ballot. From then on it leads.
//! - Each voter that has the leader's state also grants it a lease: for that time, nobody else gets anything from this
//!   voter. The leader counts a lease from the moment at which it asked, and trusts it for a little less.
//!
//! So there are never two leaders at a time, whatever gets lost or comes late, and each leader knows all that a majority
//! had accepted. This is Paxos for one value, with leases as in PaxosLease (Trencseni, Gazso and Reinhardt, 2012). To
//! change the voters, the leader first needs a majority of the old and of the new ones, as in Raft (Ongaro, 2014).
//!
//! No vote waits for the disk. So a voter that has just started grants nothing for one lease, unless its last life has
//! told it what was granted. As soon as it has joined its cluster, it asks a member for the newest state. A node that does
//! not even know whether it was a member before learns that from the first state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::protocol::restart::Lease;
use crate::protocol::vote::{Ballot, Phase, Stamp, State, VoteRequest, VoteResponse, Voters};
use crate::types::name::NodeName;
use crate::types::time::{Instant, Wall};

/// The leader trusts a lease for this part of its time, as clocks may differ.
const TRUSTED: f64 = 0.9;

/// No lease is longer, whatever a node asks for.
const LONGEST: Duration = Duration::from_secs(60);

/// The last thing that a voter granted to this node's ballot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Grant {
    /// When this node asked for it.
    sent: Instant,
    /// The step of this node's state that the voter has.
    step: u64,
}

/// One node as a voter, as a candidate and as the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lead {
    node: NodeName,
    boot: u64,
    lease: Duration,
    /// How long this node trusts a lease as the leader.
    trusted: Duration,
    promised: Option<Ballot>,
    /// Until then only the node of `promised` is granted anything.
    until: Instant,
    state: State,
    /// This node's ballot while it wants to lead, or leads.
    ballot: Option<Ballot>,
    grants: BTreeMap<NodeName, Grant>,
    /// The highest time of any ballot in a question or an answer.
    latest: u64,
    /// Voters that do not exist any more. They do not count.
    gone: BTreeSet<NodeName>,
    /// Whether this node grants nothing to others any more.
    is_retired: bool,
    /// As long as no voters are named, an attempt also needs this many answers.
    wanted: usize,
    /// Whether this node may have had a vote in an earlier life and not know it.
    is_unsure: bool,
}

impl Lead {
    /// A node that has just started. It has no state yet, and grants nothing before `until`.
    pub fn new(until: Instant, node: NodeName, boot: u64, lease: Duration) -> Self {
        Self {
            node,
            boot,
            lease,
            trusted: lease.mul_f64(TRUSTED),
            promised: None,
            until,
            state: State::default(),
            ballot: None,
            grants: BTreeMap::new(),
            latest: 0,
            gone: BTreeSet::new(),
            is_retired: false,
            wanted: 0,
            is_unsure: false,
        }
    }

    /// This node remembers no member: it is new, or its state directory is.
    #[must_use]
    pub fn without_memory(self) -> Self {
        Self { is_unsure: true, ..self }
    }

    /// What will bind the next life of this voter, if this one ends now. A lease for this life itself ends with it.
    pub fn granted(&self, now: Instant) -> Lease {
        match self.bound_until() {
            _ if self.is_unsure => Lease { promised: None, remains: self.lease },
            Some(until) => Lease { promised: self.promised.clone(), remains: until.since(now) },
            None => Lease::default(),
        }
    }

    /// This node knows what its last life has granted, so it is bound by nothing else.
    #[must_use]
    pub fn bound_by(self, now: Instant, lease: &Lease) -> Self {
        Self { promised: lease.promised.clone(), until: now + lease.remains.min(LONGEST), ..self }
    }

    /// The newest state that this node knows.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// How long a lease is.
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Until when this voter grants nothing to others. `None` if it grants this node's own wishes.
    pub fn bound_until(&self) -> Option<Instant> {
        Some(self.until).filter(|_| !self.promised.as_ref().is_some_and(|ballot| self.is_own(ballot)))
    }

    /// The ballot that this voter has promised last.
    pub fn promised(&self) -> Option<&Ballot> {
        self.promised.as_ref()
    }

    /// Grants nothing to others from now on, as this node leaves. When one lease is over, it counts no more.
    pub fn retire(&mut self) {
        self.is_retired = true;
    }

    /// Replaces the voters that do not exist any more.
    pub fn set_gone(&mut self, gone: BTreeSet<NodeName>) {
        self.gone = gone;
    }

    /// The cluster has this many nodes, as far as this one knows. They all vote while no named voter exists: before the
    /// first leader, and when all voters are gone.
    pub fn expect(&mut self, size: usize) {
        if self.named_voters().all(|name| self.gone.contains(name)) {
            (self.state.voters, self.state.before) = (Voters::Any(size as u64), None);
        }
    }

    /// Whether this node has a vote.
    pub fn is_voter(&self, node: &NodeName) -> bool {
        self.electorates().any(|voters| match voters {
            Voters::Any(_) => true,
            Voters::These(names) => names.contains(node),
        })
    }

    /// Whether this node has a vote and still exists.
    pub fn counts(&self, node: &NodeName) -> bool {
        self.is_voter(node) && !self.gone.contains(node)
    }

    /// The voters, once the first leader has named them. During a change, some come twice.
    pub fn named_voters(&self) -> impl Iterator<Item = &NodeName> {
        self.electorates()
            .filter_map(|voters| match voters {
                Voters::Any(_) => None,
                Voters::These(names) => Some(names),
            })
            .flatten()
    }

    fn electorates(&self) -> impl Iterator<Item = &Voters> {
        [Some(&self.state.voters), self.state.before.as_ref()].into_iter().flatten()
    }

    /// Also needs the answers of this many nodes from now on, as long as no voters are named. One of them may know
    /// better.
    pub fn want(&mut self, answers: usize) {
        self.wanted = answers;
    }

    /// Starts an attempt to lead, with a ballot that is higher than all known ones.
    pub fn campaign(&mut self, now: Wall) {
        let known = self.state.ballot.iter().chain(&self.promised).map(|ballot| ballot.time);
        self.latest = known.fold(self.latest, u64::max).saturating_add(1).max(now.0);
        self.ballot = Some(Ballot { time: self.latest, node: self.node.clone(), boot: self.boot });
        self.grants.clear();
    }

    /// Gives up.
    pub fn give_up(&mut self) {
        self.ballot = None;
    }

    /// Whether this node was elected and no later leader is known. It may have no majority at the moment.
    pub fn is_elected(&self) -> bool {
        self.ballot.is_some() && self.ballot == self.state.ballot
    }

    /// Whether this node wants to lead, or leads.
    pub fn is_candidate(&self) -> bool {
        self.ballot.is_some()
    }

    /// The question for one voter. The caller fills in what is owed.
    pub fn ask(&self, now: Instant, voter: &NodeName) -> Option<VoteRequest> {
        let phase = if self.is_elected() {
            let has_state = self.grants.get(voter).is_some_and(|grant| grant.step == self.state.step);
            Phase::Lease(self.state.step, (!has_state).then(|| self.state.clone()))
        } else {
            Phase::Promise(self.state.stamp())
        };
        let (ballot, leads) = (self.ballot.clone()?, self.leads(now));
        Some(VoteRequest { ballot, sent: whole_ms(now), lease: self.lease, leads, owed_for: Duration::ZERO, phase })
    }

    /// Answers a question as a voter. The caller fills in what is silent.
    pub fn on_ask(&mut self, now: Instant, ask: &VoteRequest) -> VoteResponse {
        let ballot = &ask.ballot;
        self.latest = self.latest.max(ballot.time);
        let is_owner = self.promised.as_ref().is_some_and(|it| (&it.node, it.boot) == (&ballot.node, ballot.boot));
        if self.is_unsure && self.state.ballot.is_some() {
            self.is_unsure = false;
            if self.is_voter(&self.node) {
                // It may have granted this leader a lease.
                self.promised = self.promised.take().max(self.state.ballot.clone());
                self.until = self.until.max(now + self.lease);
            }
        }
        // Another node knows of a leader, and this one has to learn of it first.
        let is_behind = self.is_unsure && matches!(&ask.phase, Phase::Promise((Some(_), _)));
        let is_open = !self.is_retired && !is_behind || self.is_own(ballot);
        let may_grant = is_open && self.promised.as_ref() <= Some(ballot) && (is_owner || now >= self.until);
        let (asked, step) = match &ask.phase {
            Phase::Promise(known) => (known.clone(), 0),
            Phase::Lease(step, state) => {
                state.iter().for_each(|state| self.learn(state.clone()));
                let is_held = self.state.ballot.as_ref() == Some(ballot);
                ((Some(ballot.clone()), *step), if is_held { self.state.step.min(*step) } else { 0 })
            }
        };
        let is_lease = matches!(ask.phase, Phase::Lease(..));
        let granted = may_grant && (!is_lease || step > 0);
        if granted {
            self.promised = Some(ballot.clone());
            if is_lease {
                self.until = now + ask.lease.min(LONGEST);
            }
        }
        let newer = Some(self.state.stamp()).filter(|own| *own > asked);
        VoteResponse {
            ballot: ballot.clone(),
            sent: ask.sent,
            granted,
            step,
            promised: self.promised.clone().filter(|promised| promised != ballot && is_open),
            state: newer.is_some().then(|| self.state.clone()),
            newer,
            silent: Vec::new(),
        }
    }

    /// Answers a question without granting anything. A voter may always do so.
    pub fn refuse(&self, ask: &VoteRequest) -> VoteResponse {
        let (ballot, promised) = (ask.ballot.clone(), self.promised.clone().filter(|it| *it != ask.ballot));
        VoteResponse {
            ballot,
            sent: ask.sent,
            granted: false,
            step: 0,
            promised,
            newer: None,
            state: None,
            silent: Vec::new(),
        }
    }

    /// Takes a voter's answer. Returns whether this node is elected by it.
    pub fn on_answer(&mut self, from: &NodeName, answer: &VoteResponse) -> bool {
        answer.state.iter().for_each(|state| self.learn(state.clone()));
        self.latest = answer.promised.iter().fold(self.latest, |latest, ballot| latest.max(ballot.time));
        // A voter whose newer state is still to come has not been read yet.
        if self.ballot.as_ref() != Some(&answer.ballot)
            || answer.newer.as_ref().is_some_and(|it| *it > self.state.stamp())
        {
            return false;
        }
        let was_elected = self.is_elected();
        if !answer.granted {
            if answer.promised > self.ballot && !was_elected {
                // A higher ballot is needed. A leader may still have the others.
                self.ballot = None;
            }
        } else if was_elected == (answer.step > 0) {
            let sent = Instant::from_origin(answer.sent);
            let grant = self.grants.entry(from.clone()).or_insert(Grant { sent, step: answer.step });
            *grant = Grant { sent: grant.sent.max(sent), step: grant.step.max(answer.step) };
            if !was_elected && self.has_majority(|_| true) {
                // It has read the newest state from a majority, and writes that state before anything else.
                (self.state.ballot, self.state.step) = (self.ballot.clone(), 1);
                self.grants.clear();
                return true;
            }
        }
        false
    }

    /// Takes over a newer state, whoever tells it.
    pub fn learn(&mut self, state: State) {
        if state.stamp() > self.state.stamp() {
            self.state = state;
            // Another node was elected since, or this one has no vote any more.
            let is_voter = self.is_voter(&self.node);
            self.ballot.take_if(|ballot| Some(&*ballot) < self.state.ballot.as_ref() || !is_voter);
        }
    }

    /// Whether more than half of the voters have given such a grant, in each group of voters that must agree.
    fn has_majority(&self, is_good: impl Fn(&Grant) -> bool) -> bool {
        let count = |voters: &Voters| match voters {
            Voters::Any(_) if self.grants.len() < self.wanted => Some((0, 0)),
            Voters::Any(size) => Some((self.grants.values().filter(|grant| is_good(grant)).count() as u64, *size)),
            Voters::These(names) => {
                let good = names.iter().filter(|name| !self.gone.contains(*name));
                let good = good.map(|name| u64::from(self.grants.get(name).is_some_and(&is_good)));
                // A group whose voters are all gone has no say any more.
                Some(good.fold((0, 0), |(sum, size), good| (sum + good, size + 1))).filter(|(_, size)| *size > 0)
            }
        };
        self.electorates().filter_map(count).map(|(good, size)| good > size / 2).min().unwrap_or(false)
    }

    /// Until when this node leads if no voter answers any more. `None` if it does not lead.
    pub fn leads_until(&self, now: Instant) -> Option<Instant> {
        let mut asked: Vec<_> = self.leads(now).then(|| self.grants.values().map(|grant| grant.sent).collect())?;
        asked.sort_unstable();
        let answered = asked.partition_point(|since| self.has_majority(|grant| grant.sent >= *since));
        asked[..answered].last().map(|since| *since + self.trusted)
    }

    /// Whether this node leads.
    pub fn leads(&self, now: Instant) -> bool {
        self.is_elected() && self.has_majority(|grant| now < grant.sent + self.trusted)
    }

    /// Whether a majority has answered what was asked since then.
    pub fn is_answered(&self, since: Instant) -> bool {
        let since = Instant::from_origin(whole_ms(since));
        self.has_majority(|grant| grant.sent >= since)
    }

    /// Whether a majority has this node's state as it is. Nothing follows from a decision before.
    pub fn is_accepted(&self) -> bool {
        self.is_elected() && self.has_majority(|grant| grant.step == self.state.step)
    }

    /// How many other voters must agree with this node for a majority. It is 0 if this node decides alone.
    pub fn needed(&self) -> usize {
        let size = |voters: &Voters| match voters {
            Voters::Any(size) => usize::try_from(*size).unwrap_or(usize::MAX),
            Voters::These(names) => names.difference(&self.gone).count(),
        };
        self.electorates().map(size).max().unwrap_or_default() / 2
    }

    /// Whether this ballot is one of this node, in this boot.
    pub fn is_own(&self, ballot: &Ballot) -> bool {
        (&ballot.node, ballot.boot) == (&self.node, self.boot)
    }

    /// Whether this voter has this node's state, and answered what was asked since then.
    pub fn has_answered(&self, voter: &NodeName, since: Instant) -> bool {
        let has_state = |grant: &Grant| !self.is_elected() || grant.step == self.state.step;
        let is_new = |grant: &Grant| grant.sent.since_origin() >= whole_ms(since);
        self.grants.get(voter).is_some_and(|grant| is_new(grant) && has_state(grant))
    }

    /// When this voter was last asked for what it granted.
    pub fn asked(&self, voter: &NodeName) -> Option<Instant> {
        self.grants.get(voter).map(|grant| grant.sent)
    }

    /// Decides something as the leader.
    pub fn decide(&mut self, change: impl FnOnce(&mut State)) {
        change(&mut self.state);
        self.state.step += 1;
    }

    /// Goes on with these voters, without a majority. If several nodes do so, the highest ballot counts when they meet.
    pub fn force(&mut self, now: Wall, voters: BTreeSet<NodeName>) {
        self.campaign(now);
        (self.state.ballot, self.state.step) = (self.ballot.clone(), 1);
        (self.state.voters, self.state.before) = (Voters::These(voters), None);
    }

    /// The stamp of the newest state that this node knows.
    pub fn stamp(&self) -> Stamp {
        self.state.stamp()
    }
}

/// Only whole milliseconds travel.
fn whole_ms(at: Instant) -> Duration {
    Duration::from_millis(u64::try_from(at.since_origin().as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
