//! Compares values and a run's outcome with what a case expects. Capabilities use it to compare their own calls.
//!
//! JSON is compared by value, and each difference is named by its path. In expected text, `*` matches anything.

use std::collections::BTreeSet;

use picored_core::config::Spoken;
use picored_core::types::event::RunEnd;
use serde::Serialize;
use serde_json::Value;

use crate::handler::case::Case;

/// Stands for a missing value.
pub(crate) const NOTHING: &str = "nothing";

/// One difference between a run and its case.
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
    pub(crate) fn new(place: impl Into<String>, expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self { place: place.into(), expected: expected.into(), found: found.into() }
    }
}

/// How a run has used the answers of a recorded failure.
#[derive(Debug, Default)]
pub(crate) struct Replayed {
    /// One line for each call that the recording has no answer to.
    pub(crate) unrecorded: Vec<String>,
    /// Whether one of these is a request, whose answer the handler may have needed.
    pub(crate) lacks_response: bool,
    /// Whether a successful response was left unused, so that the run did not get as far as the recorded one.
    pub(crate) skipped_response: bool,
    /// Whether the handler got a recorded error, which it may rightly report as its own failure.
    pub(crate) got_error: bool,
}

/// The differences in how the run ended.
pub(crate) fn outcome(case: &Case, end: &RunEnd) -> Vec<Difference> {
    let mut found = Vec::new();
    if let Some(expected) = &case.end
        && (named(expected) != named(end) || !fits(expected.text(), end.text()))
    {
        found.push(Difference::new("end", whole(expected), whole(end)));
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
    found
}

/// What differs between two values at `path` inside of `place`.
pub(crate) fn json(place: &str, path: &str, expected: &Value, there: &Value, found: &mut Vec<Difference>) {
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
        (Value::String(expected), Value::Number(_)) if expected == "*" => {}
        // 30 and 30.0 are one number, and some languages write the one for the other.
        (Value::Number(expected), Value::Number(there)) if expected.as_f64() == there.as_f64() => {}
        _ if expected == there => {}
        _ => found.push(Difference::new(at(place, path), expected.to_string(), there.to_string())),
    }
}

fn at(place: &str, path: &str) -> String {
    if path.is_empty() { place.to_owned() } else { format!("{place} at {path}") }
}

/// How a run ended, with its text.
pub(crate) fn whole(end: &RunEnd) -> String {
    format!("{}: {}", named(end), end.text())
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
pub(crate) fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = text.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    // The first place where a part fits leaves most for those after it.
    let rest = parts.try_fold(rest, |rest, part| rest.split_once(part).map(|(_, after)| after));
    rest.is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use crate::handler::case::Cases;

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
            assert_eq!(differences(&lines, &end), differing, "{expected}");
        }
        let failing = "[[case]]\nname = \"x\"\nexpect = { retry = \"*\", attributes = { a = \"1\" } }";
        assert!(Cases::parse(failing).unwrap_err().to_string().contains("only a successful run has attributes"));
    }

    #[test]
    fn outcomes_are_compared() {
        let lines = "expect = { retry-after = \"90s\", text = \"wait*\" }";
        let expected = [["end", "retry-after 1m30s: wait*", "retry: wait"]];
        assert_eq!(differences(lines, &RunEnd::Retry("wait".into())), expected);
    }

    fn differences(lines: &str, end: &RunEnd) -> Vec<[String; 3]> {
        let case = &Cases::parse(&format!("[[case]]\nname = \"x\"\n{lines}")).unwrap().cases[0];
        outcome(case, end).into_iter().map(|it| [it.place, it.expected, it.found]).collect()
    }
}
