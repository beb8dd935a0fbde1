//! The end of an application's maintenance, and the operator's note about it.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::text::printable;
use super::time::Wall;

/// The maximum length of a [`Note`], in bytes.
pub const MAX_NOTE_LEN: usize = 200;

/// Why a text cannot be a note.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoteError {
    /// It has nothing but spaces.
    #[error("the note is empty: leave it out")]
    Empty,
    /// It is longer than [`MAX_NOTE_LEN`].
    #[error("the note has {0} bytes, the limit is {MAX_NOTE_LEN}")]
    TooLong(usize),
    /// It has a line break or another control character.
    #[error("the note has the control character {0:?}: write one line of text")]
    Control(char),
}

/// One line of free text. It may contain markup, so each output escapes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note(Arc<str>);

impl Note {
    /// The text as it was written, for the wire and the disk. People get its `Display`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Note {
    type Err = NoteError;

    fn from_str(text: &str) -> Result<Self, NoteError> {
        match (text.trim(), text.chars().find(|c| c.is_control())) {
            (_, Some(control)) => Err(NoteError::Control(control)),
            ("", _) => Err(NoteError::Empty),
            (text, _) if text.len() > MAX_NOTE_LEN => Err(NoteError::TooLong(text.len())),
            (text, _) => Ok(Self(text.into())),
        }
    }
}

/// The text with its bidirectional controls escaped. They are not refused, because a stored note may have them.
impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&printable(&self.0))
    }
}

/// What an operator has said about one application's maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Term {
    /// When it ends by itself, on the clock of the application's server.
    pub until: Option<Wall>,
    /// Why it was ordered.
    pub note: Option<Note>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_one_short_line() {
        assert_eq!(" <b>Löten</b> & more ".parse::<Note>().unwrap().as_str(), "<b>Löten</b> & more");
        assert_eq!("  ".parse::<Note>(), Err(NoteError::Empty));
        assert_eq!("a\nwww -".parse::<Note>(), Err(NoteError::Control('\n')));
        assert_eq!("\u{1b}[2J".parse::<Note>(), Err(NoteError::Control('\u{1b}')));
        assert_eq!("ä".repeat(101).parse::<Note>(), Err(NoteError::TooLong(202)));
    }

    #[test]
    fn bidirectional_controls_are_shown_escaped() {
        let text = "שלום \u{202e}a\u{2067}\u{200f}\u{61c}";
        let note: Note = text.parse().unwrap();
        assert_eq!((note.as_str(), &*note.to_string()), (text, r"שלום \u{202e}a\u{2067}\u{200f}\u{61c}"));
    }
}
