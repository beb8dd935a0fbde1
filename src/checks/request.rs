//! The course of an HTTP or gRPC probe: connects, asks, and follows redirects if the check wants that. Also explains to
//! `picored check` why a probe goes wrong.

use std::sync::Arc;

use picored_core::config::{App, Check, CheckProtocol, HttpCheck, HttpOptions, ProxyProtocol, Trust};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::Failure;
use picored_core::types::time::Wall;
use picored_core::types::visit::Finding;
use rustls::sign::SingleCertAndKey;
use tokio::time::{Instant, timeout_at};

use super::answered::{Place, Target};
use super::http::{self, Answer, Hop, Reading, Redirect, Request, Transport};
use super::site_redirect::{Arrival, Route};
use super::step::Fact;
use super::{Prober, connect};
use crate::net::tls;
use crate::sys::clock;

/// The maximum number of redirects that a probe follows.
pub(super) const MAX_REDIRECTS: usize = 5;

/// A likely mistake in a check.
#[derive(Debug, PartialEq, Eq)]
pub enum Mistake {
    /// The URL only redirects, to this target.
    Redirect(String),
    /// The check follows redirects, but finds no page of this server behind the one to this target.
    DeadEnd(String),
    /// The check fails, but would pass after a change.
    Setting {
        /// Why it fails.
        reason: String,
        /// The change.
        remedy: &'static str,
    },
}

impl Prober {
    /// Probes `check`, the check of `app`. `config` is set for HTTPS. Sets `certificate` once its server has responded.
    /// Returns the redirect with which the check has passed, if there is one.
    pub(super) async fn request(
        &self,
        app: &App,
        check: &HttpCheck,
        mut config: Option<Arc<tls::Client>>,
        deadline: Instant,
        doing: &mut &'static str,
        certificate: &mut Certificate,
    ) -> Result<Option<Redirect>, Failure> {
        let mut hop: Option<Box<Hop>> = None;
        for redirects in 0..=MAX_REDIRECTS {
            let current = hop.as_ref().map_or(check, |hop| &hop.check);
            let explain = |reason: String| match hop.as_ref().map(|hop| &hop.other_origin) {
                None => reason,
                Some(None) => format!("after a redirect: {reason}"),
                Some(Some(origin)) if check.options.auth.is_empty() => {
                    format!("after a redirect to {origin}: {reason}")
                }
                Some(Some(origin)) => format!("after a redirect to {origin}, which gets no secrets: {reason}"),
            };
            let answer = self.ask(app, current, config, deadline, doing).await.map_err(|it| it.map_text(explain))?;
            // Only the check's own name is recorded, since a server can redirect to any number of others.
            if let Some(tls) = &current.tls
                && current.visible_url().host() == check.visible_url().host()
            {
                let address = current.visible_url().origin().ascii_serialization();
                let target = Target { app: &app.name, place: Place::Check(redirects), address };
                let end = self.record_certificate(&target, &tls.trust, answer.end);
                let expiring = |until| Certificate::Expiring { host: tls.server_name.to_string(), until };
                *certificate = end.map_or(Certificate::Fine, expiring);
            }
            let Some(redirect) = answer.redirect.as_ref().filter(|_| check.options.redirects.is_some()) else {
                // A check that passes without any certificate of its own name has none that could expire.
                if answer.verdict.is_ok() && *certificate == Certificate::Unchecked {
                    *certificate = Certificate::Fine;
                }
                return answer.verdict.map(|()| answer.redirect).map_err(|reason| explain(reason).into());
            };
            let next = Box::new(redirect.follow(check, current)?);
            if next.other_origin.is_some() && self.redact(app, redirect.location.clone()) != redirect.location {
                return Err("redirected to another origin with a secret in the URL".into());
            }
            config = match &next.check.tls {
                Some(tls) => Some(self.config(&tls.trust).await?),
                None => None,
            };
            hop = Some(next);
        }
        Err(format!("more than {MAX_REDIRECTS} redirects").into())
    }

    /// Records a certificate that `trust` has accepted, and returns its `end` if that is worth a warning.
    fn record_certificate(&self, target: &Target<'_>, trust: &Trust, end: Option<Wall>) -> Option<Wall> {
        self.answered.inherit(target, &self.answered.facts(target.app));
        self.answered.update(target, |step| {
            // After an edit of the check, the same certificate may be behind a redirect.
            if *trust != Trust::Anyone {
                step.record(Fact::VerifiedCertificate);
            }
            step.judge_dates(end, clock::now())
        })
    }

    /// Sends the request of `app` once. If the server does not understand it, tries the other protocols.
    pub async fn diagnose(&self, app: &App) -> Option<Mistake> {
        let Check::Http(check) = &app.check else { return None };
        let config = self.tls(app).await.ok()?;
        let deadline = Instant::now() + app.timeout;
        let ask = |check: HttpCheck| {
            let config = config.clone();
            async move { timeout_at(deadline, self.ask(app, &check, config, deadline, &mut "")).await.ok() }
        };
        let reason = match ask(check.clone()).await? {
            Ok(Answer { redirect: Some(_), .. }) if check.options.redirects.is_some() => return None,
            Ok(Answer { redirect: Some(redirect), verdict: Ok(()), .. }) if check.options.follows_within_site => {
                let arrival =
                    self.follow_within_site(app, check, Route::Redirect, redirect, &mut Certificate::Unchecked).await;
                return match arrival.ok()? {
                    Arrival::Page => None,
                    Arrival::Redirect(location) => Some(Mistake::DeadEnd(self.redact(app, location))),
                };
            }
            Ok(Answer { redirect: Some(redirect), .. }) => {
                return Some(Mistake::Redirect(self.redact(app, redirect.location)));
            }
            // A server that expects no PROXY header takes it for a bad request.
            Ok(answer) => answer.verdict.err().filter(|_| check.options.proxy_protocol.is_some())?,
            Err(failure) => failure.text,
        };
        for (options, remedy) in alternatives(&check.options) {
            let answer = ask(HttpCheck { options: Box::new(options), ..check.clone() }).await?;
            if answer.is_ok_and(|answer| answer.verdict.is_ok()) {
                return Some(Mistake::Setting { reason: self.redact(app, reason), remedy });
            }
        }
        None
    }

    /// Sends the request of `app` once, and says whether it passes with a redirect that leaves the published `names`.
    pub(super) async fn find_redirect(&self, app: &App, names: &[String]) -> Option<Finding> {
        let Check::Http(check) = &app.check else { return None };
        let config = self.tls(app).await.ok()?;
        let deadline = Instant::now() + app.timeout;
        let answer = timeout_at(deadline, self.ask(app, check, config, deadline, &mut "")).await.ok()?.ok()?;
        answer.verdict.ok()?;

        let Some(redirect) = answer.redirect else { return Some(Finding::Right) };
        let other_site = check.other_site(&self.redact(app, redirect.location), names);
        Some(other_site.map_or(Finding::Right, Finding::OtherSite))
    }

    /// Sends one request on a new connection.
    async fn ask(
        &self,
        app: &App,
        check: &HttpCheck,
        mut config: Option<Arc<tls::Client>>,
        deadline: Instant,
        doing: &mut &'static str,
    ) -> Result<Answer, Failure> {
        let (options, credentials) = (&*check.options, self.credentials.get(&app.name));
        let secrets = options.auth.iter().map(|auth| credentials?.header(auth)).collect::<Option<Vec<_>>>();
        let secrets = secrets.ok_or("the secret is not part of the loaded config")?;
        if let Some(config) = &mut config
            && let Some(key) = options.client_cert.as_ref().and_then(|_| credentials?.certificate())
        {
            Arc::make_mut(config).config_mut().client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
        }
        let config = config.map(|config| http::with_alpn(config, options));
        let transport = self.open(app, check, deadline, doing).await?;
        http::ask(&Request { check, secrets: &secrets, reading: Reading::Judge(deadline) }, config, transport, doing)
            .await
    }

    /// Connects to the check's socket or host.
    pub(super) async fn open(
        &self,
        app: &App,
        check: &HttpCheck,
        deadline: Instant,
        doing: &mut &'static str,
    ) -> Result<Transport, Failure> {
        if let Some(path) = &check.options.socket {
            *doing = "connecting";
            return Transport::unix(path, &check.options).await;
        }
        let host = check.url.host_str().ok_or("the URL has no host")?.trim_matches(['[', ']']);
        let addresses = self.resolve(&app.name, host, http::port(check)?, doing).await?;
        Ok(Transport::tcp(connect(host, &addresses, deadline, doing).await?, &check.options).await?)
    }

    /// Redacts the secrets of `app` from a text that may quote its server.
    pub(super) fn redact(&self, app: &App, text: String) -> String {
        match self.credentials.get(&app.name) {
            Some(credentials) => credentials.redact(&text),
            None => text,
        }
    }
}

/// The options with another protocol, each with the change that leads to them.
fn alternatives(options: &HttpOptions) -> Vec<(HttpOptions, &'static str)> {
    let proxy = match options.proxy_protocol {
        None => (Some(ProxyProtocol::V1), "add proxy_protocol = \"v1\""),
        Some(_) => (None, "leave out `proxy_protocol`"),
    };
    let protocol = match options.protocol {
        CheckProtocol::Http1 => Some((CheckProtocol::Http2, "add http2 = true")),
        CheckProtocol::Http2 => Some((CheckProtocol::Http1, "leave out `http2`")),
        CheckProtocol::Grpc { .. } => None,
    };
    let protocol = protocol.map(|(protocol, remedy)| (HttpOptions { protocol, ..options.clone() }, remedy));
    [(HttpOptions { proxy_protocol: proxy.0, ..options.clone() }, proxy.1)].into_iter().chain(protocol).collect()
}
