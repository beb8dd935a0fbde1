//! The ports of the demo's sites. Each demo reserves a block of its own, so that several can run at once.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use anyhow::{Context, bail};

/// Below the ephemeral ports, so that no outgoing connection takes the port of a process while it is down.
const RANGE: Range<u16> = 18_000..19_000;
/// The reservation and three ports.
const BLOCK_SIZE: usize = 4;

/// The ports that each site has at its own address.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) web: u16,
    pub(super) gossip: u16,
    pub(super) page: u16,
    /// Listens on the first port of the block, which keeps other demos away from the rest.
    _reservation: TcpListener,
}

impl Ports {
    /// Reserves the first block that is free for TCP and UDP at all `hosts`.
    pub(super) fn reserve(hosts: &[Ipv4Addr]) -> anyhow::Result<Self> {
        for first in RANGE.step_by(BLOCK_SIZE) {
            let reservation = match TcpListener::bind((hosts[0], first)) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => continue,
                bound => bound.with_context(|| format!("{} cannot be used", hosts[0]))?,
            };
            let ports @ [web, gossip, page] = [first + 1, first + 2, first + 3];
            if hosts.iter().all(|host| ports.iter().all(|port| is_free(*host, *port))) {
                return Ok(Self { web, gossip, page, _reservation: reservation });
            }
        }
        bail!("no ports from {} to {} are free at {hosts:?}", RANGE.start, RANGE.end - 1)
    }
}

fn is_free(host: Ipv4Addr, port: u16) -> bool {
    TcpListener::bind((host, port)).is_ok() && UdpSocket::bind((host, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_demos_share_no_port_and_avoid_those_in_use() {
        let hosts = [21, 22, 23].map(|last| Ipv4Addr::new(127, 0, 0, last));
        let taken = RANGE.start + 2;
        let _socket = UdpSocket::bind((hosts[2], taken));
        let [first, second] = [(); 2].map(|()| Ports::reserve(&hosts).unwrap());
        let ports = [taken, first.web, first.gossip, first.page, second.web, second.gossip, second.page];
        assert_eq!(std::collections::BTreeSet::from(ports).len(), ports.len(), "{ports:?}");
    }
}
