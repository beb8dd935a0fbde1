//! The HTTP part of a probe: sends one request over a new connection, plain or TLS, and evaluates the response.
//!
//! Redirects are evaluated like any other response and not followed. A response counts even if sending the request
//! failed, because a server may respond and close before reading anything. The head and the body are buffered only up
//! to the limits below. Called by the prober, which enforces the timeout.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_LENGTH, HOST, HeaderName, HeaderValue, LOCATION, USER_AGENT};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use picored_core::config::{CheckMethod, HttpCheck, Trust};
use picored_core::types::time::Wall;
use rustls::ClientConfig;
use rustls::pki_types::{DnsName, ServerName};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use url::Host;

use super::io_reason;
use crate::net::http::metered;
use crate::net::tls;
use crate::telemetry::log;

/// How much of a body is searched.
pub(super) const BODY_LIMIT: usize = 64 * 1024;

/// The maximum size of a response head.
const HEAD_LIMIT: usize = 16 * 1024;

/// The maximum number of bytes read in total, allowing for certificates and a body sent in small chunks.
const READ_LIMIT: usize = 512 * 1024;

/// The port to connect to.
pub(super) fn port(check: &HttpCheck) -> Result<u16, &'static str> {
    check.url.port_or_known_default().ok_or("the URL has no port")
}

/// The result of one request.
pub(super) struct Answer {
    /// The redirect target, if any.
    pub(super) redirect: Option<String>,
    /// The check's verdict.
    pub(super) verdict: Result<(), String>,
    /// When the server's certificate expires, if that is relevant and soon.
    pub(super) end: Option<Wall>,
}

/// Sends the request on a new connection and evaluates the response. `config` is set for HTTPS.
pub(super) async fn ask(
    check: &HttpCheck,
    config: Option<Arc<ClientConfig>>,
    stream: TcpStream,
    doing: &mut &'static str,
) -> Result<Answer, String> {
    let stream = metered(stream, Arc::new(AtomicUsize::new(READ_LIMIT)));
    match (&check.tls, config) {
        (Some(tls), Some(config)) => {
            *doing = "in the TLS handshake";
            let stream = tls::handshake(config, server_name(&tls.server_name)?, stream).await?;
            let end = tls::end_if_soon(&stream, log::now()).filter(|_| tls.trust != Trust::Anyone);
            Ok(Answer { end, ..exchange(check, stream, doing).await? })
        }
        _ => exchange(check, stream, doing).await,
    }
}

fn server_name(host: &Host) -> Result<ServerName<'static>, String> {
    match host {
        Host::Domain(name) => match DnsName::try_from(name.clone()) {
            Ok(name) => Ok(ServerName::DnsName(name)),
            Err(_) => Err(format!("no certificate can be for the name {name}")),
        },
        Host::Ipv4(address) => Ok(ServerName::IpAddress((*address).into())),
        Host::Ipv6(address) => Ok(ServerName::IpAddress((*address).into())),
    }
}

async fn exchange(
    check: &HttpCheck,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    doing: &mut &'static str,
) -> Result<Answer, String> {
    *doing = "waiting for the response";
    let stream = Outspoken { stream, has_asked: false, reader: None };
    let (mut sender, connection) = http1::Builder::new()
        .max_buf_size(HEAD_LIMIT)
        .handshake::<_, Empty<Bytes>>(TokioIo::new(stream))
        .await
        .map_err(|error| reason(&error))?;
    let exchange = async {
        let response = sender.send_request(request(check)?).await.map_err(|error| reason(&error))?;
        let redirect = redirect(&response);
        Ok(Answer { redirect, verdict: judge(check, response, doing).await, end: None })
    };
    // A closed connection is not a verdict: the exchange either notices it or already has what it needs.
    let driver = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        verdict = exchange => verdict,
        never = driver => never,
    }
}

/// A stream to a server that may respond and close before reading the request. Write errors are ignored, since the
/// response or its absence decides the verdict. Reads wait for the first write, because an unsolicited response would
/// be rejected.
struct Outspoken<S> {
    stream: S,
    has_asked: bool,
    /// The task that waits to read.
    reader: Option<Waker>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Outspoken<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.has_asked {
            return Pin::new(&mut self.stream).poll_read(cx, buffer);
        }
        self.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Outspoken<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, data)).unwrap_or(data.len());
        self.has_asked = true;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx).map(|_| Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Returns the response's redirect target.
fn redirect(response: &Response<Incoming>) -> Option<String> {
    let is_redirect = matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308);
    let to = response.headers().get(LOCATION).filter(|_| is_redirect)?;
    Some(String::from_utf8_lossy(to.as_bytes()).into_owned())
}

fn request(check: &HttpCheck) -> Result<Request<Empty<Bytes>>, String> {
    let url = &check.url;
    let host = url.host_str().unwrap_or_default();
    let authority = url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    let target = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    let mut request = Request::new(Empty::new());
    *request.method_mut() = match check.method {
        CheckMethod::Get => Method::GET,
        CheckMethod::Head => Method::HEAD,
        CheckMethod::Options => Method::OPTIONS,
        CheckMethod::Post => Method::POST,
    };
    *request.uri_mut() = target.parse().map_err(|error| format!("the URL makes no request: {error}"))?;
    let value = |text: &str| HeaderValue::from_str(text).map_err(|_| "a header has a value that cannot be sent");
    let headers = request.headers_mut();
    headers.insert(HOST, value(&authority)?);
    headers.insert(USER_AGENT, HeaderValue::from_static(concat!("picored/", env!("CARGO_PKG_VERSION"))));
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    if check.method == CheckMethod::Post {
        // Without a length many servers refuse a POST.
        headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
    for (name, text) in &check.headers {
        let name = HeaderName::try_from(name).map_err(|_| "a header has a name that cannot be sent")?;
        headers.insert(name, value(text)?);
    }
    Ok(request)
}

async fn judge(check: &HttpCheck, response: Response<Incoming>, doing: &mut &'static str) -> Result<(), String> {
    let status = response.status().as_u16();
    if !check.expect_status.iter().any(|&(low, high)| (low..=high).contains(&status)) {
        return Err(format!("status {status}, expected {}", ranges(&check.expect_status)));
    }
    match check.expect_body.as_deref() {
        None | Some("") => Ok(()),
        Some(expected) => {
            *doing = "reading the body";
            search(response.into_body(), expected).await
        }
    }
}

/// Reads until `expected` was seen, the body has ended, or [`BODY_LIMIT`] is reached.
async fn search(mut body: Incoming, expected: &str) -> Result<(), String> {
    let expected_bytes = expected.as_bytes();
    let mut seen = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| reason(&error))?;
        let Some(data) = frame.data_ref() else { continue };
        let room = BODY_LIMIT - seen.len();
        // Bytes that were already searched can only be the start of a match that ends in the new data.
        let from = seen.len().saturating_sub(expected_bytes.len() - 1);
        seen.extend_from_slice(&data[..data.len().min(room)]);
        if seen[from..].windows(expected_bytes.len()).any(|window| window == expected_bytes) {
            return Ok(());
        }
        if data.len() >= room {
            return Err(format!("the first {} KiB of the body do not contain {expected:?}", BODY_LIMIT / 1024));
        }
    }
    Err(format!("body does not contain {expected:?}"))
}

fn ranges(ranges: &[(u16, u16)]) -> String {
    let each = ranges.iter().map(|(low, high)| if low == high { low.to_string() } else { format!("{low}-{high}") });
    each.collect::<Vec<_>>().join(", ")
}

fn reason(error: &hyper::Error) -> String {
    if error.is_parse_too_large() {
        return "the response's headers are too large".into();
    }
    if error.is_parse() {
        return "the response is not valid HTTP/1".into();
    }
    if error.is_incomplete_message() || error.is_canceled() || error.is_closed() {
        return "connection closed before the response was complete".into();
    }
    let mut causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref::<io::Error>()).map_or_else(|| error.to_string(), io_reason)
}
