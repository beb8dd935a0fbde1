//! Tests whether the server's firewall lets the reset of a refused connection out.
//!
//! The kernel counts that packet as RELATED, and a hardened firewall may let out only NEW and ESTABLISHED. Visitors would then
//! time out, instead of getting an error page at once. Reading the rules would miss those of iptables, so this machine
//! connects to itself under a visitor's address. The table of the test drops the reset just before it would leave.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, ensure};
use socket2::{Domain, Socket, Type};

use super::{Settings, nft, ruleset};
use crate::net::interfaces::source_towards;

/// Reserved for documentation, so no firewall has a rule for them.
const VISITORS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 254)), IpAddr::V6(Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 1))];
/// The port of the service `discard`, from which no real client connects.
const SOURCE_PORT: u16 = 9;

/// Fails if visitors over IPv4 would not get the reset. This needs no order, so the operator hears of it before the first failure.
pub(super) fn verify_uplink(settings: &Settings) -> anyhow::Result<()> {
    source_towards(VISITORS[0]).map_or(Ok(()), |address| verify(settings, address, &BTreeSet::new()))
}

/// Fails if visitors of `destination` would not get the reset.
pub(super) fn verify(settings: &Settings, destination: IpAddr, peers: &BTreeSet<IpAddr>) -> anyhow::Result<()> {
    // The reset needs a route, and a server without a default route has one to its peers.
    let is_remote = |address: &IpAddr| source_towards(*address).is_some_and(|source| source != *address);
    let mut candidates = VISITORS.iter().chain(peers).copied().filter(|it| it.is_ipv4() == destination.is_ipv4());
    let Some(visitor) = candidates.find(is_remote) else { return Ok(()) };

    let source = SocketAddr::new(visitor, SOURCE_PORT);
    let destination = SocketAddr::new(destination, settings.ports[0]);
    let table = settings.table.for_test();
    nft::run(&ruleset::reset_test(&table, source))?;
    let sent = send_first_packet(source, destination);
    let is_dropped = nft::succeeds(&ruleset::dropped_reset_query(&table, source));
    nft::run(&ruleset::deletion(&table))?;

    sent.context("cannot test the firewall")?;
    ensure!(
        !is_dropped,
        "cannot refuse connections, because the firewall would drop their resets: let it send packets in the state RELATED"
    );
    Ok(())
}

fn send_first_packet(source: SocketAddr, destination: SocketAddr) -> std::io::Result<()> {
    let socket = Socket::new(Domain::for_address(destination), Type::STREAM, None)?;
    if source.is_ipv4() { socket.set_ip_transparent_v4(true) } else { socket.set_ip_transparent_v6(true) }?;
    socket.set_nonblocking(true)?;
    socket.bind(&source.into())?;

    match socket.connect(&destination.into()) {
        Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => Ok(()),
        result => result,
    }
}
