//! The order of the nodes that wait for a turn. Broken ones go first, because they have the least to lose.

use std::time::Duration;

use super::Facts;
use crate::cluster::known::Known;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::turn::Turn;
use crate::types::name::NodeName;
use crate::types::status::TurnPhase;

/// Nodes that ask together have heard of each other after this time. Each place in the queue waits as long again, so the
/// first one usually claims alone, and one that cannot claim delays the others only briefly.
const STEP: Duration = Duration::from_secs(1);

/// The turns of the other running members.
fn others(known: &Known) -> impl Iterator<Item = (&NodeName, Turn)> {
    known.running_others().filter_map(|(name, _)| Some((name, known.turn(name)?)))
}

fn waiting(known: &Known) -> impl Iterator<Item = (&NodeName, Turn)> {
    others(known).filter(|(_, turn)| turn.phase == TurnPhase::Waiting)
}

pub(super) fn next_ticket(known: &Known) -> u16 {
    waiting(known).map(|(_, turn)| turn.ticket.saturating_add(1)).max().unwrap_or_default()
}

/// The lowest rank goes first: the member with the most failed applications, and then the one that has waited longest.
pub(super) fn rank<'a>(known: &Known, facts: &Facts<'_>, member: &'a NodeName, ticket: u16) -> impl Ord + use<'a> {
    let apps = known.view.members().get(member).into_iter().flat_map(|it| &it.apps);
    let failed = apps.filter(|(_, app)| app.state == AppState::Down || app.observed.is_some());
    (std::cmp::Reverse(failed.filter(|(name, _)| !facts.governor.follows_primary(name)).count()), ticket, member)
}

/// For how long the way must be free before this node claims the turn.
pub(super) fn delay(known: &Known, facts: &Facts<'_>, ticket: u16) -> Duration {
    let own = rank(known, facts, &known.settings.name, ticket);
    STEP * (1 + waiting(known).filter(|(name, turn)| rank(known, facts, name, turn.ticket) < own).count() as u32)
}

/// Whether another member waits to do this work, or is doing it.
pub(super) fn is_pending(known: &Known, job: ShortDigest) -> bool {
    others(known).any(|(_, turn)| turn.job == job && turn.phase != TurnPhase::Done)
}
