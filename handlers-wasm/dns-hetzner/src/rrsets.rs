//! Hetzner's record sets, and the requests that change them. It sends nothing.
//!
//! A remaining value keeps its comment. An obsolete set is not deleted but loses its values, so that a value added
//! concurrently survives.

use picored_handler::Failure;
use picored_handler::http::encoded;
use picored_handler::name::below;
use picored_handler::record::{Change, Plan};
use picored_handler::rrset::{Found, Target};
use serde::{Deserialize, Serialize};

/// The records of one name and type.
#[derive(Debug, Deserialize)]
pub(crate) struct Rrset {
    name: String,
    r#type: String,
    /// `None` means the zone's TTL.
    ttl: Option<u32>,
    records: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
struct Entry {
    value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    comment: Option<String>,
}

/// A request that changes a set.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Write {
    /// The path, relative to the zone's sets.
    pub(crate) path: String,
    pub(crate) body: Body,
}

/// Each kind of request uses some of these fields.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Body {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Vec<Entry>>,
}

impl Write {
    /// The set and the part of it that the request writes. Requests with the same place overwrite each other.
    pub(crate) fn place(&self) -> (&str, Option<&str>) {
        (&self.path, self.body.r#type)
    }
}

/// The name relative to the zone.
pub(crate) fn relative(target: &Target) -> &str {
    match below(&target.zone, &target.record) {
        "" => "@",
        name => name,
    }
}

/// The addresses among the sets that were listed.
pub(crate) fn read(target: &Target, found: &[Rrset]) -> Result<Found, Failure> {
    let own = found.iter().filter(|set| set.name == relative(target));
    target.find(
        "Hetzner",
        own.map(|set| {
            let values = set.records.iter().map(|entry| entry.value.as_str());
            (set.r#type.as_str(), set.ttl.unwrap_or_default(), values)
        }),
    )
}

/// The requests for all sets, in order. A set that only loses addresses comes last, so that the name keeps its
/// addresses if an earlier request is refused.
pub(crate) fn all_writes(target: &Target, found: &[Rrset], plans: &[Plan]) -> Vec<Write> {
    let (losing, gaining): (Vec<_>, Vec<_>) = plans.iter().partition(|plan| plan.published.is_empty());
    gaining.into_iter().chain(losing).flat_map(|plan| writes(target, found, plan)).collect()
}

/// The requests for one set. Values come first, because a dead address does more harm than a wrong TTL.
pub(crate) fn writes(target: &Target, found: &[Rrset], plan: &Plan) -> Vec<Write> {
    let (name, kind) = (relative(target), plan.family.name());
    let action = |action: &str, body| Write { path: format!("/{}/{kind}/actions/{action}", encoded(name)), body };
    let entry = |value: String| Entry { value, comment: None };
    let Some(set) = found.iter().find(|set| set.name == name && set.r#type == kind) else {
        let records = Some(plan.values.iter().map(|address| entry(address.to_string())).collect());
        // 0 means the zone's TTL, copied from the other record.
        let ttl = Some(plan.ttl).filter(|ttl| *ttl > 0);
        let body = Body { name: Some(name.to_string()), r#type: Some(kind), ttl, records };
        return vec![Write { path: String::new(), body }];
    };
    if plan.change == Change::Delete {
        let records = Some(set.records.iter().map(|old| entry(old.value.clone())).collect());
        return vec![action("remove_records", Body { records, ..Body::default() })];
    }
    let mut writes = Vec::new();
    if plan.changes_values() {
        let stays = |old: &&Entry| old.value.parse().is_ok_and(|address| plan.values.contains(&address));
        let kept = set.records.iter().filter(stays).cloned();
        let records = Some(kept.chain(plan.added.iter().map(|address| entry(address.to_string()))).collect());
        writes.push(action("set_records", Body { records, ..Body::default() }));
    }
    if plan.changes_ttl() {
        writes.push(action("change_ttl", Body { ttl: Some(plan.ttl), ..Body::default() }));
    }
    writes
}

#[cfg(test)]
mod tests;
