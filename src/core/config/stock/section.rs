//! One short section as it is written, and the builders for the TOML that replaces it.
//!
//! Each generated value has the place of the key that it comes from, so that an error in it points to the user's text.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::super::error::{Findings, Reported};
use super::super::raw::{Table, as_scalar};
use super::form::Form;
use crate::permissions::policy::quoted;

pub(super) type Value<'t> = Spanned<DeValue<'t>>;

/// A `[[handler]]` that has `provider`.
pub(super) struct Section<'s, 't> {
    pub(super) provider: &'s Form,
    /// Its keys, for copying.
    pub(super) entries: &'s DeTable<'t>,
    /// The same, for reading.
    pub(super) table: Table<'s>,
}

impl<'t> Section<'_, 't> {
    /// The settings that have a single value.
    pub(super) fn settings(&self) -> BTreeMap<String, String> {
        let text = |key: &str| Some((key.to_owned(), as_scalar(self.entries.get(key)?.get_ref())?));
        self.provider.settings().filter_map(|(want, _)| text(&want.value)).collect()
    }

    /// Copies those of `keys` that the section has into `table`.
    pub(super) fn copy<'k>(&self, keys: impl IntoIterator<Item = &'k str>, table: &mut DeTable<'t>) {
        for (key, value) in keys.into_iter().filter_map(|key| self.entries.get_key_value(key)) {
            table.insert(key.clone(), value.clone());
        }
    }

    /// A generated text that stands for the value of `origin`.
    pub(super) fn text(&self, origin: &str, text: impl Into<String>) -> Value<'t> {
        Spanned::new(self.place_of(origin), DeValue::String(text.into().into()))
    }

    /// A generated list that stands for the value of `origin`.
    pub(super) fn list(&self, origin: &str, items: impl IntoIterator<Item = impl ToString>) -> Value<'t> {
        self.array(origin, items.into_iter().map(|item| self.text(origin, item.to_string())))
    }

    /// The same for values of any type.
    pub(super) fn array(&self, origin: &str, items: impl IntoIterator<Item = Value<'t>>) -> Value<'t> {
        Spanned::new(self.place_of(origin), DeValue::Array(items.into_iter().collect()))
    }

    /// A generated table that stands for the value of `origin`.
    pub(super) fn nested(&self, origin: &str, table: DeTable<'t>) -> Value<'t> {
        Spanned::new(self.place_of(origin), DeValue::Table(table))
    }

    /// The place of the value of `key`, or else that of `provider`.
    pub(super) fn place_of(&self, key: &str) -> Range<usize> {
        self.table.place_of(if self.entries.contains_key(key) { key } else { "provider" })
    }

    /// Reports that the section lacks `key`.
    pub(super) fn missing(&self, key: &str, explanation: &str, findings: &mut Findings) -> Reported {
        missing(self.provider, self.place_of("provider"), key, explanation, findings)
    }
}

/// Reports that the section whose `provider` is at `place` lacks `key`.
pub(super) fn missing(
    provider: &Form,
    place: Range<usize>,
    key: &str,
    explanation: &str,
    findings: &mut Findings,
) -> Reported {
    let message = format!("the provider {} needs `{key}`", quoted(&provider.name));
    findings.report(place, message, format!("add {key} = \"...\": {}", lower(explanation)))
}

/// Inserts `value` under a key that has its place.
pub(super) fn insert<'t>(table: &mut DeTable<'t>, key: &str, value: Value<'t>) {
    table.insert(Spanned::new(value.span(), key.to_owned().into()), value);
}

/// A want's reason as the rest of a sentence.
pub(super) fn lower(reason: &str) -> String {
    match reason.split_once(' ') {
        Some((article @ ("A" | "An" | "The"), rest)) => format!("{} {rest}", article.to_lowercase()),
        _ => reason.to_owned(),
    }
}
