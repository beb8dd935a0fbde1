//! The text for `nft`. It consists of fixed words, numbers, addresses and a checked table name.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use super::Settings;

const TABLE_PREFIX: &str = "picored_refuse";
const MAX_TABLE_LEN: usize = 64;

/// The name of picored's own table. Each order replaces the whole table, so a name such as `filter` would wipe out the
/// server's firewall.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableName(String);

impl FromStr for TableName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_word = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !text.starts_with(TABLE_PREFIX) || !is_word || text.len() > MAX_TABLE_LEN {
            return Err(format!("write {TABLE_PREFIX}, optionally followed by a few letters, digits and `_`"));
        }
        Ok(Self(text.to_owned()))
    }
}

impl TableName {
    /// The name of the table that exists while the firewall is tested.
    pub(super) fn for_test(&self) -> Self {
        Self(format!("{}_reset_test", self.0))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "inet {}", self.0)
    }
}

/// The content of the table.
pub(super) struct Ruleset<'a> {
    pub(super) settings: &'a Settings,
    pub(super) refused: &'a BTreeSet<IpAddr>,
    pub(super) exempt: &'a BTreeSet<IpAddr>,
}

impl Ruleset<'_> {
    /// One transaction that replaces the table, whether it exists or not.
    ///
    /// - The refused addresses expire in the kernel. A daemon that is killed or loses its majority renews nothing, and
    ///   the rest of the table then matches no packet.
    /// - The lease's end is also in a rule, as a date. An operator who saves the firewall during a refusal would otherwise get
    ///   a new lease with each reload of that file.
    /// - The chain comes before destination NAT, so it also covers a port that a container publishes.
    /// - A packet from a bridge that lacks the destination address comes from one of this server's own containers.
    /// - Only a connection's first packet is rejected. After the reset of an open connection, Chromium would send a
    ///   running POST again to the next server.
    /// - For QUIC, those are the long headers of the types Initial and 0-RTT. Open connections use short headers. With a mask
    ///   instead of the ranges, nftables 1.1.3 would list a rule that it cannot read, and a saved firewall would not load.
    pub(super) fn replacement(&self) -> String {
        let Settings { table, ports, lease, .. } = self.settings;
        let ports = joined(ports.iter());
        let end = (SystemTime::now() + *lease).duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let lease = lease.as_secs();

        let refused4 = elements(self.refused, IpAddr::is_ipv4);
        let refused6 = elements(self.refused, IpAddr::is_ipv6);
        let exempt4 = elements(self.exempt, IpAddr::is_ipv4);
        let exempt6 = elements(self.exempt, IpAddr::is_ipv6);

        format!(
            "\
table {table}
delete table {table}
table {table} {{
    set refused4 {{ type ipv4_addr; timeout {lease}s;{refused4} }}
    set refused6 {{ type ipv6_addr; timeout {lease}s;{refused6} }}
    set exempt4 {{ type ipv4_addr;{exempt4} }}
    set exempt6 {{ type ipv6_addr;{exempt6} }}
    chain refuse {{
        meta time > {end} accept
        iif lo accept
        ip saddr @exempt4 accept
        ip6 saddr @exempt6 accept
        meta iifkind \"bridge\" fib daddr . iif type != local accept
        tcp dport {{ {ports} }} tcp flags & (syn | ack) == syn reject with tcp reset
        udp dport {{ {ports} }} @th,64,8 {{ 0x80-0x9f, 0xc0-0xdf }} reject
    }}
    chain prerouting {{
        type filter hook prerouting priority -150; policy accept;
        ip daddr @refused4 jump refuse
        ip6 daddr @refused6 jump refuse
    }}
}}
"
        )
    }
}

/// Creates a table that refuses only `source`, and only on loopback. That port stays in the set `dropped` unless the reset
/// passes the firewall.
pub(super) fn reset_test(table: &TableName, source: SocketAddr) -> String {
    let family = if source.is_ipv4() { "ip" } else { "ip6" };
    let address = source.ip();
    let port = source.port();

    format!(
        "\
table {table}
delete table {table}
table {table} {{
    set dropped {{ type inet_service; flags dynamic, timeout; timeout 10s; }}
    chain prerouting {{
        type filter hook prerouting priority -150; policy accept;
        iif lo {family} saddr {address} tcp sport {port} add @dropped {{ tcp sport }} reject with tcp reset
    }}
    chain postrouting {{
        type filter hook postrouting priority 50; policy accept;
        {family} daddr {address} tcp dport {port} delete @dropped {{ tcp dport }} drop
    }}
}}
"
    )
}

/// A command that succeeds only if the reset of [`reset_test`] was dropped.
pub(super) fn dropped_reset_query(table: &TableName, source: SocketAddr) -> String {
    format!("get element {table} dropped {{ {} }}\n", source.port())
}

/// The commands that delete the table, whether it exists or not.
pub(super) fn deletion(table: &TableName) -> String {
    format!("table {table}\ndelete table {table}\n")
}

/// A command that succeeds only while `address` has a lease.
pub(super) fn query(table: &TableName, address: IpAddr) -> String {
    let set = if address.is_ipv4() { "refused4" } else { "refused6" };
    format!("get element {table} {set} {{ {address} }}\n")
}

/// The statement with a set's elements. nftables accepts no empty list.
fn elements(addresses: &BTreeSet<IpAddr>, is_of_family: fn(&IpAddr) -> bool) -> String {
    let list = joined(addresses.iter().filter(|address| is_of_family(address)));
    if list.is_empty() { list } else { format!(" elements = {{ {list} }};") }
}

fn joined(items: impl Iterator<Item = impl ToString>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_name_cannot_be_another_table() {
        for name in ["picored_refuse", "picored_refuse_shop2"] {
            assert_eq!(name.parse::<TableName>().unwrap().to_string(), format!("inet {name}"));
        }

        for name in ["", "filter", "picored", "picored_refuse; flush ruleset", "picored_refuse\n"] {
            assert!(name.parse::<TableName>().is_err(), "{name:?}");
        }
    }
}
