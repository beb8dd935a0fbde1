//! Hetzner's actions: each write starts one, which takes up to 20 s.
//!
//! The listing shows a change as soon as its action starts, so only the action tells whether it has been applied. All
//! writes of a run are sent first and awaited together.

use std::thread::sleep;
use std::time::{Duration, Instant};

use picored_handler::{Delay, Failure};
use serde::Deserialize;

use crate::api::{Api, Complaint};

/// The first delay between polls. It doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// How long a run waits in all. It is below the handler's default `timeout`, and its polls are within a run's limit of
/// requests.
const MAX_WAIT: Duration = Duration::from_secs(50);
/// The delay before the run is retried if its actions take longer, in milliseconds.
const RETRY_DELAY: u32 = 1000;

/// Error codes of an action that would fail the same way again.
const PERMANENT: [&str; 6] =
    ["forbidden", "incorrect_zone_mode", "invalid_input", "protected", "resource_limit_exceeded", "resource_locked"];

#[derive(Deserialize)]
pub(crate) struct Action {
    id: u64,
    status: String,
    error: Option<Complaint>,
    #[serde(default)]
    resources: Vec<Resource>,
}

#[derive(Deserialize)]
struct Resource {
    id: Option<u64>,
}

/// The unfinished actions that a run depends on.
pub(crate) struct Pending<'a> {
    api: &'a Api,
    ids: Vec<u64>,
    deadline: Instant,
}

impl Action {
    /// Whether the action has succeeded; one that failed is an error.
    fn is_finished(&self) -> Result<bool, Failure> {
        let reason = |detail: String| format!("Hetzner did not carry out the change: {detail}");
        match (self.status.as_str(), &self.error) {
            ("success", _) => Ok(true),
            ("running", _) => Ok(false),
            (_, Some(error)) if PERMANENT.contains(&error.code.as_str()) => {
                Err(Failure::Permanent(reason(error.to_string())))
            }
            (_, Some(error)) => Err(Failure::Retry(reason(error.to_string()))),
            (status, None) => Err(Failure::Retry(reason(format!("status {status}")))),
        }
    }
}

impl<'a> Pending<'a> {
    pub(crate) fn new(api: &'a Api) -> Self {
        Self { api, ids: Vec::new(), deadline: Instant::now() + MAX_WAIT }
    }

    /// Adds an action that has just started.
    pub(crate) fn add(&mut self, action: &Action) -> Result<(), Failure> {
        if !action.is_finished()? {
            self.ids.push(action.id);
        }
        Ok(())
    }

    /// Waits until all actions have succeeded.
    pub(crate) fn wait(&mut self) -> Result<(), Failure> {
        let mut pause = FIRST_PAUSE;
        for id in std::mem::take(&mut self.ids) {
            while !self.api.action(id)?.is_finished()? {
                if Instant::now() >= self.deadline {
                    let reason = "Hetzner is still applying the change: the record will be checked again".to_string();
                    return Err(Failure::RetryAfter(Delay { milliseconds: RETRY_DELAY, reason }));
                }
                sleep(pause);
                pause = MAX_PAUSE.min(pause * 2);
            }
        }
        Ok(())
    }

    /// Waits for the actions that are running in `zone`, because an earlier try may have left some behind. They may be
    /// somebody else's, so a failed one only makes the run read the records again.
    pub(crate) fn wait_for_zone(&mut self, zone: u64) -> Result<(), Failure> {
        let is_in_zone = |action: &Action| action.resources.iter().any(|resource| resource.id == Some(zone));
        self.ids.extend(self.api.running_actions()?.into_iter().filter(is_in_zone).map(|action| action.id));
        self.wait().map_err(|failure| match failure {
            Failure::Permanent(reason) => Failure::Retry(reason),
            other => other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_finished(status: &str, error: &str) -> Result<bool, Failure> {
        let answer = format!(r#"{{"id":1,"command":"set_rrset_records","status":"{status}","error":{error}}}"#);
        serde_json::from_str::<Action>(&answer).unwrap().is_finished()
    }

    #[test]
    fn action_is_finished_when_it_succeeds() {
        assert!(is_finished("success", "null").unwrap());
        assert!(!is_finished("running", "null").unwrap());
        let error = r#"{"code":"action_failed","message":"Action failed"}"#;
        let Err(Failure::Retry(reason)) = is_finished("error", error) else { panic!("it failed") };
        assert_eq!(reason, "Hetzner did not carry out the change: Action failed (action_failed)");
    }
}
