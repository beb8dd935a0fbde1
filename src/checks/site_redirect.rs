//! Looks behind the redirect with which a check has passed, because a web server redirects without its application.
//!
//! The operator has not asked for these requests, so only clear evidence fails the check, and `step` says what that is. They
//! stay on this server and among the site's names. They carry no secret, because they accept a certificate that only a CDN
//! trusts. Called by the prober.

use std::pin::pin;

use picored_core::config::site_names::SiteNames;
use picored_core::config::{App, CheckMethod, CheckTls, HttpCheck, Trust};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::{Failure, FailureKind};
use tokio::time::Instant;
use url::Url;

use super::Prober;
use super::answered::{Facts, HAS_ANSWERED, Place, Target};
use super::browse::title_text;
use super::compare::READ_BYTES;
use super::fetch::NoResponse;
use super::http::{Answer, Reading, Redirect};
use super::step::{Fault, Outcome, Response, Verdict};
use super::walk::{self, End, Trail};
use super::welcome::is_welcome_page;
use crate::sys::clock;

/// What a CDN adds to a request that has reached it over HTTPS.
const FORWARDED_HTTPS: (&str, &str) = ("x-forwarded-proto", "https");

/// Why the requests are made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The check has got a redirect.
    Redirect,
    /// The check lacks the site's name, and is treated as if it had been redirected there.
    Name,
}

impl Route {
    const fn place(self, redirects: usize) -> Place {
        match self {
            Self::Redirect => Place::Check(redirects),
            Self::Name => Place::Name(redirects),
        }
    }

    fn explain(self, origin: &str, reason: &str) -> String {
        match self {
            Self::Redirect => format!("after a redirect to {origin}: {reason}"),
            Self::Name => format!("for visitors of {origin}: {reason}"),
        }
    }
}

/// Where the redirects of a check that passes end.
pub(super) enum Arrival {
    /// At a response of this server that is no redirect.
    Page,
    /// At a redirect to this location, about which nothing is known.
    Redirect(String),
}

/// The redirects of one check so far.
struct Chain {
    route: Route,
    names: SiteNames,
    trail: Trail,
    started: Instant,
    /// What the steps knew then. An earlier request can displace the facts that a later one needs.
    known: Facts,
}

/// One request behind a redirect.
struct Hop<'a> {
    request: HttpCheck,
    target: Target<'a>,
    is_other_page: bool,
    /// When the first of the redirects was followed.
    started: Instant,
}

impl Hop<'_> {
    fn is_unverified(&self) -> bool {
        self.request.tls.as_ref().is_some_and(|tls| tls.trust == Trust::Anyone)
    }

    fn skip_verification(&mut self) {
        self.request.tls = self.request.tls.take().map(|tls| CheckTls { trust: Trust::Anyone, ..tls });
    }

    fn outcome(&self, app: &App, result: &Result<Answer, NoResponse>) -> Outcome {
        let answer = match result {
            Ok(answer) => answer,
            Err(NoResponse { failure, is_connected }) => {
                return match failure.kind {
                    FailureKind::Certificate { fault, .. } => Outcome::Certificate(fault),
                    FailureKind::Timeout if *is_connected => Outcome::Silence,
                    _ => Outcome::Unreachable,
                };
            }
        };

        Outcome::Response(Response {
            status: answer.status,
            is_from_nginx: answer.is_from_nginx,
            is_other_page: self.is_other_page,
            is_slow: self.started.elapsed() > app.timeout / 2,
            is_verified: self.request.tls.is_some() && !self.is_unverified(),
            has_bad_body: answer.verdict.is_err(),
        })
    }
}

impl Prober {
    /// Follows `redirect`, the response to `check`. The redirects share a `timeout` of their own, so that two pages which
    /// each fit into it do not fail together. Sets `certificate` if one expires soon.
    pub(super) async fn follow_within_site(
        &self,
        app: &App,
        check: &HttpCheck,
        route: Route,
        mut redirect: Redirect,
        certificate: &mut Certificate,
    ) -> Result<Arrival, Failure> {
        let mut chain = Chain {
            route,
            names: self.site_names(check),
            trail: Trail::new(check.clone()),
            started: Instant::now(),
            known: self.answered.facts(&app.name),
        };
        while let Some(mut hop) = self.next_hop(app, &mut chain, &redirect) {
            let (verdict, result) = self.visit_with_any_certificate(app, &mut hop).await;
            // A certificate for other names may be another site's, whose expiry concerns no visitor of this one.
            if let (Ok(answer @ Answer { has_name: true, .. }), Some(tls)) = (&result, &hop.request.tls) {
                let end = self.answered.update(&hop.target, |step| step.judge_dates(answer.end, clock::now()));
                if let Some(until) = end.filter(|_| *certificate == Certificate::Fine) {
                    *certificate = Certificate::Expiring { host: tls.server_name.to_string(), until };
                }
            }

            match (verdict, result) {
                (Verdict::Pass, Ok(Answer { redirect: Some(further), .. })) => redirect = further,
                (Verdict::Pass, _) => return Ok(Arrival::Page),
                (Verdict::Unknown | Verdict::Untrusted, _) => break,
                (Verdict::Fail(fault), result) => {
                    let may_be_other_site =
                        hop.is_unverified() && !matches!(fault, Fault::Unreachable | Fault::BadBody);
                    if may_be_other_site && self.serves_cdn(app, &chain).await {
                        return Ok(Arrival::Page);
                    }
                    return Err(failure(fault, result).map_text(|reason| route.explain(&hop.target.address, &reason)));
                }
            }
        }
        Ok(Arrival::Redirect(redirect.location))
    }

    fn site_names(&self, check: &HttpCheck) -> SiteNames {
        let own = check.visible_url();
        let own_hosts = own.host_str().into_iter().chain(check.url.host_str()).chain(["localhost"]);
        own_hosts.chain(self.published_names.iter().map(String::as_str)).collect()
    }

    /// The request that follows `redirect`, the response to the last one of `chain`. `None` if it would say nothing about
    /// this site.
    fn next_hop<'a>(&self, app: &'a App, chain: &mut Chain, redirect: &Redirect) -> Option<Hop<'a>> {
        let Chain { route, ref names, ref mut trail, started, ref known } = *chain;
        let within_site = |_: &Url, to: Url| names.contains(to.host_str()?).then_some(to);
        let mut request = trail.follow(redirect, &within_site).ok()?;
        let (_, earlier) = trail.requests().split_last()?;
        let has_secret = self.redact(app, redirect.location.clone()) != redirect.location;
        if has_secret || leaves_own_port(&earlier[0], &request) {
            return None;
        }

        let origin = request.visible_url().origin();
        let target =
            Target { app: &app.name, place: route.place(earlier.len()), address: origin.ascii_serialization() };
        // A quick redirect says nothing about a slow login at the same address.
        if earlier.iter().all(|it| it.visible_url().origin() != origin) {
            self.answered.inherit(&target, known);
        }
        if self.answered.update(&target, |step| step.is_other_site(Instant::now())) {
            return None;
        }

        // The operator has chosen `reject_body` for the check's own page, and a login may have that text while it works.
        let is_other_page = route == Route::Name || request.url.path() != earlier[0].url.path();
        request.options.reject_body.take_if(|_| is_other_page);
        request.expect_body = None;
        Some(Hop { request, target, is_other_page, started })
    }

    /// Sends the request of `hop`, and verifies the certificate unless that has recently failed.
    async fn visit_with_any_certificate(&self, app: &App, hop: &mut Hop<'_>) -> (Verdict, Result<Answer, NoResponse>) {
        if let Some(tls) = &hop.request.tls {
            let should_verify = self.answered.update(&hop.target, |step| step.should_verify(Instant::now()));
            if !should_verify || self.config(&tls.trust).await.is_err() {
                hop.skip_verification();
            }
        }

        let (verdict, result) = self.visit_hop(app, hop).await;
        if verdict != Verdict::Untrusted {
            return (verdict, result);
        }
        hop.skip_verification();
        self.visit_hop(app, hop).await
    }

    async fn visit_hop(&self, app: &App, hop: &Hop<'_>) -> (Verdict, Result<Answer, NoResponse>) {
        let reading = Reading::Search(app.timeout / 4);
        let result = self.fetch_within(app, &hop.request, reading, app.timeout, hop.started.elapsed()).await;
        let outcome = hop.outcome(app, &result);
        (self.answered.update(&hop.target, |step| step.judge(outcome, Instant::now())), result)
    }

    /// Whether the last plain request of the chain gets a page if it comes from a CDN.
    ///
    /// The CDN then speaks HTTP to the site, and port 443 may have only another one. The names in an untrusted certificate cannot
    /// tell, because a site's own self-signed certificate often lacks them too.
    async fn serves_cdn(&self, app: &App, Chain { names, trail, .. }: &Chain) -> bool {
        let Some(plain) = trail.requests().iter().rfind(|it| it.tls.is_none()) else { return false };
        let mut request = HttpCheck { method: CheckMethod::Get, ..plain.clone() };
        request.headers.push((FORWARDED_HTTPS.0.to_owned(), FORWARDED_HTTPS.1.to_owned()));

        // A redirect to the same page, or to another name, is what the web server says to everybody.
        let over_http = |from: &Url, mut to: Url| {
            to.set_scheme("http").and_then(|()| to.set_port(from.port())).ok()?;
            (to.host() == from.host() && to.path() != from.path()).then_some(to)
        };
        let reading = Reading::Keep { bytes: READ_BYTES, wait: Some(app.timeout / 4) };
        let route = walk::Route { choose: &over_http, header: Some(FORWARDED_HTTPS), reading };
        let visit = async {
            let answer = self.fetch(app, &request, reading).await.ok()?;
            Some(self.walk(app, &route, request.clone(), answer).await)
        };

        let Some(Some(walk)) = self.timer.timeout(app.timeout, pin!(Box::pin(visit))).await else { return false };
        match walk.end {
            // Port 80 may have no way to the application, and then gives a 403, a 404 or the web server's own page.
            End::Page => {
                matches!(walk.answer.status, 200..300 | 401) && !is_welcome_page(&title_text(&walk.answer.body))
            }
            End::OtherSite(login) => !names.contains(&login),
            End::TooManyRedirects | End::Failed(_) => false,
        }
    }
}

/// Describes the `fault` that was found in `result`.
fn failure(fault: Fault, result: Result<Answer, NoResponse>) -> Failure {
    match (fault, result) {
        (Fault::Silence, Err(error)) => error.failure,
        (_, Err(error)) => error.failure.map_text(|reason| format!("{reason} ({HAS_ANSWERED})")),
        (Fault::BadBody, Ok(Answer { verdict: Err(reason), .. })) => reason.into(),
        (Fault::ErrorsBehindRateLimit, _) => "status 429, and a server error for each request that gets through".into(),
        (_, Ok(answer)) => format!("status {}", answer.status).into(),
    }
}

/// Whether a check of the application's own port or socket is sent to the proxy in front of it. The application has then
/// answered already. And the proxy may get its backends from this check, so that its 503 would keep them all out for good.
fn leaves_own_port(check: &HttpCheck, next: &HttpCheck) -> bool {
    if check.options.socket.is_some() {
        return next.url.origin() != check.url.origin();
    }
    check.url.port().is_some() && next.url.port().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::tests::configured;

    #[test]
    fn check_of_the_application_is_not_led_to_its_proxy() {
        for (keys, location, expected) in [
            ("http = 'http://127.0.0.1/'", "https://www.example.org/", false),
            ("http = 'http://127.0.0.1:8080/'", "https://www.example.org/", true),
            ("http = 'http://127.0.0.1:8080/'", "https://www.example.org:8443/", false),
            ("http = 'http://127.0.0.1:8080/'", "http://www.example.org/login", false),
            ("http = 'http://localhost/', socket = '/a'", "https://www.example.org/", true),
            ("http = 'http://localhost/', socket = '/a'", "/login", false),
        ] {
            let check = configured(&format!("{keys}, headers = {{ Host = 'www.example.org' }}"), "");
            let next = Redirect { status: 301, location: location.into() }.follow(&check, &check).unwrap().check;
            assert_eq!(leaves_own_port(&check, &next), expected, "{keys} to {location}");
        }
    }
}
