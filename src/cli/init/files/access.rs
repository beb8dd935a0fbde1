//! The exceptions that a grant needs to reach one URL: private addresses, and a secret without encryption.
//!
//! Used for the DNS provider's API and for the chat. Each exception is as narrow as the URL allows.

use std::net::IpAddr;

use picored_core::permissions::policy::{Cidr, Grant, Host, Origin, Scheme, Target};
use picored_core::types::quoting::toml_string;

/// How a handler reaches a URL.
pub(crate) struct Access<'a> {
    pub(crate) target: &'a Target,
    /// What messages call it, if that is not the URL's origin.
    pub(crate) name: Option<&'a str>,
    /// The private addresses that the URL's host name resolves to.
    pub(crate) private: &'a [IpAddr],
    /// Whether requests contain the secret itself, unlike a signature.
    pub(crate) sends_secret: bool,
}

impl Access<'_> {
    /// The lines of a short section for what its URL does not imply.
    pub(crate) fn lines(&self) -> String {
        let mut lines = String::new();
        if !self.private.is_empty() && !self.is_this_machine() {
            let ranges: Vec<_> = self.private_ranges().iter().map(|range| toml_string(&range.to_string())).collect();
            lines += &format!("# This server is not on the internet.\nallow_private = [{}]\n", ranges.join(", "));
        }
        if self.is_unencrypted() {
            lines += "# The secret is sent unencrypted.\nallow_plaintext = true\n";
        }
        lines
    }

    /// Whether the secret crosses the internet unencrypted.
    pub(crate) fn is_exposed(&self) -> bool {
        self.is_unencrypted() && self.private_ranges().is_empty()
    }

    /// Describes the exceptions in one line. `None` if there are none, or if the URL is on this machine.
    pub(crate) fn allowance(&self) -> Option<String> {
        let origin = self.name.map_or_else(|| Origin::of(self.target).to_string(), str::to_owned);
        let is_private = !self.private_ranges().is_empty() && !self.is_this_machine();
        Some(match (is_private, self.is_unencrypted()) {
            (false, false) => return None,
            (true, false) => format!("{origin} has a private address. The config allows requests to it"),
            (true, true) => format!(
                "{origin} has a private address and no encryption. The config allows both. Everyone on that network can read \
                 the secret"
            ),
            (false, true) => format!(
                "{origin} has no encryption: everyone on the way can read the secret. Use https://, unless a VPN protects it"
            ),
        })
    }

    fn private_ranges(&self) -> Vec<Cidr> {
        match self.target.host() {
            Host::Name(_) if self.is_this_machine() => {
                ["127.0.0.1", "::1"].map(|address| Cidr::single(address.parse().expect("a loopback address"))).into()
            }
            Host::Name(_) => self.private.iter().copied().map(Cidr::single).collect(),
            host @ Host::Address(_) => Grant::private_ranges(host),
        }
    }

    /// Whether the secret is sent over a network without encryption.
    fn is_unencrypted(&self) -> bool {
        self.target.scheme() == Scheme::Http && self.sends_secret && !self.is_this_machine()
    }

    fn is_this_machine(&self) -> bool {
        match self.target.host() {
            Host::Address(address) => address.is_loopback(),
            Host::Name(name) => name == "localhost" || name.ends_with(".localhost"),
        }
    }
}
