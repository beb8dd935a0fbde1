//! The metrics that are derived from the node's status at each scrape.

use std::collections::{BTreeMap, BTreeSet};

use picored_core::types::status::{
    AppStatus, DeliveryStatus, DrillResult, HandlerStatus, ProblemKind, ProblemStatus, Protection, Status, state,
};
use picored_core::types::time::Wall;
use prometheus::{IntCounterVec, Opts, core::Collector};

use super::gauge;

/// The state of a replica in the primary mode. Other applications have no such series.
const STANDBY: &str = "standby";
/// The outcomes of deliveries and the fates of datagrams. The status lists only those that have occurred.
const OUTCOMES: [&str; 7] = ["done", "retry", "dead", "permanent", "superseded", "handed-over", "cancelled"];
const FATES: [&str; 14] = [
    "sent",
    "accepted",
    "later",
    "length",
    "version",
    "cluster",
    "key",
    "name",
    "forged",
    "replay",
    "stale",
    "malformed",
    "crowded",
    "silent",
];

fn counter(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    IntCounterVec::new(Opts::new(name, help), labels).expect("the names are sound")
}

/// Returns the applications of this node.
pub(super) fn own_apps(status: &Status) -> impl Iterator<Item = &AppStatus> {
    status.members.iter().filter(|member| member.name == status.node).flat_map(|member| &member.apps)
}

/// The label `state` of an application. A replica is not `down`, so that it raises no alert.
fn app_state(app: &AppStatus) -> &str {
    if app.standby && app.state == state::Health::Down { STANDBY } else { &app.state }
}

/// Counts `problems`. Each kind has a series, even if its value is 0.
pub(super) fn problems(problems: &[ProblemStatus]) -> Box<dyn Collector> {
    let counts =
        gauge("picored_problems", "The problems that `picored status` lists on this server", &["kind", "level"]);
    for kind in ProblemKind::KNOWN {
        counts.with_label_values(&[kind.as_str(), kind.level().as_str()]);
    }
    problems.iter().for_each(|it| counts.with_label_values(&[it.kind.as_str(), it.level.as_str()]).inc());
    Box::new(counts)
}

/// Returns the metrics with the values that they have in `status`.
pub(super) fn metrics(status: &Status) -> Vec<Box<dyn Collector>> {
    let joined = gauge("picored_joined", "1 if this server has joined its cluster", &[]);
    joined
        .with_label_values::<&str>(&[])
        .set(matches!(status.state, state::Node::Joined | state::Node::Draining).into());
    let quorum =
        gauge("picored_quorum", "1 if this server sees a majority of its cluster; without one it changes nothing", &[]);
    quorum.with_label_values::<&str>(&[]).set(status.quorum.into());
    let witness = gauge("picored_witness_up", "1 if the witness answers; missing without a witness", &[]);
    if let Some(status) = &status.witness {
        witness.with_label_values::<&str>(&[]).set((status.state == state::Health::Up).into());
    }
    let protection = gauge(
        "picored_protection",
        "1 for the answer to whether the application would survive the next failure",
        &["app", "state"],
    );
    for answer in &status.protection {
        for state in Protection::KNOWN {
            protection.with_label_values(&[answer.app.as_str(), state.as_str()]).set((answer.state == *state).into());
        }
    }
    let drill = gauge("picored_drill", "1 for the result of this server's last drill", &["app", "result"]);
    for last in &status.drills {
        for result in DrillResult::KNOWN {
            drill.with_label_values(&[last.app.as_str(), result.as_str()]).set((last.result == *result).into());
        }
    }
    let held = gauge(
        "picored_held",
        "Servers that stay in DNS though they fail, or out of DNS though they are healthy",
        &["app", "reason"],
    );
    for hold in &status.holds {
        held.with_label_values(&[&hold.app, &hold.reason]).inc();
    }
    let standby =
        gauge("picored_standby", "Servers that are not published, as they are not needed or are replicas", &["app"]);
    let primaries =
        gauge("picored_primaries", "Servers that pass the check of an application in the primary mode", &["app"]);
    let fallback = gauge("picored_fallback_active", "1 if the application's fallback is in force", &["app"]);
    for selection in &status.selections {
        let apps = status.members.iter().flat_map(|member| &member.apps);
        let count = apps.filter(|app| app.name == selection.app && app.standby).count();
        standby.with_label_values(&[&selection.app]).set(count.try_into().unwrap_or(i64::MAX));
        if let Some(passing) = status.primaries(&selection.app) {
            primaries.with_label_values(&[&selection.app]).set(passing.len().try_into().unwrap_or(i64::MAX));
        }
        fallback.with_label_values(&[&selection.app]).set(selection.fallback_active.into());
    }
    let members = gauge("picored_members", "Known servers, including this one, by state", &["state"]);
    for state in state::Member::KNOWN {
        let count = status.members.iter().filter(|member| member.state == *state).count();
        members.with_label_values(&[state.as_str()]).set(count.try_into().unwrap_or(i64::MAX));
    }
    let own = gauge("picored_app_state", "1 for the state that an application of this server is in", &["app", "state"]);
    for app in own_apps(status) {
        for state in
            state::Health::KNOWN.iter().map(state::Health::as_str).chain(status.primaries(&app.name).map(|_| STANDBY))
        {
            own.with_label_values(&[app.name.as_str(), state]).set((app_state(app) == state).into());
        }
    }
    let apps = gauge("picored_apps", "Live servers that have the application, by its state there", &["app", "state"]);
    let alive = status.members.iter().filter(|member| {
        matches!(member.state, state::Member::Alive | state::Member::Degraded | state::Member::Suspect)
    });
    for app in alive.flat_map(|member| &member.apps) {
        apps.with_label_values(&[app.name.as_str(), app_state(app)]).inc();
    }
    let expiry = gauge(
        "picored_certificate_expiry_timestamp_seconds",
        "When the certificate of an application on this server expires; missing unless that is soon",
        &["app", "host"],
    );
    for certificate in status.certificates.iter().filter(|it| it.node == status.node) {
        if let (Some(app), Some(until)) = (&certificate.app, Wall::from_rfc3339(&certificate.until)) {
            expiry.with_label_values(&[app, &certificate.host]).set((until.0 / 1000).try_into().unwrap_or(i64::MAX));
        }
    }
    let ready = gauge("picored_handler_ready", "1 if the handler can run", &["handler"]);
    let pending = gauge("picored_deliveries_pending", "A handler's deliveries that run or wait", &["handler"]);
    let dead = gauge("picored_deliveries_dead", "A handler's deliveries that were given up and are kept", &["handler"]);
    let failing = gauge(
        "picored_handler_failing",
        "A handler's scopes whose last run on this server failed, unless another server has made up for it",
        &["handler"],
    );
    let dns =
        gauge("picored_dns_failing", "1 if the last DNS update for the application failed, on any server", &["app"]);
    let wrong = gauge("picored_dns_wrong", "Servers that are in DNS and should be out, or the reverse", &["app"]);
    for app in status.dns.iter().map(|dns| dns.app.as_str()).collect::<BTreeSet<_>>() {
        dns.with_label_values(&[app]).set(status.dns.iter().any(|it| it.app == app && it.failure.is_some()).into());
        wrong.with_label_values(&[app]).set(wrong_servers(status, app).try_into().unwrap_or(i64::MAX));
    }
    let outcomes =
        counter("picored_deliveries_total", "A handler's deliveries that ended, by outcome", &["handler", "outcome"]);
    for handler in &status.handlers {
        let name = handler.name.as_str();
        ready.with_label_values(&[name]).set((handler.state == state::Handler::Ready).into());
        pending.with_label_values(&[name]).set(handler.pending.try_into().unwrap_or(i64::MAX));
        dead.with_label_values(&[name]).set(handler.dead.try_into().unwrap_or(i64::MAX));
        failing.with_label_values(&[name]).set(unresolved(status, handler).try_into().unwrap_or(i64::MAX));
        for (outcome, count) in with_zeros(&OUTCOMES, &handler.outcomes) {
            outcomes.with_label_values(&[name, outcome]).inc_by(count);
        }
    }
    let phase =
        gauge("picored_rollout_phase", "1 for the phase of a handler's newest signed order", &["handler", "phase"]);
    let steps = gauge("picored_rollout_servers", "Servers by their progress with that order", &["handler", "step"]);
    for rollout in status.rollouts.chunk_by(|a, b| a.handler == b.handler).filter_map(<[_]>::last) {
        let name = rollout.handler.as_str();
        phase.with_label_values(&[name, rollout.phase.as_str()]).set(1);
        rollout.nodes.iter().for_each(|node| steps.with_label_values(&[name, node.step.as_str()]).inc());
    }
    let datagrams = counter(
        "picored_datagrams_total",
        "Gossip messages by fate: sent, accepted, or why they were refused",
        &["fate"],
    );
    for (fate, count) in with_zeros(&FATES, &status.datagrams) {
        datagrams.with_label_values(&[fate]).inc_by(count);
    }
    vec![
        Box::new(joined),
        Box::new(quorum),
        Box::new(witness),
        Box::new(protection),
        Box::new(drill),
        Box::new(held),
        Box::new(standby),
        Box::new(primaries),
        Box::new(fallback),
        Box::new(members),
        Box::new(own),
        Box::new(apps),
        Box::new(expiry),
        Box::new(ready),
        Box::new(failing),
        Box::new(dns),
        Box::new(wrong),
        Box::new(pending),
        Box::new(dead),
        Box::new(outcomes),
        Box::new(phase),
        Box::new(steps),
        Box::new(datagrams),
    ]
}

/// Returns a count of 0 for each of `labels`, followed by `counts`.
fn with_zeros<'a>(labels: &'a [&str], counts: &'a BTreeMap<String, u64>) -> impl Iterator<Item = (&'a str, u64)> {
    debug_assert!(counts.keys().all(|label| labels.contains(&label.as_str())), "{labels:?} lacks one of {counts:?}");
    labels.iter().map(|label| (*label, 0)).chain(counts.iter().map(|(label, count)| (label.as_str(), *count)))
}

/// Counts the servers on which a confirmed DNS record of `app` differs from the published set.
fn wrong_servers(status: &Status, app: &str) -> usize {
    let contents = status.contents(app);
    let wrong = status.members.iter().filter(|member| {
        let is_wanted = member.apps.iter().any(|it| it.name == app && it.wanted);
        contents.iter().any(|content| content.published.contains(&member.name) != is_wanted)
    });
    // The fallback counts like a server.
    let is_active = status.selections.iter().any(|it| it.app == app && it.fallback_active);
    wrong.count() + usize::from(contents.iter().any(|content| content.fallback != is_active))
}

/// Counts the scopes of `handler` with a failed run and no later success.
fn unresolved(status: &Status, handler: &HandlerStatus) -> usize {
    let retried = status.deliveries.iter().filter(|it| it.last.is_some()).cloned();
    let given_up =
        status.dead.iter().map(|letter| DeliveryStatus::from(&**letter)).filter(|it| !status.is_made_up_for(it));
    let failed = retried.chain(given_up).filter(|it| it.handler == handler.name);
    failed.map(|it| it.scope).collect::<BTreeSet<_>>().len()
}
