//! How `init` and `join-script` let the operator choose whether a server refuses connections.

use std::fs;
use std::path::Path;

use picored_testkit::needs;

use super::check::Site;
use super::complaint;
use super::init::{ACCEPT, CLIENT_PORT, DATA, ONLY_SITE, PLAN, init, installed, talk};
use super::join_script::{join_script, run};
use super::terminal::Terminal;

const RECIPE: &str = include_str!("../../../examples/recipes/refuse.toml");
const SERVER: &str = "--name=web1 --publish=203.0.113.5 --expect=3 --try=no --chat=none";
const DNS: &str = "--dns=hetzner --record=www.example.org --token-file=token";
const WEB: &str = "--check=http://127.0.0.1:8080/";

fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}

fn drop_in(dir: &Path) -> Option<String> {
    fs::read_to_string(dir.join("p.d/refuse.toml")).ok()
}

/// A directory with the token's file, so that a dialogue does not ask for it.
fn with_token() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    picored::storage::state_dir::create_key_file(&dir.path().join("token"), &[9; 32]).unwrap();
    dir
}

/// The drop-in and the output of `init --yes`.
fn scripted(flags: &str) -> (Option<String>, String) {
    let dir = with_token();
    let output = init(dir.path(), "", &words(&format!("--yes {SERVER} {flags}")));
    (drop_in(dir.path()), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn script_refuses_only_with_the_flag_and_otherwise_learns_how() {
    let (written, said) = scripted(&format!("{DNS} {WEB} --refuse-connections"));
    assert_eq!(written.as_deref(), Some(RECIPE));
    assert!(said.contains("refuses ports 80 and 443") && !said.contains("help refuse"), "{said}");

    let (written, said) = scripted(&format!("{DNS} {WEB}"));
    assert!(written.is_none() && said.contains("picored help refuse"), "{said}");

    for flags in ["--refuse-connections=no", "--local-data"] {
        let (written, said) = scripted(&format!("{DNS} {WEB} {flags}"));
        assert!(written.is_none() && said.contains("wrote p.toml") && !said.contains("help refuse"), "{said}");
    }
}

#[test]
fn site_on_another_port_leaves_the_web_ports_alone() {
    for (check, ports) in [
        ("--check=127.0.0.1:25", "25"),
        ("--check=127.0.0.1:443", "80,443"),
        ("--check=127.0.0.1:8080", "80,443"),
        ("--check-site=https://www.example.org:8443/", "8443"),
        ("--check-site=https://www.example.org/", "80,443"),
    ] {
        let (written, said) = scripted(&format!("{DNS} {check} --refuse-connections"));
        assert!(written.expect(&said).contains(&format!("\"--ports\", \"{ports}\",")), "{check}");
    }
}

#[test]
fn flag_says_where_it_cannot_help() {
    let (written, said) = scripted("--check=none --refuse-connections");
    assert!(written.is_none() && said.contains("has nothing to refuse"), "{said}");

    let (_, said) = scripted(&format!("{WEB} --refuse-connections"));
    assert!(said.contains("has no effect until"), "{said}");
}

#[test]
fn question_has_no_default_and_its_answer_can_be_changed() {
    let flags = format!("{SERVER} {DNS} {WEB}");

    let dir = with_token();
    let ended = talk(dir.path(), &words(&flags), &[(ONLY_SITE, ""), (ONLY_SITE, "yes"), ACCEPT]);
    assert!(ended.shown.contains("answer yes or no"), "{}", ended.shown);
    assert_eq!(drop_in(dir.path()).as_deref(), Some(RECIPE));

    let dir = with_token();
    talk(dir.path(), &words(&flags), &[(ONLY_SITE, "yes"), (PLAN, "12"), (ONLY_SITE, "no"), ACCEPT]);
    assert!(dir.path().join("p.toml").exists() && drop_in(dir.path()).is_none());
}

#[test]
fn question_is_not_asked_where_refusing_cannot_help() {
    for (flags, has_data) in [(format!("{DNS} {WEB}"), "yes"), (format!("--dns=none {WEB}"), "no")] {
        let dir = with_token();
        let mut terminal =
            Terminal::start(&mut installed(dir.path(), &words(&format!("--service=no {SERVER} {flags}"))));
        terminal.answer(CLIENT_PORT, "");
        terminal.answer(DATA, has_data);
        terminal.answer(PLAN, "");

        let ended = terminal.end();
        assert!(!ended.shown.contains(ONLY_SITE) && drop_in(dir.path()).is_none(), "{}", ended.shown);
    }
}

#[test]
fn question_is_not_asked_for_a_port_that_may_be_behind_a_web_server() {
    let dir = with_token();
    let flags = format!("--service=no --local-data=no {SERVER} {DNS} --check=127.0.0.1:1883");
    let mut terminal = Terminal::start(&mut installed(dir.path(), &words(&flags)));
    terminal.answer(CLIENT_PORT, "none");
    terminal.answer(PLAN, "");

    let ended = terminal.end();
    assert!(!ended.shown.contains(ONLY_SITE) && drop_in(dir.path()).is_none(), "{}", ended.shown);
}

#[test]
fn port_that_the_clients_use_is_the_one_that_is_refused() {
    let (written, _) = scripted(&format!("{DNS} {WEB} --port=8080 --refuse-connections"));
    assert!(written.unwrap().contains("\"--ports\", \"8080\""));
}

/// The new server's drop-in, if this server has `own` as its own.
fn joined(own: Option<&str>, flags: &[&str]) -> Option<String> {
    let site = Site::new();
    let config = site.config(&site.good());
    let path = site.at("picored.d/refuse.toml");
    if let Some(text) = own {
        fs::create_dir(site.at("picored.d")).unwrap();
        fs::write(&path, text).unwrap();
    }

    let new = tempfile::tempdir().unwrap();
    let (script, _) = join_script(&config, &[&["127.0.0.4", "--name", "web4"], flags].concat());
    let output = run(&script, &site, new.path());
    assert!(output.status.success(), "{script}\n{output:?}");

    fs::read_to_string(new.path().join(path.strip_prefix("/").unwrap())).ok()
}

#[test]
fn new_server_refuses_only_with_the_flag() {
    if !needs::is_root() {
        return;
    }
    let changed = RECIPE.replace("80,443", "8443");

    assert_eq!(joined(Some(&changed), &[]), None);
    assert_eq!(joined(Some(&changed), &["--refuse-connections"]), Some(changed));
    assert_eq!(joined(None, &["--refuse-connections"]).as_deref(), Some(RECIPE));
}

#[test]
fn join_script_says_how_to_turn_it_on_except_for_a_backup() {
    let dir = with_token();
    assert!(init(dir.path(), "", &words(&format!("--yes {SERVER} {DNS} {WEB}"))).status.success());
    let config = dir.path().join("p.toml");
    let said =
        |flags: &[&str]| join_script(config.to_str().unwrap(), &[&["203.0.113.6", "--name=web2"], flags].concat()).1;

    assert!(said(&[]).contains("add --refuse-connections"));
    assert!(!said(&["--backup"]).contains("refuse"));
    assert!(said(&["--backup", "--refuse-connections"]).contains("a backup refuses only"));
}

#[test]
fn section_in_the_main_config_is_not_copied_without_a_word() {
    let site = Site::new();
    let config = site.config(&format!("{}\n{RECIPE}", site.good()));

    let said = complaint(1, &["join-script", "--config", &config, "127.0.0.4", "--name", "web4"]);
    assert!(said.contains("would make the new server refuse connections too"), "{said}");
}
