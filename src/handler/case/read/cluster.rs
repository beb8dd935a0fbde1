//! `[case.cluster]`: a whole snapshot, for what `wanted` and its relatives cannot say. Recorded cases use it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use picored_core::config::reader::{self, Findings, Reported, Table, TagReader, Text, all, one_of, unique};
use picored_core::permissions::policy::quoted;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::snapshot::{Departure, Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot, Unpublished};
use picored_core::types::tag::Tags;

use super::{addresses, instances, local};
use crate::handler::case::{DEFAULT_PORT, FIRST_REVISION};

pub(super) const CLUSTER_KEYS: [&str; 4] = ["node", "revision", "members", "app"];
pub(super) const MEMBER_KEYS: [&str; 5] = ["name", "status", "departure", "address", "tags"];
pub(super) const APP_KEYS: [&str; 5] = ["name", "revision", "endpoints", "claimed", "instances"];
pub(super) const ENDPOINT_KEYS: [&str; 5] = ["member", "address", "port", "tags", "state"];

/// The keys of a case that describe the cluster in short.
const SHORT_KEYS: [&str; 5] = ["wanted", "claimed", "apps", "port", "servers"];

/// The snapshot without values, if the case has one.
pub(super) fn cluster(case: &Table<'_>, findings: &mut Findings) -> Result<Option<Snapshot>, Reported> {
    let Some(table) = case.table("cluster", "[case.cluster]", Some(&CLUSTER_KEYS), findings)? else { return Ok(None) };
    if let Some(key) = SHORT_KEYS.into_iter().find(|key| case.get(key).is_some()) {
        let message = format!("[case.cluster] describes the whole cluster, so `{key}` cannot be set as well");
        return Err(findings.report(case.place_of(key), message, "leave one of them out"));
    }
    let node = reader::name::<NodeName>(&table, "node", "\"web1\"", findings);
    let revision = revision(&table, findings);
    let members = table.tables("members", "[[case.cluster.members]]", &MEMBER_KEYS, findings).and_then(|tables| {
        unique("members", &tables, findings);
        all(tables.iter().map(|table| member(table, findings)))
    });
    let mut app_tags = BTreeMap::new();
    let app_tables = table.tables("app", "[[case.cluster.app]]", &APP_KEYS, findings)?;
    unique("applications", &app_tables, findings);
    let apps = all(app_tables.iter().map(|table| app(table, &mut app_tags, findings)));
    let (node, mut members) = (node?, members?);
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let Some(node) = members.iter().find(|member| member.name == node).cloned() else {
        let help = format!("add {{ name = \"{node}\", address = \"192.0.2.1\" }} to `members`");
        return Err(findings.report(table.place_of("node"), format!("`{node}` is not a member"), help));
    };
    let apps = apps?.into_iter().collect();
    let (instances, values) = Default::default();
    let mut snapshot = Snapshot { node, members, apps, app_tags, instances, values, revision: revision? };
    instances::add(&mut snapshot, &app_tables, findings)?;
    Ok(Some(snapshot))
}

fn member(table: &Table<'_>, findings: &mut Findings) -> Result<MemberInfo, Reported> {
    use MemberState::{Alive, Degraded, Down, Left, Suspect};
    let name = reader::name(table, "name", "\"web1\"", findings);
    let states = [Alive, Degraded, Suspect, Down, Left].map(|state| (state.as_str(), state));
    let state = table.text("status", findings);
    let state = state.and_then(|text| text.map_or(Ok(Alive), |text| one_of("status", &text, &states, findings)));
    let (address, tags) = (address(table, findings), TagReader::default().read(table, findings));
    let departures = Departure::ALL.map(|departure| (departure.as_str(), departure));
    let departure = table.text("departure", findings)?;
    let departure = departure.map(|text| one_of("departure", &text, &departures, findings)).transpose()?;
    if departure.is_some() && state? != Left {
        let message = "`departure` is set, but the member has not left";
        return Err(findings.report(table.place_of("departure"), message, "add status = \"left\""));
    }
    Ok(MemberInfo { name: name?, state: state?, departure, address: address?, tags: tags? })
}

fn app(
    table: &Table<'_>,
    app_tags: &mut BTreeMap<(AppName, NodeName), Tags>,
    findings: &mut Findings,
) -> Result<(AppName, EndpointSet), Reported> {
    let name = reader::name::<AppName>(table, "name", "\"www\"", findings);
    let (revision, claimed) = (revision(table, findings), addresses(table, "claimed", findings));
    let tables = table.tables("endpoints", "[[case.cluster.app.endpoints]]", &ENDPOINT_KEYS, findings)?;
    let read = all(tables.iter().map(|table| endpoint(table, findings)));
    let (name, mut endpoints, mut claimed) = (name?, Vec::new(), claimed?);
    let mut unpublished = BTreeMap::new();
    for (endpoint, state, tags) in read? {
        app_tags.entry((name.clone(), endpoint.member.clone())).or_default().extend(tags);
        match state {
            Some(state) => _ = unpublished.insert(endpoint, state),
            None => endpoints.push(endpoint),
        }
    }
    endpoints.sort();
    claimed.sort();
    Ok((name, EndpointSet { revision: revision?, endpoints, claimed, unpublished }))
}

fn endpoint(table: &Table<'_>, findings: &mut Findings) -> Result<(Endpoint, Option<Unpublished>, Tags), Reported> {
    use Unpublished::{Failing, Maintenance, Standby, Stopped};
    let (member, address) = (reader::name(table, "member", "\"web1\"", findings), address(table, findings));
    let (port, tags) = (local::port(table, DEFAULT_PORT, findings), TagReader::default().read(table, findings));
    let states = [None, Some(Standby), Some(Maintenance), Some(Failing), Some(Stopped)];
    let states = states.map(|state| (state.map_or("published", Unpublished::as_str), state));
    let state = table.text("state", findings)?.map_or(Ok(None), |text| one_of("state", &text, &states, findings));
    Ok((Endpoint { member: member?, address: address?, port: port? }, state?, tags?))
}

fn address(table: &Table<'_>, findings: &mut Findings) -> Result<IpAddr, Reported> {
    let text = table.required("address", "\"192.0.2.1\"", findings)?;
    text.get_ref().parse().map_err(|_| {
        let message = format!("`address` is not an IP address: \"{}\"", quoted(text.get_ref()));
        findings.report(text.span(), message, "write an address such as \"192.0.2.1\" or \"2001:db8::1\"")
    })
}

fn revision(table: &Table<'_>, findings: &mut Findings) -> Result<String, Reported> {
    Ok(table.text("revision", findings)?.map_or(FIRST_REVISION, Text::into_inner).to_owned())
}
