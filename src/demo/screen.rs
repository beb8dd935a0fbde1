//! The demo's standard output: colours, lines that fit the terminal, and one progress line that can be erased.
//!
//! A pipe gets plain lines of any length. A dumb terminal gets plain lines that fit. The width is read for each line,
//! so it follows a resize. Called by [`super::timeline`].

use std::env;
use std::io::{self, IsTerminal, Write};

use rustix::termios::tcgetwinsize;

/// For a terminal that reports no size, such as a serial line.
const DEFAULT_WIDTH: usize = 80;
/// Erases from the cursor to the end of the screen.
const ERASE: &str = "\x1b[J";
/// A terminal may shrink before it reports its new size. Between these two it cuts a long line instead of wrapping it.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// How a text stands out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Plain = 0,
    Bold = 1,
    Dim = 2,
    Red = 31,
    Green = 32,
}

/// What the output can show at this moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    /// The maximum length of a line, in characters.
    pub(super) width: usize,
    pub(super) has_colours: bool,
}

impl Layout {
    pub(super) fn paint(self, style: Style, text: &str) -> String {
        if self.has_colours && style != Style::Plain {
            format!("\x1b[{}m{text}\x1b[0m", style as u8)
        } else {
            text.into()
        }
    }

    /// Breaks `text` at spaces into lines that start at the column `indent`. The caller indents the first one. A word that
    /// is too long stays whole, so that an address can be copied.
    pub(super) fn wrap(self, style: Style, indent: usize, text: &str) -> String {
        let (room, mut lines) = (self.width.saturating_sub(indent), Vec::new());
        for mut rest in text.lines() {
            while let Some((limit, _)) = rest.char_indices().nth(room) {
                let start = rest.len() - rest.trim_start().len();
                let spaces = || rest.match_indices(' ').map(|(at, _)| at).filter(|at| *at > start);
                let Some(end) = spaces().rfind(|at| *at <= limit).or_else(|| spaces().next()) else { break };
                lines.push(self.paint(style, rest[..end].trim_end()));
                rest = rest[end..].trim_start();
            }
            lines.push(self.paint(style, rest));
        }
        lines.join(&format!("\n{:indent$}", ""))
    }

    /// The start of `text`, as far as it fits. The last column stays free, because some terminals wrap as soon as it is used.
    fn cut(self, text: &str) -> String {
        let room = self.width.saturating_sub(1);
        if text.chars().count() <= room {
            return text.into();
        }
        text.chars().take(room.saturating_sub(3)).chain("...".chars()).take(room).collect()
    }
}

/// Standard output.
#[derive(Debug)]
pub(super) struct Screen {
    /// Whether it understands escape codes.
    is_live: bool,
    has_colours: bool,
}

impl Screen {
    /// Standard output as it is, or without any escape code if it `is_plain`.
    pub(super) fn new(is_plain: bool) -> Self {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let is_live = !is_plain && io::stdout().is_terminal() && variable("TERM").is_some_and(|term| term != "dumb");
        Self { is_live, has_colours: is_live && variable("NO_COLOR").is_none() }
    }

    pub(super) const fn is_live(&self) -> bool {
        self.is_live
    }

    pub(super) fn layout(&self) -> Layout {
        let width = match tcgetwinsize(io::stdout()) {
            Ok(size) if size.ws_col == 0 => DEFAULT_WIDTH,
            Ok(size) => size.ws_col.into(),
            Err(_) => usize::MAX,
        };
        Layout { width, has_colours: self.has_colours }
    }

    /// Prints lines in place of the progress line.
    pub(super) fn print(&self, text: &str) -> io::Result<()> {
        self.replace_progress(&format!("{text}\n"))
    }

    /// Shows the progress line, if it can be erased later.
    pub(super) fn progress(&self, text: &str) -> io::Result<()> {
        if !self.is_live {
            return Ok(());
        }
        // The cursor waits at the line's start. If the terminal shrinks and rewraps the line, all parts are still after it.
        let layout = self.layout();
        self.replace_progress(&format!("{WRAP_OFF}{}{WRAP_ON}\r", layout.paint(Style::Dim, &layout.cut(text))))
    }

    /// Erases the progress line, and writes `text`.
    pub(super) fn replace_progress(&self, text: &str) -> io::Result<()> {
        // An echoed key moves the cursor.
        let all = if self.is_live { format!("\r{ERASE}{text}") } else { text.to_owned() };
        let mut out = io::stdout().lock();
        out.write_all(all.as_bytes())?;
        out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn plain(width: usize) -> Layout {
        Layout { width, has_colours: false }
    }

    #[test]
    fn lines_break_between_words_and_keep_their_indent() {
        assert_eq!(plain(10).wrap(Style::Plain, 2, "äbc defg hi\njk"), "äbc defg\n  hi\n  jk");
        assert_eq!(plain(8).wrap(Style::Plain, 0, "  at http://a.example/ now"), "  at\nhttp://a.example/\nnow");
        assert_eq!(plain(1).wrap(Style::Plain, 2, "a b"), "a\n  b");
        let coloured = Layout { width: 3, has_colours: true };
        assert_eq!(coloured.wrap(Style::Dim, 0, "a b c"), "\x1b[2ma b\x1b[0m\n\x1b[2mc\x1b[0m");
    }

    #[test]
    fn a_progress_line_never_reaches_the_last_column() {
        assert_eq!([plain(9).cut("12345678"), plain(8).cut("12345678")], ["12345678", "1234..."]);
        (1..12).for_each(|width| assert!(plain(width).cut("äöü äöü äöü").chars().count() < width));
    }
}
