//! Reads the body of a response: to its end if that decides a check, or its start if a caller wants to see the page.
//!
//! A page can break off anywhere, or end in an error message. But a large page that is merely slow, or larger than a check
//! reads, still works for visitors. Called by the HTTP probe.

use std::time::Duration;

use picored_core::config::HttpCheck;
use tokio::time::{Instant, timeout, timeout_at};

use super::MAX_READ_BYTES;
use super::response::Headers;
use super::search::Search;

/// How much of a longer body must arrive within a check's timeout.
const REQUIRED_BYTES: usize = 64 * 1024;

/// What a request does with the body.
#[derive(Clone, Copy)]
pub(in crate::checks) enum Reading {
    /// Judges the response by the check's settings. All but the start of the body may still be missing at this deadline.
    Judge(Instant),
    /// Judges only the part of the body that arrives within this time.
    Search(Duration),
    /// Returns the first `bytes`, as far as they arrive within `wait`. Without that, a slow body is a timeout.
    Keep { bytes: usize, wait: Option<Duration> },
}

impl Reading {
    /// Only the head of the response.
    pub(in crate::checks) const HEAD: Self = Self::Keep { bytes: 0, wait: None };
}

pub(super) trait Body {
    /// Returns up to `max` of the next bytes, or `None` once the body is complete.
    async fn next(&mut self, max: usize) -> Result<Option<Vec<u8>>, BodyError>;
}

/// Why the rest of a body cannot be read.
pub(super) struct BodyError {
    pub(super) reason: String,
    /// Whether the cause is [`MAX_READ_BYTES`], and not the server.
    pub(super) is_over_limit: bool,
}

pub(super) async fn keep(mut body: impl Body, bytes: usize, wait: Option<Duration>) -> Vec<u8> {
    let mut kept = Vec::new();
    let read = async {
        while kept.len() < bytes
            && let Ok(Some(data)) = body.next(bytes - kept.len()).await
        {
            kept.extend(data);
        }
    };
    match wait {
        Some(wait) => timeout(wait, read).await.unwrap_or_default(),
        None => read.await,
    }
    kept
}

/// Reads and searches the body for the time `wait`.
pub(super) async fn search(
    check: &HttpCheck,
    headers: &Headers,
    body: impl Body,
    wait: Duration,
    doing: &mut &'static str,
) -> Result<(), String> {
    let deadline = Instant::now() + wait;
    timeout_at(deadline, read(check, headers, body, deadline, doing)).await.map_or(Ok(()), |read| read.map(drop))
}

/// Reads and searches the whole body. One that cannot be searched for `reject_body` fails too.
pub(super) async fn judge(
    check: &HttpCheck,
    headers: &Headers,
    body: impl Body,
    deadline: Instant,
    doing: &mut &'static str,
) -> Result<(), String> {
    read(check, headers, body, deadline, doing).await?.map_or(Ok(()), Err)
}

/// Reads the body to its end, or with `stream` only until `expect_body` is found. Returns why it may contain `reject_body`
/// although that was not found.
async fn read(
    check: &HttpCheck,
    headers: &Headers,
    mut body: impl Body,
    deadline: Instant,
    doing: &mut &'static str,
) -> Result<Option<String>, String> {
    let needs_stream = !check.stream && headers.content_type.starts_with("text/event-stream");
    *doing = if needs_stream { "reading an event stream, which needs `stream = true`" } else { "reading the body" };
    let [mut expected, mut rejected] = [&check.expect_body, &check.options.reject_body].map(|text| {
        text.as_deref().filter(|text| !text.is_empty()).map(|text| Search::new(text, headers.compression()))
    });

    let mut received = 0;
    let is_complete = loop {
        if check.stream && expected.is_none() {
            break false;
        }

        let has_enough = received >= REQUIRED_BYTES;
        let next = if has_enough && expected.is_none() {
            let Ok(next) = timeout_at(deadline, body.next(MAX_READ_BYTES)).await else { break false };
            next
        } else {
            body.next(MAX_READ_BYTES).await
        };
        let data = match next {
            Ok(Some(data)) => data,
            Ok(None) => break true,
            Err(error) if has_enough && error.is_over_limit => break false,
            Err(error) => return Err(error.reason),
        };
        received += data.len();

        if let Some(search) = &mut rejected
            && search.feed(&data)?
        {
            return Err(search.found());
        }
        if let Some(search) = &mut expected {
            if search.feed(&data)? {
                expected = None;
            } else if search.is_exhausted() {
                break false;
            }
        }
    };

    match expected {
        Some(search) => Err(search.not_found(is_complete)),
        None => Ok(rejected.and_then(|search| search.obstacle())),
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    /// A body that stalls after this many bytes.
    struct Stalling(usize);

    impl Body for Stalling {
        async fn next(&mut self, _: usize) -> Result<Option<Vec<u8>>, BodyError> {
            match std::mem::take(&mut self.0) {
                0 => std::future::pending().await,
                count => Ok(Some(vec![b'x'; count])),
            }
        }
    }

    #[tokio::test]
    async fn deadline_ends_only_a_long_body_that_lacks_nothing() {
        for (size, expect_body, passes) in [
            (REQUIRED_BYTES, None, true),
            (REQUIRED_BYTES, Some("x"), true),
            (REQUIRED_BYTES, Some("</html>"), false),
            (REQUIRED_BYTES - 1, None, false),
        ] {
            let url = "http://localhost/".parse().unwrap();
            let check = HttpCheck { expect_body: expect_body.map(Into::into), ..HttpCheck::get(url) };
            let deadline = Instant::now();

            let headers = Headers::default();
            let mut doing = "";
            let reading = pin!(judge(&check, &headers, Stalling(size), deadline, &mut doing));
            let verdict = crate::checks::Timer::REAL.timeout(Duration::ZERO, reading).await;
            assert_eq!(verdict, passes.then_some(Ok(())), "{size} {expect_body:?}");
        }
    }
}
