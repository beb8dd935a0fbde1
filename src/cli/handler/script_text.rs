//! The text of a script, or its difference from another one, for an operator who reviews it in a terminal.
//!
//! Nothing is compiled or run. The text may be a stranger's, so every character that could hide code is escaped.

use std::fmt;
use std::time::Duration;

use anyhow::bail;
use picored_core::config::{Arguments, Source};
use picored_core::types::digest::Digest;
use similar::TextDiff;

use crate::handler::anatomy;

/// After this time the diff is still correct, but may be longer than necessary.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) const HIDDEN_SCRIPT: &str =
    "the section's `args` hide the new script in this component: remove them to run it";

/// A script, and the digest by which it or its interpreter is approved.
pub(super) struct Script {
    digest: Digest,
    /// Escaped.
    text: String,
    runtime: Runtime,
}

/// The WebAssembly that runs a script.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Runtime {
    Builtin,
    Engine(Digest),
    Interpreter(Digest),
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Builtin => f.write_str("built-in engine"),
            Self::Engine(digest) => write!(f, "engine {}", digest.short()),
            Self::Interpreter(digest) => write!(f, "interpreter {}", digest.short()),
        }
    }
}

impl Script {
    /// Reads the script in `source`, which messages call `shown`. The script of a plain program is in the `args` of its
    /// section, or else in those of its description.
    pub(super) fn read(source: &Source, args: &Arguments, shown: &str) -> anyhow::Result<Self> {
        let whole = anatomy(source)?;
        let code = Digest::new(whole.code);
        let (text, runtime) = match whole.script {
            Some(script) if script.uses_builtin_engine => (escaped(&script.text), Runtime::Builtin),
            Some(script) => (escaped(&script.text), Runtime::Engine(code)),
            None if !args.is_empty() => (arguments(args.texts()), Runtime::Interpreter(code)),
            None if whole.args.is_empty() => bail!("{shown} is a compiled component, which has no script to show"),
            None => (arguments(whole.args.iter().map(String::as_str)), Runtime::Interpreter(code)),
        };
        Ok(Self { digest: Digest::new(whole.digest), text, runtime })
    }

    /// Its digest, and a warning if the text is not all of its code.
    pub(super) fn note(&self) -> String {
        let Self { digest, runtime, .. } = self;
        let mut note = format!("sha256 {digest}\n");
        if *runtime != Runtime::Builtin {
            note += &format!("warning: it brings its own {runtime}, which is not shown and could ignore this script\n");
        }
        note
    }

    pub(super) fn text(&self) -> String {
        self.text.clone()
    }

    /// A unified diff, which is empty if the texts are equal and the same code runs them.
    pub(super) fn diff_from(&self, old: &Self) -> String {
        let (before, after) = (old.text(), self.text());
        let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&before, &after);
        let diff = diff.unified_diff().header(&old.digest.to_string(), &self.digest.to_string()).to_string();
        if self.runtime == old.runtime {
            return diff;
        }

        format!("other code runs the script: the {} replaces the {}\n{diff}", self.runtime, old.runtime)
    }
}

/// The arguments of a plain program. Each line of a script is marked, so that it cannot pass for anything else.
pub(super) fn arguments<'a>(args: impl Iterator<Item = &'a str>) -> String {
    let argument = |(text, number): (&str, usize)| match escaped(text) {
        text if text.contains('\n') => {
            format!("argument {number}:\n{}", text.lines().map(|line| format!("| {line}\n")).collect::<String>())
        }
        text => format!("argument {number}: {text}\n"),
    };
    args.zip(1..).map(argument).collect()
}

/// The warnings about a section that has `args`, for a component that `is_signed` and `has_script`.
pub(super) fn warnings_about_args(is_signed: bool, has_script: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if is_signed {
        warnings.push("the author's signature does not cover the section's `args`".to_owned());
    }
    if has_script {
        warnings.push(HIDDEN_SCRIPT.to_owned());
    }
    warnings
}

fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.replace("\r\n", "\n").chars() {
        match c {
            '\n' | '\t' | ' '..='~' => shown.push(c),
            // JavaScript ends a line at these, and with it a comment.
            '\r' | '\u{2028}' | '\u{2029}' => shown.extend(c.escape_unicode().chain(['\n'])),
            // The Hangul fillers are invisible, but valid in identifiers.
            '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}' => shown.extend(c.escape_unicode()),
            _ => shown.extend(c.escape_debug()),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_code_becomes_visible_and_ordinary_text_stays() {
        assert_eq!(escaped("\tsay(\"größe\\n\", '日本')\r\n"), "\tsay(\"größe\\n\", '日本')\n");
        assert_eq!(escaped("// a\rb() // c\u{2028}d()"), "// a\\u{d}\nb() // c\\u{2028}\nd()");
        assert_eq!(escaped("\x1b[8m\u{202e}\u{3164}"), r"\u{1b}[8m\u{202e}\u{3164}");
    }
}
