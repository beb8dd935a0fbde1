//! One connection to the admin socket: one request, read or refused, and one answer in JSON.
//!
//! Every path and the one method that it takes stand in [`ROUTES`]. Nothing is decided or changed here: reading verbs
//! are answered from the published status, changing ones by whoever takes the commands. Called by the server.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use tokio::net::UnixStream;

use crate::telemetry::events::{EventBody, Format};
use crate::telemetry::metrics;

use super::commands::{self, CHANGE_TIME, Change, Refusal};
use super::{Deliveries, FOLLOWERS, NodeStatus, Sources};

/// Room for the head of a request.
const HEAD_LIMIT: usize = 8 * 1024;

/// What can be asked for.
enum Route {
    Status,
    Members,
    Metrics,
    Handlers,
    Events,
    Deliveries,
    Redeliver { handler: String, number: String },
    Upgrade(String),
    Approve(String),
    Rollback(String),
    Run(String),
    Forget(String),
    Leave,
    Maintenance,
    Hold(String),
    Release(String),
    Beat(String),
    Reload,
}

/// Makes a route from the parts of its path.
type MakeRoute = fn(&[&str]) -> Route;

/// Every path with its method and what it asks for. A part in capital letters stands for a name.
const ROUTES: [(&str, &str, MakeRoute); 18] = [
    ("GET", "/v1/status", |_| Route::Status),
    ("GET", "/v1/members", |_| Route::Members),
    ("GET", "/v1/events", |_| Route::Events),
    ("GET", "/v1/handlers", |_| Route::Handlers),
    ("GET", "/v1/deliveries", |_| Route::Deliveries),
    ("GET", "/metrics", |_| Route::Metrics),
    ("POST", "/v1/reload", |_| Route::Reload),
    ("POST", "/v1/leave", |_| Route::Leave),
    ("POST", "/v1/maintenance", |_| Route::Maintenance),
    ("POST", "/v1/hold/NAME", |names| Route::Hold(names[0].to_owned())),
    ("POST", "/v1/release/NAME", |names| Route::Release(names[0].to_owned())),
    ("POST", "/v1/members/NAME/forget", |names| Route::Forget(names[0].to_owned())),
    ("POST", "/v1/apps/NAME/beat", |names| Route::Beat(names[0].to_owned())),
    ("POST", "/v1/handlers/NAME/run", |names| Route::Run(names[0].to_owned())),
    ("POST", "/v1/handlers/NAME/upgrade", |names| Route::Upgrade(names[0].to_owned())),
    ("POST", "/v1/handlers/NAME/approve", |names| Route::Approve(names[0].to_owned())),
    ("POST", "/v1/handlers/NAME/rollback", |names| Route::Rollback(names[0].to_owned())),
    ("POST", "/v1/deliveries/HANDLER/NUMBER/redeliver", |names| Route::Redeliver {
        handler: names[0].to_owned(),
        number: names[1].to_owned(),
    }),
];

/// The method and the path of each.
pub fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    ROUTES.iter().map(|(method, path, _)| (*method, *path))
}

impl Route {
    /// The method that `path` takes, and what it asks for.
    fn of(path: &str) -> Option<(&'static str, Self)> {
        ROUTES.iter().find_map(|(method, pattern, route)| Some((*method, route(&names(pattern, path)?))))
    }
}

/// The names in `path`, if it is one that `pattern` means.
fn names<'p>(pattern: &str, path: &'p str) -> Option<Vec<&'p str>> {
    let (mut wanted, mut names) = (pattern.split('/'), Vec::new());
    for part in path.split('/') {
        let wanted = wanted.next()?;
        if wanted.starts_with(|first: char| first.is_ascii_uppercase()) {
            names.push(part);
        } else if wanted != part {
            return None;
        }
    }
    wanted.next().is_none().then_some(names)
}

/// Most answers are sent whole; the answer to a client that follows events has no end.
type Body = Either<Full<Bytes>, EventBody>;

/// Serves one request, of somebody who `may_change` things or not. Its head is there within `head_time`. Reading it, or
/// answering a reading one, ends within `patience`; following does not.
pub(super) async fn connection(
    stream: UnixStream,
    sources: Sources,
    may_change: Result<(), Refusal>,
    head_time: Duration,
    timeout: Duration,
) {
    let extension = Arc::new(OnceLock::new());
    let service = service_fn(|request| {
        let (sources, may_change, extension) = (sources.clone(), may_change.clone(), extension.clone());
        async move {
            let response = match answer(request, &sources, may_change, &extension).await {
                Ok(response) => response,
                Err(refusal) => refuse(&refusal),
            };
            Ok::<_, Infallible>(response)
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(head_time)
        .max_buf_size(HEAD_LIMIT)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    let mut ended = tokio::time::timeout(timeout, served.as_mut()).await;
    if ended.is_err() {
        ended = match extension.get() {
            Some(Extension::Change) => tokio::time::timeout(CHANGE_TIME, served).await,
            Some(Extension::Follow) => Ok(served.await),
            None => ended,
        };
    }
    if let Ok(Err(error)) = ended {
        tracing::debug!(target: "picored::admin::routes", %error, "a connection to the admin socket broke");
    }
}

/// What takes longer than reading a request and answering it from memory.
enum Extension {
    Change,
    Follow,
}

async fn answer(
    request: Request<Incoming>,
    sources: &Sources,
    may_change: Result<(), Refusal>,
    extension: &OnceLock<Extension>,
) -> Result<Response<Body>, Refusal> {
    let Sources { status, metrics, events, followers, commands } = sources;
    let (method, route) = Route::of(request.uri().path()).ok_or_else(|| {
        let paths = routes().map(|(_, path)| path).collect::<Vec<_>>().join(", ");
        Refusal::new(StatusCode::NOT_FOUND, format!("there is no such path. Paths: {paths}"))
    })?;
    if request.method().as_str() != method {
        let mut response = refuse(&Refusal::new(StatusCode::METHOD_NOT_ALLOWED, format!("use {method} here")));
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(method));
        return Ok(response);
    }
    let (head, body) = request.into_parts();
    let query = head.uri.query().unwrap_or_default();
    let status = async || status.read().await.ok_or_else(commands::gone);
    let change = match route {
        Route::Members => return Ok(json(StatusCode::OK, &status().await?.members)),
        Route::Metrics => {
            let mut response = Response::new(Either::Left(Full::from(metrics.text(&status().await?))));
            response.headers_mut().insert(CONTENT_TYPE, metrics::CONTENT);
            return Ok(response);
        }
        Route::Status => {
            return Ok(json(StatusCode::OK, &NodeStatus::of_this_process(status().await?)));
        }
        Route::Handlers => return Ok(json(StatusCode::OK, &status().await?.handlers)),
        Route::Deliveries => return Ok(json(StatusCode::OK, &Deliveries::of(&status().await?))),
        Route::Events => {
            let wanted = commands::events(query)?;
            let place = match wanted.follow {
                false => None,
                true => Some(followers.clone().try_acquire_owned().map_err(|_| {
                    let reason = format!("{FOLLOWERS} follow already, and no more may: ask without `follow`");
                    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, reason)
                })?),
            };
            if place.is_some() {
                // Whoever sets it sets it once: a connection has one request.
                let _ = extension.set(Extension::Follow);
            }
            return Ok(lines(Either::Right(EventBody::new(events.lines(wanted), Format::Lines, place))));
        }
        Route::Run(handler) => {
            may_change?;
            commands::no_body(body).await?;
            commands::run(commands::handler(&handler)?, query)?
        }
        Route::Upgrade(handler) => {
            let about = may_change.and_then(|()| Ok((commands::handler(&handler)?, commands::provenance(query)?)));
            let (handler, provenance) = match about {
                Ok(about) => about,
                Err(refusal) => {
                    commands.pass_over(body).await;
                    return Err(refusal);
                }
            };
            Change::Upgrade { handler, component: commands.receive(body).await?, provenance }
        }
        Route::Approve(handler) => {
            may_change?;
            commands::no_body(body).await?;
            Change::Approve { handler: commands::handler(&handler)?, version: commands::version(query)? }
        }
        Route::Rollback(handler) => {
            may_change?;
            commands::no_body(body).await?;
            Change::Rollback { handler: commands::handler(&handler)? }
        }
        Route::Redeliver { handler, number } => {
            may_change?;
            commands::no_body(body).await?;
            Change::Redeliver { delivery: commands::delivery(&handler, &number)? }
        }
        Route::Forget(member) => {
            may_change?;
            commands::no_body(body).await?;
            Change::Forget { member: commands::member(&member)? }
        }
        Route::Leave => {
            may_change?;
            commands::no_body(body).await?;
            commands::leave(query)?
        }
        Route::Maintenance => {
            may_change?;
            commands::no_body(body).await?;
            commands::maintenance(query)?
        }
        Route::Hold(name) => {
            may_change?;
            commands::no_body(body).await?;
            commands::hold(commands::hold_name(&name)?, query)?
        }
        Route::Release(name) => {
            may_change?;
            commands::no_body(body).await?;
            Change::Release { name: commands::hold_name(&name)? }
        }
        Route::Beat(app) => {
            may_change?;
            commands::no_body(body).await?;
            commands::beat(commands::app(&app)?, query)?
        }
        Route::Reload => {
            may_change?;
            commands::no_body(body).await?;
            Change::Reload { dry_run: commands::dry_run(query)? }
        }
    };
    let _ = extension.set(Extension::Change);
    Ok(json(StatusCode::OK, &commands.run(change).await?))
}

fn refuse(refusal: &Refusal) -> Response<Body> {
    json(refusal.code, &std::collections::BTreeMap::from([("error", &refusal.reason)]))
}

/// A line of JSON for each.
fn lines(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    response
}

fn json(code: StatusCode, value: &impl Serialize) -> Response<Body> {
    let mut text = serde_json::to_vec(value).expect("plain data with text as keys has a JSON form");
    text.push(b'\n');
    let mut response = Response::new(Either::Left(Full::from(text)));
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
