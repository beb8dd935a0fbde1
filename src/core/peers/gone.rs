//! Keeps `forget` and `leave` in force through a restart of all nodes. The count of members (`missing`) calls this.
//!
//! The node state that says so lives only in memory. So each node persists the addresses of such servers, and starts with the
//! size that it counted before. A seed at such an address is still greeted, and counts again as soon as a member is there.
//!
//! A stop never gets here, not even with `leave_on_stop`. Otherwise the last server of a shutdown would lead alone after its
//! start, while the others elect a second leader.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::Peers;
use super::exchange::State;
use crate::boundary::Output;
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::protocol::gone::StoredGone;
use crate::protocol::identity::Place;
use crate::types::name::NodeName;

/// Beyond this number of addresses, only those that are still in use are kept.
const MAX_ADDRESSES: usize = 128;

fn is_gone_for_good(known: &Known, name: &NodeName) -> bool {
    matches!(known.announced_departure(name), Some(Presence::Gone(_))) && !known.is_transient(name)
}

impl State {
    /// The addresses of the servers that this node knows to be gone. Call this before the unseen members are counted, which drops
    /// the gone ones.
    pub(super) fn find_gone(&self, known: &Known) -> BTreeSet<SocketAddr> {
        let mut addresses = BTreeSet::new();
        for (name, member) in known.view.members() {
            if !member.presence.is_member() && is_gone_for_good(known, name) {
                addresses.insert(member.address);
            }
        }

        for (name, address) in &self.unseen {
            if !known.view.members().contains_key(name) && is_gone_for_good(known, name) {
                addresses.insert(*address);
            }
        }
        addresses
    }

    /// Records the addresses that were `found` to be gone, and the number of `members` that count now.
    pub(super) fn update_gone(&mut self, known: &Known, found: BTreeSet<SocketAddr>, members: usize) {
        let mut addresses = &self.gone.addresses | &found;
        if !addresses.is_empty() {
            for (_, member) in known.view.current() {
                addresses.remove(&member.address);
            }
        }

        let lost = addresses.difference(&self.gone.addresses).count();
        self.gone.size = self.gone.size.saturating_sub(lost).max(members);
        self.gone.peak_size = self.gone.peak_size.max(members);

        if addresses.len() > MAX_ADDRESSES {
            addresses.retain(|address| self.is_seed(address) || found.contains(address));
        }
        self.gone.addresses = addresses;
        self.update_gone_names();
    }

    /// The operator may delete the host name of a forgotten server. That name must not count as a server that cannot be looked up.
    fn update_gone_names(&mut self) {
        self.gone.names.retain(|name| self.named.contains_key(name));

        for (name, found) in self.named.iter().filter(|(_, found)| !found.is_empty()) {
            if found.is_subset(&self.gone.addresses) {
                self.gone.names.insert(name.clone());
            } else {
                self.gone.names.remove(name);
            }
        }
    }
}

impl Peers {
    /// Persists the gone servers if they have changed. A cluster that has lost no server writes nothing.
    pub(super) fn persist_gone(&mut self, known: &Known) {
        if !known.is_joined() || known.is_leaving {
            return;
        }

        let State { gone, stored_gone, .. } = &mut self.exchange;
        let is_unused = gone.is_empty() && stored_gone.is_empty();
        if is_unused || gone == stored_gone {
            return;
        }

        stored_gone.clone_from(gone);
        self.out.output(Output::PersistGone(gone.clone()));
    }
}

/// What still holds of the `stored` servers when a node starts.
pub(crate) fn recall_gone(stored: StoredGone, remembered: &[Place]) -> StoredGone {
    // A node that has lost its list of members needs all that its config says.
    if remembered.is_empty() {
        return StoredGone::default();
    }

    let mut gone = if stored.is_empty() { StoredGone::default() } else { stored };
    for (_, address) in remembered {
        gone.addresses.remove(address);
    }
    gone.size = gone.size.max(remembered.len());
    gone.peak_size = gone.peak_size.max(gone.size);
    gone
}
