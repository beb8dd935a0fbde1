//! The `GET` routes: JSON views of the published status, the event stream and the metrics. None changes anything.

use std::time::Duration;

use http_body_util::{Either, Full};
use hyper::StatusCode;
use hyper::header::HeaderValue;
use picored_core::config::parse_duration;
use picored_core::types::status::{DeliveryStatus, HandlerStatus, MemberStatus, RolloutStatus, Status};
use picored_core::types::uptime::Query;
use picored_core::types::value_status::ValueStatus;
use picored_core::uptime::RETENTION;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::ApiError;
use super::connection::{Response, Timeout, response};
use super::routes::{Request, Route};
use super::server::MAX_EVENT_STREAMS;
use crate::sys::memory;
use crate::telemetry::events::{self, EventBody, Format, Wanted};
use crate::telemetry::metrics;

pub(super) const ROUTES: &[Route] = &[
    Route::view::<NodeStatus>(),
    Route::view::<Vec<MemberStatus>>(),
    Route::get(EVENTS_PATH, |request| Box::pin(serve_events(request))),
    Route::view::<Vec<HandlerStatus>>(),
    Route::view::<Deliveries>(),
    Route::view::<Vec<RolloutStatus>>(),
    Route::view::<Vec<ValueStatus>>(),
    Route::get(UPTIME_PATH, |request| Box::pin(serve_uptime(request))),
    Route::get("/metrics", |request| Box::pin(serve_metrics(request))),
];

const EVENTS_PATH: &str = "/v1/events";
const UPTIME_PATH: &str = "/v1/uptime";

/// A JSON response that is derived from the node's status.
pub trait View: Serialize + DeserializeOwned + 'static {
    /// The route's path.
    const PATH: &'static str;

    /// Builds the response.
    fn from_status(status: Status) -> Self;
}

/// The node's status and facts about its process.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// picored's version.
    pub version: String,
    /// The daemon's process id.
    pub pid: u32,
    /// See [`memory::Memory`].
    pub resident_bytes: Option<u64>,
    /// See [`memory::Memory`].
    pub anonymous_bytes: Option<u64>,
    /// The node's status.
    #[serde(flatten)]
    pub status: Status,
}

impl View for NodeStatus {
    const PATH: &'static str = "/v1/status";

    fn from_status(status: Status) -> Self {
        let memory::Memory { resident_bytes, anonymous_bytes } = memory::current();
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Self { version, pid: std::process::id(), resident_bytes, anonymous_bytes, status }
    }
}

impl View for Vec<MemberStatus> {
    const PATH: &'static str = "/v1/members";

    fn from_status(status: Status) -> Self {
        status.members
    }
}

impl View for Vec<HandlerStatus> {
    const PATH: &'static str = "/v1/handlers";

    fn from_status(status: Status) -> Self {
        status.handlers
    }
}

impl View for Vec<RolloutStatus> {
    const PATH: &'static str = "/v1/rollouts";

    fn from_status(status: Status) -> Self {
        status.rollouts
    }
}

impl View for Vec<ValueStatus> {
    const PATH: &'static str = "/v1/values";

    fn from_status(status: Status) -> Self {
        status.values
    }
}

/// The node's unfinished deliveries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deliveries {
    /// Running and queued deliveries, ordered by handler and scope.
    pub pending: Vec<DeliveryStatus>,
    /// Deliveries that were given up, oldest first.
    pub dead: Vec<DeliveryStatus>,
}

impl Deliveries {
    pub(crate) fn of(status: &Status) -> Self {
        let dead = status.dead.iter().map(|letter| DeliveryStatus::from(&**letter)).collect();
        Self { pending: status.deliveries.clone(), dead }
    }
}

impl View for Deliveries {
    const PATH: &'static str = "/v1/deliveries";

    fn from_status(status: Status) -> Self {
        Self::of(&status)
    }
}

async fn serve_metrics(Request { sources, .. }: Request) -> Result<Response, ApiError> {
    let status = sources.read_status().await?;
    Ok(response(metrics::CONTENT, Either::Left(Full::from(sources.metrics.text(&status)))))
}

async fn serve_uptime(Request { query, sources, .. }: Request) -> Result<Response, ApiError> {
    let report = sources.status.uptime(uptime_query(&query)?).await;
    let report = report.map_err(|reason| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason))?;
    Ok(response(HeaderValue::from_static("application/json"), Either::Left(Full::from(report))))
}

/// The path and query that request an uptime report.
pub(super) fn uptime_target(Query { app, since }: &Query) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("since", &format!("{}s", since.as_secs().clamp(1, RETENTION.as_secs())));
    query.extend_pairs(app.iter().map(|app| ("app", app)));
    format!("{UPTIME_PATH}?{}", query.finish())
}

/// Parses `app=NAME` and `since=DURATION`, both optional.
pub(crate) fn uptime_query(text: &str) -> Result<Query, ApiError> {
    let mut query = Query { app: None, since: Duration::from_secs(30 * 86_400) };
    for (key, value) in form_urlencoded::parse(text.as_bytes()) {
        match (&*key, parse_duration(&value)) {
            ("app", _) => query.app = Some(value.into_owned()),
            ("since", Some(since)) => query.since = since,
            ("since", None) => return Err(ApiError::bad_request("write `since` as a duration, such as 12h or 30d")),
            _ => return Err(ApiError::bad_request("valid parameters: `app`, `since`")),
        }
    }
    Ok(query)
}

async fn serve_events(Request { query, sources, timeout, .. }: Request) -> Result<Response, ApiError> {
    let wanted = wanted_events(&query)?;
    let permit = wanted.follow.then(|| sources.event_streams.try_acquire_owned()).transpose().map_err(|_| {
        let reason = format!("too many event streams (limit {MAX_EVENT_STREAMS}): retry without `follow`");
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    })?;
    if wanted.follow {
        timeout.get_or_init(|| Timeout::Never);
    }
    let body = EventBody::new(sources.events.lines(wanted), Format::Lines, permit);
    Ok(response(HeaderValue::from_static("application/x-ndjson"), Either::Right(body)))
}

/// The path and query that request the `wanted` events.
pub(super) fn events_target(wanted: &Wanted) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    if wanted.follow {
        query.append_key_only("follow");
    }
    query.extend_pairs(wanted.since.iter().map(|since| ("since", since)));
    query.extend_pairs(wanted.kinds.iter().map(|kind| ("kind", kind)));
    format!("{EVENTS_PATH}?{}", query.finish())
}

/// Parses `follow`, `since=TIME` and any number of `kind=KIND`, all optional.
pub(crate) fn wanted_events(query: &str) -> Result<Wanted, ApiError> {
    let mut wanted = Wanted::default();
    for (key, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*key {
            "follow" => wanted.follow = true,
            "since" if !is_timestamp(&value) => {
                return Err(ApiError::bad_request("write `since` as a time in UTC, such as 2026-01-31T12:00:00.000Z"));
            }
            "since" => wanted.since = Some(value.into_owned()),
            "kind" if events::kinds().all(|kind| kind != value) => {
                let kinds = events::kinds().collect::<Vec<_>>().join(", ");
                return Err(ApiError::bad_request(format!("there is no such kind of event. Kinds: {kinds}")));
            }
            "kind" => wanted.kinds.push(value.into_owned()),
            _ => return Err(ApiError::bad_request("valid parameters: `follow`, `since`, `kind`")),
        }
    }
    Ok(wanted)
}

fn is_timestamp(text: &str) -> bool {
    let pattern = "0000-00-00T00:00:00.000Z";
    let matches = |(found, expected): (char, char)| found == expected || (expected == '0' && found.is_ascii_digit());
    text.len() == pattern.len() && text.chars().zip(pattern.chars()).all(matches)
}
