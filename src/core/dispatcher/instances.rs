//! The health of each application on each member, as handlers get it.
//!
//! `snapshot` passes it to a run. `feeds` reads the same health for a handler with `only-failures`, so its events and its
//! instances cannot contradict each other.

use std::collections::BTreeSet;

use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::cluster::view::Member;
use crate::dispatcher::facts::Context;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::types::instance::{Cause, Health, Instance};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;

/// All applications that any member has had, also before this node's start.
pub(super) fn apps(known: &Known) -> BTreeSet<&AppName> {
    let mut apps = BTreeSet::new();
    apps.extend(known.view.all_apps().chain(known.claims.keys()));
    apps
}

/// Whether `app` is one of [`apps`].
pub(super) fn is_known_app(known: &Known, app: &AppName) -> bool {
    known.view.has_had_app(app) || known.claims.contains_key(app)
}

/// The instances of `app` without their tags, sorted by member.
pub(super) fn instances(cx: Context<'_>, app: &AppName) -> Vec<Instance> {
    let mut names = BTreeSet::new();
    names.extend(cx.known.view.current().map(|(name, _)| name));
    names.extend(cx.facts.unseen.iter().map(|(name, _)| name).filter(|name| !cx.known.has_lost_its_vote(name)));

    names.into_iter().filter_map(|name| instance(cx, app, name)).collect()
}

/// `None` if the member does not have the application.
pub(super) fn instance(cx: Context<'_>, app: &AppName, name: &NodeName) -> Option<Instance> {
    let Context { known, facts, .. } = cx;
    let (health, since) = match known.view.members().get(name) {
        Some(member) if member.handlers.is_some() => reported_health(known, app, name, member)?,
        _ => remembered_health(known, app, name)?,
    };

    let endpoints = facts.governor.wanted(app).unwrap_or_default();
    let is_listed = endpoints.binary_search_by(|endpoint| endpoint.member.cmp(name)).is_ok();
    let is_published = is_listed && facts.governor.fallback(app).is_none();

    let health = match health {
        // Only the link between two servers may be broken.
        Health::Unreachable if known.site_answers(app, name) => Health::Unknown,
        // A replica fails its check by design. A handler that "repairs" it would start a second primary.
        Health::Failing if facts.governor.follows_primary(app) && !is_published => Health::Unknown,
        health => health,
    };

    let mut instance = Instance::new(name.clone(), health, is_published, since);
    if health == Health::Failing {
        instance.reason = known.check_failure(app, name).map(str::to_owned);
        instance.cause = cause(known, app, name);
    }
    if health == Health::Maintenance && reports_failed_check(known, app, name) {
        instance.cause = Some(Cause::Check);
    }
    Some(instance)
}

/// Whose check makes a failing instance fail. After a restart, a member counts as failing until it has checked again.
fn cause(known: &Known, app: &AppName, name: &NodeName) -> Option<Cause> {
    match known.view.members().get(name)?.apps.get(app)?.state {
        AppState::Down => Some(Cause::Check),
        AppState::Up => Some(Cause::Observers),
        AppState::Maintenance | AppState::Unknown => None,
    }
}

/// Maintenance hides the result of a member's checks in the state of its application, but not among its reasons.
fn reports_failed_check(known: &Known, app: &AppName, name: &NodeName) -> bool {
    let state = known.node_states.get(name).filter(|_| known.is_running(name));
    state.is_some_and(|state| state.reasons.of(ShortDigest::of_sight(app, name)).is_some())
}

/// Whether an operator holds `app` on this node.
pub(super) fn is_held_here(known: &Known, app: &AppName) -> bool {
    known.view.claims(app).get(&known.settings.name).is_some_and(|claim| claim.is_held)
}

/// Whether the member has applications, and all of them are out of service on purpose.
pub(super) fn is_planned_absence(known: &Known, name: &NodeName) -> bool {
    let Some(member) = known.view.members().get(name) else { return false };
    let mut healths = member.apps.keys().filter_map(|app| reported_health(known, app, name, member));

    !member.apps.is_empty() && healths.all(|(health, _)| health.is_planned())
}

fn reported_health(known: &Known, app: &AppName, name: &NodeName, member: &Member) -> Option<(Health, Wall)> {
    let reported = member.apps.get(app)?;

    // A dead server cannot announce that its maintenance has run out.
    if member.presence == Presence::Dead
        && reported.health == Health::Maintenance
        && let Some(end) = maintenance_end(known, app, name)
        && end <= known.seen.wall
    {
        return Some((Health::Unreachable, end));
    }

    Some((reported.health, reported.health_since))
}

fn maintenance_end(known: &Known, app: &AppName, name: &NodeName) -> Option<Wall> {
    known.node_states.get(name)?.app(app)?.maintenance.as_ref()?.until
}

/// The health on a member that has not reported since this node's start. Without it, a server that stays dead after a
/// power cut would vanish from a status page.
fn remembered_health(known: &Known, app: &AppName, name: &NodeName) -> Option<(Health, Wall)> {
    if !known.has_claimed(name, app) {
        return None;
    }

    let may_report = known.awaits_returns || known.is_running(name);
    Some((if may_report { Health::Unknown } else { Health::Unreachable }, known.started_wall))
}
