//! Parses the command line, and answers a wrong one: the help with its groups of verbs, and remedies for common mistakes.

use std::ffi::OsString;
use std::fmt::Write;
use std::path::Path;
use std::process::ExitCode;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory, Parser};

use super::init::shell_word;
use super::{Cli, Verb, chosen, maintenance};

/// The exit code for a wrong command line, which is also clap's.
pub(super) const EXIT_CODE: u8 = 2;
/// Help is wrapped at the terminal's width, or at this one.
pub(super) const MAX_WIDTH: usize = 100;

/// The verbs as `picored --help` lists them.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Set up a server", &["init", "join-script", "keygen", "check", "run", "reload"]),
    ("Inspect the cluster", &["status", "why", "uptime", "members", "events"]),
    ("Take servers out, or keep them in", &["maintenance", "hold", "release", "leave", "forget"]),
    ("Deploys and jobs", &["set", "get", "unset", "chosen", "beat"]),
    ("Handlers", &["handler", "deliveries", "redeliver", "notify"]),
    ("Try it on one machine", &["demo", "sim"]),
    ("Help", &["help", "man", "completions"]),
];

/// A mistake in the command line that only the verb can find. The program exits with [`EXIT_CODE`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct UsageError(pub(super) String);

/// Returns the verb to run, or prints help or an error and returns the exit code.
#[inline(never)]
pub(super) fn parse() -> Result<Verb, ExitCode> {
    let mut words: Vec<_> = std::env::args_os().collect();
    if is_verb(&words, &["maintenance"]) {
        move_subcommand_first(&mut words[2..]);
    }
    Cli::try_parse_from(&words).map(|cli| cli.verb).map_err(|error| {
        // The groups are rendered only now, so a valid command line does not pay for them.
        let mut error = with_groups(Cli::command()).try_get_matches_from(&words).err().unwrap_or(error);
        if let Some(remedy) = remedy(&words, &error) {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![remedy.into()]));
        }
        // The reader may be gone.
        let _ = error.print();
        match error.use_stderr() {
            false => ExitCode::SUCCESS,
            true if is_verb(&words, &["chosen"]) && words.contains(&"--strict".into()) => chosen::STRICT_ERROR.into(),
            true => EXIT_CODE.into(),
        }
    })
}

fn is_verb(words: &[OsString], verb: &[&str]) -> bool {
    words.get(1..=verb.len()).is_some_and(|start| start == verb)
}

fn maintenance_command() -> Command {
    <maintenance::Args as clap::Args>::augment_args(Command::new("maintenance"))
}

/// Turns the words after `maintenance` from `--for 1h on` into `on --for 1h`. Releases up to 0.4 accept both orders.
fn move_subcommand_first(words: &mut [OsString]) {
    let parent = maintenance_command();
    let takes_next_word = |long: &str| {
        let mut flags = parent.get_subcommands().flat_map(Command::get_arguments);
        flags.any(|it| it.get_long() == Some(long) && it.get_action().takes_values() && !it.is_require_equals_set())
    };
    let mut index = 0;
    while let Some(word) = words.get(index) {
        match word.to_string_lossy().strip_prefix("--") {
            Some("") => return,
            Some(long) => index += 1 + usize::from(takes_next_word(long)),
            None => return words[..=index].rotate_right(1),
        }
    }
}

/// What to type instead of a flag of another subcommand, or of a word that lacks its `=` or `--`.
fn remedy(words: &[OsString], error: &clap::Error) -> Option<String> {
    let stray = error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument)?.to_string();
    if let Some(long) = stray.strip_prefix("--").filter(|_| is_verb(words, &["maintenance"])) {
        let parent = maintenance_command();
        let owners = parent.get_subcommands().filter(|verb| verb.get_arguments().any(|it| it.get_long() == Some(long)));
        let owners: Vec<_> = owners.map(|verb| format!("`maintenance {}`", verb.get_name())).collect();
        return (!owners.is_empty()).then(|| format!("{stray} goes only with {}", owners.join(" or ")));
    }
    if is_verb(words, &["maintenance", "on"]) {
        let time = words.iter().skip_while(|word| *word != "--wait").nth(1)?.to_str()?;
        return maintenance::duration(time).ok().map(|_| format!("to wait for that time, write --wait={time}"));
    }
    if !is_verb(words, &["maintenance", "run"]) || stray.starts_with('-') || words.contains(&"--".into()) {
        return None;
    }
    let mut line: Vec<_> = words[3..].iter().map(|word| shell_word(Path::new(word))).collect();
    line.insert(words[3..].iter().position(|word| *word == *stray)?, "--".to_owned());
    Some(format!("put `--` before the command: picored maintenance run {}", line.join(" ")))
}

/// Replaces the list of verbs in the program's help by [`GROUPS`]. clap has headings only for flags.
fn with_groups(program: Command) -> Command {
    let mut built = program.clone();
    built.build();
    let style = *program.get_styles().get_header();
    let mut template = StyledStr::from("{about}\n\n{usage-heading} {usage}\n\n");
    for (heading, names) in GROUPS {
        let verbs = names.iter().filter_map(|name| built.find_subcommand(name)).cloned();
        let list = Command::new("picored")
            .subcommands(verbs.enumerate().map(|(order, verb)| verb.display_order(order)))
            .disable_help_subcommand(true)
            .max_term_width(MAX_WIDTH)
            .help_template("{subcommands}")
            .render_help();
        let _ = writeln!(template, "{style}{heading}:{style:#}\n{}", list.ansi());
    }
    let _ = write!(template, "{style}Options:{style:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}
