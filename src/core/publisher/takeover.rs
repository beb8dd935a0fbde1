//! What was decided before: a new leader takes it over, and the other nodes follow it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Publisher};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Members;
use crate::protocol::vote::{MAX_OUT, Out};
use crate::publisher::governor::{Past, Role};
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Now, Wall};

/// Two nodes may differ by this many seconds about when a member was taken out.
const SAME_TIME: u64 = 2;
/// The number that stands for a weight of one in a decision.
const WEIGHT: f64 = 16.0;

impl Publisher {
    /// What the leader has decided about a member. If there has never been a leader, the newest receipt tells it.
    fn past(known: &Known, facts: &Facts<'_>, time: Now, app: &AppName, member: &NodeName) -> Past {
        let state = facts.decisions;
        if state.ballot.is_none() {
            let Some((ago, receipt)) = known.newest_receipt(time, app) else { return Past::Published };
            return match receipt.failure(ago, member) {
                _ if receipt.has_published(member) => Past::Published,
                Some((ago, weight)) => Past::Failed(ago, weight),
                None => Past::Out,
            };
        }
        let (app, member) = (ShortDigest::of_held(app.as_str()), ShortDigest::of_node(member));
        match state.out.iter().find(|out| (out.app, out.member) == (app, member)) {
            None => Past::Published,
            Some(Out { weight: 0, .. }) => Past::Out,
            Some(Out { since, weight, .. }) => {
                Past::Failed(time.wall.since(Wall(since.saturating_mul(1000))), f64::from(*weight) / WEIGHT)
            }
        }
    }

    /// Keeps the last receipt from before this node had a leader. Later ones lack the members that have not returned yet,
    /// although their addresses are still in the DNS record.
    fn keep_last_receipt(&mut self, known: &Known, time: Now, app: &AppName) {
        if !known.awaits_returns {
            self.found.clear();
        } else if !known.sees_majority()
            && let Some((_, receipt)) = known.newest_receipt(time, app)
        {
            self.found.insert(app.clone(), receipt.clone());
        }
    }

    /// Takes over what the leader has decided. The leader itself does so for members that it meets for the first time.
    /// After a power cut they may return later than others, and still be in the DNS record.
    pub(super) fn adopt(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        time: Now,
        app: &AppName,
        claims: &BTreeMap<NodeName, AppHealth>,
    ) {
        self.keep_last_receipt(known, time, app);
        let met = self.met.entry(app.clone()).or_default();
        let new: BTreeSet<_> = claims.keys().filter(|member| met.insert((*member).clone())).cloned().collect();
        let is_settled = facts.role == Role::Leads && !self.must_adopt;
        if is_settled && new.is_empty() {
            return;
        }
        // What a leader has not taken out is in.
        let is_told = !is_settled && facts.role != Role::Waits;
        let published: BTreeSet<_> = self.governor.published(app).cloned().collect();
        let kept = known.claims.get(app);
        // A new address was never in the DNS record.
        let has_old_address = |claim: &AppHealth| {
            claim.endpoints.iter().any(|it| kept.into_iter().flatten().any(|(address, _)| *address == it.address))
        };
        // Later than that, its address has been taken out.
        let found = self.found.get(app);
        let was_found = |member: &NodeName| known.awaits_returns && found.is_none_or(|it| it.has_published(member));
        let receipt = std::cell::LazyCell::new(|| known.newest_receipt(time, app));
        let is_listed = |member: &NodeName| {
            receipt.is_some_and(|(_, it)| matches!(it.published, Members::These(_)) && it.has_published(member))
        };
        // Voters that restart can forget why a member is out. The receipt knows better if the leader wrote it, or was away.
        // Then the member must answer first.
        let must_answer = |member: &NodeName| {
            let own = &known.settings.name;
            let is_unheard = facts.role == Role::Leads && member != own && !facts.heard.contains_key(member);
            is_unheard
                && receipt.is_some_and(|(_, it)| (it.node == *own || facts.was_away) && !it.has_published(member))
        };
        let past = |member: &NodeName| {
            let claim = &claims[member];
            let is_new = new.contains(member);
            if claim.standing == AppCondition::TakenOut || is_settled && !is_new {
                return None;
            }
            // This node may be wrong about a failure, and must not remove a member that the leader keeps.
            let is_kept = || claim.standing.has_failed() && is_listed(member);
            let is_in = published.contains(member) || is_told && (claim.standing == AppCondition::Up || is_kept());
            // A member that returns stays in the record until its check fails. It may have stopped while nobody led.
            let is_unchecked = claim.standing == AppCondition::Unknown;
            let has_returned =
                || (is_new && was_found(member) || is_unchecked && is_listed(member)) && has_old_address(claim);

            match Self::past(known, facts, time, app, member) {
                Past::Published if is_told && must_answer(member) => Some(Past::Out),
                Past::Published => (is_in || has_returned()).then_some(Past::Published),
                out => Some(out),
            }
        };
        let pasts: BTreeMap<_, _> = claims.keys().filter_map(|member| Some((member.clone(), past(member)?))).collect();
        self.governor.adopt(time.at, app, claims, |member| pasts.get(member).copied());
    }

    /// The members that are out, for the other nodes and the next leader.
    pub(super) fn outs(&self, known: &Known, facts: &Facts<'_>, time: Now) -> Vec<Out> {
        let before = &facts.decisions.out;
        let mut outs = Vec::new();
        for app in known.view.apps() {
            let published: BTreeSet<_> = self.governor.published(app).collect();
            let claims = known.view.claims(app);
            let out = claims
                .iter()
                .filter(|(member, claim)| !published.contains(member) && claim.standing != AppCondition::TakenOut);
            for (member, _) in out {
                let (ago, weight) = self.governor.failure(app, member, time.at).unwrap_or_default();
                let (app, member) = (ShortDigest::of_held(app.as_str()), ShortDigest::of_node(member));
                let weight = (weight * WEIGHT).clamp(0.0, 255.0) as u8;
                let since = if weight == 0 { 0 } else { time.wall.before(ago).0 / 1000 };
                let is_same = |out: &&Out| {
                    (out.app, out.member, out.weight) == (app, member, weight) && out.since.abs_diff(since) <= SAME_TIME
                };
                outs.push(before.iter().find(is_same).copied().unwrap_or(Out { app, member, since, weight }));
            }
        }
        outs.sort_unstable();
        outs.truncate(MAX_OUT);
        outs
    }
}
