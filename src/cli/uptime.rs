//! `picored uptime`: the uptime of each server and of the site, and the outages, from one node's history.

use std::process::ExitCode;
use std::time::Duration;

use picored_core::types::name::AppName;
use picored_core::types::uptime::Query;

use super::common::arguments::duration;
use super::common::client::Daemon;
use super::common::output;
use crate::admin::client;
use crate::daemon::driver::wall;
use crate::diagnostics::{explain, uptime};

/// Show the uptime of each server and of the site, and the outages
///
/// The site's uptime is the share of visits that DNS sent to a healthy server, with the TTL counted. It is a range if this
/// server was off or had no majority for a while. Planned work does not lower a server's uptime. All figures are the
/// cluster's own estimate, as this server recorded it. A server counts as healthy while its check fails only now and
/// then, although its visitors may get errors.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored uptime\n  picored uptime www --since 12h\n  picored uptime --json | jq '.apps[].site.range.min'"
)]
pub(super) struct Args {
    /// Show only this application
    #[arg(value_name = "APP")]
    app: Option<AppName>,
    /// How far to look back, such as 12h or 7d. The history has 90 days
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "30d")]
    since: Duration,
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let query = Query { app: args.app.as_ref().map(ToString::to_string), since: args.since };
    let report = args.daemon.ask(async |socket| client::uptime(&socket, &query).await)?;
    if let Some(app) = query.app.filter(|_| report.apps.is_empty()) {
        let status = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
        let apps = Vec::from_iter(explain::apps(&status));
        anyhow::ensure!(
            apps.contains(&app.as_str()),
            "{} knows no application {app}. Applications: {}",
            status.node,
            apps.join(", ")
        );
    }
    if args.daemon.json {
        output::print_json(&report)?;
    } else {
        output::show(&uptime::view(&report, wall()))?;
    }
    Ok(ExitCode::SUCCESS)
}
