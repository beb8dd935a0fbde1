//! The application that nodes check: an HTTP server in the test's own process. The test decides whether it answers,
//! refuses or hangs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::http::{read, response};
use crate::tcp::{Listener, Serving};

/// The answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Status 200.
    Good,
    /// Status 503.
    Bad,
    /// No answer: the connection stays open.
    Never,
}

/// A running server; it ends when it is dropped.
pub struct Website {
    swallowed: Arc<AtomicUsize>,
    serving: Serving,
}

impl Drop for Website {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Website {
    /// A server whose answer to its n-th request, from 0, is `answer(n)`.
    pub async fn start(answer: impl Fn(usize) -> Answer + Send + Sync + 'static) -> Self {
        Self::listening(Listener::new(), answer)
    }

    fn listening(listener: Listener, answer: impl Fn(usize) -> Answer + Send + Sync + 'static) -> Self {
        let swallowed = Arc::new(AtomicUsize::new(0));
        let (shared, mut numbers) = ((Arc::new(answer), swallowed.clone()), 0..);
        let serving = listener.serve(move |mut stream| {
            let ((answer, swallowed), number) = (shared.clone(), numbers.next().unwrap());
            async move {
                read(&mut stream).await?;
                let status = match answer(number) {
                    Answer::Good => 200,
                    Answer::Bad => 503,
                    Answer::Never => {
                        swallowed.fetch_add(1, Ordering::SeqCst);
                        // The connection stays open until the client closes it.
                        return stream.read_u8().await.ok().map(drop);
                    }
                };
                stream.write_all(response(status, "", "").as_bytes()).await.ok()
            }
        });
        Self { swallowed, serving }
    }

    /// A server that answers well while the switch is on, and with an error while it is off. It starts on.
    pub async fn switched() -> (Self, Arc<AtomicBool>) {
        Self::switched_at("127.0.0.1:0".parse().unwrap()).await
    }

    /// The same at this address.
    pub async fn switched_at(address: SocketAddr) -> (Self, Arc<AtomicBool>) {
        let switch = Arc::new(AtomicBool::new(true));
        let seen = switch.clone();
        let answer = move |_| if seen.load(Ordering::SeqCst) { Answer::Good } else { Answer::Bad };
        (Self::listening(Listener::at(address), answer), switch)
    }

    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.serving.address()
    }

    /// The number of requests that it never answered.
    pub fn swallowed(&self) -> usize {
        self.swallowed.load(Ordering::SeqCst)
    }
}
