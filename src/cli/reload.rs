//! `picored reload`: a running daemon reads its config again, or says what that would change.

use std::convert::Infallible;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use picored_core::types::text::printable;

use super::common::client::Daemon;
use super::common::output;
use super::handler::waiting;
use crate::admin::client::{self, ClientError};
use crate::admin::{Preview, Reload, Reloaded};

/// How often a reload that has not ended asks the daemon what it is compiling.
const POLL: Duration = Duration::from_millis(500);

/// Apply a changed config to the running daemon
///
/// The daemon reads its config, the drop-ins and the cluster's key file again. It applies either all changes or none.
/// It applies none if a file has an error, if a changed key needs a restart, or if a new cluster key would cut this
/// server off.
///
/// If a handler's file holds a new component, the old component keeps running until you approve the new one. The output
/// has the command for that.
///
/// The command prints the same warnings as `picored check`, even for sections that have not changed. They go to
/// standard error. While a handler is being compiled, the command also prints its name there. --json turns that off.
///
/// The exit code is 0 if the changes were applied, and 1 if they were refused. With --dry-run, 0 means that they could
/// be applied. Sending SIGHUP to the daemon reloads it too, and the result then goes to the log.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored reload --dry-run
  picored reload
  picored reload --json | jq -r '.changes[] | [.what, .name, .change] | @tsv'")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// Only show what would change, and whether it can be applied. If a template or the section of its file has
    /// changed, also show the text that the template gives for the cluster as it is now, and any lines that the file
    /// would refuse
    #[arg(long)]
    dry_run: bool,
    /// Also forget which ports, services and certificates have worked before. Use this after you have closed or
    /// replaced one on purpose. If the server is out of DNS for such a failure, it then returns
    #[arg(long, conflicts_with = "dry_run")]
    forget: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let before = if args.daemon.json || args.dry_run { Vec::new() } else { waiting::handlers(&args.daemon) };
    let answer = args.daemon.ask(async |socket| {
        tokio::select! {
            answer = send(&socket, args) => answer,
            never = report_compilations(&socket), if !args.daemon.json => match never {},
        }
    })?;
    if args.daemon.json {
        output::print_json(&answer)?;
    } else {
        output::print(&text(&answer))?;
        if args.forget {
            output::print("forgot which ports, services and certificates have worked\n")?;
        }
        if answer.applied {
            output::show(&waiting::view(&args.daemon, &answer.plan, before))?;
        }
        output::warn(&answer.warnings);
    }
    if answer.plan.needs_restart() {
        bail!(
            "only a restart can apply a change of {}: restart picored, or undo that change",
            answer.plan.restart.join(", ")
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Sends the request. A refusal is only a sentence, so with --json a dry run finds the keys that need a restart.
async fn send(socket: &Path, args: &Args) -> Result<Reloaded, ClientError> {
    let reload = match args {
        Args { dry_run: true, .. } => Reload::DryRun,
        Args { forget: true, .. } => Reload::Forget,
        _ => Reload::Apply,
    };
    match client::send(socket, &reload).await {
        Err(refusal @ ClientError::Refused { status: 409, .. }) if args.daemon.json && !args.dry_run => {
            client::send(socket, &Reload::DryRun).await.ok().filter(|it| it.plan.needs_restart()).ok_or(refusal)
        }
        answer => answer,
    }
}

/// Prints a line for each handler that the daemon compiles.
async fn report_compilations(socket: &Path) -> Infallible {
    let mut reported = None;
    loop {
        tokio::time::sleep(POLL).await;
        // If the daemon is gone, the reload itself reports that.
        let compiling = client::status(socket).await.ok().and_then(|node| node.status.compiling);
        if let Some(handler) = compiling.filter(|handler| reported.as_ref() != Some(handler)) {
            let _ = writeln!(io::stderr(), "waiting: the daemon is compiling handler {}", printable(&handler));
            reported = Some(handler);
        }
    }
}

fn text(Reloaded { applied, plan, previews, .. }: &Reloaded) -> String {
    let plan_text: Vec<_> = plan.to_string().lines().map(|line| printable(line).into_owned()).collect();
    let end = match (applied, plan.is_empty()) {
        (_, true) => "",
        (true, false) => "\napplied",
        (false, false) => "\nnothing was applied",
    };
    previews.iter().map(preview).collect::<String>() + &plan_text.join("\n") + end + "\n"
}

fn preview(Preview { handler, file, text, problems }: &Preview) -> String {
    let title = match file {
        Some(file) => format!("handler {handler} would give the file {file} this text:"),
        None => format!("handler {handler} would write nothing now:"),
    };
    let lines = text.split_terminator('\n').map(|line| format!("  | {line}"));
    let prefix = if file.is_some() { "refused: " } else { "" };
    let problems = problems.iter().map(|problem| format!("  {prefix}{problem}"));
    // Tabs are common in config files, and harmless in a terminal.
    let shown = |line: String| line.split('\t').map(printable).collect::<Vec<_>>().join("\t") + "\n";
    [title].into_iter().chain(lines).chain(problems).map(shown).collect()
}
