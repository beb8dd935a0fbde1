//! `picored hold` and `picored release`: keep failing servers in DNS while an operator wants it.

use std::process::ExitCode;
use std::time::Duration;

use picored_core::types::name::HoldName;

use super::client::Daemon;
use super::maintenance::duration;
use crate::admin::{Held, Hold, Release};

/// Keep an application or a server in DNS, even when it fails
///
/// No server removes its addresses because of a failed check or a dead server, until `picored release` on this server or
/// until the time is over. A restart does not end it. Maintenance, `picored leave` and `picored forget` still remove
/// them.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored hold www --for 2h    all servers of the application\n  picored hold web3           \
                        all applications of one server\n  picored release www"
)]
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
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  picored status && picored release www")]
pub(super) struct ReleaseArgs {
    #[command(flatten)]
    daemon: Daemon,
    /// The application or the server
    name: HoldName,
}

pub(super) fn hold(args: &HoldArgs) -> anyhow::Result<ExitCode> {
    let answer = args.daemon.send(&Hold { name: args.name.clone(), limit: args.limit })?;
    tell(&args.daemon, &answer)
}

pub(super) fn release(args: &ReleaseArgs) -> anyhow::Result<ExitCode> {
    let answer = args.daemon.send(&Release { name: args.name.clone() })?;
    tell(&args.daemon, &answer)
}

fn tell(daemon: &Daemon, held: &[Held]) -> anyhow::Result<ExitCode> {
    if daemon.json {
        super::print_json(&held)?;
        return Ok(ExitCode::SUCCESS);
    }
    let line = |Held { name, until }: &Held| match until {
        Some(until) => format!("{name} is held until {until}\n"),
        None => format!("{name} is held until `picored release {name}`\n"),
    };
    let text: String = held.iter().map(line).collect();
    super::print(if text.is_empty() { "nothing is held on this server\n" } else { &text })?;
    Ok(ExitCode::SUCCESS)
}
