//! `picored beat`: an application reports that it is healthy, or that it fails.

use std::process::ExitCode;

use picored_core::types::name::AppName;

use super::common::client::Daemon;
use super::common::output;
use crate::admin::Beat;

/// Report that an application of this server is healthy, or that it fails
///
/// Use this command for an application whose check is a `ttl`. The application is up as long as it reports at least
/// once in that time. It is down when a report is late, or when a report says that it fails.
///
/// The command prints nothing unless something goes wrong, so cron sends no mail.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored beat backup
  picored beat queue --fail --reason \"4012 messages wait\"
  /usr/local/bin/work && picored beat work || picored beat work --fail")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The application
    app: AppName,
    /// Report a failure. The application is down at once, and stays down until its next healthy report
    #[arg(long)]
    fail: bool,
    /// Why the application fails, for the log and the events. picored keeps the first 200 characters
    #[arg(long, value_name = "TEXT", requires = "fail")]
    reason: Option<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let beaten = args.daemon.send(&Beat { app: args.app.clone(), fail: args.fail, reason: args.reason.clone() })?;
    if args.daemon.json {
        output::print_json(&beaten)?;
    }
    Ok(ExitCode::SUCCESS)
}
