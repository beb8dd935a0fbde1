//! The addresses at which visitors' packets arrive on this machine.
//!
//! Usually an interface has the published address. But many clouds and home routers translate it into a private one. A
//! wrong guess at that one would refuse another site's visitors, so an address that is in doubt is not refused.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Context;
use picored_core::config::Reach;
use picored_core::types::address::InterfaceAddress;

use crate::net::interfaces::{self, source_towards};

#[derive(Debug, Default)]
pub(super) struct Destinations {
    pub(super) addresses: BTreeSet<IpAddr>,
    /// A line for each published address whose destination is unknown.
    pub(super) problems: Vec<String>,
}

/// `configured` has the operator's own answer for translated addresses.
pub(super) fn resolve(published: &BTreeSet<IpAddr>, configured: &[IpAddr]) -> anyhow::Result<Destinations> {
    let interfaces = interfaces::read().context("cannot read this machine's addresses")?;

    let mut destinations = Destinations::default();
    for &address in published {
        match destination(address, source_towards(address), &interfaces, configured) {
            Some(found) => _ = destinations.addresses.insert(found),
            None => destinations.problems.push(format!(
                "no interface has {address}: name its private address with --local-address in [action.refuse]"
            )),
        }
    }
    Ok(destinations)
}

/// `source` is the address from which this machine would send to the published one.
fn destination(
    published: IpAddr,
    source: Option<IpAddr>,
    interfaces: &[InterfaceAddress],
    configured: &[IpAddr],
) -> Option<IpAddr> {
    let is_same_family = |other: &IpAddr| other.is_ipv4() == published.is_ipv4();
    let is_local = |address: IpAddr| interfaces.iter().any(|own| own.address == address);
    if source == Some(published) || is_local(published) {
        return Some(published);
    }
    if let Some(address) = configured.iter().copied().find(is_same_family) {
        // The config may be a copy from another server.
        return is_local(address).then_some(address);
    }

    // A public source is nobody's translation, but may be the address of another site.
    let source = source.filter(|source| Reach::of(*source) == Some(Reach::Private))?;
    let uplink = &interfaces.iter().find(|own| own.address == source)?.interface;

    // A cloud gives each further public address a private one on the same interface.
    let candidates = interfaces.iter().filter(|own| own.interface == *uplink && is_same_family(&own.address));
    (candidates.count() == 1).then_some(source)
}

#[cfg(test)]
mod tests {
    use picored_core::types::address::Lifetime;

    use super::*;

    /// Each of the `interfaces` is a name and an address.
    fn found(source: &str, interfaces: &[(&str, &str)], configured: &[&str]) -> Option<String> {
        let interface = |(name, address): &(&str, &str)| InterfaceAddress {
            interface: (*name).to_owned(),
            address: address.parse().unwrap(),
            lifetime: Lifetime::Static,
        };
        let interfaces: Vec<_> = interfaces.iter().map(interface).collect();
        let configured: Vec<_> = configured.iter().map(|address| address.parse().unwrap()).collect();

        destination("203.0.113.5".parse().unwrap(), source.parse().ok(), &interfaces, &configured)
            .map(|address| address.to_string())
    }

    #[test]
    fn address_of_an_interface_stands_for_itself() {
        let interfaces = [("eth0", "203.0.113.4"), ("eth0", "203.0.113.5")];
        assert_eq!(found("203.0.113.4", &interfaces, &["10.0.0.9"]).unwrap(), "203.0.113.5");
    }

    #[test]
    fn translated_address_is_the_only_one_of_the_uplink() {
        let interfaces = [("eth0", "10.0.0.5"), ("eth0", "2001:db8::5"), ("docker0", "172.17.0.1")];
        assert_eq!(found("10.0.0.5", &interfaces, &[]).unwrap(), "10.0.0.5");
    }

    #[test]
    fn doubtful_translation_is_left_to_the_operator() {
        let two = [("eth0", "10.0.0.5"), ("eth0", "10.0.0.6")];
        assert_eq!(found("10.0.0.5", &two, &[]), None);
        assert_eq!(found("10.0.0.5", &two, &["fd00::6", "10.0.0.6"]).unwrap(), "10.0.0.6");
        assert_eq!(found("10.0.0.5", &two, &["10.0.0.7"]), None);

        assert_eq!(found("198.51.100.7", &[("eth0", "198.51.100.7")], &[]), None);
        assert_eq!(found("no route", &[("eth0", "10.0.0.5")], &[]), None);
    }
}
