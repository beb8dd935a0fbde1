//! The visits of a drill: how a site is reached, what it usually answers, and whether an address still answers so.
//!
//! - To get past caches, the drill requests `/` with a random query. It also requests a random path.
//! - It follows redirects among the published names, with or without `www`.
//! - Each server must give the same status, final path and title, apart from numbers and server names.
//! - If `/` is the web server's welcome page, it says nothing about your application. The drill then also visits the
//!   page that your check requests. If the check requests only the welcome page too, the drill refuses to run.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use picored_core::config::{App, Check, CheckProtocol, Trust};
use picored_core::types::text::shorten;
use picored_core::types::visit::Reply;
use tokio::time::sleep;
use url::Url;

use super::plan::{Plan, Site};
use super::report::Abort;
use crate::checks::Prober;
use crate::checks::browse::{Page, PageRequest};
use crate::sys::random;

/// The pause between two rounds of visits while this server is out.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before a visit is repeated. It is long enough for a limit of one request a second.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(1100);
/// The maximum length of a title or a path in a message, in bytes.
const MAX_QUOTE: usize = 60;

/// One way in which visitors reach a site.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Entrance {
    /// A home page.
    Home(Url),
    /// A random path below that URL, for caches that ignore the query. A dead application turns its 404 into a 5xx.
    Missing(Url),
    /// A connection to this port.
    Port(u16),
}

impl Entrance {
    pub(super) fn port(&self) -> u16 {
        match self {
            Self::Home(url) | Self::Missing(url) => url.port_or_known_default().unwrap_or_default(),
            Self::Port(port) => *port,
        }
    }
}

/// The result of a visit.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Seen {
    Page(Page),
    Connection,
    Nothing(Reply),
}

impl Seen {
    pub(super) const fn status(&self) -> Option<u16> {
        if let Self::Page(page) = self { Some(page.status) } else { None }
    }

    /// The name of another site, if the visit has ended with a redirect to it.
    pub(super) fn other_site(&self) -> Option<&str> {
        let Self::Page(page) = self else { return None };
        (!page.place.starts_with('/')).then_some(page.place.as_str())
    }

    /// Whether a healthy site can answer so.
    pub(super) const fn is_alive(&self) -> bool {
        matches!(self, Self::Connection | Self::Page(Page { status: ..500, .. }))
    }
}

impl std::fmt::Display for Seen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Page { status, place, title } = match self {
            Self::Page(page) => page,
            Self::Connection => return f.write_str("a connection"),
            Self::Nothing(reply) => return write!(f, "no answer ({reply})"),
        };
        if self.other_site().is_some() {
            return write!(f, "a redirect to {}", shorten(place, MAX_QUOTE));
        }

        write!(f, "status {status}")?;
        if place != "/" {
            write!(f, " at {}", shorten(place, MAX_QUOTE))?;
        }
        if *status < 300 && !title.is_empty() {
            write!(f, " with the title \"{}\"", shorten(title, MAX_QUOTE))?;
        }
        Ok(())
    }
}

/// What a healthy site answers.
#[derive(Clone, Debug)]
pub(super) struct Usual {
    /// Two visits of one address. A part in which they differ is not compared.
    pub(super) samples: [Seen; 2],
    /// The names of the servers, which a page may show.
    pub(super) servers: Arc<[String]>,
}

impl Usual {
    pub(super) fn matches(&self, seen: &Seen) -> bool {
        let ([Seen::Page(first), Seen::Page(second)], Seen::Page(page)) = (&self.samples, seen) else {
            return *seen == self.samples[0];
        };

        // Error pages come from the web server, which may be another one on each machine.
        let has_title = page.status >= 300 || self.agrees([&first.title, &second.title], &page.title);
        page.status == first.status && has_title && self.agrees([&first.place, &second.place], &page.place)
    }

    fn agrees(&self, [first, second]: [&str; 2], text: &str) -> bool {
        let usual = self.common_part(first);
        usual != self.common_part(second) || usual == self.common_part(text)
    }

    /// `text` without the names of servers and without numbers.
    fn common_part(&self, text: &str) -> String {
        let mut text = text.to_lowercase();
        for server in &*self.servers {
            text = text.replace(server, "");
        }
        text.replace(|it: char| !it.is_alphabetic(), "")
    }
}

/// One visit.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) entrance: Entrance,
    pub(super) address: IpAddr,
    /// The names to which redirects are followed. `sources` resolves each of them.
    pub(super) hosts: Arc<[String]>,
    pub(super) trust: Trust,
    /// Whether to add a random query. Some sites refuse unknown parameters.
    pub(super) has_query: bool,
}

impl Request {
    /// Whether it needs a certificate that the system's roots accept.
    pub(super) fn verifies_certificate(&self) -> bool {
        matches!(&self.entrance, Entrance::Home(url) if url.scheme() == "https") && self.trust == Trust::Platform
    }
}

impl std::fmt::Display for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.entrance {
            Entrance::Home(url) | Entrance::Missing(url) => write!(f, "{url} at {}", self.address),
            Entrance::Port(port) => write!(f, "port {port} at {}", self.address),
        }
    }
}

/// A visit, and the answer that it should get.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) request: Request,
    pub(super) usual: Usual,
}

impl Target {
    pub(super) fn at(&self, address: IpAddr) -> Self {
        Self { request: Request { address, ..self.request.clone() }, usual: self.usual.clone() }
    }

    pub(super) fn accepts(&self, seen: &Seen) -> bool {
        match self.request.entrance {
            // An apology page with status 200 must not pass for a 404.
            Entrance::Missing(_) => seen.status() == self.usual.samples[0].status() || seen.status() == Some(404),
            _ => self.usual.matches(seen),
        }
    }
}

pub(super) struct Visitor(Prober);

impl Visitor {
    pub(super) fn new() -> Self {
        Self(Prober::new(&[], Arc::default()).expect("only a check can be wrong"))
    }

    pub(super) async fn visit(&self, app: &App, request: &Request) -> Seen {
        let token = format!("picored-drill-{}", u64::from_ne_bytes(random::bytes()));
        let url = match &request.entrance {
            Entrance::Home(url) => url.clone(),
            Entrance::Missing(url) => url.join(&token).expect("the token is a valid path"),
            Entrance::Port(port) => {
                let connected = self.0.connect_at(app, request.address, *port).await;
                return connected.map_or_else(Seen::Nothing, |()| Seen::Connection);
            }
        };

        let query = format!("{token}=1");
        let cache_buster = request.has_query.then_some(query.as_str());
        let page = PageRequest { url: &url, names: &request.hosts, trust: &request.trust, cache_buster };
        self.0.browse(app, &page, request.address).await.map_or_else(Seen::Nothing, Seen::Page)
    }

    /// Like [`Self::visit`], but waits for a rate limit. nginx reports one with status 503.
    pub(super) async fn visit_patiently(&self, app: &App, request: &Request) -> Seen {
        for pause in [RETRY_PAUSE, 2 * RETRY_PAUSE] {
            let seen = self.visit(app, request).await;
            if !matches!(seen.status(), Some(429 | 503)) {
                return seen;
            }
            sleep(pause).await;
        }
        self.visit(app, request).await
    }

    /// Keeps visiting the site where its visitors go. Returns when a visit has failed twice in a row.
    pub(super) async fn watch(&self, plan: &Plan) -> Abort {
        loop {
            sleep(WATCH_INTERVAL).await;
            if let Err(abort) = self.visit_others(plan, false).await {
                return abort;
            }
        }
    }

    /// One round of [`Self::watch`]. Only a thorough one asks for missing pages, since many 404s can get a client banned.
    pub(super) async fn visit_others(&self, plan: &Plan, is_thorough: bool) -> Result<(), Abort> {
        for site in &plan.sites {
            for target in &site.watched {
                if !is_thorough && matches!(target.request.entrance, Entrance::Missing(_)) {
                    continue;
                }
                if let Some(seen) = self.confirmed_failure(&site.app, target).await {
                    let text = format!("{} has stopped working: visitors get {seen}", target.request);
                    let remedy = "That address may depend on this server, or cannot carry the load without it.";
                    return Err(Abort::failed(text, remedy));
                }
            }
        }
        Ok(())
    }

    /// What a visitor gets from this server, unless that is the usual answer.
    pub(super) async fn own_failure(&self, site: &Site) -> Option<Seen> {
        for target in &site.own_targets {
            let seen = self.visit_patiently(&site.app, &target.request).await;
            if !target.accepts(&seen) {
                return Some(seen);
            }
        }
        None
    }

    async fn confirmed_failure(&self, app: &App, target: &Target) -> Option<Seen> {
        if target.accepts(&self.visit(app, &target.request).await) {
            return None;
        }

        sleep(RETRY_PAUSE).await;
        let seen = self.visit(app, &target.request).await;
        (!target.accepts(&seen) && seen.status() != Some(429)).then_some(seen)
    }
}

/// Where visitors may reach `app` under the name `host`. The first group that answers is taken for the site.
pub(super) fn entrances(app: &App, host: &str) -> Vec<Vec<Entrance>> {
    let pages = |origins: &[(&str, u16)]| {
        let urls = origins.iter().filter_map(|(scheme, port)| Url::parse(&format!("{scheme}://{host}:{port}/")).ok());
        Vec::from_iter(urls.map(Entrance::Home))
    };
    let is_http = matches!(&app.check, Check::Http(it) if !matches!(it.options.protocol, CheckProtocol::Grpc { .. }));
    let port = app.endpoint_port();

    let mut usual = pages(&[("http", 80), ("https", 443)]);
    usual.sort_by_key(|it| it.port() != port);
    let (secure, plain) = (pages(&[("https", port)]), pages(&[("http", port)]));
    let connection = vec![Entrance::Port(port)];
    match (port, app.port.is_some(), is_http) {
        (0, ..) => vec![usual],
        (80 | 443, ..) => vec![usual, connection],
        (_, true, true) => vec![secure, plain, connection],
        (_, true, false) => vec![connection],
        // The check's port may be that of an application behind a web server.
        (_, false, true) => vec![usual, secure, plain],
        (_, false, false) => vec![connection, usual],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(status: u16, place: &str, title: &str) -> Seen {
        Seen::Page(Page { status, place: place.into(), title: title.into() })
    }

    #[test]
    fn pages_may_differ_in_numbers_and_in_the_name_of_their_server() {
        let shop = page(200, "/", "Shop 1.2 on Anna");
        let usual = Usual { samples: [shop.clone(), shop], servers: ["anna".into(), "bert".into()].into() };

        assert!(usual.matches(&page(200, "/", "Shop 1.3 on bert")));
        assert!(!usual.matches(&page(200, "/", "Welcome to nginx!")));
        assert!(!usual.matches(&page(200, "/install", "Shop 1.2 on bert")));
        assert!(!usual.matches(&page(502, "/", "Shop 1.2 on bert")));
        assert!(!usual.matches(&Seen::Nothing(Reply::NoRoute)));
    }

    #[test]
    fn parts_that_change_by_themselves_are_not_compared() {
        let usual = Usual { samples: [page(200, "/a", "A"), page(200, "/b", "B")], servers: [].into() };

        assert!(usual.matches(&page(200, "/c", "C")));
        assert!(!usual.matches(&page(404, "/c", "C")));
    }
}
