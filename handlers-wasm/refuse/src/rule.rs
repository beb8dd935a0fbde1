//! At which of its addresses this server refuses connections. In any doubt it refuses at none.

use std::collections::BTreeSet;
use std::net::IpAddr;

use picored_handler::cluster::{self, EndpointSet, Instance};

/// All applications, as this server sees them.
pub(crate) struct Site {
    own_name: String,
    apps: Vec<App>,
}

struct App {
    instances: Vec<Instance>,
    /// Each member with each of its addresses, published or not.
    endpoints: Vec<(String, IpAddr)>,
}

impl Site {
    pub(crate) fn read() -> Self {
        let mut apps = Vec::new();
        for name in cluster::apps() {
            let instances = cluster::instances(&name).unwrap_or_default();
            let endpoints = cluster::endpoints(&name).map(|set| all_endpoints(&set)).unwrap_or_default();
            apps.push(App { instances, endpoints });
        }

        Self { own_name: cluster::node().name, apps }
    }

    pub(crate) fn has_failed_here(&self) -> bool {
        self.apps.iter().any(|app| app.has_failed_on(&self.own_name))
    }

    pub(crate) fn refused_addresses(&self) -> BTreeSet<IpAddr> {
        let own = self.own_name.as_str();
        let mut refused: BTreeSet<IpAddr> = self.apps.iter().flat_map(|app| app.addresses_of(own)).collect();

        // A refusal hits all sites at an address. One that is held, in maintenance or not checked yet may well work. One
        // that a backup has taken over has visitors who know no other address.
        for app in &self.apps {
            for address in app.addresses_of(own) {
                if !app.has_failed_on(own) || !app.has_alternative_to(own, address) {
                    refused.remove(&address);
                }
            }
        }
        refused
    }

    /// The sources that are never refused. Observers would take a refusal for a failure, and keep a repaired server out
    /// of DNS. This server's own addresses are among them, because its requests to a translated address come back in.
    pub(crate) fn cluster_addresses(&self) -> BTreeSet<IpAddr> {
        let mut addresses = BTreeSet::new();
        for member in cluster::members() {
            addresses.extend(member.addresses.iter().filter_map(|address| parse(address)));
        }
        for app in &self.apps {
            addresses.extend(app.endpoints.iter().map(|(_, address)| *address));
        }
        addresses
    }
}

impl App {
    /// Whether the member's own check fails, and the cluster has removed it for that. A verdict of observers does not
    /// count, because the site may work for everybody else.
    fn has_failed_on(&self, member: &str) -> bool {
        let Some(instance) = self.instance(member) else { return false };
        let is_own_check = values(&instance.attributes, "cause").any(|cause| cause == "check");

        instance.health == "failing" && is_own_check && !instance.published
    }

    /// Whether a cached answer can still lead to this address of the member, and also has the address of a server that works.
    ///
    /// Many visitors have no IPv6, so only IPv4 replaces IPv4. But nearly all who are refused over IPv6 go on over IPv4.
    fn has_alternative_to(&self, member: &str, address: IpAddr) -> bool {
        let Some(instance) = self.instance(member) else { return false };
        let own = self.addresses_of(member);
        let replaces = |other: &IpAddr| !own.contains(other) && (other.is_ipv4() || address.is_ipv6());

        values(&instance.attributes, "cached-with").any(|other| {
            let works = self.instance(other).is_some_and(|it| it.health == "healthy" && it.published);
            works && self.addresses_of(other).iter().any(replaces)
        })
    }

    fn instance(&self, member: &str) -> Option<&Instance> {
        self.instances.iter().find(|instance| instance.member == member)
    }

    fn addresses_of(&self, member: &str) -> BTreeSet<IpAddr> {
        self.endpoints.iter().filter(|(name, _)| name == member).map(|(_, address)| *address).collect()
    }
}

fn all_endpoints(set: &EndpointSet) -> Vec<(String, IpAddr)> {
    let mut endpoints = Vec::new();
    for endpoint in &set.endpoints {
        endpoints.extend(parse(&endpoint.address).map(|address| (endpoint.member.clone(), address)));
    }

    for line in values(&set.attributes, "unpublished") {
        if let [_state, member, address, ..] = line.split(' ').collect::<Vec<_>>()[..] {
            endpoints.extend(parse(address).map(|address| (member.to_string(), address)));
        }
    }
    endpoints
}

fn values<'a>(attributes: &'a [(String, String)], key: &'a str) -> impl Iterator<Item = &'a str> {
    attributes.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
}

/// `None` for an IPv4-mapped address too, which no shape admits.
fn parse(text: &str) -> Option<IpAddr> {
    text.parse().ok().filter(|address: &IpAddr| *address == address.to_canonical())
}
