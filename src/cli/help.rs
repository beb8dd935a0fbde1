//! Arranges `--help` for reading: verbs in groups, and examples before the details. clap can do neither by itself.

use std::fmt::Write;

use clap::Command;
use clap::builder::StyledStr;

use super::common::output::MAX_WIDTH;

/// Verbs under their headings.
type Groups = &'static [(&'static str, &'static [&'static str])];

const VERBS: Groups = &[
    ("Set up a server", &["init", "join-script", "keygen", "check", "run", "reload", "drill"]),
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

const HELP_ABOUT: &str = "Show the help of a verb, or a page of the manual";

/// The program's command line, with all its help arranged.
pub(super) fn arranged(program: Command) -> Command {
    let program = program.mut_subcommands(examples_first);
    with_groups(program.mut_subcommand("handler", |handler| with_groups(handler, HANDLER_VERBS)), VERBS)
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
