//! The wants that a list of names in a handler's section grants: files, actions, values and tags.
//!
//! A want names one of them, or leaves the choice to the operator with `*` or with a `{key}` that the config does not
//! set. A component's text reaches a remedy only after it has been parsed as a name.

use std::collections::BTreeMap;

use super::{WantStatus, filled, unfilled};
use crate::config::{Handler, matches};
use crate::types::name::{NameError, TagKey};
use crate::types::quoting::toml_list;

/// A kind of want that is granted by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named {
    /// A `[file.NAME]` to write.
    File,
    /// An `[action.NAME]` to run.
    Action,
    /// A cluster-wide value to read.
    Value,
    /// A tag to see, or all tags with a prefix.
    Tag,
}

impl Named {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::File, Self::Action, Self::Value, Self::Tag];

    /// The `kind` of the want. With an `s`, it is the key of the list in the handler's section.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Action => "action",
            Self::Value => "value",
            Self::Tag => "tag",
        }
    }

    /// The sorted entries of the section's list.
    pub fn granted(self, handler: &Handler) -> Vec<String> {
        let mut names: Vec<String> = match self {
            Self::File => handler.files.iter().map(ToString::to_string).collect(),
            Self::Action => handler.actions.iter().map(ToString::to_string).collect(),
            Self::Value => handler.values.iter().map(ToString::to_string).collect(),
            Self::Tag => handler.tags.iter().map(ToString::to_string).collect(),
        };
        names.sort();
        names
    }

    /// The entry that a want with this value asks for; `None` if the operator chooses it.
    pub fn wanted(self, value: &str, config: &BTreeMap<String, String>) -> Result<Option<String>, NameError> {
        let name = filled(value, config);
        if name == "*" || unfilled(&name).is_some() {
            return Ok(None);
        }
        // All names follow one rule. A prefix is valid if it can become a name.
        match name.strip_suffix('*').filter(|_| self == Self::Tag) {
            Some(prefix) => TagKey::new(&format!("{prefix}x"))?,
            None => TagKey::new(&name)?,
        };
        Ok(Some(name))
    }

    /// The status of a want; `None` if it is of another kind.
    pub fn permission(self, kind: &str, value: &str, handler: &Handler) -> Option<WantStatus> {
        (kind == self.as_str()).then(|| {
            let granted = self.granted(handler);
            match self.wanted(value, &handler.config) {
                Ok(Some(name)) if granted.iter().any(|entry| matches(entry, &name)) => WantStatus::Granted,
                Ok(None) if !granted.is_empty() => WantStatus::Granted,
                Ok(name) => WantStatus::Missing(self.remedy(name.as_deref().unwrap_or("NAME"), handler)),
                Err(error) => WantStatus::Unknown(error.to_string()),
            }
        })
    }

    /// The line of the handler's section that would also grant `name`, which must be a valid name.
    pub fn line(self, name: &str, handler: &Handler) -> String {
        let granted = self.granted(handler);
        format!("{}s = {}", self.as_str(), toml_list(granted.iter().map(String::as_str).chain([name])))
    }

    /// The header of the section that defines `name`, for the kinds that have one.
    pub fn header(self, name: &str) -> Option<String> {
        let quote = if name.contains('.') { "\"" } else { "" };
        matches!(self, Self::File | Self::Action).then(|| format!("[{}.{quote}{name}{quote}]", self.as_str()))
    }

    fn remedy(self, name: &str, handler: &Handler) -> String {
        let mut lines = vec![self.line(name, handler)];
        if let Some(header) = self.header(name) {
            lines.push(format!("# the config also needs a section {header}"));
        }
        if handler.derived.is_short && self != Self::Tag {
            lines.push("# this key needs `source` and its grants instead of `provider`".to_owned());
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn status(kind: &str, value: &str) -> WantStatus {
        let text = "node = { name = \"a\", bind = \"127.0.0.1:1\" }\ncluster = { name = \"c\" }\n\
                    file.hosts = { path = \"/etc/hosts\", any_text = true }\n[[handler]]\nname = \"h\"\n\
                    source = \"builtin:a\"\nfiles = [\"hosts\"]\nvalues = [\"release\"]\ntags = [\"rack-*\", \"zone\"]\n\
                    config = { target = \"hosts\", other = \"peers\" }";
        let handler = Config::parse(text).unwrap().handlers.remove(0);
        Named::ALL.into_iter().find_map(|named| named.permission(kind, value, &handler)).unwrap()
    }

    #[test]
    fn a_want_is_granted_by_its_list() {
        for (kind, value, expected) in [
            ("file", "hosts", "granted"),
            ("file", "{target}", "granted"),
            ("file", "{other}", "missing"),
            ("file", "{unset}", "granted"),
            ("file", "{unset=peers}", "missing"),
            ("file", "host*", "unknown"),
            ("file", "/etc/hosts", "unknown"),
            ("action", "hosts", "missing"),
            ("action", "{unset}", "missing"),
            ("value", "release", "granted"),
            ("value", "*", "granted"),
            ("value", "x\"]\nactions = [\"reboot", "unknown"),
            ("tag", "rack-7", "granted"),
            ("tag", "rack-a*", "granted"),
            ("tag", "zone*", "missing"),
        ] {
            assert_eq!(status(kind, value).as_str(), expected, "{kind} {value}");
        }
    }

    #[test]
    fn the_remedy_keeps_what_is_granted() {
        let expected = "files = [\"hosts\", \"a.conf\"]\n# the config also needs a section [file.\"a.conf\"]";
        assert_eq!(status("file", "a.conf").remedy(), expected);
        assert_eq!(status("value", "color").remedy(), "values = [\"release\", \"color\"]");
    }
}
