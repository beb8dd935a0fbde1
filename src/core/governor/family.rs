//! Withdraws one address family of a published member, if its observers reach it only over the other.
//!
//! A client whose name has no `AAAA` record uses IPv4, so all IPv6 addresses may leave. Many clients have nothing but
//! IPv4, so those addresses leave only while another published member has a working one. If a policy keeps
//! such a member on standby, it is brought in.
//!
//! For the same reason, the gate `last IPv4` keeps the IPv4 addresses of a failed member if no other has any. Resolvers would cache
//! the empty answer for much longer than the TTL, so visitors would still fail after the recovery.

use std::collections::BTreeMap;

use super::Published;
use super::policy::Candidates;
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::types::address::Family;
use crate::types::name::NodeName;
use crate::types::snapshot::Endpoint;

pub(super) fn has_ipv4(endpoints: &[Endpoint]) -> bool {
    endpoints.iter().any(|it| it.address.is_ipv4())
}

/// Whether one of the `waiting` members has IPv4, and none of the `others` has.
pub(super) fn adds_ipv4(claims: &BTreeMap<NodeName, AppHealth>, others: &[&NodeName], waiting: &[&NodeName]) -> bool {
    let any_has = |members: &[&NodeName]| members.iter().any(|member| has_ipv4(&claims[*member].endpoints));
    any_has(waiting) && !any_has(others)
}

/// The candidates that a policy must replace, because their IPv4 is broken while that of another candidate works.
pub(super) fn to_replace<'a>(candidates: &Candidates<'a>, claims: &BTreeMap<NodeName, AppHealth>) -> Vec<&'a NodeName> {
    let Candidates { serving, reserved, available } = candidates;
    let all = || serving.iter().chain(reserved).chain(available).filter_map(|it| Some((*it, claims.get(*it)?)));
    let is_broken = |claim: &AppHealth| claim.unreached_family == Some(Family::Ipv4);
    if !all().any(|(_, claim)| !claim.standing.has_failed() && !is_broken(claim) && has_ipv4(&claim.endpoints)) {
        return Vec::new();
    }
    let broken = all().filter(|(_, claim)| claim.standing == AppCondition::Up && is_broken(claim));
    broken.filter(|(member, claim)| !(claim.is_held && serving.contains(member))).map(|(member, _)| member).collect()
}

pub(super) fn withdraw_unreached(published: &mut Published, claims: &BTreeMap<NodeName, AppHealth>) {
    if claims.values().all(|claim| claim.unreached_family.is_none()) {
        return;
    }
    let unreached = |member: &NodeName| claims.get(member).and_then(|claim| claim.unreached_family);
    let has_working_ipv4 = published.iter().any(|(member, endpoints)| {
        let is_working = claims.get(member).is_some_and(|claim| !claim.standing.has_failed());
        is_working && unreached(member) != Some(Family::Ipv4) && has_ipv4(endpoints)
    });
    for (member, endpoints) in published {
        let Some(family) = unreached(member).filter(|family| *family == Family::Ipv6 || has_working_ipv4) else {
            continue;
        };
        let is_held = claims.get(member).is_some_and(|claim| claim.is_held);
        if !is_held && endpoints.iter().any(|it| Family::of(it.address) != family) {
            *endpoints = endpoints.iter().filter(|it| Family::of(it.address) != family).cloned().collect();
        }
    }
}
