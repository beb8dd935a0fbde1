//! Quotes text for a config, so that it stays text there.
//!
//! The result may have characters that a terminal interprets, so it still needs [`printable`](super::text::printable).

use toml_writer::{ToTomlValue, TomlKeyBuilder, TomlStringBuilder};

/// `text` as a TOML string, in double quotes and on one line.
pub fn toml_string(text: &str) -> String {
    TomlStringBuilder::new(text).as_basic().to_toml_value()
}

/// `items` as a TOML list of strings, on one line.
pub fn toml_list(items: impl IntoIterator<Item = impl ToString>) -> String {
    format!("[{}]", Vec::from_iter(items.into_iter().map(|item| toml_string(&item.to_string()))).join(", "))
}

/// `name` as a TOML key, which has quotes only if it needs them.
pub fn toml_key(name: &str) -> String {
    if is_bare_key(name) { name.to_owned() } else { toml_string(name) }
}

/// Whether `key` needs no quotes in TOML.
pub fn is_bare_key(key: &str) -> bool {
    TomlKeyBuilder::new(key).as_unquoted().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_ends_its_string_or_its_key() {
        assert_eq!(toml_string("a\"\\\n"), r#""a\"\\\n""#);
        assert_eq!(["a-b_1", "a.b", ""].map(toml_key), ["a-b_1", r#""a.b""#, r#""""#]);
    }
}
