//! Writes TOML values as a person would, because recorded cases are read and edited.

use data_encoding::HEXLOWER;
use picored_core::types::quoting::{toml_key, toml_string};
use picored_core::types::text::truncate;

/// A string on one line.
pub(super) fn string(text: &str) -> String {
    if text.contains(['"', '\\']) && !text.contains(|c: char| c == '\'' || c.is_control()) {
        return format!("'{text}'");
    }
    toml_string(text)
}

/// A string that keeps its line breaks.
pub(super) fn block(text: &str) -> String {
    let is_literal = !text.contains("''") && !text.contains(|c: char| c.is_control() && !matches!(c, '\n' | '\t'));
    if is_literal && text.contains('\n') { format!("'''\n{text}'''") } else { string(text) }
}

/// Text as a string, and other bytes as `{ hex = "..." }`.
pub(super) fn bytes(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace()) => block(text),
        _ => format!("{{ hex = \"{}\" }}", HEXLOWER.encode(bytes)),
    }
}

/// A list of values that are TOML already, one on each line unless they are short.
pub(super) fn list(values: impl IntoIterator<Item = String>) -> String {
    let values: Vec<String> = values.into_iter().collect();
    if values.iter().map(|value| value.len() + 2).sum::<usize>() <= 100 {
        return format!("[{}]", values.join(", "));
    }
    format!("[\n    {},\n]", values.join(",\n    "))
}

/// An inline table of values that are TOML already.
pub(super) fn table<K: AsRef<str>>(entries: impl IntoIterator<Item = (K, String)>) -> String {
    let entry = |(name, value): (K, String)| format!("{} = {value}", toml_key(name.as_ref()));
    let entries: Vec<String> = entries.into_iter().map(entry).collect();
    if entries.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", entries.join(", ")) }
}

/// A comment of one line, shortened if necessary.
pub(super) fn comment(text: &str) -> String {
    const MAX_BYTES: usize = 1000;
    format!("# {}\n", truncate(text, MAX_BYTES).replace(char::is_control, " "))
}

#[cfg(test)]
mod tests {
    use crate::handler::case::Cases;

    use super::*;

    #[test]
    fn any_bytes_are_read_back_unchanged() {
        let pieces: [&[u8]; 13] =
            [b"", b"a", b"'", b"''", b"\"", b"\\", b"\n", b"\r", b"\t", b"\0", b"\x7f", b"\xff", "\u{85}".as_bytes()];
        let pairs = pieces.iter().flat_map(|first| pieces.map(|second| [*first, second].concat()));
        for value in pairs.flat_map(|pair| pieces.map(|third| [&pair, third].concat())) {
            let name = String::from_utf8_lossy(&value);
            let (note, key, bytes) = (comment(&name), toml_key(&name), bytes(&value));
            let text = format!("{note}[[case]]\nname = \"x\"\nexpect.retry = \"\"\n[case.state]\n{key} = {bytes}\n");
            let cases = Cases::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}"));
            assert_eq!(cases.cases[0].state, [(name.into_owned(), value.clone())].into(), "{text}");
        }
    }
}
