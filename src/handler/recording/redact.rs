//! Removes secrets from every text of a recording: those of `[secrets]`, and the credentials that `credentials` finds.
//!
//! A value that is found in one place is replaced in all places, so a replay still works: the handler reads the marker
//! from its config, and sends it where it sent the secret.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use picored_core::types::credential::{is_credential, looks_random};

use super::Recording;
use super::credentials::{self, is_opaque};
use crate::handler::egress::secrets::{Known, MARK as LOG_MARK, MAX_SECRET_BYTES, MIN_SECRET_BYTES, Secrets};
use crate::handler::egress::traffic::TracedAnswer;

/// The replacement for a secret. Unlike the log's marker, it is valid in URLs, names, tags and values.
pub(super) const MARK: &str = "redacted";
/// Further credentials are redacted only where their name is.
const MAX_CREDENTIALS: usize = 256;
/// Likewise for shorter ones, which would match too much.
const MIN_WORD_BYTES: usize = 4;
/// What picored and the SDKs put where they have cut a text.
pub(super) const CUT: &str = "…";

pub(super) struct Redactor {
    known: Known,
    found: BTreeSet<Vec<u8>>,
}

/// The credentials that were found so far.
#[derive(Default)]
struct Found(BTreeSet<Vec<u8>>);

impl Found {
    fn add(&mut self, value: &[u8]) {
        if self.0.len() < MAX_CREDENTIALS && (MIN_WORD_BYTES..=MAX_SECRET_BYTES).contains(&value.len()) {
            self.0.insert(value.to_vec());
        }
    }

    fn search(&mut self, text: &[u8]) {
        credentials::find(text).into_iter().for_each(|place| self.add(&text[place]));
    }

    fn search_named(&mut self, name: &str, value: &[u8]) {
        self.search(value);
        if !is_credential(name.as_bytes(), value) {
            return;
        }
        self.add(value);
        if let Some(mut document) = json_document(value) {
            return for_each_leaf(&mut document, &mut |leaf| match leaf {
                Value::String(text) => self.add(text.as_bytes()),
                number => self.add(number.to_string().as_bytes()),
            });
        }
        // The token of `SCHEME TOKEN`, and the value of the cookie `NAME=VALUE; Path=/`.
        let first = value.split(|byte| *byte == b';').next().unwrap_or_default();
        if let Some(start) = first.iter().position(|byte| b" =".contains(byte))
            && first.len() - start > MIN_SECRET_BYTES
        {
            self.add(&first[start + 1..]);
        }
    }

    /// A config key, a value or a stored key.
    fn search_setting(&mut self, name: &str, value: &[u8]) {
        self.search_named(name, value);
        let text = String::from_utf8_lossy(value);
        let parts = credentials::in_urls(&text).map(str::as_bytes);
        parts.filter(|part| looks_random(part) || is_opaque(part)).for_each(|part| self.add(part));
    }

    /// A header that the handler has sent. Its scheme is no secret, and a fix may change it.
    fn search_header(&mut self, name: &str, value: &str) {
        let Some((scheme, token)) = credentials::split_scheme(value) else {
            return self.search_named(name, value.as_bytes());
        };
        self.search(value.as_bytes());
        self.search_named(name, token.as_bytes());
        if scheme.eq_ignore_ascii_case("basic")
            && let Ok(pair) = BASE64_STANDARD.decode(token)
        {
            // A user without a password is usually a token.
            let mut parts = pair.splitn(2, |byte| *byte == b':');
            let user = parts.next().unwrap_or_default();
            self.add(parts.next().filter(|password| !password.is_empty()).unwrap_or(user));
        }
    }

    /// Finds the tokens in URLs that the handler has built in. They are what it has not read from the event, the
    /// cluster or an earlier answer, as it has the id of a record.
    fn search_urls(&mut self, Recording { section, event, snapshot, trace, end, .. }: &Recording) {
        let members = snapshot.members.iter().map(|member| member.name.as_str());
        let apps = snapshot.apps.iter().flat_map(|(name, set)| [name.as_str(), set.revision.as_str()]);
        let attributes = event.attributes.iter().map(|(_, value)| value.as_str());
        let public = members.chain(apps).chain(attributes).chain([event.id.as_str(), snapshot.revision.as_str()]);
        let mut read: BTreeSet<&[u8]> = public.flat_map(|text| credentials::ids(text.as_bytes())).collect();
        let mut search = |text: &str, read: &BTreeSet<&[u8]>| {
            for part in credentials::in_urls(text).map(str::as_bytes).filter(|part| is_opaque(part)) {
                let mut ids = credentials::ids(part).peekable();
                if ids.peek().is_none() || !ids.all(|id| read.contains(id)) {
                    self.add(part);
                }
            }
        };
        for grant in &section.http {
            grant.paths.iter().for_each(|path| search(&format!("{}{}", grant.origin, path.as_str()), &read));
        }
        for request in &trace.requests {
            search(&request.url, &read);
            search(&String::from_utf8_lossy(request.body.as_deref().unwrap_or_default()), &read);
            if let TracedAnswer::Response { headers, body, .. } = &request.answer {
                read.extend(headers.iter().flat_map(|(_, value)| credentials::ids(value.as_bytes())));
                read.extend(credentials::ids(body.as_deref().unwrap_or_default()));
            }
        }
        search(end.text(), &read);
    }
}

impl Redactor {
    pub(super) fn of(recording: &Recording) -> Self {
        let Recording { section, snapshot, trace, .. } = recording;
        let mut found = Found::default();
        section.config.iter().for_each(|(key, value)| found.search_setting(key, value.as_bytes()));
        snapshot.values.iter().for_each(|(key, it)| found.search_setting(key.as_str(), it.text.as_str().as_bytes()));
        trace.state.iter().for_each(|(key, value)| found.search_setting(key, value));
        // Requests come first: the credentials that the handler has used matter most if there are too many.
        for request in &trace.requests {
            request.headers.iter().for_each(|(name, value)| found.search_header(name, value));
            found.search(request.url.as_bytes());
            found.search(request.body.as_deref().unwrap_or_default());
        }
        found.search_urls(recording);
        for request in &trace.requests {
            if let TracedAnswer::Response { headers, body, .. } = &request.answer {
                headers.iter().for_each(|(name, value)| found.search_named(name, value.as_bytes()));
                found.search(body.as_deref().unwrap_or_default());
            }
        }
        Self::new(&trace.secrets.clone().unwrap_or_else(Secrets::none), found)
    }

    fn new(secrets: &Secrets, Found(found): Found) -> Self {
        let long = found.iter().map(Vec::as_slice).filter(|it| it.len() >= MIN_SECRET_BYTES);
        Self { known: secrets.known_with(long), found }
    }

    pub(super) fn bytes(&self, bytes: &[u8]) -> Vec<u8> {
        // Known values go first: replacing only a part of one would leave the rest unrecognizable.
        let scrubbed = self.known.scrub_bytes(bytes);
        let bytes = scrubbed.as_deref().unwrap_or(bytes);
        let marks = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(LOG_MARK));
        let bytes = replaced(bytes, marks.map(|at| at..at + LOG_MARK.len()));
        let bytes = replaced(&bytes, credentials::find(&bytes));
        let bytes = replaced(&bytes, self.find_cut(&bytes));
        let has_words = self.found.iter().any(|it| it.len() < MIN_SECRET_BYTES);
        if has_words { replaced(&bytes, self.find_words(&bytes)) } else { bytes }
    }

    pub(super) fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.bytes(text.as_bytes())).into_owned()
    }

    /// Like [`Redactor::text`], for a text that the handler may have cut off without saying so.
    pub(super) fn message(&self, text: &str) -> String {
        let text = self.text(text).into_bytes();
        let cut = self.start_of_credential(&text).map(|start| start..text.len());
        String::from_utf8_lossy(&replaced(&text, cut)).into_owned()
    }

    /// The value of a config key, a header or the like. A JSON document keeps its structure, so that it still parses.
    pub(super) fn named(&self, name: &str, value: &[u8]) -> Vec<u8> {
        if !is_credential(name.as_bytes(), value) {
            return self.bytes(value);
        }
        let Some(mut document) = json_document(value) else { return MARK.into() };
        for_each_leaf(&mut document, &mut |leaf| *leaf = if leaf.is_string() { MARK.into() } else { 0.into() });
        self.bytes(document.to_string().as_bytes())
    }

    /// The starts of credentials whose rest was cut off.
    fn find_cut(&self, text: &[u8]) -> Vec<Range<usize>> {
        let (mut places, mut from) = (Vec::new(), 0);
        for cut in (0..text.len()).filter(|at| text[*at..].starts_with(CUT.as_bytes())) {
            places.extend(self.start_of_credential(&text[from..cut]).map(|start| from + start..cut));
            from = cut;
        }
        places
    }

    /// Where the longest end of `text` starts with which a credential begins.
    fn start_of_credential(&self, text: &[u8]) -> Option<usize> {
        (text.len().saturating_sub(MAX_SECRET_BYTES)..=text.len().checked_sub(MIN_WORD_BYTES)?).find(|start| {
            let end = &text[*start..];
            let mut later = self.found.range::<[u8], _>((Bound::Included(end), Bound::Unbounded));
            later.next().is_some_and(|credential| credential.starts_with(end))
        })
    }

    /// The credentials that are too short to search for in all encodings, as whole words.
    fn find_words(&self, text: &[u8]) -> impl Iterator<Item = Range<usize>> {
        let is_boundary = |byte: Option<&u8>| byte.is_none_or(|byte| !byte.is_ascii_alphanumeric());
        let starts = (0..text.len()).filter(move |at| is_boundary(text[..*at].last()));
        starts.filter_map(move |at| {
            let mut places = (MIN_WORD_BYTES..MIN_SECRET_BYTES).rev().map(|length| at..at + length);
            places.find(|place| {
                is_boundary(text.get(place.end)) && text.get(place.clone()).is_some_and(|it| self.found.contains(it))
            })
        })
    }
}

fn json_document(value: &[u8]) -> Option<Value> {
    serde_json::from_slice(value).ok().filter(|value: &Value| value.is_object() || value.is_array())
}

/// Visits the strings and numbers of a document of credentials, except for URLs, which a replay must still request.
fn for_each_leaf(value: &mut Value, visit: &mut dyn FnMut(&mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| for_each_leaf(item, visit)),
        Value::Object(entries) => entries.values_mut().for_each(|item| for_each_leaf(item, visit)),
        Value::String(text) if text.starts_with("https://") || text.starts_with("http://") => {}
        Value::String(_) | Value::Number(_) => visit(value),
        Value::Bool(_) | Value::Null => {}
    }
}

/// `text` with the marker at each of `places`, which are sorted and may overlap.
fn replaced(text: &[u8], places: impl IntoIterator<Item = Range<usize>>) -> Vec<u8> {
    let (mut clean, mut copied) = (Vec::with_capacity(text.len()), 0);
    for place in places {
        if place.start >= copied {
            clean.extend_from_slice(&text[copied..place.start]);
            clean.extend_from_slice(MARK.as_bytes());
        }
        copied = copied.max(place.end);
    }
    clean.extend_from_slice(&text[copied..]);
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redactor(config: &[(&str, &str)], headers: &[(&str, &str)]) -> Redactor {
        let mut found = Found::default();
        config.iter().for_each(|(key, value)| found.search_setting(key, value.as_bytes()));
        headers.iter().for_each(|(name, value)| found.search_header(name, value));
        Redactor::new(&Secrets::none(), found)
    }

    #[test]
    fn settings_lose_their_credentials_and_keep_their_structure() {
        for (key, value, expected) in [
            ("pass", "hunter", "redacted"),
            ("auth", "bob:pw", "redacted"),
            ("auth", "basic", "basic"),
            ("token_prod", "0123456789abcdef", "redacted"),
            ("headers", "Authorization: Bearer abc123", "Authorization: Bearer redacted"),
            ("urls", r#"["http://a/hooks/0123456789abcdef"]"#, r#"["http://a/hooks/redacted"]"#),
            ("azure", "http://a/f?code=0123456789abcdef==", "http://a/f?code=redacted"),
            (
                "credentials",
                r#"{"a":["b"],"pin":1234,"url":"http://a/"}"#,
                r#"{"a":["redacted"],"pin":0,"url":"http://a/"}"#,
            ),
        ] {
            let redacted = redactor(&[(key, value)], &[]).named(key, value.as_bytes());
            assert_eq!(String::from_utf8_lossy(&redacted), expected);
        }
    }

    #[test]
    fn the_source_of_a_basic_header_is_redacted() {
        for (pair, expected) in [("admin:sesame", "admin redacted"), ("sesame:", "admin redacted")] {
            let header = format!("Basic {}", BASE64_STANDARD.encode(pair));
            let redactor = redactor(&[], &[("authorization", &header)]);
            assert_eq!(redactor.text("admin sesame"), expected);
            assert_eq!(redactor.text(&header), "Basic redacted");
        }
    }

    #[test]
    fn a_credential_that_was_cut_off_is_redacted() {
        let redactor = redactor(&[("token", "open sesame, please")], &[]);
        assert_eq!(redactor.text("t=open sesame, pl… or ope… or open…"), "t=redacted… or ope… or redacted…");
        assert_eq!(redactor.message("t=open ses"), "t=redacted");
        assert_eq!(redactor.text("it is open"), "it is open");
    }
}
