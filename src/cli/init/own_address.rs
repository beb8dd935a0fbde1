//! Finds this machine's public addresses, the default for `--publish`.
//!
//! They end up in DNS and in the config, so they must last. The kernel prefers temporary IPv6 addresses (RFC 8981) for
//! outgoing traffic, which expire within days; a stable address of the same interface replaces them. Nothing is sent.

use std::net::{IpAddr, Ipv6Addr, UdpSocket};

use picored_core::permissions::policy::closed_range;

/// Linux lists its IPv6 addresses here, one per line: address, interface index, prefix length, scope, flags, interface.
const IPV6_TABLE: &str = "/proc/net/if_inet6";

// The flags of an address, from `linux/if_addr.h`.
const TEMPORARY: u32 = 0x01;
const DAD_FAILED: u32 = 0x08;
const DEPRECATED: u32 = 0x20;
const TENTATIVE: u32 = 0x40;
const PERMANENT: u32 = 0x80;

/// One line of [`IPV6_TABLE`].
#[derive(Clone, Copy, Debug)]
struct Entry {
    address: Ipv6Addr,
    interface: u32,
    flags: u32,
}

impl Entry {
    fn parse(line: &str) -> Option<Self> {
        let [address, interface, _, _, flags, ..] = *line.split_whitespace().collect::<Vec<_>>() else { return None };
        let number = |hex: &str| u32::from_str_radix(hex, 16).ok();
        let address = u128::from_str_radix(address, 16).ok()?.into();
        Some(Self { address, interface: number(interface)?, flags: number(flags)? })
    }
}

fn ipv6_table() -> Vec<Entry> {
    std::fs::read_to_string(IPV6_TABLE).unwrap_or_default().lines().filter_map(Entry::parse).collect()
}

/// At most one stable public address of each family, from the interfaces of the default routes.
pub(super) fn public() -> Vec<IpAddr> {
    let ipv4 = source("0.0.0.0:0", "192.0.2.1:9").filter(|address| closed_range(*address).is_none());
    let ipv6 = match source("[::]:0", "[2001:db8::1]:9") {
        Some(IpAddr::V6(source)) => stable(source, &ipv6_table()).map(IpAddr::V6),
        _ => None,
    };
    ipv4.into_iter().chain(ipv6).collect()
}

/// Those of `addresses` that this machine has, unlike the public address of a NAT.
pub(super) fn local(addresses: &[IpAddr]) -> Vec<IpAddr> {
    addresses.iter().copied().filter(|address| UdpSocket::bind((*address, 0)).is_ok()).collect()
}

/// Whether this machine has a network interface with this name.
pub(super) fn is_interface(name: &str) -> bool {
    let table = std::fs::read_to_string("/proc/net/dev").unwrap_or_default();
    table.lines().filter_map(|line| line.split_once(':')).any(|(own, _)| own.trim() == name)
}

/// A warning if one of these addresses is a temporary one of this machine.
pub(super) fn warning(addresses: &[IpAddr]) -> Option<String> {
    let is_published = |entry: &Entry| addresses.contains(&entry.address.into());
    let Entry { address, .. } =
        ipv6_table().into_iter().filter(is_published).find(|entry| entry.flags & TEMPORARY != 0)?;
    Some(format!(
        "{address} is a temporary IPv6 address, which will expire: publish a stable one (see `ip -6 address`)"
    ))
}

/// The address from which the kernel would send to `destination`.
fn source(bind: &str, destination: &str) -> Option<IpAddr> {
    let socket = UdpSocket::bind(bind).ok()?;
    socket.connect(destination).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The stable public address on the interface of `source`. Prefers `source`, then its subnet, then a static address.
fn stable(source: Ipv6Addr, table: &[Entry]) -> Option<Ipv6Addr> {
    let interface = table.iter().find(|entry| entry.address == source)?.interface;
    let candidates = table.iter().filter(|entry| {
        entry.interface == interface
            && entry.flags & (TEMPORARY | DAD_FAILED | DEPRECATED | TENTATIVE) == 0
            && closed_range(entry.address.into()).is_none()
    });
    let best = candidates.min_by_key(|Entry { address, flags, .. }| {
        (*address != source, address.segments()[..4] != source.segments()[..4], flags & PERMANENT == 0, *address)
    });
    best.map(|entry| entry.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stable_public_address_of_the_same_interface_is_chosen() {
        // Each entry is an address, its interface and its flags. The kernel's choice is the first one.
        for (entries, expected) in [
            (&[("2e00:1::9", 2, 0x00), ("2e00:1::5", 2, 0x80)][..], Some("2e00:1::9")),
            (&[("2e00:1::9", 2, 0x01), ("2e00:1::1", 2, 0x21), ("2e00:1::5", 2, 0x00)], Some("2e00:1::5")),
            (&[("2e00:1::9", 2, 0x01), ("2e00:1::4", 2, 0x00), ("2e00:1::5", 2, 0x80)], Some("2e00:1::5")),
            (&[("2e00:2::9", 2, 0x01), ("2e00:1::5", 2, 0x80), ("2e00:2::5", 2, 0x00)], Some("2e00:2::5")),
            (&[("2e00:1::9", 2, 0x20), ("2e00:2::5", 2, 0x00)], Some("2e00:2::5")),
            (&[("2e00:1::9", 2, 0x01), ("2e00:1::4", 2, 0xc0), ("2e00:1::5", 2, 0x88)], None),
            (&[("2e00:1::9", 2, 0x01), ("2e00:1::5", 3, 0x80)], None),
            (&[("2e00:1::9", 2, 0x01), ("fd00::5", 2, 0x80), ("fe80::5", 2, 0x80)], None),
        ] {
            let line = |(address, interface, flags): &(&str, u32, u32)| {
                let bits = address.parse::<Ipv6Addr>().unwrap().to_bits();
                format!("{bits:032x} {interface:02x} 40 00 {flags:02x}     eth0")
            };
            let table: Vec<Entry> = entries.iter().map(|entry| Entry::parse(&line(entry)).unwrap()).collect();
            let chosen = stable(table[0].address, &table).map(|address| address.to_string());
            assert_eq!(chosen.as_deref(), expected, "{entries:?}");
        }
        assert_eq!(stable("2e00:1::9".parse().unwrap(), &[]), None, "the flags are unknown");
    }
}
