//! The leader takes the vote of a dead member that is not expected back, so that it can be forgotten.
//!
//! Taking the vote alone would allow two leaders: no vote is on a disk, and restarted nodes count the members that they
//! remember. Only forgetting changes that memory. Nobody confirms it, so voters go one at a time. Two lists that differ
//! by one voter have no separate majorities.

use super::Election;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// Deaths never reduce the voters below this number.
pub(super) const MIN_VOTERS: usize = 3;
/// After a member has gone, the others have this many leases to persist that.
const PAUSE_LEASES: u32 = 2;

impl Election {
    /// Chooses the next of these `lost` members to lose its vote. Returns those that a majority knows to have none.
    pub(crate) fn drop_lost(&mut self, now: Instant, lost: Vec<NodeName>) -> Vec<NodeName> {
        self.lost_voter = None;
        if !self.lead.is_accepted() || self.lead.state().before.is_some() || self.voters().count() < MIN_VOTERS {
            return Vec::new();
        }

        let (voters, dropped): (Vec<_>, Vec<_>) = lost.into_iter().partition(|name| self.lead.is_voter(name));
        let pause = self.lead.lease() * PAUSE_LEASES;
        if dropped.is_empty() && self.size.left_since.values().all(|since| now.since(*since) >= pause) {
            // A member whose address has a new owner counts no more, so it can always go.
            self.lost_voter = voters.into_iter().min_by_key(|name| self.lead.counts(name));
        }
        dropped
    }
}
