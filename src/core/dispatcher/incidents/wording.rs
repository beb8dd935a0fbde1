//! The sentences of a notice, and the attributes that give handlers the same facts.

use std::collections::BTreeSet;

use super::condition::{Cause, Condition, Health, Obstacle};
use crate::cluster::known::Known;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::Records;
use crate::dispatcher::records::UNPROVEN;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Endpoint;
use crate::types::text::{list, shorten};

/// The maximum length of a message in bytes. Every chat service accepts this, also after escaping.
const MAX_MESSAGE: usize = 1500;
/// A list of servers or applications names this many.
pub(super) const MAX_NAMES: usize = 10;
/// A sentence describes this many DNS records.
const MAX_RECORDS: usize = 4;

pub(super) type Attributes = Vec<(String, String)>;

/// The attribute `message`.
pub(super) fn message(text: &str) -> (String, String) {
    ("message".into(), shorten(text, MAX_MESSAGE))
}

/// The attribute `cause` of a notice that is not urgent. Released handlers page for any cause that they do not know.
pub(super) const RISK: &str = "unprotected";

pub(super) fn risk() -> (String, String) {
    ("cause".into(), RISK.into())
}

/// The attributes `cause`, `reason`, `dns` and `dns-reason`, as far as they apply.
pub(super) fn attributes(condition: &Condition<'_>) -> Attributes {
    let (cause, reason) = match condition.health {
        Health::Down(Cause::Check(reason)) => (Some("check"), reason),
        Health::Down(Cause::Observers(reason)) => (Some("observers"), reason),
        Health::Down(Cause::Unreachable) => (Some("unreachable"), None),
        Health::Down(Cause::Link(_)) => (Some("unreachable"), Some("its site still answers")),
        Health::Down(Cause::Maintenance) => (Some("maintenance"), None),
        Health::Down(Cause::Stop) => (Some("stop"), None),
        Health::Up | Health::Standby | Health::Unknown => (None, None),
    };
    let dns = (!condition.records.is_empty()).then_some(match condition.is_in_dns {
        Some(true) => "in",
        Some(false) => "out",
        None => "unknown",
    });
    let dns_reason = condition.obstacle.map(obstacle);
    let all = [("cause", cause), ("reason", reason), ("dns", dns), ("dns-reason", dns_reason.as_deref())];
    all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned()))).collect()
}

/// Describes conditions on one server: first their health, then what DNS has.
pub(super) fn conditions(known: &Known, conditions: &[&Condition<'_>]) -> String {
    let health = groups(conditions, |it| it.health).into_iter().map(|group| health_sentence(&group));
    let dns = Some(dns(known, conditions)).filter(|text| !text.is_empty());
    health.chain(dns).collect::<Vec<_>>().join(" ")
}

/// Describes what DNS has of conditions on one server. Empty if they have no DNS handler.
pub(super) fn dns(known: &Known, conditions: &[&Condition<'_>]) -> String {
    let with_dns: Vec<_> = conditions.iter().copied().filter(|it| !it.records.is_empty()).collect();
    let groups = groups(&with_dns, |it| (it.is_in_dns, it.obstacle, it.health == Health::Up, it.is_standby));
    groups.iter().map(|group| dns_sentence(known, group)).collect::<Vec<_>>().join(" ")
}

/// Describes failed applications on one server that have left DNS, or that a gate has brought back.
pub(super) fn dns_update(known: &Known, conditions: &[&Condition<'_>]) -> String {
    let sentence = |group: &Vec<&Condition<'_>>| match group[0].obstacle.filter(|_| group[0].is_in_dns == Some(true)) {
        Some(why) => {
            let records: Vec<_> = group.iter().flat_map(|it| it.records.iter().copied()).collect();
            format!("{} is back in DNS ({}): {}.", group[0].server, names(&records), obstacle(why))
        }
        None => dns(known, group),
    };
    groups(conditions, |it| (it.obstacle, it.is_in_dns)).iter().map(sentence).collect::<Vec<_>>().join(" ")
}

/// Groups the conditions that have the same key, in the order of their first appearance.
fn groups<'c, 'a, K: PartialEq>(
    conditions: &[&'c Condition<'a>],
    key: impl Fn(&Condition<'a>) -> K,
) -> Vec<Vec<&'c Condition<'a>>> {
    let mut groups: Vec<Vec<&Condition<'_>>> = Vec::new();
    for condition in conditions {
        match groups.iter_mut().find(|group| key(group[0]) == key(condition)) {
            Some(group) => group.push(condition),
            None => groups.push(vec![condition]),
        }
    }
    groups
}

fn health_sentence(group: &[&Condition<'_>]) -> String {
    let Condition { server, health, .. } = group[0];
    let apps: Vec<_> = group.iter().filter_map(|it| it.app).map(|app| app.as_str()).collect();
    let state = |state: &str| match apps.len() {
        0 => format!("{server} is {state}"),
        1 => format!("{} is {state} on {server}", apps[0]),
        _ => format!("{} are {state} on {server}", list(&apps, MAX_NAMES)),
    };
    let with = |text: &str, reason: Option<&str>| reason.map_or_else(|| text.to_owned(), |it| format!("{text} ({it})"));
    let cause = match *health {
        Health::Up => return state("up") + ".",
        Health::Standby => return state("on standby") + ".",
        Health::Unknown => return state("not checked yet") + ".",
        Health::Down(Cause::Link(own)) => return format!("{own} cannot reach {server}, but {}.", state("still up")),
        Health::Down(Cause::Check(reason)) => with("the check failed", reason),
        Health::Down(Cause::Observers(reason)) => with("the checks from other servers failed", reason),
        Health::Down(Cause::Unreachable) => "the server is unreachable".into(),
        Health::Down(Cause::Maintenance) => "maintenance".into(),
        Health::Down(Cause::Stop) => "planned stop".into(),
    };
    format!("{}: {cause}.", state("down"))
}

fn dns_sentence(known: &Known, group: &[&Condition<'_>]) -> String {
    let Condition { server, health, is_standby, obstacle: why, .. } = group[0];
    let is_wanted = *health == Health::Up && !is_standby;
    let records: Vec<_> = group.iter().flat_map(|it| it.records.iter().copied()).collect();
    let place = match (group[0].is_in_dns, is_wanted, why.is_some()) {
        (Some(false), _, false) if *is_standby => "is on standby",
        (Some(true), false, _) => "is still in DNS",
        (Some(true), true, _) => "is in DNS",
        (Some(false), true, _) | (Some(false), _, true) => "is not in DNS",
        (Some(false), false, false) => "is out of DNS",
        (None, false, _) => "may still be in DNS",
        (None, true, _) => "may not be in DNS",
    };
    match why {
        None => format!("{server} {place}: {}.", contents(known, &records)),
        Some(Obstacle::Unwritten) if records.iter().any(|it| passes_somewhere(known, &it.scope.1)) => {
            format!("picored writes nothing to {} while it is testing new servers.", names(&records))
        }
        Some(Obstacle::Unwritten) => unwritten(&records),
        // No gate keeps a server that this node has not seen since its start, but no run removes it either.
        Some(Obstacle::Pending) if matches!(health, Health::Down(Cause::Link(_))) => {
            format!("{server} {place} ({}).", names(&records))
        }
        Some(Obstacle::Pending) if group[0].is_in_dns.is_some() => {
            let change = if is_wanted { "added to" } else { "removed from" };
            format!("{server} is being {change} DNS ({}), but the update has not finished yet.", names(&records))
        }
        Some(why) => format!("{server} {place} ({}): {}.", names(&records), obstacle(*why)),
    }
}

fn passes_somewhere(known: &Known, app: &AppName) -> bool {
    known.view.claims(app).keys().any(|server| known.passes_check(server, app))
}

/// Describes records that wait for the first check to pass. A new name may in turn need its record to get a certificate.
pub(super) fn unwritten(records: &[&Records<'_>]) -> String {
    format!(
        "picored writes nothing to {} until the check passes on one server. If the check needs a certificate, and the \
         certificate needs the record, first add one server's address to the record by hand.",
        names(records)
    )
}

fn obstacle(obstacle: Obstacle<'_>) -> String {
    match obstacle {
        Obstacle::Gate(gate) => gate.reason().into(),
        Obstacle::Failure(reason) => format!("the DNS update failed: {reason}"),
        Obstacle::Disabled => "its addresses are disabled in the zone".into(),
        Obstacle::ClosedPort => "the other servers cannot connect to it".into(),
        Obstacle::Unwritten => "nothing is written until the check passes on one server".into(),
        Obstacle::Primary => "it stays the primary until you switch over".into(),
        Obstacle::Pending => "the DNS update has not finished yet".into(),
    }
}

fn names(records: &[&Records<'_>]) -> String {
    let names = |it: &&Records<'_>| if it.is_dns() { it.names.clone() } else { vec![scope(it)] };
    list(&records.iter().flat_map(names).collect::<Vec<_>>(), MAX_RECORDS)
}

/// `www (handler floating)`
fn scope(records: &Records<'_>) -> String {
    let app = &records.scope.1;
    records.handler.map_or_else(|| app.to_string(), |handler| format!("{app} (handler {handler})"))
}

/// The servers that the last successful run wrote or found.
fn confirmed<'a>(known: &'a Known, records: &Records<'_>) -> Option<BTreeSet<&'a NodeName>> {
    let app = records.published().and(Some(&records.scope.1))?;
    let having = known.view.members().iter().filter(|(_, member)| member.apps.contains_key(app));
    let listed = having.map(|(name, _)| name).filter(|name| records.has(known, name) == Some(true));
    Some(listed.chain(records.unseen(known)).collect())
}

pub(super) fn servers(names: &[&NodeName]) -> String {
    list(&names.iter().map(|name| name.as_str()).collect::<Vec<_>>(), MAX_NAMES)
}

/// `www.example.org has web1 and web2`
pub(super) fn contents(known: &Known, records: &[&Records<'_>]) -> String {
    let content = |records: &&Records<'_>| {
        let (names, verb) = (names(&[records]), if records.names.len() == 1 { "has" } else { "have" });
        let listed = confirmed(known, records).unwrap_or_default();

        match records.published() {
            _ if !listed.is_empty() => format!("{names} {verb} {}", servers(&Vec::from_iter(listed))),
            Some(published) if published.is_empty() => format!("{names} {verb} the fallback"),
            _ => format!("{names} {verb} been updated"),
        }
    };
    let more = (records.len() > MAX_RECORDS).then(|| format!("{} more records", records.len() - MAX_RECORDS));
    records.iter().take(MAX_RECORDS).map(content).chain(more).collect::<Vec<_>>().join("; ")
}

/// A sentence that says which of `candidates` the records had when they were last confirmed, to be appended to another.
pub(super) fn last_known(known: &Known, records: &[&Records<'_>], candidates: &[&NodeName]) -> String {
    let content = |records: &&Records<'_>| {
        // The receipts from before a restart are kept apart until the node has joined.
        let stored = known.stored_receipts.iter().find(|receipt| receipt.scope() == records.scope);
        let published = records.published().or(stored.map(|receipt| &receipt.published))?;
        let listed: Vec<_> = candidates.iter().copied().filter(|name| published.contains(name)).collect();
        (!listed.is_empty()).then(|| format!("{} had {}", names(&[records]), servers(&listed)))
    };
    let contents: Vec<_> = records.iter().filter_map(content).collect();
    if contents.is_empty() {
        String::new()
    } else {
        format!(" At the last known update, {}.", list(&contents, MAX_RECORDS))
    }
}

/// Describes handlers that fail.
pub(super) fn update_failure(cx: Context<'_>, failing: &[&Records<'_>]) -> String {
    let (dns, others): (Vec<&Records<'_>>, Vec<_>) = failing.iter().copied().partition(|it| it.is_dns());
    let of_dns = (!dns.is_empty()).then(|| dns_failure(cx, &dns));
    let of_others = (!others.is_empty())
        .then(|| format!("Updates fail for {}, so a failover has no effect there.{}", names(&others), error(&others)));
    of_dns.into_iter().chain(of_others).collect::<Vec<_>>().join(" ")
}

/// A sentence with the first error, to be appended to another.
fn error(records: &[&Records<'_>]) -> String {
    let Some((handler, failure)) = records.iter().find_map(|it| Some((it.handler, it.failure?))) else {
        return String::new();
    };
    let handler = handler.map_or_else(|| "The handler".into(), |name| format!("Handler {name}"));
    format!(" {handler} on {} reports: {}", failure.node, failure.reason)
}

/// Describes records whose handlers fail, and how they differ from the published sets.
fn dns_failure(cx: Context<'_>, records: &[&Records<'_>]) -> String {
    let (mut stale, mut missing, mut is_known) = (Vec::new(), Vec::new(), true);
    for records in records {
        let wanted: Vec<_> = cx.facts.governor.published(&records.scope.1).collect();
        let Some(confirmed) = confirmed(cx.known, records) else {
            is_known = false;
            continue;
        };
        let mut members = cx.known.view.members().iter().filter(|(_, it)| it.apps.contains_key(&records.scope.1));
        is_known &= !members.any(|(name, _)| records.is_unconfirmed(name) && !wanted.contains(&name));
        stale.extend(confirmed.iter().filter(|name| !wanted.contains(name)));
        missing.extend(wanted.iter().filter(|name| !confirmed.contains(*name)));
    }
    let differences = [(stale, "still in DNS and should be out"), (missing, "missing from DNS")];
    let differences = differences.into_iter().filter(|(names, _)| !names.is_empty()).map(|(mut names, state)| {
        names.sort_unstable();
        names.dedup();
        format!("{} {} {state}", servers(&names), if names.len() == 1 { "is" } else { "are" })
    });
    let state = match differences.collect::<Vec<_>>().join("; ") {
        differences if !differences.is_empty() => format!("DNS is wrong: {differences}."),
        _ if is_known => "DNS was right at the last update, but a failover would not work now.".into(),
        _ => "DNS may be wrong.".into(),
    };
    format!("DNS updates fail for {}. {state}{}", names(records), error(records))
}

/// Describes that the fallback of `app` is in force with these endpoints, or has ended.
pub(super) fn fallback(known: &Known, app: &AppName, active: Option<&[Endpoint]>, records: &[&Records<'_>]) -> String {
    let state = match active {
        Some(endpoints) => {
            let addresses: Vec<_> = endpoints.iter().map(|it| it.address.to_string()).collect();
            format!("{app} is healthy on no server, so its fallback ({}) is in force", list(&addresses, MAX_NAMES))
        }
        None => format!("All clear: the fallback of {app} has ended"),
    };
    if records.is_empty() { state + "." } else { format!("{state}: {}.", contents(known, records)) }
}

/// Describes handlers that work again, while those of `left` do not yet. That is `None` if the incident is over.
pub(super) fn update_recovery(known: &Known, records: &[&Records<'_>], left: Option<&[&Records<'_>]>) -> String {
    let works = if records.iter().all(|it| it.is_dns()) {
        format!("DNS updates work again: {}", contents(known, records))
    } else {
        format!("updates work again for {}", names(records))
    };
    match left {
        None if records.iter().any(|it| it.is_unproven()) => {
            format!("Update: nothing is left to change for {}, but {UNPROVEN}.", names(records))
        }
        None => format!("All clear: {works}."),
        Some([]) => format!("Update: some {works}. Others have not run since they failed."),
        Some(left) => format!("Update: some {works}. None has succeeded yet for {}.", names(left)),
    }
}
