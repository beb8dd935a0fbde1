//! `picored handler rollback`: goes back to the component from before the last upgrade.

use std::process::ExitCode;

use picored_core::types::name::HandlerName;

use crate::admin::Rollback;
use crate::cli::client::Daemon;

/// Go back to the component that a handler ran before its last upgrade
///
/// One earlier component is kept. Without one, a `builtin:` handler goes back to the component that is part of picored.
/// With --json: an object with `handler`, `version` and `before`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  picored handler rollback dns")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let change = args.daemon.send(&Rollback { handler: args.name.clone() })?;
    super::show(&change, args.daemon.json)
}
