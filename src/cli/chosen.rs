//! `picored chosen`: lets one server run a job that is scheduled on all of them.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use picored_core::types::name::AppName;

use super::common::client::Daemon;
use super::common::output;
use crate::admin::Chosen;

/// The exit code for an error with `--strict`. systemd takes every lower one from an `ExecCondition=` as "skip the job".
pub(super) const STRICT_ERROR: u8 = 255;

/// Let a cron job run on only one server
///
/// The command exits with 0 on one healthy, published server of an application, and with 1 on all others.
/// Use this command to guard a job that is scheduled on every server, but must run on only one of them.
///
/// At a terminal, it names the chosen server. Without a terminal it prints nothing, so cron sends no mail. The
/// exception is when it does not know of a chosen server, or cannot reach it: then it prints the reason on standard error.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored chosen www
  # In a file in /etc/cron.d:
  0 3 * * * root picored chosen www && /usr/local/bin/backup
  # In a systemd service:
  ExecCondition=picored chosen --strict www")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The application
    app: AppName,
    /// Exit with 255 if no chosen server is known or reachable, and after any error, even a wrong command line. Exit code 1 then
    /// always means that another server is chosen
    #[arg(long)]
    strict: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    match ask(args) {
        Err(error) if args.strict => {
            output::print_error(&error);
            Ok(STRICT_ERROR.into())
        }
        result => result,
    }
}

fn ask(args: &Args) -> anyhow::Result<ExitCode> {
    let choice = args.daemon.send(&Chosen { app: args.app.clone() })?;
    if args.daemon.json {
        output::print_json(&choice)?;
    } else if choice.server.is_none() {
        output::note(&format!("{}\n", choice.text));
    } else if io::stdout().is_terminal() {
        output::print(&format!("{}\n", choice.text))?;
    }
    Ok(match choice.server {
        _ if choice.chosen => ExitCode::SUCCESS,
        None if args.strict => STRICT_ERROR.into(),
        _ => ExitCode::FAILURE,
    })
}
