//! The DNS calls of a run as text, for dry runs, recordings and the `[[case.dns]]` tables of a test case.
//!
//! A case matches calls in order. In a recorded failure, each call gets the first unused answer that fits it.

use std::time::Duration;

use picored_core::types::dry_run::RecordedRequest;
use serde_json::Value;
use tokio::time::Instant;

use super::Answer;
use super::call::{MAX_CHANGES, MAX_RECORDS};
use super::error::Error;
use crate::handler::bindings::picored::dns::update::{Change, Zone};
use crate::handler::case::{Case, DnsExchange, DnsRecord, StubError};
use crate::handler::compare::{Difference, NOTHING, Replayed};
use crate::handler::egress::Kind;
use crate::handler::egress::secrets::Secrets;
use crate::handler::text::{SHORT, clean};

/// How much of the changes of one update is kept.
const MAX_CHANGES_BYTES: usize = 16 << 10;

/// A call as the guest made it, valid or not. Secrets are not redacted, since a guest has none.
pub(crate) struct TracedDns {
    /// `QUERY SERVER ZONE NAME` or `UPDATE SERVER ZONE`.
    pub(crate) request: String,
    /// `NAME TYPE [EXPECTED] -> [VALUES] ttl SECONDS` for each change of an update.
    pub(crate) changes: Vec<String>,
    /// `None` if the run ended first.
    pub(crate) answer: Option<Answer>,
    pub(crate) took: Duration,
    pub(crate) was_sent: bool,
    begun: Instant,
    /// The index of the case's exchange that answered it.
    exchange: Option<usize>,
}

impl TracedDns {
    pub(crate) fn query(zone: &Zone, name: &str) -> Self {
        Self::new(&["QUERY", &zone.server, &zone.name, name], Vec::new())
    }

    pub(crate) fn update(zone: &Zone, changes: &[Change]) -> Self {
        let (changes, limit) =
            (changes.iter().take(MAX_CHANGES), MAX_CHANGES_BYTES / changes.len().clamp(1, MAX_CHANGES));
        let list = |texts: &[String]| texts[..texts.len().min(MAX_RECORDS)].join(" ");
        let line = |Change { name, kind, expected, values, ttl }: &Change| {
            clean(&format!("{name} {kind} [{}] -> [{}] ttl {ttl}", list(expected), list(values)), limit)
        };
        Self::new(&["UPDATE", &zone.server, &zone.name], changes.map(line).collect())
    }

    fn new(words: &[&str], changes: Vec<String>) -> Self {
        let (request, begun) = (clean(&words.join(" "), SHORT), Instant::now());
        Self { request, changes, answer: None, took: Duration::ZERO, was_sent: false, begun, exchange: None }
    }

    pub(crate) fn end(&mut self, answer: Answer) {
        (self.answer, self.took) = (Some(answer), self.begun.elapsed());
    }

    pub(crate) fn is_update(&self) -> bool {
        self.request.starts_with("UPDATE ")
    }

    /// The answer in one line.
    pub(crate) fn outcome(&self) -> String {
        match &self.answer {
            None => "cancelled".to_owned(),
            Some(Err(Error { kind, reason })) => format!("{kind}: {reason}"),
            Some(Ok(_)) if self.is_update() => RecordedRequest::DNS_SUCCESS.to_owned(),
            Some(Ok(records)) if records.is_empty() => "no records".to_owned(),
            Some(Ok(records)) => records.iter().map(DnsRecord::to_string).collect::<Vec<_>>().join(", "),
        }
    }

    /// The call as a dry run shows it.
    pub(crate) fn shown(&self, secrets: &Secrets) -> RecordedRequest {
        let scrub = |text: &str| secrets.scrub(text).into_owned();
        let (method, rest) = self.request.split_once(' ').unwrap_or((&self.request, ""));
        let (body, answer) = (scrub(&self.changes.join("; ")), scrub(&self.outcome()));
        let (method, url, sent) = (method.to_owned(), scrub(rest), self.was_sent);
        RecordedRequest { method, url, body_bytes: body.len(), body, sent, answer }
    }

    fn has_changes_of(&self, exchange: &DnsExchange) -> bool {
        exchange.changes.as_ref().is_none_or(|changes| *changes == self.changes)
    }

    fn error_kind(&self) -> Option<&str> {
        Some(&self.answer.as_ref()?.as_ref().err()?.kind)
    }
}

/// The case's answer to the last of `calls`, which is granted, and its delay.
pub(crate) fn reply(case: &Case, calls: &mut [TracedDns]) -> (Duration, Answer) {
    let (call, earlier) = calls.split_last_mut().expect("the call was recorded first");
    let is_replay = case.recorded_failure.is_some();
    let is_unused = |index: usize| earlier.iter().all(|call| call.exchange != Some(index));
    let mut same = case.dns.iter().enumerate().filter(|(_, exchange)| exchange.request == call.request);
    let found = match is_replay {
        true => same.find(|(index, exchange)| is_unused(*index) && call.has_changes_of(exchange)),
        false => same.find(|(index, _)| *index == earlier.len()),
    };
    match found {
        Some((index, DnsExchange { answer, delay, .. })) => {
            call.exchange = Some(index);
            (*delay, answer.clone().map_err(|StubError { kind, reason }| Error { kind: kind.to_owned(), reason }))
        }
        None if is_replay && call.is_update() => (Duration::ZERO, Ok(Vec::new())),
        None => (Duration::ZERO, Err(Kind::Protocol.because("the case has no such DNS call here").into())),
    }
}

/// Reports how `calls` differ from the case, or how they have used the answers of a recorded failure.
pub(crate) fn compare(case: &Case, calls: &[TracedDns], differences: &mut Vec<Difference>, replayed: &mut Replayed) {
    if case.recorded_failure.is_some() {
        return record_replay(case, calls, replayed);
    }
    for index in 0..calls.len().max(case.dns.len()) {
        let place = format!("DNS call {}", index + 1);
        let (expected, call) = (case.dns.get(index), calls.get(index));
        let expects_denial = expected.is_some_and(|it| it.answer.as_ref().is_err_and(|it| it.kind == "denied"));
        let found = call.map_or(NOTHING.to_owned(), |call| match call.error_kind() {
            Some("denied") if !expects_denial => format!("{}, which `describe` does not ask for", call.request),
            _ => call.request.clone(),
        });
        let request = expected.map_or(NOTHING, |exchange| &exchange.request);
        if request != found {
            differences.push(Difference::new(place, request, found));
        } else if let Some((expected, call)) = expected.zip(call).filter(|(it, call)| !call.has_changes_of(it)) {
            let (expected, found) = (Value::from(expected.changes.clone()), Value::from(call.changes.clone()));
            let place = format!("{place}, changes");
            differences.push(Difference::new(place, expected.to_string(), found.to_string()));
        }
    }
}

fn record_replay(case: &Case, calls: &[TracedDns], replayed: &mut Replayed) {
    for (index, exchange) in case.dns.iter().enumerate() {
        let is_used = calls.iter().any(|call| call.exchange == Some(index));
        replayed.got_error |= is_used && exchange.answer.is_err();
        replayed.skipped_response |= !is_used && exchange.answer.is_ok();
    }
    for call in calls.iter().filter(|call| call.exchange.is_none()) {
        let fate = match call.error_kind() {
            None => "is not recorded like this, and succeeds".to_owned(),
            Some("protocol") => "is not recorded, and gets an error".to_owned(),
            Some(kind) => format!("is refused: {kind}"),
        };
        replayed.lacks_response |= matches!(call.error_kind(), None | Some("protocol"));
        replayed.unrecorded.push(format!("{} {fate}", call.request));
    }
}
