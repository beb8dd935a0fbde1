//! What the program says of itself: help, version, complaints of a wrong command line, completions, the manual page.
//! No daemon is asked and no config read.

use picored_testkit::cli::{complaint, said};

use crate::surface;

#[test]
fn help_names_the_verbs_and_each_has_an_example() {
    let help = said(&["--help"]);
    for verb in surface::verbs().keys().filter(|verb| !verb.is_empty() && !verb.contains(' ')) {
        assert_eq!(help.matches(&format!("\n  {verb} ")).count(), 1, "{verb} belongs to one group in {help}");
    }
    assert!(help.contains("\n\nSet up a server:\n  init "), "{help}");
    assert!(help.contains("Exit codes:"), "{help}");
    assert!(!help.contains("compile-component"), "an inner matter: {help}");
    for verb in
        ["run", "init", "check", "keygen", "members", "reload", "status", "events", "beat", "sim", "completions", "man"]
    {
        let help = said(&[verb, "--help"]);
        assert!(help.contains("Example") && help.contains(&format!("  picored {verb}")), "{help}");
    }
    for verb in ["list", "inspect", "run"] {
        let help = said(&["handler", verb, "--help"]);
        assert!(help.contains("Example") && help.contains(&format!("  picored handler {verb}")), "{help}");
    }
}

#[test]
fn help_has_examples_first_and_the_verbs_of_handlers_in_groups() {
    for verb in surface::verbs().keys().filter(|verb| !["", "handler"].contains(&verb.as_str())) {
        let help = said(&verb.split(' ').chain(["--help"]).collect::<Vec<_>>());
        let has_details = said(&verb.split(' ').chain(["-h"]).collect::<Vec<_>>()).contains("see more with '--help'");
        let [examples, usage] = ["Examples:", "Usage:"].map(|heading| help.find(heading).expect(verb));
        assert!(examples < usage || !has_details, "{help}");
    }
    let help = said(&["handler", "--help"]);
    for verb in surface::verbs().keys().filter_map(|verb| verb.strip_prefix("handler ")) {
        assert_eq!(help.matches(&format!("\n  {verb} ")).count(), 1, "{verb} belongs to one group in {help}");
    }
}

#[test]
fn a_verb_of_another_program_names_the_right_command() {
    for (verb, command) in [
        ("deploy", "picored set release"),
        ("drain", "picored maintenance on"),
        ("logs", "journalctl -u picored"),
        ("version", "picored --version"),
        ("uninstall", "picored help uninstall"),
        ("validate", "picored check"),
        ("handler install x.wasm", "picored handler add"),
    ] {
        let error = error_of(2, verb);
        assert!(error.contains(command) && !error.contains("apply"), "{error}");
    }
    assert!(!error_of(2, "aply").contains("apply"));
}

#[test]
fn the_daemon_can_be_selected_before_the_verb() {
    for verb in ["status", "servers", "handler list", "maintenance on www", "maintenance on --for 1h", "notify test"] {
        for flag in ["--socket /nowhere", "--socket=/nowhere", "--config /nowhere"] {
            assert!(error_of(1, &format!("{flag} {verb}")).contains("/nowhere"), "{flag} {verb}");
        }
    }
    assert!(error_of(2, "--socket").contains("--socket"));
}

#[test]
fn help_shows_pages_sections_and_keys_of_the_manual() {
    let page = said(&["help", "dns"]);
    assert!(page.starts_with("# When a server leaves DNS\n") && page.contains("## After a power cut"), "{page}");
    assert_eq!(said(&["help", "docs/dns.md"]), page);
    let section = said(&["help", "dns.after-a-power-cut"]);
    assert!(page.ends_with(&section) && section.starts_with("## After a power cut"), "{section}");
    let key = said(&["help", "config.drain_wait"]);
    assert!(key.starts_with("[node]\n") && key.contains("`drain_wait`") && !key.contains("`bind`"), "{key}");
    assert!(said(&["help", "nginx"]).contains("[file.upstream]\n"), "a recipe comes with its config");
    assert!(said(&["help", "status"]).contains("Usage: picored status"));
    assert!(said(&["help", "drain_wait"]).contains("picored help config.drain_wait"));
    assert!(said(&["help", "config"]).contains("drain_wait"));
    assert!(said(&["help", "config", "import"]).contains("--overwrite"));
    assert!(error_of(2, "help config.nothing").contains("has no key or section nothing"));
}

#[test]
fn help_prints_each_file_of_the_recipes_unchanged() {
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/recipes")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        assert_eq!(said(&["help", name]), std::fs::read_to_string(&path).unwrap(), "{name}");
    }

    assert!(said(&["help", "standby"]).contains("[help\u{a0}standby.sh]"));
    assert!(error_of(2, "help acme.yaml").contains("picored help acme-nginx.toml"));
}

#[test]
fn help_opens_a_section_without_its_page_unless_several_pages_have_one() {
    assert!(said(&["help", "uninstall"]).starts_with(&said(&["help", "install.uninstall"])));
    assert!(said(&["help", "replace", "a", "token"]).starts_with(&said(&["help", "operations.replace-a-token"])));

    let choices = said(&["help", "limits"]);
    assert!(choices.contains("help backups.limits") && choices.contains("help database.limits"), "{choices}");
}

#[test]
fn help_searches_the_manual_for_other_words() {
    for (words, expected) in [
        ("Docker", "picored help layouts.docker-compose"),
        ("witnesses", "picored help witness.a-witness"),
        ("status page", "picored help watch.open-the-status-page"),
        ("key-rotation", "picored help rare-tasks.rotate-the-cluster-key"),
        ("Two Servers", "# Two servers\n"),
        ("Handler LIST", "Usage: picored handler list"),
    ] {
        let found = said(&Vec::from_iter(["help"].into_iter().chain(words.split(' '))));
        assert!(found.contains(expected), "{words}: {found}");
    }

    for word in ["zebra", "", "?", "日本"] {
        assert!(complaint(2, &["help", word]).contains("the manual has nothing about"), "{word}");
    }
}

#[test]
fn help_lists_five_sections_with_their_first_lines_if_none_is_clearly_best() {
    let found = said(&["help", "witnesses"]);
    assert!(found.starts_with("The best matches in the manual:"), "{found}");
    assert_eq!(found.lines().filter(|line| line.starts_with("picored help ")).count(), 5, "{found}");
    assert!(found.contains("picored help witness\n    When two servers lose contact,"), "{found}");
}

#[test]
fn the_first_hit_answers_what_people_ask() {
    let mut wrong = Vec::new();
    for line in include_str!("../fixtures/help_questions.tsv").lines().filter(|line| !line.starts_with('#')) {
        let (words, expected) = line.split_once('\t').unwrap();
        let found = said(&Vec::from_iter(["help"].into_iter().chain(words.split(' '))));
        let first = found.lines().find_map(|line| line.strip_prefix("picored help ")).unwrap_or_default();
        if !first.starts_with(expected) {
            wrong.push(format!("{words}: {first}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn short_helps_fit_a_small_terminal_and_name_only_what_exists() {
    assert_eq!(complaint(2, &[]), said(&["-h"]));

    for verb in [&[][..], &["init"]] {
        let [short, long] = ["-h", "--help"].map(|flag| said(&[verb, &[flag]].concat()));
        assert!(short.lines().count() <= 22 && short.lines().all(|line| line.len() < 80), "{short}");

        for (name, _) in short.lines().filter_map(|line| line.trim().split_once("  ")) {
            assert!(long.contains(&format!("  {name}")), "{name} in {long}");
        }
    }
}

fn unwrapped_help(verb: &str) -> String {
    said(&[verb, "--help"]).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn error_of(code: i32, line: &str) -> String {
    complaint(code, &line.split(' ').collect::<Vec<_>>())
}

#[test]
fn help_is_wrapped() {
    for verb in surface::verbs().keys() {
        let help = said(&verb.split_whitespace().chain(["--help"]).collect::<Vec<_>>());
        assert_eq!(help.lines().find(|line| line.chars().count() > 100), None, "{verb}");
    }
}

#[test]
fn wrong_maintenance_exits_with_2_and_a_remedy() {
    for (line, expected) in [
        ("off --for 1h", "--for goes only with `maintenance on`"),
        ("--for 1h on", "flags go after `on`, `off` or `run`"),
        ("on --reboot", "--reboot goes only with `maintenance run`"),
        ("on -- sh -c true", "'-c'"),
        ("on www --wait 30s", "--wait=30s"),
        ("on --wait 30s www", "--wait=30s"),
        ("run", "-- <COMMAND>"),
        ("run --json -- true", "'--json'"),
        ("run --for 1h -- true", "'--for'"),
        ("run --server web2 -- true", "'--server'"),
        ("run --reboot sh -c a;b", "picored maintenance run --reboot -- sh -c 'a;b'"),
    ] {
        let error = error_of(2, &format!("--socket /nowhere maintenance {line}"));
        assert!(error.replace(" --socket /nowhere", "").contains(expected), "{line}: {error}");
    }
}

#[test]
fn errors_of_chosen_exit_with_255_only_if_strict() {
    for (code, line) in [(1, "chosen www --socket /nowhere"), (2, "chosen"), (2, "chosen w/w")] {
        assert!(error_of(code, line).starts_with("error: "));
        assert!(error_of(255, &format!("{line} --strict")).starts_with("error: "));
    }
}

#[test]
fn help_says_what_a_value_may_be() {
    let help = said(&["events", "--help"]);
    for kind in picored::telemetry::events::kinds() {
        assert!(help.contains(kind), "{kind} in {help}");
    }
    let help = unwrapped_help("sim");
    for range in ["from 1 to 1000", "from 0.001 to 10000"] {
        assert!(help.contains(range), "{range} in {help}");
    }
}

#[test]
fn the_word_after_wait_is_not_its_time() {
    for wait in ["--wait", "--wait=1h"] {
        let error = complaint(1, &["maintenance", "on", wait, "www", "--socket", "/nowhere"]);
        assert!(error.contains("/nowhere"), "it got as far as to ask the daemon: {error}");
    }
}

#[test]
fn version_is_the_second_word_and_the_target_follows() {
    let said = said(&["--version"]);
    let build = said.strip_prefix(concat!("picored ", env!("CARGO_PKG_VERSION"), " (")).expect(&said);
    let target = build.trim_end().strip_suffix(')').expect(&said).rsplit(", ").next().unwrap();
    assert!(target.starts_with(std::env::consts::ARCH) && target.contains("linux"), "{said}");
}

#[test]
fn wrong_command_lines_end_with_2_and_the_right_usage() {
    for args in [
        &[][..],
        &["walk"],
        &["run", "--config", "x", "--log-format", "xml"],
        &["run", "--config", "x", "--log-level", "loud"],
        &["keygen", "extra"],
        &["beat"],
        &["beat", "www", "--reason", "why"],
        &["handler"],
        &["handler", "inspect"],
        &["handler", "inspect", "--handler", "dns"],
        &["handler", "run"],
        &["handler", "run", "dns", "--event", "app-*"],
        &["completions", "tcsh"],
    ] {
        assert!(complaint(2, args).contains("Usage:") || complaint(2, args).contains("--help"), "{args:?}");
    }
    assert!(complaint(2, &["mebmers"]).contains("members"), "it suggests what was meant");
}

#[test]
fn the_config_that_init_writes_is_found() {
    let named = "[default: /etc/picored.toml";
    for verb in ["init", "check", "run", "reload", "status"] {
        assert!(unwrapped_help(verb).contains(named), "{verb}");
    }
}

#[test]
fn completions_are_scripts_that_know_the_verbs() {
    for shell in ["bash", "zsh", "fish"] {
        let script = said(&["completions", shell]);
        for word in ["inspect", "beat", "--dry-run", "--follow"] {
            let word = if shell == "fish" { word.trim_start_matches('-') } else { word };
            assert!(script.contains(word), "{word} in {shell}");
        }
    }
}

#[test]
fn the_manual_page_has_every_verb() {
    let page = said(&["man"]);
    for section in ["PICORED RUN", "PICORED HANDLER INSPECT", "PICORED EVENTS", "PICORED BEAT", ".SH FILES", "SEE ALSO"]
    {
        assert!(page.contains(section), "{section} in {page}");
    }
    assert!(!page.contains("COMPILE"), "an inner matter");
}

#[test]
fn wrong_argument_stays_text() {
    for words in [&["sta\rtus\u{202e}"][..], &["maintenance", "on", "--for", "1\rh\u{202e}"]] {
        let said = complaint(2, words);
        assert!(said.contains("\\r") && !said.contains(['\r', '\u{202e}']), "{said:?}");
    }
}
