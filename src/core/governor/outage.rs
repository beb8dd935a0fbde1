//! What is published while no member is healthy and no fallback is in force.
//!
//! A check can be wrong about a site that works, but a server that is off serves nobody. So the first of these that is not
//! empty is published:
//!
//! 1. The running members that were published before the failure began.
//! 2. The other running members, as far as the policy would publish them.
//! 3. The last members, although they are off.
//!
//! A published member whose site may have outlived its daemon stays beside them (`publisher/away.rs`).
//!
//! A member that refuses connections counts as off, as long as another one is known to accept them.
//!
//! A member that an operator has taken out may stay, but is never added. It has not failed, so it brings back no member
//! that has. In the primary mode no member is added, because a failed check means that it is a replica.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Governed, Governor, Published, Role};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::config::Mode;
use crate::protocol::node_state::Symptom;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Endpoint;

/// Removals that follow each other within this time belong to one failure, as when load moves from server to server.
const MAX_GAP: Duration = Duration::from_secs(60);

impl Governor {
    /// Sets whether the DNS record of `app` has only servers that are gone. A node that has started since does not know
    /// them as members.
    pub fn set_abandoned(&mut self, app: &AppName, is_abandoned: bool) {
        self.apps.entry(app.clone()).or_default().is_abandoned = is_abandoned;
    }
}

impl Governed {
    /// The members to publish although none is healthy. The other published members leave through the gates.
    pub(super) fn last_resort(&self, role: Role, claims: &BTreeMap<NodeName, AppHealth>) -> Published {
        let last = self.last_members(claims);

        let mut serving = last.clone();
        serving.retain(|member, _| claims.get(member).is_some_and(|claim| claim.is_running));

        if role == Role::Leads && !self.standby.follows_primary() && self.may_add(claims) {
            for member in self.additions(claims, &serving) {
                serving.insert(member.clone(), claims[member].endpoints.clone());
            }
        }

        // A member that refuses connections counts as off, if another one accepts them.
        if serving.keys().any(|member| accepts_connections(&claims[member])) {
            serving.retain(|member, _| claims[member].symptom != Symptom::Refused);
        }

        // A server that has moved is not at its old addresses.
        for (member, endpoints) in &mut serving {
            let claim = &claims[member];
            if claim.standing.fails_check() && has_moved(claim, endpoints) {
                endpoints.clone_from(&claim.endpoints);
            }
        }

        // A site may have outlived its daemon.
        for (member, endpoints) in &last {
            if claims.get(member).is_some_and(|claim| claim.may_serve) {
                serving.insert(member.clone(), endpoints.clone());
            }
        }

        // The record never becomes empty, even if all its servers are off.
        if serving.is_empty() { last } else { serving }
    }

    /// The published members that may stay. An operator's order to take a member out applies if another member is held.
    fn last_members(&self, claims: &BTreeMap<NodeName, AppHealth>) -> Published {
        let mut last = self.published.clone();
        let is_another_held = last.keys().any(|member| !is_taken_out(claims, member) && claims[member].is_held);
        if is_another_held {
            last.retain(|member, _| !is_taken_out(claims, member));
        }
        last
    }

    /// Whether it is certain that the record has no healthy server. An application that was never up has no record.
    fn may_add(&self, claims: &BTreeMap<NodeName, AppHealth>) -> bool {
        let has_record = !self.published.is_empty() || self.is_abandoned && self.standby.fallback.is_empty();
        let may_be_healthy = |(member, claim): (&NodeName, &AppHealth)| {
            self.published.contains_key(member) && (claim.standing == AppCondition::Unknown || claim.is_unconfirmed)
        };
        has_record && !self.standby.is_waiting && !claims.iter().any(may_be_healthy)
    }

    /// The failing members to publish beside those that are published and `running`.
    fn additions<'a>(&self, claims: &'a BTreeMap<NodeName, AppHealth>, running: &Published) -> Vec<&'a NodeName> {
        let failing = claims.iter().filter(|(member, claim)| {
            claim.standing.fails_check() && !claim.endpoints.is_empty() && !self.published.contains_key(*member)
        });
        let mut failing: Vec<_> = failing.map(|(member, _)| member).collect();
        let policy = self.standby.policy.as_ref();
        let is_held = claims.iter().any(|it| self.is_reserved(it));
        if policy.is_none_or(|policy| policy.mode == Mode::All) {
            let is_taken_out = |member: &NodeName| claims[member].standing == AppCondition::TakenOut;
            let mut recent = if running.keys().any(is_taken_out) { Vec::new() } else { self.removed_in_this_failure() };
            recent.extend(&self.published_in_outage);
            let restored: Vec<_> = failing.iter().copied().filter(|member| recent.contains(member)).collect();
            if !restored.is_empty() {
                return restored;
            }
        }
        match policy {
            _ if !running.is_empty() => Vec::new(),
            // No backup enters for a member that an operator holds.
            Some(_) if is_held => Vec::new(),
            Some(policy) => {
                if failing.iter().any(|member| !claims[*member].is_unusable) {
                    failing.retain(|member| !claims[*member].is_unusable);
                }
                policy.needed(failing)
            }
            None => failing,
        }
    }

    /// The members that were removed since no member is healthy, and those whose removals led up to that.
    fn removed_in_this_failure(&self) -> Vec<&NodeName> {
        let Some(mut next) = self.standby.down_since else { return Vec::new() };
        let mut removed: Vec<_> = self.failures.iter().filter(|(_, failure)| !failure.is_back).collect();
        removed.sort_by_key(|(_, failure)| std::cmp::Reverse(failure.at));
        let chain = removed.into_iter().take_while(|(_, failure)| {
            let gap = next.since(failure.at);
            next = next.min(failure.at);
            gap <= MAX_GAP
        });
        chain.map(|(member, _)| member).collect()
    }
}

/// Whether `member` was taken out, or no longer has the application.
fn is_taken_out(claims: &BTreeMap<NodeName, AppHealth>, member: &NodeName) -> bool {
    claims.get(member).is_none_or(|claim| claim.standing == AppCondition::TakenOut)
}

/// Whether a member is known to accept connections, although its check fails.
fn accepts_connections(claim: &AppHealth) -> bool {
    claim.standing == AppCondition::CheckFailed && matches!(claim.symptom, Symptom::Steady | Symptom::Intermittent)
}

/// Whether a member has endpoints, but none of the `published` ones.
fn has_moved(claim: &AppHealth, published: &[Endpoint]) -> bool {
    !claim.endpoints.is_empty() && !claim.endpoints.iter().any(|endpoint| published.contains(endpoint))
}
