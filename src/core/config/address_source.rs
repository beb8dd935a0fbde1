//! An entry of `publish` or `advertise` that is no literal address: its notation, and which addresses it may yield.

use std::fmt;
use std::net::IpAddr;

use crate::permissions::policy::closed_range;
use crate::types::address::{Family, InterfaceAddress, Lifetime};

/// The longest name of an interface on Linux, in bytes.
const MAX_INTERFACE_LEN: usize = 15;

/// Where an address comes from: `auto`, `eth0`, `eth0/ipv6`, `wg0/private`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AddressSource {
    /// The network interface. `None` is `auto`: the address at which the other members see this node.
    pub interface: Option<String>,
    /// The only family that it yields, if it is limited to one.
    pub family: Option<Family>,
    /// Whether it may yield a private address.
    pub allows_private: bool,
}

/// From where an address can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// From the internet.
    Public,
    /// From one organisation's network.
    Private,
}

impl Reach {
    /// `None` for addresses that are never chosen, such as loopback and link-local ones.
    pub fn of(address: IpAddr) -> Option<Self> {
        match closed_range(address) {
            None | Some("documentation") => Some(Self::Public),
            Some("private" | "carrier-grade NAT" | "unique local") => Some(Self::Private),
            Some(_) => None,
        }
    }
}

impl AddressSource {
    /// The most bytes that its addresses take in a node state: one of each family.
    pub(crate) const MAX_SIZE: usize = 5 + 17;

    /// `None` if `text` is more likely a mistyped address or a host name. The error is an unknown or repeated option.
    pub(super) fn parse(text: &str) -> Option<Result<Self, &str>> {
        let mut parts = text.split('/');
        let name = parts.next().filter(|name| is_interface_name(name))?;
        let interface = (name != "auto").then(|| name.to_owned());
        let mut source = Self { interface, family: None, allows_private: false };
        for option in parts {
            match option {
                "ipv4" if source.family.is_none() => source.family = Some(Family::Ipv4),
                "ipv6" if source.family.is_none() => source.family = Some(Family::Ipv6),
                "private" if !source.allows_private => source.allows_private = true,
                _ => return Some(Err(option)),
            }
        }
        Some(Ok(source))
    }

    /// Whether it may yield `address`.
    pub fn admits(&self, address: IpAddr) -> bool {
        self.family.is_none_or(|family| family == Family::of(address))
            && Reach::of(address).is_some_and(|reach| reach == Reach::Public || self.allows_private)
    }

    /// The best address of `family` on its interface, or on any interface for `auto`: public before private, then the
    /// oldest static one, then the newest leased one. So a floating address that is added later does not replace the
    /// server's own, and a new IPv6 prefix does replace the old one.
    pub fn choose<'a>(
        &self,
        family: Family,
        addresses: impl IntoIterator<Item = &'a InterfaceAddress>,
    ) -> Option<IpAddr> {
        let usable = addresses.into_iter().enumerate().filter(|(_, it)| {
            self.interface.as_ref().is_none_or(|name| *name == it.interface)
                && Family::of(it.address) == family
                && it.lifetime != Lifetime::Transient
                && self.admits(it.address)
        });
        let best = usable.min_by_key(|(index, it)| {
            let order = if it.lifetime == Lifetime::Static { *index } else { usize::MAX - index };
            (Reach::of(it.address), it.lifetime, order)
        });
        best.map(|(_, it)| it.address)
    }

    /// What it needs, for messages: `public IPv6 address`.
    pub fn needs(&self) -> String {
        let family = self.family.map(|family| format!("{family} ")).unwrap_or_default();
        format!("{} {family}address", if self.allows_private { "usable" } else { "public" })
    }
}

/// A dot is accepted only before a VLAN's number, so that host names are still reported as mistakes.
fn is_interface_name(name: &str) -> bool {
    let (base, vlan) = name.split_once('.').unwrap_or((name, "0"));
    name.len() <= MAX_INTERFACE_LEN
        && name != "localhost"
        && base.starts_with(|c: char| c.is_ascii_lowercase())
        && base.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        && vlan.split('.').all(|number| number.parse::<u16>().is_ok())
}

impl fmt::Display for AddressSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = match self.family {
            None => "",
            Some(Family::Ipv4) => "/ipv4",
            Some(Family::Ipv6) => "/ipv6",
        };
        let private = if self.allows_private { "/private" } else { "" };
        write!(f, "{}{family}{private}", self.interface.as_deref().unwrap_or("auto"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Lifetime::{Leased, Static, Transient};

    #[test]
    fn names_and_options_are_read_and_mistyped_addresses_are_not() {
        for text in ["auto", "eth0", "enP4p1s0", "eth0.100", "br-lan/ipv6", "wg0/ipv4/private"] {
            assert_eq!(AddressSource::parse(text).unwrap().unwrap().to_string(), text);
        }
        for text in ["", "ADDRESS", "localhost", "example.org", "203.0.113", "fe80::1%eth0", "a-very-long-name0"] {
            assert_eq!(AddressSource::parse(text), None, "{text}");
        }
        assert_eq!(AddressSource::parse("eth0/24"), Some(Err("24")));
        assert_eq!(AddressSource::parse("eth0/ipv4/ipv6"), Some(Err("ipv6")));
    }

    #[test]
    fn only_a_lasting_address_of_the_wanted_reach_is_chosen() {
        for (source, addresses, expected) in [
            ("eth0", &[("10.0.0.5", Static), ("169.254.0.5", Static), ("100.64.0.5", Leased)][..], None),
            ("eth0", &[("fe80::5", Static), ("fd00::5", Static), ("2001:db8::9", Transient)], None),
            ("eth0/private", &[("169.254.0.5", Static), ("127.0.0.1", Static)], None),
            ("eth0/private", &[("fe80::5", Static), ("fd00::5", Leased)], Some("fd00::5")),
            ("eth0/private", &[("10.0.0.5", Static), ("203.0.113.5", Leased)], Some("203.0.113.5")),
            ("eth0", &[("203.0.113.9", Static), ("203.0.113.5", Static)], Some("203.0.113.9")),
            ("eth0", &[("2001:db8:1::5", Leased), ("2001:db8:2::5", Leased)], Some("2001:db8:2::5")),
            ("eth0/ipv6", &[("203.0.113.5", Static)], None),
            ("eth1", &[("203.0.113.5", Static)], None),
        ] {
            let on_eth0 = |(address, lifetime): &(&str, Lifetime)| InterfaceAddress {
                interface: "eth0".into(),
                address: address.parse().unwrap(),
                lifetime: *lifetime,
            };
            let addresses: Vec<_> = addresses.iter().map(on_eth0).collect();
            let source = AddressSource::parse(source).unwrap().unwrap();
            let chosen = Family::ALL.into_iter().find_map(|family| source.choose(family, &addresses));
            assert_eq!(chosen.map(|it| it.to_string()).as_deref(), expected, "{source} of {addresses:?}");
        }
    }
}
