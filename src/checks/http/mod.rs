//! The HTTP part of a probe: sends one request over a new connection, plain or TLS, and evaluates the response.
//!
//! A response counts even if sending the request failed, because a server may respond and close before reading
//! anything. Called by the prober, which enforces the timeout and follows redirects.

mod body;
#[cfg(test)]
mod fuzz;
mod grpc;
mod http2;
mod redirect;
mod response;
mod search;
mod transport;

use std::collections::BTreeMap;
use std::sync::Arc;

use picored_core::config::{CheckMethod, CheckProtocol, HttpCheck, HttpOptions};
use picored_core::types::failure::Failure;
use picored_core::types::time::Wall;
use rustls::pki_types::ServerName;
use tokio::io::AsyncWriteExt;
use url::{Host, Position};
use zeroize::Zeroizing;

pub(super) use self::body::Reading;
use self::body::{Body, BodyError};
pub(super) use self::redirect::{Hop, Redirect};
use self::response::{Error, Headers, Response};
use self::transport::Stream;
pub(super) use self::transport::Transport;
use super::credentials::SecretHeader;
use crate::net::tls;
use crate::sys::clock;

/// The maximum number of bytes that are read from a connection, and that are searched after decompression.
pub(super) const MAX_READ_BYTES: usize = 512 * 1024;

/// The port to connect to.
pub(super) fn port(check: &HttpCheck) -> Result<u16, &'static str> {
    check.url.port_or_known_default().ok_or("the URL has no port")
}

/// `config` with the protocols that a check with these options offers.
pub(super) fn with_alpn(mut config: Arc<tls::Client>, options: &HttpOptions) -> Arc<tls::Client> {
    if options.protocol != CheckProtocol::Http1 {
        // With both on offer, a server without HTTP/2 completes the handshake, and the reason can say so.
        Arc::make_mut(&mut config).config_mut().alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    }
    config
}

/// The request of a check.
pub(super) struct Request<'a> {
    pub(super) check: &'a HttpCheck,
    /// The headers that its `auth` stands for.
    pub(super) secrets: &'a [SecretHeader],
    pub(super) reading: Reading,
}

impl Request<'_> {
    /// All headers. Neither the config nor a secret can put a line break into one.
    fn headers(&self) -> Vec<(&str, &str)> {
        let check = self.check;
        let mut headers = vec![
            ("Host", &check.url[Position::BeforeHost..Position::AfterPort]),
            ("User-Agent", concat!("picored/", env!("CARGO_PKG_VERSION"))),
        ];
        match check.options.protocol {
            CheckProtocol::Http1 => headers.extend([("Accept", "*/*"), ("Connection", "close")]),
            CheckProtocol::Http2 => headers.push(("Accept", "*/*")),
            CheckProtocol::Grpc { .. } => headers.extend([("Content-Type", "application/grpc"), ("TE", "trailers")]),
        }
        if check.method == CheckMethod::Post && check.options.protocol == CheckProtocol::Http1 {
            // Without a length many servers refuse a POST.
            headers.push(("Content-Length", "0"));
        }
        let secrets = self.secrets.iter().map(|(name, value)| (name, &**value));
        for (name, value) in check.headers.iter().map(|(name, value)| (name, value)).chain(secrets) {
            match headers.iter_mut().find(|(default, _)| default.eq_ignore_ascii_case(name)) {
                Some(default) => default.1 = value,
                None => headers.push((name, value)),
            }
        }
        headers
    }

    /// The request in HTTP/1.1.
    fn text(&self) -> Zeroizing<String> {
        let target = &self.check.url[Position::BeforePath..Position::AfterQuery];
        let mut parts = vec![self.check.method.as_str(), " ", target, " HTTP/1.1\r\n"];
        parts.extend(self.headers().into_iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]));
        parts.push("\r\n");
        Zeroizing::new(parts.concat())
    }
}

/// The result of one request.
pub(super) struct Answer {
    pub(super) status: u16,
    /// The start of the body, as far as the request keeps it.
    pub(super) body: Vec<u8>,
    /// Set if the response is a redirect.
    pub(super) redirect: Option<Redirect>,
    /// Whether its `Server` header names nginx.
    pub(super) is_from_nginx: bool,
    /// Its headers about a rate limit, by their names in lower case.
    pub(super) rate_limit: BTreeMap<String, String>,
    /// The check's verdict.
    pub(super) verdict: Result<(), String>,
    /// When the server's certificate expires, if that is soon or in the past.
    pub(super) end: Option<Wall>,
    /// Whether that certificate has the requested name, whoever has issued it.
    pub(super) has_name: bool,
}

impl Answer {
    /// An answer of which nothing else is known.
    pub(super) fn bare(status: u16, verdict: Result<(), String>) -> Self {
        let rate_limit = BTreeMap::new();
        Self {
            status,
            body: Vec::new(),
            redirect: None,
            is_from_nginx: false,
            rate_limit,
            verdict,
            end: None,
            has_name: false,
        }
    }
}

/// Sends the request on a new connection and evaluates the response. `config` is set for HTTPS.
pub(super) async fn ask(
    request: &Request<'_>,
    config: Option<Arc<tls::Client>>,
    transport: Transport,
    doing: &mut &'static str,
) -> Result<Answer, Failure> {
    let is_http2 = request.check.options.protocol != CheckProtocol::Http1;
    // TLS and HTTP/2 have large futures. They are boxed so that a plain check does not pay for them.
    let (stream, end, has_name): (Box<dyn Stream>, _, _) = match (&request.check.tls, config) {
        (Some(tls), Some(config)) => {
            *doing = "in the TLS handshake";
            let name = server_name(&tls.server_name)?;
            let stream =
                Box::pin(async { tls::handshake(config.clone(), name.clone(), transport).await.map(Box::new) }).await?;
            if is_http2 && stream.get_ref().1.alpn_protocol() != Some(b"h2") {
                return Err("the server does not offer HTTP/2".into());
            }
            let end = config.end_if_soon(&name, &stream, clock::now());
            let has_name = tls::has_name(&stream, &name);
            (stream, end, has_name)
        }
        _ => (Box::new(transport), None, false),
    };
    *doing = "waiting for the response";
    let answer = if is_http2 {
        Box::pin(http2::exchange(request, stream, doing)).await?
    } else {
        exchange(request, stream, doing).await?
    };
    Ok(Answer { end, has_name, ..answer })
}

fn server_name(host: &Host) -> Result<ServerName<'static>, String> {
    match host {
        Host::Domain(name) => {
            name.clone().try_into().map_err(|_| format!("{name} is not a valid name for a certificate"))
        }
        Host::Ipv4(address) => Ok(ServerName::IpAddress((*address).into())),
        Host::Ipv6(address) => Ok(ServerName::IpAddress((*address).into())),
    }
}

async fn exchange(
    request: &Request<'_>,
    mut stream: Box<dyn Stream>,
    doing: &mut &'static str,
) -> Result<Answer, Failure> {
    // The response or its absence decides the verdict, so write errors are ignored.
    if stream.write_all(request.text().as_bytes()).await.is_ok() {
        let _ = stream.flush().await;
    }
    let mut response = Response::read(&mut stream, request.check.method).await?;
    let headers = std::mem::take(&mut response.headers);
    Ok(evaluate(request, response.status, headers, response, doing).await)
}

impl Body for Response<'_> {
    async fn next(&mut self, max: usize) -> Result<Option<Vec<u8>>, BodyError> {
        self.data(max).await.map_err(|error| {
            let is_over_limit = matches!(&error, Error::Io(error) if transport::is_over_limit(error));
            BodyError { reason: error.to_string(), is_over_limit }
        })
    }
}

/// Evaluates a response. The body of a redirect that will be followed is not read.
async fn evaluate(
    &Request { check, reading, .. }: &Request<'_>,
    status: u16,
    headers: Headers,
    body: impl Body,
    doing: &mut &'static str,
) -> Answer {
    let is_redirect = matches!(status, 301 | 302 | 303 | 307 | 308) && !headers.location.is_empty();
    let mut kept = Vec::new();
    let is_expected = check.expect_status.iter().any(|&(low, high)| (low..=high).contains(&status));
    let verdict = match reading {
        _ if is_redirect && check.options.redirects.is_some() => Ok(()),
        Reading::Keep { bytes, wait } => {
            kept = body::keep(body, bytes, wait).await;
            Ok(())
        }
        Reading::Search(wait) => body::search(check, &headers, body, wait, doing).await,
        Reading::Judge(deadline) if is_expected => body::judge(check, &headers, body, deadline, doing).await,
        Reading::Judge(_) if check.expect_status == [HttpCheck::GOOD_STATUS] => Err(format!("status {status}")),
        Reading::Judge(_) => Err(format!("status {status}, expected {}", ranges(&check.expect_status))),
    };
    let redirect = is_redirect.then_some(Redirect { status, location: headers.location });
    let is_from_nginx = matches!(headers.server.split('/').next(), Some("nginx" | "openresty"));
    Answer {
        status,
        body: kept,
        redirect,
        is_from_nginx,
        rate_limit: headers.rate_limit,
        verdict,
        end: None,
        has_name: false,
    }
}

fn ranges(ranges: &[(u16, u16)]) -> String {
    let each = ranges.iter().map(|(low, high)| if low == high { low.to_string() } else { format!("{low}-{high}") });
    each.collect::<Vec<_>>().join(", ")
}
