//! Sanitizes guest text for a log line, a table cell or a terminal: one line, bounded length, no control characters.

use picored_core::types::dns_report::split_up_to_date;
use picored_core::types::text::{printable, truncate};

/// How many bytes of a reason or an outcome `picored` shows.
pub(crate) const SHORT: usize = 1 << 10;

/// `text` on one line, with control and direction-changing characters escaped, and cut to `limit` bytes.
pub(crate) fn clean(text: &str, limit: usize) -> String {
    let text = text.trim_end();
    // A guest's text may be huge, so only the part that can be shown is escaped.
    let start = &text[..text.ceil_char_boundary(limit.saturating_add(1))];
    truncate(&printable(&start.replace('\t', " ")), limit)
}

/// The reason of a failure, cleaned and cut to about [`SHORT`] bytes. Its final list of up-to-date names is preserved,
/// because the core reads it.
pub(crate) fn clean_reason(text: &str) -> String {
    let (reason, names) = split_up_to_date(text.trim_end());
    let names = clean(names, SHORT - reason.len().min(SHORT / 2));
    clean(reason, SHORT.saturating_sub(names.len())) + &names
}

/// The number of an outcome's attributes that are read, and the maximum size of key and value together, in bytes.
const MAX_ATTRIBUTES: usize = 256;
const MAX_ATTRIBUTE_SIZE: usize = 512;

/// The attributes within the limits, with `clean` applied to keys and values. A large attribute is skipped, because
/// truncation could split a secret. Excess is not an error: the contract lets a handler set any attributes.
pub(crate) fn clean_attributes(all: &[(String, String)], clean: impl Fn(&str) -> String) -> Vec<(String, String)> {
    let small = all.iter().take(MAX_ATTRIBUTES).filter(|(key, value)| key.len() + value.len() <= MAX_ATTRIBUTE_SIZE);
    small.map(|(key, value)| (clean(key), clean(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_bounded_and_cleaned() {
        let mut all = vec![("k\n.".to_owned(), "\u{1b}".to_owned()); 2 * MAX_ATTRIBUTES];
        all[0].1 = "x".repeat(MAX_ATTRIBUTE_SIZE);
        let expected = vec![("k\\n.".to_owned(), "\\u{1b}".to_owned()); MAX_ATTRIBUTES - 1];
        assert_eq!(clean_attributes(&all, |text| clean(text, SHORT)), expected);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(clean("a\nb\tc\u{1b}[31m\r\u{202e}\n", 100), "a\\nb c\\u{1b}[31m\\r\\u{202e}");
        assert_eq!(clean("naïve “text”", 100), "naïve “text”");
    }

    #[test]
    fn long_reason_keeps_its_up_to_date_names() {
        let reason = clean_reason(&format!("{}; up to date: a, b", "x".repeat(2 * SHORT)));
        assert!(reason.ends_with("x…; up to date: a, b") && reason.len() < SHORT + 8, "{reason}");
        assert!(clean_reason(&format!("no; up to date: {}", "x".repeat(2 * SHORT))).len() < SHORT + 8);
    }

    #[test]
    fn long_text_is_truncated_at_a_character_boundary() {
        assert_eq!(clean("éééé", 7), "éé…");
        assert!(clean(&"\u{1}".repeat(10_000), 50).len() < 70);
    }
}
