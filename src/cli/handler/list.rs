//! `picored handler list`: the handlers of a running daemon, their state, and the rights that they lack.

use std::process::ExitCode;

use picored_core::types::status::{HandlerStatus, PinStatus, RolloutStatus, Status};

use crate::admin::client;
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::diagnostics::explain::{self, rollouts};
use crate::terminal::{Style, Table, Text, View};

/// A component declares its own version, so the column is limited.
const MAX_SEMVER_CHARS: usize = 32;

/// List this server's handlers, their state, and the grants that they lack
///
/// VERSION shows the version number, the start of the component's SHA-256, and a label. `pinned` means that
/// `picored.lock` lists the component, `builtin` that it is part of picored, and `unpinned` that its file is watched.
/// MISSING counts what a handler asks for and the config does not grant.
///
/// The lines below the table name the publishers, and say who signed a component and where it came from. They also show
/// components that wait for `picored handler approve`, the lines that would add the missing grants, and rollouts.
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
    let Status { handlers, rollouts, .. } = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
    if args.daemon.json {
        output::print_json(&handlers)?;
    } else {
        output::show(&view(&handlers, &rollouts))?;
    }
    Ok(ExitCode::SUCCESS)
}

pub(in crate::cli) fn view(handlers: &[HandlerStatus], rollouts: &[RolloutStatus]) -> View {
    let table = Table::with_header(["HANDLER", "SOURCE", "VERSION", "STATE", "MISSING", "LAST RUN"]);
    let mut view = View::from(table.rows(handlers.iter().map(row)));
    view.gap();
    for handler in handlers {
        remarks(handler).iter().for_each(|remark| view.item(format!("{}: ", handler.name), remark));
    }
    rollouts.iter().for_each(|rollout| view.paragraph(format!("rollout of {}", rollouts::summary(rollout))));
    for HandlerStatus { name, held, missing, .. } in handlers {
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
    view
}

/// Whether it publishes, where its component came from, and who signed that and its section.
fn remarks(handler: &HandlerStatus) -> Vec<String> {
    let origin = handler.pinned.as_ref().map(|PinStatus { reference, signer }| {
        let from = reference.iter().filter(|it| **it != handler.source).map(|it| format!("runs {it}"));
        Vec::from_iter(from.chain(signer.iter().map(|signer| format!("signed by {signer}")))).join(", ")
    });
    let role = handler.role.publishes.then(|| "publishes".to_owned());
    let section = handler.signed.as_ref().map(rollouts::section);
    [role, origin.filter(|it| !it.is_empty()), section].into_iter().flatten().collect()
}

fn row(handler: &HandlerStatus) -> [Text; 6] {
    let last = handler.last.as_ref().map_or_else(|| "-".into(), |it| explain::outcome(&it.outcome) + ": " + &it.text);
    let missing = match handler.missing.len() {
        0 => "-".into(),
        count => Style::Yellow.of(count.to_string()),
    };
    let version = handler.version.as_ref().map_or_else(
        || "-".into(),
        |digest| {
            let semver: String = handler.lock.semver.iter().flat_map(|it| it.chars().take(MAX_SEMVER_CHARS)).collect();
            format!("{semver} {} {}", output::short(digest), handler.pin).trim_start().into()
        },
    );
    let state = if handler.state.is_empty() { Style::Yellow.of("compiling") } else { explain::handler_state(handler) };
    [(&handler.name).into(), (&handler.source).into(), version, state, missing, last]
}
