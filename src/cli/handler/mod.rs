//! `picored handler`: the verbs for handlers, each in its own file.

mod add;
mod approve;
mod build;
mod cluster;
mod component;
mod describe;
mod dev;
mod inspect;
mod language;
mod lint;
pub(super) mod list;
mod new;
mod notes;
mod outdated;
mod packed;
mod publish;
mod remove;
mod rollback;
mod run;
mod running;
mod script_text;
mod section;
pub(super) mod sync;
mod test;
mod upgrade;
mod verify;
pub(super) mod waiting;

use std::io::{self, IsTerminal};
use std::process::ExitCode;

pub(super) use self::lint::doubts;
pub(super) use self::notes::notes;

use clap::Subcommand;
use picored_core::types::status::{GainStatus, HeldStatus};

use super::common::output;
use crate::admin::{HandlerChange, Trial};
use crate::terminal::{Style, View};

/// The column of the config's lines that a message proposes.
const REMEDY_INDENT: usize = 6;

/// Manage handlers: list, install, approve, run, write and test them
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored handler list\n  picored handler new alert")]
pub(super) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    List(list::Args),
    Add(Box<add::Args>),
    Outdated(outdated::Args),
    Upgrade(Box<upgrade::Args>),
    Approve(approve::Args),
    Rollback(rollback::Args),
    Remove(remove::Args),
    Sync(sync::Args),
    Inspect(inspect::Args),
    Verify(verify::Args),
    Run(run::Args),
    New(new::Args),
    Build(build::Args),
    Describe(describe::Args),
    Test(test::Args),
    Dev(dev::Args),
    Publish(publish::Args),
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    match &args.verb {
        Verb::List(args) => list::run(args),
        Verb::Add(args) => add::run(args),
        Verb::Outdated(args) => outdated::run(args),
        Verb::Upgrade(args) => upgrade::run(args),
        Verb::Approve(args) => approve::run(args),
        Verb::Rollback(args) => rollback::run(args),
        Verb::Remove(args) => remove::run(args),
        Verb::Sync(args) => sync::run(args),
        Verb::Inspect(args) => inspect::run(args),
        Verb::Verify(args) => verify::run(args),
        Verb::Run(args) => run::run(args),
        Verb::New(args) => new::run(args),
        Verb::Build(args) => build::run(args),
        Verb::Describe(args) => describe::run(args),
        Verb::Test(args) => test::run(args),
        Verb::Dev(args) => dev::run(args),
        Verb::Publish(args) => publish::run(args),
    }
}

/// Prints the result of installing a component. The exit code is a failure if the component waits for approval.
fn show(change: &HandlerChange, json: bool) -> anyhow::Result<ExitCode> {
    if json {
        output::print_json(change)?;
    } else {
        output::show(&changed(change, io::stdout().is_terminal()))?;
    }
    Ok(if change.held.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Describes the running version, its trials, and any version that waits for approval. A pipe gets whole digests.
fn changed(change: &HandlerChange, is_terminal: bool) -> View {
    let HandlerChange { handler, version, before, downgrade, held, trials } = change;
    let shown = |digest: &str| if is_terminal { output::short(digest).to_owned() } else { digest.to_owned() };
    let current = shown(version);

    let mut view = View::default();
    if let Some(status) = held {
        let runs = if before.is_none() { "does not run yet".to_owned() } else { format!("still runs {current}") };
        view.paragraph(format!("{handler} {runs}"));
        view.append(self::held("", handler, status));
        return view;
    }
    view.paragraph(match before {
        Some(before) if before == version => format!("{handler} already runs {current}"),
        Some(before) => format!("{handler} now runs {current}; before, it ran {}", shown(before)),
        None => format!("{handler} now runs {current}"),
    });
    if let Some([old, new]) = downgrade {
        view.paragraph(format!("this is a downgrade, from {old} to {new}"));
    }

    for Trial { passed, text, .. } in trials {
        view.paragraph(if *passed == Some(true) { Style::Plain } else { Style::Yellow }.of(text));
    }
    if trials.iter().any(|trial| trial.passed == Some(false)) {
        view.code(0, &format!("to go back: picored handler rollback {handler}"));
    }
    view
}

/// The component that waits for approval after `label`, what it would gain, and how to approve it.
fn held(label: &str, handler: &str, status: &HeldStatus) -> View {
    let HeldStatus { version, says, reason, is_older, gains } = status;
    let older = if *is_older { ", an older version" } else { "" };
    let mut view = View::default();
    view.item(label, format!("{} ({says}{older}) waits for approval: {reason}", output::short(version)));
    for GainStatus { right, standing, remedy } in gains {
        let standing = standing.as_deref().map(|standing| format!(" ({standing})")).unwrap_or_default();
        view.statement(format!("new: {right}{standing}"));
        view.code(REMEDY_INDENT, remedy);
    }
    if gains.iter().any(|gain| gain.right.split_once(' ') == Some(picored_core::types::role::PUBLISHES)) {
        view.statement(
            "a publisher can delay a drain, and pass a server over; `publishes = false` in its section denies that",
        );
    }
    if gains.iter().any(|gain| gain.right.starts_with("grant http ")) {
        view.statement("each URL includes all paths below it, with any query and body unless its line says otherwise");
    }
    if gains.iter().any(|gain| gain.right.starts_with("grant http ") && !gain.right.contains(" with the secret ")) {
        view.statement(
            "a line without a secret gets no token; to send one there, write a [[handler.http]] with `auth`",
        );
    }
    view.code(0, &format!("to approve it: {}", status.approval(handler)));
    view
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_of_an_upgrade_has_short_digests_only_in_a_terminal() {
        let (old, new) = ("a".repeat(64), "b".repeat(64));
        let (handler, version, before) = ("dns".into(), new.clone(), Some(old.clone()));
        let change = HandlerChange { handler, version, before, ..HandlerChange::default() };
        assert_eq!(changed(&change, true).to_string(), "dns now runs bbbbbbbbbbbb; before, it ran aaaaaaaaaaaa\n");
        assert_eq!(changed(&change, false).to_string(), format!("dns now runs {new}; before, it ran {old}\n"));
    }
}
