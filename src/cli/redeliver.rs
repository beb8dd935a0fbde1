//! `picored redeliver`: tries a delivery again that was given up.

use std::process::ExitCode;

use picored_core::types::event::DeliveryId;

use super::client::Daemon;
use crate::admin::Redeliver;

/// Try a delivery again that was given up
///
/// It gets as many tries as a new one, and `picored events` shows how it ends. It is refused while a newer delivery waits
/// for the same application, because that one brings DNS up to date anyway.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  picored deliveries --dead && picored redeliver dns/12")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The delivery's name in `picored deliveries --dead`
    #[arg(value_name = "ID")]
    delivery: DeliveryId,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let answer = args.daemon.send(&Redeliver { delivery: args.delivery.clone() })?;
    if args.daemon.json {
        super::print_json(&answer)?;
    } else {
        super::print(&format!("{} will run again for {}\n", answer.delivery, answer.scope))?;
    }
    Ok(ExitCode::SUCCESS)
}
