//! `picored notify test`: sends a test message through the chat handlers of this server.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use picored_core::config::Spoken;
use picored_core::types::name::HandlerName;
use picored_core::types::status::{HandlerStatus, Status, state};

use super::common::client::Daemon;
use super::common::output;
use crate::admin::{HandlerRun, TestNotice, client};

/// How long a daemon that has just started may take to compile its handlers.
const LOAD_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Send a test alert
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored notify test")]
pub(super) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    Test(TestArgs),
}

/// Send a message that is marked as a test
///
/// This server sends the message itself, even if it is not the leader or has no majority. It does not retry. If a
/// message is not sent, the command prints the service's answer and exits with 1.
///
/// Just after a start of the daemon, the command waits up to two minutes for the handler to be compiled.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored notify test
  picored notify test people")]
struct TestArgs {
    /// The handler's name in the config [default: all handlers of this server that send alerts]
    name: Option<HandlerName>,
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(Args { verb: Verb::Test(args) }: &Args) -> anyhow::Result<ExitCode> {
    let status = status_when_loaded(args)?;
    let handlers = match &args.name {
        Some(name) => vec![name.clone()],
        None => notifiers(&status)?,
    };
    let runs = handlers.into_iter().map(|handler| args.daemon.send(&TestNotice { handler }));
    let runs = runs.collect::<anyhow::Result<Vec<_>>>()?;
    let is_sent = |run: &HandlerRun| run.ended_as.as_deref() == Some("done");
    if args.daemon.json {
        output::print_json(&runs)?;
    } else {
        let mut text = String::new();
        for run in &runs {
            let result = if is_sent(run) { "test message sent".into() } else { format!("not sent: {}", run.text) };
            output::add_line(&mut text, &format!("{}: {result}", run.handler));

            if let Some(wait) = run.notify_after_ms.map(Duration::from_millis) {
                let line = format!(
                    "{}: while a published server works, alerts wait {} (`notify_after`)",
                    run.handler,
                    Spoken(wait)
                );
                output::add_line(&mut text, &line);
            }
        }
        output::print(&text)?;
    }
    Ok(if runs.iter().all(is_sent) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The daemon's status, once it has loaded the handlers that may be meant, or after [`LOAD_TIMEOUT`].
fn status_when_loaded(args: &TestArgs) -> anyhow::Result<Status> {
    let is_awaited = |handler: &HandlerStatus| {
        handler.state == state::Handler::Starting && args.name.as_ref().is_none_or(|name| name.as_str() == handler.name)
    };
    let (deadline, mut has_waited) = (Instant::now() + LOAD_TIMEOUT, false);
    loop {
        let status = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
        if !status.handlers.iter().any(is_awaited) || Instant::now() >= deadline {
            return Ok(status);
        }
        if !std::mem::replace(&mut has_waited, true) {
            let _ = writeln!(io::stderr(), "waiting: the daemon is compiling its handlers");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The handlers of the daemon that send alerts.
fn notifiers(status: &Status) -> anyhow::Result<Vec<HandlerName>> {
    let notifiers = status.handlers.iter().filter(|handler| handler.notifier);
    let names: Vec<_> = notifiers.filter_map(|handler| handler.name.parse().ok()).collect();
    match status.handlers.iter().find(|handler| handler.version.is_none()) {
        _ if !names.is_empty() => Ok(names),
        Some(handler) => bail!("the handler {} is not loaded yet: see `picored status`, then try again", handler.name),
        None => bail!("{} has no handler that sends alerts: add one, such as provider = \"slack\"", status.node),
    }
}
