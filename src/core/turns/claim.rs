//! Claiming a turn: two rounds of requests to the voters.
//!
//! A voter records each claim on its disk, and answers with all the turns that it has recorded. The first round puts the
//! claim on a majority of the disks. The second one begins after that, so of several claimants the last to begin it hears
//! of all the others. One round would do for two claimants, but not if a share of the servers may go together.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;

use super::registry::open_turn;
use super::{Facts, Turns, policy};
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::route::Route;
use crate::protocol::turn::{MAX_TURNS, OpenTurn, TurnResponse};
use crate::types::name::NodeName;
use crate::types::time::Instant;

const ROUNDS: u8 = 2;
/// The pause before voters that have not answered are asked again.
const RESEND: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Claim {
    /// The claim as the voters get it. Set by the first request.
    turn: Option<OpenTurn>,
    round: u64,
    rounds_done: u8,
    send_at: Instant,
    answered: BTreeSet<NodeName>,
    is_granted: bool,
}

impl Turns {
    /// Sends the requests that are due, and returns whether the claim has succeeded.
    pub(super) fn advance_claim(&mut self, known: &Known, facts: &Facts<'_>, claim: &mut Claim) -> bool {
        let (own, now) = (&known.settings.name, known.seen.at);
        let announced = || known.node_states.get(own).and_then(open_turn);
        let (Some(turn), Some(leader)) = (claim.turn.or_else(announced), facts.leader) else { return false };
        self.registry.insert(known, own, turn);
        if claim.turn.replace(turn).is_none() {
            claim.round = self.rng.random();
        }
        // This node has checked the policy itself, and has no need to ask itself.
        let is_recorded = self.is_durable(own, &turn);
        let votes =
            facts.voters.iter().filter(|it| if **it == own { is_recorded } else { claim.answered.contains(**it) });
        if is_recorded && votes.count() * 2 > facts.voters.len() && (claim.is_granted || leader == own) {
            *claim = Claim {
                turn: Some(turn),
                round: self.rng.random(),
                rounds_done: claim.rounds_done + 1,
                ..Claim::default()
            };
        }
        if claim.rounds_done < ROUNDS && claim.send_at <= now {
            claim.send_at = now + RESEND;
            let is_open = |voter: &NodeName| !claim.answered.contains(voter) || voter == leader && !claim.is_granted;
            for voter in facts.voters.iter().filter(|voter| **voter != own && is_open(voter)) {
                self.out.push(Effect::Tell((*voter).clone(), Message::TurnRequest { round: claim.round, turn }));
            }
        }
        claim.rounds_done == ROUNDS
    }

    fn is_durable(&self, member: &NodeName, turn: &OpenTurn) -> bool {
        self.durable.open.get(member).is_some_and(|stored| stored.version >= turn.version)
    }

    /// Records the claim of `member`. The answer counts as a vote once the record is on the disk.
    pub(crate) fn on_request(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        (from, member): (Route, &NodeName),
        round: u64,
        turn: OpenTurn,
    ) {
        self.has_news = true;
        self.registry.insert(known, member, turn);
        if let Some(message) = self.absent_turns(known) {
            self.out.push(Effect::Tell(member.clone(), message));
        }
        let obstacle = || {
            self.obstacle(
                known,
                facts,
                (member, turn.has_failed),
                (turn.work, turn.job),
                &policy::serving(known, member),
            )
        };
        // A leader whose disk is full has no vote here, but can still grant the turn.
        let is_granted = facts.leader == Some(&known.settings.name) && obstacle().is_none();
        let is_recorded = self.is_durable(member, &turn) && self.registry.get(member).is_some();
        // With more than the limit, the claim fails whichever ones it hears of.
        let open = self.registry.iter().take(MAX_TURNS + 1).map(|(holder, _)| ShortDigest::of_node(holder)).collect();
        self.out.send(from, Message::TurnResponse(TurnResponse { round, is_granted, open, is_recorded }));
    }

    /// Counts an answer, unless it names a turn that this node has not heard of yet.
    pub(crate) fn on_response(&mut self, (from, voter): (Route, NodeName), response: &TurnResponse) {
        self.has_news = true;
        self.out.push(Effect::Close(from));
        let recorded: Vec<_> = self.registry.iter().map(|(holder, _)| ShortDigest::of_node(holder)).collect();
        let claim =
            self.own.as_mut().map(|own| &mut own.claim).filter(|it| it.turn.is_some() && it.round == response.round);
        if let Some(claim) = claim.filter(|_| response.open.iter().all(|holder| recorded.contains(holder))) {
            claim.answered.extend(response.is_recorded.then_some(voter));
            claim.is_granted |= response.is_granted;
        }
    }
}
