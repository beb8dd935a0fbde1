//! The building blocks of remedies that keep the operator's value.
//!
//! A remedy repeats a value only if the result is valid TOML, fits on a line and has no password. If what was meant is
//! unclear, a remedy describes the form instead of inventing a value.

use toml::de::DeValue;

use super::raw::as_scalar;
use crate::types::quoting::{toml_key, toml_list, toml_string};
use crate::types::redact::has_password;

/// The maximum length of a value that a remedy repeats, in bytes.
const MAX_REPEATED: usize = 160;

/// Whether a remedy may repeat `text`, whole or in parts.
pub(super) fn is_repeatable(text: &str) -> bool {
    text.len() <= MAX_REPEATED && !text.contains(|c: char| c.is_control() && c != '\t') && !has_password(text)
}

/// Suggests the first of `candidates` that `is_valid`.
pub(super) fn respell<T: AsRef<str>>(
    candidates: impl IntoIterator<Item = T>,
    is_valid: impl Fn(&str) -> bool,
) -> Option<String> {
    let found = candidates.into_iter().find(|text| is_repeatable(text.as_ref()) && is_valid(text.as_ref()))?;
    Some(format!("write {}", toml_string(found.as_ref())))
}

/// A text that may be a URL, taken apart without validation. Its user information is dropped.
#[derive(Clone, Copy, Debug)]
pub(super) struct UrlParts<'t> {
    pub(super) scheme: Option<&'t str>,
    /// The host and the port.
    pub(super) authority: &'t str,
    /// The path, with query and fragment.
    pub(super) path: &'t str,
}

impl<'t> UrlParts<'t> {
    pub(super) fn of(text: &'t str) -> Self {
        let text = text.trim();
        // Also `http:/host` and `http//host`, but not `host:/path`.
        let mistyped = || text.split_once(":/").or_else(|| text.split_once("//")).filter(|(it, _)| is_http(it));
        let (scheme, rest) = text.split_once("://").or_else(mistyped).unzip();
        let mut rest = rest.unwrap_or(text);
        if has_password(text) {
            rest = rest.rsplit_once('@').map_or(rest, |(_, after)| after);
        }
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        Self { scheme, authority, path }
    }

    /// The host and the port of the authority, as they are written.
    pub(super) fn host_and_port(&self) -> (&'t str, Option<&'t str>) {
        match self.authority.rsplit_once(':') {
            Some((host, port)) if host.ends_with(']') || !host.contains(':') => (host, Some(port)),
            None if self.authority.parse::<u16>().is_ok() => ("", Some(self.authority)),
            _ => (self.authority, None),
        }
    }
}

/// Whether `scheme` is `http` or `https`.
pub(super) fn is_http(scheme: &str) -> bool {
    ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
}

/// The one value that was meant, as text, if it may be repeated: a single value, or the only entry of a list.
pub(super) fn meant(value: &DeValue<'_>) -> Option<String> {
    match value.as_array().map(|list| &list[..]) {
        Some([only]) => as_scalar(only.get_ref()),
        _ => as_scalar(value),
    }
    .filter(|text| is_repeatable(text))
}

/// The values that were meant, as texts, if they may be repeated: a single value, or the entries of a list.
pub(super) fn all_meant(value: &DeValue<'_>) -> Option<Vec<String>> {
    let texts: Vec<String> = match value.as_array() {
        Some(list) => list.iter().map(|item| as_scalar(item.get_ref())).collect::<Option<_>>()?,
        None => vec![as_scalar(value)?],
    };
    (!texts.is_empty() && is_repeatable(&texts.join(" "))).then_some(texts)
}

/// The truth value that `word` stands for in other config formats.
pub(super) fn truth(word: &str) -> Option<bool> {
    match word.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// The remedy for a `line` whose value lacks its quotes.
pub(super) fn with_quotes(line: &str) -> Option<String> {
    let (key, value) = line.split_once('=').filter(|_| is_repeatable(line.trim_end()))?;
    let (key, value) = (key.trim(), value.split(" #").next()?.trim());
    if value.is_empty() || value.contains(['"', '\'', '{']) || key.contains(['"', '\'', '{', '[', '#']) {
        return None;
    }
    // Word processors and chat programs put these in place of quotes.
    const CURLY: [char; 6] = ['“', '”', '„', '‘', '’', '`'];
    let value = match value.strip_prefix('[').and_then(|inside| inside.strip_suffix(']')) {
        Some(inside) => {
            toml_list(inside.split(',').map(|item| item.trim().trim_matches(CURLY)).filter(|item| !item.is_empty()))
        }
        None => truth(value).map_or_else(|| toml_string(value.trim_matches(CURLY)), |truth| truth.to_string()),
    };
    Some(format!("write {key} = {value}"))
}

/// The inline table that was meant by texts such as `Name: value` or `NAME=value`.
pub(super) fn inline_table(value: &DeValue<'_>) -> Option<String> {
    let entry = |text: &String| {
        let (name, value) = text.split_once([':', '=']).filter(|(_, value)| !value.starts_with("//"))?;
        Some(format!("{} = {}", toml_key(name.trim()), toml_string(value.trim())))
    };
    let entries: Vec<String> = all_meant(value)?.iter().map(entry).collect::<Option<_>>()?;
    Some(format!("{{ {} }}", entries.join(", ")))
}

/// A remedy for `word`, which is not in `known`: the most similar words, or all of them.
pub fn did_you_mean(word: &str, known: &[&str]) -> String {
    let ticked = |words: &[&str]| words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>();
    match &nearest(word, known)[..] {
        [] => format!("use one of: {}", ticked(known).join(", ")),
        // With the same value, it would turn the operator's setting around.
        [one] if one.contains("skip") && !word.contains("skip") => {
            format!("did you mean `{one}`? It has the opposite meaning, so invert the value")
        }
        nearest => format!("did you mean {}?", ticked(nearest).join(" or ")),
    }
}

/// The words of `known` that are nearest to `word`, if at most a third of their letters differ.
pub fn nearest<'k>(word: &str, known: &[&'k str]) -> Vec<&'k str> {
    let distances: Vec<(usize, &str)> = known
        .iter()
        // Much longer words are not compared, to save time.
        .filter(|known| word.len() <= 2 * known.len())
        .map(|known| (strsim::damerau_levenshtein(&word.to_lowercase(), &known.to_lowercase()), *known))
        .filter(|(distance, known)| distance * 3 <= known.chars().count().max(3))
        .collect();
    let least = distances.iter().map(|(distance, _)| *distance).min();
    distances.into_iter().filter(|(distance, _)| Some(*distance) == least).map(|(_, known)| known).collect()
}
