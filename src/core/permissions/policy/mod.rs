//! What a handler may reach over HTTP and DNS. Every request of a component is decided here.
//!
//! The order is fixed, and every step is required:
//! 1. [`Target::canonical`] turns the component's URL into the only form that is matched and sent.
//! 2. [`check`] looks for a grant, and the caller compares the request with its [required fields](RequiredField).
//! 3. The caller resolves the host once.
//! 4. [`allowed_addresses`] drops the addresses that the grant does not open.
//! 5. The caller connects only to the remaining addresses, adds the grant's secret to that request, and follows no
//!    redirect.
//!
//! A dynamic DNS update takes the same steps with [`check_dns`].
//!
//! Nothing here resolves, connects or reads. The handler host calls this module for each request, and the config for
//! each grant.

mod address;
mod address_syntax;
mod auth;
mod dns;
pub mod domain;
mod field;
mod grant;
mod host_header;
mod proxy;
mod signing;
mod target;
mod template;

use std::fmt;
use std::net::IpAddr;

pub use self::address_syntax::{Slip, port_slip, url_help};
pub use address::{Cidr, closed_range};
pub use auth::{Auth, AuthScheme, ClientAuth, PLACEHOLDER, TokenEndpoint, path_with_secret, same_header};
pub(crate) use auth::{CANONICAL_PLACEHOLDER, listed};
pub use dns::{DnsGrant, DnsName, DnsServer, MAX_DNS_NAMES, check_dns};
pub(crate) use field::fields_overlap;
pub use field::{FieldPlace, RequiredField, field_path, same_field};
pub use grant::{Grant, GrantAccess, GrantError, HostPattern, Method, Origin, PathPrefix};
pub use host_header::{HostHeader, check_with_host};
pub use proxy::{Login, Proxy};
pub use signing::{Claim, Encoding, Hash, Hmac, Jwt, JwtAlgorithm, SignaturePlace};
pub(crate) use target::host_name_problem;
pub use target::{Host, MAX_URL_LEN, Scheme, Target};
pub use template::{Template, TemplatePart};

use crate::types::redact::without_passwords;
use crate::types::text::{printable, truncate};

/// The maximum length of a component's text in a reason, in characters.
const MAX_QUOTED: usize = 200;
/// The maximum number of dropped addresses in a reason.
const MAX_NAMED: usize = 4;

/// Why a request is not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct PolicyError {
    /// The kind of error. Its name is the `kind` of the contract's `http.error`.
    pub kind: PolicyErrorKind,
    /// One line for the operator, with a limited length and no control characters.
    pub reason: String,
}

impl PolicyError {
    pub(crate) fn invalid(reason: impl Into<String>) -> Self {
        Self { kind: PolicyErrorKind::Invalid, reason: reason.into() }
    }
}

/// The kinds of errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PolicyErrorKind {
    /// No grant allows it.
    Denied,
    /// The request is malformed, or could be read in more than one way.
    Invalid,
    /// The host has no address that may be dialled.
    Resolve,
}

impl PolicyErrorKind {
    /// The kind's name in the contract.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Denied => "denied",
            Self::Invalid => "invalid",
            Self::Resolve => "resolve",
        }
    }
}

impl fmt::Display for PolicyErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The first of `grants` that allows `method` on `target`. The caller checks their required fields.
///
/// `Invalid` if `method` is not valid (see [`Method`]), else `Denied` with the config lines that would allow it.
pub fn check<'g>(grants: &'g [Grant], method: &str, target: &Target) -> Result<&'g Grant, PolicyError> {
    let method: Method = method.parse().map_err(|error: GrantError| PolicyError::invalid(error.to_string()))?;
    grants.iter().find(|grant| grant.allows(&method, target)).ok_or_else(|| {
        let (scheme, host, port) = (target.scheme(), target.host(), target.port());
        let path = quoted(target.path());
        let grant = match grants.iter().find(|grant| grant.covers(&method, target)) {
            Some(near) => format!("allow_encoded_slash = true to the grant for {}", near.origin),
            None => {
                let wanted = Grant::for_request(method.clone(), target);
                let auth = wanted.auth_line_from(grants).map(|line| format!("\n{line}"));
                quote_lines(&format!("{wanted}{}", auth.unwrap_or_default()))
            }
        };
        PolicyError {
            kind: PolicyErrorKind::Denied,
            reason: format!("no grant allows {method} {scheme}://{host}:{port}{path}; to allow it add {grant}"),
        }
    })
}

/// Names the lines of a config section in a reason, which must fit into one line itself.
fn quote_lines(section: &str) -> String {
    let lines = Vec::from_iter(section.lines().map(|line| format!("`{line}`")));
    format!("these {} lines below the handler's section: {}", lines.len(), lines.join(" "))
}

/// The `resolved` addresses of a host that `grant` opens, in their order. Addresses in [closed ranges](closed_range)
/// stay only if the grant's own `allow_private` contains them.
///
/// A NAT64 address is open if its inner IPv4 address is public. Any other IPv6 address that contains an IPv4 address
/// needs a range in its own IPv6 form. A grant for the inner address does not open it, because a gateway's loopback and
/// private networks are not this server's.
///
/// `Resolve`, with the dropped addresses and their ranges, if none is left.
pub fn allowed_addresses(grant: &Grant, resolved: &[IpAddr]) -> Result<Vec<IpAddr>, PolicyError> {
    filter_addresses(&grant.origin, &grant.allow_private, resolved)
}

/// Whether `address` leads to no [closed range](closed_range), or is in `allow_private`.
fn is_open(address: IpAddr, allow_private: &[Cidr]) -> bool {
    let destination = address::behind_nat64(address).unwrap_or(address);
    closed_range(destination).is_none() || allow_private.iter().any(|range| range.contains(address))
}

/// The address filter of a grant for `server`.
fn filter_addresses(
    server: &dyn fmt::Display,
    allow_private: &[Cidr],
    resolved: &[IpAddr],
) -> Result<Vec<IpAddr>, PolicyError> {
    let allowed: Vec<IpAddr> = resolved.iter().copied().filter(|address| is_open(*address, allow_private)).collect();
    if !allowed.is_empty() {
        return Ok(allowed);
    }
    let reason = match dropped_addresses(server, resolved, &allowed) {
        Some(dropped) => format!("no address of the host is allowed: {dropped}"),
        None => format!("the host of the grant for {server} has no address"),
    };
    Err(PolicyError { kind: PolicyErrorKind::Resolve, reason })
}

/// Names the `resolved` addresses that are not `allowed`, and how the grant for `server` can open them. `None` if the
/// filter dropped none.
pub fn dropped_addresses(server: &dyn fmt::Display, resolved: &[IpAddr], allowed: &[IpAddr]) -> Option<String> {
    let dropped: Vec<IpAddr> = resolved.iter().copied().filter(|address| !allowed.contains(address)).collect();
    let first = Cidr::single(*dropped.first()?);
    let with_range = |address| format!("{address} ({})", closed_range(address).unwrap_or("public"));
    let name = |address: &IpAddr| match address::behind_nat64(*address) {
        Some(inner) => format!("{} for {}", with_range(*address), with_range(inner)),
        None => with_range(*address),
    };
    let mut named: Vec<String> = dropped.iter().take(MAX_NAMED).map(name).collect();
    if dropped.len() > MAX_NAMED {
        named.push(format!("{} more", dropped.len() - MAX_NAMED));
    }
    Some(format!(
        "{}; to allow the first add allow_private = [\"{first}\"] to the grant for {server}",
        named.join(", ")
    ))
}

/// Whether the handler host sets the request header `name` itself, so that a component's value is not sent. Also true
/// for invalid names.
pub fn forbidden_request_header(name: &str) -> bool {
    /// Headers for the message's framing, its route and the connection. A component that sets them could reach another
    /// server than the checked one, or smuggle in a second request. The last ones make many servers use another method,
    /// path or host than those that the grant was checked for.
    const OWN: [&str; 19] = [
        "connection",
        "content-length",
        "expect",
        "forwarded",
        "host",
        "http2-settings",
        "keep-alive",
        "max-forwards",
        "te",
        "trailer",
        "trailers",
        "transfer-encoding",
        "upgrade",
        "via",
        "x-http-method",
        "x-http-method-override",
        "x-method-override",
        "x-original-url",
        "x-rewrite-url",
    ];
    // CGI programs behind a server cannot tell `_` from `-`.
    let plain = name.to_ascii_lowercase().replace('_', "-");
    let fronts = ["proxy-", "x-forwarded-"];
    !is_header_name(name) || OWN.contains(&plain.as_str()) || fronts.iter().any(|front| plain.starts_with(front))
}

/// Whether `name` is a valid header name.
pub(crate) fn is_header_name(name: &str) -> bool {
    let token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !name.is_empty() && name.bytes().all(token)
}

/// `text` without passwords, escaped, and cut to the length that a reason may have.
pub fn quoted(text: &str) -> String {
    truncate(&printable(&without_passwords(text)), MAX_QUOTED)
}
