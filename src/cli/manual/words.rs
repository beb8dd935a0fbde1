//! Finds a search term in English text, whatever its case, its ending, and the spaces or hyphens within it.

/// Endings that do not change a word's subject, each with its replacement. The first that fits applies.
const ENDINGS: [(&str, &str); 9] = [
    ("ss", "ss"),
    ("ies", "y"),
    ("ied", "y"),
    ("ations", ""),
    ("ation", ""),
    ("ings", ""),
    ("ing", ""),
    ("ed", ""),
    ("s", ""),
];
const MIN_STEM: usize = 3;
/// A shorter term does not find the words that begin with it.
const MIN_PREFIX: usize = 4;
/// How much such a word counts, as `certificate` for `cert`.
const PREFIX_WEIGHT: f64 = 0.3;

/// The words of a text, in lower case and without punctuation.
pub(super) fn split(text: &str) -> Vec<String> {
    text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// The part that the forms of a word share: `stop` for `stopped`, and `replac` for `replace` and `replacing`.
fn stem(word: &str) -> String {
    let mut stem = word.to_owned();
    for (ending, replacement) in ENDINGS {
        if let Some(rest) = word.strip_suffix(ending).filter(|rest| rest.len() >= MIN_STEM) {
            stem = format!("{rest}{replacement}");
            break;
        }
    }

    if stem.len() > MIN_STEM && stem.ends_with('e') {
        stem.pop();
    }
    if stem.len() > MIN_STEM && matches!(stem.as_bytes(), [.., a, b] if a == b && b.is_ascii_alphabetic()) {
        stem.pop();
    }
    stem
}

/// A word or a phrase to look for.
pub(super) struct Term {
    letters: String,
    stem: String,
}

impl Term {
    /// `None` if `text` has no word.
    pub(super) fn new(text: &str) -> Option<Self> {
        let letters = split(text).concat();
        (!letters.is_empty()).then(|| Self { stem: stem(&letters), letters })
    }

    /// Whether `words` consist of this term alone.
    pub(super) fn equals(&self, words: &[String]) -> bool {
        stem(&words.concat()) == self.stem
    }

    /// How often `words` have this term.
    pub(super) fn count(&self, words: &[String]) -> f64 {
        (0..words.len()).map(|start| self.weight_at_start(&words[start..])).sum()
    }

    fn weight_at_start(&self, words: &[String]) -> f64 {
        if words[0].as_bytes().first() != self.letters.as_bytes().first() {
            return 0.0;
        }

        // The text may have `roll back` for `rollback`.
        let mut joined = String::new();
        for word in words {
            joined += word;
            if stem(&joined) == self.stem {
                return 1.0;
            }
            if !self.letters.starts_with(&joined) {
                break;
            }
        }

        // A short stem begins too many other words.
        let begins = |word: &str, start: &str, min: usize| start.len() >= min && word.starts_with(start);
        let is_related = begins(&words[0], self.letters.trim_end_matches('s'), MIN_PREFIX)
            || begins(&words[0], &self.stem, MIN_PREFIX + 1)
            || begins(&self.letters, &words[0], MIN_PREFIX + 2);
        if is_related { PREFIX_WEIGHT } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_finds_its_other_forms_and_spellings() {
        for (term, text, expected) in [
            ("Proxies", "a proxy", 1.0),
            ("address", "Addresses, and an address", 2.0),
            ("stopping", "it stops", 1.0),
            ("rollbacks", "Roll back", 1.0),
            ("fail over", "the failover", 1.0),
            ("email", "by e-mail", 1.0),
            ("certs", "a certificate", PREFIX_WEIGHT),
            ("port", "a report", 0.0),
            ("log", "a login", 0.0),
            ("größe", "Größe", 1.0),
        ] {
            assert_eq!(Term::new(term).unwrap().count(&split(text)), expected, "{term} in {text}");
        }
    }
}
