//! Connects the owners so that the leader forgets a dead member that had `leave_on_stop`.
//!
//! Such a member is *lost*. It counts for no majority, and no operator has to repair it. To handlers it stays a dead
//! member, because it may only be cut off: a firewall list without it would keep it out for good.

use std::time::Duration;

use super::Node;
use crate::cluster::presence::Presence;
use crate::cluster::view::Member;
use crate::local::Local;
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// How long a member must have been dead.
const LOST_AFTER: Duration = Duration::from_secs(10);
/// How long to wait for a provider that has not carried out the removal. One refused zone must not cost the majority.
const MAX_PROVIDER_WAIT: Duration = Duration::from_secs(600);

impl Node {
    /// Follows the members that come and go. Does nothing in a cluster without `leave_on_stop`.
    pub(super) fn follow_fleet(&mut self, now: Now) {
        if !self.known.is_fleet() {
            return;
        }

        if self.election.has_quorum(&self.known, now.at) {
            let voters = self.election.voters().cloned().collect();
            self.peers(now, |it, known| it.remember_voters(known, now.at, voters));
        }

        let mut lost = self.lost_members(now);
        if !self.known.safeguards.has(Safeguard::Forgetting) {
            lost.retain(|name| self.election.voters().any(|voter| voter == name));
        }
        for name in self.election.drop_lost(now.at, lost) {
            Local::forget_lost(&mut self.known, now.at, &name);
        }

        if self.election.leads(now.at) && self.turns.has_holders() {
            for (name, turn) in self.turns(now, |it, known, facts| it.abandoned(known, facts)) {
                Local::end_turn(&mut self.known, now.at, &name, turn);
            }
        }
    }

    /// The members that may be forgotten, and that a majority of the voters misses. Only the leader finds any.
    fn lost_members(&mut self, now: Now) -> Vec<NodeName> {
        if !self.election.leads(now.at) || self.known.majority_for(now.at) < LOST_AFTER {
            return Vec::new();
        }

        let given_up = self.election(now, |it, known, facts| it.given_up(known, facts, now.at));
        let mut lost = Vec::new();
        for (name, member) in self.known.view.members() {
            let is_given_up = given_up.contains_key(&member.digest) || self.publisher.given_up().contains(name);
            if is_given_up && self.may_forget(now.at, name, member) {
                lost.push(name.clone());
            }
        }
        lost
    }

    /// Forgetting passes every gate and ends the member's holds, so it must have nothing left to change.
    fn may_forget(&self, now: Instant, name: &NodeName, member: &Member) -> bool {
        let known = &self.known;
        if member.presence != Presence::Dead || !known.is_transient(name) || !member.holding.is_empty() {
            return false;
        }
        if member.apps.keys().any(|app| self.publisher.governor().is_published(app, name)) {
            return false;
        }

        let is_in_dns = known.published_last().any(|(receipt, _)| receipt.has_published(name));
        let wait = if is_in_dns { MAX_PROVIDER_WAIT } else { LOST_AFTER };
        known.membership.verdict(name).is_some_and(|verdict| now.since(verdict.since) >= wait)
    }
}
