//! What this node has learnt from a member itself, because gossip about it may be wrong or outdated.
//!
//! - One node's failed probes make a member suspect or down everywhere. So a node votes that a member is silent only after its
//!   own question over TCP has had no answer, and not while a new boot of the member is joining.
//! - Gossip can report that a paused member is back before it brings the node state that withdraws its old check results. So
//!   that state is unconfirmed until the member itself has named its version.
//!
//! Both only delay, and for a bounded time: a member that answers but never rejoins is still removed.

use std::collections::{BTreeMap, BTreeSet};

use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::peers::Peers;
use crate::peers::stream::About;
use crate::protocol::identity::Identity;
use crate::protocol::message::Digest;
use crate::protocol::node_state::NodeState;
use crate::protocol::route::{Connection, Route};
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// Answering may take this many round trips, so that one packet can get lost.
const ROUND_TRIPS: u32 = 3;
/// A member that has shown a sign of life has this many suspicion timeouts to rejoin.
const REJOIN_TIMEOUTS: u32 = 2;
/// If many members fail at once, these questions must leave connections for the election.
const MAX_OPEN_QUESTIONS: usize = 16;

/// The question to a member that is suspected or down.
#[derive(Debug)]
struct Question {
    /// The start of the silence that it is about.
    since: Instant,
    generation: u64,
    asked: Instant,
    /// The connection on which the answer is expected.
    connection: Option<Connection>,
    has_answered: bool,
    has_rebooted: bool,
}

#[derive(Debug, Default)]
pub(super) struct State {
    questions: BTreeMap<NodeName, Question>,
    deadlines: BTreeMap<NodeName, Instant>,
    unconfirmed: BTreeSet<NodeName>,
}

impl State {
    fn extend_deadline(&mut self, member: &NodeName, until: Instant) {
        self.deadlines.get_mut(member).into_iter().for_each(|deadline| *deadline = until.max(*deadline));
    }
}

impl Peers {
    /// Gives a distant member the time that its answer needs, once its machine has accepted the connection.
    pub(crate) fn await_silent(&mut self, known: &Known, now: Instant, connection: Connection) {
        let state = &mut self.hearing.first_hand;
        if let Some((member, question)) = state.questions.iter().find(|(_, it)| it.connection == Some(connection)) {
            let needs = (now.since(question.asked) * ROUND_TRIPS).min(known.membership.shortest_suspicion());
            state.extend_deadline(&member.clone(), now + needs);
        }
    }

    /// Records a message that may answer a question, or come from a `boot` that has not joined yet. Each counts once, because
    /// it may be a recording or a crash loop.
    pub(crate) fn record_sign_of_life(
        &mut self,
        known: &Known,
        now: Instant,
        from: Route,
        member: &NodeName,
        boot: Option<u64>,
    ) {
        let Some(question) = self.hearing.first_hand.questions.get_mut(member) else { return };
        let is_answer = question.connection.take_if(|it| from.connection() == Some(*it)).is_some();
        let is_reboot = boot > Some(question.generation) && !question.has_rebooted;
        question.has_answered |= is_answer;
        question.has_rebooted |= is_reboot;
        if is_answer || is_reboot {
            self.hearing
                .first_hand
                .extend_deadline(member, now + known.membership.shortest_suspicion() * REJOIN_TIMEOUTS);
        }
    }

    /// Records that a member is up in a new generation. The view itself ignores the node state of an earlier boot.
    pub(crate) fn doubt_state(&mut self, known: &Known, member: &Identity) {
        let is_renewal = |state: &NodeState| state.boot != member.generation && state.is_of_life(member.generation);
        if known.node_states.get(&member.name).is_some_and(is_renewal) {
            self.hearing.first_hand.unconfirmed.insert(member.name.clone());
        }
    }

    /// Until when each silent member may answer this node's question. One that is missing has not been asked yet.
    pub(crate) const fn answer_deadlines(&self) -> &BTreeMap<NodeName, Instant> {
        &self.hearing.first_hand.deadlines
    }

    /// The members whose node state may be from before they were taken for dead.
    pub(crate) const fn unconfirmed_states(&self) -> &BTreeSet<NodeName> {
        &self.hearing.first_hand.unconfirmed
    }

    /// Asks each member that has fallen silent, and helps those back that answer although they are down.
    pub(crate) fn ask_silent(&mut self, known: &Known, now: Instant) {
        let (mut questions, round_trip) = (BTreeMap::new(), known.membership.probe_timeout());
        let mut open = self
            .hearing
            .first_hand
            .questions
            .values()
            .filter(|it| it.connection.is_some() && now.since(it.asked) < known.failover_time())
            .count();
        let silent = known.membership.members().filter(|(_, standing)| standing.down || standing.suspect);
        for (member, standing) in silent.filter(|(member, _)| !known.node_states.has_left(member)) {
            let Identity { name, generation, address } = member;
            let Some(since) = known.membership.silent_since(name).map(|it| it.max(self.awake_since())) else {
                continue;
            };
            if let Some(question) = self.hearing.first_hand.questions.remove(name).filter(|it| it.since == since) {
                if standing.down && question.has_answered && now < self.hearing.first_hand.deadlines[name] {
                    self.exchange_by_stream(known, now, *address);
                }
                questions.insert(name.clone(), question);
            } else if standing.down || now.since(since) >= round_trip {
                // Most suspicions are refuted sooner, and cost no connection.
                let may_ask = known.safeguards.has(Safeguard::Question) && open < MAX_OPEN_QUESTIONS;
                let route = may_ask.then(|| self.dial(known, now, *address, About::Reach)).flatten();
                if let Some(route) = route {
                    open += 1;
                    self.challenge(route);
                }
                self.hearing.first_hand.deadlines.insert(name.clone(), now + known.answer_time());
                let question = Question {
                    since,
                    generation: *generation,
                    asked: now,
                    connection: route.and_then(Route::connection),
                    has_answered: false,
                    has_rebooted: false,
                };
                questions.insert(name.clone(), question);
            }
        }
        self.hearing.first_hand.deadlines.retain(|name, _| questions.contains_key(name));
        self.hearing.first_hand.unconfirmed.retain(|name| known.node_states.get(name).is_some());
        self.hearing.first_hand.questions = questions;
    }

    /// Asks the silent members again, as if they had just fallen silent.
    pub(crate) fn ask_silent_again(&mut self, known: &Known, now: Instant) {
        self.hearing.first_hand.questions.clear();
        self.ask_silent(known, now);
        self.contact_soon(now);
    }

    /// Asks a member for a sign of life, and for its node state if that is unconfirmed.
    pub(crate) fn ask_member(&mut self, known: &Known, now: Instant, member: &NodeName) {
        match self.way_to(known, now, member) {
            Some(route) if self.hearing.first_hand.unconfirmed.contains(member) => {
                self.send_digest(known, route, Some(member.clone()), Some(member.clone()), true);
            }
            Some(route) => self.challenge(route),
            None => {}
        }
    }

    /// Confirms the node state of `sender` if its own digest has no newer one.
    pub(crate) fn confirm_state(&mut self, known: &Known, sender: &NodeName, digest: &Digest) {
        let held = known.node_states.get(sender).map(NodeState::version);
        let is_current = digest.lines.iter().any(|line| line.node == *sender && line.node_state <= held);
        if is_current && self.hearing.first_hand.unconfirmed.remove(sender) {
            self.out.push(Effect::Heard(sender.clone()));
        }
    }
}
