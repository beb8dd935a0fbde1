//! Standard output has a verb's answer, and standard error has its errors and warnings.

use std::io::{self, Write};

use picored_core::types::text::printable;
use tracing::Level;

use crate::telemetry::log::{Format, is_journal, with_level};
use crate::terminal::{Screen, Style, View};

/// Help is wrapped at the terminal's width, or at this one.
pub(in crate::cli) const MAX_WIDTH: usize = 100;

/// Writes an error to standard error, if anything still reads it. Its text may come from the network.
pub(in crate::cli) fn print_error(error: &anyhow::Error) {
    for line in format!("error: {error:#}").lines().map(printable) {
        let line = match is_journal(io::stderr()) {
            true => with_level(Level::ERROR, Format::Text, &line),
            false => fitted(&line),
        };
        let _ = writeln!(io::stderr(), "{line}");
    }
}

/// Writes to standard output. It is no error if a reader such as `head` stops early.
pub(in crate::cli) fn print(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Writes a view to standard output, fitted to it.
pub(in crate::cli) fn show(view: &View) -> anyhow::Result<()> {
    print(&view.render(Screen::stdout().layout()))
}

/// Writes to standard error, if anything still reads it.
pub(in crate::cli) fn note(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}

/// Writes warnings to standard error, if anything still reads it.
pub(in crate::cli) fn warn(warnings: &[String]) {
    for warning in warnings {
        for line in format!("warning: {warning}").lines() {
            let _ = writeln!(io::stderr(), "{}", fitted(&printable(line)));
        }
    }
}

/// A line of a message, wrapped at words if standard error is a terminal. Indented lines quote a config or a command, so
/// they stay whole.
fn fitted(line: &str) -> String {
    let screen = Screen::stderr();
    let is_prose = line.starts_with(|it: char| it.is_alphabetic() || it == '`');
    if is_prose && screen.is_live() { screen.layout().wrap(Style::Plain, 2, line) } else { line.to_owned() }
}

/// Writes the value as indented JSON.
pub(in crate::cli) fn print_json(value: &impl serde::Serialize) -> anyhow::Result<()> {
    print(&(serde_json::to_string_pretty(value)? + "\n"))
}

/// The start of a component's digest, enough to tell the versions of one handler apart.
pub(in crate::cli) fn short(version: &str) -> &str {
    version.get(..12).unwrap_or(version)
}

/// Appends a line, escaping it so that text from users or the network cannot control a terminal.
pub(in crate::cli) fn add_line(text: &mut String, line: &str) {
    text.push_str(&printable(line));
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_any_script_is_shown_as_typed() {
        for text in [
            "नई डिस्क",
            "เปลี่ยนดิสก์",
            "ディスク\u{3000}交換",
            "disque\u{a0}: change\u{301}",
            "می\u{200c}شود",
            "\u{26a0}\u{fe0f}",
        ] {
            assert_eq!(printable(text), text);
        }
        assert_eq!(printable("\u{202e}\u{2066}\u{85}"), r"\u{202e}\u{2066}\u{85}");
    }
}
