//! `picored forget`: removes members that are switched off or gone for good from the cluster.

use std::process::ExitCode;

use picored_core::types::name::NodeName;

use super::common::client::Daemon;
use super::common::output;
use crate::admin::Forget;
use crate::admin::client::{self, ClientError};

/// Remove servers that are switched off or gone for good
///
/// When picored works out whether a majority is alive, a dead server still counts for 72 hours, and a stopped one for an
/// hour. Both count longer while there is no majority, and picored then removes nothing from DNS. A server that had
/// `leave_on_stop` is forgotten within seconds. One of two servers never forgets the other by itself.
///
/// This command forgets the servers now, and their addresses leave DNS at once. That is safe if you know that they
/// are switched off, as in a power cut. They join again by themselves when they start. Do not use it for servers that may
/// only be out of reach, because they could elect a second leader.
///
/// A server stays forgotten through restarts, even if `seeds` and `expect` still include it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored forget web3
  picored forget web3 web4")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The servers' names, as `picored members` lists them. You can also name a server that this one has not seen since
    /// its own start
    #[arg(required = true, value_name = "SERVER")]
    members: Vec<NodeName>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let mut refused = Vec::new();
    for member in &args.members {
        match args.daemon.ask(async |socket| Ok(client::send(&socket, &Forget { member: member.clone() }).await))? {
            Ok(answer) if args.daemon.json => output::print_json(&answer)?,
            Ok(answer) => output::print(&format!("{} is forgotten\n", answer.member))?,
            Err(error @ ClientError::Refused { .. }) => refused.push(error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    anyhow::ensure!(refused.is_empty(), refused.join("\n"));
    Ok(ExitCode::SUCCESS)
}
