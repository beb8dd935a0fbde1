//! Quotes text for a config or a shell, so that it stays text there.

use std::path::Path;

/// A text as a basic string of TOML.
pub(in crate::cli) fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if c.is_control() => out += &format!("\\u{:04X}", u32::from(c)),
            c => out.push(c),
        }
    }
    out + "\""
}

/// Quotes a path or another word for a shell, if necessary.
pub(in crate::cli) fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@".contains(c);
    if text.chars().all(plain) { text.into_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_ends_its_string() {
        assert_eq!(quoted("a\"\\\n"), "\"a\\\"\\\\\\u000A\"");
    }

    #[test]
    fn a_shell_takes_a_path_as_one_word() {
        assert_eq!(shell_word(Path::new("/a b'c")), "'/a b'\\''c'");
        assert_eq!(shell_word(Path::new("root@203.0.113.5:/etc/picored/key")), "root@203.0.113.5:/etc/picored/key");
    }
}
