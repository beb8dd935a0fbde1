//! Applies an application's [`Policy`] to its published set: members enter from standby and return to it, and the
//! fallback replaces a set in which nothing is healthy.

use std::collections::{BTreeMap, BTreeSet};

use super::policy::{Candidates, Policy};
use super::{Conditions, Gate, Governed, Governor, Published, Role, family};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::config::Mode;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Endpoint;
use crate::types::time::Instant;

/// The part of an application's state that only a policy needs.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) policy: Option<Policy>,
    /// The members that are up, and not published because they are not needed. In the primary mode, also the
    /// unpublished members whose check fails.
    pub(super) members: BTreeSet<NodeName>,
    /// The endpoints of the fallback, while it is in force.
    pub(super) fallback: Vec<Endpoint>,
    /// Since when no member has been up.
    pub(super) down_since: Option<Instant>,
    /// Whether a member that was published before all nodes restarted may still return.
    pub(super) is_waiting: bool,
}

impl State {
    pub(super) fn follows_primary(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.mode == Mode::Primary)
    }

    /// When the fallback is due, unless a member comes up.
    pub(super) fn fallback_at(&self) -> Option<Instant> {
        let policy = self.policy.as_ref().filter(|it| !it.fallback.is_empty() && self.fallback.is_empty())?;
        Some(self.down_since? + policy.fallback_after)
    }

    /// Puts the policy's fallback in force. If the config has none any more, the last one stays.
    fn publish_fallback(&mut self) {
        if let Some(policy) = self.policy.as_ref().filter(|it| !it.fallback.is_empty()) {
            self.fallback.clone_from(&policy.fallback);
        }
    }
}

impl Governor {
    /// Sets the policy of `app` for the next updates. While `is_waiting`, a member that is published but unknown to
    /// this node keeps its place.
    pub fn set_policy(&mut self, app: &AppName, policy: Option<Policy>, is_waiting: bool) {
        let standby = &mut self.apps.entry(app.clone()).or_default().standby;
        (standby.policy, standby.is_waiting) = (policy, is_waiting);
    }

    /// The policy of `app`, unless all its members have the default settings.
    pub fn policy(&self, app: &AppName) -> Option<&Policy> {
        self.apps.get(app)?.standby.policy.as_ref()
    }

    /// Whether `app` has the primary mode.
    pub fn follows_primary(&self, app: &AppName) -> bool {
        self.apps.get(app).is_some_and(|governed| governed.standby.follows_primary())
    }

    /// Whether `member` is not published for `app` because it is not needed, or because it is not the primary.
    pub fn is_standby(&self, app: &AppName, member: &NodeName) -> bool {
        self.apps.get(app).is_some_and(|governed| governed.standby.members.contains(member))
    }

    /// The endpoints of the fallback of `app`, while they are published.
    pub fn fallback(&self, app: &AppName) -> Option<&[Endpoint]> {
        self.apps.get(app).map(|governed| &*governed.standby.fallback).filter(|endpoints| !endpoints.is_empty())
    }

    /// Takes over that exactly the members for which `is_in` is true are published, or else the fallback.
    pub fn adopt_exactly(
        &mut self,
        app: &AppName,
        claims: &BTreeMap<NodeName, AppHealth>,
        is_in: impl Fn(&NodeName) -> bool,
        is_fallback: bool,
    ) {
        let governed = self.apps.entry(app.clone()).or_default();
        governed.published.retain(|member, _| is_in(member));
        for (member, claim) in claims.iter().filter(|(member, _)| is_in(member)) {
            governed.published.entry(member.clone()).or_insert_with(|| claim.endpoints.clone());
        }
        if is_fallback {
            governed.standby.publish_fallback();
        }
        governed.set_wanted();
    }
}

impl Governed {
    /// Returns those of the `available` members that must enter, and puts the others on standby. `serving` has the
    /// published members that are up. The leader removes the members that are not needed any more from both sets.
    pub(super) fn select<'a>(
        &mut self,
        role: Role,
        claims: &'a BTreeMap<NodeName, AppHealth>,
        available: Vec<&'a NodeName>,
        serving: &mut Published,
        delays: &mut BTreeMap<NodeName, Gate>,
    ) -> Vec<&'a NodeName> {
        let before = std::mem::take(&mut self.standby.members);
        let Some(policy) = &self.standby.policy else { return available };
        let candidates = Candidates {
            serving: claims.keys().filter(|member| serving.contains_key(*member)).collect(),
            reserved: claims.iter().filter(|it| self.is_reserved(*it)).map(|(name, _)| name).collect(),
            available,
        };
        let mut impaired = family::to_replace(&candidates, claims);
        let healthy = || candidates.serving.iter().chain(&candidates.available).copied();
        if healthy().any(|member| !claims[member].is_unusable && !impaired.contains(&member)) {
            impaired.extend(healthy().filter(|member| claims[*member].is_unusable));
        }
        if policy.mode == Mode::Primary {
            // Only the application may move its primary.
            impaired.clear();
        }
        let mut choice = policy.choose(&candidates, &impaired);
        let surplus = self.published.keys().filter(|member| policy.is_surplus(&choice, member));
        let mut surplus: Vec<_> = surplus.cloned().collect();
        if self.standby.is_waiting {
            choice.entering.retain(|member| policy.always_publishes(member));
            surplus.clear();
        }
        let mut standby: BTreeSet<_> = candidates.available.iter().map(|member| (*member).clone()).collect();
        standby.retain(|member| !choice.entering.contains(&member));
        // A mere suspicion does not end a standby.
        let is_unknown = |member: &NodeName| claims.get(member).is_some_and(|it| it.standing == AppCondition::Unknown);
        standby.extend(before.into_iter().filter(|member| is_unknown(member) && !self.published.contains_key(member)));
        let mode = policy.mode;
        for member in surplus {
            let claim = claims.get(&member);
            let standing = claim.map_or(AppCondition::TakenOut, |claim| claim.standing);
            if mode == Mode::All && claim.is_some_and(|it| it.is_held) && standing != AppCondition::TakenOut {
                delays.insert(member, Gate::Operator);
            } else if self.shared.is_open() && matches!(standing, AppCondition::Up | AppCondition::Unknown) {
                // The better members may pass only because this one takes a part of the load.
                delays.insert(member, Gate::Shared);
            } else if role == Role::Leads && (mode != Mode::All || !standing.has_failed()) {
                // The gates that preserve capacity do not apply, because enough other members take over.
                serving.remove(&member);
                self.published.remove(&member);
                if standing == AppCondition::Up {
                    standby.insert(member);
                } else if standing.has_failed() {
                    self.displaced.push(member);
                }
            }
        }
        if mode == Mode::Primary {
            let replicas = claims.iter().filter(|(_, claim)| claim.standing == AppCondition::CheckFailed);
            standby.extend(replicas.map(|(name, _)| name).filter(|it| !self.published.contains_key(*it)).cloned());
        }
        self.standby.members = standby;
        choice.entering
    }

    /// Notes whether any member is up, and follows a change of the fallback's addresses.
    pub(super) fn watch_outage(&mut self, now: Instant, claims: &BTreeMap<NodeName, AppHealth>) {
        let is_down = claims.values().all(|claim| claim.standing != AppCondition::Up);
        self.standby.down_since = self.standby.down_since.or(Some(now)).filter(|_| is_down);
        if is_down {
            self.published_in_outage.extend(self.published.keys().cloned());
        } else {
            self.published_in_outage.clear();
        }
        if !self.standby.fallback.is_empty() {
            self.standby.publish_fallback();
        }
    }

    /// Puts the fallback in force if it is due, and returns whether it did. A member that is reserved stays instead.
    pub(super) fn fall_back(&mut self, conditions: &Conditions, claims: &BTreeMap<NodeName, AppHealth>) -> bool {
        let is_due = self.standby.fallback_at().is_some_and(|at| at <= conditions.now);
        let blocks = |(member, claim): (&NodeName, &AppHealth)| {
            let is_starting = self.published.is_empty() && claim.standing == AppCondition::Unknown;
            is_starting || self.is_reserved((member, claim))
        };
        if !is_due || conditions.role != Role::Leads || self.standby.is_waiting || claims.iter().any(blocks) {
            return false;
        }
        let has_failed = |member: &&NodeName| claims.get(*member).is_some_and(|claim| claim.standing.has_failed());
        self.displaced.extend(self.published.keys().filter(has_failed).cloned());
        self.standby.publish_fallback();
        true
    }

    /// Whether a member is published and not up, but must not be replaced.
    pub(super) fn is_reserved(&self, (member, claim): (&NodeName, &AppHealth)) -> bool {
        let is_kept = claim.standing.has_failed() && (claim.is_held || claim.is_unconfirmed);
        (is_kept || claim.standing == AppCondition::Unknown) && self.published.contains_key(member)
    }
}
