//! What the tests of whole nodes look at inside this owner.

use std::net::SocketAddr;

use super::Peers;
use crate::types::name::NodeName;

pub(crate) use super::exchange::State as Exchange;

impl Peers {
    pub(crate) fn exchange(&mut self) -> &mut Exchange {
        &mut self.exchange
    }

    /// The boot of a peer that has proven to be alive, and where it was last heard.
    pub(crate) fn known(&self, name: &NodeName) -> Option<(u64, Option<SocketAddr>)> {
        self.contacts.known(name)
    }
}
