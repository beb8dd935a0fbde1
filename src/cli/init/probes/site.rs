//! Finds out how this server serves a site: at which of its addresses, and over HTTP or HTTPS.
//!
//! The site's name is never resolved, because DNS may lead to another server. Each request goes to an address of this
//! machine, with the name as its `Host`. The site may be down, so an error page still counts as a sign of it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use picored_core::config::Trust;
use picored_core::config::site_names::SiteNames;
use picored_core::types::failure::{CertificateFault, FailureKind};
use url::{Position, Url};

use super::trial;
use crate::checks::browse::title_text;
use crate::checks::look::{Request, Response};
use crate::cli::init::files::site_check::{FORWARDED, SiteCheck};

/// The addresses that mean "this server" in a config that is copied to others.
pub(crate) const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// How sure it is that an address has the site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    None,
    /// The port accepts a connection.
    Listens,
    /// A request gets a page, a redirect, a refusal, or the error of a proxy whose application is down.
    Responds,
    /// The server has a certificate for the name, from any issuer, but lacks the page or wants a client certificate.
    Named,
    /// The server has such a certificate, and responds.
    Certified,
}

impl SiteCheck {
    /// The first request, which accepts any certificate.
    fn request(&self) -> Request<'_> {
        Request { header: self.is_forwarded.then_some(FORWARDED), ..Request::new(&self.url, Some(self.address)) }
    }

    /// What the check gets, after the redirects that it follows.
    pub(crate) fn response(&self) -> Option<Response> {
        trial::send(&Request { follows: &|_| self.follows_redirects, ..self.request() }).ok()
    }

    /// Whether the check gets one page for any name over HTTP, while HTTPS has another.
    pub(crate) fn may_miss_https_site(&self) -> bool {
        let mut secure = self.url.clone();
        if secure.scheme() != "http" || secure.port().is_some() {
            return false;
        }
        secure.set_scheme("https").expect("an HTTP URL can have this scheme");

        let Some(other @ (200, _)) = page(&secure, self.address, &secure) else { return false };
        let own = page(&self.url, self.address, &self.url);
        own != Some(other) && own == page(&self.url, self.address, &unknown_site())
    }

    /// Whether the home page of `name` differs from that of the checked site. Titles are compared, because the rest of a
    /// page may change with each request.
    pub(crate) fn shows_another_page(&self, name: &str) -> bool {
        let Some(own) = self.url.host_str().and_then(|host| self.home_page(host)) else { return false };
        self.home_page(name).is_some_and(|other| other != own)
    }

    /// The status and the title that a visitor of `name` gets on this server in the end.
    fn home_page(&self, name: &str) -> Option<(u16, String)> {
        let mut url = self.url.join("/").ok()?;
        url.set_host(Some(name)).ok()?;

        let last = Self { url, follows_redirects: true, ..self.clone() }.response()?;
        Some((last.status, title_text(&last.body)))
    }

    /// Sets `skips_verification` if nothing else is known to be wrong with the certificate.
    fn with_trust(mut self) -> Self {
        if self.url.scheme() == "https" {
            let verified = trial::send(&Request { trust: Trust::Platform, ..self.request() });
            // The dates are verified before the issuer, and the name after it.
            let kind = verified.err().map(|failure| failure.kind);
            let is_unknown =
                matches!(kind, Some(FailureKind::Certificate { fault: CertificateFault::UnknownIssuer, .. }));
            self.skips_verification = is_unknown && trial::has_certificate(&self.url, self.address);
        }
        self
    }

    fn listens(&self) -> bool {
        self.url.port_or_known_default().is_some_and(|port| trial::listens(self.address, port))
    }

    fn evidence(&self) -> Evidence {
        if !self.listens() {
            return Evidence::None;
        }

        let status = trial::send(&self.request()).map(|response| response.status);
        match (trial::has_certificate(&self.url, self.address), status) {
            (true, Ok(200..=399 | 401 | 403 | 429 | 500..=599)) => Evidence::Certified,
            (false, Ok(200..=399 | 401 | 403 | 429 | 500..=599)) => Evidence::Responds,
            // With 421, the server denies having the site.
            (false, _) | (true, Ok(421)) => Evidence::Listens,
            (true, _) => Evidence::Named,
        }
    }
}

/// A site to look for.
pub(crate) struct Site {
    url: Url,
    /// Whether the scheme of `url` is a guess, so that HTTPS is tried too.
    is_guess: bool,
    /// All of its names, which may be wildcards.
    names: Vec<String>,
}

impl Site {
    /// The site at `url`, which also has the names of these DNS records.
    pub(crate) fn at(url: Url, records: &[String]) -> Self {
        let names = records.iter().cloned().chain(url.host_str().map(str::to_owned)).collect();
        Self { url, is_guess: false, names }
    }

    /// The front page of the first record that is no wildcard. Without a record, that of the web server's default site.
    pub(crate) fn named(records: &[String]) -> Self {
        let name = records.iter().find(|name| !name.starts_with('*')).or(records.first());
        let url = name.and_then(|name| Url::parse(&format!("http://{}/", name.replace('*', "www"))).ok());
        let url = url.unwrap_or_else(|| Url::parse("http://localhost/").expect("the URL is valid"));
        Self { is_guess: true, ..Self::at(url, records) }
    }

    /// The check to write without asking the server. It follows a redirect to HTTPS, if there is one later.
    pub(crate) fn untried(&self) -> SiteCheck {
        SiteCheck {
            url: self.url.clone(),
            address: LOOPBACK[0],
            follows_redirects: true,
            skips_verification: false,
            is_forwarded: false,
        }
    }

    /// The check that sees what visitors get at the `published` addresses, which must be this machine's. It uses loopback
    /// if the site is there too, so that it is right on every server.
    pub(crate) fn check(&self, published: &[IpAddr]) -> SiteCheck {
        let all = [published, &LOOPBACK].concat();
        // The other family often has only the default site, whose page must not beat the site's own error.
        let (usual, other): (Vec<IpAddr>, Vec<IpAddr>) = all.iter().partition(|it| it.is_ipv4() == all[0].is_ipv4());
        let mut found = self.find(&usual);
        if found.is_empty() {
            found = self.find(&other);
        }

        let best = found.iter().find(|check| LOOPBACK.contains(&check.address)).or(found.first());
        best.map_or_else(|| self.untried(), |check| self.as_visited(check.clone()).with_trust())
    }

    /// Those of this machine's `addresses` at which the site answers.
    pub(crate) fn served_at(&self, addresses: &[IpAddr]) -> Vec<IpAddr> {
        // A redirect to HTTPS is not enough if nothing listens there.
        let visited = self.find(addresses).into_iter().map(|check| self.as_visited(check));
        visited.filter(SiteCheck::listens).map(|check| check.address).collect()
    }

    /// A check for each of the addresses with the best evidence, unless it shows another site than the first of them.
    fn find(&self, addresses: &[IpAddr]) -> Vec<SiteCheck> {
        let mut found: Vec<_> = addresses.iter().map(|address| self.ask(*address)).collect();
        let levels = found.iter().map(|(evidence, _)| *evidence);
        // Sites may share a certificate, so a better answer at a later address may be another site's.
        let named = levels.clone().find(|evidence| *evidence >= Evidence::Named);
        let best = named.or(levels.max()).filter(|best| *best > Evidence::None);
        found.retain(|(evidence, _)| Some(*evidence) == best);
        let Some(first) = found.first().map(|(_, check)| check.address) else { return Vec::new() };
        let is_other_site = |address: IpAddr| {
            best == Some(Evidence::Responds) && address != first && self.is_default_site(address, first)
        };
        found.into_iter().map(|(_, check)| check).filter(|check| !is_other_site(check.address)).collect()
    }

    fn ask(&self, address: IpAddr) -> (Evidence, SiteCheck) {
        let given = SiteCheck { address, ..self.untried() };
        let mut secure = given.clone();
        let evidence = given.evidence();
        if self.is_guess && secure.url.set_scheme("https").is_ok() {
            let over_https = secure.evidence();
            if over_https > evidence {
                return (over_https, secure);
            }
        }
        (evidence, given)
    }

    /// Whether `address` has one stable page for any name, while the site at `reference` has another. Only plain HTTP is
    /// compared: over HTTPS, the certificate tells sites apart.
    fn is_default_site(&self, address: IpAddr, reference: IpAddr) -> bool {
        if self.url.scheme() != "http" {
            return false;
        }
        let Some(named) = page(&self.url, address, &self.url) else { return false };
        page(&self.url, reference, &self.url).is_some_and(|site| site != named)
            && page(&self.url, address, &unknown_site()) == Some(named)
    }

    /// Whether a request for `url`, which has this machine's `address`, gets a stable page that the site's name does not.
    pub(crate) fn is_missed_by(&self, url: &Url, address: IpAddr) -> bool {
        let Some(unnamed) = page(url, address, url) else { return false };
        page(url, address, &self.url).is_some_and(|site| site != unnamed) && page(url, address, url) == Some(unnamed)
    }

    /// Follows the site's redirects. If they end at a closed port, tries the request of a CDN with "Flexible SSL".
    fn as_visited(&self, start: SiteCheck) -> SiteCheck {
        let direct = self.after_redirects(start.clone());
        if direct.url.scheme() != "https" || direct.listens() {
            return direct;
        }

        let mut forwarded = SiteCheck { is_forwarded: true, ..start };
        forwarded.url.set_host(direct.url.host_str()).expect("it is the host of another URL");
        let forwarded = self.after_redirects(forwarded);
        if forwarded.listens() { forwarded } else { direct }
    }

    /// Moves the check to the scheme, name and port at which the site's redirects end. It keeps its path, since the
    /// target of a redirect may change with each release.
    fn after_redirects(&self, start: SiteCheck) -> SiteCheck {
        let request = Request { follows: &|host| covers(&self.names, host), ..start.request() };
        let (end, follows_redirects) = match trial::send(&request) {
            Ok(Response { redirect: Some(target), is_dead_end: true, .. }) => (target, true),
            Ok(Response { url, redirect, .. }) => (url, redirect.is_none()),
            Err(_) => (start.url.clone(), true),
        };

        let url = end.origin().ascii_serialization() + &start.url[Position::BeforePath..Position::AfterQuery];
        SiteCheck { url: url.parse().expect("its parts come from URLs"), follows_redirects, ..start }
    }
}

/// Whether `host` is one of `names`, with or without `www.`, or matches a wildcard among them.
pub(crate) fn covers(names: &[String], host: &str) -> bool {
    SiteNames::from_iter(names).contains(host)
}

/// A site that no web server has.
fn unknown_site() -> Url {
    Url::parse("http://unknown.invalid/").expect("the URL is valid")
}

/// The status and the body that `address` sends for `url`, under the name of `site`.
fn page(url: &Url, address: IpAddr, site: &Url) -> Option<(u16, Vec<u8>)> {
    let mut url = url.clone();
    url.set_host(site.host_str()).ok()?;
    let response = trial::send(&Request::new(&url, Some(address))).ok()?;
    Some((response.status, response.body))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn the_first_name_that_is_no_wildcard_is_checked() {
        for (records, host) in [("*.example.org example.org", "example.org"), ("*.example.org", "www.example.org")] {
            let expected = format!("http = \"http://127.0.0.1/\", headers = {{ Host = \"{host}\" }}");
            assert_eq!(Site::named(&names(records)).untried().keys(), expected);
        }
    }
}
