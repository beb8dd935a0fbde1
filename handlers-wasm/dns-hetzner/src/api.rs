//! Hetzner's API: zone URLs, pagination, errors, and asynchronous actions.
//!
//! It decides nothing about records. A change counts only once Hetzner reports that its action succeeded.

use std::thread::sleep;
use std::time::Duration;

use picored_handler::http::{Explained, Failed, Request, Response, encoded, json};
use picored_handler::rrset::Target;
use picored_handler::{Delay, Failure, config};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::rrsets::{Rrset, Write, relative};

const DEFAULT: &str = "https://api.hetzner.cloud/v1";
/// Hetzner's maximum page size. A name has one set for each type, so it has fewer.
const PER_PAGE: u32 = 100;
/// No name has that many pages of sets.
const MAX_PAGES: u32 = 20;

/// Error codes that are transient, although their status blames the request.
const TRANSIENT: [&str; 5] = ["conflict", "locked", "maintenance", "resource_unavailable", "uniqueness_error"];

/// The delays between polls of an action, in milliseconds. Most actions take less than a second.
const PAUSES: [u64; 6] = [100, 200, 400, 800, 1600, 3200];
/// The delay before the run is retried if an action takes longer, in milliseconds.
const LATER: u32 = 10_000;

/// The records of one name.
pub(crate) struct Api {
    zones: String,
    rrsets: String,
    name: String,
}

#[derive(Deserialize)]
struct Page {
    rrsets: Vec<Rrset>,
    meta: Meta,
}

#[derive(Deserialize)]
struct Meta {
    pagination: Pagination,
}

#[derive(Deserialize)]
struct Pagination {
    next_page: Option<u32>,
}

#[derive(Deserialize)]
struct Started {
    action: Action,
}

#[derive(Deserialize)]
struct Action {
    id: u64,
    status: String,
    error: Option<Complaint>,
}

#[derive(Deserialize)]
struct Refusal {
    error: Complaint,
}

#[derive(Deserialize)]
struct Complaint {
    code: String,
    message: String,
}

impl Api {
    pub(crate) fn new(target: &Target) -> Result<Self, Failure> {
        let api = config::optional("api")?.unwrap_or_else(|| DEFAULT.to_string());
        let zones = format!("{}/zones", api.trim_end_matches('/'));
        let rrsets = format!("{zones}/{}/rrsets", encoded(target.zone.trim_end_matches('.')));
        Ok(Self { zones, rrsets, name: encoded(relative(target)) })
    }

    /// All sets of the name, of any type.
    pub(crate) fn list(&self) -> Result<Vec<Rrset>, Failure> {
        let mut found = Vec::new();
        let mut page = 1;
        while page <= MAX_PAGES {
            let url = format!("{}?name={}&page={page}&per_page={PER_PAGE}", self.rrsets, self.name);
            let Page { rrsets, meta } = call(Request::new("GET", &url))?;
            found.extend(rrsets);
            match meta.pagination.next_page {
                Some(next) if next > page => page = next,
                _ => return Ok(found),
            }
        }
        Err(Failure::Permanent(format!("the name has more than {MAX_PAGES} pages of records")))
    }

    /// Sends a change, and waits until it is applied.
    pub(crate) fn write(&self, write: &Write) -> Result<(), Failed> {
        let request = Request::new("POST", &format!("{}{}", self.rrsets, write.path)).json(&write.body)?;
        let answer = send(request)?;
        if answer.is_silent() {
            return Ok(());
        }
        let mut action = json::<Started>(&answer.body, "Hetzner")?.action;
        let mut pauses = PAUSES.into_iter();
        while !is_over(&action)? {
            let Some(pause) = pauses.next() else {
                let reason = "Hetzner is still applying the change: the record will be checked again".to_string();
                return Err(Failure::RetryAfter(Delay { milliseconds: LATER, reason }).into());
            };
            sleep(Duration::from_millis(pause));
            action = call::<Started>(Request::new("GET", &format!("{}/actions/{}", self.zones, action.id)))?.action;
        }
        Ok(())
    }
}

/// Whether the action has succeeded; one that failed is an error.
fn is_over(action: &Action) -> Result<bool, Failure> {
    match (action.status.as_str(), &action.error) {
        ("success", _) => Ok(true),
        ("running", _) => Ok(false),
        (_, Some(error)) => Err(Failure::Retry(format!("Hetzner did not carry out the change: {}", in_words(error)))),
        (status, None) => Err(Failure::Retry(format!("Hetzner did not carry out the change: status {status}"))),
    }
}

fn call<T: DeserializeOwned>(request: Request) -> Result<T, Failure> {
    json(&send(request)?.body, "Hetzner")
}

fn send(request: Request) -> Result<Response, Failed> {
    request.header("accept", "application/json").explained_by(explain).send()
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { error } = json(answer, "Hetzner").ok()?;
    Some(Explained { text: in_words(&error), passing: TRANSIENT.contains(&error.code.as_str()) })
}

fn in_words(Complaint { code, message }: &Complaint) -> String {
    format!("{message} ({code})")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn action(answer: &str) -> Result<bool, Failure> {
        is_over(&json::<Started>(answer.as_bytes(), "Hetzner").unwrap().action)
    }

    #[test]
    fn action_is_finished_when_it_succeeds() {
        let answer = |status: &str, error: &str| {
            format!(r#"{{"action":{{"id":1,"command":"set_rrset_records","status":"{status}","error":{error}}}}}"#)
        };
        assert!(action(&answer("success", "null")).unwrap());
        assert!(!action(&answer("running", "null")).unwrap());
        let error = r#"{"code":"action_failed","message":"Action failed"}"#;
        let Err(Failure::Retry(reason)) = action(&answer("error", error)) else { panic!("it failed") };
        assert_eq!(reason, "Hetzner did not carry out the change: Action failed (action_failed)");
    }

    #[test]
    fn errors_are_parsed_and_some_are_transient() {
        let answer = |code: &str| format!(r#"{{"error":{{"code":"{code}","message":"no","details":null}}}}"#);
        for (code, passing) in [("locked", true), ("conflict", true), ("protected", false), ("invalid_input", false)] {
            let explained = Explained { text: format!("no ({code})"), passing };
            assert_eq!(explain(answer(code).as_bytes()), Some(explained));
        }
        assert_eq!(explain(b"<html>"), None);
    }
}
