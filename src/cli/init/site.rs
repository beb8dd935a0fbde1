//! Finds out how this server serves a site: at which of its addresses, and over HTTP or HTTPS.
//!
//! The site's name is never resolved, because DNS may lead to another server. Each request goes to an address of this
//! machine, with the name as its `Host`. The site may be down, so an error page still counts as a sign of it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use url::{Position, Url};

use super::text::quoted;
use super::trial;

/// The addresses that mean "this server" in a config that is copied to others.
pub(super) const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
/// As many as a check follows.
const MAX_REDIRECTS: usize = 5;
/// How much of two pages is compared.
const MAX_PAGE_BYTES: u64 = 64 * 1024;
const TIMEOUT: Duration = Duration::from_secs(2);
/// A name that no web server has a site for.
const UNKNOWN_NAME: &str = "unknown.invalid";

/// A check of the site's URL at an address of this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SiteCheck {
    /// The URL as visitors see it.
    pub(super) url: Url,
    /// Where the check connects.
    pub(super) address: IpAddr,
    /// A proxy redirects even if its application is dead, so this is off only if the redirects lead away from the site.
    follows_redirects: bool,
}

/// How sure it is that an address has the site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    None,
    /// The port accepts a connection.
    Listens,
    /// A request gets a page, a redirect, or the error of a proxy whose application is down.
    Responds,
    /// The server has a valid certificate for the name, and does not deny having the site.
    Certified,
}

impl SiteCheck {
    /// The keys of `check` in the config.
    pub(super) fn keys(&self) -> String {
        let mut local = self.url.clone();
        local.set_ip_host(self.address).expect("an HTTP URL has a host");
        let follow = if self.follows_redirects { ", follow_redirects = true" } else { "" };
        format!("http = {}, headers = {{ Host = {} }}{follow}", quoted(local.as_str()), quoted(authority(&self.url)))
    }

    /// The keys for only the first request, with any certificate unless it `verifies`.
    fn first_request(&self, verifies: bool) -> String {
        let skip = if self.url.scheme() == "https" && !verifies { ", tls_skip_verify = true" } else { "" };
        format!("{}, stream = true{skip}", Self { follows_redirects: false, ..self.clone() }.keys())
    }

    fn listens(&self) -> bool {
        self.url.port_or_known_default().is_some_and(|port| listens(self.address, port))
    }

    fn evidence(&self) -> Evidence {
        let responds = |statuses: &str, verifies: bool| {
            trial::passes(&format!("{}, expect_status = \"{statuses}\"", self.first_request(verifies)))
        };
        if !self.listens() {
            Evidence::None
        } else if self.url.scheme() == "https" && responds("200-403,405-420,422-599", true) {
            Evidence::Certified
        } else if responds("200-399,500-599", false) {
            Evidence::Responds
        } else {
            Evidence::Listens
        }
    }
}

/// A site to look for.
pub(super) struct Site {
    url: Url,
    /// Whether the scheme of `url` is a guess, so that HTTPS is tried too.
    is_guess: bool,
    /// All of its names, which may be wildcards.
    names: Vec<String>,
}

impl Site {
    /// The site at `url`, which also has the names of these DNS records.
    pub(super) fn at(url: Url, records: &[String]) -> Self {
        let names = records.iter().cloned().chain(url.host_str().map(str::to_owned)).collect();
        Self { url, is_guess: false, names }
    }

    /// The front page of the first record that is no wildcard. Without a record, that of the web server's default site.
    pub(super) fn named(records: &[String]) -> Self {
        let name = records.iter().find(|name| !name.starts_with('*')).or(records.first());
        let url = name.and_then(|name| Url::parse(&format!("http://{}/", name.replace('*', "www"))).ok());
        let url = url.unwrap_or_else(|| Url::parse("http://localhost/").expect("the URL is valid"));
        Self { is_guess: true, ..Self::at(url, records) }
    }

    /// The check to write without asking the server. It follows a redirect to HTTPS, if there is one later.
    pub(super) fn untried(&self) -> SiteCheck {
        SiteCheck { url: self.url.clone(), address: LOOPBACK[0], follows_redirects: true }
    }

    /// The check that sees what visitors get at the `published` addresses, which must be this machine's. It uses loopback
    /// if the site is there too, so that it is right on every server.
    pub(super) fn check(&self, published: &[IpAddr]) -> SiteCheck {
        let found = self.find(&[published, &LOOPBACK].concat());
        let best = found.iter().find(|check| LOOPBACK.contains(&check.address)).or(found.first());
        best.cloned().unwrap_or_else(|| self.untried())
    }

    /// Those of this machine's `addresses` at which the site answers.
    pub(super) fn served_at(&self, addresses: &[IpAddr]) -> Vec<IpAddr> {
        // A redirect to HTTPS is not enough if nothing listens there.
        self.find(addresses).into_iter().filter(SiteCheck::listens).map(|check| check.address).collect()
    }

    /// A check for each of the addresses with the best evidence, unless it shows another site than the first of them.
    fn find(&self, addresses: &[IpAddr]) -> Vec<SiteCheck> {
        let mut found: Vec<_> = addresses.iter().map(|address| self.ask(*address)).collect();
        let best = found.iter().map(|(evidence, _)| *evidence).max().filter(|best| *best > Evidence::None);
        found.retain(|(evidence, _)| Some(*evidence) == best);
        let Some(first) = found.first().map(|(_, check)| check.address) else { return Vec::new() };
        let is_other_site = |address: IpAddr| {
            best == Some(Evidence::Responds) && address != first && self.is_default_site(address, first)
        };
        let found = found.into_iter().map(|(_, check)| check).filter(|check| !is_other_site(check.address));
        found.map(|check| self.after_redirects(check)).collect()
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
        let name = authority(&self.url);
        let Some(named) = page(&self.url, address, name) else { return false };
        page(&self.url, reference, name).is_some_and(|site| site != named)
            && page(&self.url, address, UNKNOWN_NAME) == Some(named)
    }

    /// Whether a request for `url`, which has this machine's `address`, gets a stable page that the site's name does not.
    pub(super) fn is_missed_by(&self, url: &Url, address: IpAddr) -> bool {
        let Some(unnamed) = page(url, address, authority(url)) else { return false };
        page(url, address, authority(&self.url)).is_some_and(|site| site != unnamed)
            && page(url, address, authority(url)) == Some(unnamed)
    }

    /// Moves the check to the scheme, name and port at which the site's redirects end. It keeps its path, since the
    /// target of a redirect may change with each release.
    fn after_redirects(&self, start: SiteCheck) -> SiteCheck {
        let mut last = SiteCheck { follows_redirects: false, ..start.clone() };
        for _ in 0..=MAX_REDIRECTS {
            let Some(location) = trial::redirect(&last.first_request(false)) else {
                last.follows_redirects = true;
                break;
            };
            let is_own = |next: &Url| {
                matches!(next.scheme(), "http" | "https") && next.domain().is_some_and(|it| covers(&self.names, it))
            };
            let Some(next) = last.url.join(&location).ok().filter(is_own) else { break };
            let text = next.origin().ascii_serialization() + &next[Position::BeforePath..Position::AfterQuery];
            let Ok(next) = Url::parse(&text) else { break };
            last.url = next;
        }
        last.url.set_path(start.url.path());
        last.url.set_query(start.url.query());
        last
    }
}

/// Whether `host` is one of `names`, with or without `www.`, or matches a wildcard among them.
pub(super) fn covers(names: &[String], host: &str) -> bool {
    let host = host.trim_end_matches('.');
    names.iter().any(|name| match name.strip_prefix('*') {
        Some(suffix) => host.ends_with(suffix),
        None => name.trim_start_matches("www.") == host.trim_start_matches("www."),
    })
}

/// Whether this port accepts a connection.
pub(super) fn listens(address: IpAddr, port: u16) -> bool {
    TcpStream::connect_timeout(&SocketAddr::new(address, port), TIMEOUT).is_ok()
}

/// The host, with the port if that is not the scheme's.
fn authority(url: &Url) -> &str {
    &url[Position::BeforeHost..Position::AfterPort]
}

/// The status line and the body that `address` sends for `url` with this `host`. `None` for HTTPS, or without an answer.
fn page(url: &Url, address: IpAddr, host: &str) -> Option<(String, String)> {
    let port = url.port_or_known_default().filter(|_| url.scheme() == "http")?;
    // HTTP/1.0 has no chunks, whose sizes could differ for the same page.
    let request = format!("GET {} HTTP/1.0\r\nHost: {host}\r\n\r\n", &url[Position::BeforePath..Position::AfterQuery]);
    let exchange = async {
        let (mut stream, mut response) = (tokio::net::TcpStream::connect((address, port)).await?, Vec::new());
        stream.write_all(request.as_bytes()).await?;
        stream.take(MAX_PAGE_BYTES).read_to_end(&mut response).await.map(|_| response)
    };
    let response = crate::cli::runtime().ok()?.block_on(async { tokio::time::timeout(TIMEOUT, exchange).await });
    let response = String::from_utf8_lossy(&response.ok()?.ok()?).into_owned();
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.lines().next()?.to_owned(), body.to_owned()))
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
            let expected =
                format!("http = \"http://127.0.0.1/\", headers = {{ Host = \"{host}\" }}, follow_redirects = true");
            assert_eq!(Site::named(&names(records)).untried().keys(), expected);
        }
    }

    #[test]
    fn a_site_has_its_records_with_and_without_www() {
        let records = names("www.example.org *.example.net");
        for host in ["www.example.org", "example.org.", "a.b.example.net"] {
            assert!(covers(&records, host), "{host}");
        }
        for host in ["login.example.org", "example.net", "badexample.net", "www.example.org.example.com"] {
            assert!(!covers(&records, host), "{host}");
        }
    }
}
