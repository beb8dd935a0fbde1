//! One request to a registry, or to a server that it names, on a connection of its own: directly, or through the proxy
//! that the environment names.

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use picored_core::config::Registry;
use picored_core::permissions::policy::{Host, Refusal, Scheme, Target};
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

/// From the connection to the head of an answer, and between two pieces of a body.
pub(super) const SILENCE: Duration = Duration::from_secs(30);
/// Room for the head of an answer; addresses of object stores are long.
const HEAD_LIMIT: usize = 64 << 10;

/// An answer, whose connection lives as long as this.
pub(super) struct Answer {
    pub(super) response: Response<Incoming>,
    _connection: JoinSet<()>,
}

/// Trust in whoever may vouch for the registry.
pub(super) fn trusting(rules: &Registry) -> Result<Tls, RegistryError> {
    let Some(path) = &rules.ca_file else { return Ok(Tls::default()) };
    let unusable = |why| RegistryError::CaFile { path: path.clone(), why };
    let pem = fs::read(path).map_err(|error| unusable(format!("cannot be read: {error}")))?;
    tls::trusting(&pem).map(Tls::of).map_err(unusable)
}

/// Whom a URL leads to. Its path is left as it is written: object stores sign it.
pub(super) fn origin(url: &Url) -> Result<Target, Refusal> {
    Target::canonical(&url.origin().ascii_serialization())
}

/// Sends one request: a GET, or the POST of a `form`.
pub(super) async fn ask(
    tls: &Tls,
    url: &Url,
    authorization: Option<&HeaderValue>,
    form: Option<String>,
) -> Result<Answer, RegistryError> {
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
    if let Some(form) = form {
        *request.method_mut() = Method::POST;
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        *request.body_mut() = Full::new(form.into());
    }
    let answer = async {
        let stream = connection(&target).await?;
        match target.scheme() {
            Scheme::Http => exchange(stream, request).await.map_err(|error| error.to_string()),
            Scheme::Https => {
                let stream = tls.handshake(target.host(), stream).await?;
                exchange(stream, request).await.map_err(|error| error.to_string())
            }
        }
    };
    let answer = timeout(SILENCE, answer).await.unwrap_or_else(|_| Err(format!("no answer within {SILENCE:?}")));
    answer.map_err(unreachable)
}

/// A connection to the server itself, or a tunnel to it.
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
    let addresses: Vec<IpAddr> = match host {
        Host::Address(address) => vec![*address],
        Host::Name(name) => {
            let found = tokio::net::lookup_host((name.as_str(), port)).await.map_err(|error| error.to_string())?;
            found.map(|address| address.ip()).collect()
        }
    };
    dial::connect(&addresses, port, SILENCE).await
}

async fn exchange<S>(stream: S, request: Request<Full<Bytes>>) -> Result<Answer, hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) =
        http1::Builder::new().max_buf_size(HEAD_LIMIT).handshake(TokioIo::new(stream)).await?;
    let mut driver = JoinSet::new();
    // How it went shows in the answer.
    driver.spawn(async { drop(connection.await) });
    Ok(Answer { response: sender.send_request(request).await?, _connection: driver })
}
