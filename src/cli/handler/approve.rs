//! `picored handler approve`: lets a new component run that waits for an operator.

use std::process::ExitCode;

use picored_core::types::name::HandlerName;

use super::cluster::ClusterArgs;
use crate::admin::Approve;
use crate::cli::client::Daemon;

/// Approve a new component that waits, so that it replaces the running one
///
/// A new component waits for approval if it asks for more rights than the running one, or if it appeared in the handler's
/// file by itself. `picored handler list` shows what it would gain, and the whole command to approve it. With --json: an
/// object with `handler`, `version` and `before`, and `downgrade` if it is an older version.
///
/// With --cluster, all servers get the component that waits on this one.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  picored handler approve dns \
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
    super::show(&change, args.daemon.json)
}
