//! The admin socket's listener: binds the socket file, accepts connections and limits their number.
//!
//! Read-only users have a separate connection limit, so they cannot block commands. The daemon runs the server.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use picored_core::types::status::Status;
use rustix::fs::{Mode, fchmod};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::permission::{self, WritePermission};
use super::{ApiError, Commands, connection};
use crate::telemetry::events::Events;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::status::StatusReader;

/// The socket file's permissions: its owner and its group may connect.
const MODE: u32 = 0o660;
/// The length of the listen queue.
const BACKLOG: i32 = 64;
/// Concurrent connections with write permission. Further ones wait in the listen queue.
pub(super) const MAX_CONNECTIONS: usize = 16;
/// Concurrent read-only connections.
const MAX_READERS: usize = 12;
/// Read-only connections that wait to be served. Further ones are closed.
const MAX_WAITING_READERS: usize = 64;
/// Concurrent clients that follow events.
pub(super) const MAX_EVENT_STREAMS: usize = 4;
/// From accepting a connection to the end of the request's headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// From accepting a connection to closing it, except for commands and event streams.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after `accept` fails, for example because file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);

/// A bound admin socket.
#[derive(Debug)]
pub struct Server {
    listener: UnixListener,
    file: SocketFile,
    pub(super) write_permission: fn(&UnixStream) -> WritePermission,
    pub(super) header_timeout: Duration,
    pub(super) connection_timeout: Duration,
}

/// The parts of the daemon that routes use. Cheap to clone.
#[derive(Clone)]
pub(super) struct Sources {
    pub(super) status: StatusReader,
    pub(super) metrics: Metrics,
    pub(super) events: Events,
    pub(super) event_streams: Arc<Semaphore>,
    pub(super) commands: Commands,
}

impl Sources {
    pub(super) async fn read_status(&self) -> Result<Status, ApiError> {
        self.status.read().await.ok_or_else(ApiError::stopping)
    }
}

/// Removes the socket file on drop, unless another file has replaced it.
#[derive(Debug)]
struct SocketFile {
    path: PathBuf,
    device: u64,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let ours = |found: &fs::Metadata| (found.dev(), found.ino()) == (self.device, self.inode);
        if fs::symlink_metadata(&self.path).is_ok_and(|found| ours(&found)) {
            // If this fails, the next start removes the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

impl Server {
    /// Binds `path` (0660), replacing a stale socket. Needs a tokio runtime.
    ///
    /// # Errors
    /// If the socket is in use, the path is not a socket, or binding fails. Every error names the path.
    pub fn bind(path: &Path) -> io::Result<Self> {
        let failed = |text: String| move |error: io::Error| io::Error::new(error.kind(), format!("{text}: {error}"));
        let shown = path.display();
        match fs::symlink_metadata(path) {
            Ok(found) if !found.file_type().is_socket() => {
                let text =
                    format!("{shown} exists already and is not a socket: move it away, or set another admin_socket");
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
            }
            Ok(_) if is_in_use(path) => {
                let text = format!(
                    "another picored is listening on {shown}: stop it, or give this server an admin_socket of its own"
                );
                return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
            }
            Ok(_) => fs::remove_file(path).map_err(failed(format!("cannot remove the stale admin socket {shown}")))?,
            // The path is missing or inaccessible; binding reports the latter.
            Err(_) => {}
        }
        let (listener, found) = listen(path).map_err(failed(format!("cannot bind the admin socket {shown}")))?;
        let file = SocketFile { path: path.to_owned(), device: found.dev(), inode: found.ino() };
        let (write_permission, header_timeout, connection_timeout) =
            (permission::of_peer, HEADER_TIMEOUT, CONNECTION_TIMEOUT);
        Ok(Self { listener, file, write_permission, header_timeout, connection_timeout })
    }

    /// Serves requests until the future is dropped, which also removes the socket file.
    pub async fn serve(self, status: StatusReader, metrics: Metrics, events: Events, commands: Commands) {
        let Self { listener, file: _file, write_permission, header_timeout, connection_timeout } = self;
        let event_streams = Arc::new(Semaphore::new(MAX_EVENT_STREAMS));
        let sources = Sources { status, metrics, events, event_streams, commands };
        let reader_permits = Arc::new(Semaphore::new(MAX_READERS));
        let (mut connections, mut readers) = (JoinSet::new(), JoinSet::new());
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((stream, _)) => {
                        let permission = write_permission(&stream);
                        let is_reader = permission.is_err();
                        let served =
                            connection::serve(stream, sources.clone(), permission, header_timeout, connection_timeout);
                        if !is_reader {
                            connections.spawn(served);
                        } else if readers.len() < MAX_READERS + MAX_WAITING_READERS {
                            let permit = reader_permits.clone().acquire_owned();
                            readers.spawn(async move {
                                let _permit = permit.await;
                                served.await;
                            });
                        }
                    }
                    Err(error) => {
                        tracing::warn!(target: "picored::admin", %error, "the admin socket cannot accept a connection");
                        tokio::time::sleep(ACCEPT_BACKOFF).await;
                    }
                },
                Some(_) = connections.join_next() => {}
                Some(_) = readers.join_next() => {}
            }
        }
    }
}

/// Whether the socket at `path` may be in use. Other errors than a refusal count as in use, because a paused daemon's
/// queue may be full and another user's socket may deny access.
fn is_in_use(path: &Path) -> bool {
    // The socket is non-blocking, so a full queue cannot stall startup.
    let connected = SocketAddrUnix::new(path).and_then(|address| connect(unix_socket()?, &address));
    !matches!(connected, Err(Errno::CONNREFUSED | Errno::NOENT))
}

fn unix_socket() -> rustix::io::Result<OwnedFd> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)
}

/// Binds and listens. The file never has more permissions than `MODE`.
fn listen(path: &Path) -> io::Result<(UnixListener, fs::Metadata)> {
    let socket = unix_socket()?;
    // Linux creates the file with this mode minus the umask, and `set_permissions` restores the masked bits. Systems
    // without `fchmod` on sockets rely on `set_permissions` alone.
    let _ = fchmod(&socket, Mode::from_raw_mode(MODE));
    rustix::net::bind(&socket, &SocketAddrUnix::new(path)?)?;
    let found = fs::symlink_metadata(path)?;
    fs::set_permissions(path, PermissionsExt::from_mode(MODE))?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok((UnixListener::from_std(socket.into())?, found))
}
