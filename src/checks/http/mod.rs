//! The HTTP part of a probe: sends one request over a new connection, plain or TLS, and evaluates the response.
//!
//! Redirects are evaluated like any other response and not followed. A response counts even if sending the request
//! failed, because a server may respond and close before reading anything. Called by the prober, which enforces the
//! timeout.

mod response;
mod search;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use picored_core::config::{CheckMethod, HttpCheck, Trust};
use picored_core::types::time::Wall;
use rustls::ClientConfig;
use rustls::pki_types::{DnsName, ServerName};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use url::{Host, Position};

use self::response::Response;
use self::search::Search;
use crate::net::http::metered;
use crate::net::tls;
use crate::telemetry::log;

/// How much of a body is read, and how much of it is searched after decompression.
pub(super) const MAX_BODY_BYTES: usize = 64 * 1024;

/// The maximum number of bytes read in total, allowing for certificates and a body sent in small chunks.
const MAX_READ_BYTES: usize = 512 * 1024;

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
    let stream = metered(stream, Arc::new(AtomicUsize::new(MAX_READ_BYTES)));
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
            Err(_) => Err(format!("{name} is not a valid name for a certificate")),
        },
        Host::Ipv4(address) => Ok(ServerName::IpAddress((*address).into())),
        Host::Ipv6(address) => Ok(ServerName::IpAddress((*address).into())),
    }
}

async fn exchange(
    check: &HttpCheck,
    mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    doing: &mut &'static str,
) -> Result<Answer, String> {
    *doing = "waiting for the response";
    // The response or its absence decides the verdict, so write errors are ignored.
    if stream.write_all(request(check).as_bytes()).await.is_ok() {
        let _ = stream.flush().await;
    }
    let response = Response::read(&mut stream, check.method).await.map_err(|error| error.to_string())?;
    let location = &response.headers.location;
    let is_redirect = matches!(response.status, 301 | 302 | 303 | 307 | 308) && !location.is_empty();
    let redirect = is_redirect.then(|| location.clone());
    Ok(Answer { redirect, verdict: evaluate(check, response, doing).await, end: None })
}

/// The text of the request. The URL is percent-encoded, and the config allows no line breaks in headers.
fn request(check: &HttpCheck) -> String {
    let url = &check.url;
    let defaults = [
        ("Host", &url[Position::BeforeHost..Position::AfterPort]),
        ("User-Agent", concat!("picored/", env!("CARGO_PKG_VERSION"))),
        ("Accept", "*/*"),
        ("Connection", "close"),
    ];
    // Without a length many servers refuse a POST.
    let length = (check.method == CheckMethod::Post).then_some(("Content-Length", "0"));
    let mut headers: Vec<(&str, &str)> = defaults.into_iter().chain(length).collect();
    for (name, value) in &check.headers {
        match headers.iter_mut().find(|(default, _)| default.eq_ignore_ascii_case(name)) {
            Some(default) => default.1 = value,
            None => headers.push((name, value)),
        }
    }
    let headers: String = headers.into_iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect();
    let target = &url[Position::BeforePath..Position::AfterQuery];
    format!("{} {target} HTTP/1.1\r\n{headers}\r\n", check.method.as_str())
}

/// Checks the status, and reads the body until it is complete or [`MAX_BODY_BYTES`] have arrived. With `stream`, reads
/// only until `expect_body` is found.
async fn evaluate(check: &HttpCheck, mut response: Response<'_>, doing: &mut &'static str) -> Result<(), String> {
    let status = response.status;
    if !check.expect_status.iter().any(|&(low, high)| (low..=high).contains(&status)) {
        return Err(format!("status {status}, expected {}", ranges(&check.expect_status)));
    }
    let needs_stream = !check.stream && response.headers.content_type.starts_with("text/event-stream");
    *doing = if needs_stream { "reading an event stream, which needs `stream = true`" } else { "reading the body" };
    let expected = check.expect_body.as_deref().filter(|expected| !expected.is_empty());
    let mut search = expected.map(|expected| Search::new(expected, response.headers.compression()));
    let mut room = MAX_BODY_BYTES;
    while room > 0 && (search.is_some() || !check.stream) {
        let Some(data) = response.data(room).await.map_err(|error| error.to_string())? else { break };
        room -= data.len();
        if let Some(pending) = &mut search
            && pending.feed(&data)?
        {
            search = None;
        }
    }
    search.map_or(Ok(()), |search| Err(search.not_found(room > 0)))
}

fn ranges(ranges: &[(u16, u16)]) -> String {
    let each = ranges.iter().map(|(low, high)| if low == high { low.to_string() } else { format!("{low}-{high}") });
    each.collect::<Vec<_>>().join(", ")
}
