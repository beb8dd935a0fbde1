//! The JSON of the lines that a program prints, and of their answers.
//!
//! A line is untrusted. It is parsed straight into these types, with bounded lists, so it takes little more memory than
//! its own length. Unknown keys are errors, because a misspelt `body` must not send an empty request.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use picored_core::types::text::shorten;
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::handler::bindings::picored::handler::{http, local};
use crate::handler::guest::script_error::ScriptError;
use crate::handler::text::SHORT;

/// The maximum number of headers, arguments or attributes in a line. The capabilities have their own limits.
const MAX_ITEMS: usize = 1024;

/// A line of standard output that starts with `{`.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Message {
    Http(Request),
    File {
        name: String,
        text: String,
    },
    Action {
        name: String,
        #[serde(default)]
        arguments: List<String>,
    },
    Output {
        name: String,
        #[serde(default)]
        arguments: List<String>,
    },
    Result(Details),
}

impl Message {
    pub(super) fn parse(line: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(line.trim_ascii_end()).map_err(|error| {
            let why = shorten(&error.to_string(), SHORT / 4).replace(" at line 1 column ", " at column ");
            let remedy = match why.contains("expected a string") {
                true => "bodies, headers and arguments are strings, so encode other values first",
                false => "print each call as one line with one key, and other JSON on standard error",
            };
            format!("{why}; {remedy}")
        })
    }
}

/// What an exit code cannot say.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Details {
    pub(super) changed: Option<bool>,
    pub(super) text: Option<String>,
    pub(super) attributes: Pairs,
    pub(super) permanent: bool,
    pub(super) retry_after_ms: Option<u32>,
    pub(super) error_kind: ScriptError,
}

#[derive(Deserialize)]
#[serde(try_from = "RequestFields")]
pub(super) struct Request(pub(super) http::Request);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `url`")]
struct RequestFields {
    method: Option<String>,
    url: String,
    #[serde(default)]
    headers: Pairs,
    body: Option<String>,
    body_base64: Option<String>,
}

impl TryFrom<RequestFields> for Request {
    type Error = &'static str;

    fn try_from(RequestFields { method, url, headers, body, body_base64 }: RequestFields) -> Result<Self, Self::Error> {
        let body = match (body, body_base64) {
            (Some(_), Some(_)) => return Err("it has both `body` and `body_base64`"),
            (None, Some(encoded)) => BASE64.decode(encoded).map_err(|_| "`body_base64` is not padded Base64")?,
            (text, None) => text.unwrap_or_default().into_bytes(),
        };
        Ok(Self(http::Request { method: method.unwrap_or_else(|| "GET".into()), url, headers: headers.0, body }))
    }
}

pub(super) fn http_answer(outcome: Result<http::Response, http::Error>) -> Value {
    let response = match outcome {
        Ok(response) => response,
        Err(http::Error { kind, reason }) => return error(&kind, &reason),
    };
    let mut headers = BTreeMap::<String, String>::new();
    let mut cookies = Vec::new();
    for (name, value) in response.headers {
        if name == "set-cookie" {
            cookies.push(value.clone());
        }
        headers.entry(name).and_modify(|all| all.extend([", ", value.as_str()])).or_insert(value);
    }
    let (key, body) = match String::from_utf8(response.body) {
        Ok(text) => ("body", text),
        Err(binary) => ("body_base64", BASE64.encode(binary.as_bytes())),
    };

    let mut answer = json!({ "ok": (200..300).contains(&response.status), "status": response.status, "headers": headers, key: body });
    // A cookie can contain a comma, so a program cannot split the joined header.
    if !cookies.is_empty() {
        answer["cookies"] = cookies.into();
    }
    answer
}

pub(super) fn local_answer(outcome: Result<bool, local::Error>) -> Value {
    match outcome {
        Ok(changed) => json!({ "ok": true, "changed": changed }),
        Err(local::Error { kind, reason }) => error(&kind, &reason),
    }
}

pub(super) fn output_answer(outcome: Result<String, local::Error>) -> Value {
    match outcome {
        Ok(text) => json!({ "ok": true, "changed": true, "text": text }),
        Err(local::Error { kind, reason }) => error(&kind, &reason),
    }
}

fn error(kind: &str, reason: &str) -> Value {
    json!({ "ok": false, "error": kind, "reason": reason })
}

/// An array of at most [`MAX_ITEMS`]. `null` is empty, because Go encodes an empty slice that way.
#[derive(Default)]
pub(crate) struct List<T>(pub(crate) Vec<T>);

/// Names with values: an object, or an array of pairs where order or repetition matters.
pub(crate) type Pairs = List<(String, String)>;

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = List<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_unit<E>(self) -> Result<List<T>, E> {
        Ok(List(Vec::new()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<List<T>, A::Error> {
        collect(|| items.next_element())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<List<T>, A::Error> {
        let pair =
            |entry: (String, String)| T::deserialize(de::value::SeqDeserializer::new([entry.0, entry.1].into_iter()));
        collect(|| entries.next_entry()?.map(pair).transpose())
    }
}

fn collect<T, E: de::Error>(mut next: impl FnMut() -> Result<Option<T>, E>) -> Result<List<T>, E> {
    let items: Vec<T> = std::iter::from_fn(|| next().transpose()).take(MAX_ITEMS + 1).collect::<Result<_, E>>()?;
    if items.len() > MAX_ITEMS {
        return Err(E::custom(format!("a list has more than {MAX_ITEMS} items")));
    }
    Ok(List(items))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzzing::mutations::mutations;

    #[test]
    fn a_mutated_request_is_refused_or_read_as_its_json_says() {
        let sample =
            br#"{"http": {"method": "PUT", "url": "https://a.example/", "headers": {"a": "b"}, "body": "c\n"}}"#;
        let pieces = ["\"", "\\", "\\ud800", "[", "}", "é", "null", r#", "body_base64": "AA==""#, r#", "url": "x""#];
        let mut accepted = 0;
        for (seed, line) in mutations(sample, &pieces, 2000) {
            match Message::parse(&line) {
                Ok(Message::Http(Request(request))) => {
                    let json = &serde_json::from_slice::<Value>(line.trim_ascii_end()).unwrap()["http"];
                    assert_eq!(json["url"], request.url, "seed {seed}");
                    assert!(json["body"].as_str().is_none_or(|body| body.as_bytes() == request.body), "seed {seed}");
                    accepted += 1;
                }
                other => assert!(other.is_err_and(|reason| reason.len() < SHORT), "seed {seed}"),
            }
        }
        assert!(accepted > 2000, "{accepted}");
    }
}
