//! Hetzner's record sets, and the requests that change them. It sends nothing.
//!
//! A remaining value keeps its comment. An obsolete set is not deleted but loses its values, so that a value added
//! concurrently survives.

use picored_handler::Failure;
use picored_handler::http::encoded;
use picored_handler::name::below;
use picored_handler::record::{Change, Family, Plan};
use picored_handler::rrset::{Found, Target};
use serde::{Deserialize, Serialize};

/// The TTL of a new zone, in seconds. It stands in for the zone's real one, which the handler may not read.
const DEFAULT_ZONE_TTL: u32 = 3600;

/// The records of one name and type.
#[derive(Debug, Deserialize)]
pub(crate) struct Rrset {
    name: String,
    r#type: String,
    /// `None` means the zone's TTL.
    ttl: Option<u32>,
    records: Vec<Entry>,
    /// The zone's id.
    pub(crate) zone: Option<u64>,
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
    /// Whether the earlier requests must have been applied first.
    pub(crate) waits: bool,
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

    /// The TTL that the request gives its set, if it sets one.
    fn ttl(&self) -> Option<u32> {
        let creates = self.body.name.is_some();
        self.body.ttl.or(creates.then_some(DEFAULT_ZONE_TTL))
    }
}

/// The name relative to the zone.
pub(crate) fn relative(target: &Target) -> &str {
    match below(&target.zone, &target.record) {
        "" => "@",
        name => name,
    }
}

/// The name as a path segment. Hetzner does not decode it, so `@` and `*` must stay as they are.
fn segment(name: &str) -> String {
    encoded(name).replace("%40", "@").replace("%2A", "*")
}

/// The largest TTL among the application's sets, before and after `written`.
pub(crate) fn max_ttl(target: &Target, found: &[Rrset], written: &[Write]) -> u32 {
    let is_used = |kind: &str| Family::ALL.iter().any(|it| it.name() == kind && target.wanted.concerns(*it));
    let own = found.iter().filter(|set| set.name == relative(target) && is_used(&set.r#type));
    own.map(|set| set.ttl.unwrap_or(DEFAULT_ZONE_TTL)).chain(written.iter().filter_map(Write::ttl)).fold(0, u32::max)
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
/// addresses if an earlier request is refused. It waits for the others if the name has no healthy address yet.
pub(crate) fn all_writes(target: &Target, found: &[Rrset], plans: &[Plan]) -> Vec<Write> {
    let (losing, gaining): (Vec<_>, Vec<_>) = plans.iter().partition(|plan| plan.published.is_empty());
    let is_healthy = |entry: &Entry| {
        entry
            .value
            .parse()
            .is_ok_and(|address| Family::ALL.iter().any(|it| target.wanted.published(*it).contains(&address)))
    };
    let waits = !found.iter().filter(|set| set.name == relative(target)).flat_map(|set| &set.records).any(is_healthy);
    let gaining = gaining.into_iter().flat_map(|plan| writes(target, found, plan));
    let losing = losing.into_iter().flat_map(|plan| writes(target, found, plan));
    gaining.chain(losing.map(|write| Write { waits, ..write })).collect()
}

/// The requests for one set. Values come first, because a dead address does more harm than a wrong TTL.
pub(crate) fn writes(target: &Target, found: &[Rrset], plan: &Plan) -> Vec<Write> {
    let (name, kind) = (relative(target), plan.family.name());
    let write = |path, body| Write { path, body, waits: false };
    let action = |action: &str, body| write(format!("/{}/{kind}/actions/{action}", segment(name)), body);
    let entry = |value: String| Entry { value, comment: None };
    let Some(set) = found.iter().find(|set| set.name == name && set.r#type == kind) else {
        let records = Some(plan.values.iter().map(|address| entry(address.to_string())).collect());
        // 0 means the zone's TTL, copied from the other record.
        let ttl = Some(plan.ttl).filter(|ttl| *ttl > 0);
        let body = Body { name: Some(name.to_string()), r#type: Some(kind), ttl, records };
        return vec![write(String::new(), body)];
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
