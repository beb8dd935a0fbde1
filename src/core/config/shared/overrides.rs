//! Finds the edits that have no effect, because a drop-in overrides the edited key.
//!
//! A push saves a check's whole URL in `local.toml` if it has the server's address. Months later, the operator changes the URL's
//! path in the main file of each server. All main files are equal again, so `drift` is silent, while the old path is still checked.
//! A reload and a push therefore compare the overrides before and after the edit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use super::digests::{Key, digest, line, values_of};
use super::{LOCAL_DROP_IN, is_own_key};
use crate::config::ConfigFile;
use crate::types::digest::Digest;

/// The keys that the drop-ins of one config set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides(BTreeMap<Key, Override>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Override {
    /// The drop-in whose value counts.
    file: String,
    value: Digest,
    /// The values that other files have for the key, by file.
    hidden: BTreeMap<String, Digest>,
}

/// An edit without an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoredEdit {
    /// The edited key, or `["handler", NAME]` for a handler's section.
    pub key: Vec<String>,
    edited: String,
    overriding: String,
}

impl Overrides {
    /// Finds the overrides in `files`. The main file must come first.
    pub fn new<'f>(files: impl IntoIterator<Item = &'f ConfigFile>) -> Self {
        let mut files: Vec<_> = files.into_iter().collect();
        let Some((main, drop_ins)) = files.split_first_mut() else { return Self::default() };
        drop_ins.sort_by_key(|file| Path::new(&file.name).ends_with(LOCAL_DROP_IN));

        let mut overrides = BTreeMap::new();
        for file in drop_ins.iter().rev() {
            for (key, value) in settings(file) {
                overrides.entry(key).and_modify(|it: &mut Override| it.hide(file, value)).or_insert_with(|| Override {
                    file: file.name.clone(),
                    value,
                    hidden: BTreeMap::new(),
                });
            }
        }
        for (key, value) in settings(main) {
            overrides.entry(key).and_modify(|it| it.hide(main, value));
        }
        Self(overrides)
    }

    /// The edits since `before` that an unchanged override hides.
    pub fn ignored_edits(&self, before: &Self) -> Vec<IgnoredEdit> {
        let mut edits = Vec::new();
        for (key, now) in &self.0 {
            let Some(old) = before.0.get(key) else { continue };
            let Some(edited) = now.ignored_file(old) else { continue };
            // To delete the first server's name from the main file is only tidying up.
            if now.hidden.is_empty() && is_own_key(key) {
                continue;
            }
            edits.push(IgnoredEdit { key: key.clone(), edited: edited.clone(), overriding: now.file.clone() });
        }
        edits
    }
}

impl Override {
    fn hide(&mut self, file: &ConfigFile, value: Digest) {
        self.hidden.insert(file.name.clone(), value);
    }

    /// The file in which the key was set, changed or deleted since `old`, if the value in force has not followed.
    fn ignored_file<'a>(&'a self, old: &'a Self) -> Option<&'a String> {
        if self.file != old.file || self.value != old.value {
            return None;
        }
        if self.hidden.is_empty() {
            return old.hidden.keys().next();
        }

        let known: BTreeSet<_> = old.hidden.values().chain([&self.value]).collect();
        self.hidden.iter().find(|(_, value)| !known.contains(value)).map(|(file, _)| file)
    }
}

impl fmt::Display for IgnoredEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, edited, overriding } = self;
        let what = match &key[..] {
            [kind, name] if kind == "handler" => format!("handler {name}"),
            _ => format!("`{}`", key.join(".")),
        };
        write!(
            f,
            "the edit of {what} in {edited} has no effect on this server, because {overriding} overrides it: make the \
             change there too"
        )
    }
}

/// The digest of each handler's section in `file`, by the handler's name.
pub fn handler_sections(file: &ConfigFile) -> BTreeMap<String, Digest> {
    let sections = settings(file).into_iter().filter(|(key, _)| key[0] == "handler");
    sections.filter_map(|(key, digest)| Some((key.get(1)?.clone(), digest))).collect()
}

/// The digest of each value. A handler's section is one value, because it is overridden as a whole.
fn settings(file: &ConfigFile) -> BTreeMap<Key, Digest> {
    let mut lines: BTreeMap<Key, Vec<String>> = BTreeMap::new();
    for (mut key, value) in values_of(std::slice::from_ref(file)) {
        let line = line(&key, &value);
        if key[0] == "handler" {
            key.truncate(2);
        }
        lines.entry(key).or_default().push(line);
    }
    lines.into_iter().map(|(key, lines)| (key, digest(lines))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The warnings after an edit. Each config is a main file, `local.toml` and `shop.toml`.
    fn warnings(before: [&str; 3], after: [&str; 3]) -> Vec<String> {
        let overrides = |texts: [&str; 3]| {
            let named = ["main.toml", "local.toml", "shop.toml"].into_iter().zip(texts);
            let files: Vec<_> = named.map(|(name, text)| ConfigFile { name: name.into(), text: text.into() }).collect();
            Overrides::new(&files)
        };
        overrides(after).ignored_edits(&overrides(before)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn edit_is_ignored_only_under_an_unchanged_override() {
        let [one, two, three] = ["cluster.expect = 1", "cluster.expect = 2", "cluster.expect = 3"];
        for (before, after, files) in [
            ([one, two, ""], [three, two, ""], Some(("main", "local"))),
            (["", two, ""], [three, two, ""], Some(("main", "local"))),
            ([one, two, ""], ["", two, ""], Some(("main", "local"))),
            (["", two, one], ["", two, three], Some(("shop", "local"))),
            ([one, "", two], [three, "", two], Some(("main", "shop"))),
            ([one, two, ""], ["[cluster] # respelled\nexpect = 1", two, ""], None),
            ([one, two, ""], ["", two, one], None),
            ([one, two, ""], [two, two, ""], None),
            ([one, two, ""], [three, one, ""], None),
            ([one, "", ""], [three, one, ""], None),
            ([one, two, ""], [three, "", ""], None),
            (["node.name = 'a'", "node.name = 'b'", ""], ["", "node.name = 'b'", ""], None),
        ] {
            let expected = files.map(|(edited, overriding)| {
                format!(
                    "the edit of `cluster.expect` in {edited}.toml has no effect on this server, because \
                     {overriding}.toml overrides it: make the change there too"
                )
            });
            assert_eq!(warnings(before, after), expected.as_slice(), "{before:?} to {after:?}");
        }
    }

    #[test]
    fn own_handler_hides_even_a_key_that_it_lacks() {
        let section = "[[handler]]\nprovider = 'ntfy'\n";
        let found = warnings([section, section, ""], [&format!("{section}timeout = '5s'"), section, ""]);
        assert!(found.len() == 1 && found[0].starts_with("the edit of handler notify in main.toml"), "{found:?}");
    }
}
