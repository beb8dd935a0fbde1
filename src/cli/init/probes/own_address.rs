//! Finds this machine's public addresses, the default for `--publish`.
//!
//! They end up in DNS and in the config, so they must last. The kernel prefers temporary IPv6 addresses (RFC 8981) for
//! outgoing traffic, which expire within days; a stable address of the same interface replaces them. Nothing is sent.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use picored_core::permissions::policy::closed_range;
use picored_core::types::address::{InterfaceAddress, Lifetime};

use super::trial::is_internal;
use crate::cli::init::files::answers::Answers;
use crate::net::interfaces::{self, source_towards, would_send_from_another};

// Addresses for documentation, to which only a default route leads.
const REMOTE_IPV4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const REMOTE_IPV6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

/// At most one stable public address of each family, from the interfaces of the default routes.
pub(crate) fn public() -> Vec<IpAddr> {
    let ipv4 = source_towards(REMOTE_IPV4.into()).filter(|address| closed_range(*address).is_none());
    let ipv6 = match source_towards(REMOTE_IPV6.into()) {
        Some(IpAddr::V6(source)) => stable(source, &interfaces::read().unwrap_or_default()).map(IpAddr::V6),
        _ => None,
    };
    ipv4.into_iter().chain(ipv6).collect()
}

/// Those of `addresses` that this machine has, unlike the public address of a NAT.
pub(crate) fn local(addresses: &[IpAddr]) -> Vec<IpAddr> {
    addresses.iter().copied().filter(|address| interfaces::is_local(*address)).collect()
}

/// Whether this machine has the address that it advertises, but would send gossip from another one. A firewall that admits only
/// the advertised addresses would drop that.
pub(crate) fn needs_binding(answers: &Answers) -> bool {
    let Some(&own) = answers.publish.first() else { return false };
    let seeds = answers.seeds.iter().filter_map(|seed| seed.parse().ok());
    let mut peers = Vec::from_iter(seeds.map(|seed: SocketAddr| seed.ip()));
    if peers.is_empty() {
        peers = likely_peers(own);
    }

    // A socket that is bound to one address cannot reach the other family.
    let has_one_family = peers.iter().all(|peer| peer.is_ipv4() == own.is_ipv4());
    has_one_family && peers.into_iter().any(|peer| would_send_from_another(own, peer))
}

/// Stand-ins for the servers that will join one at `own`: a neighbour, and for a public address, a server on the internet.
fn likely_peers(own: IpAddr) -> Vec<IpAddr> {
    let (neighbour, remote): (IpAddr, IpAddr) = match own {
        IpAddr::V4(own) => (Ipv4Addr::from_bits(own.to_bits() ^ 1).into(), REMOTE_IPV4.into()),
        IpAddr::V6(own) => (Ipv6Addr::from_bits(own.to_bits() ^ 1).into(), REMOTE_IPV6.into()),
    };
    if is_internal(own) { vec![neighbour] } else { vec![neighbour, remote] }
}

/// IP addresses, `auto` and this machine's interfaces, with spaces or commas between. Returns the addresses and the rest.
pub(crate) fn parse(text: &str) -> Result<(Vec<IpAddr>, Vec<String>), String> {
    let (mut fixed, mut sources) = (Vec::new(), Vec::new());
    for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
        // The config checks the options after a slash.
        let source = word.split('/').next().unwrap_or_default();
        match word.parse() {
            Ok(address) => fixed.push(address),
            Err(_) if source == "auto" || interfaces::exists(source) => sources.push(word.to_owned()),
            Err(_) => {
                return Err(format!(
                    "`{word}` is not an IP address, such as 203.0.113.5 or 2001:db8::5, nor `auto` or an interface of \
                     this machine"
                ));
            }
        }
    }
    if fixed.is_empty() && sources.is_empty() {
        Err("at least one address is needed".into())
    } else {
        Ok((fixed, sources))
    }
}

/// A warning if this machine has one of these addresses only for a time.
pub(crate) fn warning(addresses: &[IpAddr]) -> Option<String> {
    let all = interfaces::read().ok()?;
    let transient = all.iter().find(|it| it.lifetime == Lifetime::Transient && addresses.contains(&it.address))?;
    Some(format!(
        "{} is a temporary IPv6 address, or a deprecated or tentative one: publish a stable one (see `ip -6 address`)",
        transient.address
    ))
}

/// The stable public address on the interface of `source`. Prefers `source`, then its subnet, then a static address.
fn stable(source: Ipv6Addr, all: &[InterfaceAddress]) -> Option<Ipv6Addr> {
    let interface = &all.iter().find(|it| it.address == source)?.interface;

    let mut candidates = Vec::new();
    for own in all.iter().filter(|it| it.interface == *interface && it.lifetime != Lifetime::Transient) {
        if let IpAddr::V6(address) = own.address
            && closed_range(own.address).is_none()
        {
            candidates.push((address, own.lifetime));
        }
    }

    let best = candidates.into_iter().min_by_key(|&(address, lifetime)| {
        (address != source, address.segments()[..4] != source.segments()[..4], lifetime, address)
    });
    best.map(|(address, _)| address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_has_addresses_and_interfaces() {
        assert_eq!(parse("203.0.113.5, 2001:db8::5").unwrap().0.len(), 2);
        assert_eq!(parse("auto lo/ipv6").unwrap().1, ["auto", "lo/ipv6"]);
        assert!(parse("203.0.113").unwrap_err().contains("`203.0.113` is not an IP address"));
        assert!(parse(" ").is_err());
    }

    #[test]
    fn only_a_stable_public_address_of_the_same_interface_is_chosen() {
        use Lifetime::{Leased, Static, Transient};

        // Each entry is an address, its interface and its lifetime. The kernel's choice is the first one.
        for (entries, expected) in [
            (&[("2e00:1::9", 2, Leased), ("2e00:1::5", 2, Static)][..], Some("2e00:1::9")),
            (&[("2e00:1::9", 2, Transient), ("2e00:1::1", 2, Transient), ("2e00:1::5", 2, Leased)], Some("2e00:1::5")),
            (&[("2e00:1::9", 2, Transient), ("2e00:1::4", 2, Leased), ("2e00:1::5", 2, Static)], Some("2e00:1::5")),
            (&[("2e00:2::9", 2, Transient), ("2e00:1::5", 2, Static), ("2e00:2::5", 2, Leased)], Some("2e00:2::5")),
            (&[("2e00:1::9", 2, Transient), ("2e00:2::5", 2, Leased)], Some("2e00:2::5")),
            (&[("2e00:1::9", 2, Transient), ("2e00:1::4", 2, Transient)], None),
            (&[("2e00:1::9", 2, Transient), ("2e00:1::5", 3, Static)], None),
            (&[("2e00:1::9", 2, Transient), ("fd00::5", 2, Static), ("fe80::5", 2, Static)], None),
        ] {
            let own = |&(address, interface, lifetime): &(&str, u32, Lifetime)| InterfaceAddress {
                interface: format!("eth{interface}"),
                address: address.parse().unwrap(),
                lifetime,
            };
            let all = Vec::from_iter(entries.iter().map(own));
            let chosen = stable(entries[0].0.parse().unwrap(), &all).map(|address| address.to_string());
            assert_eq!(chosen.as_deref(), expected, "{entries:?}");
        }
        assert_eq!(stable("2e00:1::9".parse().unwrap(), &[]), None, "the interface is unknown");
    }
}
