//! `picored handler list`: what a running daemon's handlers are, where they run, and what needs attention.
//!
//! The problems are those of `picored status` that concern handlers, so the two views cannot disagree.

use std::process::ExitCode;

use picored_core::types::status::{HandlerStatus, Level, PinStatus, ProblemKind, ProblemStatus, Status};
use picored_core::types::time::Wall;

use crate::admin::{Deliveries, client};
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::cli::common::status::{add_problems, ask, last_run};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::{self, plural, rollouts, verdict};
use crate::terminal::{Style, Text, View};

/// A component declares its own version, so its length is limited.
const MAX_SEMVER_CHARS: usize = 32;

/// Show this server's handlers, where they run, and what needs attention
///
/// The first line says whether the handlers have a problem. For each handler, the next lines say which servers run it,
/// which version this server has, who signed that, and how its last run on this server ended.
///
/// Then come the problems with their remedies. At the end you find the components that wait for `picored handler approve`,
/// and the lines that would add missing grants.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored handler list\n  \
                        picored handler list --json | jq -r '.[] | select(.missing != []) | .name'")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.daemon.json {
        output::print_json(&args.daemon.ask(async |socket| client::status(&socket).await)?.status.handlers)?;
    } else {
        let (node, deliveries) = ask(&args.daemon)?;
        output::show(&view(&node.status, &deliveries, wall()))?;
    }
    Ok(ExitCode::SUCCESS)
}

pub(in crate::cli) fn view(status: &Status, deliveries: &Deliveries, now: Wall) -> View {
    let problems = problems(status, deliveries, now);

    let mut view = View::default();
    view.paragraph(summary(status, &problems));
    for handler in &status.handlers {
        add_handler(&mut view, handler, status, now);
    }

    view.gap();
    for rollout in &status.rollouts {
        view.paragraph(format!("Rollout of {}", rollouts::summary(rollout)));
    }

    add_problems(&mut view, "Needs attention:", problems.iter());
    for handler in &status.handlers {
        add_requested_rights(&mut view, handler);
    }
    view
}

/// The warnings and alarms about handlers, the most serious first.
fn problems(status: &Status, deliveries: &Deliveries, now: Wall) -> Vec<ProblemStatus> {
    let mut problems = verdict::problems(status, deliveries, now);
    problems.retain(|problem| problem.level > Level::Note && concerns_handlers(&problem.kind));

    // `status` sends its reader here for the rights, which this view shows below the problems.
    for problem in &mut problems {
        let is_about_rights = matches!(problem.kind, ProblemKind::Component | ProblemKind::Grants);
        if is_about_rights && problem.remedy.contains("`picored handler list`") {
            problem.remedy.clear();
        }
    }
    problems
}

fn concerns_handlers(kind: &ProblemKind) -> bool {
    matches!(
        kind,
        ProblemKind::NoMajority
            | ProblemKind::DnsUpdates
            | ProblemKind::Updates
            | ProblemKind::SharedRecord
            | ProblemKind::Secret
            | ProblemKind::HandlerCertificate
            | ProblemKind::Local
            | ProblemKind::NoHandler
            | ProblemKind::OneHandler
            | ProblemKind::AbsentHandler
            | ProblemKind::HandlerNotReady
            | ProblemKind::HandlerMemory
            | ProblemKind::HandlerMismatch
            | ProblemKind::HandlerWarning
            | ProblemKind::FailedRun
            | ProblemKind::Grants
            | ProblemKind::Component
            | ProblemKind::Version
            | ProblemKind::Order
            | ProblemKind::Takeover
            | ProblemKind::DryRun
    )
}

fn summary(status: &Status, problems: &[ProblemStatus]) -> Text {
    let handlers = format!(": {} on {}", plural(status.handlers.len(), "handler"), status.node);
    let Some(worst) = problems.first() else { return Style::Green.of("OK") + handlers };

    let style = if worst.level == Level::Critical { Style::Red } else { Style::Yellow };
    style.of(worst.level.as_str().to_uppercase()) + handlers + ", " + plural(problems.len(), "problem")
}

fn add_handler(view: &mut View, handler: &HandlerStatus, status: &Status, now: Wall) {
    let state = if handler.state.is_empty() { Style::Yellow.of("compiling") } else { explain::handler_state(handler) };
    view.gap();
    view.paragraph(Style::Bold.of(&handler.name) + format!(" ({}): ", handler.source) + state);
    view.statement(format!("{} {}", work(handler), place(handler, status)));

    if let Some(digest) = &handler.version {
        view.statement(version(handler, digest));
    }
    if let Some(PinStatus { reference, signer }) = &handler.pinned {
        if let Some(origin) = reference.as_ref().filter(|origin| **origin != handler.source) {
            view.statement(format!("installed from {origin}"));
        }
        if let Some(signer) = signer {
            view.statement(format!("signed by {signer}"));
        }
    }
    if let Some(signed) = &handler.signed {
        view.statement(rollouts::section(signed));
    }

    match &handler.last {
        Some(last) => view.statement(last_run(last, false, now)),
        None => view.statement(format!("has not run on {} since the daemon started", status.node)),
    }
}

fn work(handler: &HandlerStatus) -> &'static str {
    if handler.role.dry_run {
        "makes only dry runs"
    } else if handler.role.publishes {
        "directs visitors, and runs"
    } else if handler.notifier {
        "reports incidents, and runs"
    } else {
        "runs"
    }
}

fn place(handler: &HandlerStatus, status: &Status) -> String {
    match (handler.run_on.as_str(), &status.leader) {
        ("every", _) => "on every server that has it".into(),
        ("subject", _) => "on the server that an event is about".into(),
        (_, Some(leader)) => format!("on one server, normally the leader ({})", leader.name),
        (_, None) => "on one server, once there is a leader".into(),
    }
}

fn version(handler: &HandlerStatus, digest: &str) -> String {
    let stated = handler.lock.semver.as_ref().map(|it| format!(" ({it:.MAX_SEMVER_CHARS$})")).unwrap_or_default();
    let pin = match handler.pin.as_str() {
        "builtin" => ", part of picored",
        "pinned" => ", pinned until you upgrade it",
        "unpinned" => ", replaced whenever its file changes",
        _ => "",
    };
    format!("version {}{stated}{pin}", output::short(digest))
}

/// The component that waits for approval, and the grants that the running one lacks.
fn add_requested_rights(view: &mut View, HandlerStatus { name, held, missing, .. }: &HandlerStatus) {
    view.gap();
    if let Some(held) = held {
        view.append(super::held(&format!("{name}: "), name, held));
    }

    if !missing.is_empty() {
        view.heading(format!("{name} asks for more than it is granted. The lines below each item grant it:"));
    }
    for it in missing {
        view.statement(&it.ask);
        view.code(super::REMEDY_INDENT, &it.remedy);
    }
}
