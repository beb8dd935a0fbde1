//! The config key `arguments`: words with placeholders.
//!
//! No name, address or value contains a space or a brace. So filling a placeholder adds no word and no placeholder.

use std::fmt;

use picored_handler::{Failure, config};

pub(crate) const OF_VALUE: &[&str] = &["key", "value"];
pub(crate) const OF_APP: &[&str] = &["app", "count"];
/// With one of these, the action runs once for each server that was added or removed.
pub(crate) const OF_SERVER: &[&str] = &["change", "member", "ip", "port", "endpoint"];

/// Words, separated by one space each.
#[derive(Debug)]
pub(crate) struct Arguments(String);

impl Arguments {
    /// Fails if `text` has a placeholder that is not `allowed`.
    pub(crate) fn parse(text: &str, allowed: &[&str]) -> Result<Self, Failure> {
        let arguments = Self::from(text);
        let rest = arguments.fill(&allowed.iter().map(|name| (*name, "x")).collect::<Vec<_>>());
        let mut words = arguments.words().into_iter().zip(rest.words());
        if let Some((word, _)) = words.find(|(_, rest)| rest.contains(['{', '}'])) {
            let problem =
                format_args!("`{word}` has an unknown placeholder; here there are {{{}}}", allowed.join("}, {"));
            return Err(config::invalid("arguments", problem));
        }
        if arguments.has_any(&["count"]) && arguments.has_any(OF_SERVER) {
            return Err(config::invalid("arguments", "{count} cannot be combined with the placeholders of one server"));
        }
        Ok(arguments)
    }

    pub(crate) fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.0.contains(&format!("{{{name}}}")))
    }

    pub(crate) fn fill(&self, fields: &[(&str, &str)]) -> Self {
        Self(fields.iter().fold(self.0.clone(), |text, (name, field)| text.replace(&format!("{{{name}}}"), field)))
    }

    pub(crate) fn words(&self) -> Vec<&str> {
        self.0.split_whitespace().collect()
    }
}

impl From<&str> for Arguments {
    fn from(text: &str) -> Self {
        Self(text.split_whitespace().collect::<Vec<_>>().join(" "))
    }
}

impl fmt::Display for Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
