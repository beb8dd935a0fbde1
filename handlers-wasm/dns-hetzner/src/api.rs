//! Hetzner's API: zone URLs, pagination and errors. It decides nothing about records, and waits for no action.

use std::fmt::{self, Display};

use picored_handler::http::{Explain, Explained, Failed, Request, Response, encoded, json};
use picored_handler::rrset::Target;
use picored_handler::{Failure, config, log};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::actions::Action;
use crate::rrsets::{Rrset, Write, relative};

const DEFAULT: &str = "https://api.hetzner.cloud/v1";
/// Hetzner's maximum page size. A name has one set for each type, so it has fewer.
const PER_PAGE: u32 = 100;
/// No name has that many pages of sets.
const MAX_PAGES: u32 = 20;

/// Error codes that are transient, although their status blames the request.
const TRANSIENT: [&str; 5] = ["conflict", "locked", "maintenance", "resource_unavailable", "uniqueness_error"];

/// The records of one zone.
pub(crate) struct Api {
    zones: String,
    rrsets: String,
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
struct Actions {
    actions: Vec<Action>,
}

#[derive(Deserialize)]
struct Refusal {
    error: Complaint,
}

#[derive(Deserialize)]
pub(crate) struct Complaint {
    pub(crate) code: String,
    message: String,
}

impl Display for Complaint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.code)
    }
}

impl Api {
    pub(crate) fn new(zone: &str) -> Result<Self, Failure> {
        let api = config::optional("api")?.unwrap_or_else(|| DEFAULT.to_string());
        let zones = format!("{}/zones", api.trim_end_matches('/'));
        let rrsets = format!("{zones}/{}/rrsets", encoded(zone));
        Ok(Self { zones, rrsets })
    }

    /// All sets of the name, of any type.
    pub(crate) fn list(&self, target: &Target) -> Result<Vec<Rrset>, Failure> {
        let mut found = Vec::new();
        let mut page = 1;
        while page <= MAX_PAGES {
            let url = format!("{}?name={}&page={page}&per_page={PER_PAGE}", self.rrsets, encoded(relative(target)));
            let Page { rrsets, meta } = call(Request::new("GET", &url))?;
            found.extend(rrsets);
            match meta.pagination.next_page {
                Some(next) if next > page => page = next,
                _ => return Ok(found),
            }
        }
        Err(Failure::Permanent(format!("the name has more than {MAX_PAGES} pages of records")))
    }

    /// Sends a change, and returns the action that applies it. A dry run has none.
    pub(crate) fn write(&self, write: &Write) -> Result<Option<Action>, Failed> {
        let request = Request::new("POST", &format!("{}{}", self.rrsets, write.path)).json(&write.body)?;
        let answer = send(request, explain_write)?;
        if answer.is_silent() {
            return Ok(None);
        }
        Ok(Some(json::<Started>(&answer.body, "Hetzner")?.action))
    }

    /// The current state of an action.
    pub(crate) fn action(&self, id: u64) -> Result<Action, Failure> {
        Ok(call::<Started>(Request::new("GET", &format!("{}/actions/{id}", self.zones)))?.action)
    }

    /// The newest running actions of all zones in the project. If Hetzner will not list them, a correct record must not
    /// count as failed for good, so there are none.
    pub(crate) fn running_actions(&self) -> Result<Vec<Action>, Failure> {
        let url = format!("{}/actions?status=running&sort=id:desc&per_page=50", self.zones);
        match call(Request::new("GET", &url)) {
            Ok(Actions { actions }) => Ok(actions),
            Err(Failure::Permanent(reason)) => {
                log::warn(&format!("cannot tell whether an earlier change is still being applied: {reason}"));
                Ok(Vec::new())
            }
            Err(failure) => Err(failure),
        }
    }
}

fn call<T: DeserializeOwned>(request: Request) -> Result<T, Failure> {
    json(&send(request, explain)?.body, "Hetzner")
}

fn send(request: Request, explain: Explain) -> Result<Response, Failed> {
    request.header("accept", "application/json").explained_by(explain).throttled_if(Response::is_timed_refusal).send()
}

fn explain(answer: &[u8]) -> Option<Explained> {
    explain_with(answer, |code| TRANSIENT.contains(&code))
}

/// A write only names sets that were just listed, so one that is not found was deleted concurrently.
fn explain_write(answer: &[u8]) -> Option<Explained> {
    explain_with(answer, |code| TRANSIENT.contains(&code) || code == "not_found")
}

fn explain_with(answer: &[u8], is_transient: fn(&str) -> bool) -> Option<Explained> {
    let Refusal { error } = json(answer, "Hetzner").ok()?;
    Some(Explained { text: error.to_string(), passing: is_transient(&error.code) })
}

#[cfg(test)]
mod tests {
    use super::*;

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
