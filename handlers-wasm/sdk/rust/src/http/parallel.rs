//! Requests in parallel. The host has four in flight, and cancels those that are unfinished when the run ends.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::{Failed, Request, Response};
use crate::bindings::picored::handler::http;

type Outcomes = BTreeMap<u32, Result<Response, http::Error>>;

/// The host reports requests in the order in which they end. Their outcomes stay here until they are asked for.
static ENDED: Mutex<Outcomes> = Mutex::new(BTreeMap::new());

/// A request that [`Request::start`] has begun.
#[derive(Debug)]
#[must_use = "a request that nobody waits for may be cancelled"]
pub struct Pending {
    id: u32,
    request: Request,
}

impl Request {
    /// Begins the request without waiting for its response.
    pub fn start(self) -> Pending {
        Pending { id: http::start(&self.inner), request: self }
    }
}

impl Pending {
    /// Waits for the response. A status other than 2xx is an error, as for [`Request::send`].
    pub fn wait(self) -> Result<Response, Failed> {
        self.request.checked(self.outcome())
    }

    /// Waits for the response, whatever its status.
    pub fn response(self) -> Result<Response, Failed> {
        self.request.answered(self.outcome())
    }

    /// Frees the request's place among the four. It is not sent if it still waits for one.
    pub fn cancel(self) {
        http::cancel(self.id);
        ended().remove(&self.id);
    }

    fn outcome(&self) -> Result<Response, http::Error> {
        loop {
            if let Some(outcome) = ended().remove(&self.id) {
                return outcome;
            }
            receive(Duration::MAX);
        }
    }
}

/// Sends the requests in parallel, and returns in their order what [`Request::send`] would return.
pub fn send_all(requests: impl IntoIterator<Item = Request>) -> Vec<Result<Response, Failed>> {
    let pending: Vec<_> = requests.into_iter().map(Request::start).collect();
    pending.into_iter().map(Pending::wait).collect()
}

/// The index of a request that has ended, or `None` if none does within `limit`. With no requests, it sleeps.
pub fn wait_any(pending: &[Pending], limit: Duration) -> Option<usize> {
    let begun = Instant::now();
    loop {
        let index = pending.iter().position(|pending| ended().contains_key(&pending.id));
        if index.is_some() || !receive(limit.saturating_sub(begun.elapsed())) {
            return index;
        }
    }
}

/// Stores the next outcome, if one arrives within `limit`.
fn receive(limit: Duration) -> bool {
    let milliseconds = limit.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u32::MAX);
    http::wait(milliseconds).map(|completion| ended().insert(completion.id, completion.outcome)).is_some()
}

fn ended() -> MutexGuard<'static, Outcomes> {
    ENDED.lock().unwrap_or_else(PoisonError::into_inner)
}
