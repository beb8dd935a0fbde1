//! A dry run's memory: every request that the guest made, and which of them left the host.
//!
//! What reads (GET, HEAD, OPTIONS) is sent, since what would be written depends on it. What writes is not: the guest is
//! told that it succeeded (204, without a body), and goes on.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::{Method, StatusCode};
use picored_core::permissions::policy::{MAX_URL_LEN, Target};
use picored_core::types::status::RecordedRequest;

use crate::handler::capabilities::http::{HttpError, Request, Response, Stub, StubReply};
use crate::handler::egress::secrets::{MAX_SECRET_BYTES, Secrets};

/// How much of a body is kept, in bytes.
const BODY_BYTES: usize = 4 << 10;
/// No secret is longer than this in any form that is looked for: in hexadecimal, each digit escaped as in JSON.
const MAX_ENCODED_SECRET_BYTES: usize = 12 * MAX_SECRET_BYTES;

/// What a run asked for. A run sends one request at a time.
#[derive(Debug, Default)]
pub(crate) struct DryRun {
    requests: Mutex<Vec<RecordedRequest>>,
}

impl DryRun {
    /// All of them, in order.
    pub(crate) fn take(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut self.requests())
    }

    fn requests(&self) -> MutexGuard<'_, Vec<RecordedRequest>> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stub for DryRun {
    /// Takes the request down. Headers are left out: they may hold secrets.
    fn begin(&self, request: &Request, secrets: &Secrets) {
        // What begins before the cut is rid of secrets as a whole: half of one would not be found.
        let shown = |text: &[u8], limit: usize| {
            let text = String::from_utf8_lossy(&text[..text.len().min(limit + MAX_ENCODED_SECRET_BYTES)]);
            let text = secrets.scrub(&text);
            text[..text.floor_char_boundary(limit)].to_owned()
        };
        self.requests().push(RecordedRequest {
            method: shown(request.method.as_bytes(), MAX_URL_LEN),
            url: shown(request.url.as_bytes(), MAX_URL_LEN),
            body: shown(&request.body, BODY_BYTES),
            body_bytes: request.body.len(),
            sent: false,
            answer: String::new(),
        });
    }

    fn answer(&self, method: &Method, _: &Target) -> Option<(Duration, StubReply)> {
        if !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS) {
            let mut done = hyper::Response::default();
            *done.status_mut() = StatusCode::NO_CONTENT;
            return Some((Duration::ZERO, Ok(done)));
        }
        if let Some(last) = self.requests().last_mut() {
            last.sent = true;
        }
        None
    }

    /// Takes down what came of it.
    fn end(&self, result: &Result<Response, HttpError>, secrets: &Secrets) {
        if let Some(last) = self.requests().last_mut() {
            last.answer = match result {
                Ok(response) => response.status.as_u16().to_string(),
                Err(error) => secrets.scrub(&error.to_string()).into_owned(),
            };
        }
    }
}
