//! What the simulator's tests look at inside this owner.

use std::net::SocketAddr;

use super::{Peers, exchange};
use crate::types::name::NodeName;

impl Peers {
    pub(crate) const fn exchange(&mut self) -> &mut exchange::State {
        &mut self.exchange
    }

    /// Where a peer that has proven to be alive was last heard.
    pub(crate) fn proven_address(&self, name: &NodeName) -> Option<SocketAddr> {
        self.contacts.known(name)?.1
    }
}
