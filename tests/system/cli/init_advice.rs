//! What `picored init` says about data, certificates, a heartbeat, a second application and other providers.

use std::fs;

use picored_testkit::http::{Recorder, response};

use super::command;
use super::init::{ACCEPT, DATA, PLAN, VISITORS, init, installed, talk, written};
use super::terminal::Terminal;

const SERVER: &str = "--name=web1 --publish=203.0.113.5 --expect=3";
const SITE: &str = "--try=no --check=https://127.0.0.1/ --dns=none --chat=none";

/// All that `init --yes` prints with these further flags.
fn said(flags: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let output = init(dir.path(), "", &Vec::from_iter(format!("--yes {SERVER} {flags}").split(' ')));
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn local_data_changes_the_next_steps_but_not_the_main_config() {
    let flags = format!("{SERVER} {SITE}");
    let flags = Vec::from_iter(flags.split(' '));
    let scripted = tempfile::tempdir().unwrap();
    assert!(init(scripted.path(), "", &[&flags[..], &["--yes"]].concat()).status.success());
    let config = fs::read_to_string(scripted.path().join("p.toml")).unwrap();
    assert!(!config.contains("mode") && !config.contains("profile"), "{config}");

    for (answer, has_data) in [("yes", true), ("", true), ("no", false)] {
        let dir = tempfile::tempdir().unwrap();
        let ended = talk(dir.path(), &flags, &[(DATA, answer), ACCEPT]);
        assert_eq!(ended.shown.contains("would lose writes"), has_data, "{}", ended.shown);
        assert_eq!(fs::read_to_string(dir.path().join("p.toml")).unwrap(), config);

        let (before_the_join, after) = ended.result.split_once("each other server").unwrap();
        assert_eq!(before_the_join.contains("picored help standby"), has_data, "{}", ended.result);
        assert_eq!(before_the_join.contains("a copy of its certificate"), !has_data, "{}", ended.result);
        assert_eq!(after.contains("a database that all servers share"), has_data, "{after}");
        assert_eq!(after.contains("DNS challenge"), !has_data, "{after}");
        assert!(after.contains("picored help certificates"), "{after}");
    }
}

#[test]
fn neither_a_backend_nor_a_complete_command_is_asked_about_data() {
    for (flags, has_plan) in [("--seed=203.0.113.6", true), ("--seed=none --web=no", false)] {
        let dir = tempfile::tempdir().unwrap();
        let flags = format!("--service=no {SERVER} {SITE} {flags}");
        let mut terminal = Terminal::start(&mut installed(dir.path(), &Vec::from_iter(flags.split(' '))));
        if has_plan {
            terminal.answer(VISITORS, "no");
            terminal.answer("this server's application", "");
            terminal.answer(PLAN, "");
        }

        let ended = terminal.end();
        assert!(ended.code == Some(0) && !ended.shown.contains("uploads or a database"), "{}", ended.shown);
    }
}

#[test]
fn next_steps_name_pages_that_open() {
    let said = said("--try=no --local-data --check=127.0.0.1:8080 --dns=hetzner --record=www.example.org");

    for page in ["standby", "certificates", "heartbeat"] {
        assert!(said.contains(&format!("picored help {page}")), "{page} in {said}");
        assert!(command(&["help", page]).output().unwrap().status.success(), "{page}");
    }
}

#[test]
fn retry_recipe_is_named_only_for_a_site_without_local_data() {
    for (flags, is_named) in [
        ("--check=127.0.0.1:8080 --local-data=no", true),
        ("--check=127.0.0.1:8080 --local-data=yes", false),
        // A script may not say that a later server is a standby.
        ("--check=127.0.0.1:8080 --seed=203.0.113.6", false),
    ] {
        let said = said(&format!("--try=no --dns=hetzner --record=www.example.org {flags}"));
        assert!(said.contains("Next steps"), "{said}");
        assert_eq!(said.contains("picored help backups"), is_named, "{said}");
    }

    let page = command(&["help", "backups"]).output().unwrap();
    assert!(String::from_utf8_lossy(&page.stdout).contains("Retry on another server with nginx"), "{page:?}");
}

#[test]
fn steps_are_numbered_in_a_safe_order() {
    let site = "--try=no --check=https://127.0.0.1/ --dns=hetzner --record=www.example.org";
    for (has_data, last_steps, absent) in [
        ("no", ["init --seed", "picored status", "help certificates", "picored drill"], "standby"),
        ("yes", ["help standby", "init --seed", "picored status", "standby take-over"], "drill"),
    ] {
        let said = said(&format!("{site} --local-data={has_data}"));
        assert!(!said.contains(absent), "{said}");

        let expected = ["/dev/stdin", "open port 7946", "picored run"].into_iter().chain(last_steps);
        for (number, text) in (1..).zip(expected) {
            let before = said.split_once(text).unwrap().0;
            let has_step = |number: u8| before.contains(&format!("\n {number}. "));
            assert!(has_step(number) && !has_step(number + 1), "{text} in step {number} of {said}");
        }
    }
}

#[test]
fn only_a_name_with_another_page_is_pointed_to_a_second_site() {
    let server = Recorder::start(|request| {
        let host = request.lines().find(|line| line.to_lowercase().starts_with("host: ")).unwrap();
        match host["host: ".len()..].split_once('.').unwrap() {
            ("cal", _) => response(200, "", "<title>Calendar</title>"),
            ("old", rest) => response(301, &format!("location: http://www.{rest}/\r\n"), ""),
            _ if request.starts_with("GET /health") => response(200, "", "well"),
            _ => response(200, "", &format!("<title>Shop</title>{host}")),
        }
    });
    let check = format!("--check-site=http://www.example.org:{}/health", server.address().port());

    let said = said(&format!("{check} --zone=example.org --record=www,cal,old,alias,*"));
    assert!(said.contains("cal.example.org shows another page"), "{said}");
    assert_eq!(said.matches("Add a second site").count(), 1, "{said}");
}

#[test]
fn unknown_provider_is_pointed_to_a_script() {
    for (provider, advice) in [("GoDaddy", "--dns --example godaddy"), ("namecheap", "picored handler new --dns NAME")]
    {
        let said = said(&format!("--try=no --dns={provider}"));
        assert!(said.contains(advice), "{said}");
    }
}

#[test]
fn covered_trouble_waits_for_a_pager_and_a_chat_gets_the_comment() {
    for (chat, seconds) in [("pagerduty", 300), ("telegram --chat-id=12345", 0)] {
        let dir = tempfile::tempdir().unwrap();
        let flags = format!("--yes --try=no {SERVER} --chat={chat}");
        let output = init(dir.path(), "", &Vec::from_iter(flags.split(' ')));
        assert!(output.status.success(), "{output:?}");

        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("need a chat too"), chat == "pagerduty");
        assert_eq!(written(dir.path()).handlers[0].notify_after.as_secs(), seconds);
        assert!(fs::read_to_string(dir.path().join("p.d/chat.toml")).unwrap().contains("notify_after = \"5m\"\n"));
    }
}
