//! Quotes text for a shell, so that it stays text there.

use std::ffi::OsStr;

/// Quotes a path or another word for a shell, if necessary.
pub(in crate::cli) fn shell_word(word: impl AsRef<OsStr>) -> String {
    let text = word.as_ref().to_string_lossy();
    shlex::Quoter::new().allow_nul(true).quote(&text).expect("only a zero byte can be refused").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_takes_any_text_as_one_word() {
        assert_eq!(["/a b'c", "$HOME", ""].map(shell_word), ["\"/a b'c\"", "'$HOME'", "''"]);
        assert_eq!(shell_word("root@203.0.113.5:/etc/picored/key"), "root@203.0.113.5:/etc/picored/key");
    }
}
