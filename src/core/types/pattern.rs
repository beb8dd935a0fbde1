//! A name or a prefix of names: `www`, `shop-*`. A handler's `on` and `apps` are lists of them.
//!
//! A `*` counts only at the end, where it matches any text, even none. This type only matches; the config's checks
//! decide whether a pattern makes sense.

use std::fmt;

/// Whether `name` is `pattern`, or starts with the text before its final `*`.
pub fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(front) => name.starts_with(front),
        None => name == pattern,
    }
}

/// One pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern(Box<str>);

impl Pattern {
    /// A pattern from `text`, unchecked.
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// Whether `name` matches.
    pub fn matches(&self, name: &str) -> bool {
        matches(&self.0, name)
    }

    /// The pattern's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for Pattern {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_at_the_end_matches_any_text() {
        let table: [(&str, &[&str], &[&str]); 7] = [
            ("www", &["www"], &["ww", "wwww", "WWW", "", "www-a"]),
            ("shop-*", &["shop-", "shop-a", "shop-eu-1"], &["shop", "ashop-", "Shop-a", ""]),
            ("shop*", &["shop", "shop-a", "shops"], &["sho", "a-shop"]),
            ("*", &["", "www", "shop-a"], &[]),
            // Anywhere else a `*` is an ordinary character, which no name has.
            ("*-up", &["*-up"], &["app-up"]),
            ("a*b*", &["a*b", "a*bc"], &["ab", "axb", "axbc"]),
            ("", &[""], &["a"]),
        ];
        for (pattern, matched, others) in table {
            let is_matched = |name: &&str| Pattern::new(pattern).matches(name);
            assert!(matched.iter().all(is_matched), "{pattern}");
            assert!(!others.iter().any(is_matched), "{pattern}");
        }
    }
}
