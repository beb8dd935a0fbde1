//! A `Host` header that differs from the URL, so that a request reaches a site on one particular server.
//!
//! The URL still decides where the connection goes. A grant lists the values that a handler may send, because each one
//! selects another site on that server.

use std::fmt;
use std::str::FromStr;

use super::{Grant, GrantError, Host, PolicyError, Target, check, quoted};

/// The value of a `Host` header in canonical form: a host, with a port if one was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostHeader {
    host: Host,
    port: Option<u16>,
}

impl HostHeader {
    /// The host that the server's certificate must be for.
    pub fn host(&self) -> &Host {
        &self.host
    }
}

impl fmt::Display for HostHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.host)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl FromStr for HostHeader {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        let target = Target::canonical(&format!("http://{text}")).ok().filter(|_| !text.contains(['/', '?', '#']));
        let target = target.ok_or_else(|| {
            let help = "write one whole name, with a port if the site needs it, such as \"www.example.org\"";
            GrantError::new(format!("`{}` is not the value of a Host header", quoted(text)), help)
        })?;
        let has_port = text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        Ok(Self { host: target.host().clone(), port: has_port.then(|| target.port()) })
    }
}

/// Like [`check`], for a request in which the component has set `Host` to `value`. Also returns the value to send.
///
/// `Invalid` if the request is granted, but not with this header.
pub fn check_with_host<'g>(
    grants: &'g [Grant],
    method: &str,
    target: &Target,
    value: &str,
) -> Result<(&'g Grant, HostHeader), PolicyError> {
    let origin = &check(grants, method, target)?.origin;
    let header: HostHeader = value.parse().map_err(|error: GrantError| PolicyError::invalid(error.to_string()))?;
    let mut listing = grants.iter().filter(|grant| grant.host_headers.contains(&header));
    match listing.find(|grant| method.parse().is_ok_and(|method| grant.allows(&method, target))) {
        Some(grant) => Ok((grant, header)),
        None => Err(PolicyError::invalid(format!(
            "the header \"host\" is the host's to set; to allow this value add host_headers = [\"{header}\"] to the \
             grant for {origin}"
        ))),
    }
}
