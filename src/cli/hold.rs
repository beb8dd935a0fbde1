//! `picored hold` and `picored release`: keep failing servers in DNS while an operator wants it.

use std::process::ExitCode;
use std::time::Duration;

use picored_core::types::name::HoldName;
use picored_core::types::status::MemberStatus;

use super::common::arguments::duration;
use super::common::client::Daemon;
use super::common::output;
use crate::admin::client;
use crate::admin::{Held, Hold, Release};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::when::clock;

/// Keep an application or a server in DNS, even when it fails
///
/// The held addresses stay in DNS even if a check fails or a server dies. The hold lasts until its time is over, or until
/// you run `picored release` on this server. A restart does not end it. Maintenance, `picored leave` and `picored forget`
/// still remove the addresses, except a name's last one.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored hold www --for 2h    # all servers of the application\n  \
                        picored hold web3            # all applications of one server\n  picored release www")]
pub(super) struct HoldArgs {
    #[command(flatten)]
    daemon: Daemon,
    /// The application or the server
    name: HoldName,
    /// How long it lasts, such as 30m or 1h30m [default: until it is released]
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    limit: Option<Duration>,
}

/// End a `picored hold`
///
/// Run it on the server where the hold was made; `picored status` names that server. Servers that fail are removed from DNS
/// again.
///
/// To deploy a release, see `picored help deploys`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored status && picored release www")]
pub(super) struct ReleaseArgs {
    #[command(flatten)]
    daemon: Daemon,
    /// The application or the server
    name: HoldName,
}

pub(super) fn hold(args: &HoldArgs) -> anyhow::Result<ExitCode> {
    let holds = args.daemon.send(&Hold { name: args.name.clone(), limit: args.limit })?;
    report(&args.daemon, String::new(), &holds)
}

pub(super) fn release(ReleaseArgs { daemon, name }: &ReleaseArgs) -> anyhow::Result<ExitCode> {
    let holds = daemon.send(&Release { name: name.clone() }).map_err(|error| with_remedy(error, daemon, name))?;
    report(daemon, format!("the hold of {name} on this server has ended\n"), &holds)
}

/// `picored release v2` is easily typed for `picored set release v2`.
fn with_remedy(error: anyhow::Error, daemon: &Daemon, name: &HoldName) -> anyhow::Error {
    let has_name =
        |member: &MemberStatus| member.name == name.as_str() || member.apps.iter().any(|app| app.name == name.as_str());
    match daemon.ask(async |socket| client::members(&socket).await) {
        Ok(members) if !members.iter().any(has_name) => anyhow::anyhow!(
            "{error}\n`picored release` ends a `picored hold`. To deploy a release, run `picored set release {name}`"
        ),
        _ => error,
    }
}

/// Prints `text`, and the holds that this server has now.
fn report(daemon: &Daemon, mut text: String, holds: &[Held]) -> anyhow::Result<ExitCode> {
    if daemon.json {
        output::print_json(&holds)?;
        return Ok(ExitCode::SUCCESS);
    }
    text.extend(holds.iter().map(|Held { name, until }| match until {
        Some(until) => format!("{name} is held until {}\n", clock(until, wall())),
        None => format!("{name} is held until `picored release {name}`\n"),
    }));
    output::print(&text)?;
    Ok(ExitCode::SUCCESS)
}
