//! `picored handler approve`: lets a new component run that waits for an operator.

use std::process::ExitCode;

use picored_core::types::name::HandlerName;

use super::cluster::ClusterArgs;
use crate::admin::Approve;
use crate::cli::common::client::Daemon;

/// Approve a new component that waits, so that it replaces the running one
///
/// A new component waits for your approval if it asks for more than the running one. It also waits if somebody has
/// simply changed the handler's file. `picored handler list` shows what the new component would gain, and prints the
/// whole command that approves it.
///
/// With --cluster, all servers get the component that waits on this server. The handler keeps the grants that it has
/// now.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler approve dns \\
    5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    /// The component's whole SHA-256, so that you approve exactly the one that you looked at
    #[arg(value_name = "SHA256")]
    version: String,
    #[command(flatten)]
    daemon: Daemon,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.cluster.is_set() {
        return args.cluster.open(&args.name, &args.daemon)?.approve(&args.version);
    }
    let change = args.daemon.send(&Approve { handler: args.name.clone(), version: args.version.clone() })?;
    super::upgrade::show_change(&args.name, &change, &args.daemon)
}
