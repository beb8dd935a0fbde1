//! The digests by which servers compare their shared config, section by section. The core's `drift` compares them.
//!
//! A digest covers the values as the shared files have them, so comments, the order of keys and a release's defaults do not
//! count. It does not depend on who computes it: after a push, two servers have equal digests although the files contain the
//! name and addresses of only one. Servers of different releases compare these digests, so their input must never change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use ring::digest::{Context, SHA256};
use toml::de::{DeTable, DeValue};

use super::{Overrides, is_address_key, is_own_key, named_only_by_own};
use crate::config::files::name_of;
use crate::config::raw::as_scalar;
use crate::config::{Config, ConfigFile, Handler, SecretSource, TEMPLATE_KEY};
use crate::types::digest::Digest;
use crate::types::name::SecretName;

/// What a server compares of one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The sections by their titles, such as `[turns]` or `[[app]] www`.
    pub sections: BTreeMap<String, Section>,
    /// The secrets that should be the same on all servers that have them.
    pub shared_secrets: BTreeSet<SecretName>,
    /// The digest of all values, including the server's own. It shows whether the files have changed since a reload.
    pub whole: Digest,
    /// The keys that drop-ins set. They are compared with those after a reload, and not between servers.
    pub overrides: Overrides,
}

/// The digests of one section.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Section {
    /// The digest of its shared values. `None` if only the server's own files have the section.
    pub shared: Option<Digest>,
    /// The digest of the keys that the operator has declared to be this server's own, if there are any.
    pub declared: Option<Digest>,
}

/// The path of a key, as in [`ConfigFile::keys`].
pub(super) type Key = Vec<String>;
/// Each value in a form that does not depend on its spelling.
type Values = BTreeMap<Key, String>;

impl Comparison {
    /// The digests of `config`, which consists of the `shared` and the `own` files. `is_own_path` says whether a file that it
    /// names is the server's own.
    pub fn new(
        config: &Config,
        shared: &[ConfigFile],
        own: &[ConfigFile],
        is_own_path: &dyn Fn(&Path) -> bool,
    ) -> Self {
        let own_paths = named_only_by_own(shared, own);
        let overrides = Overrides::new(shared.iter().chain(own));

        let mut shared = values_of(shared);
        let mut own = values_of(own);
        for handler in &config.handlers {
            let name = handler.name.as_str();
            let has_section = |values: &Values| values.keys().any(|key| key[0] == "handler" && key[1] == name);
            let is_shared = has_section(&shared) && !has_section(&own);
            for (key, paths, text) in file_contents(handler) {
                let is_own = !is_shared || paths.into_iter().any(is_own_path);
                let values = if is_own { &mut own } else { &mut shared };
                values.insert(vec!["handler".into(), name.into(), key.into()], text);
            }
        }

        let is_own_secret = |source: &SecretSource| match source {
            SecretSource::File(path) => is_own_path(path) || own_paths.contains(path),
            SecretSource::Env(name) | SecretSource::Credential(name) => names(&own, name) && !names(&shared, name),
        };
        let shared_secrets = config.secrets.iter().filter(|(_, source)| !is_own_secret(source));

        Self {
            sections: sections(&shared, &own, is_own_path),
            shared_secrets: shared_secrets.map(|(name, _)| name.clone()).collect(),
            whole: digest(
                shared.iter().chain(&own).map(|(key, value)| line(key, value)).chain([own.len().to_string()]),
            ),
            overrides,
        }
    }
}

/// The title of the section that has `key`.
pub(crate) fn title(key: &[impl AsRef<str>]) -> String {
    match key.iter().map(AsRef::as_ref).collect::<Vec<_>>()[..] {
        [kind @ ("app" | "handler"), name, ..] => format!("[[{kind}]] {name}"),
        [kind @ ("file" | "action"), name, ..] => format!("[{kind}.{name}]"),
        ["registry", ..] => "[[registry]]".to_owned(),
        [kind, ..] => format!("[{kind}]"),
        [] => String::new(),
    }
}

fn sections(shared: &Values, own: &Values, is_own_path: &dyn Fn(&Path) -> bool) -> BTreeMap<String, Section> {
    let mut lines: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut declared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (key, value) in shared.iter().filter(|(key, _)| !is_own_key(key)) {
        let compared = if is_address_key(key) { without_address(value) } else { value.clone() };
        lines.entry(title(key)).or_default().push(line(key, &compared));

        // Moving a token to the local directory changes its path, which must not become the next difference.
        if value.starts_with('/') && is_own_path(Path::new(value)) {
            declared.entry(title(key)).or_default().push(line(key, ""));
        }
    }
    for key in own.keys().filter(|key| !is_own_key(key)) {
        declared.entry(title(key)).or_default().push(line(key, ""));
    }

    let mut sections: BTreeMap<String, Section> = BTreeMap::new();
    for (title, lines) in lines {
        sections.entry(title).or_default().shared = Some(digest(lines));
    }
    for (title, keys) in declared {
        sections.entry(title).or_default().declared = Some(digest(keys));
    }
    sections
}

/// The texts that a handler has read from files, each with a key that no config has, and with those files.
fn file_contents(handler: &Handler) -> Vec<(&'static str, Vec<&Path>, String)> {
    let mut contents = Vec::new();
    if let (Some(path), Some(text)) = (&handler.derived.template_file, handler.config.get(TEMPLATE_KEY)) {
        contents.push(("text of template_file", vec![path.as_path()], text.clone()));
    }

    let scripts: Vec<&Path> = handler.args.files().map(AsRef::as_ref).collect();
    if !scripts.is_empty() {
        contents.push(("text of args", scripts, framed(handler.args.texts())));
    }
    contents
}

/// Whether one of the `values` is `text`.
fn names(values: &Values, text: &str) -> bool {
    values.values().any(|value| value == text)
}

/// The values of `files`. Those of a later file replace those of an earlier one.
pub(super) fn values_of(files: &[ConfigFile]) -> Values {
    let mut values = Values::new();
    for file in files {
        let text = file.text.replace("\r\n", "\n");
        let document = DeTable::parse_recoverable(&text).0.into_inner();
        collect(Vec::new(), &DeValue::Table(document), &mut values);
    }
    values
}

fn collect(path: Key, value: &DeValue<'_>, values: &mut Values) {
    let below = |name: &str| [&path[..], &[name.to_owned()]].concat();
    match value {
        DeValue::Table(table) => {
            for (key, value) in table {
                collect(below(key.get_ref()), value.get_ref(), values);
            }
        }
        DeValue::Array(sections) if path.len() == 1 => {
            for section in sections.iter() {
                let name = name_of(section).map_or_else(|| canonical(section.get_ref()), str::to_owned);
                collect(below(&name), section.get_ref(), values);
            }
        }
        // The name only says which section a drop-in adds to.
        _ if matches!(&path[..], [kind, _, key] if key == "name" && (kind == "app" || kind == "handler")) => {}
        _ => drop(values.insert(path, canonical(value))),
    }
}

fn canonical(value: &DeValue<'_>) -> String {
    match value {
        DeValue::Array(items) => format!("[{}]", framed(items.iter().map(|item| canonical(item.get_ref())))),
        DeValue::Table(table) => {
            let entries =
                table.iter().map(|(key, value)| framed([key.get_ref().as_ref(), &canonical(value.get_ref())]));
            format!("{{{}}}", framed(entries.collect::<BTreeSet<_>>()))
        }
        scalar => as_scalar(scalar).unwrap_or_default(),
    }
}

/// A URL or a `HOST:PORT` without its host, if that is an IP address. Any address is left out, and not only this server's,
/// because a pushed file has that of its source.
fn without_address(value: &str) -> String {
    let start = value.find("://").map_or(0, |scheme| scheme + "://".len());
    let end = value[start..].find(['/', '?']).map_or(value.len(), |length| start + length);
    let host = &value[start..end];

    if let Ok(address) = host.parse::<SocketAddr>() {
        return format!("{}:{}{}", &value[..start], address.port(), &value[end..]);
    }
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() {
        return [&value[..start], &value[end..]].concat();
    }
    value.to_owned()
}

pub(super) fn line(key: &Key, value: &str) -> String {
    framed(key.iter().map(String::as_str).chain([value]))
}

/// Each text with its length, so that two different lists never give the same result.
fn framed(texts: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    texts.into_iter().map(|text| format!("{}:{}", text.as_ref().len(), text.as_ref())).collect()
}

pub(super) fn digest(lines: impl IntoIterator<Item = String>) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(framed(lines).as_bytes());
    Digest::new(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests;
