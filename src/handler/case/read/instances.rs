//! The health of a case's servers: `instances` in `[[case.cluster.app]]`, and the same keys in `servers`.
//!
//! A case that has neither gets the instances that its endpoints suggest.

use std::collections::BTreeMap;

use picored_core::config::reader::{self, Findings, Reported, Table, TagReader, all, one_of};
use picored_core::types::instance::{Cause, Health, Instance, NoCompanion};
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::snapshot::{EndpointSet, Snapshot};

use super::time;
use crate::handler::case::{NOON, ServerHealth};

pub(super) const KEYS: [&str; 9] =
    ["member", "health", "published", "since", "reason", "cause", "cached_with", "cached", "tags"];

/// Reads `health`, `since` and `reason`.
pub(super) fn server_health(table: &Table<'_>, findings: &mut Findings) -> Result<ServerHealth, Reported> {
    let since = time(table, "since", findings);
    let reason = table.text("reason", findings);

    let names = Health::ALL.map(|health| (health.as_str(), health));
    let health = match table.text("health", findings)? {
        Some(text) => Some(one_of("health", &text, &names, findings)?),
        None => None,
    };

    Ok(ServerHealth { health, since: since?, reason: reason?.map(|text| text.into_inner().to_owned()) })
}

/// Completes `snapshot` with the instances of `apps`, whose endpoints it has already.
pub(super) fn add(snapshot: &mut Snapshot, apps: &[Table<'_>], findings: &mut Findings) -> Result<(), Reported> {
    snapshot.derive_instances(NOON);

    for table in apps.iter().filter(|table| table.get("instances").is_some()) {
        let name: AppName = reader::name(table, "name", "\"www\"", findings)?;
        let instances = instances(table, snapshot.apps.get(&name), findings)?;

        // As in a real run, `apps` omits an application that has never had anything to publish.
        if table.get("endpoints").is_none() && instances.iter().all(|it| !it.is_published) {
            snapshot.apps.remove(&name);
        }
        snapshot.instances.insert(name, instances);
    }
    Ok(())
}

fn instances(app: &Table<'_>, set: Option<&EndpointSet>, findings: &mut Findings) -> Result<Vec<Instance>, Reported> {
    let tables = app.tables("instances", "[[case.cluster.app.instances]]", &KEYS, findings)?;
    let read = all(tables.iter().map(|table| instance(table, set, findings)))?;

    let mut by_member = BTreeMap::new();
    for (table, instance) in tables.iter().zip(read) {
        if let Some(earlier) = by_member.insert(instance.member.clone(), instance) {
            let message = format!("`instances` has `{}` twice", earlier.member);
            return Err(findings.report(table.place_of("member"), message, "leave one of them out"));
        }
    }
    Ok(by_member.into_values().collect())
}

fn instance(table: &Table<'_>, set: Option<&EndpointSet>, findings: &mut Findings) -> Result<Instance, Reported> {
    let member = reader::name::<NodeName>(table, "member", "\"web1\"", findings);
    let published = table.truth("published", findings);
    let tags = TagReader::default().read(table, findings);
    let cause = cause(table, findings);
    let cached_with = cached_with(table, findings);
    let no_companion = no_companion(table, findings);
    let ServerHealth { health, since, reason } = server_health(table, findings)?;

    let member = member?;
    let is_published = published?.unwrap_or(set.is_some_and(|set| set.publishes(&member)));
    let health = health.unwrap_or(Health::Healthy);
    Ok(Instance {
        member,
        health,
        is_published,
        since,
        reason,
        cause: cause?,
        cached_with: cached_with?,
        no_companion: no_companion?,
        tags: tags?,
    })
}

fn cause(table: &Table<'_>, findings: &mut Findings) -> Result<Option<Cause>, Reported> {
    let Some(text) = table.text("cause", findings)? else { return Ok(None) };

    let names = Cause::ALL.map(|cause| (cause.as_str(), cause));
    one_of("cause", &text, &names, findings).map(Some)
}

fn no_companion(table: &Table<'_>, findings: &mut Findings) -> Result<Option<NoCompanion>, Reported> {
    let Some(text) = table.text("cached", findings)? else { return Ok(None) };

    let names = NoCompanion::ALL.map(|reason| (reason.as_str(), reason));
    one_of("cached", &text, &names, findings).map(Some)
}

fn cached_with(table: &Table<'_>, findings: &mut Findings) -> Result<Vec<NodeName>, Reported> {
    let texts = table.texts("cached_with", findings)?.unwrap_or_default();
    all(texts.iter().map(|text| reader::parse_name("cached_with", text, findings)))
}
