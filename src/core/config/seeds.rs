//! How many servers the seeds stand for. A list of seeds is often the same on all servers, so it includes this one,
//! under any of its addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::{Config, Node, Seed, TwoNode};

impl Node {
    /// Whether `address` leads to this node. `is_local` tells whether an IP address belongs to this machine.
    fn is_at(&self, address: SocketAddr, is_local: impl Fn(IpAddr) -> bool) -> bool {
        let (ip, bound) = (address.ip(), self.bind.ip());
        // `[::]` also accepts IPv4.
        let is_wildcard = bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4());
        let is_bound = ip == bound || (is_wildcard && (ip.is_loopback() || is_local(ip)));
        Some(address) == self.advertise || (address.port() == self.bind.port() && is_bound)
    }
}

impl Config {
    /// The number of servers that the seeds stand for, with this one counted once. `resolve` gives the addresses of a
    /// name, and a name without any stands for one server. `is_local` tells whether an IP address belongs to this machine.
    pub fn count_servers(
        &self,
        resolve: impl Fn(&str, u16) -> Vec<SocketAddr>,
        is_local: impl Fn(IpAddr) -> bool,
    ) -> usize {
        let own = self.node.advertise.unwrap_or(self.node.bind);
        let (mut others, mut unresolved) = (BTreeSet::new(), 0);
        for seed in &self.cluster.seeds {
            let addresses = match seed {
                Seed::Address(address) => vec![*address],
                Seed::Name(name, port) => one_way_each(own, resolve(name, *port)),
            };
            unresolved += usize::from(addresses.is_empty());
            others.extend(addresses.into_iter().filter(|address| !self.node.is_at(*address, &is_local)));
        }
        others.len() + unresolved + 1
    }

    /// A warning about a valid config that may not do what the operator expects. `known` is the cluster's size, if the
    /// caller knows it. Otherwise the seeds are counted, which may be fewer than the members.
    pub fn advice(&self, known: Option<usize>) -> Option<&'static str> {
        let size = known.unwrap_or_else(|| self.count_servers(|_, _| Vec::new(), |_| false));
        let is_undecided = self.cluster.two_node == TwoNode::Undecided && self.cluster.witness.is_none();
        (self.cluster.expect.max(size) == 2 && is_undecided).then_some(
            "with two servers, a dead one stays published, because the other cannot tell whether it is itself cut off: add \
             a third server, or set in [cluster] either witness = \"host:port\", an address that both servers reach \
             independently, or two_node = \"trust-survivor\"",
        )
    }
}

/// The addresses of one name that may be different nodes. If some have the same IP version as this node's own address,
/// only those count. A loopback address, which is a machine's name for itself, means this node.
pub(crate) fn one_way_each(own: SocketAddr, mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    for address in &mut addresses {
        address.set_ip(address.ip().to_canonical());
        if address.ip().is_loopback() && !own.ip().is_loopback() {
            *address = own;
        }
    }
    if addresses.iter().any(|address| address.is_ipv4() == own.is_ipv4()) {
        addresses.retain(|address| address.is_ipv4() == own.is_ipv4());
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The count on a machine with the addresses 10.0.0.1 and fd00::1, which advertises 203.0.113.1:7000.
    fn count(bind: &str, seeds: &[&str]) -> usize {
        let text = format!(
            "[node]\nname = \"a\"\nbind = \"{bind}:1\"\nadvertise = \"203.0.113.1:7000\"\n\
             [cluster]\nname = \"c\"\nkey_file = \"key\"\nseeds = {seeds:?}"
        );
        let resolve = |name: &str, port: u16| {
            let addresses: &[&str] = match name {
                "me" => &["10.0.0.1", "fd00::1"],
                "mapped" => &["::ffff:10.0.0.1"],
                "all" => &["10.0.0.1", "10.0.0.2", "10.0.0.3"],
                _ => &[],
            };
            addresses.iter().map(|address| SocketAddr::new(address.parse().unwrap(), port)).collect()
        };
        let is_local = |address: IpAddr| ["10.0.0.1", "fd00::1"].contains(&address.to_string().as_str());
        Config::parse(&text).unwrap().count_servers(resolve, is_local)
    }

    #[test]
    fn a_server_counts_itself_once_under_all_its_addresses() {
        let own = ["203.0.113.1:7000", "10.0.0.1:1", "me:1", "mapped:1", "127.0.0.1:1", "[fd00::1]:1"];
        assert_eq!(count("[::]", &own), 1);
        assert_eq!(count("0.0.0.0", &own[..5]), 1);
        assert_eq!(count("10.0.0.1", &own[..4]), 1);
    }

    #[test]
    fn addresses_at_which_it_does_not_listen_are_other_servers() {
        assert_eq!(count("0.0.0.0", &["10.0.0.1:2", "10.0.0.2:1", "[fd00::1]:1"]), 4);
        assert_eq!(count("10.0.0.1", &["127.0.0.1:1", "unknown:1"]), 3);
        assert_eq!(count("10.0.0.1", &["all:1", "10.0.0.2:1"]), 3);
    }

    #[test]
    fn several_addresses_of_one_name_count_as_one_node() {
        let all = |addresses: &[&str]| addresses.iter().map(|it| it.parse().unwrap()).collect::<Vec<SocketAddr>>();
        let of = |own: &str, addresses| one_way_each(own.parse().unwrap(), all(addresses));
        assert_eq!(of("192.0.2.1:7946", &["192.0.2.2:7946", "[2001:db8::2]:7946"]), all(&["192.0.2.2:7946"]));
        assert_eq!(of("[2001:db8::1]:7946", &["192.0.2.2:7946", "[2001:db8::2]:7946"]), all(&["[2001:db8::2]:7946"]));
        assert_eq!(of("192.0.2.1:7946", &["[2001:db8::2]:7946"]), all(&["[2001:db8::2]:7946"]));
        assert_eq!(of("192.0.2.1:7946", &["127.0.1.1:7946"]), all(&["192.0.2.1:7946"]), "its own name");
        assert_eq!(of("127.0.0.1:1", &["127.0.0.1:2"]), all(&["127.0.0.1:2"]));
    }
}
