//! Generates `docs/cli.md` from the program's help, and fails if the page differs. `UPDATE_EXPECT=1` renews it.
//!
//! Each flag is described once: at the top if many verbs have it, and otherwise at the first verb that has it.

use std::collections::BTreeMap;
use std::fmt::Write;

use clap::{Arg, Command};

const INTRODUCTION: &str = "\
# The command line

<!-- Generated from the help in src/cli. Renew it with: UPDATE_EXPECT=1 cargo test --test quick docs::cli -->

`picored help VERB` shows the help of one verb.
";
const COMMON_FLAGS: &str = "\
## Common flags

You can write `--socket` and `--config` before or after the verb. [The API](api.md) describes the output of `--json`.
";
/// The paragraph of many verbs that [`COMMON_FLAGS`] replaces.
const ABOUT_JSON: &str = "\n\n`picored help api` describes the output of --json.";
/// A flag is common if this many verbs have it.
const MIN_COMMON: usize = 20;
const TABLE_HEADER: &str = "\n| Argument | Meaning |\n|---|---|\n";

/// Escapes what Markdown would take for HTML or emphasis, except in code.
fn escaped(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    });
    Vec::from_iter(parts).join("`")
}

/// A command's examples as a block of code, and any text after them.
fn examples(command: &Command) -> String {
    let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let text = text.strip_prefix("Examples:\n").unwrap_or_else(|| panic!("`{command}` has no examples"));
    let (examples, rest) = text.split_once("\n\n").unwrap_or((text, ""));
    let lines: String = examples.lines().map(|line| format!("{}\n", line.strip_prefix("  ").unwrap())).collect();
    format!("```sh\n{lines}```\n\n{}", escaped(rest)).trim_end().to_owned()
}

fn row(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).unwrap().to_string();
    let mut help = escaped(&help.replace("\n\n", ". ").replace(".. ", ". "));
    if argument.get_action().takes_values() {
        let choices = Vec::from_iter(argument.get_possible_values().iter().filter(|it| !it.is_hide_set()).map(|it| {
            format!("`{}`{}", it.get_name(), it.get_help().map(|help| format!(" ({help})")).unwrap_or_default())
        }));
        if !choices.is_empty() && !argument.is_hide_possible_values_set() {
            write!(help, " [values: {}]", choices.join(", ")).unwrap();
        }
        if let [default] = argument.get_default_values() {
            write!(help, " [default: `{}`]", default.display()).unwrap();
        }
    }
    let aliases = argument.get_visible_aliases().into_iter().flatten().map(|alias| format!(", `--{alias}`"));
    let aliases: String = aliases.chain(argument.get_short().map(|short| format!(", `-{short}`"))).collect();
    let name = argument.to_string().replace('|', "\\|");
    format!("| `{name}`{aliases} | {} |\n", help.replace('|', "\\|"))
}

/// The verbs below `parent`, each followed by its own.
fn verbs(parent: &Command) -> Vec<&Command> {
    let mut all = Vec::new();
    for verb in parent.get_subcommands().filter(|verb| !verb.is_hide_set() && verb.get_name() != "help") {
        all.push(verb);
        all.extend(verbs(verb));
    }
    all
}

fn arguments(verb: &Command) -> impl Iterator<Item = &Arg> {
    verb.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "help")
}

struct Page {
    text: String,
    /// For each row that is on the page, the words that lead a reader there.
    places: BTreeMap<String, String>,
}

impl Page {
    fn add_common_flags(&mut self, verbs: &[&Command]) {
        let mut counts = BTreeMap::<String, usize>::new();
        for argument in verbs.iter().copied().flat_map(arguments) {
            *counts.entry(row(argument)).or_default() += 1;
        }

        write!(self.text, "\n{COMMON_FLAGS}{TABLE_HEADER}").unwrap();
        for (row, count) in counts {
            if count >= MIN_COMMON {
                self.text += &row;
                self.places.insert(row, "[Common flags](#common-flags)".to_owned());
            }
        }
    }

    fn add_description(&mut self, verb: &Command) {
        let about = escaped(&verb.get_long_about().or(verb.get_about()).unwrap().to_string()).replace(ABOUT_JSON, "");
        let (summary, details) = about.split_once("\n\n").unwrap_or((&about, ""));
        let aliases: String = verb.get_visible_aliases().map(|it| format!(" `picored {it}` is the same.")).collect();
        let name = verb.get_bin_name().unwrap();
        let heading = "#".repeat(name.split(' ').count());

        writeln!(self.text, "\n{heading} `{name}`\n\n{summary}.{aliases}\n\n{}", examples(verb)).unwrap();
        if !details.is_empty() {
            writeln!(self.text, "\n{details}").unwrap();
        }
    }

    fn add_arguments(&mut self, verb: &Command) {
        let name = verb.get_bin_name().unwrap();
        let here = format!("As for [`{name}`](#{})", name.replace(' ', "-"));

        let mut rows = String::new();
        let mut elsewhere = BTreeMap::<String, Vec<String>>::new();
        for argument in arguments(verb) {
            let row = row(argument);
            if let (Some(place), Some(flag)) = (self.places.get(&row), argument.get_long()) {
                elsewhere.entry(place.clone()).or_default().push(format!("`--{flag}`"));
            } else {
                rows += &row;
                self.places.insert(row, here.clone());
            }
        }

        if !rows.is_empty() {
            write!(self.text, "{TABLE_HEADER}{rows}").unwrap();
        }
        for (place, flags) in elsewhere {
            writeln!(self.text, "\n{place}: {}.", flags.join(", ")).unwrap();
        }
    }
}

#[test]
fn the_page_of_the_command_line_is_the_help() {
    let mut program = picored::cli::command();
    program.build();
    let verbs = verbs(&program);

    let mut page = Page { text: format!("{INTRODUCTION}\n{}\n", examples(&program)), places: BTreeMap::new() };
    page.add_common_flags(&verbs);
    for verb in verbs {
        page.add_description(verb);
        page.add_arguments(verb);
    }

    expect_test::expect_file![super::pages::root().join("docs/cli.md")].assert_eq(&page.text);
}
