//! One line's worth of text, in parts that each have a style.

use std::ops::Add;

use picored_core::types::text::printable;

use super::{Layout, Style};

/// Text without control characters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Text(Vec<(Style, String)>);

impl Style {
    /// `text` in this style.
    pub(crate) fn of(self, text: impl AsRef<str>) -> Text {
        Text(vec![(self, printable(text.as_ref()).into_owned())])
    }
}

impl Text {
    /// The number of columns that it fills.
    pub(super) fn width(&self) -> usize {
        self.0.iter().map(|(_, part)| textwrap::core::display_width(part)).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|(_, part)| part.is_empty())
    }

    pub(super) fn paint(&self, layout: Layout) -> String {
        self.0.iter().map(|(style, part)| layout.paint(*style, part)).collect()
    }
}

impl<T: AsRef<str>> From<T> for Text {
    fn from(text: T) -> Self {
        Style::Plain.of(text)
    }
}

impl<T: Into<Text>> Add<T> for Text {
    type Output = Self;

    fn add(mut self, more: T) -> Self {
        self.0.extend(more.into().0);
        self
    }
}
