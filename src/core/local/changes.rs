//! Detects changes in the cluster: the view is brought up to date from the membership, the node states and the
//! observers, and compared with what it was before.

use super::Local;
use crate::cluster::known::Known;
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::view::Fact;
use crate::protocol::identity::Identity;
use crate::types::dirty::Dirty;
use crate::types::event::Event;
use crate::types::time::Now;

impl Local {
    /// Brings the view up to date, and returns what has happened since the last look.
    pub(crate) fn look(
        &mut self,
        known: &mut Known,
        now: Now,
        dirty: &Dirty,
        is_degraded: impl Fn(&Identity) -> bool,
    ) -> Vec<Event> {
        // The next look compares with what the view takes in now.
        known.membership.record_states();

        let own = known.membership.identity().clone();
        let departure =
            |name| known.node_states.get(name).and_then(Presence::announced).unwrap_or(Presence::Gone(None));
        let own_presence = if known.is_leaving { departure(&own.name) } else { Presence::Running(Reach::Direct) };

        let (mut observed, unreached_families) = Self::observed_down(known);
        known.view.unreached_families = unreached_families;
        let mut apps = known.view.members().values().flat_map(|member| member.apps.values());
        let was_observed = apps.any(|app| app.observed.is_some());
        let dirty = if observed.is_empty() && !was_observed { dirty } else { &Dirty::All };

        let own_fact = Fact {
            name: &own.name,
            address: own.address,
            generation: own.generation,
            presence: own_presence,
            node_state: known.node_states.get(&own.name),
            observed: observed.remove(&own.name).unwrap_or_default(),
        };

        let members = known.membership.members().filter(|(identity, _)| dirty.includes(&identity.name));
        let facts = members.map(|(identity, standing)| {
            let node_state = known.node_states.get(&identity.name);
            let presence = if known.node_states.has_left(identity) {
                departure(&identity.name)
            } else if standing.down {
                Presence::Dead
            } else if is_degraded(identity) {
                Presence::Running(Reach::TcpOnly)
            } else if standing.suspect {
                Presence::Running(Reach::Suspect)
            } else {
                Presence::Running(Reach::Direct)
            };
            let Identity { name, generation, address } = identity;
            let observed = observed.remove(name).unwrap_or_default();
            Fact { name, address: *address, generation: *generation, presence, node_state, observed }
        });
        let events = known.view.update(now.wall, &own.name, dirty, std::iter::once(own_fact).chain(facts));

        self.choose_observed(known, now.at);
        self.recheck_remote_handlers();

        // What a newcomer sees for the first time is no news to the cluster, up to the moment at which it joined.
        let is_joined = known.is_joined();
        let was_joined = std::mem::replace(&mut self.looked_joined, is_joined);
        if was_joined { events } else { Vec::new() }
    }
}
