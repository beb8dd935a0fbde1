//! The HTTP side of dry runs and test cases: records requests, and replies to those that are not sent.
//!
//! In a dry run a write gets 204 without a body, so that the guest continues. Requests may end in any order, so
//! each call names its request by the index that `record_request` returned.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use picored_core::permissions::policy::{MAX_URL_LEN, Target};
use picored_core::types::dry_run::RecordedRequest;

use super::case::{self, Sent};
use super::client::{Message, Request, Response};
use super::signed;
use crate::handler::case::Case;
use crate::handler::compare::{Difference, Replayed};
use crate::handler::egress::EgressError;
use crate::handler::egress::replay::{Finding, Replay};
use crate::handler::egress::secrets::{MAX_TOKEN_BYTES, Secrets};
use crate::handler::egress::stub::Mode;

/// A dry run records this much of a body.
const MAX_BODY_BYTES: usize = 4 << 10;
/// The longest encoding of a secret that is redacted: hexadecimal, with each digit escaped as in JSON.
const MAX_ENCODED_SECRET_BYTES: usize = 12 * MAX_TOKEN_BYTES;

/// A reply as a server would send it. The client still applies its limits.
pub(super) type StubReply = Result<hyper::Response<Full<Bytes>>, EgressError>;

pub(crate) struct Stub(Mutex<Transcript>);

enum Transcript {
    Off,
    DryRun(Vec<RecordedRequest>),
    Case(Arc<Case>, Vec<Sent>),
    Replay(Arc<Replay>, Vec<Request>),
}

impl Stub {
    pub(super) fn new(mode: &Mode) -> Self {
        Self(Mutex::new(match mode {
            Mode::DryRun => Transcript::DryRun(Vec::new()),
            Mode::Case(case) => Transcript::Case(case.clone(), Vec::new()),
            Mode::Replay(replay) => Transcript::Replay(replay.clone(), Vec::new()),
            Mode::Describe | Mode::Live { .. } | Mode::TestNotice | Mode::Preflight(_) => Transcript::Off,
        }))
    }

    fn transcript(&self) -> MutexGuard<'_, Transcript> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a request before it is validated, and returns the index by which the other methods refer to it.
    pub(super) fn record_request(&self, request: &Request, secrets: &Secrets) -> usize {
        match &mut *self.transcript() {
            Transcript::Off => 0,
            Transcript::DryRun(requests) => {
                requests.push(redacted(request, secrets));
                requests.len() - 1
            }
            Transcript::Case(_, sent) => {
                sent.push(Sent::new(request.clone()));
                sent.len() - 1
            }
            Transcript::Replay(_, requests) => {
                requests.push(request.clone());
                requests.len() - 1
            }
        }
    }

    /// Records how the request would be sent, if a test case has an `auth` for it. It fails as it would in the daemon.
    pub(super) async fn show_signed(
        &self,
        index: usize,
        target: &Target,
        message: &Message,
    ) -> Result<(), EgressError> {
        let Some(case) = self.case() else { return Ok(()) };
        let Some(exchange) = case.http.get(index).filter(|exchange| !exchange.auth.is_empty()) else { return Ok(()) };

        let lines = signed::lines(&exchange.auth, target, message, case.event.time).await;
        if let Transcript::Case(_, sent) = &mut *self.transcript() {
            sent[index].signed = Some(lines.as_ref().cloned().map_err(|error| error.reason.clone()));
        }
        lines.map(drop)
    }

    fn case(&self) -> Option<Arc<Case>> {
        if let Transcript::Case(case, _) = &*self.transcript() { Some(case.clone()) } else { None }
    }

    /// How the requests of a test case were signed.
    pub(crate) fn signed(&self) -> Vec<String> {
        if let Transcript::Case(_, sent) = &*self.transcript() { case::signed(sent) } else { Vec::new() }
    }

    /// Records that the request really leaves the daemon.
    pub(super) fn record_sent(&self, index: usize) {
        if let Transcript::DryRun(requests) = &mut *self.transcript() {
            requests[index].sent = true;
        }
    }

    /// The reply to a granted request that is not sent, and how long it would take.
    pub(super) fn reply(&self, index: usize, is_write: bool) -> (Duration, StubReply) {
        match &mut *self.transcript() {
            Transcript::Case(case, sent) => case::reply(case, sent, index),
            Transcript::Replay(replay, requests) => (Duration::ZERO, Ok(replayed(replay, &requests[index], is_write))),
            _ => (Duration::ZERO, Ok(case::no_content())),
        }
    }

    /// Records what the guest receives. A test case also logs it.
    pub(super) fn record_result(&self, index: usize, result: &Result<Response, EgressError>, secrets: &Secrets) {
        let answer = || match result {
            Ok(response) => response.status.as_u16().to_string(),
            Err(error) => secrets.scrub(&error.to_string()).into_owned(),
        };
        match &mut *self.transcript() {
            Transcript::Off | Transcript::Replay(..) => {}
            Transcript::DryRun(requests) => requests[index].answer = answer(),
            Transcript::Case(_, sent) => {
                sent[index].error = result.as_ref().err().map(|error| error.kind);
                let RecordedRequest { method, url, body, .. } = redacted(&sent[index].request, secrets);
                let sends = Some(body).filter(|body| !body.is_empty());
                tracing::info!(target: "picored::guest", sends, "{method} {url} -> {}", answer());
            }
        }
    }

    /// Records that the guest has cancelled a request of a test case before the delay of its reply was over.
    pub(crate) fn record_cancelled(&self, index: usize, secrets: &Secrets) {
        if let Transcript::Case(_, sent) = &mut *self.transcript() {
            sent[index].is_cancelled = true;
            let RecordedRequest { method, url, .. } = redacted(&sent[index].request, secrets);
            tracing::info!(target: "picored::guest", "{method} {url} is cancelled before that answer arrives");
        }
    }

    /// Ends the transcript. Requests that the guest has abandoned may still end afterwards.
    pub(crate) fn report(
        &self,
        requests: &mut Vec<RecordedRequest>,
        differences: &mut Vec<Difference>,
        replayed: &mut Replayed,
    ) {
        match std::mem::replace(&mut *self.transcript(), Transcript::Off) {
            Transcript::Off | Transcript::Replay(..) => {}
            Transcript::DryRun(recorded) => requests.extend(recorded),
            Transcript::Case(case, sent) if case.recorded_failure.is_some() => {
                case::replayed(&case.http, &sent, replayed);
            }
            Transcript::Case(case, sent) => differences.extend(case::differences(&case.http, &sent)),
        }
    }
}

/// The reply in a rehearsal, which is decided at its first write, or at a read that the dry run has no answer to.
fn replayed(replay: &Replay, request: &Request, is_write: bool) -> hyper::Response<Full<Bytes>> {
    match replay.response(&request.method, &request.url, &request.body) {
        _ if is_write => replay.conclude(replay.judge_write(&request.method, &request.url, &request.body)),
        Some(response) => return response,
        None => replay.conclude(Finding::UNANSWERED),
    };
    case::no_content()
}

/// A request as a dry run shows it. Headers are left out because they may hold secrets.
fn redacted(request: &Request, secrets: &Secrets) -> RecordedRequest {
    // Redacts before it truncates, because half of a secret would not be recognized.
    let shown = |text: &[u8], limit: usize| {
        let text = String::from_utf8_lossy(&text[..text.len().min(limit + MAX_ENCODED_SECRET_BYTES)]);
        let text = secrets.scrub(&text);
        text[..text.floor_char_boundary(limit)].to_owned()
    };
    RecordedRequest {
        method: shown(request.method.as_bytes(), MAX_URL_LEN),
        url: shown(request.url.as_bytes(), MAX_URL_LEN),
        body: shown(&request.body, MAX_BODY_BYTES),
        body_bytes: request.body.len(),
        sent: false,
        answer: "cancelled".to_owned(),
    }
}
