//! `picored forget`: removes members that are gone for good from the cluster.

use std::process::ExitCode;

use picored_core::types::name::NodeName;

use super::client::Daemon;
use crate::admin::Forget;
use crate::admin::client::{self, ClientError};

/// Remove servers that are gone for good
///
/// A server that is down or stopped still counts when the cluster decides whether a majority is alive, and without a
/// majority nothing is removed from DNS. While there is a majority, it is forgotten by itself after 72 hours. A
/// stopped one loses its vote after one hour. This command forgets it now, and its addresses leave DNS at once. If the
/// server comes back, it joins again.
///
/// Also remove it from `seeds` and lower `expect` in the configs. Otherwise it counts again after a power cut.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  picored members && picored forget web3 web4")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The names in `picored members`; servers that were last seen before this server started can be named too
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<NodeName>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let mut refused = Vec::new();
    for member in &args.members {
        match args.daemon.ask(async |socket| Ok(client::send(&socket, &Forget { member: member.clone() }).await))? {
            Ok(answer) if args.daemon.json => super::print_json(&answer)?,
            Ok(answer) => super::print(&format!("{} is forgotten\n", answer.member))?,
            Err(error @ ClientError::Refused { .. }) => refused.push(error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    anyhow::ensure!(refused.is_empty(), refused.join("\n"));
    Ok(ExitCode::SUCCESS)
}
