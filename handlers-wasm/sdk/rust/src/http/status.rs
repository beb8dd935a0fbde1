//! The HTTP status behind a failure, so that no decision has to parse a message.
//!
//! Neither error type has room for it: the contract defines [`Failure`], and handlers build and match [`Failed`] by its two
//! fields. So the statuses are in a table, whose key is the failure's whole reason, however that is worded. Each run has its
//! own instance, and the host limits its requests, which bounds the table.

use std::cell::RefCell;

use super::Failed;
use crate::{Delay, Failure};

thread_local! {
    static ORIGINS: RefCell<Vec<(String, Origin)>> = const { RefCell::new(Vec::new()) };
}

/// The exchange that has caused a failure.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    /// The request as the reason names it. Empty if the handler wrote the reason.
    pub(super) subject: String,
    pub(super) status: u16,
    pub(super) is_throttled: bool,
}

impl Failed {
    /// The error for a response that the handler has judged itself, such as a refusal that comes with status 200.
    pub fn from_status(status: u16, failure: Failure) -> Self {
        Self::from_origin(Origin { subject: String::new(), status, is_throttled: false }, failure)
    }

    pub(super) fn from_origin(origin: Origin, failure: Failure) -> Self {
        let reason = reason(&failure).to_string();
        // An empty key would match every failure.
        if !reason.is_empty() {
            ORIGINS.with_borrow_mut(|origins| origins.push((reason, origin)));
        }
        Self { kind: "status".to_string(), failure }
    }

    /// The status of the response. `None` if there was no response.
    pub fn status(&self) -> Option<u16> {
        self.failure.status()
    }

    /// The reason without the request's URL, which may contain any word.
    pub(crate) fn explanation(&self) -> String {
        let reason = reason(&self.failure);
        match origin(&self.failure) {
            Some(origin) => reason.replacen(&origin.subject, "", 1),
            None => reason.to_string(),
        }
    }
}

impl Failure {
    /// The status of the response that has caused this failure, also if the handler has added words around its reason.
    pub fn status(&self) -> Option<u16> {
        Some(origin(self)?.status)
    }
}

/// Whether the server wants no further requests for now.
pub(crate) fn is_rate_limit(failure: &Failure) -> bool {
    match failure {
        Failure::RetryAfter(_) => true,
        Failure::Retry(_) => origin(failure).is_some_and(|origin| origin.status == 429 || origin.is_throttled),
        Failure::Permanent(_) => false,
    }
}

pub(crate) fn reason(failure: &Failure) -> &str {
    let (Failure::Permanent(reason) | Failure::Retry(reason) | Failure::RetryAfter(Delay { reason, .. })) = failure;
    reason
}

/// The longest key wins, because a server's message may quote an earlier failure.
fn origin(failure: &Failure) -> Option<Origin> {
    let reason = reason(failure);
    ORIGINS.with_borrow(|origins| {
        let matching = origins.iter().filter(|(key, _)| reason.contains(key.as_str()));
        let (_, origin) = matching.max_by_key(|(key, _)| key.len())?;
        Some(origin.clone())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retry(reason: &str) -> Failure {
        Failure::Retry(reason.to_string())
    }

    #[test]
    fn status_does_not_depend_on_the_wording() {
        let limited = Failed::from_status(429, retry("slow down"));
        let quoting = Failed::from_status(502, retry("upstream: status 429: slow down"));

        assert_eq!(limited.status(), Some(429));
        assert!(is_rate_limit(&limited.failure));
        assert_eq!(quoting.status(), Some(502));
        assert!(!is_rate_limit(&quoting.failure));
    }

    #[test]
    fn status_survives_when_a_handler_rebuilds_the_error() {
        let Failed { kind, failure } = Failed::from_status(404, retry("gone"));
        let failure = Failure::Permanent(format!("cannot list: {}", reason(&failure)));

        assert_eq!(failure.status(), Some(404));
        assert_eq!(Failed { kind, failure }.status(), Some(404));
    }

    #[test]
    fn failure_without_a_response_has_no_status() {
        Failed::from_status(500, retry(""));
        assert_eq!(retry("GET u: status 404").status(), None);
    }
}
