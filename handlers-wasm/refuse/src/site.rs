//! Reads the cluster as the rule needs it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use picored_handler::cluster::{self, Instance};

use crate::rule::{App, Companion, Obstacle, OwnInstance};

/// The applications of this server. `cluster::apps` would omit one that has never been healthy.
pub(crate) fn own_apps() -> Vec<App> {
    let node = cluster::node();
    values(&node.attributes, "app").filter_map(|name| app(name, &node.name)).collect()
}

/// The sources that are never refused. Observers would take a refusal for a failure, and keep a repaired server out
/// of DNS. This server's own addresses are among them, because its requests to a translated address come back in.
pub(crate) fn cluster_addresses() -> BTreeSet<IpAddr> {
    let mut addresses = BTreeSet::new();
    for member in cluster::members() {
        addresses.extend(member.addresses.iter().filter_map(|address| parse(address)));
    }
    for app in cluster::apps() {
        addresses.extend(endpoints(&app).into_iter().map(|(_, address)| address));
    }
    addresses
}

fn app(name: &str, own_name: &str) -> Option<App> {
    let instances = cluster::instances(name).ok()?;
    let endpoints = endpoints(name);
    let instance_on = |member: &str| instances.iter().find(|instance| instance.member == member);
    let addresses_of = |member: &str| endpoints.iter().filter(|it| it.0 == member).map(|it| it.1).collect();

    let own = instance_on(own_name)?;
    let mut companions = Vec::new();
    for other in values(&own.attributes, "cached-with").filter_map(instance_on) {
        let addresses = addresses_of(&other.member);
        companions.push(Companion { addresses, is_healthy: other.health == "healthy", is_published: other.published });
    }

    Some(App {
        name: name.to_string(),
        own: OwnInstance {
            addresses: addresses_of(own_name),
            fails_own_check: values(&own.attributes, "cause").any(|cause| cause == "check"),
            is_in_maintenance: own.health == "maintenance",
            is_published: own.published,
        },
        cached_with: obstacle(own).map_or(Ok(companions), Err),
    })
}

fn obstacle(own: &Instance) -> Option<Obstacle> {
    values(&own.attributes, "cached").next().map(|word| match word {
        "held" => Obstacle::Held,
        "none" => Obstacle::NotCached,
        _ => Obstacle::Alone,
    })
}

/// Each member with each of its addresses, published or not.
fn endpoints(app: &str) -> Vec<(String, IpAddr)> {
    let Ok(set) = cluster::endpoints(app) else { return Vec::new() };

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
