//! Forgetting members that are gone for good.
//!
//! A node that is down or stopped is a member until it is forgotten. That happens by itself after 72 h, while there is a
//! leader and this node is not alone. A stopped one only loses its vote earlier, and `node::lost` hurries for one that had
//! `leave_on_stop`. To forget a member, a node gossips in its place that it has left.
//! If the member returns, it has a newer generation and is a member again.

use super::Local;
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::membership::FORGET_AFTER;
use crate::protocol::node_state::{NodeState, RENEWALS, Version};
use crate::types::name::NodeName;
use crate::types::snapshot::{Departure, MemberState};
use crate::types::time::{Instant, Now};

/// Why a member is not forgotten.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForgetError {
    /// No member has this name.
    #[error("no server is named {0}")]
    Unknown(NodeName),
    /// The member is not down.
    #[error("{0} is {1}: only a server that is down can be forgotten; {how}", how = how_to_be_down(*.1))]
    NotDown(NodeName, MemberState),
}

fn how_to_be_down(state: MemberState) -> &'static str {
    match state {
        MemberState::Suspect => "wait until it is, some seconds from now",
        _ => "stop picored there",
    }
}

impl Local {
    /// Forgets a member on an operator's order. That also ends its `turn`, which is open since this node state.
    pub(crate) fn forget(
        known: &mut Known,
        now: Now,
        name: &NodeName,
        is_unseen: bool,
        turn: Option<Version>,
    ) -> Result<(), ForgetError> {
        let generation = match known.view.members().get(name) {
            Some(member) => match member.presence {
                Presence::Running(_) => return Err(ForgetError::NotDown(name.clone(), member.presence.spelling().0)),
                Presence::Gone(_) if member.holding.is_empty() && turn.is_none() => return Ok(()),
                _ => member.generation,
            },
            // A member that was not seen since this node started is missed all the same. Other nodes may have heard of
            // its last generation.
            None if known.has_lost_its_vote(name) && turn.is_none() => return Ok(()),
            None => match (known.node_states.get(name), turn) {
                (Some(node_state), _) => node_state.boot.saturating_add(RENEWALS),
                (None, Some((boot, _))) => boot.saturating_add(RENEWALS),
                (None, None) if is_unseen => 0,
                (None, None) => return Err(ForgetError::Unknown(name.clone())),
            },
        };

        let state = Self::gone_state(known, name, generation);
        known.spread(now.at, without_turn(state, turn));
        Ok(())
    }

    /// Forgets a dead member that had `leave_on_stop`. Its turn stays open.
    pub(crate) fn forget_lost(known: &mut Known, now: Instant, name: &NodeName) {
        if let Some(member) = known.view.members().get(name) {
            let state = Self::gone_state(known, name, member.generation);
            known.spread(now, NodeState { is_transient: true, ..state });
        }
    }

    /// Ends the `turn` of a member that is gone, which is open since this node state.
    pub(crate) fn end_turn(known: &mut Known, now: Instant, name: &NodeName, turn: Version) {
        if let Some(said) = known.node_states.get(name).cloned() {
            let state = NodeState { sequence: said.sequence.saturating_add(1), ..said };
            known.spread(now, without_turn(state, Some(turn)));
        }
    }

    /// Forgets the members that have been down or stopped for [`FORGET_AFTER`], if this node may. Their turns
    /// stay open.
    pub(crate) fn forget_the_long_gone(known: &mut Known, now: Instant) {
        for (name, generation) in Self::long_gone(known, now) {
            known.spread(now, Self::gone_state(known, &name, generation));
        }
    }

    /// The members that have been down or stopped for that long, with their generation.
    pub(crate) fn long_gone(known: &Known, now: Instant) -> Vec<(NodeName, u64)> {
        let mut overdue = Vec::new();
        for (name, member) in known.view.members() {
            let is_away = member.presence.has_failed() || member.presence.is_stopped();
            if !is_away || !known.may_forget() {
                continue;
            }

            let Some(verdict) = known.membership.verdict(name) else { continue };
            if now.since(verdict.since) >= FORGET_AFTER {
                overdue.push((name.clone(), member.generation));
            }
        }
        overdue
    }

    /// Gossips that a stopped member counts no more, as the leader has dropped it from the voters. Its holds stay.
    pub(crate) fn end_vote(known: &mut Known, now: Instant, name: &NodeName) {
        if let Some(said) = known.node_states.get(name).filter(|said| said.keeps_vote).cloned() {
            let (sequence, departure) = (said.sequence.saturating_add(1), Some(Departure::Stopped));
            known.spread(now, NodeState { sequence, keeps_vote: false, departure, ..said });
        }
    }

    fn gone_state(known: &Known, name: &NodeName, generation: u64) -> NodeState {
        let said = known.node_states.get(name).cloned();
        let mut node_state = said.unwrap_or_else(|| NodeState::nothing(name.clone(), generation));
        node_state.sequence = node_state.sequence.saturating_add(1);
        (node_state.leaving, node_state.keeps_vote) = (Some(generation), false);
        node_state.departure = Some(Departure::Forgotten);
        node_state.is_transient = false;
        node_state.holding.clear();
        node_state
    }
}

/// `state` without a turn, in a version that outranks the one with this `turn`.
fn without_turn(state: NodeState, turn: Option<Version>) -> NodeState {
    let (boot, sequence) =
        turn.map(|(boot, sequence)| (boot, sequence.saturating_add(1))).unwrap_or_default().max(state.version());
    NodeState { boot, sequence, turn: None, ..state }
}
