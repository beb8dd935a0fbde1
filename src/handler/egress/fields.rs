//! Finds the fields of a guest's query, form or JSON body, for grants that require one or add a secret as one.
//!
//! The server parses the same bytes, and servers disagree on odd input. So a value counts only in its standard
//! spelling, while every spelling that some server accepts counts as an occurrence.

use std::borrow::Cow;

use percent_encoding::percent_decode;
use picored_core::permissions::policy::{FieldPlace, Target, field_path, same_field, same_header};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// The media type of a form.
pub(crate) const FORM_TYPE: &str = "application/x-www-form-urlencoded";
/// PHP and Node.js ignore all parameters after the thousandth. This leaves room for the secrets.
const MAX_POSITION: usize = 990;
/// Fields that replace the method of a request: in Rack, Symfony, Express and WordPress, at Salesforce, and at Google.
/// Some gateways also read the names of the headers for that purpose from the query.
const METHOD_FIELDS: [&str; 6] =
    ["_method", "_httpmethod", "$httpmethod", "x_http_method_override", "x_http_method", "x_method_override"];

/// The query of `target`, without the `?`.
pub(crate) fn query(target: &Target) -> &str {
    target.path_and_query().split_once('?').map_or("", |(_, query)| query)
}

/// How many parameters of a query or a form some server could take for `name`.
pub(crate) fn occurrences(encoded: &[u8], name: &str) -> usize {
    // Some servers read `name[key]` as a part of `name`.
    let is_same = |own: &Cow<'_, str>| {
        same_field(own, name) || own.split_once(['[', '\0']).is_some_and(|(stem, _)| same_field(stem, name))
    };
    parameter_names(encoded).filter(is_same).count()
}

/// The names in a query or a form. Some servers also split at `;`, and decode `%u0041`.
fn parameter_names(encoded: &[u8]) -> impl Iterator<Item = Cow<'_, str>> {
    encoded.split(|byte| matches!(byte, b'&' | b';')).filter(|pair| !pair.is_empty()).map(|pair| {
        let written = pair.split(|byte| *byte == b'=').next().unwrap_or_default();
        let name = percent_decode(written).decode_utf8_lossy();
        if !name.contains('%') {
            return name;
        }
        let short = name.replace("%u00", "%").replace("%U00", "%");
        percent_decode(short.as_bytes()).decode_utf8_lossy().into_owned().into()
    })
}

/// The names of the parts of a multipart body, and perhaps some of its content.
fn part_names(body: &[u8]) -> impl Iterator<Item = Cow<'_, str>> {
    body.split(|byte| matches!(byte, b';' | b':' | b'\n')).filter_map(|parameter| {
        let (key, rest) = parameter.trim_ascii_start().split_at_checked("name".len())?;
        let value = rest.trim_ascii_start().strip_prefix(b"=").filter(|_| key.eq_ignore_ascii_case(b"name"))?;
        let mut words = value.split(|byte| matches!(byte, b'"' | b'\'') || byte.is_ascii_whitespace());
        Some(String::from_utf8_lossy(words.find(|word| !word.is_empty())?).replace('\\', "").into())
    })
}

/// Whether some server takes the field `name` for the request's method. Here the punctuation counts, because `method` is
/// an ordinary field. PHP reads `.` as `_`, and Rack drops brackets.
fn is_method_field(name: &str) -> bool {
    let stem = name.trim_start_matches([' ', '+', '[', ']']).split(['[', ']', '\0']).next().unwrap_or_default();
    let folded = || stem.bytes().map(|byte| if b".-".contains(&byte) { b'_' } else { byte.to_ascii_lowercase() });
    METHOD_FIELDS.iter().any(|field| folded().eq(field.bytes()))
}

/// A member of a JSON object.
pub(crate) struct Member<'t> {
    pub(crate) name: String,
    /// Its value as it is written.
    pub(crate) value: &'t [u8],
    /// Its name and value as they are written.
    pub(crate) text: &'t [u8],
}

/// The members of a JSON object in their order, with duplicates. `None` unless `json` is exactly one object.
pub(crate) fn members(json: &[u8]) -> Option<impl Iterator<Item = Option<Member<'_>>>> {
    serde_json::from_slice::<IgnoredAny>(json).ok()?;
    let mut rest = Some(json.trim_ascii_start().strip_prefix(b"{")?);
    Some(std::iter::from_fn(move || {
        let start = rest.take().map(<[u8]>::trim_ascii_start).filter(|start| !start.starts_with(b"}"))?;
        let member = first_member(start);
        rest = member.as_ref().and_then(|member| start[member.text.len()..].trim_ascii_start().strip_prefix(b","));
        Some(member)
    }))
}

/// `None` if the name is not valid Unicode.
fn first_member(json: &[u8]) -> Option<Member<'_>> {
    let (name, length) = first_value::<String>(json)?;
    let value = json[length..].trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
    let (IgnoredAny, length) = first_value(value)?;
    Some(Member { name, value: &value[..length], text: &json[..json.len() - value.len() + length] })
}

/// The value at the start of `json`, and its length.
fn first_value<'t, T: Deserialize<'t>>(json: &'t [u8]) -> Option<(T, usize)> {
    let mut values = serde_json::Deserializer::from_slice(json).into_iter();
    Some((values.next()?.ok()?, values.byte_offset()))
}

/// The first two members of the object `json` that some server could take for `name`. `None` if it is no valid object.
pub(crate) fn members_like<'t>(json: &'t [u8], name: &str) -> Option<Vec<Member<'t>>> {
    // Parsers in C end a name at a zero byte.
    let is_same = |own: &str| same_field(own, name) || own.split_once('\0').is_some_and(|(it, _)| same_field(it, name));
    members(json)?.filter(|member| member.as_ref().is_none_or(|member| is_same(&member.name))).take(2).collect()
}

/// What a request has for a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Value(String),
    Missing,
    /// Only some servers find it: it has another spelling, place or type, or it may be in a batch of JSON requests.
    Ambiguous,
    /// It is there more than once, in the query and the body together.
    Repeated,
    /// The body could hide it.
    Unreadable,
}

/// The parts of a request that can have fields.
pub(crate) struct Fields<'r> {
    pub(crate) query: &'r str,
    pub(crate) headers: &'r [(String, Vec<u8>)],
    pub(crate) body: &'r [u8],
}

impl Fields<'_> {
    /// Looks for a field. Many servers merge the query and the body, or ignore `Content-Type`, so all readings count.
    pub(crate) fn find(&self, place: FieldPlace, name: &str) -> Found {
        let Some(media_type) = self.media_type() else { return Found::Unreadable };
        let is_json = str::from_utf8(self.body).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
        let start = self.body.iter().find(|byte| byte.is_ascii_graphic());
        let top = field_path(name).next().unwrap_or_default();
        let in_json = match (is_json, start) {
            (true, Some(b'{')) => members_like(self.body, top).map(|found| found.len()),
            // A more lenient parser might find a field in it.
            (false, Some(start)) if *start == b'{' || media_type.contains("json") => None,
            _ => Some(0),
        };
        let Some(in_json) = in_json else { return Found::Unreadable };
        // Read as a form, JSON has no name of a field before its first separator.
        let as_form = match is_json {
            true => self.body.splitn(2, |byte| matches!(byte, b'&' | b';')).nth(1).unwrap_or_default(),
            false => self.body,
        };
        let count = occurrences(self.query.as_bytes(), top) + occurrences(as_form, top) + in_json;
        if count > 1 {
            return Found::Repeated;
        }
        let value = match place {
            FieldPlace::Query => parameter(self.query.as_bytes(), name),
            FieldPlace::Form if media_type == FORM_TYPE && !is_json => parameter(self.body, name),
            FieldPlace::Json if in_json == 1 && media_type != FORM_TYPE => return at_pointer(self.body, name),
            FieldPlace::Form | FieldPlace::Json => None,
        };
        match value {
            Some(value) => Found::Value(value),
            None if count == 1 || is_json && start == Some(&b'[') => Found::Ambiguous,
            None => Found::Missing,
        }
    }

    /// The names of the fields that make some servers use another method than the request's own.
    pub(crate) fn method_fields(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let types = self.headers.iter().filter(|(name, _)| same_header(name, "content-type"));
        let types: Vec<_> = types.map(|(_, value)| String::from_utf8_lossy(value).to_ascii_lowercase()).collect();
        let is_multipart = types.iter().any(|it| it.contains("multipart"));
        // Rack also reads a form without a type, and a multipart body without a boundary.
        let is_form = is_multipart
            || types.is_empty()
            || types
                .iter()
                .any(|it| it.contains(FORM_TYPE) || it.trim_start().starts_with([';', ',']) || it.trim().is_empty());
        let body = |is_read: bool| if is_read { self.body } else { &[] };
        let json = body(self.body.trim_ascii_start().starts_with(b"{"));
        // A name that is not valid Unicode ends the search, and could hide the field.
        let in_json = members(json).into_iter().flatten();
        let in_json = in_json.map(|member| member.map_or(METHOD_FIELDS[0].into(), |it| it.name.into()));
        let parameters = parameter_names(self.query.as_bytes()).chain(parameter_names(body(is_form)));
        parameters.chain(part_names(body(is_multipart))).chain(in_json).filter(|name| is_method_field(name))
    }

    /// The body's media type in lower case, which may be empty. `None` if a server would decode the body first.
    fn media_type(&self) -> Option<String> {
        if self.body.is_empty() {
            return Some(String::new());
        }
        let values = |name| self.headers.iter().filter(move |(own, _)| same_header(own, name)).map(|(_, value)| value);
        let mut types = values("content-type");
        let text = types.next().map(|value| String::from_utf8_lossy(value).to_ascii_lowercase()).unwrap_or_default();
        let mut parts = text.split(';').map(str::trim);
        let media_type = parts.next()?;
        let is_plain = types.chain(values("content-encoding")).next().is_none()
            && !text.contains("multipart")
            && !media_type.contains("charset")
            && parts.all(|part| !part.contains("charset") || part.replace('"', "") == "charset=utf-8");
        is_plain.then(|| media_type.to_owned())
    }
}

fn parameter(encoded: &[u8], name: &str) -> Option<String> {
    let pairs = encoded.split(|byte| *byte == b'&').take(MAX_POSITION);
    let found = pairs.flat_map(url::form_urlencoded::parse).find(|(own, _)| own == name);
    found.map(|(_, value)| value.into_owned())
}

/// A string counts with its content, and a number, `true`, `false` or `null` as it is written.
fn at_pointer(mut json: &[u8], pointer: &str) -> Found {
    for name in field_path(pointer) {
        match &members_like(json, name).unwrap_or_default()[..] {
            [only] if only.name == name => json = only.value,
            [] if !json.starts_with(b"[") => return Found::Missing,
            [] | [_] => return Found::Ambiguous,
            _ => return Found::Repeated,
        }
    }
    match json.first() {
        Some(b'"') => serde_json::from_slice(json).map_or(Found::Ambiguous, Found::Value),
        Some(b'{' | b'[') => Found::Ambiguous,
        _ => Found::Value(String::from_utf8_lossy(json).into_owned()),
    }
}

#[cfg(test)]
mod tests {
    use FieldPlace::{Form, Json, Query};
    use Found::{Ambiguous, Missing, Repeated, Unreadable};

    use super::*;

    const JSON: &str = "application/json; charset=UTF-8";

    #[test]
    fn field_counts_only_if_all_servers_read_the_same() {
        let value = |text: &str| Found::Value(text.into());
        let late = "a=1&".repeat(1000) + "do=x";
        for (place, name, query, media_type, body, expected) in [
            (Query, "do", "a=do&d%6f=x+%79", "", "", value("x y")),
            (Query, "do", "do=x", "text/xml", "<a b='c'/>", value("x")),
            (Query, "do", "DO=x", "", "", Ambiguous),
            (Query, "do", "done=x", "", "", Missing),
            (Json, "/p/id", "", JSON, r#"{"p":{"other":7}}"#, Missing),
            (Json, "/p/id", "", JSON, r#"{"p":{"ID":7}}"#, Ambiguous),
            (Query, "do", "a=1;do=x", "", "", Ambiguous),
            (Query, "do", &late, "", "", Ambiguous),
            (Query, "do", "do=x&do=x", "", "", Repeated),
            (Query, "do", "do=x&a=1;Do[]=y", "", "", Repeated),
            (Query, "do", "do=x&%u0064o=y", "", "", Repeated),
            (Query, "do", "do=x", FORM_TYPE, "do=y", Repeated),
            (Query, "do", "do=x", "text/plain", r#"{"do":"y"}"#, Repeated),
            (Query, "do", "do=x", "text/plain", "\u{feff}{'do':'y'}", Unreadable),
            (Query, "do", "do=x", "multipart/form-data; boundary=b", "--b", Unreadable),
            (Query, "do", "do=x", "text/plain; charset=ibm037", "a", Unreadable),
            (Form, "do", "", FORM_TYPE, "a=1&do=x", value("x")),
            (Form, "do", "", "text/xml", "<a>&do=x&</a>", Ambiguous),
            (Form, "do", "do=x", FORM_TYPE, "", Ambiguous),
            (Json, "do", "", JSON, r#" {"a": {"do": 1}, "do": "\u0078"} "#, value("x")),
            (Json, "/p/id", "", "text/plain;charset=UTF-8", r#"{"p":{"id":7}}"#, value("7")),
            (Json, "do", "", JSON, r#"{"do":["x"]}"#, Ambiguous),
            (Json, "do", "", JSON, r#"[{"do":"x"}]"#, Ambiguous),
            (Json, "do", "", JSON, r#"{"do":"x","\u0064o":"y"}"#, Repeated),
            (Json, "do", "", JSON, r#"{"do":"x","a":"&do=y&"}"#, Repeated),
            (Json, "/p/id", "", JSON, r#"{"p":{"id":7,"ID":8}}"#, Repeated),
            (Json, "/p/id", "p[id]=8", JSON, r#"{"p":{"id":7}}"#, Repeated),
            (Json, "do", "", JSON, r#"{"do":"x","\ud800":1,"do":"y"}"#, Unreadable),
            (Json, "do", "", JSON, r#"{"do":"x"}{"do":"y"}"#, Unreadable),
        ] {
            let headers = [("Content-Type".to_owned(), media_type.into())];
            let found = Fields { query, headers: &headers, body: body.as_bytes() }.find(place, name);
            assert_eq!(found, expected, "{name} in ?{query} and {body}");
        }
    }

    #[test]
    fn method_field_is_found_wherever_a_server_reads_one() {
        let multipart = "multipart/form-data; boundary=b";
        for (query, media_type, body, expected) in [
            ("a=1&_method=DELETE", "", "", true),
            ("a=1;%5FMethod=DELETE", "", "", true),
            ("+.method=DELETE", "", "", true),
            ("_method[]=DELETE", "", "", true),
            ("x-http-method-override=DELETE", "", "", true),
            ("X-HTTP-Method=DELETE", "", "", true),
            ("x_method_override=DELETE", "", "", true),
            ("http-method=GET&x-method=a", "", "", false),
            ("%24httpMethod=DELETE", "", "", true),
            ("", FORM_TYPE, "a=1&_method=delete", true),
            ("", "", "_method=delete", true),
            ("", JSON, r#"{"a":1,"\u005fmethod":"DELETE"}"#, true),
            ("", JSON, r#"{"\ud800":1,"_method":"DELETE"}"#, true),
            ("", multipart, "--b\r\nContent-Disposition: form-data; name=\"_method\"\r\n\r\nDELETE\r\n--b--", true),
            ("", multipart, "--b\r\ncontent-disposition: form-data;NAME=_method\r\n\r\nDELETE\r\n--b--", true),
            ("method=a&payment_method=b&c=_method", FORM_TYPE, "httpMethod=a&_methods=b", false),
            ("", JSON, r#"{"method":"a","b":{"_method":"c"},"text":"GET /?a&_method=PUT failed"}"#, false),
            ("", "text/plain", "GET /?a&_method=PUT failed", false),
            ("", multipart, "--b\r\nContent-Disposition: form-data; name=a\r\n\r\n<input name=\"_method\">", false),
        ] {
            let headers = [("Content-Type".to_owned(), media_type.into())];
            let fields = Fields { query, headers: &headers, body: body.as_bytes() };
            assert_eq!(fields.method_fields().next().is_some(), expected, "?{query} and {body}");
        }
    }
}
