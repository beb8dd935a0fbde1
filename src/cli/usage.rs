//! Parses the command line, and answers a wrong one with the remedies for common mistakes.

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory, Parser};
use picored_core::types::text::printable;

use super::common::arguments::duration;
use super::{Cli, Verb, chosen, help, maintenance, manual};
use crate::sys::shell::shell_word;

/// The exit code for a wrong command line, which is also clap's.
pub(super) const EXIT_CODE: u8 = 2;

/// Verbs of other programs, and what does that job here. Each line is a tip.
const FOREIGN_VERBS: [(&[&str], &str); 15] = [
    (
        &["push", "sync", "config push", "config sync"],
        "`picored help push` explains how to copy the config to all servers",
    ),
    (&["unhold"], "`picored release NAME` ends a hold"),
    (&["remove", "rm"], "`picored leave` removes this server\n`picored forget NAME` removes a dead one"),
    (&["deploy", "rollout"], "to deploy, run `picored set release VERSION --wait`\nsee `picored help deploys`"),
    (&["drain", "cordon", "disable"], "`picored maintenance on --wait` takes this server out of DNS"),
    (&["undrain", "uncordon", "enable"], "`picored maintenance off` puts this server back into DNS"),
    (&["logs", "log"], "`picored events` shows what has happened\n`journalctl -u picored` shows the log"),
    (&["version"], "`picored --version` prints the version"),
    (&["start", "stop", "restart"], "use `systemctl` for the service\n`picored run` runs the daemon in the foreground"),
    (&["join"], "run `picored join-script ADDRESS` on a server of the cluster"),
    (&["upgrade", "update"], "for picored, see `picored help upgrade`\nfor a handler, run `picored handler upgrade`"),
    (&["docs", "manual"], "`picored help manual` lists the pages of the manual"),
    (&["uninstall"], "`picored help uninstall` has the steps"),
    (&["validate", "configtest"], "`picored check` says what is wrong with a config"),
    (&["handler install"], "`picored handler add` installs a handler"),
];

/// Returns the verb to run, or prints help or an error and returns the exit code.
#[inline(never)]
pub(super) fn parse() -> Result<Verb, ExitCode> {
    let mut words: Vec<_> = std::env::args_os().collect();
    move_daemon_flags_after_verb(&mut words);
    if is_verb(&words, &["help"]) {
        if let Some(topic) = manual_topic(&words[2..]) {
            return Ok(Verb::Manual { topic });
        }
        words[2..].iter_mut().for_each(|verb| verb.make_ascii_lowercase());
    }
    Cli::try_parse_from(&words).map(|cli| cli.verb).map_err(|error| {
        // The help is arranged only now, so a valid command line does not pay for that.
        let mut program = help::arranged(Cli::command());
        if words.len() == 1 || words.contains(&"-h".into()) {
            program = help::shortened(program);
        }

        let mut error = program.try_get_matches_from(&words).err().unwrap_or(error);
        hide_internal_verbs(&mut error);
        if let Some(remedy) = instead_of_foreign_verb(&words) {
            error.remove(ContextKind::SuggestedSubcommand);
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(remedy.lines().map(Into::into).collect()));
        }
        if let Some(remedy) = remedy(&words, &error) {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![remedy.into()]));
        }
        // The reader may be gone.
        let _ = print(&error, &words);
        match error.use_stderr() {
            false => ExitCode::SUCCESS,
            true if is_verb(&words, &["chosen"]) && words.contains(&"--strict".into()) => chosen::STRICT_ERROR.into(),
            true => EXIT_CODE.into(),
        }
    })
}

/// clap quotes an argument as it is, so a carriage return in one would overwrite the message.
fn print(error: &clap::Error, words: &[OsString]) -> io::Result<()> {
    let is_plain = |word: &OsString| matches!(printable(&word.to_string_lossy()), Cow::Borrowed(_));
    if words.iter().all(is_plain) || !error.use_stderr() {
        return error.print();
    }

    let text = error.render().to_string();
    text.split_terminator('\n').try_for_each(|line| writeln!(io::stderr(), "{}", printable(line)))
}

fn is_verb(words: &[OsString], verb: &[&str]) -> bool {
    words.get(1..=verb.len()).is_some_and(|start| start == verb)
}

/// The words after `picored help`, unless they name a verb.
fn manual_topic(words: &[OsString]) -> Option<String> {
    let words = Vec::from_iter(words.iter().map(|word| word.to_string_lossy()));
    let program = Cli::command();
    let verb = words.iter().try_fold(&program, |parent, word| parent.find_subcommand(word.to_ascii_lowercase()));

    // The reference of the config has the name of a verb, which still has `--help`.
    let is_verb = verb.is_some() && words != [manual::CONFIG_PAGE];
    let is_for_clap = is_verb || words[0] == "help" || words[0].starts_with('-');
    (!is_for_clap).then(|| words.join(" "))
}

/// Turns `--socket PATH handler list` into `handler list --socket PATH`, and likewise `--config`.
fn move_daemon_flags_after_verb(words: &mut [OsString]) {
    let mut end = 1;
    while let Some(word) = words.get(end).map(|word| word.to_string_lossy()) {
        end += match word.split_once('=') {
            Some(("--socket" | "--config", _)) => 1,
            None if word == "--socket" || word == "--config" => 2,
            _ => break,
        };
    }
    let Some(rest) = words.get(end..).filter(|_| end > 1) else { return };
    let program = Cli::command();
    let verbs =
        rest.iter().scan(&program, |parent, word| parent.find_subcommand(word).map(|verb| *parent = verb)).count();
    words[1..end + verbs].rotate_right(verbs);
}

fn instead_of_foreign_verb(words: &[OsString]) -> Option<&'static str> {
    let is_typed = |verb: &&str| is_verb(words, &Vec::from_iter(verb.split(' ')));
    FOREIGN_VERBS.iter().find(|(verbs, _)| verbs.iter().any(is_typed)).map(|(_, remedy)| *remedy)
}

/// clap also suggests the verbs that only picored itself runs.
fn hide_internal_verbs(error: &mut clap::Error) {
    if let Some(ContextValue::Strings(mut verbs)) = error.remove(ContextKind::SuggestedSubcommand) {
        let program = Cli::command();
        verbs.retain(|verb| !program.find_subcommand(verb).is_some_and(Command::is_hide_set));
        if !verbs.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(verbs));
        }
    }
}

fn maintenance_command() -> Command {
    <maintenance::Args as clap::Args>::augment_args(Command::new("maintenance"))
}

/// What to type instead of a flag of another subcommand, or of a word that lacks its `=` or `--`.
fn remedy(words: &[OsString], error: &clap::Error) -> Option<String> {
    let stray = error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument)?.to_string();
    if let Some(long) = stray.strip_prefix("--").filter(|_| is_verb(words, &["maintenance"])) {
        let parent = maintenance_command();
        if parent.find_subcommand(words.get(2)?).is_none() {
            return Some("flags go after `on`, `off` or `run`".to_owned());
        }

        let owners = parent.get_subcommands().filter(|verb| verb.get_arguments().any(|it| it.get_long() == Some(long)));
        let owners: Vec<_> = owners.map(|verb| format!("`maintenance {}`", verb.get_name())).collect();
        return (!owners.is_empty()).then(|| format!("{stray} goes only with {}", owners.join(" or ")));
    }
    if is_verb(words, &["maintenance", "on"]) {
        let time = words.iter().skip_while(|word| *word != "--wait").nth(1)?.to_str()?;
        return duration(time).ok().map(|_| format!("to wait for that time, write --wait={time}"));
    }
    if !is_verb(words, &["maintenance", "run"]) || stray.starts_with('-') || words.contains(&"--".into()) {
        return None;
    }
    let mut line: Vec<_> = words[3..].iter().map(shell_word).collect();
    line.insert(words[3..].iter().position(|word| *word == *stray)?, "--".to_owned());
    Some(format!("put `--` before the command: picored maintenance run {}", line.join(" ")))
}
