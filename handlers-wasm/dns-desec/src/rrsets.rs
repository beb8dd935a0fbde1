//! The formats of deSEC's record sets and errors. It sends nothing.

use std::net::IpAddr;

use picored_handler::Failure;
use picored_handler::http::Explained;
use picored_handler::record::Plan;
use picored_handler::rrset::{Found, Target};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The records of one name and type, as they are listed.
#[derive(Debug, Deserialize)]
pub(crate) struct Rrset {
    subname: String,
    r#type: String,
    ttl: u32,
    records: Vec<String>,
}

/// A record set to write. An empty one is deleted.
#[derive(Debug, Serialize)]
pub(crate) struct Change<'a> {
    subname: &'a str,
    r#type: &'a str,
    ttl: u32,
    records: Vec<IpAddr>,
}

/// The addresses among the sets that were listed.
pub(crate) fn read(target: &Target, found: &[Rrset]) -> Result<Found, Failure> {
    let own = found.iter().filter(|set| set.subname == target.relative());
    target.find("deSEC", own.map(|set| (set.r#type.as_str(), set.ttl, set.records.iter().map(String::as_str))))
}

/// The request body for the sets that differ.
pub(crate) fn changes<'a>(plans: &[(&'a Target, &Plan)]) -> Vec<Change<'a>> {
    let change = |&(target, plan): &(&'a Target, &Plan)| Change {
        subname: target.relative(),
        r#type: plan.family.name(),
        ttl: plan.ttl,
        records: plan.values.iter().copied().collect(),
    };
    plans.iter().map(change).collect()
}

/// Errors are in `detail`, or listed by field for each set that was sent.
pub(crate) fn explain(answer: &[u8]) -> Option<Explained> {
    let text = in_words(&serde_json::from_slice(answer).ok()?);
    (!text.is_empty()).then_some(Explained { text, passing: false })
}

fn in_words(errors: &Value) -> String {
    let words: Vec<String> = match errors {
        Value::String(text) => return text.clone(),
        Value::Array(errors) => errors.iter().map(in_words).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(field, errors)| match field.as_str() {
                "detail" | "non_field_errors" => in_words(errors),
                _ => format!("{field}: {}", in_words(errors)),
            })
            .collect(),
        _ => return errors.to_string(),
    };
    words.into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_invalid_field() {
        for (answer, expected) in [
            (r#"{"detail":"Invalid token."}"#, "Invalid token."),
            (
                r#"[{},{"ttl":["Ensure this value is greater than or equal to 3600."]}]"#,
                "ttl: Ensure this value is greater than or equal to 3600.",
            ),
            (r#"{"non_field_errors":["one","two"]}"#, "one; two"),
        ] {
            assert_eq!(explain(answer.as_bytes()).unwrap().text, expected);
        }
        assert_eq!(explain(b"[{}]"), None);
        assert_eq!(explain(b"<html>"), None);
    }
}
