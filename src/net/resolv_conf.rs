//! The parts of `/etc/resolv.conf` that picored needs to ask the system's name servers itself.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use picored_core::config::Resolver;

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
        let mut conf = Self { servers: Vec::new(), search: Vec::new(), ndots: 1 };
        for line in text.lines() {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
            match words.next() {
                Some("nameserver") if conf.servers.len() < MAX_SERVERS => {
                    let address = words.next().and_then(|word| word.parse::<IpAddr>().ok());
                    conf.servers.extend(address.map(|address| SocketAddr::new(address, Resolver::PORT)));
                }
                Some("search" | "domain") => {
                    conf.search = words.map(|domain| domain.trim_end_matches('.').to_owned()).collect();
                    conf.search.retain(|domain| !domain.is_empty());
                }
                Some("options") => {
                    let ndots = words.find_map(|option| option.strip_prefix("ndots:")?.parse().ok());
                    conf.ndots = ndots.unwrap_or(conf.ndots);
                }
                _ => {}
            }
        }
        conf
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
