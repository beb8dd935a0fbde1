//! What one step of a check has seen so far, and the verdict that follows from that, a new outcome and the time.
//!
//! Silence alone proves nothing: port 443 may exist only at a CDN, and a working page may always be slow. So most outcomes
//! fail a check only if the same address has done better before. Nothing here reads a clock or sends a request. `answered`
//! holds the steps, and the probes report to them.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::config::App;
use picored_core::types::failure::CertificateFault;
use picored_core::types::time::Wall;
use tokio::time::Instant;

/// nginx's strictest rate limit admits one request in a minute.
const MAX_RATE_LIMIT_PAUSE: Duration = Duration::from_secs(65);
/// A slow page misses the timeout now and then, but not for this long.
const MAX_SLOW_PAUSE: Duration = Duration::from_secs(60);
/// Some web servers log each failed handshake, so a certificate that is not trusted is tried only this often.
const VERIFICATION_PAUSE: Duration = Duration::from_secs(3600);
/// The same for a certificate with other names. This is shorter, because the site may get its own at any time.
const OTHER_SITE_PAUSE: Duration = Duration::from_secs(60);

/// Something that an address has shown. Facts are persisted, or a restart would put a broken server back into DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fact {
    /// It has answered promptly.
    Answer,
    /// Its page has responded, however slowly.
    Page,
    /// Its page has had nothing but server errors for longer than a rate limit lasts.
    BrokenPage,
    /// Its certificate has been verified.
    VerifiedCertificate,
    /// It has had a certificate that had not expired, whoever had issued that.
    UnexpiredCertificate,
}

/// The memory of one step of a check, such as the request after its second redirect.
#[derive(Debug, Default)]
pub(super) struct Step {
    /// What the step asks now.
    address: String,
    /// The last address that has shown each fact. So no server can make the memory grow by redirecting to new ones.
    pub(super) facts: BTreeMap<Fact, String>,
    /// When the page last responded without an error, or else when this process saw its first error.
    page_at: Option<Instant>,
    /// When the page last had a server error, unless it has recovered since.
    error_at: Option<Instant>,
    /// Since when a port has been open without a break.
    open_since: Option<Instant>,
    slow_until: Option<Instant>,
    other_site_until: Option<Instant>,
    unverified_until: Option<Instant>,
}

/// How a request behind a redirect has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    Response(Response),
    /// The handshake has failed because of the server's certificate.
    Certificate(CertificateFault),
    /// The server has accepted the connection, and not responded in time.
    Silence,
    /// The connection has failed in any other way.
    Unreachable,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) is_from_nginx: bool,
    /// Whether it is another page than the check's own, such as a login.
    pub(super) is_other_page: bool,
    /// Whether it has taken more than half of the timeout.
    pub(super) is_slow: bool,
    pub(super) is_verified: bool,
    /// Whether its body has broken off, or has the text of `reject_body`.
    pub(super) has_bad_body: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The response is no sign of a failure.
    Pass,
    /// Nothing is known about the site behind this step.
    Unknown,
    /// The certificate may be one that only a CDN trusts, so the request is repeated without verification.
    Untrusted,
    Fail(Fault),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    ServerError,
    /// Status 429, while each request that passes the rate limit gets a server error.
    ErrorsBehindRateLimit,
    BadBody,
    Silence,
    Unreachable,
    Expired,
}

impl Step {
    /// Lets the step ask `address` from now on.
    pub(super) fn move_to(&mut self, address: &str) {
        if self.address != address {
            *self = Self { address: address.to_owned(), facts: std::mem::take(&mut self.facts), ..Self::default() };
        }
    }

    pub(super) fn has(&self, fact: Fact) -> bool {
        self.facts.get(&fact) == Some(&self.address)
    }

    pub(super) fn record(&mut self, fact: Fact) {
        if !self.has(fact) {
            self.facts.insert(fact, self.address.clone());
        }
    }

    /// Whether the address has recently shown the certificate of another site, and is therefore not asked.
    pub(super) fn is_other_site(&self, now: Instant) -> bool {
        self.other_site_until.is_some_and(|until| now < until)
    }

    pub(super) fn should_verify(&self, now: Instant) -> bool {
        self.unverified_until.is_none_or(|until| now >= until)
    }

    /// Tries the certificate again at the next check, because the operator may have installed another one.
    pub(super) fn retry_certificate(&mut self) {
        self.other_site_until = None;
        self.unverified_until = None;
    }

    /// Judges the `outcome` of a request behind a redirect.
    pub(super) fn judge(&mut self, outcome: Outcome, now: Instant) -> Verdict {
        let is_page_due = self.has(Fact::Page) && self.slow_until.is_none_or(|until| now >= until);
        match outcome {
            Outcome::Response(response) => self.judge_response(response, now),
            Outcome::Certificate(fault) => self.judge_certificate(fault, now),
            Outcome::Silence if is_page_due => Verdict::Fail(Fault::Silence),
            Outcome::Unreachable if self.has(Fact::Answer) => Verdict::Fail(Fault::Unreachable),
            Outcome::Silence | Outcome::Unreachable => Verdict::Unknown,
        }
    }

    fn judge_certificate(&mut self, fault: CertificateFault, now: Instant) -> Verdict {
        let was_verified = self.has(Fact::VerifiedCertificate);
        match fault {
            // certbot often renews it on only one of the servers.
            CertificateFault::Expired if was_verified => Verdict::Fail(Fault::Expired),
            // A CDN speaks HTTP to this site, and port 443 has only another one, whose failure must remove no server.
            CertificateFault::WrongName if !was_verified => {
                self.other_site_until = Some(now + OTHER_SITE_PAUSE);
                Verdict::Unknown
            }
            _ => {
                self.unverified_until = Some(now + VERIFICATION_PAUSE);
                Verdict::Untrusted
            }
        }
    }

    fn judge_response(&mut self, response: Response, now: Instant) -> Verdict {
        if response.is_verified {
            self.record(Fact::VerifiedCertificate);
        }
        if (500..600).contains(&response.status) {
            return self.judge_server_error(response, now);
        }

        // A rate limit lets only some checks through to a dead application, and the others must not count as its recovery.
        let is_broken = self.has(Fact::BrokenPage);
        if is_broken {
            self.error_at.get_or_insert(now);
        }
        if response.status == 429 && self.error_at.is_some_and(|at| now - at < MAX_RATE_LIMIT_PAUSE) {
            return if is_broken { Verdict::Fail(Fault::ErrorsBehindRateLimit) } else { Verdict::Pass };
        }

        self.facts.remove(&Fact::BrokenPage);
        self.error_at = None;
        self.page_at = Some(now);
        self.record(Fact::Page);
        // A page that needs nearly the whole timeout would miss it now and then, although the site works.
        self.slow_until = response.is_slow.then_some(now + MAX_SLOW_PAUSE);
        if !response.is_slow {
            self.record(Fact::Answer);
        }

        let is_page = (200..300).contains(&response.status);
        if is_page && response.has_bad_body { Verdict::Fail(Fault::BadBody) } else { Verdict::Pass }
    }

    fn judge_server_error(&mut self, response: Response, now: Instant) -> Verdict {
        self.error_at = Some(now);
        if now - *self.page_at.get_or_insert(now) >= MAX_RATE_LIMIT_PAUSE {
            self.record(Fact::BrokenPage);
        }

        // A login page often has a rate limit that the checks exceed, and nginx then answers with 503. It reports a dead
        // application with 502 or 504.
        let may_be_rate_limit = response.is_other_page && response.status == 503 && response.is_from_nginx;
        if may_be_rate_limit && !self.has(Fact::BrokenPage) { Verdict::Pass } else { Verdict::Fail(Fault::ServerError) }
    }

    /// Judges a connection to the visitors' ports, which has been accepted or refused.
    pub(super) fn judge_ports(&mut self, is_open: bool, is_guess: bool, now: Instant) -> Verdict {
        if !is_open {
            self.open_since = None;
            return if self.has(Fact::Answer) { Verdict::Fail(Fault::Unreachable) } else { Verdict::Unknown };
        }

        if !is_guess || now - *self.open_since.get_or_insert(now) >= App::GUESSED_PORT_DELAY {
            self.record(Fact::Answer);
        }
        Verdict::Pass
    }

    /// The expiry to warn of, given the `end` of a certificate that expires soon or has expired. A certificate that had
    /// expired before picored first saw it gets no warning, because the site's clients evidently accept it.
    pub(super) fn judge_dates(&mut self, end: Option<Wall>, now: Wall) -> Option<Wall> {
        if end.is_none_or(|end| end > now) {
            self.record(Fact::UnexpiredCertificate);
        }
        end.filter(|_| self.has(Fact::UnexpiredCertificate))
    }
}
