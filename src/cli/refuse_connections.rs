//! `picored refuse-connections`: the command of the action with which a failed server turns new visitors away.

use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::value_parser;

use super::common::output;
use crate::refusal::{self, Order, Settings, TableName};

/// Begin, renew or end a refusal of new connections
///
/// You do not run this command yourself. The handler `refuse` runs it as an action: see `picored help refuse`.
#[derive(clap::Args)]
pub(super) struct Args {
    /// The ports to refuse, for TCP and QUIC
    #[arg(long, value_name = "PORT,...", required = true, value_delimiter = ',')]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    ports: Vec<u16>,
    /// The nftables table, which is replaced as a whole
    #[arg(long, value_name = "NAME", default_value = "picored_refuse")]
    table: TableName,
    /// After this time, from 10 to 30, the kernel ends a refusal that was not renewed
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = value_parser!(u64).range(10..=30))]
    lease: u64,
    /// The systemd units to reload when a refusal begins, if they run
    #[arg(long, value_name = "UNIT,...", value_delimiter = ',')]
    reload: Vec<String>,
    /// The address at which visitors arrive if the published one is translated; one for each family [default: the only
    /// private address of the interface that leads to the internet]
    #[arg(long, value_name = "ADDRESS")]
    local_address: Vec<IpAddr>,
    /// `on at ADDRESSES except ADDRESSES` as one argument, with commas between the addresses and optionally followed by
    /// `without reload`, or `off`
    order: Order,
}

pub(super) fn run(args: Args) -> ExitCode {
    let settings = Settings {
        table: args.table,
        ports: args.ports,
        lease: Duration::from_secs(args.lease),
        units: args.reload,
        local_addresses: args.local_address,
    };

    // The text becomes part of an alert, so it gets no prefix.
    if let Err(error) = refusal::carry_out(&settings, &args.order) {
        output::note(&format!("{error:#}\n"));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
