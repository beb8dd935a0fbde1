//! Streams events as an HTTP response body: past events and, on request, new ones as they happen.
//!
//! The connection polls for the next chunk only when it can send it, so a client that stops reading ties up only its
//! own slot. Used by the admin socket and the status page.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::{Lines, sentence};

/// After this long without an event, a page gets a comment line so that proxies do not consider the connection idle.
const HEARTBEAT: Duration = Duration::from_secs(20);

/// How the events are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// One line of JSON per event.
    Lines,
    /// The same with the key `sentence`, for the page.
    Sentences,
    /// Those lines as server-sent events, for a page that stays open.
    ServerSent,
}

type Next = Pin<Box<dyn Future<Output = (Lines, Option<String>)> + Send>>;

/// The response body.
pub(crate) struct EventBody {
    next: Next,
    format: Format,
    _place: Option<OwnedSemaphorePermit>,
}

impl EventBody {
    /// Streams `lines`, and holds the permit `place` until the client disconnects.
    pub(crate) fn new(lines: Lines, format: Format, place: Option<OwnedSemaphorePermit>) -> Self {
        Self { next: next(lines, format), format, _place: place }
    }
}

fn next(mut lines: Lines, format: Format) -> Next {
    Box::pin(async move {
        let text = match format {
            Format::Lines => lines.next().await,
            Format::Sentences => lines.next().await.map(|text| sentence::add_to(&text)),
            Format::ServerSent => match timeout(HEARTBEAT, lines.next()).await {
                Ok(text) => text.map(|text| server_sent(&sentence::add_to(&text))),
                Err(_) => Some(":\n\n".to_owned()),
            },
        };
        (lines, text)
    })
}

/// One server-sent event that holds these lines.
fn server_sent(lines: &str) -> String {
    lines.lines().map(|line| format!("data: {line}\n")).collect::<String>() + "\n"
}

impl Body for EventBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Poll::Ready((lines, text)) = self.next.as_mut().poll(context) else { return Poll::Pending };
        self.next = next(lines, self.format);
        Poll::Ready(text.map(|text| Ok(Frame::data(text.into()))))
    }
}
