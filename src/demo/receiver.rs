//! Loopback servers that observe the demo's handlers from outside.
//!
//! The [`Chat`] receives the messages that they post. The [`Tripwire`] proves that nothing connected to it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::SystemTime;

use anyhow::Context;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The channel that answers with the request's token, as a careless API does.
pub(super) const ECHO: &str = "echo";
const MAX_BODY_BYTES: usize = 16 * 1024;
const MAX_UNREAD_POSTS: usize = 256;

/// A request to the chat.
#[derive(Debug)]
pub(super) struct Post {
    /// The path, without its slash.
    pub(super) channel: String,
    pub(super) event_id: String,
    pub(super) token: String,
    pub(super) body: String,
    pub(super) at: SystemTime,
}

impl Post {
    /// Whether it reports an event of this kind about the website of `server`.
    pub(super) fn is_about(&self, kind: &str, server: &str) -> bool {
        self.event_id.starts_with(&format!("{kind}/www/{server}/"))
    }
}

/// An HTTP server that queues its requests. It stops when dropped.
#[derive(Debug)]
pub(super) struct Chat {
    address: SocketAddr,
    posts: mpsc::Receiver<Post>,
    _server: JoinSet<io::Result<()>>,
}

impl Chat {
    pub(super) async fn start() -> io::Result<Self> {
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (sender, posts) = mpsc::channel(MAX_UNREAD_POSTS);

        let mut server = JoinSet::new();
        server.spawn(async move {
            crate::net::http::serve(&listener, move |request| respond(request, sender.clone())).await
        });
        Ok(Self { address, posts, _server: server })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Drops the unread posts.
    pub(super) fn clear(&mut self) {
        while self.posts.try_recv().is_ok() {}
    }

    pub(super) async fn next(&mut self) -> anyhow::Result<Post> {
        self.posts.recv().await.context("the chat's server ended")
    }

    /// Skips to the next post in `channel`.
    pub(super) async fn next_in(&mut self, channel: &str) -> anyhow::Result<Post> {
        loop {
            let post = self.next().await?;
            if post.channel == channel {
                return Ok(post);
            }
        }
    }

    /// Skips to the next post in `channel` that reports an event of this kind about `server`.
    pub(super) async fn next_about(&mut self, channel: &str, kind: &str, server: &str) -> anyhow::Result<Post> {
        loop {
            let post = self.next_in(channel).await?;
            if post.is_about(kind, server) {
                return Ok(post);
            }
        }
    }
}

async fn respond(request: Request<Incoming>, posts: mpsc::Sender<Post>) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let Ok(body) = Limited::new(body, MAX_BODY_BYTES).collect().await else {
        return refusal(StatusCode::PAYLOAD_TOO_LARGE);
    };

    let header = |name: &str| head.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
    let post = Post {
        channel: head.uri.path().trim_start_matches('/').to_owned(),
        event_id: header("event-id"),
        token: header("x-token"),
        body: String::from_utf8_lossy(&body.to_bytes()).into_owned(),
        at: SystemTime::now(),
    };

    let answer = if post.channel == ECHO { post.token.clone() } else { String::new() };
    match posts.try_send(post) {
        Ok(()) => Response::new(Full::from(answer)),
        Err(_) => refusal(StatusCode::TOO_MANY_REQUESTS),
    }
}

fn refusal(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    response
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
