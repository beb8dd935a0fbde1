//! The HTTP servers on TCP, for the demo and the metrics, and the read limit of HTTP clients.
//!
//! Each connection serves one request and is then closed, as with PowerDNS's own web server, so no client sees an idle
//! connection close unexpectedly. Connections are limited in number and duration, and close when the server is dropped.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, Join, ReadBuf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::net::accept::each_connection;

/// The maximum number of parallel connections; more wait.
const CONNECTIONS: usize = 64;
/// The maximum size of a request's head, in bytes.
const HEAD_LIMIT: usize = 8 * 1024;
/// The maximum duration of a connection.
const CONNECTION_TIME: Duration = Duration::from_secs(10);

/// A connection with a read limit.
pub(crate) type Metered = Join<MeteredHalf, OwnedWriteHalf>;

/// Limits the bytes read from this connection and all others that share `left`. The limit applies below TLS and HTTP,
/// because a server can send session tickets and interim responses forever, and each one takes time on the daemon's
/// only thread.
pub(crate) fn metered(stream: TcpStream, left: Arc<AtomicUsize>) -> Metered {
    let (reader, writer) = stream.into_split();
    tokio::io::join(MeteredHalf { reader, left }, writer)
}

#[derive(Debug)]
pub(crate) struct MeteredHalf {
    reader: OwnedReadHalf,
    left: Arc<AtomicUsize>,
}

impl AsyncRead for MeteredHalf {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(context, into))?;
        let read = into.filled().len() - before;
        let within = self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(read));
        Poll::Ready(within.map(drop).map_err(|_| io::Error::other("the server sent more than any answer needs")))
    }
}

/// Listens at an address that the config names in `key`.
///
/// # Errors
/// If binding fails. The error names the key.
pub(crate) async fn listen(key: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| {
        let remedy = match error.kind() {
            io::ErrorKind::AddrInUse => ": stop what listens there, or choose another port",
            io::ErrorKind::AddrNotAvailable => ": choose an address that this machine has",
            io::ErrorKind::PermissionDenied => ": choose a port from 1024 on",
            _ => "",
        };
        anyhow::anyhow!("cannot listen on {key} {address}: {error}{remedy}")
    })
}

/// Answers each request with `respond` until dropped.
///
/// Returns an error if the listener's address is unknown, and otherwise never returns.
pub(crate) async fn serve<F, R>(listener: &TcpListener, respond: F) -> io::Result<()>
where
    F: Fn(Request<Incoming>) -> R + Clone + Send + 'static,
    R: Future<Output = Response<Full<Bytes>>> + Send,
{
    each_connection(listener, CONNECTIONS, |stream| {
        let respond = respond.clone();
        async move {
            let service = service_fn(move |request| {
                let response = respond(request);
                async move { Ok::<_, Infallible>(response.await) }
            });
            let connection = hyper::server::conn::http1::Builder::new()
                .keep_alive(false)
                .max_buf_size(HEAD_LIMIT)
                .serve_connection(TokioIo::new(stream), service);
            // A failure only ends this connection.
            let _ = timeout(CONNECTION_TIME, connection).await;
        }
    })
    .await
}
