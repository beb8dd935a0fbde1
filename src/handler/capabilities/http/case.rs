//! The `[[case.http]]` tables of a test case: their replies, and how a run's requests differ from them.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Method;
use picored_core::config::case::{Exchange, NetworkError, Reply};
use picored_core::permissions::policy::Target;
use serde_json::Value;

use super::client::Request;
use super::stub::StubReply;
use crate::handler::egress::Kind;
use crate::handler::testing::case::compare::{Difference, NOTHING, fits, json};

/// A request that the guest made, and the error that it got, if any.
pub(super) struct Sent {
    pub(super) request: Request,
    pub(super) error: Option<Kind>,
}

/// The case's reply and its delay, if this is the request that it expects next.
pub(super) fn reply(expected: Option<&Exchange>, method: &Method, target: &Target) -> (Duration, StubReply) {
    let expected = expected.filter(|it| it.method.as_str() == method.as_str() && it.target == *target);
    let Some(Exchange { answer, .. }) = expected else {
        return (Duration::ZERO, Err(Kind::Protocol.because("the case has no such request here")));
    };
    let reply = answer.reply.as_ref().map_err(|error| kind(*error).because("as the case has it"));
    (answer.delay, reply.and_then(response))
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
    }
}

/// Compares the requests in order.
pub(super) fn differences(expected: &[Exchange], sent: &[Sent]) -> Vec<Difference> {
    let mut found = Vec::new();
    for index in 0..sent.len().max(expected.len()) {
        let place = format!("request {}", index + 1);
        match (expected.get(index), sent.get(index)) {
            (Some(expected), Some(sent)) if is_same(expected, &sent.request) && sent.error != Some(Kind::Denied) => {
                message(&place, expected, &sent.request, &mut found);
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
    let target = Target::canonical(&request.url);
    expected.method.as_str() == request.method && target.is_ok_and(|target| target == expected.target)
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
fn message(place: &str, expected: &Exchange, request: &Request, found: &mut Vec<Difference>) {
    for (name, pattern) in &expected.headers {
        let values = request.headers.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
        let values: Vec<_> = values.map(|(_, value)| String::from_utf8_lossy(value)).collect();
        if !values.iter().any(|value| fits(pattern, value)) {
            let there = if values.is_empty() { NOTHING.into() } else { values.join(", ") };
            found.push(Difference::new(format!("{place}, header {name}"), pattern, there));
        }
    }
    let Some(expected) = &expected.body else { return };
    match (serde_json::from_str::<Value>(expected), serde_json::from_slice::<Value>(&request.body)) {
        (Ok(expected), Ok(there)) => json(&format!("{place}, body"), "", &expected, &there, found),
        _ => {
            let there = String::from_utf8_lossy(&request.body);
            if !fits(expected, &there) {
                found.push(Difference::new(format!("{place}, body"), expected, there));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use picored_core::config::case::Cases;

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
                Sent { request: Request { method, url, headers, body }, error: None }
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
