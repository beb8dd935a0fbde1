//! Grants: the requests that the operator allows one handler, and how a request is matched.
//!
//! Each part of a grant has its own type, which only accepts values that can match a request. Other values are an error
//! with a remedy when the config is read. [`check`](super::check) matches requests against grants.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;

use super::address_syntax::url_help;
use super::target::{ENCODED_SLASH, split_scheme};
use super::{
    Auth, CANONICAL_PLACEHOLDER, Cidr, Host, HostHeader, MAX_QUOTED, PLACEHOLDER, Proxy, RequiredField, Scheme, Target,
    TokenEndpoint, closed_range, domain, quoted,
};
use crate::types::name::SecretName;
use crate::types::quoting::toml_list;

/// A mistake in a part of a grant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}: {help}")]
pub struct GrantError {
    /// What is wrong.
    pub message: String,
    /// What to write instead.
    pub help: String,
}

impl GrantError {
    pub(super) fn new(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self { message: message.into(), help: help.into() }
    }
}

/// `[[handler.http]]`: requests that a handler may send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The server.
    pub origin: Origin,
    /// The allowed methods. Empty: no request.
    pub methods: Vec<Method>,
    /// The allowed paths. Empty: no request.
    pub paths: Vec<PathPrefix>,
    /// The query parameters and body fields that a request must have.
    pub fields: Vec<RequiredField>,
    /// Whether these requests read or write, if the grant says so.
    pub access: Option<GrantAccess>,
    /// Whether a path may have `%2F`.
    pub allow_encoded_slash: bool,
    /// The values that a handler may give the `Host` header.
    pub host_headers: Vec<HostHeader>,
    /// Address ranges that this grant opens although they are [closed](closed_range) to others.
    pub allow_private: Vec<Cidr>,
    /// The secrets that are sent with these requests.
    pub auth: Vec<Auth>,
    /// The proxy for these requests. It resolves the names.
    pub proxy: Option<Proxy>,
    /// The file of trusted certificates, instead of the platform's roots. Only for https.
    pub ca_file: Option<PathBuf>,
}

/// `access` of a grant: what its requests do at the server, whatever their method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantAccess {
    /// They change nothing.
    Read,
    /// They may change something.
    Write,
}

impl GrantAccess {
    /// All values.
    pub const ALL: [Self; 2] = [Self::Read, Self::Write];

    /// The value as the config writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
        }
    }
}

impl Grant {
    /// Whether a request of this grant counts as a write. Without `access`, its method decides.
    pub fn is_write(&self, method: &Method) -> bool {
        self.access.map_or(!method.is_read_only(), |access| access == GrantAccess::Write)
    }

    /// The narrowest grant that allows `method` on `target`.
    pub fn for_request(method: Method, target: &Target) -> Self {
        Self {
            origin: Origin::of(target),
            methods: vec![method],
            paths: vec![PathPrefix::of(target)],
            allow_encoded_slash: target.has_encoded_slash(),
            host_headers: Vec::new(),
            allow_private: Self::private_ranges(target.host()),
            auth: Vec::new(),
            fields: Vec::new(),
            access: None,
            proxy: None,
            ca_file: None,
        }
    }

    /// The ranges that a grant for `host` needs in `allow_private`, as far as that is known before its name is
    /// resolved.
    pub fn private_ranges(host: &Host) -> Vec<Cidr> {
        match host {
            Host::Address(address) if closed_range(*address).is_some() => vec![Cidr::single(*address)],
            Host::Name(name) if name == "localhost" || name.ends_with(".localhost") => {
                vec![Cidr::single(Ipv4Addr::LOCALHOST.into()), Cidr::single(Ipv6Addr::LOCALHOST.into())]
            }
            _ => Vec::new(),
        }
    }

    /// The secrets that go with its requests: to the server, and to the proxy.
    pub fn secrets(&self) -> impl Iterator<Item = &SecretName> {
        let login = self.proxy.as_ref().and_then(Proxy::login).map(|login| &login.secret);
        self.auth.iter().map(|auth| &auth.secret).chain(login)
    }

    /// The secret that is exchanged for access tokens, and the server that issues them.
    pub fn issuer(&self) -> Option<(&Auth, &TokenEndpoint)> {
        self.auth.iter().find_map(|auth| Some((auth, auth.scheme.token_endpoint()?)))
    }

    /// Whether its requests carry a secret or a token that a response could echo.
    pub fn discloses(&self) -> bool {
        self.auth.iter().any(|auth| auth.scheme.discloses()) || self.proxy.as_ref().and_then(Proxy::login).is_some()
    }

    /// The origins that its secrets go to: its own, and that of its token endpoint.
    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        [self.origin.clone()].into_iter().chain(self.issuer().map(|(_, endpoint)| Origin::of(&endpoint.target)))
    }

    /// The grant's keys and values as the config writes them, in order.
    fn entries(&self) -> Vec<String> {
        let mut entries = vec![
            format!("allow = \"{}\"", self.origin),
            format!("methods = {}", toml_list(&self.methods)),
            format!("paths = {}", toml_list(&self.paths)),
        ];
        if self.allow_encoded_slash {
            entries.push("allow_encoded_slash = true".to_owned());
        }
        if !self.allow_private.is_empty() {
            entries.push(format!("allow_private = {}", toml_list(&self.allow_private)));
        }
        entries
    }

    /// Whether it allows `method` on `target`, without a look at the addresses and the required fields.
    pub fn allows(&self, method: &Method, target: &Target) -> bool {
        self.covers(method, target) && (self.allow_encoded_slash || !target.has_encoded_slash())
    }

    /// Whether it has the origin, the method and the path.
    pub(super) fn covers(&self, method: &Method, target: &Target) -> bool {
        self.origin.matches(target)
            && self.methods.contains(method)
            && self.paths.iter().any(|prefix| prefix.matches(target.path()))
    }

    /// The grant for a handler with this config. It also allows other spellings of a domain name that is in both a path
    /// and the config. `example.org`, `Example.ORG` and `example.org.` are one zone, as are a name in Unicode and its
    /// Punycode, and only the handler knows which one an API wants.
    pub fn for_config(&self, config: &BTreeMap<String, String>) -> Self {
        let paths: BTreeSet<PathPrefix> = self.paths.iter().flat_map(|path| path.for_config(config)).collect();
        Self { paths: paths.into_iter().collect(), ..self.clone() }
    }

    /// Whether the grant allows connections to `address`: it is in no [closed range](closed_range), or in
    /// `allow_private`.
    pub fn opens(&self, address: IpAddr) -> bool {
        super::is_open(address, &self.allow_private)
    }
}

/// As the config writes it: `[[handler.http]]`, and a line for each key.
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[[handler.http]]\n{}", self.entries().join("\n"))
    }
}

/// Scheme, host and port: `http://host[:port]`, where the host is exact or `*.suffix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The scheme.
    pub scheme: Scheme,
    /// The hosts.
    pub host: HostPattern,
    /// The port, 1 to 65535.
    pub port: u16,
}

/// The hosts that an origin matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostPattern {
    /// Only this host. An address matches only its literal form, never a name that resolves to it.
    Exact(Host),
    /// `*.example.org`: every name below `example.org`, at any depth, but not that name itself.
    Below(String),
}

impl HostPattern {
    /// Whether requests to these hosts stay on this machine.
    pub fn is_loopback(&self) -> bool {
        match self {
            Self::Exact(Host::Address(address)) => address.is_loopback(),
            Self::Exact(Host::Name(name)) => name == "localhost" || name.ends_with(".localhost"),
            Self::Below(_) => false,
        }
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(host) => write!(f, "{host}"),
            Self::Below(name) => write!(f, "*.{name}"),
        }
    }
}

impl Origin {
    /// The origin of `target`, with exactly its host.
    pub fn of(target: &Target) -> Self {
        Self { scheme: target.scheme(), host: HostPattern::Exact(target.host().clone()), port: target.port() }
    }

    /// Whether others on the network can read requests to it.
    pub fn is_exposed(&self) -> bool {
        self.scheme == Scheme::Http && !self.host.is_loopback()
    }

    /// Whether this origin matches all targets of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        let host = match (&self.host, &other.host) {
            (HostPattern::Below(own), HostPattern::Exact(Host::Name(name)) | HostPattern::Below(name)) => {
                let below = name.strip_suffix(own.as_str()).is_some_and(|front| front.ends_with('.'));
                below || other.host == self.host
            }
            (own, other) => own == other,
        };
        host && self.scheme == other.scheme && self.port == other.port
    }

    /// Whether this origin matches `target`.
    pub fn matches(&self, target: &Target) -> bool {
        let host = match (&self.host, target.host()) {
            (HostPattern::Exact(own), host) => own == host,
            (HostPattern::Below(own), Host::Name(name)) => {
                name.strip_suffix(own.as_str()).is_some_and(|front| front.len() > 1 && front.ends_with('.'))
            }
            (HostPattern::Below(_), Host::Address(_)) => false,
        };
        host && self.scheme == target.scheme() && self.port == target.port()
    }
}

/// As the config writes it: without the port if it is the scheme's default.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme, self.host)?;
        if self.port == self.scheme.default_port() { Ok(()) } else { write!(f, ":{}", self.port) }
    }
}

impl FromStr for Origin {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        const FORM: &str = "write \"http://host\", \"https://host:port\" or \"https://*.example.org\"";
        let wrong = |message: String, help: &str| Err(GrantError::new(message, help));
        let Some((scheme, rest)) = split_scheme(text) else {
            return wrong(format!("`{}` does not start with http:// or https://", quoted(text)), FORM);
        };
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        if authority.contains(['/', '?', '#']) {
            let message = format!("`{}` has more than a scheme, a host and a port", quoted(text));
            return wrong(message, "paths go into paths = [\"/...\"], and parameters into `query`");
        }
        let below = authority.strip_prefix("*.");
        let host = below.unwrap_or(authority);
        if host.contains('*') {
            let message = format!("`{}` has a `*` that is not the whole first label", quoted(text));
            return wrong(message, "a `*` may only be the whole first label: \"https://*.example.org\"");
        }
        if let Some(help) = url_help(text) {
            return wrong(format!("`{}` has an IPv6 address without brackets", quoted(text)), &help);
        }
        let target = match Target::canonical(&format!("{scheme}://{host}")) {
            Ok(target) => target,
            Err(error) => return wrong(error.reason, FORM),
        };
        let host = match (below, target.host().clone()) {
            (None, host) => HostPattern::Exact(host),
            (Some(_), Host::Name(name)) => HostPattern::Below(name),
            (Some(_), Host::Address(_)) => {
                let message = format!("`{}` can never match: an address has no names below it", quoted(text));
                return wrong(message, "write the address without `*.`");
            }
        };
        Ok(Self { scheme, host, port: target.port() })
    }
}

/// A request method: 1 to 32 upper-case letters, digits, `-` and `_`, starting with a letter. Never `CONNECT` or
/// `TRACE`, which would bypass the grant or return headers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Method(String);

impl Method {
    /// The method as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether requests with this method change nothing.
    pub fn is_read_only(&self) -> bool {
        matches!(self.as_str(), "GET" | "HEAD" | "OPTIONS")
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl FromStr for Method {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        let wrong = |why: &str, help: &str| {
            Err(GrantError::new(format!("the method `{}` is refused, {why}", quoted(text)), help))
        };
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        let letter_first = text.as_bytes().first().is_some_and(u8::is_ascii_alphabetic);
        if text.len() > 32 || !letter_first || !text.bytes().all(fits) {
            return wrong("it is not valid", "list methods one by one, such as [\"GET\", \"PATCH\"]");
        }
        let upper = text.to_ascii_uppercase();
        if matches!(upper.as_str(), "CONNECT" | "TRACE") {
            return wrong("it is never sent", "use another method");
        }
        if upper != text {
            return wrong("methods are case-sensitive and upper case", &format!("write \"{upper}\""));
        }
        Ok(Self(upper))
    }
}

/// `segment` as a canonical path has it, if it is a domain name in Unicode. Any other text is returned as it is.
fn encode_domain(segment: &str) -> String {
    if segment.is_ascii() || domain::canonical(segment).is_none() {
        return segment.to_owned();
    }
    url::form_urlencoded::byte_serialize(segment.as_bytes()).collect()
}

/// A path and all paths below it: `/a/b` matches `/a/b`, `/a/b/` and `/a/b/c`, but not `/a/bc`. `/` matches all. It
/// starts with `/`, does not end with `/` (except `/` itself), and is in canonical form, like the paths that it is
/// compared with. Only the [placeholder](PLACEHOLDER) of a secret and domain names in Unicode may be written plainly.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PathPrefix(String);

impl PathPrefix {
    /// The longest prefix of at most `MAX_QUOTED` characters that matches `target`'s path.
    pub fn of(target: &Target) -> Self {
        let path = target.path().trim_end_matches('/');
        let above = |path: &str| path.rfind('/').unwrap_or(0);
        let path = if path.len() > MAX_QUOTED { &path[..above(&path[..=MAX_QUOTED])] } else { path };
        // A `*` at the end would be taken for a pattern.
        let path = if path.ends_with('*') { &path[..above(path)] } else { path };
        Self(if path.is_empty() { "/".into() } else { path.to_owned() })
    }

    /// The prefix as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether `path`, in canonical form, is this path or below it.
    pub fn matches(&self, path: &str) -> bool {
        let prefix = if self.0 == "/" { "" } else { &self.0 };
        path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// This prefix, and its other spellings for domain names that are also in the config: as written there, and in
    /// lower case and Punycode with and without the final dot.
    pub(crate) fn for_config(&self, config: &BTreeMap<String, String>) -> Vec<Self> {
        let values = config.values().map(|value| value.trim());
        let names: Vec<(&str, String)> = values.filter_map(|value| Some((value, domain::canonical(value)?))).collect();
        let respelled = |spell: fn(&str, &str) -> String| {
            let segments = self.0.split('/').map(|segment| {
                let own = domain::canonical(segment);
                match names.iter().find(|(_, name)| Some(name) == own.as_ref()) {
                    Some((written, name)) => spell(written, name),
                    None => segment.to_owned(),
                }
            });
            Self(segments.collect::<Vec<_>>().join("/"))
        };
        vec![
            self.clone(),
            respelled(|written, _| encode_domain(written)),
            respelled(|_, name| name.to_owned()),
            respelled(|_, name| format!("{name}.")),
            self.with_encoded_values(config),
        ]
    }

    /// This prefix as a handler writes it that percent-encodes its settings, as in `/users/ops%40example.org`.
    fn with_encoded_values(&self, config: &BTreeMap<String, String>) -> Self {
        // A second encoding of an escape would name another path.
        let is_setting = |segment: &str| !segment.contains('%') && config.values().any(|value| value.trim() == segment);
        let encode = |segment: &str| match is_setting(segment) {
            true => url::form_urlencoded::byte_serialize(segment.as_bytes()).collect(),
            false => segment.to_owned(),
        };
        Self(Vec::from_iter(self.0.split('/').map(encode)).join("/"))
    }

    /// Whether it has `%2F`.
    pub fn has_encoded_slash(&self) -> bool {
        self.0.contains(ENCODED_SLASH)
    }

    /// The number of [placeholders](PLACEHOLDER) in it.
    pub fn placeholders(&self) -> usize {
        self.0.matches(CANONICAL_PLACEHOLDER).count()
    }
}

/// As the config writes it, with the plain placeholder.
impl fmt::Display for PathPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0.replace(CANONICAL_PLACEHOLDER, PLACEHOLDER))
    }
}

impl FromStr for PathPrefix {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        let wrong = |why: &str, help: String| Err(GrantError::new(format!("the path `{}` {why}", quoted(text)), help));
        if !text.starts_with('/') {
            return wrong("does not start with `/`", format!("write \"/{}\"", quoted(text)));
        }
        if text.contains(['?', '#']) {
            return wrong("has a query or fragment", "write the path alone, and parameters in `query`".into());
        }
        let stem = text.trim_end_matches(['/', '*']);
        if text != "/" && stem != text {
            let stem = if stem.is_empty() { "/" } else { stem };
            let help = format!("write \"{}\": it covers that path and all below it", quoted(stem));
            return wrong("ends in `/` or `*`", help);
        }
        let segments: Vec<String> = text.split('/').map(encode_domain).collect();
        let canonical = segments.join("/").replace(PLACEHOLDER, CANONICAL_PLACEHOLDER);
        match Target::canonical(&format!("http://host{text}")) {
            Ok(target) if target.path() == canonical => Ok(Self(canonical)),
            Ok(target) => wrong(
                "can never match, since it is not in canonical form",
                format!("write \"{}\"", quoted(target.path())),
            ),
            Err(_) => wrong(
                "can never match: requests with such a path are refused",
                "leave out `//`, backslashes, white space, encoded control characters, and dots next to `%2F`".into(),
            ),
        }
    }
}
