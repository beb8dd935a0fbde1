//! Withdraws one address family of a published member, if its observers reach it only over the other.
//!
//! A client whose name has no `AAAA` record uses IPv4, so all IPv6 addresses may leave. Many clients have nothing but
//! IPv4, so those addresses leave only while another published member has a working one.

use std::collections::BTreeMap;

use super::Published;
use crate::cluster::app_health::AppHealth;
use crate::types::address::Family;
use crate::types::name::NodeName;

pub(super) fn withdraw_unreached(published: &mut Published, claims: &BTreeMap<NodeName, AppHealth>) {
    let unreached = |member: &NodeName| claims.get(member).and_then(|claim| claim.unreached_family);
    let has_working_ipv4 = published.iter().any(|(member, endpoints)| {
        let is_working = claims.get(member).is_some_and(|claim| !claim.standing.has_failed());
        is_working && unreached(member) != Some(Family::Ipv4) && endpoints.iter().any(|it| it.address.is_ipv4())
    });
    for (member, endpoints) in published {
        let Some(family) = unreached(member).filter(|family| *family == Family::Ipv6 || has_working_ipv4) else {
            continue;
        };
        let is_held = claims.get(member).is_some_and(|claim| claim.is_held);
        if !is_held && endpoints.iter().any(|it| Family::of(it.address) != family) {
            endpoints.retain(|it| Family::of(it.address) != family);
        }
    }
}
