//! Sends one GET request, and returns what a check's verdict hides: the headers, the page, the time and the certificate.
//!
//! `init` uses it to look at the site on this server, and to ask Cloudflare for a zone's id. It follows no redirect.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::header::{HOST, HeaderMap, LOCATION};
use hyper_util::rt::TokioIo;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use tokio::time::{timeout, timeout_at};
use url::{Position, Url};

use crate::cli::common::runtime::runtime;
use crate::net::dial;
use crate::net::tls::{self, Tls};

/// The limit for the whole request. It outlasts a slow page, or a silent first resolver.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The limit for the body, which may be an endless stream.
const BODY_TIMEOUT: Duration = Duration::from_secs(2);
/// As much as a check reads.
const MAX_BODY_BYTES: usize = 64 * 1024;

/// What to ask for, and where.
pub(super) struct Request<'a> {
    pub(super) url: &'a Url,
    /// Where to connect. Without it, the URL's host is resolved.
    pub(super) address: Option<IpAddr>,
    /// One header beside the usual ones.
    pub(super) header: Option<(&'a str, &'a str)>,
    /// Whether the server needs a certificate that this machine trusts.
    pub(super) verifies: bool,
}

/// How a request has ended.
pub(super) struct Reply {
    /// Whether the server's certificate has the URL's name, whoever issued it.
    pub(super) has_name: bool,
    pub(super) response: anyhow::Result<Response>,
}

/// A response with the start of its body.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
    /// The time from the request to the end of `body`.
    pub(super) duration: Duration,
}

impl Response {
    /// Where this response to a request for `url` redirects to.
    pub(super) fn redirect(&self, url: &Url) -> Option<Url> {
        if !matches!(self.status, 301 | 302 | 303 | 307 | 308) {
            return None;
        }
        url.join(self.headers.get(LOCATION)?.to_str().ok()?).ok()
    }
}

impl Request<'_> {
    pub(super) fn send(&self) -> Reply {
        let mut has_name = false;
        let response = runtime().and_then(|runtime| {
            let ended = runtime.block_on(async { timeout(TIMEOUT, self.connect_and_ask(&mut has_name)).await });
            // Do not wait for a thread that is blocked on a silent resolver.
            runtime.shutdown_background();
            ended.with_context(|| format!("no answer within {TIMEOUT:?}"))?
        });
        Reply { has_name, response }
    }

    async fn connect_and_ask(&self, has_name: &mut bool) -> anyhow::Result<Response> {
        let host = self.url.host_str().context("the URL has no host")?.trim_matches(['[', ']']);
        let port = self.url.port_or_known_default().context("the URL has no port")?;
        let stream = match self.address {
            Some(address) => dial::connect(&[address], port, TIMEOUT).await,
            None => dial::connect_to_host(host, port, TIMEOUT).await,
        };
        let stream = stream.map_err(anyhow::Error::msg)?;
        if self.url.scheme() == "http" {
            return self.ask(stream).await;
        }

        let name = ServerName::try_from(host.to_owned())?;
        let client = if self.verifies { Tls::default().platform().await } else { tls::trusting_anyone() };
        let client = client.map_err(anyhow::Error::msg)?;
        let stream = tls::handshake(client, name.clone(), stream).await?;
        if let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() {
            *has_name = ParsedCertificate::try_from(certificate).is_ok_and(|it| verify_server_name(&it, &name).is_ok());
        }

        self.ask(stream).await
    }

    async fn ask(&self, stream: impl tls::Stream + Send + 'static) -> anyhow::Result<Response> {
        let mut request = hyper::Request::get(&self.url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, authority(self.url))
            .header("User-Agent", concat!("picored/", env!("CARGO_PKG_VERSION")))
            .header("Accept", "*/*");
        if let Some((name, value)) = self.header {
            request = request.header(name, value);
        }
        let request = request.body(Empty::<Bytes>::new())?;

        let start = Instant::now();
        let (mut sender, connection) =
            hyper::client::conn::http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let (head, mut incoming) = sender.send_request(request).await?.into_parts();

        let (mut body, deadline) = (Vec::new(), tokio::time::Instant::now() + BODY_TIMEOUT);
        while body.len() < MAX_BODY_BYTES {
            let Ok(Some(Ok(frame))) = timeout_at(deadline, incoming.frame()).await else { break };
            body.extend(frame.into_data().unwrap_or_default());
        }
        body.truncate(MAX_BODY_BYTES);

        Ok(Response { status: head.status.as_u16(), headers: head.headers, body, duration: start.elapsed() })
    }
}

/// The host, with the port if that is not the scheme's.
pub(super) fn authority(url: &Url) -> &str {
    &url[Position::BeforeHost..Position::AfterPort]
}
