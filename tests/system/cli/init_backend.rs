//! Whether a server that `picored init` adds to a site gets its visitors, and what it learns from the others.

use std::path::Path;

use super::init::{ACCEPT, PLAN, VISITORS, init, talk, unwrapped, written};

const JOINING: &str = "--try=no --name=web3 --seed=203.0.113.1 --expect=3 --chat=none";
const CHECK: &str = "http://127.0.0.1:8080/health";
const APP: &str = "this server's application";

fn app(dir: &Path) -> String {
    written(dir).apps[0].name.to_string()
}

#[test]
fn terminal_asks_whether_a_server_without_a_name_gets_visitors() {
    let flags = format!("{JOINING} --publish=203.0.113.3");
    let start = [("The name that visitors use", "none"), ("a URL, or HOST:PORT", CHECK)];
    for (answers, expected, change) in [
        (&[(VISITORS, ""), (VISITORS, "no"), (APP, "")][..], "api", "none: this server is a backend"),
        (&[(VISITORS, "yes")], "www", "they add this one"),
        (&[(VISITORS, "yes"), (PLAN, "3"), (VISITORS, "no"), (APP, "")], "api", "none: this server is a backend"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let ended = talk(dir.path(), &Vec::from_iter(flags.split(' ')), &[&start, answers, &[ACCEPT]].concat());
        assert_eq!((ended.code, app(dir.path()).as_str()), (Some(0), expected), "{}", ended.shown);

        let accepted = unwrapped(ended.shown.rsplit("The plan").next().unwrap());
        assert!(accepted.contains(change), "{accepted}");
    }
}

#[test]
fn script_that_names_the_addresses_gets_visitors() {
    for (more, answers) in [("--yes --publish=203.0.113.3", ""), ("--web=no", "203.0.113.3\n")] {
        let dir = tempfile::tempdir().unwrap();
        let flags = format!("{JOINING} --check={CHECK} {more}");
        let output = init(dir.path(), answers, &Vec::from_iter(flags.split(' ')));
        assert!(output.status.success(), "{output:?}");
        assert_eq!(app(dir.path()), "www", "{more}");
    }
}

#[test]
fn database_does_not_get_the_application_of_the_web_backends() {
    for (check, answers, expected) in [
        ("127.0.0.1:5432", &[(APP, "")][..], "port-5432"),
        ("127.0.0.1:5432", &[(APP, "www"), (APP, "a b"), (APP, "db")], "db"),
        ("127.0.0.1:8080", &[(APP, "")], "api"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let flags = format!("{JOINING} --publish=203.0.113.3 --dns=none --check={check}");
        let answers = [&[(VISITORS, "no")], answers, &[ACCEPT]].concat();
        let ended = talk(dir.path(), &Vec::from_iter(flags.split(' ')), &answers);
        assert_eq!((ended.code, app(dir.path()).as_str()), (Some(0), expected), "{}", ended.shown);
    }
}

#[test]
fn flag_names_the_application_only_of_a_backend() {
    let dir = tempfile::tempdir().unwrap();
    let run = |flags: &str| {
        let flags = format!("--yes --try=no --publish=203.0.113.3 --check=127.0.0.1:5432 --app=db {flags}");
        init(dir.path(), "", &Vec::from_iter(flags.split(' ')))
    };
    for flags in ["--seed=none", "--seed=203.0.113.1 --record=www.example.org"] {
        assert_eq!(run(flags).status.code(), Some(2), "{flags}");
    }

    assert!(run("--seed=203.0.113.1").status.success());
    assert_eq!(app(dir.path()), "db");
}

#[test]
fn size_of_an_existing_cluster_is_not_guessed() {
    let flags =
        ["--try=no", "--seed=203.0.113.1", "--publish=203.0.113.3", "--chat=none", "--dns=none", "--check=none"];
    for (answer, line) in [("", "\n# expect = 3\n"), ("6", "\nexpect = 6\n")] {
        let dir = tempfile::tempdir().unwrap();
        let ended = talk(dir.path(), &flags, &[("will have [none]", answer), ACCEPT]);
        assert!(std::fs::read_to_string(dir.path().join("p.toml")).unwrap().contains(line), "{}", ended.shown);
    }
}
