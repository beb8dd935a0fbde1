//! Whether a server that `picored init` adds to a site gets its visitors.

use std::path::Path;

use super::init::{ACCEPT, PLAN, VISITORS, init, talk, unwrapped, written};

const JOINING: &str = "--try=no --name=web3 --seed=203.0.113.1 --expect=3 --chat=none";
const CHECK: &str = "http://127.0.0.1:8080/health";

fn app(dir: &Path) -> String {
    written(dir).apps[0].name.to_string()
}

#[test]
fn terminal_asks_whether_a_server_without_a_name_gets_visitors() {
    let flags = format!("{JOINING} --publish=203.0.113.3");
    let start = [("The name that visitors use", "none"), ("a URL, or HOST:PORT", CHECK)];
    for (answers, expected, change) in [
        (&[(VISITORS, ""), (VISITORS, "no")][..], "api", "none: this server is a backend"),
        (&[(VISITORS, "yes")], "www", "they add this one"),
        (&[(VISITORS, "yes"), (PLAN, "3"), (VISITORS, "no")], "api", "none: this server is a backend"),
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
