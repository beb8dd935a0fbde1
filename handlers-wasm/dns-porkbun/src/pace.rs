//! Keeps a run's requests within Porkbun's rate limit of about one a second.
//!
//! A large change does not fit into one run at that rate. The run then ends before its timeout, and the next one
//! continues from the records that it lists.
//!
//! A run cannot see the other handlers of the account. If they exceed the limit together, it ends with `retry-after`,
//! after which the host runs them one at a time.

use std::time::{Duration, Instant};

use picored_handler::http::{Failed, Request, Response, wait_any};
use picored_handler::{Delay, Failure, config};

/// No request starts later than this, because the host gives it 15 s and the default `timeout` is 30 s.
const MAX_RUN: Duration = Duration::from_secs(15);

/// The times of one run's requests.
pub(crate) struct Pace {
    interval_ms: u32,
    /// The pause after a refused burst. It grows with each try, because 503 may also mean an outage.
    backoff_ms: u32,
    deadline: Instant,
    /// The earliest start of the next request.
    next: Instant,
}

impl Pace {
    pub(crate) fn configured(attempt: u32) -> Result<Self, Failure> {
        let (interval_ms, now) = (config::number("request_interval_ms", 1000, 0..=5000)?, Instant::now());
        Ok(Self { interval_ms, backoff_ms: attempt.saturating_mul(1000), deadline: now + MAX_RUN, next: now })
    }

    /// Lets the next request start even if the run's time is over.
    pub(crate) fn allow_one_more(&mut self) {
        self.deadline = self.deadline.max(self.next + Duration::from_nanos(1));
    }

    /// Sends the request when its turn has come. Other clients may share the limit, and a proxy in front of the API
    /// answers a burst with 503 and no `Retry-After`, so the request is repeated once after that status.
    pub(crate) fn send(&mut self, request: Request) -> Result<Response, Failed> {
        let mut answer = self.send_once(request.clone());
        if is_burst(&answer) {
            answer = self.send_once(request);
        }

        let must_back_off = is_burst(&answer);
        match answer {
            Err(Failed { kind, failure: Failure::Retry(reason) }) if must_back_off => {
                Err(Failed { kind, failure: Failure::RetryAfter(Delay { milliseconds: self.backoff_ms, reason }) })
            }
            answer => answer,
        }
    }

    fn send_once(&mut self, request: Request) -> Result<Response, Failed> {
        if self.next >= self.deadline {
            let reason = "Porkbun's rate limit leaves the remaining changes to the next run".to_string();
            return Err(Failure::RetryAfter(Delay { milliseconds: self.interval_ms, reason }).into());
        }
        // Unlike `sleep`, this takes no real time in a test case.
        wait_any(&[], self.next.saturating_duration_since(Instant::now()));
        let answer = request.send();
        // The writes of a dry run do not reach Porkbun.
        if !answer.as_ref().is_ok_and(Response::is_silent) {
            self.next = Instant::now() + Duration::from_millis(self.interval_ms.into());
        }
        answer
    }
}

fn is_burst(answer: &Result<Response, Failed>) -> bool {
    let Err(failed) = answer else { return false };
    failed.status() == Some(503) && matches!(failed.failure, Failure::Retry(_))
}
