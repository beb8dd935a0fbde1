//! Sends one request per connection to a registry or a server it refers to, either directly or through the proxy set in
//! the environment.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use picored_core::config::Registry;
use picored_core::permissions::policy::{Host, PolicyError, Scheme, Target};
use picored_core::types::failure::{Failure, FailureKind};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use url::Url;

use super::RegistryError;
use super::manifest::{INDEX, MANIFEST};
use super::proxy;
use crate::net::dial;
use crate::net::tls::{self, Tls};
use crate::sys::small_file;

/// Timeout from connecting until the response head arrives, and between two chunks of a body.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload that is slower than this times out.
const MIN_UPLOAD_BYTES_PER_SECOND: u64 = 16 << 10;
/// Maximum size of a response head. It is generous because redirects to object stores have long URLs.
const MAX_HEAD_BYTES: usize = 64 << 10;

/// A response together with its connection, which closes when this value is dropped.
pub(super) struct Reply {
    pub(super) response: Response<Incoming>,
    _connection: JoinSet<()>,
}

/// Builds the TLS client for a registry, using its `ca_file` if one is configured.
pub(super) fn tls_for(rules: &Registry) -> Result<Tls, RegistryError> {
    let Some(path) = &rules.ca_file else { return Ok(Tls::default()) };
    let unusable = |why| RegistryError::CaFile { path: path.clone(), why };
    let pem = small_file::read(path).map_err(|error| unusable(format!("cannot be read: {error}")))?;
    tls::trusting(&pem).map(Tls::of).map_err(unusable)
}

/// Returns the origin of a URL. The path is not canonicalized, because object stores sign it.
pub(super) fn origin(url: &Url) -> Result<Target, PolicyError> {
    Target::canonical(&url.origin().ascii_serialization())
}

/// The method and the body of a request that is not a GET.
#[derive(Clone)]
pub(super) struct Payload {
    pub(super) method: Method,
    pub(super) media_type: &'static str,
    pub(super) bytes: Bytes,
}

/// Sends one request: a GET, unless it has a `payload`.
pub(super) async fn send(
    tls: &Tls,
    url: &Url,
    authorization: Option<&HeaderValue>,
    payload: Option<Payload>,
) -> Result<Reply, RegistryError> {
    let unreachable =
        |why: String| RegistryError::Unreachable { place: url.host_str().unwrap_or_default().to_owned(), why };
    let target = origin(url).map_err(|refusal| unreachable(refusal.reason))?;
    let mut request = Request::get(&url[url::Position::BeforePath..url::Position::AfterQuery])
        .header(HOST, &url[url::Position::BeforeHost..url::Position::AfterPort])
        .header(USER_AGENT, concat!("picored/", env!("CARGO_PKG_VERSION")))
        .header(CONNECTION, "close")
        .header(ACCEPT, MANIFEST)
        .header(ACCEPT, INDEX)
        .header(ACCEPT, "*/*;q=0.1")
        .body(Full::default())
        .map_err(|error| unreachable(error.to_string()))?;
    if let Some(authorization) = authorization {
        request.headers_mut().insert(AUTHORIZATION, authorization.clone());
    }
    let mut patience = IDLE_TIMEOUT;
    if let Some(Payload { method, media_type, bytes }) = payload {
        patience += Duration::from_secs(bytes.len() as u64 / MIN_UPLOAD_BYTES_PER_SECOND);
        *request.method_mut() = method;
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        // Some registries refuse an empty POST without it.
        request.headers_mut().insert(CONTENT_LENGTH, bytes.len().into());
        *request.body_mut() = Full::new(bytes);
    }
    let answer = async {
        let stream = connection(&target).await?;
        match target.scheme() {
            Scheme::Http => exchange(stream, request).await.map_err(|error| error.to_string()),
            Scheme::Https => {
                let stream = tls.handshake(target.host(), stream).await.map_err(|why| with_remedy(why, &target))?;
                exchange(stream, request).await.map_err(|error| error.to_string())
            }
        }
    };
    let answer = timeout(patience, answer).await.unwrap_or_else(|_| Err(format!("no answer within {patience:?}")));
    answer.map_err(|why| unreachable(why + &proxy::advice(&target)))
}

/// Gives a handshake error the remedy that applies to a registry.
fn with_remedy(why: Failure, target: &Target) -> String {
    let registry = format!("{}:{}", target.host(), target.port());
    let is_local = match target.host() {
        Host::Address(address) => address.is_loopback(),
        Host::Name(name) => name == "localhost",
    };
    match (why.kind == FailureKind::NotTls, is_local) {
        (false, _) => why.text.replace(
            tls::SET_CA_FILE,
            "set --ca-file (with `publish` and --cluster), or `ca_file` in the config's [[registry]] section,",
        ),
        (true, true) => format!(
            "{why}: add a [[registry]] section with prefix = \"{registry}\" and plain_http = true to the config, or use \
             --plain-http with `publish` and --cluster"
        ),
        (true, false) => format!(
            "{why}: give the registry a certificate, or forward a local port to it with `ssh -L` and set plain_http = true \
             in a [[registry]] section for that port"
        ),
    }
}

/// Connects to the server, directly or through a proxy tunnel.
async fn connection(target: &Target) -> Result<TcpStream, String> {
    let Some(proxy) = proxy::of(target)? else { return connect(target.host(), target.port()).await };
    let broken = |why: String| format!("the proxy {proxy} {why}");
    let stream = connect(proxy.host(), proxy.port()).await;
    let mut stream = stream.map_err(|why| broken(format!("cannot be reached: {why}")))?;
    let server = format!("{}:{}", target.host(), target.port());
    dial::tunnel(&mut stream, &server, proxy.login()).await.map_err(broken)?;
    Ok(stream)
}

async fn connect(host: &Host, port: u16) -> Result<TcpStream, String> {
    match host {
        Host::Address(address) => dial::connect(&[*address], port, IDLE_TIMEOUT).await,
        Host::Name(name) => dial::connect_to_host(name, port, IDLE_TIMEOUT).await,
    }
}

async fn exchange<S>(stream: S, request: Request<Full<Bytes>>) -> Result<Reply, hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) =
        http1::Builder::new().max_buf_size(MAX_HEAD_BYTES).handshake(TokioIo::new(stream)).await?;
    let mut driver = JoinSet::new();
    // Connection errors surface through the response.
    driver.spawn(async { drop(connection.await) });
    Ok(Reply { response: sender.send_request(request).await?, _connection: driver })
}
