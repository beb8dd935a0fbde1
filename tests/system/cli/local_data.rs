//! A site that keeps its data on one server gets no further server before that one is its standby.

use std::fs;

use picored_testkit::needs;

use super::check::Site;
use super::command;
use super::init::{PLAN, VISITORS, init, installed, unwrapped};
use super::join_script::{join_script, run};
use super::terminal::Terminal;

const FLAGS: &str = "--try=no --name=web1 --publish=203.0.113.5 --expect=3 --check=127.0.0.1:80 --dns=none --chat=none";
const SET_UP: &str =
    "[[app]]\nname = \"www\"\nmode = \"primary\"\n[[app]]\nname = \"standby-copy\"\ncheck = { ttl = \"5m\" }\n";

fn words(flags: &str) -> Vec<&str> {
    flags.split(' ').collect()
}

#[test]
fn join_script_refuses_until_the_operator_corrects_the_answer() {
    for (answer, is_refused) in [("yes", true), ("no", false)] {
        let dir = tempfile::tempdir().unwrap();
        let output = init(dir.path(), "", &words(&format!("--yes {FLAGS} --local-data={answer}")));
        assert!(output.status.success(), "{output:?}");
        let config = dir.path().join("p.toml");
        let join =
            || command(&["join-script", "203.0.113.6", "--name=web2", "--config"]).arg(&config).output().unwrap();

        let output = join();
        assert_eq!(output.status.success(), !is_refused, "{output:?}");
        if !is_refused {
            continue;
        }

        let said = unwrapped(&String::from_utf8_lossy(&output.stderr));
        assert!(output.stdout.is_empty() && said.contains("picored help standby"), "{said}");
        fs::remove_file(said.split_once(" delete ").unwrap().1).unwrap();
        assert!(join().status.success());
    }
}

#[test]
fn join_script_adds_only_the_server_that_set_up_has_prepared() {
    if !needs::is_root() {
        return;
    }
    let site = Site::new();
    let new = tempfile::tempdir().unwrap();
    let config = site.config(&site.good());
    fs::create_dir(site.at("picored.d")).unwrap();
    fs::write(site.at("picored.d/standby.toml"), SET_UP).unwrap();
    let there = |name: &str| new.path().join(site.at(name).strip_prefix("/").unwrap());
    let (script, _) = join_script(&config, &["127.0.0.4", "--name", "web4"]);

    let output = run(&script, &site, new.path());
    assert!(String::from_utf8_lossy(&output.stderr).contains("Make it the standby first"), "{output:?}");
    assert!(!output.status.success() && !there("picored.toml").exists(), "{output:?}");

    fs::create_dir_all(there("picored.d")).unwrap();
    fs::write(there("picored.d/standby.toml"), SET_UP).unwrap();
    let output = run(&script, &site, new.path());
    assert!(output.status.success() && there("picored.toml").exists(), "{output:?}");
}

#[test]
fn printed_init_line_is_refused_until_set_up_has_prepared_the_server() {
    let first = tempfile::tempdir().unwrap();
    let output = init(first.path(), "", &words(&format!("--yes {FLAGS} --local-data")));
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(said.lines().any(|line| line.contains("init --seed") && line.ends_with(" --local-data")), "{said}");

    let second = tempfile::tempdir().unwrap();
    let flags = format!("--yes {FLAGS} --seed=203.0.113.4 --local-data");
    let output = init(second.path(), "", &words(&flags));
    assert!(unwrapped(&String::from_utf8_lossy(&output.stderr)).contains("--local-data=no"), "{output:?}");
    assert!(!output.status.success() && !second.path().join("p.toml").exists(), "{output:?}");

    fs::create_dir(second.path().join("p.d")).unwrap();
    fs::write(second.path().join("p.d/standby.toml"), SET_UP).unwrap();
    assert!(init(second.path(), "", &words(&flags)).status.success());
    assert_eq!(fs::read_to_string(second.path().join("p.d/standby.toml")).unwrap(), SET_UP);
}

#[test]
fn later_server_is_asked_at_a_terminal() {
    for (answer, is_written) in [("yes", false), ("no", true)] {
        let dir = tempfile::tempdir().unwrap();
        let flags = format!("--service=no {FLAGS} --seed=203.0.113.4");
        let mut terminal = Terminal::start(&mut installed(dir.path(), &words(&flags)));
        terminal.answer(VISITORS, "yes");
        terminal.answer("on the first server? (yes or no)", answer);
        terminal.answer(PLAN, "");

        let ended = terminal.end();
        assert_eq!(dir.path().join("p.toml").exists(), is_written, "{}", ended.shown);
    }
}
