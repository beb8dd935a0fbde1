//! Tries the website's check: times its page, chooses its timeout, and says what to change if it cannot work.
//!
//! No advice accepts a status from 400 to 499, because a web server sends those without asking the application.

use std::thread;
use std::time::Duration;

use picored_core::types::failure::FailureKind;
use url::Url;

use super::rate_limit::RateLimit;
use super::{greeting, trial};
use crate::checks::browse::title_text;
use crate::checks::look::{Request, Response};
use crate::checks::welcome::is_welcome_page;
use crate::cli::init::files::answers::{Answers, Check, is_url};
use crate::cli::init::files::site_check::SiteCheck;
use crate::sys::clock;

/// A busy server may take this many times as long as `init` has measured.
const HEADROOM: u32 = 4;
/// The default of `timeout`, and the most that a config allows, in seconds.
const DEFAULT_TIMEOUT: u64 = 2;
const MAX_TIMEOUT: u64 = 60;

const OWN_PORT: &str = "the application's own port, such as http://127.0.0.1:8080/";
const SEE_SECRETS: &str = "see `picored help other-checks.secrets-and-client-certificates`";

/// Sets the timeout and the expected greeting in `answers`.
///
/// # Errors
/// Why the check is no good as it is.
pub(crate) fn run(answers: &mut Answers) -> Result<(), String> {
    let Some(check) = answers.check.clone() else { return Ok(()) };
    let response = response(&check);
    answers.timeout = response.as_ref().and_then(|response| timeout(response.duration));
    if check.is_tcp()
        && let Some(greeting) = greeting::read(check.answer())
    {
        answers.greeting = Some(greeting.code);
        answers.timeout = timeout(greeting.duration);
    }

    let Some(app) = answers.config()?.apps.pop() else { return Ok(()) };
    let mut verdict = trial::check(&app);
    if verdict.is_err() && response.as_ref().is_some_and(|response| response.status < 400) {
        thread::sleep(trial::RATE_LIMIT_PAUSE);
        verdict = trial::check(&app);
    }
    if let Err(why) = verdict {
        return Err(match &check {
            Check::Site(site) => {
                let advice =
                    advice(site, response.as_ref(), Some(&why.kind)).map(|it| format!(". {it}")).unwrap_or_default();
                format!("the check fails now for {} at {}: {why}{advice}", site.url, site.address)
            }
            Check::Given(_) => format!("the check fails now: {why}"),
        });
    }

    for headers in response.iter().flat_map(|response| &response.rate_limits) {
        let limit = RateLimit::announced(headers, clock::now().0 / 1000);
        if let Some(RateLimit { requests, seconds }) = limit.filter(|limit| limit.is_too_low_for(app.interval)) {
            return Err(format!(
                "{} has a rate limit of {requests} requests in {seconds} s, which the checks could use up: check a page \
                 without that limit",
                check.answer()
            ));
        }
    }

    match &check {
        Check::Site(site) => reaches_application(site, response.as_ref()),
        Check::Given(_) => Ok(()),
    }
}

/// What the check gets now.
pub(super) fn response(check: &Check) -> Option<Response> {
    match check {
        Check::Site(site) => site.response(),
        Check::Given(text) => trial::send(&Request::new(&Url::parse(text).ok().filter(|_| is_url(text))?, None)).ok(),
    }
}

/// The seconds to allow a page that took this long, unless the default is enough.
fn timeout(measured: Duration) -> Option<u64> {
    let seconds = (measured * HEADROOM).as_secs() + 1;
    (seconds > DEFAULT_TIMEOUT).then_some(seconds.min(MAX_TIMEOUT))
}

/// Fails if a check that passes may get its answer from something else than the application.
fn reaches_application(site: &SiteCheck, last: Option<&Response>) -> Result<(), String> {
    if let Some(target) = last.and_then(|response| response.redirect.as_ref()) {
        return Err(format!(
            "the check only gets a redirect to {}, which may also come while the application is down: check a page that \
             needs no login, or {OWN_PORT}",
            target.origin().ascii_serialization()
        ));
    }

    // Behind a redirect, the check passes with any status below 500.
    if let Some(Response { url, status, .. }) = last.filter(|response| (400..500).contains(&response.status)) {
        let advice = advice(site, last, None).map(|it| format!(". {it}")).unwrap_or_default();
        return Err(format!(
            "the check only gets status {status} from {}, which may also come while the application is down{advice}",
            url.origin().ascii_serialization()
        ));
    }

    if site.may_miss_https_site() {
        return Err(format!(
            "{} may be the web server's default site. HTTPS shows another page, but its certificate lacks this name. If \
             that is your site, check it with https://, or check {OWN_PORT}",
            site.url
        ));
    }

    if last.is_some_and(|response| is_welcome_page(&title_text(&response.body))) {
        return Err(format!(
            "{} is the web server's welcome page, which also comes while the application is down: check the URL of a page \
             of your application",
            site.url
        ));
    }
    Ok(())
}

/// The likely cause of a failure, and its remedy. `kind` is that of the check's own failure, if it has failed.
fn advice(site: &SiteCheck, last: Option<&Response>, kind: Option<&FailureKind>) -> Option<String> {
    // nginx completes the handshake, and then refuses with a page.
    let page_asks =
        last.is_some_and(|it| it.status == 400 && String::from_utf8_lossy(&it.body).contains("certificate"));
    if page_asks || kind == Some(&FailureKind::NoClientCertificate) {
        return Some(format!(
            "The web server wants a client certificate. Check {OWN_PORT}, or add client_cert = \"FILE\" to the check: \
             {SEE_SECRETS}"
        ));
    }

    Some(match last.map(|response| response.status) {
        Some(401) => format!(
            "The site wants a password. Check {OWN_PORT}, or add auth = {{ scheme = \"basic\", user = \"USER\", secret = \
             \"NAME\" }} to the check: {SEE_SECRETS}"
        ),
        Some(403) => format!(
            "The web server may admit only a CDN. Check {OWN_PORT}, or admit this server too: in nginx, with `allow {};`",
            site.address
        ),
        Some(404 | 421) => "The web server seems to lack this name or this page: check a page that exists".to_owned(),
        Some(429) => "The page has a rate limit: check a page without one".to_owned(),
        Some(502..=504) => "The application behind the web server seems to be down".to_owned(),
        Some(200..=299) if matches!(kind, Some(FailureKind::Certificate { .. })) => {
            "If only a CDN sees this certificate, and accepts it, add tls_skip_verify = true to the check".to_owned()
        }
        None if site.url.scheme() == "https" => format!("If a CDN provides HTTPS for this server, check {OWN_PORT}"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_leaves_room_above_the_measured_time() {
        for (milliseconds, expected) in [(0, None), (499, None), (500, Some(3)), (1500, Some(7)), (40_000, Some(60))] {
            assert_eq!(timeout(Duration::from_millis(milliseconds)), expected, "{milliseconds}");
        }
    }
}
