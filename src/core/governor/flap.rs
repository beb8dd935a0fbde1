//! The past failures of members, and the gate `flap`, which keeps a member out whose checks have failed several times lately.
//!
//! An unreachable member does not flap, because the fault may be in the network of those that miss it. Only the
//! survivor of two servers rules that out (`dispatcher::guards::silence`).

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Governed, Governor, Published};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::config::{GovernorRules, MAX_FLAP_HOLD};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// The weight of a member's failures halves in this time.
const HALF_LIFE: Duration = Duration::from_secs(600);
/// A member whose failures weigh this much must stay up for a while before it is published again.
const FLAPS: f64 = 1.5;
/// Failures that weigh less are forgotten.
const MIN_WEIGHT: f64 = 0.1;
/// Any other removal is remembered with at least this weight, but adds none.
const BASE_WEIGHT: f64 = 0.25;

/// Whether a member's silence was its own failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    Likely,
    Confirmed,
    Refuted,
}

/// A member that was removed because of a failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) at: Instant,
    /// How much the member's failures weighed at that time: one each, halved every [`HALF_LIFE`].
    pub(super) weight: f64,
    /// When the member came up again, if it is not published yet.
    pub(super) up_since: Option<Instant>,
    /// Whether the member has been published again since.
    pub(super) is_back: bool,
    /// Whether the member has been up since. Until then a further removal belongs to the same failure.
    pub(super) has_recovered: bool,
    /// If it was removed for its silence, how much its earlier failures weighed.
    pub(super) before_silence: Option<f64>,
}

impl Failure {
    fn weight(&self, now: Instant) -> f64 {
        self.weight * libm::exp2(-now.since(self.at).as_secs_f64() / HALF_LIFE.as_secs_f64())
    }

    /// When the member may be published again, if it stays up.
    pub(super) fn returns_at(&self, rules: &GovernorRules) -> Option<Instant> {
        Some(self.up_since? + self.flap_delay(rules))
    }

    /// How long the member must stay up before it is published again.
    fn flap_delay(&self, rules: &GovernorRules) -> Duration {
        if self.weight < FLAPS {
            return Duration::ZERO;
        }
        let doublings = (self.weight - FLAPS).floor().clamp(0.0, 16.0) as u32;
        rules.flap_hold.saturating_mul(1 << doublings).min(MAX_FLAP_HOLD)
    }
}

impl Governor {
    /// Counts `member` as up only from `time` on. A node's own claim stays up while it stands still or is cut off.
    pub(crate) fn restart_recovery(&mut self, app: &AppName, member: &NodeName, time: Instant) {
        if let Some(failure) = self.apps.get_mut(app).and_then(|governed| governed.failures.get_mut(member)) {
            failure.up_since = failure.up_since.map(|since| since.max(time));
        }
    }

    /// Sets whether the last removal of `member` counts, if that was for its silence.
    pub(crate) fn weigh_removal(&mut self, app: &AppName, member: &NodeName, blame: Blame) {
        let failure = self.apps.get_mut(app).and_then(|governed| governed.failures.get_mut(member));
        if let Some(Failure { weight, before_silence: Some(before), .. }) = failure {
            // A weight that is in a decision may outlive its refutation. So a likely one is added only if it closes the gate.
            let counts = blame == Blame::Confirmed || blame == Blame::Likely && *before + 1.0 >= FLAPS;
            *weight = if counts { *before + 1.0 } else { before.max(BASE_WEIGHT) };
        }
    }
}

impl Governed {
    /// Records that `member` is removed because it has failed. That counts at once if its checks have failed, and not those of all.
    pub(super) fn record_failure(&mut self, now: Instant, member: NodeName, claim: Option<&AppHealth>) {
        let may_flap = claim.is_some_and(|claim| claim.standing.fails_check() && !claim.is_shared);
        let is_silent = claim.is_some_and(|claim| claim.standing == AppCondition::MemberDown);

        let earlier = self.failures.get(&member);
        let before = earlier.map_or(0.0, |failure| failure.weight(now));
        let (at, weight, before_silence) = match earlier {
            Some(failure) if !failure.has_recovered => (failure.at, failure.weight, failure.before_silence),
            _ if may_flap => (now, before + 1.0, None),
            _ => (now, before.max(BASE_WEIGHT), is_silent.then_some(before)),
        };
        self.failures.insert(
            member,
            Failure { at, weight, up_since: None, is_back: false, has_recovered: false, before_silence },
        );
    }

    /// Follows the recovery of the members that have failed.
    pub(super) fn update_failures(&mut self, now: Instant, claims: &BTreeMap<NodeName, AppHealth>) {
        self.failures.retain(|member, failure| {
            let claim = claims.get(member);
            let is_up = claim.is_some_and(|it| it.standing == AppCondition::Up);
            // A member whose state is unknown at the moment has not failed again.
            let is_unbroken = is_up || claim.is_some_and(|it| it.standing == AppCondition::Unknown);
            failure.up_since = failure.up_since.filter(|_| is_unbroken).or(is_up.then_some(now));
            failure.has_recovered |= is_up;
            failure.is_back |= self.published.contains_key(member) || self.standby.members.contains(member);
            failure.weight(now) >= MIN_WEIGHT
        });
    }

    /// Takes back the last failure of each member that is published again because all others share that failure.
    pub(super) fn forgive_shared_failures(&mut self, claims: &BTreeMap<NodeName, AppHealth>, published: &Published) {
        for (member, failure) in self.failures.iter_mut().filter(|(_, failure)| !failure.is_back) {
            let is_shared = self.shared.is_staying() || claims.get(member).is_some_and(|claim| claim.is_shared);
            if published.contains_key(member) && is_shared {
                (failure.weight, failure.is_back) = (BASE_WEIGHT.max(failure.weight - 1.0), true);
            }
        }
    }

    /// Whether the `flapping` members must enter, because the `others` that are up would serve with fewer than half of
    /// the members that could.
    pub(super) fn needs_flapping(&self, others: Vec<&NodeName>, flapping: &[&NodeName]) -> bool {
        let count = |members: Vec<&NodeName>| match &self.standby.policy {
            Some(policy) => policy.needed(members).len(),
            None => members.len(),
        };
        let with_flapping = count([&others, flapping].concat());
        count(others) * 2 < with_flapping
    }
}
