//! The parts of `/etc/resolv.conf` that picored needs to ask the system's name servers itself.

use std::net::{SocketAddr, SocketAddrV6};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use picored_core::config::Resolver;
use resolv_conf::ScopedIp;
use rustix::net::netdevice::name_to_index;

use crate::sys::small_file;

/// The C library uses this many of the system's name servers too.
const MAX_SERVERS: usize = 3;

pub(super) struct ResolvConf {
    pub(super) servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// A name with fewer dots is looked for in the search domains first.
    ndots: usize,
}

impl ResolvConf {
    /// A missing file has no name servers.
    pub(super) fn read() -> Self {
        let bytes = small_file::read(Path::new("/etc/resolv.conf")).unwrap_or_default();
        Self::parse(&String::from_utf8_lossy(&bytes))
    }

    pub(super) fn parse(text: &str) -> Self {
        // The C library skips the lines that it cannot read too.
        let (config, _) = resolv_conf::Config::parse_with_errors(text.as_bytes());
        let servers = config.nameservers.iter().filter_map(socket_address).take(MAX_SERVERS).collect();
        let domains = config.get_last_search_or_domain().map(|domain| domain.trim_end_matches('.').to_owned());
        Self { servers, search: domains.filter(|domain| !domain.is_empty()).collect(), ndots: config.ndots as usize }
    }

    /// The full names that `name` can stand for, in the order in which musl tries them.
    pub(super) fn candidates(&self, name: &str) -> Vec<String> {
        let mut candidates = Vec::new();
        if !name.ends_with('.') && name.matches('.').count() < self.ndots {
            candidates.extend(self.search.iter().map(|domain| format!("{name}.{domain}")));
        }

        candidates.push(name.strip_suffix('.').unwrap_or(name).to_owned());
        candidates
    }
}

/// The address of a name server. A link-local one, as a home router announces it, names its interface: `fe80::1%eth0`.
fn socket_address(server: &ScopedIp) -> Option<SocketAddr> {
    let ScopedIp::V6(address, Some(interface)) = server else {
        return Some(SocketAddr::new(server.into(), Resolver::PORT));
    };
    let index = interface.parse().ok().or_else(|| name_to_index(UnixDatagram::unbound().ok()?, interface).ok())?;
    Some(SocketAddrV6::new(*address, Resolver::PORT, 0, index).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_servers_come_from_their_lines_only() {
        let text =
            "# nameserver 192.0.2.9\nsearch example.org\nnameserver\t192.0.2.1 # first\nnameserver x\nnameserver ::1";
        assert_eq!(ResolvConf::parse(text).servers, ["192.0.2.1:53", "[::1]:53"].map(|it| it.parse().unwrap()));
    }

    #[test]
    fn link_local_name_server_gets_the_index_of_its_interface() {
        let text = "nameserver fe80::1%lo\nnameserver fe80::2%7\nnameserver fe80::3%absent0";
        assert_eq!(ResolvConf::parse(text).servers, ["[fe80::1%1]:53", "[fe80::2%7]:53"].map(|it| it.parse().unwrap()));
    }

    #[test]
    fn only_short_names_get_the_search_domains() {
        for (text, name, expected) in [
            ("search a.test b.test. # c.test", "api", "api.a.test api.b.test api"),
            ("search a.test", "api.", "api"),
            ("search .", "api", "api"),
            ("domain a.test", "api.dns", "api.dns"),
            ("domain a.test\noptions edns0 ndots:2", "api.dns", "api.dns.a.test api.dns"),
        ] {
            assert_eq!(ResolvConf::parse(text).candidates(name).join(" "), expected, "{text}");
        }
    }
}
