//! The admin socket's client, used by the CLI and the demo: [`get`] reads a view and [`send`] sends a command.
//!
//! Waiting time and response size are bounded, and every error says how to fix it.

use std::fs;
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, HandlerName};
use picored_core::types::status::{HandlerStatus, MemberStatus, RolloutStatus};
use picored_core::types::text::printable;
use picored_core::types::uptime::{Query, Report};
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::commands::COMMAND_TIMEOUT;
use super::routes::command_target;
use super::views::{events_target, uptime_target};
use super::{
    Command, Deliveries, HandlerChange, HandlerRun, NodeStatus, Provenance, Rollback, Run, Submit, Upgrade, Upload,
    View,
};
use crate::telemetry::events::Wanted;

/// From connecting to the last byte of the response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long to retry while the daemon's listen queue is full.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between those retries.
const QUEUE_PAUSE: Duration = Duration::from_millis(50);
/// The size limit for a response, enough for thousands of members.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// The size limit for one event.
const MAX_LINE_BYTES: usize = 64 << 10;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The socket file does not exist.
    #[error(
        "picored does not run here: there is no socket {}. Start it with `systemctl start picored` or `picored run`, or \
         name its socket or its config with --socket or --config", .0.display()
    )]
    Missing(PathBuf),
    /// The path is not a socket.
    #[error("{} is not a socket. Name the admin_socket of the daemon's config with --socket, or the config with --config", .0.display())]
    NotASocket(PathBuf),
    /// The socket is stale.
    #[error(
        "no daemon listens on {}: it has died or is stopping. Start it with `systemctl start picored` or `picored run`",
        .0.display()
    )]
    NobodyListens(PathBuf),
    /// This user may not open the socket.
    #[error("you may not use {}: run this as root, or join the group {group}", .path.display())]
    Permission {
        /// The socket.
        path: PathBuf,
        /// The name of the group that may use it, or its id if it has no name.
        group: String,
    },
    /// The listen queue is full.
    #[error("the daemon is paused or overloaded: it has too many requests waiting at {}. Try again", .0.display())]
    Crowded(PathBuf),
    /// The daemon did not respond in time.
    #[error("the daemon is paused or overloaded: it has not answered within {_1:?} at {}", .0.display())]
    Timeout(PathBuf, Duration),
    /// The daemon refused the request.
    #[error("{text}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The error message, or the start of the response body.
        text: String,
    },
    /// The connection closed before the response was complete.
    #[error("the daemon has ended, or closed this connection to {}", .0.display())]
    Ended(PathBuf),
    /// The socket belongs to another program or another version of picored.
    #[error("the program that listens on {} does not answer as this picored expects ({reason}). Compare their versions", .path.display())]
    Protocol {
        /// The socket.
        path: PathBuf,
        /// What went wrong.
        reason: String,
    },
}

/// Reads a view.
pub async fn get<V: View>(socket: &Path) -> Result<V, ClientError> {
    get_within(socket, TIMEOUT).await
}

/// Sends a command that has no body, and waits for its result.
pub async fn send<C: Command<Body = ()>>(socket: &Path, command: &C) -> Result<C::Response, ClientError> {
    post(socket, command, Vec::new()).await
}

/// Sends a command with an upload, and waits for its result.
pub async fn upload<C: Command<Body = Upload>>(
    socket: &Path,
    command: &C,
    bytes: Vec<u8>,
) -> Result<C::Response, ClientError> {
    post(socket, command, bytes).await
}

/// Shorthand for [`get`] of the node's status.
pub async fn status(socket: &Path) -> Result<NodeStatus, ClientError> {
    get(socket).await
}

/// Shorthand for [`get`] of the members.
pub async fn members(socket: &Path) -> Result<Vec<MemberStatus>, ClientError> {
    get(socket).await
}

/// Shorthand for [`get`] of the handlers.
pub async fn handlers(socket: &Path) -> Result<Vec<HandlerStatus>, ClientError> {
    get(socket).await
}

/// Shorthand for [`get`] of the deliveries.
pub async fn deliveries(socket: &Path) -> Result<Deliveries, ClientError> {
    get(socket).await
}

/// Shorthand for [`upload`] of an [`Upgrade`].
pub async fn upgrade(
    socket: &Path,
    handler: &HandlerName,
    component: Vec<u8>,
    provenance: &Provenance,
) -> Result<HandlerChange, ClientError> {
    upload(
        socket,
        &Upgrade { handler: handler.clone(), provenance: provenance.clone(), no_downgrade: false },
        component,
    )
    .await
}

/// Shorthand for [`get`] of the rollouts.
pub async fn rollouts(socket: &Path) -> Result<Vec<RolloutStatus>, ClientError> {
    get(socket).await
}

/// Shorthand for [`upload`] of a [`Submit`]. `component` may be empty if a node has it already.
pub async fn submit(
    socket: &Path,
    handler: &HandlerName,
    order: &[u8],
    component: &[u8],
) -> Result<RolloutStatus, ClientError> {
    let command = Submit { handler: handler.clone(), order_bytes: order.len() as u64 };
    upload(socket, &command, [order, component].concat()).await
}

/// Shorthand for [`send`] of a [`Rollback`].
pub async fn rollback(socket: &Path, handler: &HandlerName) -> Result<HandlerChange, ClientError> {
    send(socket, &Rollback { handler: handler.clone() }).await
}

/// Shorthand for [`send`] of a [`Run`].
pub async fn run(
    socket: &Path,
    handler: &HandlerName,
    event: EventKind,
    app: Option<&AppName>,
    dry_run: bool,
) -> Result<HandlerRun, ClientError> {
    send(socket, &Run { handler: handler.clone(), event, app: app.cloned(), member: None, dry_run, replay: false })
        .await
}

/// Reads an uptime report.
pub async fn uptime(socket: &Path, query: &Query) -> Result<Report, ClientError> {
    call(socket, request(Method::GET, &uptime_target(query), Vec::new()), TIMEOUT).await
}

/// Passes each event line to `on_line` until the stream ends or `on_line` breaks. A followed stream ends only when the
/// daemon exits, which is an error.
pub async fn events(
    socket: &Path,
    wanted: &Wanted,
    mut on_line: impl FnMut(&str) -> ControlFlow<()>,
) -> Result<(), ClientError> {
    let request = request(Method::GET, &events_target(wanted), Vec::new());
    let protocol = |reason: String| ClientError::Protocol { path: socket.to_owned(), reason };
    let started = tokio::time::timeout(TIMEOUT, send_request(socket, request));
    let (response, _connection) = started.await.map_err(|_| ClientError::Timeout(socket.to_owned(), TIMEOUT))??;
    let status = response.status();
    let mut body = response.into_body();
    let mut buffer = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| ClientError::Ended(socket.to_owned()))?;
        buffer.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        while let Some(end) = buffer.iter().position(|byte| *byte == b'\n').filter(|_| status == StatusCode::OK) {
            let line: Vec<u8> = buffer.drain(..=end).collect();
            let line = String::from_utf8(line).map_err(|error| protocol(error.to_string()))?;
            if on_line(line.trim_end()).is_break() {
                return Ok(());
            }
        }
        if buffer.len() > MAX_LINE_BYTES {
            return Err(protocol(format!("a line of more than {MAX_LINE_BYTES} bytes")));
        }
    }
    match status {
        StatusCode::OK if wanted.follow => Err(ClientError::Ended(socket.to_owned())),
        StatusCode::OK => Ok(()),
        _ => Err(refused(socket, status, &buffer)),
    }
}

pub(super) async fn get_within<V: View>(socket: &Path, timeout: Duration) -> Result<V, ClientError> {
    call(socket, request(Method::GET, V::PATH, Vec::new()), timeout).await
}

async fn post<C: Command>(socket: &Path, command: &C, body: Vec<u8>) -> Result<C::Response, ClientError> {
    // Longer than the daemon's timeout, so that the daemon times out first.
    call(socket, request(Method::POST, &command_target(command), body), COMMAND_TIMEOUT + TIMEOUT).await
}

fn request(method: Method, target: &str, body: Vec<u8>) -> Request<Full<Bytes>> {
    let request = Request::builder().method(method).uri(target).header(HOST, "picored").body(Full::from(body));
    request.expect("names are valid in a path, and queries are encoded")
}

async fn call<T: DeserializeOwned>(
    socket: &Path,
    request: Request<Full<Bytes>>,
    timeout: Duration,
) -> Result<T, ClientError> {
    let response = tokio::time::timeout(timeout, exchange(socket, request));
    let (status, body) = response.await.map_err(|_| ClientError::Timeout(socket.to_owned(), timeout))??;
    if status != StatusCode::OK {
        return Err(refused(socket, status, &body));
    }
    serde_json::from_slice(&body)
        .map_err(|error| ClientError::Protocol { path: socket.to_owned(), reason: error.to_string() })
}

fn refused(socket: &Path, status: StatusCode, body: &[u8]) -> ClientError {
    ClientError::Refused { status: status.as_u16(), text: reason(socket, status, body) }
}

/// Extracts a refusal's message and escapes control characters in each line. A response without a message is not the
/// daemon's, so its origin is named.
fn reason(socket: &Path, status: StatusCode, body: &[u8]) -> String {
    let json = serde_json::from_slice::<serde_json::Value>(body).ok();
    let message = json.as_ref().and_then(|json| json["error"].as_str()).map(str::to_owned);
    let message = message.unwrap_or_else(|| {
        let start: String = String::from_utf8_lossy(body).trim().chars().take(200).collect();
        format!("unexpected answer from {} ({status}): {start}", socket.display())
    });
    message.lines().map(printable).collect::<Vec<_>>().join("\n")
}

async fn exchange(socket: &Path, request: Request<Full<Bytes>>) -> Result<(StatusCode, Bytes), ClientError> {
    let (response, _connection) = send_request(socket, request).await?;
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    Ok((status, body.map_err(|error| response_error(socket, &*error))?.to_bytes()))
}

/// Sends the request and waits for the response headers. Dropping the `JoinSet` closes the connection.
async fn send_request(
    socket: &Path,
    request: Request<Full<Bytes>>,
) -> Result<(Response<Incoming>, JoinSet<()>), ClientError> {
    let stream = connect(socket).await.map_err(|error| connect_error(socket, &error))?;
    let (mut sender, connection) = http1::handshake::<_, Full<Bytes>>(TokioIo::new(stream))
        .await
        .map_err(|error| response_error(socket, &error))?;
    let mut driver = JoinSet::new();
    // Connection errors surface through the response.
    driver.spawn(async { drop(connection.await) });
    let response = sender.send_request(request).await.map_err(|error| response_error(socket, &error))?;
    Ok((response, driver))
}

async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let until = Instant::now() + QUEUE_TIMEOUT;
    loop {
        match UnixStream::connect(socket).await {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && Instant::now() < until => {
                tokio::time::sleep(QUEUE_PAUSE).await;
            }
            connected => return connected,
        }
    }
}

/// Classifies the error of a missing or incomplete response.
fn response_error(socket: &Path, error: &(dyn std::error::Error + 'static)) -> ClientError {
    let is_end = |cause: &(dyn std::error::Error + 'static)| {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        let closed = cause.downcast_ref::<hyper::Error>();
        let cut = cause.downcast_ref::<io::Error>();
        closed.is_some_and(|error| error.is_incomplete_message() || error.is_canceled() || error.is_closed())
            || cut.is_some_and(|error| matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof))
    };
    let path = socket.to_owned();
    match std::iter::successors(Some(error), |cause| cause.source()).any(is_end) {
        true => ClientError::Ended(path),
        false => ClientError::Protocol { path, reason: error.to_string() },
    }
}

/// Classifies the error of a failed `connect`.
fn connect_error(socket: &Path, error: &io::Error) -> ClientError {
    let path = socket.to_owned();
    let found = fs::metadata(socket);
    match error.kind() {
        io::ErrorKind::NotFound => ClientError::Missing(path),
        io::ErrorKind::PermissionDenied => ClientError::Permission { path, group: group_of(socket) },
        io::ErrorKind::ConnectionRefused if found.is_ok_and(|found| !found.file_type().is_socket()) => {
            ClientError::NotASocket(path)
        }
        io::ErrorKind::ConnectionRefused => ClientError::NobodyListens(path),
        io::ErrorKind::WouldBlock => ClientError::Crowded(path),
        _ => ClientError::Protocol { path, reason: error.to_string() },
    }
}

/// The group of `socket`, or of the directory that hides it from this user.
fn group_of(socket: &Path) -> String {
    let Some(found) = socket.ancestors().find_map(|path| fs::metadata(path).ok()) else { return "?".into() };
    let group = crate::sys::accounts::groups().unwrap_or_default().into_iter().find(|group| group.gid == found.gid());
    group.map_or_else(|| found.gid().to_string(), |group| group.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_access_names_the_group_of_the_socket_or_its_directory() {
        for socket in ["/", "/hidden/admin.sock"] {
            let error = connect_error(Path::new(socket), &io::ErrorKind::PermissionDenied.into()).to_string();
            assert!(error.ends_with("join the group root"), "{error}");
        }
    }
}
