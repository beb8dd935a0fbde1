//! The events as the body of an HTTP answer: what has happened, and what happens from now on, if that is wanted.
//!
//! The connection asks for the next piece when it has room for it. A client that does not read therefore holds up nothing
//! but its own place. The admin socket and the status page make these answers.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::Lines;

/// After this time without an event, a page gets a comment, so that no proxy takes the connection for idle.
const HEARTBEAT: Duration = Duration::from_secs(20);

/// How the events are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// A line of JSON for each.
    Lines,
    /// Server-sent events, for a page that stays open.
    ServerSent,
}

type Next = Pin<Box<dyn Future<Output = (Lines, Option<String>)> + Send>>;

/// The body of such an answer.
pub(crate) struct EventBody {
    next: Next,
    format: Format,
    _place: Option<OwnedSemaphorePermit>,
}

impl EventBody {
    /// Sends what `lines` has, and keeps `place` until the client has gone.
    pub(crate) fn new(lines: Lines, format: Format, place: Option<OwnedSemaphorePermit>) -> Self {
        Self { next: next(lines, format), format, _place: place }
    }
}

fn next(mut lines: Lines, format: Format) -> Next {
    Box::pin(async move {
        let text = match format {
            Format::Lines => lines.next().await,
            Format::ServerSent => match timeout(HEARTBEAT, lines.next()).await {
                Ok(text) => text.map(|text| server_sent(&text)),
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
