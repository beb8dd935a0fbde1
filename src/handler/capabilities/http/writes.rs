//! Whether the servers have accepted any write of a run.
//!
//! Many HTTP libraries raise no error for a status, and follow a redirect with a `GET` that has lost the body. The handler
//! then reports success, and only the daemon can tell that nothing was written.

use std::fmt;
use std::sync::{Mutex, PoisonError};

use hyper::header::LOCATION;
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

/// The answers to the writes that a run has really sent.
#[derive(Default)]
pub(super) struct Writes(Mutex<Progress>);

impl Writes {
    pub(super) fn record(&self, method: Method, target: &Target, response: &Response) {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_refusal(&method, target, response) {
            *progress = Progress::Accepted;
        } else if !matches!(*progress, Progress::Accepted) {
            *progress =
                Progress::AllRefused(RefusedWrite { method, server: target.authority(), status: response.status });
        }
    }

    /// The last write, if all were refused.
    pub(super) fn refused(&self) -> Option<RefusedWrite> {
        match &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            Progress::AllRefused(last) => Some(last.clone()),
            Progress::None | Progress::Accepted => None,
        }
    }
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
            let response = Response { status: StatusCode::from_u16(*status).unwrap(), headers, body: Bytes::new() };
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
