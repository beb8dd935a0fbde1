//! The mistakes in a config's text, each with its place, an excerpt and a remedy.
//!
//! Only the config reader creates them. It goes on after a mistake, so that one run shows them all. `picored check` and
//! the daemon's start print them, and programs read the fields. No field has the password of a URL.

use std::fmt;
use std::ops::Range;

use super::files::{ConfigFile, file_at};
use crate::types::redact::{masked, without_passwords};
use crate::types::text::is_invisible;
use crate::types::text::printable;

/// The maximum length of an excerpt, in characters.
const MAX_EXCERPT: usize = 100;
/// The maximum number of mistakes that are shown. A wrong file has one on each line, and locating one costs a pass over the text.
pub(super) const MAX_ERRORS: usize = 100;
/// The number of characters before the caret if an excerpt starts inside its line.
const LEAD: usize = 30;

/// One mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The file's name, if the config has several.
    pub file: Option<String>,
    /// The line, counted from 1.
    pub line: usize,
    /// The column in characters, counted from 1.
    pub column: usize,
    /// What is wrong.
    pub message: String,
    /// The remedy.
    pub help: String,
    excerpt: Excerpt,
}

/// A piece of a line, and the characters in it that are marked.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Excerpt {
    text: String,
    before: usize,
    marked: usize,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, line, column, message, help, excerpt } = self;
        if let Some(file) = file {
            write!(f, "{file}, ")?;
        }
        writeln!(f, "line {line}, column {column}: {}", visible(message))?;
        writeln!(f, "{line:>5} | {}", visible(&excerpt.text))?;
        writeln!(f, "      | {:before$}{:^<marked$}", "", "", before = excerpt.before, marked = excerpt.marked)?;
        write!(f, "help: {help}")
    }
}

/// Escapes special spaces and invisible characters. They come along with pasted text, and are then the mistake.
fn visible(text: &str) -> String {
    printable(text)
        .chars()
        .map(|c| if is_invisible(c) { c.escape_unicode().to_string() } else { c.to_string() })
        .collect()
}

/// The first mistakes of a config, sorted by place. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors {
    first: Vec<ConfigError>,
    has_more: bool,
}

impl ConfigErrors {
    /// The mistakes.
    pub fn iter(&self) -> std::slice::Iter<'_, ConfigError> {
        self.first.iter()
    }
}

impl<'e> IntoIterator for &'e ConfigErrors {
    type Item = &'e ConfigError;
    type IntoIter = std::slice::Iter<'e, ConfigError>;
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, error) in self.iter().enumerate() {
            if number > 0 {
                f.write_str("\n\n")?;
            }
            error.fmt(f)?;
        }
        if self.has_more {
            write!(f, "\n\nThese are only the first {MAX_ERRORS} mistakes.")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}

/// Replaces a value whose mistake has been reported.
#[derive(Clone, Copy, Debug)]
pub struct Reported(());

/// All values, or `Reported` if one has a mistake. All are read, even after a mistake.
pub fn all<T>(values: impl Iterator<Item = Result<T, Reported>>) -> Result<Vec<T>, Reported> {
    let mut all = Ok(Vec::new());
    for value in values {
        match (value, &mut all) {
            (Ok(value), Ok(all)) => all.push(value),
            (Ok(_), Err(_)) => {}
            (Err(reported), _) => all = Err(reported),
        }
    }
    all
}

/// The mistakes found so far.
#[derive(Debug, Default)]
pub struct Findings(Vec<Finding>);

#[derive(Debug)]
struct Finding {
    place: Range<usize>,
    /// Whether the text at `place` must not be shown.
    is_secret: bool,
    message: String,
    help: String,
}

impl Findings {
    /// Reports a mistake. `place` is in bytes of the text.
    pub fn report(&mut self, place: Range<usize>, message: impl Into<String>, help: impl Into<String>) -> Reported {
        self.0.push(Finding { place, is_secret: false, message: message.into(), help: help.into() });
        Reported(())
    }

    /// Reports a mistake whose text may be a secret, so that the excerpt hides it.
    pub(super) fn report_secret(&mut self, place: Range<usize>, message: String, help: String) -> Reported {
        self.0.push(Finding { place, is_secret: true, message, help });
        Reported(())
    }

    /// For a value that is missing because of a mistake that was already reported.
    pub fn reported_before(&self) -> Reported {
        debug_assert!(!self.0.is_empty(), "there is a mistake");
        Reported(())
    }

    /// The value, or all mistakes if there are any.
    pub fn finish<T>(self, text: &str, value: Result<T, Reported>) -> Result<T, ConfigErrors> {
        self.finish_with(value, |finding| finding.locate(text))
    }

    /// The same for places that count through several `files`.
    pub(super) fn finish_files<T>(self, files: &[ConfigFile], value: Result<T, Reported>) -> Result<T, ConfigErrors> {
        self.finish_with(value, |finding| {
            let Some((offset, file)) = file_at(files, finding.place.start) else { return finding.locate("") };
            let place = finding.place.start - offset..finding.place.end.saturating_sub(offset);
            let error = Finding { place, ..finding }.locate(&file.text);
            ConfigError { file: (files.len() > 1).then(|| file.name.clone()), ..error }
        })
    }

    fn finish_with<T>(
        mut self,
        value: Result<T, Reported>,
        locate: impl Fn(Finding) -> ConfigError,
    ) -> Result<T, ConfigErrors> {
        match value {
            Ok(value) if self.0.is_empty() => Ok(value),
            _ => {
                self.0.sort_by_key(|finding| finding.place.start);
                // A key of a short section is read once for each grant that is derived from it.
                self.0.dedup_by(|a, b| a.place == b.place && a.message == b.message);
                let has_more = self.0.len() > MAX_ERRORS;
                Err(ConfigErrors { first: self.0.into_iter().take(MAX_ERRORS).map(locate).collect(), has_more })
            }
        }
    }
}

impl Finding {
    fn locate(self, text: &str) -> ConfigError {
        let start = text.floor_char_boundary(self.place.start);
        let line_start = text[..start].rfind('\n').map_or(0, |newline| newline + 1);
        let line_text = text[line_start..].lines().next().unwrap_or_default();
        let line = text[..line_start].matches('\n').count() + 1;
        let column = text[line_start..start].chars().count() + 1;
        let end = text.ceil_char_boundary(self.place.end).min(line_start + line_text.len()).max(start);
        let secret = (self.is_secret && start < end).then(|| start - line_start..end - line_start);
        let excerpt = Excerpt::of(&masked(line_text, secret), column, text[start..end].chars().count());
        ConfigError {
            file: None,
            line,
            column,
            message: without_passwords(&self.message),
            help: without_passwords(&self.help),
            excerpt,
        }
    }
}

impl Excerpt {
    fn of(line: &str, column: usize, marked: usize) -> Self {
        let length = line.chars().count();
        let skipped = if length <= MAX_EXCERPT { 0 } else { (column - 1).saturating_sub(LEAD) };
        // A tab or another control character would move the caret.
        let shown = |c: char| match c {
            '\t' => ' ',
            c if c.is_control() => char::REPLACEMENT_CHARACTER,
            c => c,
        };
        let mut text: String = line.chars().skip(skipped).take(MAX_EXCERPT).map(shown).collect();
        let mut before = column - 1 - skipped;
        let marked = marked.min(MAX_EXCERPT.saturating_sub(before)).max(1);
        if length > skipped + MAX_EXCERPT {
            text.push('…');
        }
        if skipped > 0 {
            text.insert(0, '…');
            before += 1;
        }
        Self { text, before, marked }
    }
}
