//! Serves one connection, which carries one request: routing, the write permission check, timeouts and the response.
//!
//! `dispatch` is the only caller of a route, so no route can skip the permission check.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use tokio::net::UnixStream;

use super::ApiError;
use super::commands::COMMAND_TIMEOUT;
use super::permission::WritePermission;
use super::routes::{Request, Route, routes};
use super::server::Sources;
use crate::telemetry::events::EventBody;

/// The size limit for a request's line and headers.
const MAX_HEADER_BYTES: usize = 8 * 1024;

/// A complete body, or a stream of events.
type ResponseBody = Either<Full<Bytes>, EventBody>;
pub(super) type Response = hyper::Response<ResponseBody>;

/// What applies after the connection's own timeout has passed.
pub(super) enum Timeout {
    /// The driver gets [`COMMAND_TIMEOUT`] to reply.
    Command,
    /// An event stream stays open.
    Never,
}

/// Serves one request. The headers must arrive within `header_timeout`, and the exchange must finish within
/// `connection_timeout` unless the route sets a [`Timeout`].
pub(super) async fn serve(
    stream: UnixStream,
    sources: Sources,
    permission: WritePermission,
    header_timeout: Duration,
    connection_timeout: Duration,
) {
    let timeout = Arc::new(OnceLock::new());
    let service = service_fn(|request| {
        let response = dispatch(request, sources.clone(), permission.clone(), timeout.clone());
        async { Ok::<_, Infallible>(response.await.unwrap_or_else(|error| error_response(&error))) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(header_timeout)
        .max_buf_size(MAX_HEADER_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    let mut result = tokio::time::timeout(connection_timeout, served.as_mut()).await;
    if result.is_err() {
        result = match timeout.get() {
            Some(Timeout::Command) => tokio::time::timeout(COMMAND_TIMEOUT, served).await,
            Some(Timeout::Never) => Ok(served.await),
            None => result,
        };
    }
    if let Ok(Err(error)) = result {
        tracing::debug!(target: "picored::admin::routes", %error, "admin connection failed");
    }
}

async fn dispatch(
    request: hyper::Request<Incoming>,
    sources: Sources,
    permission: WritePermission,
    timeout: Arc<OnceLock<Timeout>>,
) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let (route, names) = Route::find(head.uri.path()).ok_or_else(|| {
        let paths = routes().map(|(_, path)| path).collect::<Vec<_>>().join(", ");
        ApiError::new(StatusCode::NOT_FOUND, format!("there is no such path. Paths: {paths}"))
    })?;
    if head.method != route.method {
        let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, format!("use {} here", route.method));
        let mut response = error_response(&error);
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(route.method));
        return Ok(response);
    }
    if route.method != "GET"
        && let Err(error) = permission
    {
        if route.takes_upload {
            sources.commands.drain(body).await;
        }
        return Err(error);
    }
    let query = head.uri.query().unwrap_or_default().to_owned();
    (route.serve)(Request { names, query, body, sources, timeout }).await
}

fn error_response(error: &ApiError) -> Response {
    let mut response = json(&BTreeMap::from([("error", &error.reason)]));
    *response.status_mut() = error.code;
    response
}

/// A 200 response with one line of JSON.
pub(super) fn json(value: &impl Serialize) -> Response {
    let mut text = serde_json::to_vec(value).expect("responses serialize to JSON");
    text.push(b'\n');
    response(HeaderValue::from_static("application/json"), Either::Left(Full::from(text)))
}

/// A 200 response.
pub(super) fn response(content_type: HeaderValue, body: ResponseBody) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
