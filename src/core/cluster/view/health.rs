//! The health of an application on a member, as far as it follows from gossip.
//!
//! The view stores it with the time of its last change. `dispatcher::instances` adds what depends on the clock and on the
//! published sets.

use super::{Fact, MemberApp};
use crate::cluster::presence::Presence;
use crate::protocol::node_state::AppState;
use crate::types::instance::Health;

pub(super) fn health(fact: &Fact<'_>, app: &MemberApp, before: Option<&MemberApp>) -> Health {
    let is_stopping = fact.node_state.is_some_and(|state| state.is_stopping);
    let has_turn = fact.node_state.and_then(|state| state.turn).is_some_and(|turn| turn.phase.is_open());

    match (fact.presence, app.state) {
        _ if app.up => Health::Healthy,
        (Presence::Lost, _) => Health::Unreachable,
        (Presence::Stopped { .. } | Presence::Gone(_), _) => Health::Stopped,
        (_, AppState::Maintenance) if is_stopping => Health::Stopped,
        // An operator who has booted a rescue system must not have the server reset. A turn has no such operator.
        (Presence::Dead, AppState::Maintenance) if !has_turn => Health::Maintenance,
        (Presence::Dead, _) => Health::Unreachable,
        (_, AppState::Maintenance) => Health::Maintenance,
        // Otherwise a dead server that returns with a broken site would look repaired until its first checks have failed.
        (_, AppState::Unknown) if before.is_some_and(|before| before.health.is_failure()) => Health::Failing,
        (_, AppState::Unknown) => Health::Unknown,
        (_, AppState::Up | AppState::Down) => Health::Failing,
    }
}
