//! Wording, escaping and shortening of texts that people read.

use std::borrow::Cow;

/// Whether `c` changes the direction of the text around it (Unicode's `Bidi_Control`), which can disguise that text.
pub const fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes everything that a terminal would not simply print (control characters, newlines, direction overrides) in
/// Rust syntax: `\n`, `\u{1b}`.
pub fn printable(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_printable) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if is_printable(c) {
            safe.push(c);
        } else if c.is_control() {
            safe.extend(c.escape_debug());
        } else {
            safe.extend(c.escape_unicode());
        }
    }
    Cow::Owned(safe)
}

/// Combining marks, joiners and special spaces are ordinary text in many scripts. Line separators and bidirectional
/// controls are not, nor are invisible format characters that no script needs, or the Hangul fillers, whose width is in dispute.
pub fn is_printable(c: char) -> bool {
    !c.is_control()
        && !is_bidi_control(c)
        && !matches!(c, '\u{2028}' | '\u{2029}' | '\u{2061}'..='\u{206f}' | '\u{feff}')
        && !matches!(c, '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}')
}

/// Whether `c` is a special space or an invisible character. They come along with text that is copied from a web page.
pub fn is_invisible(c: char) -> bool {
    (c.is_whitespace() && !c.is_ascii()) || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// `text` without white space and invisible characters at its ends.
pub fn trim_invisible(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || is_invisible(c) || is_bidi_control(c))
}

/// `text` in at most `max` bytes. The middle of a longer one is left out, because an error usually starts with its
/// context and ends with its cause.
pub fn shorten(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    let Some(room) = max.checked_sub('…'.len_utf8()) else { return String::new() };
    let head = text.floor_char_boundary(room / 3);
    let tail = text.ceil_char_boundary(text.len() - (room - head));
    format!("{}…{}", &text[..head], &text[tail..])
}

/// The start of `text`, in at most `max` bytes.
pub fn truncate(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(max.saturating_sub('…'.len_utf8()))])
}

/// `a, b and c`, or `a, b, c and 7 more` if there are more than `max` names.
pub fn list(names: &[impl AsRef<str>], max: usize) -> String {
    let mut shown: Vec<_> = names.iter().take(max).map(AsRef::as_ref).collect();
    let more = format!("{} more", names.len() - shown.len());
    shown.extend((names.len() > max).then_some(more.as_str()));
    match shown.split_last() {
        None => String::new(),
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_text_keeps_both_ends_and_whole_characters() {
        assert_eq!(shorten("GET https://a.example/long/path: status 401", 21), "GET ht…: status 401");
        for max in 0..20 {
            assert!(shorten("äöü€€€äöü", max).len() <= max);
        }
    }

    #[test]
    fn long_list_is_counted() {
        let names = ["a", "b", "c"];
        assert_eq!([list(&names[..1], 2), list(&names, 3), list(&names, 2)], ["a", "a, b and c", "a, b and 1 more"]);
    }
}
