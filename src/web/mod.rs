//! The status page: the site as this node sees it, for browsers. `[web] listen` turns it on.
//!
//! The page changes nothing and has no password: everybody who can connect to the address can read it. Other websites
//! must not read it through a visitor's browser. So the `Host` of a request must be an IP address, `localhost` or one of
//! `[web] hosts` (DNS rebinding), and requests from other origins are refused. The page loads nothing from elsewhere.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use picored_core::types::status::Status;
use ring::digest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep, timeout};

use crate::admin::{uptime_query, wanted_events};
use crate::diagnostics::explain::Site;
use crate::net::accept::each_connection;
use crate::sys::clock;
use crate::telemetry::check_history::CheckHistory;
use crate::telemetry::events::{EventBody, Events, Format, Wanted};
use crate::telemetry::status::StatusReader;

/// The whole page, with its script and its style.
const PAGE: &str =
    concat!(include_str!("page.html"), "<script>", include_str!("page.js"), "</script>\n</body>\n</html>\n");
/// Connections that are served at a time; more wait.
const CONNECTIONS: usize = 32;
/// Pages that are open at a time. Each holds one connection.
const PAGES: usize = 16;
/// The maximum size of a request's head. Browsers send the cookies of all applications on a host to each of its ports.
const MAX_HEAD_BYTES: usize = 128 * 1024;
/// From the connection's start to the end of its request's head.
const HEAD_TIME: Duration = Duration::from_secs(5);
/// How long an answer about the site is kept for other pages, if nothing happens meanwhile.
const SHARED: Duration = Duration::from_secs(1);
/// A connection ends when its client accepts nothing for this time, in milliseconds.
const NOTHING_ACCEPTED_MS: u32 = 60_000;
/// From the connection's start to its end, except for answers that come in pieces.
const CONNECTION_TIME: Duration = Duration::from_secs(30);

/// Allows the page's own script and style, and requests to this server. Nothing else is loaded, and no other page may
/// show this one in a frame.
static POLICY: LazyLock<HeaderValue> = LazyLock::new(|| {
    let hash = |element: &str| {
        let (start, end) = (format!("<{element}>"), format!("</{element}>"));
        let inside = PAGE.split_once(&start).and_then(|(_, rest)| rest.split_once(&end)).expect("the page has one").0;
        BASE64_STANDARD.encode(digest::digest(&digest::SHA256, inside.as_bytes()))
    };
    let (script, style) = (hash("script"), hash("style"));
    let policy = format!(
        "default-src 'none'; script-src 'sha256-{script}'; style-src 'sha256-{style}'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    HeaderValue::try_from(policy).expect("it is ASCII")
});

/// Where the answers come from. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Sources {
    /// Names under which the page may be asked for, besides `localhost` and IP addresses.
    pub hosts: Arc<[String]>,
    /// The node's status.
    pub status: StatusReader,
    /// The latest events.
    pub events: Events,
    /// The results of this node's checks.
    pub checks: CheckHistory,
}

impl Sources {
    /// The site as the page shows it; none if the daemon is being stopped.
    async fn site(&self) -> Option<Bytes> {
        let status = self.status.read().await?;
        Some(serde_json::to_vec(&Site::of(&status, clock::now())).expect("plain data has a JSON form").into())
    }
}

/// What all connections share.
#[derive(Clone)]
struct Pages {
    /// The right to stay open.
    places: Arc<Semaphore>,
    /// The latest answer about the site, with the number of the last event before it. All open pages ask after each
    /// event, and one answer serves them all. Nothing is kept when no page asks.
    latest: Arc<Mutex<Option<(u64, Bytes)>>>,
}

impl Default for Pages {
    fn default() -> Self {
        Self { places: Arc::new(Semaphore::new(PAGES)), latest: Arc::default() }
    }
}

impl Pages {
    async fn site(&self, sources: &Sources) -> Option<Bytes> {
        // Those who wait here get the answer that is being made.
        let mut latest = self.latest.lock().await;
        let last = sources.events.last();
        if let Some((number, site)) = &*latest
            && *number >= last
        {
            return Some(site.clone());
        }
        let site = sources.site().await?;
        *latest = Some((last, site.clone()));
        let kept = self.latest.clone();
        tokio::spawn(async move {
            sleep(SHARED).await;
            kept.lock().await.take();
        });
        Some(site)
    }
}

/// Most answers are complete; those of events come in pieces.
type Answer = Response<Either<Full<Bytes>, EventBody>>;

/// Answers browsers until dropped.
pub async fn serve(listener: TcpListener, sources: Sources) {
    let pages = Pages::default();
    let served = each_connection(&listener, CONNECTIONS, |stream| connection(stream, sources.clone(), pages.clone()));
    if let Err(error) = served.await {
        tracing::error!(target: "picored::web", %error, "the status page takes no connections");
    }
}

async fn connection(stream: TcpStream, sources: Sources, pages: Pages) {
    // Otherwise, a browser on a sleeping computer would keep its place.
    let _ = rustix::net::sockopt::set_tcp_user_timeout(&stream, NOTHING_ACCEPTED_MS);
    let follows = Arc::new(AtomicBool::new(false));
    let service = service_fn(|request| {
        let (sources, pages, follows) = (sources.clone(), pages.clone(), follows.clone());
        async move {
            let answer = answer(&request, &sources, &pages).await;
            follows.store(matches!(answer.body(), Either::Right(_)), Ordering::Relaxed);
            Ok::<_, Infallible>(answer)
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME)
        .max_buf_size(MAX_HEAD_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    // However it ends, only this connection ends.
    if timeout(CONNECTION_TIME, served.as_mut()).await.is_err() && follows.load(Ordering::Relaxed) {
        let _ = served.await;
    }
}

async fn answer(request: &Request<Incoming>, sources: &Sources, pages: &Pages) -> Answer {
    let mut hosts = request.headers().get_all(HOST).iter();
    let host = hosts.next().filter(|_| hosts.next().is_none()).and_then(|host| host.to_str().ok());
    if !host.is_some_and(|host| is_own(host, &sources.hosts)) {
        let text = "Open this page by its IP address or as localhost, or add this name to `hosts` in [web].\n";
        return plain(StatusCode::FORBIDDEN, text);
    }
    if request.uri().path() != "/" && is_from_elsewhere(request) {
        return plain(StatusCode::FORBIDDEN, "Only the status page itself may ask for this.\n");
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut answer = plain(StatusCode::METHOD_NOT_ALLOWED, "This page only shows: use GET.\n");
        answer.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return answer;
    }
    match request.uri().path() {
        "/" => {
            let mut answer = whole("text/html; charset=utf-8", PAGE);
            answer.headers_mut().insert(CONTENT_SECURITY_POLICY, POLICY.clone());
            answer
        }
        "/v1/site" => match pages.site(sources).await {
            Some(site) => whole("application/json", site),
            None => plain(StatusCode::SERVICE_UNAVAILABLE, "The daemon is being stopped.\n"),
        },
        "/v1/checks" => match sources.status.read().await {
            Some(Status { node, members, .. }) => {
                let own = members.into_iter().filter(|member| member.name == node).flat_map(|member| member.apps);
                let (apps, history): (Vec<_>, _) = (own.map(|app| app.name).collect(), sources.checks.clone());
                let read = tokio::task::spawn_blocking(move || history.read(clock::now(), &apps));
                let found = read.await.unwrap_or_default();
                whole("application/json", serde_json::to_vec(&found).expect("plain data has a JSON form"))
            }
            None => plain(StatusCode::SERVICE_UNAVAILABLE, "The daemon is being stopped.\n"),
        },
        "/v1/uptime" => match uptime_query(request.uri().query().unwrap_or_default()) {
            Ok(query) => match sources.status.uptime(query).await {
                Ok(report) => whole("application/json", report),
                Err(reason) => plain(StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
            },
            Err(refusal) => plain(StatusCode::BAD_REQUEST, refusal.reason + "\n"),
        },
        "/v1/events" => match wanted_events(request.uri().query().unwrap_or_default()) {
            Ok(wanted) => {
                let lines = sources.events.lines(Wanted { follow: false, ..wanted });
                pieces("application/x-ndjson", EventBody::new(lines, Format::Sentences, None))
            }
            Err(refusal) => plain(StatusCode::BAD_REQUEST, refusal.reason + "\n"),
        },
        "/v1/live" => match pages.places.clone().try_acquire_owned() {
            Ok(place) => {
                let lines = sources.events.lines(Wanted { follow: true, ..Wanted::default() });
                pieces("text/event-stream", EventBody::new(lines, Format::ServerSent, Some(place)))
            }
            Err(_) => plain(StatusCode::SERVICE_UNAVAILABLE, "Too many pages are open.\n"),
        },
        _ => plain(StatusCode::NOT_FOUND, "There is no such page: the status page is at /\n"),
    }
}

/// Whether a browser that sends this `Host` means this server, and not a foreign name that leads here.
fn is_own(host: &str, names: &[String]) -> bool {
    let Ok(uri) = Uri::try_from(host) else { return false };
    let Some(name) = uri.host().filter(|_| !host.contains('@')) else { return false };
    let name = name.trim_end_matches('.');
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    let is_known = |known: &str| known.eq_ignore_ascii_case(name);
    address.parse::<IpAddr>().is_ok() || is_known("localhost") || names.iter().any(|known| is_known(known))
}

/// Whether the request comes from another website. That could not read the answer, but it could use up all places.
fn is_from_elsewhere(request: &Request<Incoming>) -> bool {
    let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let is_foreign = header("sec-fetch-site").is_some_and(|site| !matches!(site, "same-origin" | "none"));
    let origin = header("origin").and_then(|origin| origin.split_once("://"));
    is_foreign || origin.is_some_and(|(_, from)| header("host") != Some(from))
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Answer {
    let mut answer = whole("text/plain; charset=utf-8", text);
    *answer.status_mut() = status;
    answer
}

fn whole(content: &'static str, body: impl Into<Bytes>) -> Answer {
    with_headers(content, Either::Left(Full::from(body.into())))
}

fn pieces(content: &'static str, body: EventBody) -> Answer {
    let mut answer = with_headers(content, Either::Right(body));
    // Without this, nginx holds events back until its buffer is full.
    answer.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    answer
}

fn with_headers(content: &'static str, body: Either<Full<Bytes>, EventBody>) -> Answer {
    let mut answer = Response::new(body);
    for (name, value) in [
        (CONTENT_TYPE, content),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
    ] {
        answer.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    answer.headers_mut().insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    answer
}

#[cfg(test)]
mod tests;
