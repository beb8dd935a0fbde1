//! `picored handler run`: runs a handler of a running node once, or exports a run as a test case.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use picored_core::types::dry_run::{RecordedCall, RecordedRequest};
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::text::printable;

use crate::admin::{HandlerRun, LastFailure, Record, RecordedFailure, Run};
use crate::cli::common::arguments::UsageError;
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::diagnostics::denial;

/// Run a handler once, or show what it would write
///
/// The command runs the handler and shows its log. This is a normal run: it waits for other runs for the same
/// application, and picored tries it again if it fails. Start it on the server that runs this handler for the
/// application. `picored why` names the server that wrote the record last.
///
/// With --dry-run nothing is written, so you can use any server. Requests that only read are still sent, because the
/// rest of the run depends on their answers. All other requests are printed instead, and the handler gets status 204
/// for them. You also see a diff for each file and the arguments of each action, but no command runs. Anything that the
/// handler stores in wasi:keyvalue is dropped.
///
/// A grant's `access` says whether its requests only read. If the grant has no `access`, then GET, HEAD and OPTIONS
/// count as reads. The exception is a handler that publishes, and has no other way to write than these methods.
///
/// With --write-case, the dry run is also saved as a case for `picored handler test`. Secrets are redacted from the
/// case.
///
/// The exit code is 1 if the run did not end as `done`.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler run dns --dry-run
  picored handler run dns --app www --event app-down
  picored handler run dns --last-failure --write-case failure.toml")]
#[command(group(clap::ArgGroup::new("recorded").args(["dry_run", "last_failure"])))]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    /// The event that the handler gets
    #[arg(long, value_name = "KIND", default_value = "reconcile")]
    event: EventKind,
    /// The application. You need this flag only if the handler sees more than one
    #[arg(long, value_name = "NAME")]
    app: Option<AppName>,
    /// The server that the event is about. The event gets the same attributes as a real one. A `reconcile` is about no
    /// server [default: this server]
    #[arg(long, visible_alias = "server", value_name = "NAME")]
    member: Option<NodeName>,
    /// Print what would be written instead of writing it
    #[arg(long)]
    dry_run: bool,
    /// Ask the handler to repeat what it has done. builtin:on-change then announces all servers again, or its value
    #[arg(long)]
    replay: bool,
    /// Save the dry run as a test case in this new file. Write `-` to print the case instead
    #[arg(long, value_name = "FILE", requires = "recorded")]
    write_case: Option<PathBuf>,
    /// With --write-case, run nothing, and save the handler's last failed run on this server
    #[arg(long, requires = "write_case", conflicts_with_all = ["event", "app", "member", "replay"])]
    last_failure: bool,
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let Args { name, event, app, member, dry_run, replay, write_case, last_failure, daemon } = args;
    let run = Run {
        handler: name.clone(),
        event: *event,
        app: app.clone(),
        member: member.clone(),
        dry_run: *dry_run,
        replay: *replay,
    };
    let Some(path) = write_case else { return show(&daemon.send(&run)?, args) };
    let is_stdout = path == Path::new("-");
    if is_stdout && daemon.json {
        let conflict = "`--write-case -` and --json both need standard output: name a file";
        bail!(UsageError(conflict.into()));
    }
    // Checked again when the file is created, but by then the requests have been sent.
    if !is_stdout && path.symlink_metadata().is_ok() {
        bail!("{} exists: remove it, or name another file", path.display());
    }
    let (case, ran) = if *last_failure {
        (daemon.send(&LastFailure { handler: name.clone() })?.case, None)
    } else {
        let ran = daemon.send(&Record(run))?;
        let case = ran.case.clone();
        (case.with_context(|| format!("the run cannot be replayed: {}", printable(&ran.text)))?, Some(ran))
    };
    if is_stdout {
        output::print(&case)?;
        return Ok(ran.as_ref().map_or(ExitCode::SUCCESS, exit_code));
    }
    create(path, &case).with_context(|| format!("cannot write {}", path.display()))?;
    let code = match &ran {
        Some(ran) => show(ran, args)?,
        None if daemon.json => {
            output::print_json(&RecordedFailure { handler: name.to_string(), case })?;
            ExitCode::SUCCESS
        }
        None => ExitCode::SUCCESS,
    };
    if !daemon.json {
        output::print(&format!("wrote {0}; to replay it: picored handler test HANDLER {0}\n", path.display()))?;
    }
    Ok(code)
}

/// Creates a file that only its owner can read. A failed write leaves nothing behind.
fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).inspect_err(|_| _ = fs::remove_file(path))
}

fn show(ran: &HandlerRun, args: &Args) -> anyhow::Result<ExitCode> {
    if args.daemon.json {
        output::print_json(ran)?;
    } else {
        output::print(&text(ran, args.dry_run))?;
    }
    Ok(exit_code(ran))
}

fn exit_code(ran: &HandlerRun) -> ExitCode {
    if ran.ended_as.as_deref() == Some("done") { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn text(run: &HandlerRun, dry_run: bool) -> String {
    let log = run.log.iter().map(|line| format!("log {}\n", printable(line)));
    // The daemon's own list comes first, so that the handler's lines cannot pose as it.
    let mut text: String = run.requests.iter().map(request).chain(run.calls.iter().map(call)).chain(log).collect();
    let (said, remedy) =
        denial::split(&run.text).map_or((run.text.as_str(), None), |(said, remedy)| (said, Some(remedy)));
    let line = match (&run.ended_as, &run.outcome) {
        (_, Some(outcome)) if outcome == "waiting" => format!("{said}: `picored status` shows the progress"),
        (Some(end), outcome) => {
            let retry = outcome.as_deref() == Some("retry");
            let again = if retry && end != "retry" { ", and will be tried again" } else { "" };
            format!("{end} in {:.1} ms{again}: {said}", run.run_ms)
        }
        (None, outcome) => format!("did not run: {}", outcome.as_deref().unwrap_or("no reason given")),
    };
    let mode = if dry_run { "dry run of " } else { "" };
    text += &format!("{mode}{} for {} ({}): {}\n", run.handler, run.scope, run.event, printable(&line));
    text.extend(run.warning.iter().map(|warning| format!("warning: {}\n", printable(warning))));
    if run.requests.first().is_some_and(|it| it.method == "GET" && !it.sent && it.has_status()) {
        text += "note: a GET of this handler may write, so it got an empty answer. To have reads sent, give them their own \
                 [[handler.http]] with access = \"read\"\n";
    }
    if let Some(remedy) = remedy {
        text += "To allow it, add these lines below the handler's section:\n";
        text.extend(remedy.lines().map(|line| format!("{}\n", printable(line))));
    }
    text
}

fn request(request: &RecordedRequest) -> String {
    let RecordedRequest { method, url, body, body_bytes, sent, answer } = request;
    let fate = match (sent, request.has_status()) {
        (true, _) => "sent",
        (false, true) => "not sent",
        (false, false) => "refused",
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
