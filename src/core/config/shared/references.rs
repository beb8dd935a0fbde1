//! The files that each file of a config names. They decide whether a token is shared, or one server's own.
//!
//! Only the parsed value of a key that takes a path counts. A comment names nothing, and neither does a handler's setting or a
//! longer path. The merged [`Config`](crate::config::Config) cannot answer this, because it does not say where a value is from.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::config::ConfigFile;
use crate::config::files::name_of;
use crate::config::section::string;

/// A value that names a file.
struct Reference {
    path: PathBuf,
    /// What the value has before the path.
    prefix: &'static str,
    span: Range<usize>,
}

/// The references of each key. A command has several.
type References = BTreeMap<Vec<String>, Vec<Reference>>;

/// The paths that the `own` files name, and the `shared` ones do not. The main file is the first of those.
///
/// A handler that was copied to `local.toml` still uses the shared token, for as long as a shared section names that too.
pub fn named_only_by_own(shared: &[ConfigFile], own: &[ConfigFile]) -> BTreeSet<PathBuf> {
    let in_force: References = shared.iter().flat_map(references).collect();
    let shared: BTreeSet<_> = in_force.into_values().flatten().map(|reference| reference.path).collect();

    let own = own.iter().flat_map(references).flat_map(|(_, references)| references);
    own.map(|reference| reference.path).filter(|path| !shared.contains(path)).collect()
}

/// `file` with another path wherever `new_path` returns one.
pub fn with_paths(file: &ConfigFile, new_path: impl Fn(&Path) -> Option<PathBuf>) -> ConfigFile {
    let mut all: Vec<_> = references(file).into_values().flatten().collect();
    all.sort_by_key(|reference| reference.span.start);

    let mut edited = file.clone();
    for Reference { path, prefix, span } in all.into_iter().rev() {
        let Some(new) = new_path(&path) else { continue };
        edited.text.replace_range(span, &string(format_args!("{prefix}{}", new.display())));
    }
    edited
}

fn references(file: &ConfigFile) -> References {
    let document = DeValue::Table(DeTable::parse_recoverable(&file.text).0.into_inner());
    let mut found = References::new();
    collect(file, &[], &Spanned::new(0..0, document), &mut found);
    found
}

fn collect(file: &ConfigFile, key: &[&str], value: &Spanned<DeValue<'_>>, found: &mut References) {
    match value.get_ref() {
        DeValue::Table(table) => {
            for (name, value) in table {
                collect(file, &[key, &[name.get_ref()]].concat(), value, found);
            }
        }
        DeValue::Array(sections) if key.len() == 1 => {
            for section in sections.iter() {
                // No other file can override a section without a name.
                let name = name_of(section).unwrap_or(&file.name);
                collect(file, &[key[0], name], section, found);
            }
        }
        DeValue::Array(items) => items.iter().for_each(|item| collect(file, key, item, found)),
        DeValue::String(text) => {
            let Some(prefix) = prefix_of_path(key) else { return };
            let Some(path) = text.strip_prefix(prefix) else { return };
            let reference = Reference { path: path.into(), prefix, span: value.span() };
            found.entry(key.iter().map(ToString::to_string).collect()).or_default().push(reference);
        }
        _ => {}
    }
}

/// What comes before the path in a value of `key`. `None` if the key takes no path of a file that picored reads or runs.
fn prefix_of_path(key: &[&str]) -> Option<&'static str> {
    match key {
        ["handler", _, "source" | "provider"] => Some("file:"),
        ["cluster", "key_file"]
        | ["secrets", _, "file"]
        | ["app", _, "check" | "observe", .., "exec" | "ca_file" | "client_cert" | "client_key"]
        | ["handler", _, "token_file" | "template_file" | "ca_file"]
        | ["handler", _, "args", "file"]
        | ["handler", _, "http", "ca_file"]
        | ["operator", "http", "ca_file"]
        | ["registry", .., "ca_file" | "keys"]
        | ["action", _, "command"]
        | ["file", _, "check" | "reload"] => Some(""),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> ConfigFile {
        ConfigFile { name: String::new(), text: text.into() }
    }

    #[test]
    fn only_the_value_of_a_key_for_a_path_makes_a_file_shared() {
        let own = [file("[[handler]]\nname = 'own'\ntoken_file = '/etc/picored/pager'")];
        for (shared, is_shared) in [
            (&["[[handler]]\nname = 'own'\ntoken_file = '/etc/picored/pager'"][..], true),
            (&["secrets.a.file = \"/etc//picored/./pag\\u0065r\""], true),
            (&["[[handler]]\nprovider = 'file:/etc/picored/pager'"], true),
            (&["[[handler]]\nname = 'a'\nargs = ['-c', { file = '/etc/picored/pager' }]"], true),
            (&["[[app]]\nname = 'a'\ncheck.exec = ['/bin/sh', '/etc/picored/pager']"], true),
            (&["[[registry]]\nca_file = '/etc/picored/pager'"], true),
            (&["# secrets.a.file = '/etc/picored/pager'"], false),
            (&["secrets.a.file = '/etc/picored/pager-ops'"], false),
            (&["secrets.a.file = '/srv/etc/picored/pager'"], false),
            (&["[[handler]]\nname = 'a'\nconfig.hint = '/etc/picored/pager'"], false),
            (&["secrets.a.file = '/etc/picored/pager'", "secrets.a.file = '/etc/picored/other'"], false),
        ] {
            let files: Vec<_> = shared.iter().map(|text| file(text)).collect();
            assert_eq!(named_only_by_own(&files, &own).is_empty(), is_shared, "{shared:?}");
        }
    }

    #[test]
    fn paths_are_replaced_in_any_spelling_and_nowhere_else() {
        let text = "# '/a'\r\nsecrets = { a.file = '//a', b.file = '/b/a' }\r\n[[handler]]\r\nsource = \"file:/\\u0061\"\r\nconfig.x = '/a'";
        let edited = with_paths(&file(text), |path| (path == Path::new("/a")).then(|| "/new".into()));
        assert_eq!(edited.text, text.replace("'//a'", "\"/new\"").replace("\\u0061", "new"));
    }
}
