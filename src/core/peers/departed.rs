//! Which departed members a node still tells others about. `compare` asks this.
//!
//! Foca lists a dead member for four days after it has heard of it. Each newcomer would start that time again and pass the member
//! back, so a fleet's list would grow with each replacement. Only the youngest ones are therefore passed on. All nodes choose the
//! same ones, by their node states. Those are still passed on, and say that the others are gone.

use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::Seed;
use crate::protocol::identity::Identity;
use crate::protocol::message::Standing;
use crate::protocol::node_state::NodeState;
use crate::types::name::NodeName;

/// How many departed members a newcomer lists.
const MAX_PASSED_ON: usize = 16;

pub(super) struct Departed<'a> {
    known: &'a Known,
    /// The boot of the oldest member that is passed on.
    oldest_boot: u64,
}

fn is_former_member(state: &NodeState) -> bool {
    Presence::announced(state).is_some_and(|presence| !presence.is_member())
}

impl<'a> Departed<'a> {
    pub(super) fn new(known: &'a Known) -> Self {
        let former = known.node_states.iter().filter(|state| is_former_member(state));
        let mut boots: Vec<_> = former.map(|state| state.boot).collect();
        boots.sort_unstable();

        Self { known, oldest_boot: boots.into_iter().nth_back(MAX_PASSED_ON - 1).unwrap_or_default() }
    }

    /// Whether this is the standing of an older departed member, which no node needs.
    pub(super) fn is_obsolete(&self, name: &NodeName, standing: Standing) -> bool {
        if !standing.down {
            return false;
        }

        let Some(state) = self.known.node_states.get(name) else { return false };
        is_former_member(state) && state.boot < self.oldest_boot && state.leaving >= Some(standing.generation)
    }

    /// A former seed is always passed on, because its address would otherwise count as a missing server.
    pub(super) fn is_passed_on(&self, identity: &Identity, standing: Standing) -> bool {
        !self.is_obsolete(&identity.name, standing)
            || self.known.settings.seeds.contains(&Seed::Address(identity.address))
    }
}
