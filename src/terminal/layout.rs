//! The width and the colours of an output, and how text is wrapped and painted for it.

use anstyle::AnsiColor;
use textwrap::core::{Word, display_width};
use textwrap::{Options, WordSeparator, WordSplitter};

/// A command in backticks stays on one line, so that it can be copied, unless it has more bytes than this.
const MAX_UNBROKEN_COMMAND: usize = 48;

/// How a text stands out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Style {
    #[default]
    Plain,
    /// Headings.
    Bold,
    /// Labels and details.
    Dim,
    /// Something works.
    Green,
    /// Something needs attention, or is out of service on purpose.
    Yellow,
    /// Something has failed.
    Red,
    /// Code in the manual.
    Cyan,
}

impl Style {
    fn ansi(self) -> anstyle::Style {
        match self {
            Self::Plain => anstyle::Style::new(),
            Self::Bold => anstyle::Style::new().bold(),
            Self::Dim => anstyle::Style::new().dimmed(),
            Self::Green => AnsiColor::Green.on_default(),
            Self::Yellow => AnsiColor::Yellow.on_default(),
            Self::Red => AnsiColor::Red.on_default(),
            Self::Cyan => AnsiColor::Cyan.on_default(),
        }
    }
}

/// What an output can show.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// The maximum length of a line, in columns.
    pub(crate) width: usize,
    pub(crate) has_colours: bool,
}

impl Layout {
    /// Plain lines of any length.
    pub(crate) const PIPE: Self = Self { width: usize::MAX, has_colours: false };

    pub(crate) fn paint(self, style: Style, text: &str) -> String {
        let style = if self.has_colours && !text.is_empty() { style.ansi() } else { anstyle::Style::new() };
        format!("{style}{text}{style:#}")
    }

    /// Breaks `text` at spaces into lines that start at the column `indent`. The caller indents the first one. A word that
    /// is too long stays whole, so that an address can be copied. But a word that may look like several is broken, because
    /// the terminal would wrap it into a line that seems to be ours.
    pub(crate) fn wrap(self, style: Style, indent: usize, text: &str) -> String {
        let room = self.width.saturating_sub(indent);
        let may_have_blanks = |word: &str| !word.is_ascii() || word.matches('`').count() > 2;
        let must_break = |word: Word<'_>| may_have_blanks(&word) && display_width(&word) > room;
        let options = Options::new(room)
            .word_separator(WordSeparator::Custom(words))
            .word_splitter(WordSplitter::NoHyphenation)
            .break_words(text.lines().flat_map(words).any(must_break));
        let lines: Vec<_> = textwrap::wrap(text, options).iter().map(|line| self.paint(style, line)).collect();
        lines.join(&format!("\n{:indent$}", ""))
    }

    /// The start of `text`, as far as it fits. The last column stays free, because some terminals wrap as soon as it is used.
    pub(super) fn cut(self, text: &str) -> String {
        let room = self.width.saturating_sub(1);
        if text.chars().count() <= room {
            return text.into();
        }
        text.chars().take(room.saturating_sub(3)).chain("...".chars()).take(room).collect()
    }
}

/// Splits a line after each run of spaces, except at its start and within a short command.
fn words(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let is_in_short_command = move |at: usize| {
        let (before, after) = line.split_at(at);
        let length = before.rfind('`').zip(after.find('`')).map(|(open, close)| at - open + close);
        before.matches('`').count() % 2 == 1 && length.is_some_and(|length| length <= MAX_UNBROKEN_COMMAND)
    };
    let first = line.len() - line.trim_start().len();
    let after_spaces = line.match_indices(' ').map(|(at, _)| at + 1).filter(move |at| *at > first);
    let ends = after_spaces.filter(move |at| line[*at..].starts_with(|it| it != ' ') && !is_in_short_command(*at));
    Box::new(ends.chain([line.len()]).scan(0, |start, end| Some(Word::from(&line[std::mem::replace(start, end)..end]))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::Text;

    const fn plain(width: usize) -> Layout {
        Layout { width, has_colours: false }
    }

    #[test]
    fn lines_break_between_words_and_keep_their_indent() {
        assert_eq!(plain(10).wrap(Style::Plain, 2, "äbc defg hi\njk"), "äbc defg\n  hi\n  jk");
        assert_eq!(plain(8).wrap(Style::Plain, 0, "  at http://a-b.example/ now"), "  at\nhttp://a-b.example/\nnow");
        assert_eq!(plain(1).wrap(Style::Plain, 2, "a b"), "a\n  b");
        assert_eq!(plain(6).wrap(Style::Plain, 0, "交換 交換"), "交換\n交換");
        let coloured = Layout { width: 3, has_colours: true };
        assert_eq!(coloured.wrap(Style::Dim, 0, "a b c"), "\x1b[2ma b\x1b[0m\n\x1b[2mc\x1b[0m");
    }

    #[test]
    fn padding_cannot_push_text_to_the_start_of_a_line() {
        for blank in ["\u{a0}", "\u{2003}", "\u{2800}", "\u{3164}", "\u{1d159}"] {
            let text = Text::from(format!("{0}a{0}signed{blank}by{blank}us", blank.repeat(30))).paint(Layout::PIPE);
            let wrapped = plain(20).wrap(Style::Plain, 2, &text);
            assert!(wrapped.lines().all(|line| line.chars().count() <= 20 || !line.contains(blank)), "{wrapped:?}");
            assert_eq!(wrapped.replace("\n  ", ""), text);
        }
        let commands = plain(20).wrap(Style::Plain, 2, &"`a      b`".repeat(5));
        assert!(commands.lines().all(|line| line.len() <= 20), "{commands:?}");
    }

    #[test]
    fn a_short_command_stays_on_one_line() {
        let wrap = |text| plain(24).wrap(Style::Plain, 0, text);
        assert_eq!(wrap("Then run `picored forget web2` or `a` b"), "Then run\n`picored forget web2` or\n`a` b");
        assert_eq!(wrap("an open ` mark does not bind the rest"), "an open ` mark does not\nbind the rest");
    }

    #[test]
    fn a_progress_line_never_reaches_the_last_column() {
        assert_eq!([plain(9).cut("12345678"), plain(8).cut("12345678")], ["12345678", "1234..."]);
        (1..12).for_each(|width| assert!(plain(width).cut("äöü äöü äöü").chars().count() < width));
    }
}
