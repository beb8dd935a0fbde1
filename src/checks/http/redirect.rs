//! Turns a redirect into the next request of a check.
//!
//! A check is about this server, but the site's name leads to any server in DNS. So the name in a redirect is never
//! resolved: the request goes to the check's own address, with that name as its `Host`. Headers, secrets and the client
//! certificate go only to the check's own origin. Called by the prober.

use picored_core::config::{CheckMethod, CheckTls, HttpCheck, Trust};
use url::{Host, Position, Url};

/// A response that redirects.
pub(in crate::checks) struct Redirect {
    pub(in crate::checks) status: u16,
    pub(in crate::checks) location: String,
}

/// The next request.
pub(in crate::checks) struct Hop {
    pub(in crate::checks) check: HttpCheck,
    /// The origin that it asks for, if that is not the check's own.
    pub(in crate::checks) other_origin: Option<String>,
}

impl Redirect {
    /// The request that follows this response to `current`. `first` is the configured check.
    pub(in crate::checks) fn follow(&self, first: &HttpCheck, current: &HttpCheck) -> Result<Hop, String> {
        let target = current.visible_url().join(&self.location).ok();
        let target = target.filter(|target| matches!(target.scheme(), "http" | "https"));
        let target = target.ok_or("redirected to something other than an HTTP URL")?;
        let home = first.visible_url();
        let url = destination(&first.url, &home, &target).ok_or_else(|| {
            format!("redirected to {}, but a check never leaves its server", target.origin().ascii_serialization())
        })?;
        let is_home = url.origin() == first.url.origin() && target.host() == home.host();
        let method = match (self.status, current.method) {
            (301 | 302, CheckMethod::Post) | (303, CheckMethod::Post | CheckMethod::Options) => CheckMethod::Get,
            (_, method) => method,
        };
        let mut check = HttpCheck { url, method, ..first.clone() };
        if !is_home {
            let trust = first.trust().cloned().unwrap_or(Trust::Platform);
            let server_name = target.host().filter(|_| target.scheme() == "https");
            check.tls = server_name.map(|name| CheckTls { server_name: name.to_owned(), trust });
            check.headers = vec![("host".into(), target[Position::BeforeHost..Position::AfterPort].into())];
            (check.options.auth, check.options.client_cert) = (Vec::new(), None);
        }
        Ok(Hop { check, other_origin: (!is_home).then(|| target.origin().ascii_serialization()) })
    }
}

/// Where to connect for `target`, if `home` is served at `own`. `None` for the address of another machine.
fn destination(own: &Url, home: &Url, target: &Url) -> Option<Url> {
    let mut url = target.clone();
    url.set_fragment(None);
    url.set_username("").and_then(|()| url.set_password(None)).ok()?;
    let host = target.host()?;
    if matches!(host, Host::Domain(_)) || [own, home].iter().any(|known| known.host() == target.host()) {
        url.set_host(own.host_str()).ok()?;
        if (target.scheme(), target.port()) == (home.scheme(), home.port()) {
            // An application behind a proxy names the proxy's port.
            url.set_port(own.port()).ok()?;
        }
        return Some(url);
    }
    let is_loopback =
        matches!(host, Host::Ipv4(ip) if ip.is_loopback()) || matches!(host, Host::Ipv6(ip) if ip.is_loopback());
    is_loopback.then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::tests::configured;

    const CHECK: &str = "http = 'https://127.0.0.1:8443/a/b', follow_redirects = true, method = 'POST', client_cert = '/c', \
                         headers = { Host = 'www.example.org', X-Key = 'k' }, auth = { scheme = 'bearer', secret = 'key' }";

    fn follow(status: u16, location: &str) -> Result<HttpCheck, String> {
        let first = configured(CHECK, "key = { env = 'KEY' }");
        Redirect { status, location: location.into() }.follow(&first, &first).map(|hop| hop.check)
    }

    #[test]
    fn redirects_stay_on_this_server_and_only_its_origin_gets_credentials() {
        for (location, url, other_host) in [
            ("c?d#e", "https://127.0.0.1:8443/a/c?d", None),
            ("https://me:pw@WWW.example.org:443/", "https://127.0.0.1:8443/", None),
            ("https://www.example.org:8443/", "https://127.0.0.1:8443/", None),
            ("http://www.example.org/", "http://127.0.0.1/", Some("www.example.org")),
            ("http://www.example.org:8443/", "http://127.0.0.1:8443/", Some("www.example.org:8443")),
            ("https://www.example.org:9/", "https://127.0.0.1:9/", Some("www.example.org:9")),
            ("//shop.example.org/", "https://127.0.0.1:8443/", Some("shop.example.org")),
            ("https://[::1]:8443/", "https://[::1]:8443/", Some("[::1]:8443")),
        ] {
            let next = follow(307, location).unwrap();
            assert_eq!((next.url.as_str(), next.tls.is_some()), (url, url.starts_with("https")), "{location}");
            let has_credentials = (!next.options.auth.is_empty(), next.options.client_cert.is_some());
            assert_eq!(has_credentials, (other_host.is_none(), other_host.is_none()), "{location}");
            match other_host {
                Some(host) => assert_eq!(next.headers, [("host".to_owned(), host.to_owned())], "{location}"),
                None => assert_eq!(next.headers.len(), 2, "{location}"),
            }
        }
    }

    #[test]
    fn other_machines_and_schemes_are_refused() {
        let reason = follow(302, "http://192.0.2.1/a?token=b").unwrap_err();
        assert_eq!(reason, "redirected to http://192.0.2.1, but a check never leaves its server");
        for location in ["ftp://www.example.org/", "http://[", "file:///a"] {
            assert_eq!(follow(302, location).unwrap_err(), "redirected to something other than an HTTP URL");
        }
    }

    #[test]
    fn only_307_and_308_repeat_a_post() {
        let methods = [301, 302, 303, 307, 308].map(|status| follow(status, "/").unwrap().method.as_str());
        assert_eq!(methods, ["GET", "GET", "GET", "POST", "POST"]);
    }
}
