//! Asks the operator one question at a time, and checks each answer when it is given.
//!
//! At a terminal a wrong answer is asked for again. Elsewhere it is an error, and only the questions that a pipe may
//! answer are read from standard input. Prompts go to standard error: standard output is for the result.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Context, bail};
use picored_core::types::text::printable;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use crate::cli::common::arguments::UsageError;
use crate::cli::init::files::answers::has_credentials;
use crate::terminal::{Screen, Style};

/// Longest secret that can be pasted, in bytes: more than any that is accepted.
const MAX_PASTED_BYTES: usize = 8192;

/// Without this, somebody who has forgotten `ssh -t` would take the four questions for the whole setup.
const NO_TERMINAL: &str = "Standard input is not a terminal, so init asks at most four questions, and none about DNS. If you \
                           are using ssh, press Ctrl-C and start again with `ssh -t`.";

/// What is asked.
pub(crate) struct Question<'q> {
    /// The flag that answers it.
    pub(crate) flag: &'q str,
    /// The prompt.
    pub(crate) text: &'q str,
    /// What an empty line means.
    pub(crate) default: Option<String>,
    /// The flag's value, if it was given.
    pub(crate) given: Option<String>,
}

/// Reads answers from a terminal or a pipe.
pub(crate) struct Asker {
    yes: bool,
    is_terminal: bool,
    /// Whether any answer has come from something else than a flag.
    has_choices: Cell<bool>,
    /// Whether a question has gone to a pipe.
    has_asked_pipe: Cell<bool>,
    /// All warnings so far.
    warnings: RefCell<Vec<String>>,
}

impl Asker {
    /// With `yes` nothing is asked.
    pub(crate) fn new(yes: bool) -> Self {
        Self {
            yes,
            is_terminal: io::stdin().is_terminal(),
            has_choices: Cell::new(false),
            has_asked_pipe: Cell::new(false),
            warnings: RefCell::default(),
        }
    }

    /// Whether the session is interactive: standard input is a terminal, and `--yes` is not given.
    pub(crate) fn talks(&self) -> bool {
        self.is_terminal && !self.yes
    }

    /// Whether the operator has to confirm the plan. Flags for everything need no confirmation.
    pub(crate) fn needs_confirmation(&self) -> bool {
        self.talks() && self.has_choices.get()
    }

    /// Whether any answer was read from something else than a terminal.
    pub(crate) fn has_asked_pipe(&self) -> bool {
        self.has_asked_pipe.get()
    }

    /// Records that `init` has chosen an answer itself.
    pub(crate) fn record_choice(&self) {
        self.has_choices.set(true);
    }

    /// Gets an answer from the flag, or else from a line of standard input, or else from the default.
    ///
    /// `read` parses it, and `trial` tests the value. If the trial fails at a terminal, the question is repeated, and
    /// the same answer is accepted the second time. Where nobody can be asked again, a failed trial is a warning.
    pub(crate) fn ask<T>(
        &self,
        question: Question<'_>,
        read: impl Fn(&str) -> Result<T, String>,
        trial: impl Fn(&T) -> Result<(), String>,
    ) -> anyhow::Result<T> {
        let Question { flag, text, mut default, given } = question;
        let wrong = |why: String| anyhow::anyhow!(UsageError(format!("{flag}: {why}")));
        // Errors quote the answer, and no answer may have a password, so refuse one before anything can print it.
        let read = |answer: &str| match has_credentials(answer) {
            true => Err("a user name or password is not supported here: leave out the part up to `@`".to_owned()),
            false => read(answer),
        };
        let accept = |value: T| self.warn(trial(&value).err()).map(|()| value);
        if let Some(given) = given {
            return accept(read(&given).map_err(wrong)?);
        }
        if self.yes {
            let default =
                default.ok_or_else(|| UsageError(format!("{flag} is missing, and has no default on this machine")))?;
            return accept(read(&default).map_err(wrong)?);
        }
        self.record_choice();
        if !self.is_terminal && !self.has_asked_pipe.replace(true) {
            self.say(NO_TERMINAL)?;
        }

        let mut doubted = None;
        loop {
            let shown = match default.as_deref() {
                None => String::new(),
                Some("") => " [none]".to_owned(),
                Some(default) => format!(" [{default}]"),
            };
            prompt(&format!("{text}{shown}:"))?;
            let mut line = String::new();
            if io::stdin().lock().read_line(&mut line)? == 0 {
                bail!("standard input has ended: answer with {flag}, or take the defaults with --yes");
            }
            if !self.is_terminal {
                // A pipe echoes no newline.
                writeln!(io::stderr())?;
            }
            let answer = if line.trim().is_empty() { default.as_deref().unwrap_or_default() } else { line.trim() };
            let answer = answer.to_owned();
            let value = match read(&answer) {
                Ok(value) => value,
                Err(why) if self.is_terminal => {
                    self.say(&why)?;
                    continue;
                }
                Err(why) => bail!("{flag}: {}", printable(&why)),
            };
            if !self.is_terminal {
                return accept(value);
            }
            if doubted.as_ref() == Some(&answer) {
                return Ok(value);
            }
            let Err(why) = trial(&value) else { return Ok(value) };
            self.say(&format!("{why}. Press Enter to keep this answer, or give another one."))?;
            (default, doubted) = (Some(answer.clone()), Some(answer));
        }
    }

    /// A question with the answers yes and no, for a terminal.
    pub(crate) fn confirm(&self, flag: &str, text: &str, default: bool) -> anyhow::Result<bool> {
        self.yes_or_no(flag, text, Some(if default { "yes" } else { "no" }.to_owned()))
    }

    /// The same without a default, so that Enter alone decides nothing.
    pub(crate) fn decide(&self, flag: &str, text: &str) -> anyhow::Result<bool> {
        self.yes_or_no(flag, text, None)
    }

    fn yes_or_no(&self, flag: &str, text: &str, default: Option<String>) -> anyhow::Result<bool> {
        let read = |answer: &str| match answer.to_lowercase().as_str() {
            "yes" | "y" => Ok(true),
            "no" | "n" => Ok(false),
            _ => Err("answer yes or no".to_owned()),
        };
        self.ask(Question { flag, text, default, given: None }, read, |_| Ok(()))
    }

    /// Shows each new warning now, beside its question. If no questions are shown, they wait for [`Self::notes`].
    pub(crate) fn warn(&self, warnings: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
        for warning in warnings {
            if self.warnings.borrow().contains(&warning) {
                continue;
            }
            if self.talks() {
                self.say(&format!("note: {warning}"))?;
            }
            self.warnings.borrow_mut().push(warning);
        }
        Ok(())
    }

    /// The warnings that were not shown yet, a line each.
    pub(crate) fn notes(&self) -> String {
        let warnings = self.warnings.borrow();
        warnings.iter().filter(|_| !self.talks()).map(|warning| format!("note: {}\n", printable(warning))).collect()
    }

    /// Prints a remark between two questions.
    pub(crate) fn say(&self, text: &str) -> anyhow::Result<()> {
        let (mut out, layout) = (io::stderr().lock(), Screen::stderr().layout());
        for line in text.lines().map(printable) {
            // An indented line is a command, or is wrapped already.
            let line = if line.starts_with(' ') { line.into_owned() } else { layout.wrap(Style::Plain, 2, &line) };
            writeln!(out, "  {line}")?;
        }
        Ok(())
    }

    /// A line that the caller validates, for a terminal.
    pub(crate) fn line(&self, text: &str) -> anyhow::Result<String> {
        prompt(&format!("{text}:"))?;
        let mut line = String::new();
        if io::stdin().lock().read_line(&mut line)? == 0 {
            bail!("interrupted: nothing was written");
        }
        Ok(line.trim().to_owned())
    }

    /// A secret that is not shown while it is typed, for a terminal.
    pub(crate) fn secret(&self, text: &str) -> anyhow::Result<Zeroizing<String>> {
        let typed = hidden_line(&format!("{text}:"));
        writeln!(io::stderr())?;
        typed
    }
}

fn prompt(text: &str) -> io::Result<()> {
    let text = Screen::stderr().layout().wrap(Style::Plain, 0, text);
    let mut out = io::stderr().lock();
    write!(out, "{text} ").and_then(|()| out.flush())
}

/// Reads a line with the terminal's echo off, from before the prompt on: a paste may be fast. Ctrl-C is read as a
/// character, so that the echo is back whatever is typed.
fn hidden_line(text: &str) -> anyhow::Result<Zeroizing<String>> {
    let input = io::stdin();
    let before = tcgetattr(&input).context("cannot hide what is typed")?;
    let mut hidden = before.clone();
    hidden.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
    hidden.special_codes[SpecialCodeIndex::VMIN] = 1;
    hidden.special_codes[SpecialCodeIndex::VTIME] = 0;
    tcsetattr(&input, OptionalActions::Drain, &hidden).context("cannot hide what is typed")?;
    let typed = prompt(text).map_err(Into::into).and_then(|()| typed_line(input.lock()));
    tcsetattr(&input, OptionalActions::Drain, &before).context("cannot show again what is typed")?;
    typed
}

fn typed_line(input: impl BufRead) -> anyhow::Result<Zeroizing<String>> {
    // Allocate the full size, because a reallocation would leave copies of the secret in memory.
    let mut typed = Zeroizing::new(Vec::with_capacity(MAX_PASTED_BYTES));
    for byte in input.bytes() {
        match byte? {
            _ if typed.len() == MAX_PASTED_BYTES => bail!("this is longer than any token"),
            b'\r' | b'\n' if is_inside_block(&typed) => typed.push(b'\n'),
            b'\r' | b'\n' => break,
            // Ctrl-C and Ctrl-D.
            3 | 4 => bail!("interrupted: nothing was written"),
            // Backspace, and Ctrl-U for the whole line.
            8 | 127 => drop(typed.pop()),
            21 => typed.clear(),
            byte => typed.push(byte),
        }
    }
    let text = std::str::from_utf8(&typed).context("this is not UTF-8 text")?;
    Ok(Zeroizing::new(text.trim().to_owned()))
}

/// Whether more lines belong to `typed`: its first line opens a block, as in the output of `tsig-keygen`, and its last line
/// neither closes the block nor is empty.
fn is_inside_block(typed: &[u8]) -> bool {
    let mut lines = typed.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.next().is_some_and(|first| first.ends_with(b" {"))
        && lines.next_back().is_none_or(|last| !last.is_empty() && !last.contains(&b'}'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hidden_line_can_be_corrected() {
        let typed =
            |keys: &str| typed_line(keys.as_bytes()).map(|line| line.to_string()).map_err(|error| error.to_string());
        assert_eq!(typed("abd\u{7f}c\nnext"), Ok("abc".into()));
        assert_eq!(typed("wrong\u{15} right \r"), Ok("right".into()));
        assert_eq!(typed("key a {\rsecret b;\r};\rnext"), Ok("key a {\nsecret b;\n};".into()));
        assert_eq!(typed("key a {\n\nnext"), Ok("key a {".into()), "an empty line ends an incomplete paste");
        assert_eq!(typed("password{\nnext"), Ok("password{".into()));
        assert_eq!(typed("ab\u{3}"), Err("interrupted: nothing was written".into()));
        assert!(typed(&"x".repeat(MAX_PASTED_BYTES + 1)).is_err());
    }
}
