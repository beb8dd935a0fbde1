//! Shows what a check's request gets, where a probe has only a verdict: the page, the time, and the redirects.
//!
//! `picored init` calls this to find the site on its server. The responses are read as those of a check, so `init` accepts what
//! the check will accept. No request has a secret of the config.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{App, Trust};
use picored_core::types::failure::Failure;
use rustls::pki_types::ServerName;
use tokio::time::{Instant, timeout};
use url::Url;

use super::Prober;
use super::http::Reading;
use super::visit::{request_at, request_for};
use super::walk::{End, Route, Walk};
use crate::net::{dial, tls};

/// The limits for a body, which may be an endless stream.
const READING: Reading = Reading::Keep { bytes: 64 * 1024, wait: Some(Duration::from_secs(2)) };

/// A GET, and where to send it.
pub(crate) struct Request<'a> {
    pub(crate) url: &'a Url,
    /// Where to connect. Without it, the URL's host is resolved, and no redirect is followed.
    pub(crate) address: Option<IpAddr>,
    /// One header beside the usual ones. It must have no line break.
    pub(crate) header: Option<(&'a str, &'a str)>,
    pub(crate) trust: Trust,
    /// Whether to follow a redirect to this host, at the same address.
    pub(crate) follows: &'a (dyn Fn(&str) -> bool + Sync),
}

impl<'a> Request<'a> {
    /// A request that accepts any certificate, and follows no redirect.
    pub(crate) fn new(url: &'a Url, address: Option<IpAddr>) -> Self {
        Self { url, address, header: None, trust: Trust::Anyone, follows: &|_| false }
    }
}

/// The last response to a request and its redirects.
pub(crate) struct Response {
    /// What was asked for.
    pub(crate) url: Url,
    pub(crate) status: u16,
    /// Its start.
    pub(crate) body: Vec<u8>,
    /// Where it redirects to.
    pub(crate) redirect: Option<Url>,
    /// Whether that redirect was followed, but its target has not responded.
    pub(crate) is_dead_end: bool,
    /// The headers about a rate limit, for this response and each redirect before it.
    pub(crate) rate_limits: Vec<BTreeMap<String, String>>,
    /// The time of all requests together.
    pub(crate) duration: Duration,
}

impl Prober {
    /// Sends `request`, with the timeout of `app`.
    pub(crate) async fn look(&self, app: &App, request: &Request<'_>) -> Result<Response, Failure> {
        let Request { url, address, header, ref trust, follows } = *request;
        let mut check = address.map_or_else(|| request_for(url, trust), |address| request_at(url, address, trust));
        check.headers.extend(header.map(|(name, value)| (name.to_owned(), value.to_owned())));
        // Pages are compared by their bodies, even if they redirect.
        let mut first = check.clone();
        first.options.redirects = None;

        let start = Instant::now();
        let answer = self.fetch(app, &first, READING).await.map_err(|it| it.failure)?;
        let choose = |_: &Url, to: Url| (address.is_some() && follows(to.host_str()?)).then_some(to);
        let route = Route { choose: &choose, header, reading: READING };
        let Walk { request, answer, earlier, end } = self.walk(app, &route, check, answer).await;

        let url = request.visible_url();
        Ok(Response {
            status: answer.status,
            body: answer.body,
            redirect: answer.redirect.and_then(|redirect| url.join(&redirect.location).ok()),
            is_dead_end: matches!(end, End::Failed(_)),
            rate_limits: earlier.into_iter().map(|it| it.rate_limit).chain([answer.rate_limit]).collect(),
            duration: start.elapsed(),
            url,
        })
    }
}

/// Whether `address` has a certificate for the name in `url`, whoever has issued it.
pub(crate) async fn has_certificate(url: &Url, address: IpAddr, limit: Duration) -> bool {
    let handshake = async {
        let name = ServerName::try_from(url.domain().filter(|_| url.scheme() == "https")?.to_owned()).ok()?;
        let stream = dial::connect(&[address], url.port_or_known_default()?, limit).await.ok()?;
        let stream = tls::handshake(tls::trusting_anyone().ok()?, name.clone(), stream).await.ok()?;
        Some(tls::has_name(&stream, &name))
    };
    matches!(timeout(limit, handshake).await, Ok(Some(true)))
}
