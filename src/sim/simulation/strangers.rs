//! A cancelled server's address goes to a stranger: [`Invariant::NoStranger`].
//!
//! The judge reads only the provider's zone. It runs before each change of a record or of the faults, and after healing.

use std::net::IpAddr;

use picored_core::types::visit::Reply;

use super::Simulation;
use crate::{Invariant, What};

impl Simulation {
    /// Gives an address that has left DNS to a stranger, whose page has this digest.
    pub fn give_to_stranger(&mut self, address: IpAddr, digest: Option<u64>) {
        self.fault(None, format!("{address} goes to a stranger"));
        self.visits.strangers.insert(address);
        self.visits.replies.insert(address, Reply::Status(200));
        self.visits.digests.insert(address, digest);
    }

    /// Returns those addresses to their servers.
    pub fn remove_strangers(&mut self) {
        self.fault(None, "the strangers' addresses return");
        for address in std::mem::take(&mut self.visits.strangers) {
            self.visits.replies.remove(&address);
            self.visits.digests.remove(&address);
        }
    }

    pub(super) fn judge_strangers(&mut self) {
        for address in self.visits.strangers.clone() {
            if self.template.apps.iter().any(|app| self.addresses(&app.name).contains(&address)) {
                self.note(None, What::Broken(Invariant::NoStranger.broken(format!("{address} is published"))));
            }
        }
    }
}
