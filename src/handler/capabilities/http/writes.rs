//! Whether the servers have accepted any write of a run, or have asked for all of them to be repeated.
//!
//! Many HTTP libraries raise no error for a status, and follow a redirect with a `GET` that has lost the body. The handler
//! then reports success, and only the daemon can tell that nothing was written.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::header::{LOCATION, RETRY_AFTER};
use hyper::{Method, StatusCode, Uri};
use picored_core::permissions::policy::Target;

use super::client::Response;

/// A write that was not carried out. Its path is left out, because it may contain a token.
#[derive(Clone, Debug)]
pub(crate) struct RefusedWrite {
    method: Method,
    server: String,
    status: StatusCode,
}

impl RefusedWrite {
    fn new(method: Method, target: &Target, response: &Response) -> Self {
        Self { method, server: target.authority(), status: response.status }
    }

    pub(crate) fn is_redirect(&self) -> bool {
        self.status.is_redirection()
    }
}

impl fmt::Display for RefusedWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = if self.is_redirect() { ", a redirect: correct the URL" } else { "" };
        write!(f, "{} answered {} with status {}{remedy}", self.server, self.method, self.status.as_u16())
    }
}

#[derive(Default)]
enum Progress {
    #[default]
    None,
    AllRefused(RefusedWrite),
    Accepted,
}

/// The writes of a run, if each got 429 or 503. No server has carried one out, so the run is safe to repeat.
#[derive(Clone, Debug)]
pub(crate) struct Throttled {
    pub(crate) last: RefusedWrite,
    /// The longest `Retry-After`.
    pub(crate) wait: Option<Duration>,
}

#[derive(Default)]
struct Answers {
    progress: Progress,
    throttled: Option<Throttled>,
    /// The writes that got neither 429 nor 503. One without an answer may have been carried out.
    unthrottled: usize,
}

/// The answers to the granted writes of a run.
#[derive(Default)]
pub(super) struct Writes(Mutex<Answers>);

impl Writes {
    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a write before it is sent or stubbed.
    pub(super) fn begin(&self) {
        self.answers().unthrottled += 1;
    }

    /// Records the answer to a write that has [begun](Self::begin).
    pub(super) fn record(&self, method: Method, target: &Target, response: &Response) {
        let mut answers = self.answers();
        if !is_refusal(&method, target, response) {
            answers.progress = Progress::Accepted;
            return;
        }
        let last = RefusedWrite::new(method, target, response);
        if matches!(response.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            let wait = retry_after(response).max(answers.throttled.as_ref().and_then(|earlier| earlier.wait));
            answers.throttled = Some(Throttled { last: last.clone(), wait });
            answers.unthrottled -= 1;
        }
        if !matches!(answers.progress, Progress::Accepted) {
            answers.progress = Progress::AllRefused(last);
        }
    }

    /// The last write, if all were refused.
    pub(super) fn refused(&self) -> Option<RefusedWrite> {
        match &self.answers().progress {
            Progress::AllRefused(last) => Some(last.clone()),
            Progress::None | Progress::Accepted => None,
        }
    }

    /// `None` unless there was a write, and each got 429 or 503.
    pub(super) fn throttled(&self) -> Option<Throttled> {
        let answers = self.answers();
        answers.throttled.clone().filter(|_| answers.unthrottled == 0)
    }
}

/// A `Retry-After` in seconds, within the range of the contract. A date is ignored, as the SDKs do.
fn retry_after(response: &Response) -> Option<Duration> {
    let seconds = response.headers.get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    Some(Duration::from_secs(seconds).min(Duration::from_millis(u32::MAX.into())))
}

/// A status that can mean "done" or "done already" is no refusal.
fn is_refusal(method: &Method, target: &Target, response: &Response) -> bool {
    match response.status.as_u16() {
        // Some servers carry a write out, and then redirect to its result.
        302 => {
            let location = response.headers.get(LOCATION).and_then(|it| Uri::try_from(it.as_bytes()).ok());
            location.is_some_and(|it| it.path().trim_end_matches('/') == target.path().trim_end_matches('/'))
        }
        404 | 410 => matches!(*method, Method::POST | Method::PUT | Method::PATCH),
        400 | 409 | 412 | 422 => false,
        status => matches!(status, 301 | 307 | 308 | 401..),
    }
}

#[cfg(test)]
mod tests {
    use hyper::body::Bytes;

    use super::*;

    fn are_refused(method: &Method, answers: &[(u16, &str)]) -> bool {
        let (writes, target) = (Writes::default(), Target::canonical("http://api.example/a?b=1").unwrap());
        for (status, location) in answers {
            let headers = [(LOCATION, location.parse().unwrap())].into_iter().collect();
            let status = StatusCode::from_u16(*status).unwrap();
            let response = Response { status, headers, body: Bytes::new(), buffer: Default::default() };
            writes.begin();
            writes.record(method.clone(), &target, &response);
        }
        writes.refused().is_some()
    }

    #[test]
    fn errors_and_moved_urls_are_refusals() {
        for answer in
            [(301, "/b"), (302, "/a/"), (302, "https://api.example/a?b=1"), (401, ""), (404, ""), (429, ""), (503, "")]
        {
            assert!(are_refused(&Method::POST, &[answer]), "{answer:?}");
        }
    }

    #[test]
    fn an_answer_that_can_mean_success_is_no_refusal() {
        for answer in [(204, ""), (302, "/result"), (303, "/a"), (409, ""), (422, "")] {
            assert!(!are_refused(&Method::POST, &[(500, ""), answer, (500, "")]), "{answer:?}");
        }
        assert!(!are_refused(&Method::DELETE, &[(404, "")]) && !are_refused(&Method::POST, &[]));
    }
}
