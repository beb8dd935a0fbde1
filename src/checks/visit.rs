//! Makes the requests of a test visit. The node decides what to ask, and what the answers mean.
//!
//! The requests are made one after another, so that a visit needs the memory of one check. None has the secrets or the
//! headers of the application's check, and no name of a site is resolved to find its server.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use picored_core::boundary::visit::{Question, Site, Visit};
use picored_core::config::site_names::SiteNames;
use picored_core::config::{App, CheckTls, HttpCheck, HttpOptions, Reach, Trust};
use picored_core::permissions::policy::closed_range;
use picored_core::types::visit::{AddressResult, Finding, Grade, Page, Reply};
use tokio::time::timeout;
use url::{Position, Url};

use super::compare::{READ_BYTES, distinctive_digest, title};
use super::fetch::MIN_TIMEOUT;
use super::http::{Answer, Reading};
use super::walk::{End, Route, Walk};
use super::{Prober, witness};
use crate::net::interfaces;

/// How long a test visit waits for a page's text. A home page that streams without end must still count as an answer.
const BODY_WAIT: Duration = Duration::from_secs(1);

/// A response, with its request.
type Response = (HttpCheck, Answer);

impl Prober {
    /// Answers the question of `visit`.
    pub async fn visit(&self, Visit { app, question, .. }: &Visit) -> Finding {
        match question {
            Question::Addresses { site, addresses, stays_local } => {
                let (mut results, mut first_own) = (Vec::new(), None);
                for &address in addresses {
                    let source = source_for(address);
                    let is_local = address.is_loopback() || source == Some(address);
                    if !is_local && (*stays_local || !may_ask(address, source, &app.publish)) {
                        continue;
                    }
                    let (mut reply, response) = match source {
                        Some(_) => self.ask_site(app, site, address, READ_BYTES).await,
                        None => (Reply::NoRoute, None),
                    };
                    let page = match response {
                        Some(response) => self.follow_redirects(app, site, response).await,
                        None => None,
                    };
                    // A web server redirects without its application. A final 4xx may only ask for a login.
                    if let Some(Page { status: status @ 500.., .. }) = page {
                        reply = Reply::Status(status);
                    }
                    if is_local && reply.grade() == Grade::Good && app.publish.contains(&address) {
                        let first = *first_own.get_or_insert(address);
                        if first != address && self.have_other_titles(app, site, [first, address]).await {
                            reply = Reply::Failed(format!("it has another site than {first}, perhaps a default one"));
                        }
                    }
                    results.push(AddressResult { address, is_local, reply, page });
                }
                for alias in &site.aliases {
                    self.compare_alias(app, site, alias, &mut results).await;
                }
                if site.trust == Trust::Anyone {
                    self.compare_certificates(app, site, &Trust::Platform, &mut results).await;
                }
                Finding::Addresses(results)
            }
            Question::SamePage { check, names } => {
                let finding = self.compare(app, check, names).await.unwrap_or(Finding::Unclear);
                self.record_comparison(app, &finding);
                finding
            }
            Question::Redirect(names) => self.find_redirect(app, names).await.unwrap_or(Finding::Unclear),
            Question::Port(address) => Finding::Connection(witness::try_port(*address).await),
            Question::Witness(check, family) => Finding::Connection(witness::try_family(check, *family).await),
            Question::Destination(name) => self.destination(app, name).await,
        }
    }

    /// Resolves `name` as the check of `app` does, and says whether it can lead to another server.
    pub async fn destination(&self, app: &App, name: &str) -> Finding {
        let Ok(Ok(found)) = timeout(MIN_TIMEOUT, self.resolve(&app.name, name, 0, &mut "")).await else {
            return Finding::Unclear;
        };
        let found: Vec<_> = found.iter().map(SocketAddr::ip).collect();
        let is_own = are_own(&found, &app.publish, interfaces::is_local);
        if is_own { Finding::Right } else { Finding::OtherServer }
    }

    /// Asks each address that has answered for `alias`. If some serve that name, the others count as failed.
    async fn compare_alias(&self, app: &App, site: &Site, alias: &str, results: &mut [AddressResult]) {
        let mut site = site.clone();
        site.urls.retain_mut(|url| url.set_host(Some(alias)).is_ok());
        let mut answering = Vec::from_iter(results.iter_mut().filter(|it| it.reply.grade() == Grade::Good));
        if answering.len() < 2 || alias.starts_with('*') {
            return;
        }
        let mut replies = Vec::new();
        for result in &answering {
            replies.push(self.ask_site(app, &site, result.address, 0).await.0);
        }
        let is_served = replies.iter().any(|reply| reply.grade() == Grade::Good);
        for (result, reply) in
            answering.iter_mut().zip(replies).filter(|(_, it)| is_served && it.grade() != Grade::Good)
        {
            result.reply = Reply::LacksName(format!("it does not serve {alias}: {reply}"));
        }
    }

    /// Verifies the certificate at each address that has answered. If `trust` accepts some, the others count as failed.
    /// So a private CA on all servers is no failure.
    pub(super) async fn compare_certificates(
        &self,
        app: &App,
        site: &Site,
        trust: &Trust,
        results: &mut [AddressResult],
    ) {
        let Some(url) = site.urls.iter().find(|url| url.scheme() == "https") else { return };
        let answering = Vec::from_iter(results.iter_mut().filter(|it| it.reply.grade() > Grade::Bad));
        let [first, _, ..] = &answering[..] else { return };
        // The system's roots take memory, so a site without HTTPS must not load them.
        if self.fetch(app, &request_at(url, first.address, &Trust::Anyone), Reading::HEAD).await.is_err() {
            return;
        }

        let mut has_valid = false;
        let mut invalid = Vec::new();
        for result in answering {
            match self.fetch(app, &request_at(url, result.address, trust), Reading::HEAD).await {
                Ok(_) => has_valid = true,
                Err(error) => invalid.extend(error.untrusted().map(|reply| (result, reply))),
            }
        }

        if has_valid {
            for (result, reply) in invalid {
                result.reply = reply;
            }
        }
    }

    /// Whether two addresses of this server give pages with different titles, each of them twice.
    pub(super) async fn have_other_titles(&self, app: &App, site: &Site, addresses: [IpAddr; 2]) -> bool {
        let mut titles = Vec::new();
        for address in [addresses, addresses].concat() {
            let (reply, response) = self.ask_site(app, site, address, READ_BYTES).await;
            let body = response.filter(|_| reply.grade() == Grade::Good).map(|(_, answer)| answer.body);
            let page = String::from_utf8_lossy(&body.unwrap_or_default()).to_lowercase();
            titles.push(title(&page).map(|it| it.replace(&address.to_string(), "")));
            if titles.len() == 2 && titles[0] == titles[1] {
                return false;
            }
        }
        titles[..2] == titles[2..]
    }

    /// Asks for `site` at `address`. Returns the best reply to its URLs, and its response with up to `kept_bytes` of the body.
    async fn ask_site(&self, app: &App, site: &Site, address: IpAddr, kept_bytes: usize) -> (Reply, Option<Response>) {
        let rank =
            |reply: &Reply| (reply.grade(), matches!(reply, Reply::Status(_)), matches!(reply, Reply::Failed(_)));
        let reading = Reading::Keep { bytes: kept_bytes, wait: Some(BODY_WAIT) };
        let upgrade = Route { choose: &to_https, header: None, reading };
        let mut best = None;
        let mut by_port = Vec::new();
        for url in &site.urls {
            let check = request_at(url, address, &site.trust);
            let (reply, response) = match self.fetch(app, &check, reading).await {
                Ok(answer) => {
                    let walk = self.walk(app, &upgrade, check, answer).await;
                    if let End::Failed(failure) = walk.end {
                        return (after_upgrade(failure.into()), None);
                    }
                    let found = (Reply::Status(walk.answer.status), Some((walk.request, walk.answer)));
                    if !walk.earlier.is_empty() {
                        return found;
                    }
                    found
                }
                Err(failure) => (failure.into(), None),
            };
            if reply.grade() == Grade::Good {
                return (reply, response);
            }
            by_port.extend(url.port_or_known_default().map(|port| (port, reply.to_string())));
            best = best.filter(|(best, _)| rank(best) >= rank(&reply)).or(Some((reply, response)));
        }

        let (mut reply, response) = best.unwrap_or((Reply::NoRoute, None));
        // If a firewall drops port 80 of a site without HTTPS, the refusal at port 443 alone would blame the web server.
        if let Reply::Failed(reason) = &mut reply
            && by_port.iter().any(|(_, other)| other != reason)
        {
            *reason = Vec::from_iter(by_port.iter().map(|(port, reason)| format!("port {port}: {reason}"))).join(", ");
        }
        (reply, response)
    }

    /// Follows the redirects among the site's names, with or without `www`. Each request goes to the same address.
    async fn follow_redirects(&self, app: &App, site: &Site, first: Response) -> Option<Page> {
        let hosts = site.urls.iter().filter_map(Url::host_str);
        let names = SiteNames::from_iter(hosts.chain(site.aliases.iter().map(String::as_str)));
        let within_site = |_: &Url, to: Url| names.contains(to.host_str()?).then_some(to);
        let reading = Reading::Keep { bytes: READ_BYTES, wait: Some(BODY_WAIT) };
        let route = Route { choose: &within_site, header: None, reading };
        let Walk { request: HttpCheck { url, .. }, answer, .. } = self.walk(app, &route, first.0, first.1).await;

        // Java's servers append a session to the path.
        let path = url.path().split(';').next()?.to_owned();
        Some(Page {
            port: url.port_or_known_default()?,
            path,
            status: answer.status,
            digest: distinctive_digest(&answer),
        })
    }
}

/// Follows only a redirect from HTTP to HTTPS under the same name.
fn to_https(from: &Url, to: Url) -> Option<Url> {
    (from.scheme() == "http" && to.scheme() == "https" && to.host() == from.host()).then_some(to)
}

fn after_upgrade(reply: Reply) -> Reply {
    match reply {
        Reply::Silent(reason) => Reply::Silent(format!("after the redirect to HTTPS, {reason}")),
        other => Reply::Failed(format!("after the redirect to HTTPS, {other}")),
    }
}

/// Whether all addresses that were `found` for a name lead to this server, which publishes `own`.
fn are_own(found: &[IpAddr], own: &[IpAddr], is_local: impl Fn(IpAddr) -> bool) -> bool {
    let is_public = |address: &IpAddr| Reach::of(*address) == Some(Reach::Public);
    found.iter().all(|address| {
        // An answer from the record has only published addresses, so the others in it belong to other servers.
        let is_from_record = found.iter().any(|it| it.is_ipv4() == address.is_ipv4() && own.contains(it));
        // A private address for a public site comes from a hosts file or a container network.
        let is_inside = !is_public(address) && !own.is_empty() && own.iter().all(is_public);
        address.is_loopback() || own.contains(address) || (!is_from_record && (is_inside || is_local(*address)))
    })
}

/// A GET of `url` that connects to `address`, and reads only the head of the response.
pub(super) fn request_at(url: &Url, address: IpAddr, trust: &Trust) -> HttpCheck {
    let mut check = request_for(url, trust);
    check.url.set_ip_host(address).expect("an HTTP URL has a host");
    check
}

/// The same request, to any address of the URL's host.
pub(super) fn request_for(url: &Url, trust: &Trust) -> HttpCheck {
    let server_name = url.host().filter(|_| url.scheme() == "https");
    HttpCheck {
        headers: vec![("host".into(), url[Position::BeforeHost..Position::AfterPort].into())],
        expect_status: Vec::new(),
        stream: true,
        tls: server_name.map(|name| CheckTls { server_name: name.to_owned(), trust: trust.clone() }),
        options: Box::new(HttpOptions { redirects: Some(trust.clone()), ..HttpOptions::default() }),
        ..HttpCheck::get(url.clone())
    }
}

/// The address from which this machine would send to `target`, if it has a usable one. Nothing is sent.
pub(super) fn source_for(target: IpAddr) -> Option<IpAddr> {
    // A router can announce a default route to a machine that has only link-local and loopback addresses.
    let source = interfaces::source_towards(target)?;
    (target.is_loopback() || !matches!(closed_range(source), Some("link-local" | "loopback"))).then_some(source)
}

/// Whether to send a request from `source` to another machine's `address`. An address of a reserved range, as from an
/// example, may belong to anybody. It is asked only in a test network, where the source is one of this server's `own`.
fn may_ask(address: IpAddr, source: Option<IpAddr>, own: &[IpAddr]) -> bool {
    match closed_range(address) {
        range @ Some("documentation" | "benchmarks") => {
            source.is_some_and(|source| closed_range(source) == range && own.contains(&source))
        }
        _ => Reach::of(address).is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_address_is_another_servers_if_it_comes_with_a_published_one() {
        let [own, local] = [1, 2].map(|last| IpAddr::from([192, 0, 2, last]));
        assert_eq!([&[local][..], &[own, local]].map(|found| are_own(found, &[own], |_| true)), [true, false]);
    }

    #[test]
    fn reserved_addresses_are_asked_only_from_a_published_one_of_their_kind() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        for (address, source, expected) in [
            ("10.0.0.2", "10.0.0.9", true),
            ("192.0.2.2", "192.0.2.1", true),
            ("192.0.2.2", "192.0.2.9", false),
            ("192.0.2.2", "10.0.0.1", false),
            ("169.254.0.2", "10.0.0.1", false),
        ] {
            let own = [ip("192.0.2.1"), ip("10.0.0.1")];
            assert_eq!(may_ask(ip(address), Some(ip(source)), &own), expected, "{address} from {source}");
        }
    }
}
