//! The marked block of a file such as `/etc/hosts`. The rest of the file is bytes in any encoding, and is preserved.
//!
//! The markers carry the name of the `[file.NAME]` section, so that several blocks can share a file. The shape
//! check keeps markers out of a block's text.

use std::ops::Range;

use crate::sys::small_file::without_bom;

const BEGIN: &str = "BEGIN picored ";
const END: &str = "END picored ";

/// The two lines that enclose one block.
#[derive(Debug)]
pub(super) struct Markers {
    comment: String,
    begin: String,
    end: String,
}

/// The markers are missing one half, repeated, in the wrong order, or enclose another block's marker.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the markers are damaged near line {line}: keep one line `{begin}` and after it one line `{end}`, or delete the block"
)]
pub(super) struct Damaged {
    line: usize,
    begin: String,
    end: String,
}

/// The position of a block, with and without its markers.
struct Span {
    outer: Range<usize>,
    inner: Range<usize>,
}

impl Markers {
    pub(super) fn new(comment: &str, name: &str) -> Self {
        Self {
            comment: comment.to_owned(),
            begin: format!("{comment} {BEGIN}{name}"),
            end: format!("{comment} {END}{name}"),
        }
    }

    /// The text between the markers, if `content` has the block.
    pub(super) fn get<'c>(&self, content: &'c [u8]) -> Result<Option<&'c [u8]>, Damaged> {
        Ok(self.find(content)?.map(|span| &content[span.inner]))
    }

    /// Returns `content` with `text` in the block, which is appended if it is missing. `None` removes the block.
    pub(super) fn set(&self, content: &[u8], text: Option<&[u8]>) -> Result<Vec<u8>, Damaged> {
        Ok(match (self.find(content)?, text) {
            (Some(Span { inner, .. }), Some(text)) => [&content[..inner.start], text, &content[inner.end..]].concat(),
            (Some(Span { outer, .. }), None) => [&content[..outer.start], &content[outer.end..]].concat(),
            (None, Some(text)) => {
                let separator: &[u8] = if content.is_empty() || content.ends_with(b"\n") { b"" } else { b"\n" };
                [content, separator, self.begin.as_bytes(), b"\n", text, self.end.as_bytes(), b"\n"].concat()
            }
            (None, None) => content.to_vec(),
        })
    }

    /// The text of a comment, however it is spaced.
    fn words<'l>(&self, line: &'l [u8]) -> Option<&'l [u8]> {
        without_bom(line).trim_ascii().strip_prefix(self.comment.as_bytes()).map(<[u8]>::trim_ascii)
    }

    fn find(&self, content: &[u8]) -> Result<Option<Span>, Damaged> {
        let damaged = |line: usize| Damaged { line, begin: self.begin.clone(), end: self.end.clone() };
        let mut open: Option<(usize, Range<usize>)> = None;
        let mut found = None;
        let mut offset = 0;
        for (number, line) in (1..).zip(content.split_inclusive(|&byte| byte == b'\n')) {
            let range = offset..offset + line.len();
            offset = range.end;
            let words = self.words(line);
            let [is_begin, is_end] = [&self.begin, &self.end].map(|marker| words == self.words(marker.as_bytes()));
            if is_begin && open.is_none() && found.is_none() {
                open = Some((number, range));
            } else if is_end {
                let (_, begin) = open.take().ok_or_else(|| damaged(number))?;
                found = Some(Span { outer: begin.start..range.end, inner: begin.end..range.start });
            } else if is_begin || (open.is_some() && is_marker(&String::from_utf8_lossy(line))) {
                return Err(damaged(number));
            }
        }
        open.map_or(Ok(found), |(number, _)| Err(damaged(number)))
    }
}

/// Whether `line` could be taken for a marker of any block.
fn is_marker(line: &str) -> bool {
    line.contains(BEGIN) || line.contains(END)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: &str = "# BEGIN picored a\n";
    const CLOSE: &str = "# END picored a\n";

    fn set(content: &str, text: Option<&str>) -> Result<String, usize> {
        let changed = Markers::new("#", "a").set(content.as_bytes(), text.map(str::as_bytes));
        changed.map(|bytes| String::from_utf8(bytes).unwrap()).map_err(|damaged| damaged.line)
    }

    #[test]
    fn block_is_appended_replaced_and_removed() {
        assert_eq!(set("", Some("x\n")), Ok(format!("{OPEN}x\n{CLOSE}")));
        assert_eq!(set("top", Some("")), Ok(format!("top\n{OPEN}{CLOSE}")));
        assert_eq!(set(&format!("top\n{OPEN}x\n{CLOSE}end"), Some("y\n")), Ok(format!("top\n{OPEN}y\n{CLOSE}end")));
        assert_eq!(set(&format!("top\n{OPEN}x\n{CLOSE}end"), None), Ok("top\nend".into()));
        let edited = "  # BEGIN picored a\r\nx\r\n\t# END picored a";
        assert_eq!(set(edited, Some("y\n")), Ok(edited.replace("x\r", "y")));
        let tight = "\u{feff}#BEGIN picored a\nx\n#\t END picored a\n";
        assert_eq!(set(tight, Some("y\n")), Ok(tight.replace('x', "y")));
        let other = "# BEGIN picored ab\nx\n# END picored ab\n";
        assert_eq!(set(other, Some("y\n")), Ok(format!("{other}{OPEN}y\n{CLOSE}")));
    }

    #[test]
    fn damaged_markers_are_refused_with_their_line() {
        for (lines, number) in [
            (vec!["top\n", OPEN, "x\n"], 2),
            (vec!["x\n", CLOSE], 2),
            (vec![CLOSE, OPEN], 1),
            (vec![OPEN, OPEN, CLOSE], 2),
            (vec![OPEN, CLOSE, CLOSE], 3),
            (vec![OPEN, CLOSE, OPEN, CLOSE], 3),
            (vec![OPEN, "# BEGIN picored b\n", CLOSE], 2),
        ] {
            assert_eq!(set(&lines.concat(), Some("y\n")), Err(number), "{lines:?}");
        }
    }
}
