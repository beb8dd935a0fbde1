//! Builds the snapshot that a run reads. It has only the applications, tags and values that the handler is granted.

use std::collections::BTreeMap;

use crate::cluster::app_health::AppCondition;
use crate::cluster::known::Known;
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::rendezvous;
use crate::cluster::view::Member;
use crate::config::Handler;
use crate::dispatcher::facts::{Context, Facts};
use crate::dispatcher::instances;
use crate::types::instance::Instance;
use crate::types::name::{AppName, NodeName, ValueKey};
use crate::types::snapshot::{Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot, Unpublished, Value};
use crate::types::tag::Tags;

/// What a run of `handler` reads: the applications that it sees, and the one that the run is about even if no
/// member has it any more.
pub(crate) fn snapshot(cx: Context<'_>, handler: &Handler, about: Option<&AppName>) -> Snapshot {
    let Context { known, facts, .. } = cx;
    let removed = about.filter(|about| !known.view.apps().any(|app| app == *about));
    let mut apps = BTreeMap::new();
    for app in known.view.apps().chain(removed) {
        if handler.sees(app)
            && let Some(set) = endpoint_set(cx, handler, app)
        {
            apps.insert(app.clone(), set);
        }
    }

    let tags = |name: &NodeName| granted(handler, known.node_states.get(name).map(|node_state| &node_state.tags));
    let mut members = Vec::with_capacity(known.view.members().len());
    for (name, member) in known.view.members() {
        let (state, departure) = shown_presence(known, handler, member).spelling();
        let address = member.address.ip();
        members.push(MemberInfo { name: name.clone(), state, departure, address, tags: tags(name) });
    }

    let own = known.membership.identity();
    let name = own.name.clone();
    let address = own.address.ip();
    let node = MemberInfo { tags: tags(&name), name, state: MemberState::Alive, departure: None, address };

    let app_tags = app_tags(known, handler, &apps);
    let values = granted_values(facts, handler);
    let instances = granted_instances(cx, handler);
    with_revision(Snapshot { node, members, apps, app_tags, instances, values, revision: String::new() })
}

/// The endpoints of `app` as `handler` reads them.
fn endpoint_set(cx: Context<'_>, handler: &Handler, app: &AppName) -> Option<EndpointSet> {
    let endpoints = match cx.facts.governor.wanted(app) {
        Some(wanted) => wanted.to_vec(),
        None => taken_out(cx.known, handler, app)?,
    };

    let revision = rendezvous::revision(&endpoints);
    let unpublished = unpublished(cx, handler, app, &endpoints);
    Some(EndpointSet { revision, endpoints, claimed: cx.known.claimed(app), unpublished })
}

fn granted_instances(cx: Context<'_>, handler: &Handler) -> BTreeMap<AppName, Vec<Instance>> {
    let mut by_app = BTreeMap::new();
    for app in instances::apps(cx.known).into_iter().filter(|app| handler.sees(app)) {
        let mut instances = instances::instances(cx, app);
        for instance in &mut instances {
            let report = cx.known.node_states.get(&instance.member).and_then(|state| state.app(app));
            instance.tags = granted(handler, report.map(|report| &report.tags));
        }

        if !instances.is_empty() {
            by_app.insert(app.clone(), instances);
        }
    }
    by_app
}

/// The values that `handler` may read and that are set.
pub(super) fn granted_values(facts: &Facts<'_>, handler: &Handler) -> BTreeMap<ValueKey, Value> {
    handler.values.iter().filter_map(|key| Some((key.clone(), facts.values.value(key)?))).collect()
}

/// The endpoints of the members that have left or are in maintenance. A node that starts after the last server of `app`
/// was taken out has no published set for it, and must not write a file with an empty list.
fn taken_out(known: &Known, handler: &Handler, app: &AppName) -> Option<Vec<Endpoint>> {
    if handler.files.is_empty() {
        return None;
    }
    let claims = known.view.claims(app).values().filter(|claim| claim.standing == AppCondition::TakenOut);
    let mut endpoints: Vec<_> = claims.flat_map(|claim| claim.endpoints.iter().cloned()).collect();
    endpoints.sort();
    (!endpoints.is_empty()).then_some(endpoints)
}

/// The presence of `member` as `handler` is told it.
fn shown_presence(known: &Known, handler: &Handler, member: &Member) -> Presence {
    match member.presence {
        // A mere suspicion must not rewrite a file and reload a service.
        Presence::Running(_) if known.mode(handler).has_single_scope() => Presence::Running(Reach::Direct),
        // It may only be cut off, and a firewall's list without it would keep it out for good.
        Presence::Lost => Presence::Dead,
        presence => presence,
    }
}

/// The endpoints of `app` that are not `published`, except those of members that are gone for good.
fn unpublished(
    cx: Context<'_>,
    handler: &Handler,
    app: &AppName,
    published: &[Endpoint],
) -> BTreeMap<Endpoint, Unpublished> {
    let Context { known, facts, .. } = cx;
    let mut endpoints = BTreeMap::new();
    if !known.mode(handler).changes_machine {
        return endpoints;
    }

    for (name, claim) in known.view.claims(app) {
        let Some(member) = known.view.members().get(name) else { continue };
        if !member.presence.is_member() {
            continue;
        }

        let state = match claim.standing {
            AppCondition::TakenOut if member.presence.has_departed() || known.is_stopping(name) => Unpublished::Stopped,
            AppCondition::TakenOut => Unpublished::Maintenance,
            AppCondition::Up if facts.governor.is_standby(app, name) => Unpublished::Standby,
            _ => Unpublished::Failing,
        };

        // A published endpoint keeps its old port until the leader decides, and must not be listed twice meanwhile.
        for endpoint in claim.endpoints.iter() {
            let place = (&endpoint.member, endpoint.address);
            let is_published = published.binary_search_by_key(&place, |other| (&other.member, other.address)).is_ok();
            if !is_published {
                endpoints.insert(endpoint.clone(), state);
            }
        }
    }
    endpoints
}

fn granted(handler: &Handler, tags: Option<&Tags>) -> Tags {
    let tags = tags.into_iter().flatten().filter(|(key, _)| handler.sees_tag(key));
    tags.map(|(key, text)| (key.clone(), text.clone())).collect()
}

fn app_tags(
    known: &Known,
    handler: &Handler,
    apps: &BTreeMap<AppName, EndpointSet>,
) -> BTreeMap<(AppName, NodeName), Tags> {
    let having = apps.iter().flat_map(|(app, set)| set.all().map(move |it| (app, &it.member)));
    let tags = having.filter_map(|(app, member)| {
        let report = known.node_states.get(member)?.app(app)?;
        let tags = granted(handler, Some(&report.tags));
        (!tags.is_empty()).then(|| ((app.clone(), member.clone()), tags))
    });
    tags.collect()
}

/// Sets the revision to a hash of the snapshot's content.
pub(super) fn with_revision(snapshot: Snapshot) -> Snapshot {
    let mut text = String::new();
    let mut line = |words: [&str; 2], tags: &Tags| {
        text.extend([words[0], " ", words[1]]);
        text.extend(tags.iter().flat_map(|(key, text)| [" ", key.as_str(), "=", text.as_str()]));
        text.push('\n');
    };

    for (app, set) in &snapshot.apps {
        line([app.as_str(), &set.revision], &Tags::new());
        for (Endpoint { member, address, port }, state) in &set.unpublished {
            line([&format!("{member} {address} {port}"), state.as_str()], &Tags::new());
        }
    }
    for member in &snapshot.members {
        line([member.name.as_str(), member.state_word()], &member.tags);
    }
    for ((app, member), tags) in &snapshot.app_tags {
        line([app.as_str(), member.as_str()], tags);
    }
    for (key, value) in &snapshot.values {
        line([key.as_str(), &value.revision], &Tags::new());
    }

    Snapshot { revision: rendezvous::short_hash(text.as_bytes()), ..snapshot }
}
