//! `picored handler rollback`: goes back to the previous component.

use std::process::ExitCode;

use picored_core::types::name::HandlerName;
use picored_core::types::status::PinStatus;

use super::cluster::ClusterArgs;
use crate::admin::{Rollback, client};
use crate::cli::common::client::Daemon;
use crate::cli::common::output;

/// Go back to the previous component of a handler
///
/// The command goes one version back. It skips a version that was replaced within a day, before it had passed its
/// probation. If there is no earlier component, a `builtin:` handler goes back to the one that is part of picored.
///
/// With --cluster, all servers go back to the component and the section that they had before the last signed change.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler rollback dns
  picored handler rollback dns --cluster")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    #[command(flatten)]
    daemon: Daemon,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Drop the signed section, so that each server's config decides again
    #[arg(long, requires = "signed")]
    to_config: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.cluster.is_set() {
        return args.cluster.open(&args.name, &args.daemon)?.rollback(args.to_config);
    }
    let was_signed = pin(args).is_some_and(|pin| pin.signer.is_some());
    let change = args.daemon.send(&Rollback { handler: args.name.clone() })?;
    let is_unsigned = |PinStatus { reference, signer }| {
        signer.is_none() && !reference.is_some_and(|origin| origin.starts_with("builtin:"))
    };
    if was_signed && pin(args).is_some_and(is_unsigned) {
        let name = &args.name;
        output::warn(&[format!("{name} now runs a component without a verified signature, unlike the one before")]);
    }
    super::show(&change, args.daemon.json)
}

/// The origin of the component that runs. A failure to ask must not prevent the rollback, nor hide its result.
fn pin(args: &Args) -> Option<PinStatus> {
    let handlers = args.daemon.ask(async |socket| client::handlers(&socket).await).ok()?;
    handlers.into_iter().find(|handler| handler.name == args.name.as_str())?.pinned
}
