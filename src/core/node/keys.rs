//! Changing the cluster's keys while the node runs, and predicting which members a change would cut off.
//!
//! The prediction uses the fingerprints in the node states. The driver asks for it on each reload, and refuses a change
//! that would separate this node from a live member.

use super::Node;
use crate::boundary::effect::Effect;
use crate::protocol::keys::{Fingerprints, Keyring};
use crate::types::name::NodeName;
use crate::types::time::Now;

/// The members that this node could not talk to after a change of its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyImpact {
    /// Live members that it talks to now.
    pub cut_off: Vec<NodeName>,
    /// Members that it does not reach now either. They need other keys before they can return.
    pub locked_out: Vec<NodeName>,
}

impl Node {
    /// The keys in use.
    pub fn keys(&self) -> Fingerprints {
        self.known.settings.keys.fingerprints()
    }

    /// Predicts what a change to the keys `new` would do.
    pub fn key_impact(&self, new: Fingerprints) -> KeyImpact {
        let own = self.keys();
        // A member that announces no keys has a release with room for one. It has joined, so that is this node's.
        let assumed = Fingerprints { secondary: None, ..own };

        let listed = self.known.view.members().iter().filter(|(_, member)| !member.presence.has_departed());
        let unseen = self.unseen().into_iter().map(|name| (name, false));
        let members = listed.map(|(name, member)| (name, member.presence.is_running())).chain(unseen);

        let mut impact = KeyImpact::default();
        for (name, is_running) in members {
            let theirs = self.known.node_states.get(name).and_then(|state| state.keys).unwrap_or(assumed);
            if *name == self.known.settings.name || new.can_talk_to(theirs) {
                continue;
            }

            if is_running && own.can_talk_to(theirs) {
                impact.cut_off.push(name.clone());
            } else {
                impact.locked_out.push(name.clone());
            }
        }
        impact
    }

    /// Uses `keys` from now on, whatever [`Self::key_impact`] says. A key that is not among them stops working at once.
    pub fn replace_keys(&mut self, now: Now, keys: Keyring) {
        if keys.fingerprints() == self.keys() {
            return;
        }
        self.peers(now, |it, known| it.replace_keys(known, keys));
        self.carry_out(now, Effect::Announce);
        self.settle(now);
    }
}
