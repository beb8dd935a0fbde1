//! `picored handler list`: the handlers of a running daemon, their state, and the rights that they lack.

use std::process::ExitCode;

use picored_core::types::status::{HandlerStatus, PinStatus, RolloutStatus, Status};

use crate::admin::client;
use crate::cli::client::Daemon;
use crate::diagnostics::explain::rollouts;
use crate::telemetry::log::printable;

/// A component declares its own version, so the column is limited.
const MAX_SEMVER_CHARS: usize = 32;

/// List the handlers of a running daemon, their state and missing rights
///
/// VERSION is the component's semantic version, the start of its SHA-256, and why it runs: `pinned` in `picored.lock`,
/// `builtin` if it is part of picored, or `unpinned` if the handler's file is watched. MISSING counts the rights that a
/// handler asks for and the config does not grant.
///
/// Below the table: the publishers; where a component came from if not from SOURCE, and who signed it; new components that
/// wait for `picored handler approve`; the lines that grant missing rights; and signed sections and their rollouts. With --json: an
/// array of objects as in `handlers` of `picored status --json`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored handler list\n  picored handler list --json | jq -r '.[] | \
                        select(.missing != []) | .name'")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let Status { handlers, rollouts, .. } = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
    if args.daemon.json {
        crate::cli::print_json(&handlers)?;
    } else {
        crate::cli::print(&(text(&handlers) + &orders(&handlers, &rollouts)))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn text(handlers: &[HandlerStatus]) -> String {
    let mut text =
        crate::cli::table(["HANDLER", "SOURCE", "VERSION", "STATE", "MISSING", "LAST RUN"], handlers.iter().map(row));
    for handler in handlers.iter().filter(|handler| handler.role.publishes) {
        text += &format!("\n{}: publishes\n", printable(&handler.name));
    }
    for handler in handlers {
        let Some(PinStatus { reference, signer }) = &handler.pinned else { continue };
        let signer = signer.as_ref().map(|signer| format!("signed by {signer}"));
        let from = reference.as_ref().filter(|reference| **reference != handler.source);
        let from = from.map(|from| format!("runs {from}"));
        let about: Vec<_> = from.into_iter().chain(signer).collect();
        if !about.is_empty() {
            text += &format!("\n{}: {}\n", printable(&handler.name), printable(&about.join(", ")));
        }
    }
    for (name, held) in handlers.iter().filter_map(|handler| Some((&handler.name, handler.held.as_ref()?))) {
        text += &format!("\n{}: {}", printable(name), super::held(name, held));
    }
    for handler in handlers.iter().filter(|handler| !handler.missing.is_empty()) {
        text += &format!("\n{} lacks these rights; the lines below each grant it:\n", printable(&handler.name));
        for missing in &handler.missing {
            text += &format!("  {}\n{}", printable(&missing.ask), super::indented(&missing.remedy));
        }
    }
    text
}

/// The handlers that have a signed section, and the state of each rollout.
fn orders(handlers: &[HandlerStatus], all: &[RolloutStatus]) -> String {
    let sections =
        handlers.iter().filter_map(|it| Some(format!("{}: {}", it.name, rollouts::section(it.signed.as_ref()?))));
    let lines = sections.chain(all.iter().map(|rollout| format!("rollout of {}", rollouts::summary(rollout))));
    let text: String = lines.map(|line| format!("{}\n", printable(&line))).collect();
    if text.is_empty() { text } else { format!("\n{text}") }
}

fn row(handler: &HandlerStatus) -> [String; 6] {
    let last = handler.last.as_ref().map_or_else(|| "-".into(), |last| format!("{}: {}", last.outcome, last.text));
    let missing = if handler.missing.is_empty() { "-".to_owned() } else { handler.missing.len().to_string() };
    let version = handler.version.as_ref().map_or_else(
        || "-".into(),
        |digest| {
            let semver: String = handler.lock.semver.iter().flat_map(|it| it.chars().take(MAX_SEMVER_CHARS)).collect();
            format!("{semver} {} {}", crate::cli::short(digest), handler.pin).trim_start().to_owned()
        },
    );
    let state = if handler.state.is_empty() { "compiling" } else { &handler.state };
    [handler.name.clone(), handler.source.clone(), version, state.to_owned(), missing, last]
}
