//! `[[handler.dns]]`: the names whose address records a handler may read and change by dynamic update (RFC 2136).
//!
//! A grant lists its names one by one. `*.example.org` is the wildcard record itself, and never a pattern. The handler
//! host calls [`check_dns`] for each call of a component, and sends only the canonical names that it has checked.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use super::{Cidr, Grant, GrantError, Host, PolicyError, PolicyErrorKind, Target, domain, host_name_problem, quoted};
use crate::permissions::wants;
use crate::types::name::SecretName;
use crate::types::quoting::toml_list;

/// The maximum number of names in a grant.
pub const MAX_DNS_NAMES: usize = 32;
const DEFAULT_PORT: u16 = 53;

/// A DNS server: a host and a TCP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsServer {
    /// An address matches only its literal form, never a name that resolves to it.
    pub host: Host,
    /// 1 to 65535.
    pub port: u16,
}

impl FromStr for DnsServer {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        if let Ok(address) = text.parse::<Ipv6Addr>() {
            return Ok(Self { host: Host::Address(address.into()), port: DEFAULT_PORT });
        }
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()),
            None => (text, Some(DEFAULT_PORT)),
        };
        // The host is read as in a URL, so that both kinds of grants refuse the same ambiguous forms.
        let url = |port: u16| format!("http://{}:{port}", host.strip_suffix('.').unwrap_or(host));
        let target = port.filter(|_| !host.contains(['/', '?', '#'])).and_then(|it| Target::canonical(&url(it)).ok());
        target.map(|target| Self { host: target.host().clone(), port: target.port() }).ok_or_else(|| {
            let help = "write a name or an address, such as \"ns1.example.org\" or \"192.0.2.53:5353\"";
            GrantError::new(format!("`{}` is not a DNS server", quoted(text)), help)
        })
    }
}

/// As the config writes it: without the port if it is 53.
impl fmt::Display for DnsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.host)?;
        if self.port == DEFAULT_PORT { Ok(()) } else { write!(f, ":{}", self.port) }
    }
}

/// A domain name in lower case and Punycode, without the final dot. Its labels have letters, digits, `-` and `_`, except
/// that the first may be `*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DnsName(String);

impl DnsName {
    /// Reads a name of `zone` as an operator writes it: `@` for the zone itself, a single label, or the full name.
    ///
    /// # Errors
    /// If it is not a valid name, or lies outside the zone.
    pub fn in_zone(text: &str, zone: &Self) -> Result<Self, GrantError> {
        let name = match text {
            "@" => zone.clone(),
            label if !label.contains('.') && !label.eq_ignore_ascii_case(&zone.0) => {
                format!("{label}.{zone}").parse()?
            }
            full => full.parse()?,
        };
        if name == *zone || name.0.strip_suffix(&zone.0).is_some_and(|front| front.ends_with('.')) {
            return Ok(name);
        }
        let help = format!("write the full name, such as \"www.{zone}\", or \"@\" for the zone itself");
        Err(GrantError::new(format!("`{name}` is not in the zone `{zone}`"), help))
    }

    /// The labels, from left to right.
    pub fn labels(&self) -> impl Iterator<Item = &str> {
        self.0.split('.')
    }
}

impl FromStr for DnsName {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        let ascii = domain::to_ascii(text).unwrap_or_default().to_ascii_lowercase();
        let name = ascii.strip_suffix('.').unwrap_or(&ascii);
        // The wildcard's label counts towards the length.
        let plain = name.strip_prefix("*.").map_or_else(|| name.to_owned(), |parent| format!("x.{parent}"));
        if host_name_problem(&plain).is_some() {
            let help = "write labels of letters, digits, `-` and `_`; only the whole first label may be `*`";
            return Err(GrantError::new(format!("`{}` is not a valid domain name", quoted(text)), help));
        }
        Ok(Self(name.to_owned()))
    }
}

impl fmt::Display for DnsName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// `[[handler.dns]]`: names whose A and AAAA records a handler may read and change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsGrant {
    /// The zone's primary server.
    pub server: DnsServer,
    /// The zone.
    pub zone: DnsName,
    /// The names, all in the zone.
    pub names: Vec<DnsName>,
    /// The secret that holds the TSIG key. A config always has one; a grant that is derived from a want has none yet,
    /// and nothing is sent with it.
    pub secret: Option<SecretName>,
    /// Address ranges that this grant opens although they are [closed](super::closed_range) to others.
    pub allow_private: Vec<Cidr>,
}

impl DnsGrant {
    /// The narrowest grant for `names`, without a key.
    pub fn new(server: DnsServer, zone: DnsName, mut names: Vec<DnsName>) -> Self {
        names.sort_unstable();
        names.dedup();
        Self { allow_private: Grant::private_ranges(&server.host), server, zone, names, secret: None }
    }

    /// The narrowest grant for a `dns` want: `SERVER ZONE NAME...`, where `{key}` stands for a value of `config`.
    ///
    /// # Errors
    /// If a key has no value, or a part is invalid.
    pub fn wanted(value: &str, config: &BTreeMap<String, String>) -> Result<Self, GrantError> {
        let text = wants::filled(value, config);
        if let Some(key) = wants::unfilled(&text).map(quoted) {
            return Err(GrantError::new(format!("`{key}` is not set"), "add it to the handler's settings"));
        }
        let words: Vec<&str> = text.split_whitespace().collect();
        let ([server, zone, names @ ..], 3..) = (&words[..], words.len()) else {
            let help = "write for example \"ns1.example.org example.org www\"";
            return Err(GrantError::new(format!("`{}` is not SERVER ZONE NAME...", quoted(&text)), help));
        };
        let zone = zone.parse()?;
        let names = names.iter().map(|name| DnsName::in_zone(name, &zone)).collect::<Result<_, _>>()?;
        Ok(Self::new(server.parse()?, zone, names))
    }

    /// Whether it allows all names of `other` at the same server and zone, without a look at keys and addresses.
    pub fn covers(&self, other: &Self) -> bool {
        self.server == other.server
            && self.zone == other.zone
            && other.names.iter().all(|name| self.names.contains(name))
    }

    /// Whether this `[[operator.dns]]` covers `grant` with its key, if it has one, and its private ranges.
    pub fn delegates(&self, grant: &Self) -> bool {
        self.covers(grant)
            && grant.allow_private.iter().all(|range| self.allow_private.iter().any(|own| own.covers(range)))
            && (grant.secret.is_none() || grant.secret == self.secret)
    }

    /// The `resolved` addresses of the server that the grant opens, like [`allowed_addresses`](super::allowed_addresses).
    ///
    /// # Errors
    /// `Resolve` if none is left.
    pub fn allowed_addresses(&self, resolved: &[IpAddr]) -> Result<Vec<IpAddr>, PolicyError> {
        super::filter_addresses(&self.server, &self.allow_private, resolved)
    }

    /// `SERVER ZONE NAME...`, which [`Self::wanted`] reads.
    pub fn to_want(&self) -> String {
        self.names.iter().fold(format!("{} {}", self.server, self.zone), |text, name| format!("{text} {name}"))
    }

    /// The grant's keys and values as the config writes them, with `NAME` for a missing secret. No value needs escapes.
    pub fn entries(&self) -> Vec<String> {
        let mut entries = vec![
            format!("server = \"{}\"", self.server),
            format!("zone = \"{}\"", self.zone),
            format!("names = {}", toml_list(&self.names)),
            format!("secret = \"{}\"", self.secret.as_ref().map_or("NAME", SecretName::as_str)),
        ];
        if !self.allow_private.is_empty() {
            entries.push(format!("allow_private = {}", toml_list(&self.allow_private)));
        }
        entries
    }
}

/// As the config writes it: `[[handler.dns]]`, and a line for each key.
impl fmt::Display for DnsGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[[handler.dns]]\n{}", self.entries().join("\n"))
    }
}

/// The first of `grants` that covers all of `needed`. A message has one signature, so it cannot combine two grants.
///
/// # Errors
/// `Denied`, with the config lines that would allow it.
pub fn check_dns<'g>(grants: &'g [DnsGrant], needed: &DnsGrant) -> Result<&'g DnsGrant, PolicyError> {
    grants.iter().find(|grant| grant.covers(needed)).ok_or_else(|| PolicyError {
        kind: PolicyErrorKind::Denied,
        reason: format!("no grant allows this DNS name; to allow it add {}", super::quote_lines(&needed.to_string())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(want: &str) -> DnsGrant {
        DnsGrant::wanted(want, &BTreeMap::new()).unwrap()
    }

    #[test]
    fn servers_have_one_spelling() {
        for (text, canonical) in [
            ("NS1.example.org.:53", "ns1.example.org"),
            ("ns1.example.org:80", "ns1.example.org:80"),
            ("2001:DB8::53", "[2001:db8::53]"),
            ("[2001:db8::53]", "[2001:db8::53]"),
            ("[2001:db8::53]:5353", "[2001:db8::53]:5353"),
        ] {
            assert_eq!(text.parse::<DnsServer>().unwrap().to_string(), canonical);
        }
        for text in ["", "a:", "a:0", "a:65536", "a:1:2", "dns://a", "a/b", "a#b", "u@a", "0x7f.1", "*.a", "a\"b"] {
            assert!(text.parse::<DnsServer>().is_err(), "{text}");
        }
    }

    #[test]
    fn names_are_absolute_or_relative_to_the_zone() {
        let names = grant("ns Example.ORG. @ WWW * *.a.example.org. bücher www.example.org").to_want();
        let expected = "*.a.example.org *.example.org example.org www.example.org xn--bcher-kva.example.org";
        assert_eq!(names, format!("ns example.org {expected}"));
        let (zone, long) = ("example.org".parse().unwrap(), format!("*.{}example.org", "a.".repeat(121)));
        for name in ["", "www.", "a.b", "notexample.org", "a..example.org", "a*", "a.*.example.org", r"a\.b", &long] {
            assert!(DnsName::in_zone(name, &zone).is_err(), "{name}");
        }
    }

    #[test]
    fn grant_covers_only_its_server_zone_and_names() {
        let grants = [grant("ns example.org www *"), grant("ns example.org mail")];
        for needed in ["NS:53 example.org. WWW", "ns example.org * www", "ns example.org mail"] {
            assert!(check_dns(&grants, &grant(needed)).is_ok(), "{needed}");
        }
        for needed in [
            "ns:54 example.org www",
            "other example.org www",
            "ns org www.example.org",
            "ns example.org @",
            "ns example.org shop",
            "ns example.org a.www.example.org",
            "ns example.org www mail",
        ] {
            assert_eq!(check_dns(&grants, &grant(needed)).unwrap_err().kind, PolicyErrorKind::Denied, "{needed}");
        }
    }
}
