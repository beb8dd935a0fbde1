//! `picored beat`: an application reports that it is healthy, or that it fails.

use std::process::ExitCode;

use picored_core::types::name::AppName;

use super::client::Daemon;
use crate::admin::Beat;

/// Report that an application of this server is healthy, or that it fails
///
/// For applications with a `ttl` in their check. Such an application is up while it reports at least once in that time,
/// and down when a report is late or says that it fails. Prints nothing unless something goes wrong, so cron sends no
/// mail.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored beat backup\n  picored beat queue --fail --reason \"4012 messages wait\"\n  \
                        /usr/local/bin/work && picored beat work || picored beat work --fail"
)]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The application
    app: AppName,
    /// Report a failure: the application is down at once, until its next healthy report
    #[arg(long)]
    fail: bool,
    /// Why it fails, for the log and the events; at most 200 characters
    #[arg(long, value_name = "TEXT", requires = "fail")]
    reason: Option<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let beaten = args.daemon.send(&Beat { app: args.app.clone(), fail: args.fail, reason: args.reason.clone() })?;
    if args.daemon.json {
        super::print_json(&beaten)?;
    }
    Ok(ExitCode::SUCCESS)
}
