//! Compares the page that a check gets with the pages that the published names get from the same server.
//!
//! One site can answer two names differently: it may repeat the name, redirect to its main name or to HTTPS, or put a
//! token into each page. So names are left out of the comparison, redirects within the site are followed, and a page
//! with a title counts by its title. Called for a test visit.
//!
//! Two pages are equal if they have the same status and the same title. Pages without a title are compared by their
//! first 8 KiB. The node warns only after it has found the same difference three times in a row.

use std::hash::{DefaultHasher, Hash, Hasher};

use picored_core::config::site_names::SiteNames;
use picored_core::config::{App, CheckMethod, CheckTls, HttpCheck, HttpOptions, Trust};
use picored_core::types::visit::{Finding, OtherPage};
use url::{Position, Url};

use super::Prober;
use super::browse::title_text;
use super::http::{Answer, Reading};
use super::walk::{End, Route, Walk};
use super::welcome::is_welcome_page;

/// How much of a body is read. Half of that is compared, so that the length of a repeated name does not move the end.
pub(super) const READ_BYTES: usize = 16 * 1024;
/// The `Host` of a request for the server's default site.
const NO_NAME: &str = "127.0.0.1";

/// What a page has between `<title` and `</title`, which may be in capitals.
pub(super) fn title(page: &str) -> Option<&str> {
    let lower = page.to_ascii_lowercase();
    let start = lower.find("<title")? + "<title".len();
    let length = lower[start..].find("</title")?;
    Some(&page[start..start + length])
}

/// The responses to a request and its redirects.
struct Pages {
    /// The digest of each, in order.
    digests: Vec<u64>,
    /// The last one's digest, status and request.
    digest: u64,
    status: u16,
    check: HttpCheck,
}

/// The requests of one comparison.
struct Comparison<'a> {
    prober: &'a Prober,
    app: &'a App,
    check: &'a HttpCheck,
    /// The hosts that a page may repeat, the longest first.
    hosts: Vec<String>,
}

impl Prober {
    /// `None` if a page is missing or varies.
    pub(super) async fn compare(&self, app: &App, check: &HttpCheck, names: &[String]) -> Option<Finding> {
        let visible = check.visible_url();
        let own_host = &visible[Position::BeforeHost..Position::AfterPort];
        let mut hosts = [names, &[visible.host_str()?.to_owned(), NO_NAME.to_owned()]].concat();
        hosts.extend(hosts.clone().iter().map(|host| format!("{host}:{}", app.check.port())));
        hosts.sort_by_key(|host| std::cmp::Reverse(host.len()));
        let it = Comparison { prober: self, app, check, hosts };

        let follows = check.options.redirects.is_some() || check.options.follows_within_site;
        let own = async || Some(it.pages(own_host, follows).await?.digest);
        let seen = own().await?;
        // A published name without a site of its own is only the target of a CNAME, and the check names the real site.
        let default = match visible.domain() {
            Some(_) => it.pages(NO_NAME, false).await.map(|pages| pages.digest),
            None => None,
        };
        let (mut other, mut is_complete) = (None, true);
        for name in names {
            let host = check.url.port().map_or_else(|| name.clone(), |port| format!("{name}:{port}"));
            match it.pages(&host, true).await {
                Some(pages) if pages.digests.contains(&seen) => return Some(Finding::Right),
                Some(pages) if pages.digests.first() == default.as_ref() => {}
                Some(pages) => other = other.or(Some((name, host, pages))),
                None => is_complete = false,
            }
        }
        let Some((name, host, page)) = other else { return is_complete.then_some(Finding::Right) };
        // In this order, backends that take turns do not look like two stable sites.
        if it.pages(&host, true).await?.digest != page.digest || own().await? != seen {
            return None;
        }
        let host = page.check.visible_url()[Position::BeforeHost..Position::AfterPort].to_owned();
        let mut url = page.check.url;
        url.set_query(None);
        if page.status == 404 {
            url.set_path("/");
        }
        Some(Finding::OtherPage(OtherPage { name: name.clone(), digests: [seen, page.digest], url, host }))
    }
}

impl Comparison<'_> {
    /// The response to the check's request with `host`, and if it `follows` them, to each redirect within the site.
    async fn pages(&self, host: &str, follows: bool) -> Option<Pages> {
        let names = SiteNames::from_iter(&self.hosts);
        let within_site = |_: &Url, to: Url| (follows && names.contains(to.host_str()?)).then_some(to);
        let reading = Reading::Keep { bytes: if self.check.stream { 0 } else { READ_BYTES }, wait: None };
        let route = Route { choose: &within_site, header: None, reading };

        let first = self.request(host);
        let answer = self.prober.fetch(self.app, &first, reading).await.ok()?;
        let Walk { request, answer, earlier, end } = self.prober.walk(self.app, &route, first, answer).await;
        if matches!(end, End::Failed(_)) {
            return None;
        }

        let digests = Vec::from_iter(earlier.iter().chain([&answer]).map(|it| digest(it, &self.hosts)));
        Some(Pages { digest: *digests.last()?, digests, status: answer.status, check: request })
    }

    /// The check with another `Host`. Its other headers and its credentials are meant for its own site alone.
    fn request(&self, host: &str) -> HttpCheck {
        let HttpOptions { protocol, proxy_protocol, .. } = (*self.check.options).clone();
        let options = HttpOptions { protocol, proxy_protocol, redirects: Some(Trust::Anyone), ..Default::default() };
        let mut check = HttpCheck {
            method: CheckMethod::Get,
            headers: vec![("host".into(), host.into())],
            expect_status: Vec::new(),
            options: Box::new(options),
            ..self.check.clone()
        };
        let name = check.visible_url().host().filter(|_| check.tls.is_some()).map(|host| host.to_owned());
        check.tls = name.map(|server_name| CheckTls { server_name, trust: Trust::Anyone });
        check
    }
}

/// The digest by which a site's page is recognised later. `None` for a page that a stranger's server may have too.
pub(super) fn distinctive_digest(answer: &Answer) -> Option<u64> {
    let page = String::from_utf8_lossy(&answer.body);
    let heading = title_text(&answer.body);
    let is_blank = if title(&page).is_some() { heading.is_empty() } else { page.trim().is_empty() };
    if is_blank || is_welcome_page(&heading) {
        return None;
    }

    Some(digest(answer, &[]))
}

/// Equal pages have the same digest, whichever of `hosts` they repeat.
fn digest(answer: &Answer, hosts: &[String]) -> u64 {
    let text = match &answer.redirect {
        Some(redirect) => redirect.location.split('?').next().unwrap_or_default().to_ascii_lowercase(),
        None => String::from_utf8_lossy(&answer.body).to_ascii_lowercase(),
    };
    let text = hosts.iter().fold(text, |text, host| text.replace(host, ""));
    let text = text.replace("www.", "").replace("https:", "http:");
    let text = &text[..text.floor_char_boundary(READ_BYTES / 2)];
    let mut hasher = DefaultHasher::new();
    (answer.status, title(text).unwrap_or(text)).hash(&mut hasher);
    hasher.finish()
}
