//! Which node leads, and which nodes vote.
//!
//! `lease` has the rules of a vote, `campaign` and `follow` send its messages, and `voters` chooses the voters.
//!
//! A *decision* lists the members that are out of DNS, for each application. For a dead member it says which voters
//! agreed; an application that its own node reports as down needs no vote. A decision counts once a majority has it,
//! and the next leader continues from the voters' copies.
//!
//! Voters:
//!
//! - All members vote, up to 31. The leader adds new members that answer, and replaces dead voters if there are others.
//!   A member that left for good or was forgotten does not count. If no voter is left, a majority of the members elects
//!   the next leader.
//! - A member that is down leaves DNS only if a majority of the voters gets no answer from it. Silence that a voter saw
//!   while it was cut off itself does not count. With more than 31 members the leader also asks those without a vote,
//!   and removes no dead member before more than half of all have answered.
//! - A member that stops has its addresses removed first, and keeps its vote for an hour. One of two gives its vote up.
//!   Its node state says why it went (`departure`), so it stays in managed files even without a vote.
//! - A dead member that had `leave_on_stop` loses its vote within seconds, while three voters remain (`lost`).
//! - Of two nodes, the survivor leads alone with `trust-survivor`, or while its witness answers.
//!
//! Changes of leader:
//!
//! - A node that gets no datagrams is elected only if no majority gets any.
//! - A leader that stops hands over without waiting for its lease to end. A runner that has not heard of this yet may
//!   still send requests, which the new leader's second check of the DNS record corrects.
//! - After a restart of all nodes, each withholds its vote until more than half of the members that it remembers are
//!   there. The receipts tell the first leader what was published.
//! - A node that exits for a restart saves its lease, suspicions and check results (`protocol::restart`), so it can
//!   vote at once afterwards.
//!
//! Each restart of the leader or of a failed member delays that member's removal by about 2 seconds.

mod campaign;
mod follow;
pub mod lease;
mod lost;
mod size;
mod voters;

use std::collections::BTreeMap;

use rand::rngs::StdRng;

use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::election::lease::Lead;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::restart::Lease;
use crate::protocol::vote::State;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// What the election needs from the other owners.
pub(crate) struct Facts<'a> {
    /// When this node last heard each member itself.
    pub(crate) heard: &'a BTreeMap<NodeName, Instant>,
    /// Until when each silent member may answer this node's own question.
    pub(crate) answer_deadlines: &'a BTreeMap<NodeName, Instant>,
    /// What this node did not hear before then says nothing about the others.
    pub(crate) awake_since: Instant,
    /// Whether this node was away and does not know yet what the others hold.
    pub(crate) is_reuniting: bool,
    /// Whether this node may decide if it is the only one left of two.
    pub(crate) is_trusted: bool,
    /// Since when the leader wants to know whether a member is dead.
    pub(crate) doubts_since: Option<Instant>,
    /// Whether handlers wait for that answer.
    pub(crate) is_asking: bool,
    /// Whether a run is in progress or due.
    pub(crate) is_busy: bool,
    /// Since when the news of a death waits for a word from the leader.
    pub(crate) awaits_leader_since: Option<Instant>,
}

/// This node as a voter, a candidate, the leader or a follower.
#[derive(Debug)]
pub(crate) struct Election {
    lead: Lead,
    attempts: campaign::State,
    follow: follow::State,
    size: size::State,
    /// Which members do not answer each voter, and when the voter said so.
    silent: BTreeMap<NodeName, (Instant, Vec<ShortDigest>)>,
    /// The dead voter that this leader is about to drop.
    lost_voter: Option<NodeName>,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Election {
    pub(crate) fn new(now: Instant, known: &Known, rng: StdRng) -> Self {
        Self {
            lead: campaign::lead(now, known),
            attempts: campaign::State::default(),
            follow: follow::State::default(),
            size: size::State::default(),
            silent: BTreeMap::new(),
            lost_voter: None,
            rng,
            out: Outbox::default(),
        }
    }

    /// What the leader has decided, as far as this node knows.
    pub(crate) fn decisions(&self) -> &State {
        self.lead.state()
    }

    /// The voters that this node has not seen since it started, and that nobody has forgotten.
    pub(crate) fn unseen_voters(&self, known: &Known) -> impl Iterator<Item = &NodeName> {
        self.lead
            .named_voters()
            .filter(|name| !known.view.members().contains_key(*name) && !known.has_lost_its_vote(name))
    }

    /// The voters that count for the majority. During a change, some come twice.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &NodeName> {
        self.lead.named_voters().filter(|name| self.lead.counts(name))
    }

    /// How many voters are a majority.
    pub(crate) fn votes_needed(&self) -> usize {
        self.lead.needed() + 1
    }

    /// Whether there has ever been a leader.
    pub(crate) fn has_had_leader(&self) -> bool {
        self.decisions().ballot.is_some()
    }

    /// Since when enough nodes are there to elect a leader.
    pub(crate) fn enough_since(&self) -> Option<Instant> {
        self.size.enough_since
    }

    /// Lets this node take part in elections from now on.
    pub(crate) fn enable_campaigning(&mut self, now: Instant) {
        self.attempts.next_try = self.attempts.next_try.max(now);
    }

    /// Lets this node vote for others only: it is about to leave.
    pub(crate) fn retire(&mut self) {
        self.lead.retire();
    }

    /// What binds this voter beyond its end.
    pub(crate) fn granted(&self, now: Instant) -> Lease {
        self.lead.granted(now)
    }

    /// Asks the voters or the leader, if that is due.
    pub(crate) fn handle_timeout(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        self.elect_due(known, facts, now);
        self.follow_due(known, facts, now.at);
    }

    /// When to look again at the election, or to ask the leader.
    pub(crate) fn poll_timeout(&self, known: &Known, facts: &Facts<'_>) -> Option<Instant> {
        [self.elect_timeout(known, facts), self.follow_timeout(known, facts), self.recount_at()]
            .into_iter()
            .flatten()
            .min()
    }
}
