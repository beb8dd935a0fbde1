//! `picored reload`: a running daemon reads its config again, or says what that would change.

use std::process::ExitCode;

use anyhow::bail;

use super::client::Daemon;
use crate::admin::{Reload, Reloaded};

/// Apply a changed config to the running daemon
///
/// The daemon reads its config, the drop-ins and the cluster's key file again. It applies all changes or none: a file with
/// an error changes nothing, and neither does a setting that needs a restart, or a cluster key that would cut this server
/// off. If a handler's file holds another component, the old one keeps running until you approve the new one;
/// `picored handler list` shows how. SIGHUP does the same, with the answer in the log.
///
/// Warnings about settings that cannot work go to standard error. Exit code 0: applied, or with --dry-run applicable; 1:
/// refused. With --json: one object with `applied`, `restart`, `changes` and `warnings`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored reload --dry-run\n  picored reload\n  picored reload --json | jq -r \
                        '.changes[] | [.what, .name, .change] | @tsv'")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// Only show what would change, and whether it can be applied
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let answer = args.daemon.send(&Reload { dry_run: args.dry_run })?;
    if args.daemon.json {
        super::print_json(&answer)?;
    } else {
        super::print(&text(&answer))?;
        super::warn(&answer.warnings);
    }
    if answer.plan.needs_restart() {
        bail!(
            "only a restart can apply a change of {}: restart picored, or undo that change",
            answer.plan.restart.join(", ")
        );
    }
    Ok(ExitCode::SUCCESS)
}

fn text(Reloaded { applied, plan, .. }: &Reloaded) -> String {
    let plan_text: Vec<_> =
        plan.to_string().lines().map(|line| crate::telemetry::log::printable(line).into_owned()).collect();
    let end = match (applied, plan.is_empty()) {
        (_, true) => "",
        (true, false) => "\napplied",
        (false, false) => "\nnothing was applied",
    };
    plan_text.join("\n") + end + "\n"
}
