//! Removes secrets from every text of a recording: those of `[secrets]`, and the credentials that `credentials` finds.
//!
//! A value that is found in one place is replaced in all places, so a replay still works: the handler reads the marker
//! from its config, and sends it where it sent the secret.

use std::collections::BTreeSet;

use super::credentials::{self, is_credential};
use super::{Recording, TracedAnswer};
use crate::handler::egress::secrets::{Known, MARK as LOG_MARK};
use crate::handler::{MAX_SECRET_BYTES, MIN_SECRET_BYTES, Secrets};

/// The replacement for a secret. Unlike the log's marker, it is valid in URLs, names, tags and values.
pub(super) const MARK: &str = "redacted";
/// Further credentials are redacted only where their name is.
const MAX_CREDENTIALS: usize = 256;
/// Likewise for shorter ones, which would match too much.
const MIN_WORD_BYTES: usize = 4;

pub(super) struct Redactor {
    known: Known,
    /// Credentials that are too short to search for in all encodings. They are replaced as whole words.
    words: BTreeSet<Vec<u8>>,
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
        if !is_credential(name.as_bytes(), value) {
            return self.search(value);
        }
        self.add(value);
        // The token of `Bearer TOKEN`, and the value of the cookie `NAME=VALUE; Path=/`.
        let first = value.split(|byte| *byte == b';').next().unwrap_or_default();
        if let Some(start) = first.iter().position(|byte| b" =".contains(byte))
            && first.len() - start > MIN_SECRET_BYTES
        {
            self.add(&first[start + 1..]);
        }
    }
}

impl Redactor {
    pub(super) fn of(Recording { section, snapshot, trace, .. }: &Recording) -> Self {
        let mut found = Found::default();
        for (key, value) in &section.config {
            found.search_named(key, value.as_bytes());
            credentials::in_path(value.trim()).for_each(|segment| found.add(segment.as_bytes()));
        }
        snapshot.values.iter().for_each(|(key, it)| found.search_named(key.as_str(), it.text.as_str().as_bytes()));
        trace.state.iter().for_each(|(key, value)| found.search_named(key, value));
        // Requests come first: the credentials that the handler has used matter most if there are too many.
        for request in &trace.requests {
            request.headers.iter().for_each(|(name, value)| found.search_named(name, value.as_bytes()));
            found.search(request.url.as_bytes());
            found.search(request.body.as_deref().unwrap_or_default());
        }
        for request in &trace.requests {
            if let TracedAnswer::Response { headers, body, .. } = &request.answer {
                headers.iter().for_each(|(name, value)| found.search_named(name, value.as_bytes()));
                found.search(body.as_deref().unwrap_or_default());
            }
        }
        let (long, words): (BTreeSet<_>, _) = found.0.into_iter().partition(|it| it.len() >= MIN_SECRET_BYTES);
        let secrets = trace.secrets.clone().unwrap_or_else(Secrets::none);
        Self { known: secrets.known_with(long.iter().map(Vec::as_slice)), words }
    }

    pub(super) fn bytes(&self, bytes: &[u8]) -> Vec<u8> {
        // Known values go first: replacing only a part of one would leave the rest unrecognizable.
        let scrubbed = self.known.scrub_bytes(bytes);
        let bytes = scrubbed.as_deref().unwrap_or(bytes);
        let marks = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(LOG_MARK));
        let bytes = replaced(bytes, marks.map(|at| at..at + LOG_MARK.len()));
        let bytes = replaced(&bytes, credentials::find(&bytes));
        if self.words.is_empty() { bytes } else { replaced(&bytes, self.find_words(&bytes)) }
    }

    pub(super) fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.bytes(text.as_bytes())).into_owned()
    }

    /// The value of a config key, a header or the like.
    pub(super) fn named(&self, name: &str, value: &[u8]) -> Vec<u8> {
        if is_credential(name.as_bytes(), value) { MARK.into() } else { self.bytes(value) }
    }

    fn find_words(&self, text: &[u8]) -> impl Iterator<Item = std::ops::Range<usize>> {
        let is_boundary = |byte: Option<&u8>| byte.is_none_or(|byte| !byte.is_ascii_alphanumeric());
        let starts = (0..text.len()).filter(move |at| is_boundary(text[..*at].last()));
        starts.filter_map(move |at| {
            let mut places = (MIN_WORD_BYTES..MIN_SECRET_BYTES).rev().map(|length| at..at + length);
            places.find(|place| {
                is_boundary(text.get(place.end)) && text.get(place.clone()).is_some_and(|it| self.words.contains(it))
            })
        })
    }
}

/// `text` with the marker at each of `places`, which are sorted and may overlap.
fn replaced(text: &[u8], places: impl IntoIterator<Item = std::ops::Range<usize>>) -> Vec<u8> {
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
