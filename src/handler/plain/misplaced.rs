//! Notices a call that a program has printed behind other text on the same line, and has not made.
//!
//! Such a line is text, and is never executed, because it may quote data from outside. The program may also just be
//! logging a call that it does make, so only the end of the run tells whether a call was lost. Called by `console`.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::protocol::{Message, Request};

/// Calls are looked for at this many opening braces of a line, which bounds the time for a line of nested ones.
const MAX_BRACES: usize = 16;

#[derive(Default)]
pub(super) struct Misplaced {
    /// The line and the fingerprint of each call inside text. The limit of the log bounds them.
    printed: Vec<(usize, u64)>,
    made: BTreeSet<u64>,
}

impl Misplaced {
    /// Looks for calls in the line of text with this number.
    pub(super) fn search(&mut self, number: usize, text: &str) {
        let call_at = |(start, _)| serde_json::Deserializer::from_str(&text[start..]).into_iter().next()?.ok();
        let calls = text.match_indices('{').take(MAX_BRACES).filter_map(call_at);
        self.printed.extend(calls.filter_map(|call: Message| Some((number, fingerprint(&call)?))));
    }

    pub(super) fn record_made(&mut self, call: &Message) {
        self.made.extend(fingerprint(call));
    }

    /// Why the run has failed, if a call was lost.
    pub(super) fn failure(&self) -> Option<String> {
        let (number, _) = self.printed.iter().find(|(_, call)| !self.made.contains(call))?;
        Some(format!(
            "the call in line {number} of its output was not made, because text comes before it: start each call on a \
             new line, and log to standard error"
        ))
    }
}

/// Identifies a call, however its JSON is written. Headers are left out, as a log may omit them.
fn fingerprint(message: &Message) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    match message {
        Message::Http(Request(request)) => (&request.method, &request.url, &request.body).hash(&mut hasher),
        Message::File { name, text } => (name, text).hash(&mut hasher),
        Message::Action { name, arguments } => (name, &arguments.0).hash(&mut hasher),
        Message::Result(_) => return None,
    }
    Some(hasher.finish())
}
