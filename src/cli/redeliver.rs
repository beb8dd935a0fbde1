//! `picored redeliver`: tries a delivery again that was given up.

use std::process::ExitCode;

use picored_core::types::event::DeliveryId;

use super::common::client::Daemon;
use super::common::output;
use crate::admin::Redeliver;

/// Send a failed event to its handler again
///
/// The delivery gets as many tries as a new one. `picored events` shows how it ends.
///
/// Some handlers, such as DNS handlers, write the whole state in each run. For these, the command is refused while a
/// newer delivery waits for the same application, because that delivery writes everything that is needed.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored deliveries --dead
  picored redeliver dns/12")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// The delivery's name, as `picored deliveries --dead` lists it
    #[arg(value_name = "ID")]
    delivery: DeliveryId,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let answer = args.daemon.send(&Redeliver { delivery: args.delivery.clone() })?;
    if args.daemon.json {
        output::print_json(&answer)?;
    } else {
        output::print(&format!("{} will run again for {}\n", answer.delivery, answer.scope))?;
    }
    Ok(ExitCode::SUCCESS)
}
