//! Looks behind the redirect with which a check has passed, because a web server redirects without its application.
//!
//! The operator has not asked for these requests, so only clear evidence fails the check: a server error, the silence of a
//! target that has answered before, or the expiry of a certificate that was valid. They stay on this server and among the
//! site's names. They carry no secret, because they accept a certificate that only a CDN trusts. Called by the prober.

use std::pin::pin;
use std::time::Duration;

use picored_core::config::site_names::SiteNames;
use picored_core::config::{App, CheckMethod, CheckTls, HttpCheck, Trust};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::{CertificateFault, Failure, FailureKind};
use tokio::time::Instant;

use super::Prober;
use super::answered::{HAS_ANSWERED, Target};
use super::http::{self, Answer, MAX_BODY_BYTES, Redirect, Request};
use super::request::MAX_REDIRECTS;

/// nginx's strictest rate limit admits one request in a minute.
const MAX_RATE_LIMIT_PAUSE: Duration = Duration::from_secs(65);
/// Some web servers log each failed handshake, so a certificate that is not trusted is tried only this often.
const VERIFICATION_PAUSE: Duration = Duration::from_secs(3600);
/// The same for a certificate with other names. This is shorter, because the site may get its own at any time.
const OTHER_SITE_PAUSE: Duration = Duration::from_secs(60);

/// Why the requests are made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The check has got a redirect.
    Redirect,
    /// The check lacks the site's name, and is treated as if it had been redirected there.
    Name,
}

impl Route {
    fn target(self, app: &App, step: usize, origin: String) -> Target {
        match self {
            Self::Redirect => Target::new(&app.name, step, origin),
            Self::Name => Target::new(&app.name, format_args!("name/{step}"), origin),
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

impl Prober {
    /// Follows `redirect`, the response to `check`. The redirects share a `timeout` of their own, so that two pages which
    /// each fit into it do not fail together. Sets `certificate` if a verified one expires soon.
    pub(super) async fn follow_within_site(
        &self,
        app: &App,
        check: &HttpCheck,
        route: Route,
        mut redirect: Redirect,
        certificate: &mut Certificate,
    ) -> Result<Arrival, Failure> {
        let started = Instant::now();
        let mut visited = vec![check.clone()];
        for redirects in 1..=MAX_REDIRECTS {
            let next = self.next_request(app, check, &visited[redirects - 1], &redirect);
            // A site that waits for a cookie redirects in a circle.
            let Some(next) = next.filter(|next| visited.iter().all(|it| it.visible_url() != next.visible_url())) else {
                break;
            };
            let origin = next.visible_url().origin().ascii_serialization();
            let explain = |reason: String| route.explain(&origin, &reason);
            let target = route.target(app, redirects, origin.clone());
            let page = target.page();
            if self.answered.is_excused(&target.other_site()) {
                break;
            }

            let mut is_connected = false;
            let deadline = started + app.timeout;
            let answer = match self.visit_with_any_certificate(app, &next, &target, deadline, &mut is_connected).await {
                Ok(answer) => answer,
                Err(failure) if has_expired(&failure) => return Err(failure.map_text(explain)),
                // A CDN speaks HTTP to this site, and port 443 has only another one, whose failure must remove no server.
                Err(failure) if is_of_other_site(&failure) => {
                    self.answered.excuse(&target.other_site(), OTHER_SITE_PAUSE);
                    break;
                }
                Err(failure) if is_connected && failure.kind == FailureKind::Timeout => {
                    if self.answered.is_due(&page) {
                        return Err(failure.map_text(explain));
                    }
                    break;
                }
                Err(failure) if self.answered.contains(&target) => {
                    return Err(failure.map_text(|reason| explain(format!("{reason} ({HAS_ANSWERED})"))));
                }
                Err(_) => break,
            };
            if let Some((tls, until)) = next.tls.as_ref().zip(answer.end)
                && *certificate == Certificate::Fine
            {
                *certificate = Certificate::Expiring { host: tls.server_name.to_string(), until };
            }

            // A rate limit lets only some checks through to a dead application, and the others must not count as its recovery.
            if answer.status == 429
                && let Some(is_broken) = self.answered.after_recent_error(&target, MAX_RATE_LIMIT_PAUSE)
            {
                let failure = explain("status 429, and a server error for each request that gets through".to_owned());
                return if is_broken { Err(failure.into()) } else { Ok(Arrival::Page) };
            }

            let is_other_page = route == Route::Name || next.url.path() != check.url.path();
            let is_error = (500..600).contains(&answer.status);
            let is_broken = self.answered.is_broken(&target, is_error, MAX_RATE_LIMIT_PAUSE);
            if is_other_page && !is_broken && may_be_rate_limit(&answer) {
                return Ok(Arrival::Page);
            }
            if is_error {
                return Err(explain(format!("status {}", answer.status)).into());
            }

            // A page that needs nearly the whole timeout would miss it now and then, although the site works.
            let is_slow = started.elapsed() > app.timeout / 2;
            self.answered.record_page(&page, is_slow);
            if !is_slow {
                self.answered.record(&target);
            }
            let Some(further) = answer.redirect else { return Ok(Arrival::Page) };
            redirect = further;
            visited.push(next);
        }
        Ok(Arrival::Redirect(redirect.location))
    }

    /// The request that follows `redirect`, the response to `current`. `None` if it would say nothing about this site.
    fn next_request(
        &self,
        app: &App,
        check: &HttpCheck,
        current: &HttpCheck,
        redirect: &Redirect,
    ) -> Option<HttpCheck> {
        let hop = redirect.follow(check, current).ok()?;
        let has_secret = self.redact(app, redirect.location.clone()) != redirect.location;
        if has_secret || !self.is_within_site(check, &hop.check) || leaves_own_port(check, &hop.check) {
            return None;
        }

        let mut next = hop.check;
        if next.method != CheckMethod::Head {
            next.method = CheckMethod::Get;
        }
        Some(next)
    }

    fn is_within_site(&self, check: &HttpCheck, next: &HttpCheck) -> bool {
        let own = check.visible_url();
        let own_hosts = own.host_str().into_iter().chain(check.url.host_str()).chain(["localhost"]);
        let names = SiteNames::from_iter(own_hosts.chain(self.published_names.iter().map(String::as_str)));
        next.url.host() == check.url.host() && next.visible_url().host_str().is_some_and(|host| names.contains(host))
    }

    /// Like [`Self::visit_target`], but a certificate fails only by expiring after it has been valid. certbot often renews it on
    /// only one of the servers. A trusted one for other names is an error if the site has never had its own. Any other
    /// fault may be an origin certificate that the operator has installed for a CDN.
    async fn visit_with_any_certificate(
        &self,
        app: &App,
        check: &HttpCheck,
        target: &Target,
        deadline: Instant,
        is_connected: &mut bool,
    ) -> Result<Answer, Failure> {
        let Some(tls) = check.tls.as_ref().filter(|tls| tls.trust != Trust::Anyone) else {
            return self.visit_target(app, check, deadline, is_connected).await;
        };

        let certificate = target.certificate();
        if !self.answered.is_excused(&certificate) && self.config(&tls.trust).await.is_ok() {
            match self.visit_target(app, check, deadline, is_connected).await {
                Ok(answer) => {
                    self.answered.record(&certificate);
                    return Ok(answer);
                }
                Err(failure) if has_expired(&failure) && self.answered.contains(&certificate) => return Err(failure),
                Err(failure) if is_of_other_site(&failure) && !self.answered.contains(&certificate) => {
                    return Err(failure);
                }
                Err(Failure { kind: FailureKind::Certificate { .. }, .. }) => {
                    self.answered.excuse(&certificate, VERIFICATION_PAUSE);
                }
                Err(failure) => return Err(failure),
            }
        }

        *is_connected = false;
        let unverified = HttpCheck { tls: Some(CheckTls { trust: Trust::Anyone, ..tls.clone() }), ..check.clone() };
        self.visit_target(app, &unverified, deadline, is_connected).await
    }

    /// Sends one request without secrets and without a client certificate.
    async fn visit_target(
        &self,
        app: &App,
        check: &HttpCheck,
        deadline: Instant,
        is_connected: &mut bool,
    ) -> Result<Answer, Failure> {
        let mut doing = "resolving the name";
        let work = async {
            let config = match &check.tls {
                Some(tls) => Some(http::with_alpn(self.config(&tls.trust).await?, &check.options)),
                None => None,
            };
            let transport = self.open(app, check, deadline, &mut doing).await?;
            *is_connected = true;
            // Only the status counts, but many applications log an error if their client leaves before the body.
            let body_wait = Some(app.timeout / 4);
            let request = Request { check, secrets: &[], kept_bytes: MAX_BODY_BYTES, body_wait };
            http::ask(&request, config, transport, &mut doing).await
        };
        let answer = self.timer.timeout(deadline.saturating_duration_since(Instant::now()), pin!(work)).await;
        answer.unwrap_or_else(|| Err(Failure::timeout(format!("timed out after {:?} {doing}", app.timeout))))
    }
}

const fn has_expired(failure: &Failure) -> bool {
    matches!(failure.kind, FailureKind::Certificate { fault: CertificateFault::Expired, .. })
}

const fn is_of_other_site(failure: &Failure) -> bool {
    matches!(failure.kind, FailureKind::Certificate { fault: CertificateFault::WrongName, .. })
}

/// A login page often has a rate limit that the checks exceed, and nginx then answers with 503. It reports a dead application
/// with 502 or 504.
const fn may_be_rate_limit(answer: &Answer) -> bool {
    answer.status == 503 && answer.is_from_nginx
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
