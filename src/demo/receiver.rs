//! Loopback servers that observe a handler from outside, for the steps in [`super::sandbox`].
//!
//! The [`Receiver`] records the messages that a handler posts. The [`Tripwire`] proves that nothing connected to it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Response;
use tokio::sync::watch;
use tokio::task::JoinSet;

const MAX_BODY_BYTES: usize = 4096;

/// An HTTP server that keeps the body of the latest request. It stops when dropped.
pub(super) struct Receiver {
    address: SocketAddr,
    latest: watch::Receiver<String>,
    _server: JoinSet<io::Result<()>>,
}

impl Receiver {
    pub(super) async fn start() -> io::Result<Self> {
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (sender, latest) = watch::channel(String::new());
        let mut server = JoinSet::new();
        server.spawn(async move {
            crate::net::http::serve(&listener, move |request| {
                let sender = sender.clone();
                async move {
                    if let Ok(body) = Limited::new(request.into_body(), MAX_BODY_BYTES).collect().await {
                        sender.send_replace(String::from_utf8_lossy(&body.to_bytes()).into_owned());
                    }
                    Response::new(Full::<Bytes>::default())
                }
            })
            .await
        });
        Ok(Self { address, latest, _server: server })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The latest message, if one has arrived since the previous call.
    pub(super) fn last_message(&mut self) -> Option<String> {
        let latest = self.latest.borrow_and_update();
        latest.has_changed().then(|| latest.clone())
    }
}

/// A TCP port where every connection stays in the kernel's accept queue until it is counted.
pub(super) struct Tripwire(std::net::TcpListener);

impl Tripwire {
    pub(super) fn bind(host: Ipv4Addr) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((host, 0))?;
        listener.set_nonblocking(true)?;
        Ok(Self(listener))
    }

    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// The number of connections since the previous call, including those that are already closed.
    pub(super) fn count_connections(&self) -> io::Result<usize> {
        let mut count = 0;
        loop {
            match self.0.accept() {
                Ok(_) => count += 1,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(count),
                Err(error) => return Err(error),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tripwire_counts_a_connection_that_is_already_closed() {
        let tripwire = Tripwire::bind(Ipv4Addr::LOCALHOST).unwrap();
        assert_eq!(tripwire.count_connections().unwrap(), 0);
        drop(std::net::TcpStream::connect(tripwire.address().unwrap()).unwrap());
        // `connect` can return just before the kernel queues the connection.
        let mut readable = [rustix::event::PollFd::new(&tripwire.0, rustix::event::PollFlags::IN)];
        rustix::event::poll(&mut readable, None).unwrap();
        assert_eq!(tripwire.count_connections().unwrap(), 1);
    }
}
