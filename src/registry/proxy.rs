//! Selects a proxy from `HTTPS_PROXY` and `NO_PROXY`. As in curl, the lower-case variables take precedence.

use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;
use picored_core::permissions::policy::{Cidr, Host, Scheme, Target};
use url::Url;

use super::sudo;

/// An HTTP proxy and its credentials.
#[derive(Debug)]
pub(super) struct Proxy {
    target: Target,
    login: Option<String>,
}

impl Proxy {
    pub(super) fn host(&self) -> &Host {
        self.target.host()
    }

    pub(super) fn port(&self) -> u16 {
        self.target.port()
    }

    /// `user:password` in base64.
    pub(super) fn login(&self) -> Option<&str> {
        self.login.as_deref()
    }
}

/// Omits the credentials.
impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host(), self.port())
    }
}

/// Returns the proxy for `target`, if any. Plain HTTP is never proxied, because it is meant for local registries.
pub(super) fn of(target: &Target) -> Result<Option<Proxy>, String> {
    let variable = |name: &str| {
        let found = std::env::var(name.to_lowercase()).or_else(|_| std::env::var(name));
        found.ok().filter(|value| !value.trim().is_empty())
    };
    let Some(proxy) = variable("HTTPS_PROXY").filter(|_| target.scheme() == Scheme::Https) else { return Ok(None) };
    if variable("NO_PROXY").is_some_and(|exceptions| bypasses_proxy(&exceptions, target)) {
        return Ok(None);
    }
    read(proxy.trim()).map(Some)
}

/// Advice to append to the error when `target` cannot be reached, in case `sudo` has hidden the user's proxy.
pub(super) fn advice(target: &Target) -> String {
    let advice = sudo::advice(&["HTTPS_PROXY", "https_proxy"], &["NO_PROXY", "no_proxy"]);
    let advice = advice.filter(|_| target.scheme() == Scheme::Https);
    advice.map(|advice| format!("; if it needs a proxy: {advice}")).unwrap_or_default()
}

/// Parses a proxy URL. Errors never quote it, because it may contain a password.
fn read(text: &str) -> Result<Proxy, String> {
    let wrong = |why: &str| {
        format!(
            "HTTPS_PROXY cannot be used: {why}; write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with special \
             characters of the password percent-encoded"
        )
    };
    let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url = Url::parse(&text).map_err(|error| wrong(&error.to_string()))?;
    if url.scheme() != "http" {
        return Err(wrong(&format!("{} proxies are not supported", url.scheme())));
    }
    let target = Target::canonical(&url.origin().ascii_serialization()).map_err(|refusal| wrong(&refusal.reason))?;
    let decoded = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
    let login = (!url.username().is_empty() || url.password().is_some()).then(|| {
        let (user, password) = (decoded(url.username()), decoded(url.password().unwrap_or_default()));
        BASE64_STANDARD.encode([&user[..], b":", &password].concat())
    });
    Ok(Proxy { target, login })
}

/// Whether `NO_PROXY` matches this server: by name, parent domain, address or CIDR range, each with an optional port,
/// or by `*`.
fn bypasses_proxy(exceptions: &str, target: &Target) -> bool {
    let host = target.host().to_string();
    let matches_target = |exception: &str| {
        let exception = exception.to_ascii_lowercase();
        let port = format!(":{}", target.port());
        // The last group of an IPv6 address without brackets is not a port.
        let name = exception.strip_suffix(&port).filter(|_| exception.parse::<IpAddr>().is_err()).unwrap_or(&exception);
        let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().ok();
        match target.host() {
            Host::Address(own) => {
                address == Some(*own) || name.parse::<Cidr>().is_ok_and(|range: Cidr| range.contains(*own))
            }
            Host::Name(_) => {
                let domain = name.trim_start_matches("*.").trim_matches('.');
                let front = host.strip_suffix(domain).filter(|_| !domain.is_empty());
                front.is_some_and(|front| front.is_empty() || front.ends_with('.'))
            }
        }
    };
    exceptions
        .split([',', ' '])
        .map(str::trim)
        .filter(|one| !one.is_empty())
        .any(|one| one == "*" || matches_target(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_urls_are_read() {
        for (text, proxy, login) in [
            ("http://proxy.example:3128", "proxy.example:3128", None),
            ("http://proxy.example:3128/", "proxy.example:3128", None),
            ("proxy.example:3128", "proxy.example:3128", None),
            ("http://me:p%40ss@[::1]:8080", "[::1]:8080", Some("me:p@ss")),
            ("me:secret@proxy.example:3128", "proxy.example:3128", Some("me:secret")),
        ] {
            let found = read(text).unwrap();
            assert_eq!(found.to_string(), proxy);
            assert_eq!(found.login, login.map(|login| BASE64_STANDARD.encode(login)));
        }
        for text in ["socks5://me:secret@proxy.example", "http://me:sec#ret@proxy.example", "http://me:secret@"] {
            let error = read(text).unwrap_err();
            assert!(error.contains("HTTPS_PROXY cannot be used") && !error.contains("sec"), "{error}");
        }
    }

    #[test]
    fn no_proxy_matches_names_domains_and_addresses() {
        let bypasses_proxy = |list: &str, url: &str| bypasses_proxy(list, &Target::canonical(url).unwrap());
        for (list, url) in [
            ("*", "https://ghcr.io"),
            ("a.example, GHCR.io", "https://ghcr.io"),
            ("example.org", "https://r.example.org"),
            (".example.org", "https://r.example.org"),
            ("*.example.org", "https://r.example.org"),
            ("r.example.org:5000", "https://r.example.org:5000"),
            ("127.0.0.1", "https://127.0.0.1:5000"),
            ("127.0.0.1:5000", "https://127.0.0.1:5000"),
            ("10.0.0.0/8", "https://10.1.2.3"),
            ("::1", "https://[::1]:5000"),
            ("[::1]:5000", "https://[::1]:5000"),
        ] {
            assert!(bypasses_proxy(list, url), "{list} {url}");
        }
        for (list, url) in [
            ("", "https://ghcr.io"),
            (",.,", "https://ghcr.io"),
            ("example.org", "https://myexample.org"),
            ("r.example.org:5001", "https://r.example.org:5000"),
            ("127.0.0.1:5001", "https://127.0.0.1:5000"),
            ("10.0.0.0/8", "https://11.1.2.3"),
        ] {
            assert!(!bypasses_proxy(list, url), "{list} {url}");
        }
    }
}
