//! The text as TOML, with the place of each value, and readers for values by key and type.
//!
//! A table is opened with the list of its valid keys, so unknown keys are always found. These readers only know types.
//! The rules are in `validate`, their only caller.

use std::ops::{Range, RangeInclusive};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::advice::{self, all_meant, did_you_mean, meant};
use super::error::{Findings, MAX_ERRORS, Reported, all};
use super::files::shifted;
use super::validate::SECTIONS;
use crate::permissions::policy::quoted;
use crate::types::quoting::toml_list;
use crate::types::quoting::toml_string;

/// A text value and its place.
pub type Text<'t> = Spanned<&'t str>;

/// One table of the text.
#[derive(Debug)]
pub struct Table<'t> {
    title: &'static str,
    entries: &'t DeTable<'t>,
    place: Range<usize>,
    all_known: bool,
}

/// Reads `text` as TOML.
pub fn document<'t>(text: &'t str, findings: &mut Findings) -> Result<Spanned<DeTable<'t>>, Reported> {
    document_at(text, 0, findings)
}

/// Reads one of several files, whose errors are reported from `offset` on. The places in the result start at 0.
pub(super) fn document_at<'t>(
    text: &'t str,
    offset: usize,
    findings: &mut Findings,
) -> Result<Spanned<DeTable<'t>>, Reported> {
    let (mut table, errors) = DeTable::parse_recoverable(text);
    table.get_mut().iter_mut().for_each(|(_, value)| normalize_line_ends(value, text));
    let mut outcome = Ok(table);
    let mut lines: Vec<RangeInclusive<usize>> = Vec::new();
    for error in errors {
        let place = error.span().unwrap_or(text.len()..text.len());
        let at = text.floor_char_boundary(place.start);
        // One mistake often causes others on its line, so only the first is reported.
        if lines.last().is_some_and(|line| line.contains(&at)) {
            continue;
        }
        if lines.len() > MAX_ERRORS {
            break;
        }

        let start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
        let end = text[at..].find('\n').map_or(text.len(), |length| at + length);
        lines.push(start..=end);
        let (message, help) = syntax(error.message(), text[start..end].trim_end_matches('\r'));
        outcome = Err(findings.report(shifted(place, offset), message, help));
    }
    outcome
}

/// Gives the multi-line strings in `value` the content that they would have if `text` had LF line ends. Each is parsed
/// again, so that an escaped `\r` stays.
fn normalize_line_ends(value: &mut Spanned<DeValue<'_>>, text: &str) {
    let written = text.get(value.span()).unwrap_or_default();
    match value.get_mut() {
        DeValue::Table(table) => table.iter_mut().for_each(|(_, value)| normalize_line_ends(value, text)),
        DeValue::Array(items) => items.as_mut().iter_mut().for_each(|item| normalize_line_ends(item, text)),
        DeValue::String(content) if written.contains("\r\n") => {
            let written = written.replace("\r\n", "\n");
            if let Ok(DeValue::String(normalized)) = DeValue::parse(&written).map(Spanned::into_inner) {
                *content = normalized.into_owned().into();
            }
        }
        _ => {}
    }
}

/// The TOML parser's message about `line` in words for operators, and the remedy.
fn syntax<'m>(found: &'m str, line: &str) -> (&'m str, String) {
    let about = |words: &[&str]| words.iter().any(|word| found.contains(word));
    // The parser guesses the type of a word without quotes from its first letters, and complains about the rest.
    if about(&["must be quoted", "invalid boolean", "invalid float", "invalid integer", "invalid date"]) {
        const RULE: &str = "put text, addresses and durations in double quotes";
        let help = advice::with_quotes(line).map_or(RULE.to_owned(), |fixed| format!("{RULE}: {fixed}"));
        return ("a value without quotes that is not a number, date, true or false", help);
    }
    let help = if about(&["duplicate key"]) {
        "write each key and section only once; only sections in double brackets, such as [[app]], may repeat"
    } else if about(&["escape"]) {
        "in double quotes a backslash starts an escape; write `\\\\` for a backslash, or use single quotes"
    } else if about(&["unclosed", "string"]) {
        "close every quote, bracket and brace"
    } else {
        "write each setting on a line of its own as key = value, and sections as [name] or [[name]]"
    };
    (found, help.to_owned())
}

/// The remedy for the key `name` in a section of the config with other `keys`, if it belongs to a related section.
fn elsewhere(name: &str, keys: &[&str]) -> Option<String> {
    /// A section, and the section whose keys are often put into it.
    const RELATED: [(&str, &str, &str); 7] = [
        ("node", "cluster", "[cluster]"),
        ("cluster", "node", "[node]"),
        ("app", "app.check", "`check`"),
        ("app.check", "app", "[[app]]"),
        ("handler", "handler.http", "[[handler.http]]"),
        ("handler.http", "handler", "[[handler]]"),
        ("handler.http", "handler.http.auth", "`auth`"),
    ];
    let keys_of = |section: &str| SECTIONS.iter().find(|(it, _)| *it == section).map_or(&[][..], |(_, keys)| *keys);
    let (.., title) = RELATED.iter().find(|(own, other, _)| keys_of(own) == keys && keys_of(other).contains(&name))?;
    Some(format!("move it to {title}"))
}

impl<'t> Table<'t> {
    /// The table of the whole text, called `title` in messages.
    pub fn root(
        title: &'static str,
        document: &'t Spanned<DeTable<'t>>,
        keys: &[&str],
        findings: &mut Findings,
    ) -> Self {
        Self::open(title, document.get_ref(), 0..0, keys, findings)
    }

    /// The table of `entries`, with its valid keys.
    pub(super) fn open(
        title: &'static str,
        entries: &'t DeTable<'t>,
        place: Range<usize>,
        keys: &[&str],
        findings: &mut Findings,
    ) -> Self {
        let mut all_known = true;
        for key in entries.keys() {
            let name = key.get_ref().as_ref();
            if !keys.contains(&name) {
                all_known = false;
                let message = format!("`{}` is not a key of {title}", quoted(name));
                findings.report(key.span(), message, elsewhere(name, keys).unwrap_or_else(|| did_you_mean(name, keys)));
            }
        }
        Self { title, entries, place, all_known }
    }

    /// Whether all its keys are valid.
    pub fn all_known(&self) -> bool {
        self.all_known
    }

    /// The table's name in messages.
    pub fn title(&self) -> &'static str {
        self.title
    }

    /// The place of its header.
    pub fn place(&self) -> Range<usize> {
        self.place.clone()
    }

    /// The place of the value at `key`, or of the header if there is none.
    pub fn place_of(&self, key: &str) -> Range<usize> {
        self.get(key).map_or_else(|| self.place(), Spanned::span)
    }

    /// All its keys and values.
    pub fn entries(&self) -> impl Iterator<Item = (Text<'t>, &'t Spanned<DeValue<'t>>)> + use<'t> {
        self.entries.iter().map(|(key, value)| (Spanned::new(key.span(), key.get_ref().as_ref()), value))
    }

    /// The value at `key`, whatever its type.
    pub fn get(&self, key: &str) -> Option<&'t Spanned<DeValue<'t>>> {
        self.entries.get(key)
    }

    /// Reports that `key` is missing.
    pub fn missing(&self, key: &str, example: &str, findings: &mut Findings) -> Reported {
        findings.report(
            self.place(),
            format!("{} has no `{key}`", self.title),
            format!("add {key} = {example}, with your own value"),
        )
    }

    /// The text at `key`.
    pub fn text(&self, key: &str, findings: &mut Findings) -> Result<Option<Text<'t>>, Reported> {
        self.get(key).map(|value| as_text(key, value, findings)).transpose()
    }

    /// The text at `key`, which is required. `example` is a value as the config writes it.
    pub fn required(&self, key: &str, example: &str, findings: &mut Findings) -> Result<Text<'t>, Reported> {
        self.text(key, findings)?.ok_or_else(|| self.missing(key, example, findings))
    }

    /// The whole number at `key`.
    pub(super) fn integer(&self, key: &str, findings: &mut Findings) -> Result<Option<Spanned<i64>>, Reported> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let Some(integer) = value.get_ref().as_integer() else {
            let number = meant(value.get_ref()).and_then(|text| text.trim().trim_end_matches(".0").parse::<i64>().ok());
            let help = number.map_or("write a whole number, without quotes".into(), |it| format!("write {key} = {it}"));
            return Err(wrong_type(key, value, "a whole number", &help, findings));
        };
        match i64::from_str_radix(integer.as_str(), integer.radix()) {
            Ok(number) => Ok(Some(Spanned::new(value.span(), number))),
            Err(_) => Err(findings.report(value.span(), format!("`{key}` is far out of range"), "write fewer digits")),
        }
    }

    /// The `true` or `false` at `key`.
    pub fn truth(&self, key: &str, findings: &mut Findings) -> Result<Option<bool>, Reported> {
        let Some(value) = self.get(key) else { return Ok(None) };
        value.get_ref().as_bool().map(Some).ok_or_else(|| {
            let truth = meant(value.get_ref()).as_deref().and_then(advice::truth);
            let help = truth.map_or("write true or false, without quotes".into(), |it| format!("write {key} = {it}"));
            wrong_type(key, value, "true or false", &help, findings)
        })
    }

    /// The list of texts at `key`. If there is one text instead, the remedy splits it at commas and spaces.
    pub fn texts(&self, key: &str, findings: &mut Findings) -> Result<Option<Vec<Text<'t>>>, Reported> {
        self.list(key, &[',', ' '], findings)
    }

    /// The list of texts at `key`. A text may contain commas and spaces.
    pub fn phrases(&self, key: &str, findings: &mut Findings) -> Result<Option<Vec<Text<'t>>>, Reported> {
        self.list(key, &[], findings)
    }

    fn list(&self, key: &str, separators: &[char], findings: &mut Findings) -> Result<Option<Vec<Text<'t>>>, Reported> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let Some(list) = value.get_ref().as_array() else {
            let help = match meant(value.get_ref()) {
                Some(text) => {
                    format!("write {key} = {}", toml_list(text.split(separators).filter(|it| !it.is_empty())))
                }
                None => "put the entries in square brackets, each in quotes, with commas between them".to_owned(),
            };
            return Err(wrong_type(key, value, "a list", &help, findings));
        };
        all(list.iter().map(|item| as_text(key, item, findings))).map(Some)
    }

    /// The table at `key`, called `title` in messages, with its valid keys; `None` allows any.
    pub fn table(
        &self,
        key: &str,
        title: &'static str,
        keys: Option<&[&str]>,
        findings: &mut Findings,
    ) -> Result<Option<Self>, Reported> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let Some(entries) = value.get_ref().as_table() else {
            let inline = advice::inline_table(value.get_ref()).filter(|_| keys.is_none());
            let help = match (inline, value.get_ref()) {
                (Some(table), _) if !title.starts_with('[') => format!("write {key} = {table}"),
                _ if !title.starts_with('[') => {
                    format!("write its keys and values in braces: {key} = {{ KEY = \"VALUE\" }}")
                }
                (_, DeValue::Array(_)) => format!("there is one at most: write {title}"),
                _ => format!("write {title}"),
            };
            return Err(wrong_type(key, value, "a section", &help, findings));
        };
        Ok(Some(match keys {
            Some(keys) => Self::open(title, entries, value.span(), keys, findings),
            None => Self { title, entries, place: value.span(), all_known: true },
        }))
    }

    /// The list of tables at `key`, called `title` in messages, with their valid keys.
    pub fn tables(
        &self,
        key: &str,
        title: &'static str,
        keys: &[&str],
        findings: &mut Findings,
    ) -> Result<Vec<Self>, Reported> {
        let Some(value) = self.get(key) else { return Ok(Vec::new()) };
        let help = format!("write {title}, with two brackets on each side, before each of them");
        let Some(list) = value.get_ref().as_array() else {
            return Err(wrong_type(key, value, "a list of sections", &help, findings));
        };
        all(list.iter().map(|item| match item.get_ref().as_table() {
            Some(entries) => Ok(Self::open(title, entries, item.span(), keys, findings)),
            None => Err(wrong_type(key, item, "a section", &help, findings)),
        }))
    }
}

/// `value`, found at `key`, as text.
pub fn as_text<'t>(key: &str, value: &'t Spanned<DeValue<'t>>, findings: &mut Findings) -> Result<Text<'t>, Reported> {
    if let DeValue::String(text) = value.get_ref() {
        return Ok(Spanned::new(value.span(), text.as_ref()));
    }
    let help = match (value.get_ref(), all_meant(value.get_ref()).as_deref()) {
        (DeValue::Array(_), Some([only])) => format!("leave out the brackets: {}", toml_string(only)),
        (_, Some([only])) => format!("put it in quotes: {}", toml_string(only)),
        _ => "write one text, in double quotes".to_owned(),
    };
    Err(wrong_type(key, value, "text", &help, findings))
}

/// A single value of any type as text; `None` for a list or a table.
pub fn as_scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.as_ref().to_owned()),
        DeValue::Integer(number) => Some(number.to_string()),
        DeValue::Float(number) => Some(number.to_string()),
        DeValue::Boolean(truth) => Some(truth.to_string()),
        DeValue::Datetime(time) => Some(time.to_string()),
        DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// Reports that the value of `key` must be `wanted`.
pub fn wrong_type(
    key: &str,
    value: &Spanned<DeValue<'_>>,
    wanted: &str,
    help: &str,
    findings: &mut Findings,
) -> Reported {
    let found = match value.get_ref() {
        DeValue::String(_) => "text",
        DeValue::Integer(_) => "a whole number",
        DeValue::Float(_) => "a number with a fraction",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date or time",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a section",
    };
    findings.report(value.span(), format!("`{key}` takes {wanted}, not {found}"), help)
}
