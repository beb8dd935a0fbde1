//! The `[[case.http]]` tables of a test case: their replies, and how a run's requests differ from them.
//!
//! Requests are matched in order. In a recorded failure, each gets the first unused answer that fits it.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::StatusCode;
use picored_core::permissions::policy::{Origin, Target};
use serde_json::Value;

use super::client::Request;
use super::stub::StubReply;
use crate::handler::case::{Case, Exchange, NetworkError, Reply};
use crate::handler::compare::Replayed;
use crate::handler::compare::{Difference, NOTHING, fits, json};
use crate::handler::egress::Kind;
use crate::handler::text::{SHORT, clean};

/// A request that the guest made.
pub(super) struct Sent {
    pub(super) request: Request,
    /// The index of the case's exchange that answered it.
    pub(super) exchange: Option<usize>,
    /// The error that it got.
    pub(super) error: Option<Kind>,
    /// Whether the guest cancelled it before the answer arrived.
    pub(super) is_cancelled: bool,
    /// What the case's `auth` would do to it, or why it cannot be signed.
    pub(super) signed: Option<Result<Vec<String>, String>>,
}

impl Sent {
    pub(super) const fn new(request: Request) -> Self {
        Self { request, exchange: None, error: None, is_cancelled: false, signed: None }
    }
}

/// The notes about the requests that the case has an `auth` for.
pub(super) fn signed(sent: &[Sent]) -> Vec<String> {
    let mut notes = Vec::new();
    for (index, sent) in sent.iter().enumerate() {
        let lines = sent.signed.iter().flatten().flatten();
        notes.extend(lines.map(|line| format!("request {} {line}", index + 1)));
    }
    notes
}

/// The case's reply to `sent[index]`, and its delay.
pub(super) fn reply(case: &Case, sent: &mut [Sent], index: usize) -> (Duration, StubReply) {
    let request = &sent[index].request;
    let is_replay = case.recorded_failure.is_some();
    let mut exchanges = case.http.iter().enumerate().filter(|(_, it)| is_same(it, request));
    let is_unused = |at: usize| sent.iter().all(|other| other.exchange != Some(at));
    let found = match is_replay {
        true => exchanges.find(|(at, it)| is_unused(*at) && message("", it, request).is_empty()),
        false => exchanges.find(|(at, _)| *at == index),
    };
    let assumed = match is_replay && is_write(request) {
        true => Ok(no_content()),
        false => Err(Kind::Protocol.because("the case has no such request here")),
    };
    let Some((at, Exchange { answer, is_unanswered, .. })) = found else { return (Duration::ZERO, assumed) };
    sent[index].exchange = Some(at);
    if *is_unanswered {
        return (answer.delay, assumed.map_err(|_| Kind::Protocol.because("the case has no answer to this request")));
    }
    let reply = answer.reply.as_ref().map_err(|error| kind(*error).because(&answer.reason));
    (answer.delay, reply.and_then(response))
}

/// The reply to a write that is neither sent nor in a case.
pub(super) fn no_content() -> hyper::Response<Full<Bytes>> {
    let mut response = hyper::Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

fn is_write(request: &Request) -> bool {
    !matches!(request.method.as_str(), "GET" | "HEAD" | "OPTIONS")
}

/// Reports how the requests have used the answers of a recorded failure.
pub(super) fn replayed(exchanges: &[Exchange], sent: &[Sent], replayed: &mut Replayed) {
    for (index, exchange) in exchanges.iter().enumerate().filter(|(_, it)| !it.is_unanswered) {
        let is_used = sent.iter().any(|sent| sent.exchange == Some(index) && !sent.is_cancelled);
        let is_error = !exchange.answer.reply.as_ref().is_ok_and(|reply| reply.status < 400);
        replayed.got_error |= is_used && is_error;
        replayed.skipped_response |= !is_used && !is_error;
    }
    for Sent { request, exchange, error, is_cancelled, .. } in sent {
        let why = match exchange {
            Some(at) if exchanges[*at].is_unanswered && !is_cancelled => "has no recorded answer".to_owned(),
            Some(_) => continue,
            None => {
                let mut similar = exchanges.iter().filter(|exchange| is_same(exchange, request));
                let difference = similar.find_map(|exchange| message("", exchange, request).into_iter().next());
                difference.map_or("is not recorded".to_owned(), |it| format!("differs from the recording{}", it.place))
            }
        };
        let fate = match error {
            None => format!("{why}, and gets 204"),
            Some(Kind::Protocol) => format!("{why}, and gets an error"),
            Some(kind) => format!("is refused: {}", kind.as_str()),
        };
        replayed.lacks_response |= matches!(error, None | Some(Kind::Protocol));
        replayed.unrecorded.push(clean(&format!("{} {}", request.method, request.url), SHORT) + " " + &fate);
    }
}

fn response(reply: &Reply) -> StubReply {
    let mut response = hyper::Response::builder().status(reply.status);
    for (name, value) in &reply.headers {
        response = response.header(name, value);
    }
    let body = Full::new(Bytes::from(reply.body.clone()));
    response.body(body).map_err(|error| Kind::Protocol.because(error.to_string()))
}

fn kind(error: NetworkError) -> Kind {
    match error {
        NetworkError::Resolve => Kind::Resolve,
        NetworkError::Connect => Kind::Connect,
        NetworkError::Tls => Kind::Tls,
        NetworkError::Timeout => Kind::Timeout,
        NetworkError::TooLarge => Kind::TooLarge,
        NetworkError::Protocol => Kind::Protocol,
        NetworkError::Denied => Kind::Denied,
        NetworkError::Limit => Kind::Limit,
    }
}

/// Compares the requests in order.
pub(super) fn differences(expected: &[Exchange], sent: &[Sent]) -> Vec<Difference> {
    let mut found = Vec::new();
    for index in 0..sent.len().max(expected.len()) {
        let place = format!("request {}", index + 1);
        let is_allowed = |expected: &Exchange, sent: &Sent| {
            sent.error != Some(Kind::Denied) || expected.answer.reply == Err(NetworkError::Denied)
        };
        match (expected.get(index), sent.get(index)) {
            (Some(expected), Some(sent)) if is_same(expected, &sent.request) && is_allowed(expected, sent) => {
                found.extend(message(&place, expected, &sent.request));
                if let Some(Err(reason)) = &sent.signed {
                    found.push(Difference::new(format!("{place}, auth"), "a request that can be signed", reason));
                }
            }
            (expected, sent) => {
                let expected = expected.map_or(NOTHING.into(), |it| line(it.method.as_str(), Some(&it.target), ""));
                found.push(Difference::new(place, expected, sent.map_or(NOTHING.into(), describe)));
            }
        }
    }
    found
}

fn is_same(expected: &Exchange, request: &Request) -> bool {
    let is_target = |target: Target| match expected.is_pattern {
        true => {
            Origin::of(&expected.target).matches(&target)
                && fits(expected.target.path_and_query(), target.path_and_query())
        }
        false => target == expected.target,
    };
    expected.method.as_str() == request.method && Target::canonical(&request.url).is_ok_and(is_target)
}

/// A request's first line, in the form that is compared where it has one.
fn line(method: &str, target: Option<&Target>, url: &str) -> String {
    match target {
        Some(target) => format!("{method} {}://{}{}", target.scheme(), target.authority(), target.path_and_query()),
        None => format!("{method} {url}"),
    }
}

fn describe(sent: &Sent) -> String {
    let Request { method, url, .. } = &sent.request;
    let line = line(method, Target::canonical(url).ok().as_ref(), url);
    match sent.error {
        Some(Kind::Denied) => format!("{line}, which `describe` does not ask for"),
        _ => line,
    }
}

/// Headers and body.
fn message(place: &str, expected: &Exchange, request: &Request) -> Vec<Difference> {
    let mut found = Vec::new();
    for (name, pattern) in &expected.headers {
        let values = request.headers.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
        let values: Vec<_> = values.map(|(_, value)| String::from_utf8_lossy(value)).collect();
        if !values.iter().any(|value| fits(pattern, value)) {
            let there = if values.is_empty() { NOTHING.into() } else { values.join(", ") };
            found.push(Difference::new(format!("{place}, header {name}"), pattern, there));
        }
    }
    for (name, value) in request.headers.iter().filter(|_| expected.has_all_headers) {
        if !expected.headers.iter().any(|(listed, _)| listed.eq_ignore_ascii_case(name)) {
            found.push(Difference::new(format!("{place}, header {name}"), NOTHING, String::from_utf8_lossy(value)));
        }
    }
    let Some(expected) = &expected.body else { return found };
    match (serde_json::from_str::<Value>(expected), serde_json::from_slice::<Value>(&request.body)) {
        (Ok(expected), Ok(there)) => json(&format!("{place}, body"), "", &expected, &there, &mut found),
        _ => {
            let there = String::from_utf8_lossy(&request.body);
            if !fits(expected, &there) {
                found.push(Difference::new(format!("{place}, body"), expected, there));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::handler::case::Cases;

    use super::*;

    /// The differences between a case with these lines and these requests.
    fn differences(lines: &str, sent: &[(&str, &str, &str)]) -> Vec<[String; 3]> {
        let text = format!("[[case]]\nname = \"x\"\n{lines}");
        let case = &Cases::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}")).cases[0];
        let sent: Vec<Sent> = sent
            .iter()
            .map(|(method, url, body)| {
                let headers = vec![("X-Key".to_owned(), b"value".to_vec())];
                let (method, url, body) = ((*method).to_owned(), (*url).to_owned(), (*body).to_owned().into());
                Sent::new(Request { method, url, headers, body })
            })
            .collect();
        super::differences(&case.http, &sent).into_iter().map(|it| [it.place, it.expected, it.found]).collect()
    }

    #[test]
    fn requests_are_compared_in_order() {
        let lines = "expect = { done = \"changed\" }\n[[case.http]]\nrequest = \"GET http://a/b\"\n[[case.http]]\n\
                     request = \"PUT http://a/b\"";
        let (get, put) = (("GET", "http://A:80/b", ""), ("PUT", "http://a/b", ""));
        assert_eq!(differences(lines, &[get, put]), [[""; 3]; 0]);
        let expected = [["request 2", "PUT http://a/b", "nothing"]];
        assert_eq!(differences(lines, &[get]), expected);
        let expected = [["request 2", "PUT http://a/b", "GET http://a/b"], ["request 3", "nothing", "PUT http://a/b"]];
        assert_eq!(differences(lines, &[get, get, put]), expected);
    }

    #[test]
    fn bodies_are_compared_by_value_where_they_have_one() {
        for (expected, found, differing) in [
            (r#"{"a": 1, "b": ["x"]}"#, r#"{"b":["x"],"a":1.0}"#, vec![]),
            (r#"{"a": "x*"}"#, r#"{"a":"xyz"}"#, vec![]),
            ("a=*", "a=b", vec![]),
            ("a=1", "a=2", vec![["request 1, body", "a=1", "a=2"]]),
            ("{}", "none", vec![["request 1, body", "{}", "none"]]),
            ("1", "null", vec![["request 1, body", "1", "null"]]),
            (
                r#"{"a": [{"t": 30}, 2], "c": null}"#,
                r#"{"a":[{"t":"30"}],"b":true,"c":null}"#,
                vec![
                    ["request 1, body at a[0].t", "30", "\"30\""],
                    ["request 1, body at a[1]", "2", "nothing"],
                    ["request 1, body at b", "nothing", "true"],
                ],
            ),
        ] {
            let lines = format!(
                "expect = {{ done = \"changed\" }}\n[[case.http]]\nrequest = \"PUT http://a/\"\nsends = '{expected}'"
            );
            assert_eq!(differences(&lines, &[("PUT", "http://a/", found)]), differing, "{found}");
        }
    }

    #[test]
    fn headers_are_compared() {
        let lines = "expect = { done = \"changed\" }\n[[case.http]]\nrequest = \"GET http://a/\"\n\
                     sends_headers = { x-key = \"v*\", X-Other = \"1\" }";
        assert_eq!(differences(lines, &[("GET", "http://a", "")]), [["request 1, header x-other", "1", "nothing"]]);
    }
}
