//! Follows a rollout until every server has finished, and turns its end into output and an exit code.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use picored_core::permissions::lock::stated_version;
use picored_core::types::name::HandlerName;
use picored_core::types::status::{NodeProgress, Phase, RolloutStatus, Step, all};
use picored_core::types::text::printable;
use serde_json::json;

use super::super::upgrade::SUGGEST_DRILL;
use super::review::Review;
use crate::admin::client;
use crate::cli::common::operator::{Server, pause};
use crate::cli::common::output;
use crate::operator::{Goal, Order};
use crate::terminal::Table;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for the first run to succeed or for the rollback, after all servers have switched.
const FIRST_RUN_WAIT: Duration = Duration::from_secs(30);

/// Shows each server's steps, and returns the status at the end or after `timeout`.
pub(super) fn follow(
    server: &Server,
    mut status: RolloutStatus,
    timeout: Duration,
    runs_at_once: bool,
) -> anyhow::Result<RolloutStatus> {
    let (started, mut settled, mut shown) = (Instant::now(), None, BTreeMap::new());
    loop {
        for NodeProgress { node, step, .. } in &status.nodes {
            if shown.insert(node.clone(), *step) != Some(*step) && *step != Step::Waiting {
                let elapsed = started.elapsed().as_secs_f32();
                output::note(&format!("{elapsed:>6.1}s  {}: {step}\n", printable(node)));
            }
        }
        let is_undecided = runs_at_once && status.phase == Phase::Probation && !status.has_succeeded;
        let waited = status.is_settled().then(|| settled.get_or_insert_with(Instant::now).elapsed());
        if waited.is_some_and(|waited| !is_undecided || waited >= FIRST_RUN_WAIT) || started.elapsed() >= timeout {
            return Ok(status);
        }
        let all = pause(POLL_INTERVAL).and_then(|()| rollouts(server));
        let all = all.context("the rollout continues without this command (see `picored status` on any server)")?;
        status = all.into_iter().find(|it| it.order == status.order).with_context(|| {
            format!("another order for {} has replaced this one: see `picored status`", status.handler)
        })?;
    }
}

fn rollouts(server: &Server) -> anyhow::Result<Vec<RolloutStatus>> {
    let rollouts = server.ask(async |socket| client::rollouts(socket).await)?;
    Ok(rollouts)
}

/// Reports that the cluster has the goal already. It is still a failure if a server does not run it.
pub(super) fn unchanged(server: &Server, handler: &HandlerName, json: bool) -> anyhow::Result<ExitCode> {
    let in_force = rollouts(server)?.into_iter().find(|it| it.handler == handler.as_str() && it.phase.is_committed());
    if json {
        // An order that was rolled back has this goal only as its fallback.
        let status = in_force.as_ref().filter(|it| it.phase != Phase::RolledBack);
        output::print_json(&json!({ "handler": handler, "changed": false, "rollout": status }))?;
    } else {
        output::print(&format!("{handler} is already as requested: nothing was signed\n"))?;
    }
    match in_force.and_then(|status| servers(&status, |step| step == Step::Refused)) {
        Some(names) => bail!("it does not run on {names}: `picored status` says why"),
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Prints how the rollout of `order` has ended.
pub(super) fn report(
    order: &Order,
    review: &Review,
    status: &RolloutStatus,
    has_old_version: bool,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let (handler, target, failure) = (&order.handler, order.goal.target(), failure(status, has_old_version));
    let changed = matches!(status.phase, Phase::Probation | Phase::Confirmed);
    if json {
        output::print_json(&json!({
            "handler": handler,
            "changed": changed,
            "version": target.and_then(|target| target.digest),
            "semver": target.map(|target| &target.version),
            "section": target.map(|target| &target.section),
            "gains": review.gains,
            "downgrade": review.downgrade,
            "rollout": status,
        }))?;
    } else {
        let row = |it: &NodeProgress| [it.node.clone(), it.step.to_string(), it.reason.clone()];
        output::show(&Table::with_header(["SERVER", "RESULT", "DETAILS"]).rows(status.nodes.iter().map(row)).into())?;
    }
    if let Some(failure) = failure {
        bail!(failure);
    }
    if !json {
        let state = match &order.goal {
            Goal::Run(target) => {
                format!("now runs {}", printable(stated_version(&target.version).unwrap_or("the new version")))
            }
            Goal::Removed => "is removed".into(),
            Goal::Config => "follows the config again".into(),
        };
        let done = status.nodes.iter().filter(|node| node.step == Step::Done).count();
        output::print(&format!("{handler} {state} on {done} of {} servers\n", status.nodes.len()))?;
        if review.needs_drill {
            output::print("if the rehearsal of a removal could not tell, only the leader's log says so\n")?;
            output::print(SUGGEST_DRILL)?;
        }
    }
    output::warn(&warnings(status, target.is_some()));
    Ok(ExitCode::SUCCESS)
}

/// The names of the servers at these steps, if there are any.
fn servers(status: &RolloutStatus, is_meant: impl Fn(Step) -> bool) -> Option<String> {
    let names: Vec<_> = status.nodes.iter().filter(|it| is_meant(it.step)).map(|it| &it.node).collect();
    (!names.is_empty()).then(|| all(&names))
}

fn failure(status: &RolloutStatus, has_old_version: bool) -> Option<String> {
    let reason = &status.reason;
    match status.phase {
        // The dry run may have changed something at the provider, with a request that is wrongly taken for a read.
        Phase::Refused if has_old_version => {
            Some(format!("the order was refused, and the old version still runs: {reason}"))
        }
        Phase::Refused => Some(format!("the order was refused: {reason}")),
        Phase::RolledBack => Some(format!("the new version failed, and the servers go back: {reason}")),
        _ if !status.is_settled() => {
            let names = servers(status, |step| !step.is_final()).unwrap_or_else(|| "the servers".into());
            Some(format!("timed out waiting for {names}. The rollout continues: see `picored status`"))
        }
        _ if status.lacks_majority => Some(
            "the server has lost the majority of its cluster, so the result is not known: see `picored status` on \
             another server"
                .into(),
        ),
        _ => servers(status, |step| step == Step::Refused)
            .map(|names| format!("the order is in force, but was refused by {names}")),
    }
}

fn warnings(status: &RolloutStatus, has_target: bool) -> Vec<String> {
    let offline = servers(status, |step| step == Step::Offline);
    let offline = offline.map(|names| format!("cannot reach {names}: the change arrives there later"));
    let unable = servers(status, |step| step == Step::Unable);
    let unable = unable.map(|names| format!("{names} cannot take part in rollouts, so nothing changes there"));
    let is_untested = has_target && status.phase == Phase::Probation && !status.has_succeeded;
    let untested =
        is_untested.then(|| "this version has not succeeded yet wherever it runs: watch `picored status`".to_owned());
    [offline, unable, untested].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use picored_core::types::digest::Digest;

    use super::*;

    #[test]
    fn command_fails_unless_every_server_that_can_runs_the_goal() {
        let status = |phase, step| {
            let node = |node: &str, step| NodeProgress { node: node.into(), step, reason: String::new() };
            let (handler, reason, order) = ("dns".into(), "why".into(), Digest::of(b""));
            let nodes = vec![node("web1", Step::Done), node("web2", step)];
            let (has_succeeded, lacks_majority) = (true, false);
            RolloutStatus { handler, order, sequence: 1, phase, reason, has_succeeded, lacks_majority, nodes }
        };
        let cut_off = RolloutStatus { lacks_majority: true, ..status(Phase::Confirmed, Step::Offline) };
        assert!(failure(&cut_off, true).unwrap().contains("lost the majority"));
        assert_eq!(failure(&status(Phase::Refused, Step::Unchanged), false).unwrap(), "the order was refused: why");
        let failure = |phase, step| failure(&status(phase, step), true);
        for step in [Step::Done, Step::Offline, Step::Unable] {
            assert_eq!(failure(Phase::Probation, step), None);
        }
        for (phase, step, part) in [
            (Phase::Confirmed, Step::Refused, "refused by web2"),
            (Phase::Probation, Step::Compiling, "timed out waiting for web2"),
            (Phase::Staging, Step::Done, "timed out"),
            (Phase::Refused, Step::Unchanged, "the old version still runs: why"),
            (Phase::RolledBack, Step::Done, "go back: why"),
        ] {
            assert!(failure(phase, step).unwrap().contains(part), "{part}");
        }
    }
}
