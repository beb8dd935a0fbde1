//! Ends a run's requests early if its provider gives no answer at all.
//!
//! A stock DNS handler has a long `timeout`, for a provider that answers slowly. But no stand-in takes over before the run has
//! failed, so a server that is cut off from the provider must not use all that time.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The time for which a run's requests have gone unanswered.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    limit: Option<Duration>,
    /// When the first request after the last answer began.
    since: Mutex<Option<Instant>>,
}

impl Silence {
    pub(crate) fn at_most(limit: Duration) -> Self {
        Self { limit: Some(limit), since: Mutex::default() }
    }

    /// Returns the deadline of a request that begins now and may take `total`, and the limit that it follows from.
    pub(crate) fn begin_request(&self, total: Duration) -> (Instant, Duration) {
        let now = Instant::now();
        let since = *self.since.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(now);

        match self.limit {
            Some(limit) if since + limit < now + total => (since + limit, limit),
            _ => (now + total, total),
        }
    }

    pub(crate) fn record_answer(&self) {
        *self.since.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_requests_share_one_deadline_until_an_answer() {
        let (limit, total) = (Duration::from_secs(10), Duration::from_secs(15));
        let silence = Silence::at_most(limit);
        let began = Instant::now() - Duration::from_secs(1);
        *silence.since.lock().unwrap() = Some(began);
        assert_eq!(silence.begin_request(total), (began + limit, limit));

        silence.record_answer();
        assert!(silence.begin_request(total).0 > began + limit);
        assert_eq!(Silence::default().begin_request(total).1, total);
    }
}
