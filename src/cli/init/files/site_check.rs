//! The check of a site at an address of this server, and its keys in the config.

use std::net::IpAddr;

use picored_core::types::quoting::toml_string;
use url::{Position, Url};

/// The header by which a CDN says that its visitor has used HTTPS.
pub(crate) const FORWARDED: (&str, &str) = ("X-Forwarded-Proto", "https");

/// A check of the site's URL at an address of this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SiteCheck {
    /// The URL as visitors see it.
    pub(crate) url: Url,
    /// Where the check connects.
    pub(crate) address: IpAddr,
    /// Whether the site's redirects stay within it, so that the check follows them by default.
    pub(crate) follows_redirects: bool,
    /// The certificate has the site's name, but this machine does not know its issuer.
    pub(crate) skips_verification: bool,
    /// The site demands HTTPS, but leaves it to a CDN. So the check sends [`FORWARDED`].
    pub(crate) is_forwarded: bool,
}

impl SiteCheck {
    /// The keys of `check` in the config.
    pub(crate) fn keys(&self) -> String {
        let mut local = self.url.clone();
        local.set_ip_host(self.address).expect("an HTTP URL has a host");
        let skip = if self.skips_verification { ", tls_skip_verify = true" } else { "" };
        let mut headers = format!("Host = {}", toml_string(&self.url[Position::BeforeHost..Position::AfterPort]));
        if self.is_forwarded {
            headers += &format!(", {} = {}", FORWARDED.0, toml_string(FORWARDED.1));
        }
        format!("http = {}, headers = {{ {headers} }}{skip}", toml_string(local.as_str()))
    }

    /// Explains an unusual key of the check.
    pub(crate) fn remark(&self) -> Option<&'static str> {
        if self.skips_verification {
            return Some(
                "the check does not verify the certificate, because its issuer is unknown here. That suits a CDN's origin \
                 certificate. If browsers see it, let the web server send the full chain, and remove `tls_skip_verify`",
            );
        }
        self.is_forwarded.then_some(
            "the site demands HTTPS, but this server has none. So the check sends `X-Forwarded-Proto: https`, as a CDN does",
        )
    }
}
