//! What a run made of a case, held against what the case expects. Pure: a list of differences, each with its place.
//!
//! JSON is compared by value and each difference named by its path; in every text that is expected a `*` stands for
//! anything.

use std::collections::BTreeSet;

use picored_core::config::Spoken;
use picored_core::config::case::{Case, Exchange};
use picored_core::permissions::policy::Target;
use picored_core::types::event::RunEnd;
use serde::Serialize;
use serde_json::Value;

use super::Sent;
use crate::handler::capabilities::http::{Kind, Request};
use crate::handler::capabilities::keyvalue::Entries;

/// Where something is expected that is not there.
const NOTHING: &str = "nothing";

/// Something that went otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// What it is about: `request 2`, `request 2, body at rrsets[0].ttl`, `end`, `state of seen`.
    pub place: String,
    /// What the case has.
    pub expected: String,
    /// What there was.
    pub found: String,
}

impl Difference {
    pub(super) fn new(place: impl Into<String>, expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self { place: place.into(), expected: expected.into(), found: found.into() }
    }
}

/// All differences: first the requests, which the others often follow from.
pub(super) fn run(case: &Case, sent: &[Sent], end: &RunEnd, state: &Entries) -> Vec<Difference> {
    let mut found = Vec::new();
    for index in 0..sent.len().max(case.http.len()) {
        let place = format!("request {}", index + 1);
        match (case.http.get(index), sent.get(index)) {
            (Some(expected), Some(sent)) if is_same(expected, &sent.request) && sent.error != Some(Kind::Denied) => {
                message(&place, expected, &sent.request, &mut found);
            }
            (expected, sent) => {
                let expected = expected.map_or(NOTHING.into(), |it| line(it.method.as_str(), Some(&it.target), ""));
                found.push(Difference::new(place, expected, sent.map_or(NOTHING.into(), told)));
            }
        }
    }
    if named(&case.end) != named(end) || !fits(case.end.text(), end.text()) {
        let whole = |end: &RunEnd| format!("{}: {}", named(end), end.text());
        found.push(Difference::new("end", whole(&case.end), whole(end)));
    }
    if let RunEnd::Done { attributes, .. } = end {
        for (key, expected) in &case.attributes {
            let there: Vec<&str> = attributes.iter().filter(|(it, _)| it == key).map(|(_, it)| it.as_str()).collect();
            if expected.len() != there.len() || !expected.iter().zip(&there).all(|(pattern, text)| fits(pattern, text))
            {
                let (expected, there) = (Value::from(expected.clone()).to_string(), Value::from(there).to_string());
                found.push(Difference::new(format!("attribute {key}"), expected, there));
            }
        }
    }
    for key in case.state_after.iter().flat_map(|expected| expected.keys().chain(state.keys())).collect::<BTreeSet<_>>()
    {
        let expected = case.state_after.as_ref().and_then(|expected| expected.get(key));
        let there = state.get(key).map(|value| String::from_utf8_lossy(value));
        if !matches!((expected, &there), (Some(expected), Some(there)) if fits(expected, there)) {
            let quoted = |text: Option<&str>| text.map_or(NOTHING.into(), |text| Value::from(text).to_string());
            let (expected, there) = (quoted(expected.map(String::as_str)), quoted(there.as_deref()));
            found.push(Difference::new(format!("state of {key}"), expected, there));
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

fn told(sent: &Sent) -> String {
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

/// What differs between two values at `path` inside of `place`.
fn json(place: &str, path: &str, expected: &Value, there: &Value, found: &mut Vec<Difference>) {
    let mut pair = |path: String, expected: Option<&Value>, there: Option<&Value>| match (expected, there) {
        (Some(expected), Some(there)) => json(place, &path, expected, there, found),
        (expected, there) => {
            let shown = |value: Option<&Value>| value.map_or(NOTHING.into(), Value::to_string);
            found.push(Difference::new(at(place, &path), shown(expected), shown(there)));
        }
    };
    match (expected, there) {
        (Value::Object(expected), Value::Object(there)) => {
            for key in expected.keys().chain(there.keys()).collect::<BTreeSet<_>>() {
                let dot = if path.is_empty() { "" } else { "." };
                pair(format!("{path}{dot}{key}"), expected.get(key), there.get(key));
            }
        }
        (Value::Array(expected), Value::Array(there)) => {
            for index in 0..expected.len().max(there.len()) {
                pair(format!("{path}[{index}]"), expected.get(index), there.get(index));
            }
        }
        (Value::String(expected), Value::String(there)) if fits(expected, there) => {}
        // 30 and 30.0 are one number, and some languages write the one for the other.
        (Value::Number(expected), Value::Number(there)) if expected.as_f64() == there.as_f64() => {}
        _ if expected == there => {}
        _ => found.push(Difference::new(at(place, path), expected.to_string(), there.to_string())),
    }
}

fn at(place: &str, path: &str) -> String {
    if path.is_empty() { place.to_owned() } else { format!("{place} at {path}") }
}

/// How a run ended, without its text.
fn named(end: &RunEnd) -> String {
    match end {
        RunEnd::Done { changed: true, .. } => "done, changed".into(),
        RunEnd::Done { changed: false, .. } => "done, unchanged".into(),
        RunEnd::RetryAfter(wait, _) => format!("retry-after {}", Spoken(*wait)),
        RunEnd::Stopped(reason, _) => format!("stopped, {reason}"),
        RunEnd::Retry(_) | RunEnd::Permanent(_) => end.word().into(),
    }
}

/// Whether `text` is `pattern`, in which a `*` stands for anything.
fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = text.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    // The first place where a part fits leaves most for those after it.
    let rest = parts.try_fold(rest, |rest, part| rest.split_once(part).map(|(_, after)| after));
    rest.is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use picored_core::config::case::Cases;

    use super::*;

    #[test]
    fn a_star_stands_for_anything() {
        for (pattern, text, expected) in [
            ("abc", "abc", true),
            ("abc", "abcd", false),
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("*", "a*b", true),
            ("a*", "ab", true),
            ("*b", "ab", true),
            ("*b", "ba", false),
            ("a*b*c", "a12b34c", true),
            ("a*b*c", "ab", false),
            ("a*a", "a", false),
            ("*ab*b", "aab-ab", true),
            ("**", "x", true),
        ] {
            assert_eq!(fits(pattern, text), expected, "{pattern} {text}");
        }
    }

    /// What differs where a case has these lines, and the run sent the requests and ended so.
    fn differences(lines: &str, sent: &[(&str, &str, &str)], end: &RunEnd) -> Vec<[String; 3]> {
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
        let state = Entries::from([("seen".to_owned(), b"7".as_slice().into())]);
        run(case, &sent, end, &state).into_iter().map(|it| [it.place, it.expected, it.found]).collect()
    }

    fn changed(text: &str) -> RunEnd {
        RunEnd::Done { changed: true, text: text.into(), attributes: Vec::new() }
    }

    #[test]
    fn listed_attributes_are_compared_in_order() {
        let attributes = [("a", "1"), ("b", "x"), ("a", "2")].map(|(key, value)| (key.into(), value.into())).into();
        let end = RunEnd::Done { changed: true, text: String::new(), attributes };
        for (expected, differing) in [
            (r#"a = ["1", "*"], c = []"#, vec![]),
            (r#"b = "x""#, vec![]),
            (r#"a = ["2", "1"]"#, vec![["attribute a", r#"["2","1"]"#, r#"["1","2"]"#]]),
            (r#"b = [], c = "y""#, vec![["attribute b", "[]", r#"["x"]"#], ["attribute c", r#"["y"]"#, "[]"]]),
        ] {
            let lines = format!("expect = {{ done = \"changed\", attributes = {{ {expected} }} }}");
            assert_eq!(differences(&lines, &[], &end), differing, "{expected}");
        }
        let failing = "[[case]]\nname = \"x\"\nexpect = { retry = \"*\", attributes = { a = \"1\" } }";
        assert!(Cases::parse(failing).unwrap_err().to_string().contains("only a successful run has attributes"));
    }

    #[test]
    fn requests_are_compared_in_order() {
        let lines = "expect = { done = \"changed\" }\n[[case.http]]\nrequest = \"GET http://a/b\"\n[[case.http]]\n\
                     request = \"PUT http://a/b\"";
        let (get, put) = (("GET", "http://A:80/b", ""), ("PUT", "http://a/b", ""));
        assert_eq!(differences(lines, &[get, put], &changed("")), [[""; 3]; 0]);
        let expected = [["request 2", "PUT http://a/b", "nothing"]];
        assert_eq!(differences(lines, &[get], &changed("")), expected);
        let expected = [["request 2", "PUT http://a/b", "GET http://a/b"], ["request 3", "nothing", "PUT http://a/b"]];
        assert_eq!(differences(lines, &[get, get, put], &changed("")), expected);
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
            assert_eq!(differences(&lines, &[("PUT", "http://a/", found)], &changed("")), differing, "{found}");
        }
    }

    #[test]
    fn headers_ends_and_state_are_compared() {
        let lines = "expect = { retry-after = \"90s\", text = \"wait*\", state = { seen = \"8\", more = \"*\" } }\n\
                     [[case.http]]\nrequest = \"GET http://a/\"\nsends_headers = { x-key = \"v*\", X-Other = \"1\" }";
        let expected = [
            ["request 1, header x-other", "1", "nothing"],
            ["end", "retry-after 1m30s: wait*", "retry: wait"],
            ["state of more", "\"*\"", "nothing"],
            ["state of seen", "\"8\"", "\"7\""],
        ];
        assert_eq!(differences(lines, &[("GET", "http://a", "")], &RunEnd::Retry("wait".into())), expected);
    }
}
