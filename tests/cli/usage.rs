//! What the program says of itself: help, version, complaints of a wrong command line, completions, the manual page.
//! No daemon is asked and no config read.

use super::{complaint, said};

#[test]
fn help_names_the_verbs_and_each_has_an_example() {
    let help = said(&["--help"]);
    for verb in [
        "run",
        "demo",
        "init",
        "check",
        "keygen",
        "members",
        "reload",
        "status",
        "events",
        "why",
        "deliveries",
        "redeliver",
        "forget",
        "leave",
        "maintenance",
        "hold",
        "release",
        "beat",
        "handler",
        "sim",
        "completions",
        "man",
    ] {
        assert!(help.contains(&format!("\n  {verb} ")), "{verb} in {help}");
    }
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
fn help_says_what_a_value_may_be() {
    let help = said(&["events", "--help"]);
    for kind in picored::telemetry::events::kinds() {
        assert!(help.contains(kind), "{kind} in {help}");
    }
    let help = said(&["sim", "--help"]);
    for range in ["from 1 to 1000", "from 0.001 to 10000"] {
        assert!(help.contains(range), "{range} in {help}");
    }
}

#[test]
fn the_word_after_wait_is_not_its_time() {
    for wait in ["--wait", "--wait=1h"] {
        let error = complaint(1, &["maintenance", wait, "on", "www", "--socket", "/nowhere"]);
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
        assert!(said(&[verb, "--help"]).contains(named), "{verb}");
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
    for section in ["PICORED RUN", "PICORED HANDLER INSPECT", "PICORED EVENTS", "PICORED BEAT"] {
        assert!(page.contains(section), "{section} in {page}");
    }
    assert!(!page.contains("COMPILE"), "an inner matter");
}
