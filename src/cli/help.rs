//! Arranges `--help` for reading: verbs in groups, and examples before the details. clap can do neither by itself.
//! Here are also the short forms of the longest helps, and the command line as a shell should complete it.

use std::fmt::Write;

use clap::Command;
use clap::builder::{PossibleValuesParser, StyledStr};

use super::common::output::MAX_WIDTH;
use super::{init, manual};
use crate::telemetry::events;

/// Verbs under their headings.
type Groups = &'static [(&'static str, &'static [&'static str])];

const VERBS: Groups = &[
    ("Set up a server", &["init", "join-script", "keygen", "check", "run", "reload", "config", "drill"]),
    ("Inspect the cluster", &["status", "why", "uptime", "members", "events"]),
    ("Take servers out, or keep them in", &["maintenance", "hold", "release", "leave", "forget"]),
    ("Deploys and jobs", &["set", "get", "unset", "chosen", "beat"]),
    ("Handlers", &["handler", "deliveries", "redeliver", "notify"]),
    ("Try it on one machine", &["demo", "sim"]),
    ("Help", &["help", "man", "completions"]),
];

const HANDLER_VERBS: Groups = &[
    (
        "Operate handlers",
        &["list", "inspect", "verify", "add", "outdated", "upgrade", "approve", "rollback", "remove", "sync", "run"],
    ),
    ("Write a handler", &["new", "build", "test", "dev", "describe", "publish"]),
];

const HELP_ABOUT: &str = "Show the help of a verb or a page of the manual, or search the manual for words";

/// For `picored` and `picored -h`. It fits 24 rows of 80 columns, with the shell's prompts.
const SHORT_HELP: &str = "\
Keeps a site reachable when servers fail, with DNS and sandboxed handlers

Usage: picored <COMMAND>

Get started:
  demo         Watch three servers fail and recover, on this machine only
  init         Set up this server
  join-script  Print the commands that set up one more server
  drill        Test the failover on the real site

Every day:
  status       Show which servers are in DNS, and what needs attention
  why          Show why a server is in DNS or not
  events       Show what has happened lately
  uptime       Show the site's uptime and the outages
  maintenance  Take a server out of DNS, or put it back
  check        Say what is wrong with the config
  reload       Apply a changed config
  handler      List, install, write and test handlers

`picored --help` lists all verbs, and `picored help WORD` searches the manual.";

/// For `picored init -h`, and as short.
const SHORT_INIT_HELP: &str = "\
Set up a server: its config, the cluster's key, its DNS record, its service

Usage: picored init [OPTIONS]

At a terminal, `sudo picored init` asks what it needs and shows its plan.

Common options:
      --record <NAME>      A name that visitors use; may be repeated
      --dns <PROVIDER>     The DNS provider, such as cloudflare or route53
      --token-file <FILE>  The file that has the provider's token
      --publish <ADDRESS>  A public address of this server; may be repeated
      --check-site <URL>   Check this server's own copy of a page
      --expect <NUMBER>    How many servers there will be
      --seed <HOST>        Another server, unless this is the first
      --chat <SERVICE>     Where to send alerts, such as slack or ntfy
      --service            Run picored as a systemd service
  -y, --yes                Ask nothing, and take the defaults
  -h                       Print this summary (see more with '--help')

Example:
  sudo picored init --dns hetzner --record www.example.org --expect 2";

/// The program's command line, with all its help arranged.
pub(super) fn arranged(program: Command) -> Command {
    let program = program.mut_subcommands(examples_first);
    with_groups(program.mut_subcommand("handler", |handler| with_groups(handler, HANDLER_VERBS)), VERBS)
}

/// Replaces the two helps that a newcomer sees first by their short forms.
pub(super) fn shortened(program: Command) -> Command {
    program.override_help(SHORT_HELP).mut_subcommand("init", |init| init.override_help(SHORT_INIT_HELP))
}

/// The command line without the internal verbs, with the manual's pages, and with the values that the verbs check themselves.
pub(super) fn for_completion(program: Command) -> Command {
    let providers = PossibleValuesParser::new(init::dns_choices());
    let kinds = PossibleValuesParser::new(events::kinds());
    let program = program
        .mut_subcommand("init", |init| init.mut_arg("dns", |flag| flag.value_parser(providers)))
        .mut_subcommand("events", |events| events.mut_arg("kinds", |flag| flag.value_parser(kinds)));

    let pages = manual::page_names().map(Command::new);
    let help = Command::new("help").about(HELP_ABOUT).subcommands(verb_names(&program)).subcommands(pages);
    Command::new("picored")
        .version(super::VERSION)
        .disable_help_subcommand(true)
        .subcommands(public_verbs(&program).cloned())
        .subcommand(help)
}

fn public_verbs(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|verb| !verb.is_hide_set())
}

/// The verbs below `parent`, without their flags.
fn verb_names(parent: &Command) -> Vec<Command> {
    let mut names = Vec::new();
    for verb in public_verbs(parent) {
        // clap takes only static names.
        let name: &str = verb.get_name().to_owned().leak();
        names.push(Command::new(name).subcommands(verb_names(verb)));
    }
    names
}

/// Moves the examples of a verb's long help from its end to below its first line.
fn examples_first(verb: Command) -> Command {
    let verb = verb.mut_subcommands(examples_first);
    let (Some(about), Some(examples)) = (verb.get_long_about(), verb.get_after_help()) else { return verb };
    let about = about.to_string();
    let (summary, details) = about.split_once("\n\n").unwrap_or((&about, ""));
    let arranged = format!("{summary}\n\n{examples}\n\n{details}");
    verb.long_about(arranged.trim_end().to_owned()).after_help(None)
}

/// Replaces the list of verbs in a command's help by `groups`.
fn with_groups(command: Command, groups: Groups) -> Command {
    let mut built = command.clone();
    built.build();
    let style = *command.get_styles().get_header();
    let mut template = StyledStr::from("{about}\n\n{usage-heading} {usage}\n\n");
    for (heading, names) in groups {
        let verbs = names.iter().filter_map(|name| built.find_subcommand(name)).cloned();
        let verbs = verbs.map(|verb| if verb.get_name() == "help" { verb.about(HELP_ABOUT) } else { verb });
        let list = Command::new("picored")
            .subcommands(verbs.enumerate().map(|(order, verb)| verb.display_order(order)))
            .disable_help_subcommand(true)
            .max_term_width(MAX_WIDTH)
            .help_template("{subcommands}")
            .render_help();
        let _ = writeln!(template, "{style}{heading}:{style:#}\n{}", list.ansi());
    }
    let _ = write!(template, "{style}Options:{style:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}
