//! `picored handler run`: runs a handler of a running node once.

use std::process::ExitCode;

use picored_core::types::dry_run::{RecordedCall, RecordedRequest};
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, HandlerName};

use crate::admin::{HandlerRun, Run};
use crate::cli::client::Daemon;
use crate::telemetry::log::printable;

/// Run a handler once, or show what it would write
///
/// With --dry-run nothing is written, and any server can do it. Requests that only read (GET, HEAD, OPTIONS) are sent,
/// because the rest depends on their answers. All others are printed instead, and the handler gets a success (204) for
/// them. For each file a diff is printed, and for each action its arguments; no command runs. What the handler stores in
/// wasi:keyvalue is dropped.
///
/// Without --dry-run it is a normal run: it waits for runs of the same application, and is tried again if it fails. Start
/// it on the server that runs this handler for the application.
///
/// With --json: an object with `handler`, `event`, `scope`, `delivery`, `outcome`, `ended_as`, `changed`, `text`,
/// `run_ms`, `requests` and `calls`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored handler run dns --dry-run\n  picored handler run dns --app www --event \
                        app-down\n\nExit code 1 if the run did not end as done.")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    /// The event that the handler gets
    #[arg(long, value_name = "KIND", default_value = "reconcile")]
    event: EventKind,
    /// The application; needed only if the handler sees more than one
    #[arg(long, value_name = "NAME")]
    app: Option<AppName>,
    /// Print what would be written instead of writing it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let Args { name, event, app, dry_run, daemon } = args;
    let ran = daemon.send(&Run { handler: name.clone(), event: *event, app: app.clone(), dry_run: *dry_run })?;
    if daemon.json {
        crate::cli::print_json(&ran)?;
    } else {
        crate::cli::print(&text(&ran, *dry_run))?;
    }
    Ok(if ran.ended_as.as_deref() == Some("done") { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn text(run: &HandlerRun, dry_run: bool) -> String {
    let mut text: String = run.requests.iter().map(request).chain(run.calls.iter().map(call)).collect();
    let line = match (&run.ended_as, &run.outcome) {
        (Some(end), outcome) => {
            let retry = outcome.as_deref() == Some("retry");
            let again = if retry && end != "retry" { ", and will be tried again" } else { "" };
            format!("{end} in {:.1} ms{again}: {}", run.run_ms, run.text)
        }
        (None, outcome) => format!("did not run: {}", outcome.as_deref().unwrap_or("no reason given")),
    };
    let mode = if dry_run { "dry run of " } else { "" };
    text += &format!("{mode}{} for {} ({}): {}\n", run.handler, run.scope, run.event, printable(&line));
    text
}

fn request(request: &RecordedRequest) -> String {
    let RecordedRequest { method, url, body, body_bytes, sent, answer } = request;
    let fate = match (sent, answer.parse::<u16>()) {
        (true, _) => "sent",
        (false, Ok(_)) => "not sent",
        (false, Err(_)) => "refused",
    };
    let mut text = format!("{fate}: {} {} -> {}\n", printable(method), printable(url), printable(answer));
    if *body_bytes > 0 {
        let more = body_bytes.saturating_sub(body.len());
        let more = if more > 0 { format!(" ... and {more} bytes more") } else { String::new() };
        text += &format!("    {}{more}\n", printable(body));
    }
    text
}

fn call(call: &RecordedCall) -> String {
    let RecordedCall { kind, name, diff, arguments, error } = call;
    let words: String = arguments.iter().map(|argument| format!(" {argument:?}")).collect();
    let line = match (error, kind.as_str()) {
        (Some(error), _) => format!("refused: {kind} {name}{words} -> {error}"),
        (None, "file") if diff.is_empty() => format!("unchanged: file {name}"),
        (None, "file") => format!("not written: file {name}"),
        (None, _) => format!("not run: {kind} {name}{words}"),
    };
    // Tabs are common in config files, and harmless in a terminal.
    let shown = |line: &str| line.split('\t').map(printable).collect::<Vec<_>>().join("\t") + "\n";
    [line.as_str()].into_iter().chain(diff.split_terminator('\n')).map(shown).collect()
}
