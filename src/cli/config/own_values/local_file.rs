//! Reads the settings of config files one by one, and edits `local.toml` without touching its other lines.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use picored_core::config::{ConfigFile, shared};
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table, Value};

/// The path of a key, as [`ConfigFile::keys`] gives it.
pub(in crate::cli::config) type Key = Vec<String>;
pub(super) type Settings = BTreeMap<Key, Setting>;

/// A value as it is written.
pub(super) struct Setting {
    pub(super) value: Value,
    file: String,
    line: usize,
}

impl Setting {
    pub(super) fn place(&self) -> String {
        format!("{}, line {},", self.file, self.line)
    }
}

/// The settings of `files`. A later file overrides an earlier one.
pub(super) fn settings<'f>(files: impl IntoIterator<Item = &'f ConfigFile>) -> Settings {
    let mut settings = Settings::new();
    for file in files {
        for (key, span) in file.values() {
            let Ok(value) = file.text[span.clone()].parse() else { continue };
            let line = file.text[..span.start].matches('\n').count() + 1;
            settings.insert(key, Setting { value, file: file.name.clone(), line });
        }
    }
    settings
}

/// Whether two values differ only in how they are written.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        (Value::String(one), Value::String(other)) => one.value() == other.value(),
        _ => one.to_string().trim() == other.to_string().trim(),
    }
}

#[derive(Clone)]
pub(super) struct LocalFile {
    original: ConfigFile,
    document: DocumentMut,
    is_edited: bool,
}

impl LocalFile {
    pub(super) fn parse(file: &ConfigFile) -> anyhow::Result<Self> {
        // The parser's message could quote a secret.
        let document = file.text.parse().ok().with_context(|| format!("{} is not valid TOML", file.name))?;
        Ok(Self { original: file.clone(), document, is_edited: false })
    }

    pub(super) fn file(&self) -> ConfigFile {
        if !self.is_edited {
            return self.original.clone();
        }
        ConfigFile { name: self.original.name.clone(), text: self.document.to_string() }
    }

    pub(super) fn settings(&self) -> Settings {
        settings([&self.file()])
    }

    pub(super) fn set(&mut self, key: &Key, mut value: Value) -> anyhow::Result<()> {
        value.decor_mut().clear();
        let item =
            self.item(key).with_context(|| format!("cannot set `{}` in {}", key.join("."), shared::LOCAL_DROP_IN))?;
        *item = Item::Value(value);
        self.is_edited = true;
        Ok(())
    }

    /// Removes `key`, and the tables that only it has filled.
    pub(super) fn remove(&mut self, key: &[String]) {
        if !self.settings().keys().any(|known| known.starts_with(key)) {
            return;
        }
        let is_alone =
            |table: &[String]| self.settings().keys().all(|it| !it.starts_with(table) || it.starts_with(key));
        let shortest = (1..key.len()).find(|length| is_alone(&key[..*length])).unwrap_or(key.len());

        if let Some(item) = self.item(&key[..shortest]) {
            *item = Item::None;
        }
        self.is_edited = true;
    }

    /// Removes the sections of applications that no other file has, unless they are complete by themselves.
    pub(super) fn remove_orphans(&mut self, others: &Settings, own: &Settings) {
        let app_of = |key: &Key| key.get(1).filter(|_| key[0] == "app").cloned();
        let is_complete = |key: &&Key| key.get(2).is_some_and(|key| key == "check" || key == "observe");
        let mut needed: BTreeSet<_> = others.keys().filter_map(app_of).collect();
        needed.extend(own.keys().filter(is_complete).filter_map(app_of));

        if own.keys().filter_map(app_of).all(|app| needed.contains(&app)) {
            return;
        }
        if let Some(sections) = self.apps() {
            sections.retain(|section| name_of(section).is_some_and(|name| needed.contains(name)));
        }
        self.is_edited = true;
    }

    /// The place of `key`, with all tables that lead to it.
    fn item(&mut self, key: &[String]) -> Option<&mut Item> {
        let (table, rest) = match key {
            [section, app, rest @ ..] if section == "app" => (self.app(app)?, rest),
            [section, ..] => {
                self.document.entry(section).or_insert_with(toml_edit::table);
                (self.document.as_table_mut(), key)
            }
            [] => return None,
        };

        let (first, rest) = rest.split_first()?;
        rest.iter().try_fold(table.entry(first).or_insert(Item::None), |item, part| item.get_mut(part))
    }

    fn app(&mut self, name: &str) -> Option<&mut Table> {
        let sections = self.apps()?;
        if !sections.iter().any(|section| name_of(section) == Some(name)) {
            sections.push(Table::from_iter([("name", name)]));
        }
        sections.iter_mut().find(|section| name_of(section) == Some(name))
    }

    fn apps(&mut self) -> Option<&mut ArrayOfTables> {
        let item = self.document.entry("app").or_insert_with(toml_edit::array);
        *item = std::mem::take(item).into_array_of_tables().map_or_else(|other| other, Item::ArrayOfTables);
        item.as_array_of_tables_mut()
    }
}

fn name_of(section: &Table) -> Option<&str> {
    section.get("name")?.as_str()
}
