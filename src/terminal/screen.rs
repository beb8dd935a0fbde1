//! Standard output or standard error: what it can show, and one progress line that can be erased.
//!
//! A pipe gets plain lines of any length. A dumb terminal gets plain lines that fit. The width is read for each line,
//! so it follows a resize.

use std::env;
use std::io::{self, IsTerminal, Write};

use rustix::termios::{Winsize, tcgetwinsize};

use super::{Layout, Style};

/// For a terminal that reports no size, such as a serial line.
const DEFAULT_WIDTH: usize = 80;
const DEFAULT_HEIGHT: usize = 24;
/// Erases from the cursor to the end of the screen.
const ERASE: &str = "\x1b[J";
/// A terminal may shrink before it reports its new size. Between these two it cuts a long line instead of wrapping it.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// One of the program's two outputs.
#[derive(Debug)]
pub(crate) struct Screen {
    is_stderr: bool,
    /// Whether it understands escape codes.
    is_live: bool,
    has_colours: bool,
}

impl Screen {
    pub(crate) fn stdout() -> Self {
        Self::new(false, io::stdout().is_terminal())
    }

    pub(crate) fn stderr() -> Self {
        Self::new(true, io::stderr().is_terminal())
    }

    /// Standard output, without any escape code.
    pub(crate) fn plain() -> Self {
        Self::new(false, false)
    }

    fn new(is_stderr: bool, is_terminal: bool) -> Self {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let is_live = is_terminal && variable("TERM").is_some_and(|term| term != "dumb");
        Self { is_stderr, is_live, has_colours: is_live && variable("NO_COLOR").is_none() }
    }

    pub(crate) const fn is_live(&self) -> bool {
        self.is_live
    }

    /// What it can show at this moment.
    pub(crate) fn layout(&self) -> Layout {
        let width = match self.size() {
            Ok(size) if size.ws_col == 0 => DEFAULT_WIDTH,
            Ok(size) => size.ws_col.into(),
            Err(_) => Layout::PIPE.width,
        };
        Layout { width, has_colours: self.has_colours }
    }

    /// The number of rows. A pipe has none.
    pub(crate) fn height(&self) -> Option<usize> {
        let rows = self.size().ok()?.ws_row;
        Some(if rows == 0 { DEFAULT_HEIGHT } else { rows.into() })
    }

    fn size(&self) -> rustix::io::Result<Winsize> {
        if self.is_stderr { tcgetwinsize(io::stderr()) } else { tcgetwinsize(io::stdout()) }
    }

    /// Prints lines in place of the progress line.
    pub(crate) fn print(&self, text: &str) -> io::Result<()> {
        self.replace_progress(&format!("{text}\n"))
    }

    /// Shows the progress line, if it can be erased later.
    pub(crate) fn progress(&self, text: &str) -> io::Result<()> {
        if !self.is_live {
            return Ok(());
        }
        // The cursor waits at the line's start. If the terminal shrinks and rewraps the line, all parts are still after it.
        let layout = self.layout();
        self.replace_progress(&format!("{WRAP_OFF}{}{WRAP_ON}\r", layout.paint(Style::Dim, &layout.cut(text))))
    }

    /// Erases the progress line, and writes `text`.
    pub(crate) fn replace_progress(&self, text: &str) -> io::Result<()> {
        // An echoed key moves the cursor.
        let all = if self.is_live { format!("\r{ERASE}{text}") } else { text.to_owned() };
        let out: &mut dyn Write = if self.is_stderr { &mut io::stderr() } else { &mut io::stdout() };
        out.write_all(all.as_bytes())?;
        out.flush()
    }
}
