//! The plan of `picored init`: how it takes over the names of an existing site, and how its lines are changed.

use std::fs;
use std::path::Path;

use picored_testkit::http::{Recorder, response};
use serde_json::json;

use super::init::{ACCEPT, DATA, PLAN, at_terminal, init, installed, talk, written};
use super::names;
use super::terminal::Terminal;

const TOKEN: &str = "a-token-for-this-test";
const ZONE_ID: &str = "023e105f4ecef8ad9ca31a8372d0c353";
/// The name, type and content of each record.
const RECORDS: [(&str, &str, &str); 6] = [
    ("example.org", "A", "203.0.113.5"),
    ("www.example.org", "CNAME", "example.org"),
    ("cdn.example.org", "CNAME", "example.net"),
    ("shop.example.org", "A", "203.0.113.5"),
    ("www.shop.example.org", "A", "203.0.113.5"),
    ("*.example.org", "AAAA", "2001:db8::5"),
];

/// Cloudflare's API with the zone example.org.
fn cloudflare() -> Recorder {
    Recorder::start(|request| {
        let path = request.split(' ').nth(1).unwrap().replace("%2A", "*");
        if !request.contains(&format!("Bearer {TOKEN}\r")) {
            return response(403, "", "");
        }

        let mut result = Vec::new();
        if path == "/zones?name=example.org" {
            result.push(json!({"id": ZONE_ID, "name": "example.org"}));
        }
        for (name, kind, content) in RECORDS {
            if path.starts_with(&format!("/zones/{ZONE_ID}/dns_records?name.exact={name}&")) {
                result.push(
                    json!({"id": "1", "name": name, "type": kind, "content": content, "ttl": 1, "proxied": true}),
                );
            }
        }
        let body = json!({"success": true, "result_info": {"total_count": result.len()}, "result": result});
        response(200, "", &body.to_string())
    })
}

/// What the test's machine cannot provide: a public address, the real API, and a site on port 80.
fn flags(api: &Recorder) -> String {
    format!("--publish=203.0.113.5 --dns-api={} --check={}", api.origin(), api.address())
}

fn dialogue(name: &str) -> Vec<(&str, &str)> {
    vec![
        ("How many", ""),
        ("DNS provider", "cloudflare"),
        ("visitors use", name),
        ("Paste it", TOKEN),
        ("should alerts go", ""),
        (DATA, "no"),
    ]
}

fn record(dir: &Path) -> String {
    written(dir).handlers[0].config["record"].clone()
}

#[test]
fn seven_answers_take_over_a_site_whose_name_is_a_cname() {
    let (dir, api) = (tempfile::tempdir().unwrap(), cloudflare());
    let answers = [dialogue("www.example.org"), vec![ACCEPT]].concat();
    let ended = talk(dir.path(), &Vec::from_iter(flags(&api).split(' ')), &answers);

    for text in ["www.example.org is left out", "mail and ssh to example.org", "example.org keeps 203.0.113.5"] {
        assert!(ended.shown.contains(text), "{text} in {}", ended.shown);
    }
    assert!(ended.shown.contains("stays behind the proxy") && !ended.shown.contains("TTL"), "{}", ended.shown);
    assert_eq!(record(dir.path()), "example.org");
    assert_eq!(written(dir.path()).handlers[0].config["zone_id"], ZONE_ID);
    assert!(ended.result.contains("picored drill --config p.toml\n"), "{}", ended.result);
    assert!(ended.result.contains("picored help weekly-drill\n\nGood to know"), "{}", ended.result);
    assert!(api.seen().iter().all(|request| request.starts_with("GET ")));
}

#[test]
fn questions_and_remarks_are_wrapped_between_words() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = installed(dir.path(), &["--service=no", "--try=no", "--expect=3", "--publish=203.0.113.5"]);
    let mut terminal = Terminal::with_width(&mut command, 70);
    terminal.answer("none: ", "x");

    let shown = terminal.interrupt("none: ").shown;
    assert!(shown.contains("the plan before\n  anything is written."), "{shown}");
    assert!(shown.contains("(several with\nspaces between), or none: x\n"), "{shown}");
}

#[test]
fn proposed_bare_domain_can_be_declined() {
    let (dir, api) = (tempfile::tempdir().unwrap(), cloudflare());
    let change = vec![(PLAN, "1"), ("[www.shop.example.org shop.example.org]", "www.shop.example.org"), ACCEPT];
    let answers = [dialogue("www.shop.example.org"), change].concat();
    talk(dir.path(), &Vec::from_iter(flags(&api).split(' ')), &answers);

    assert_eq!(record(dir.path()), "www.shop.example.org");
    assert_eq!(written(dir.path()).handlers[0].config["zone"], "example.org");
}

#[test]
fn script_gains_no_name_and_is_not_told_to_delete_one() {
    let api = cloudflare();
    for (given, expected, remark) in [
        ("example.org,www", Some("example.org"), "www.example.org is left out"),
        ("www.shop.example.org", Some("www.shop.example.org"), "existing record"),
        ("new.example.org", Some("new.example.org"), "loses 2001:db8::5 of *.example.org"),
        ("www.example.org", None, "--record example.org"),
        ("cdn.example.org", None, "publish example.net in its own zone"),
        ("www.example.net", None, "the token sees no zone example.net"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("token"), TOKEN).unwrap();
        let flags = format!("--yes --try --dns=cloudflare --token-file=token --record={given} {}", flags(&api));
        let output = init(dir.path(), "", &Vec::from_iter(flags.split(' ')));

        let said = format!("{output:?}");
        assert!(said.contains(remark) && !said.contains("delete"), "{said}");
        assert_eq!(output.status.success().then(|| record(dir.path())).as_deref(), expected, "{said}");
    }
}

#[test]
fn ctrl_c_after_the_trial_of_the_token_writes_nothing() {
    let (dir, api) = (tempfile::tempdir().unwrap(), cloudflare());
    let terminal = at_terminal(dir.path(), &Vec::from_iter(flags(&api).split(' ')), &dialogue("example.org"));
    let ended = terminal.interrupt(PLAN);

    assert!(ended.code == Some(1) && ended.shown.contains("nothing was written"), "{}", ended.shown);
    assert!(names(dir.path()).is_empty());
}

#[test]
fn changed_line_overrides_its_flag_and_renews_what_depends_on_it() {
    let dir = tempfile::tempdir().unwrap();
    let flags = "--try=no --publish=203.0.113.5 --record=www.example.org --expect=2 --dns=hetzner --chat=none";
    let answers = [
        ("Paste it", TOKEN),
        (PLAN, "14"),
        (PLAN, "1"),
        ("[www.example.org]", "shop"),
        (PLAN, "2"),
        ("[hetzner]", "desec"),
        ("DNS zone [example.org]", ""),
        ("write that file later", ""),
        (PLAN, "5"),
        ("[203.0.113.5]", "203.0.113.6"),
        ACCEPT,
    ];
    talk(dir.path(), &Vec::from_iter(flags.split(' ')), &answers);

    let config = fs::read_to_string(dir.path().join("p.toml")).unwrap();
    for text in
        ["record = \"shop.example.org", "Host = \"shop.example.org", "witness = \"desec.io:443", "[\"203.0.113.6"]
    {
        assert!(config.contains(text), "{text} in {config}");
    }
    assert_eq!(names(&dir.path().join("etc")), ["key"], "one provider's token is not kept for another");
}

#[test]
fn server_with_a_copied_key_is_asked_whom_to_join() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("etc")).unwrap();
    picored::storage::state_dir::create_key_file(&dir.path().join("etc/key"), &[7; 32]).unwrap();

    let flags = ["--try=no", "--publish=203.0.113.6", "--check=none", "--expect=3", "--chat=none"];
    talk(dir.path(), &flags, &[("existing picored server", "203.0.113.5"), ACCEPT]);
    assert_eq!(written(dir.path()).cluster.seeds.len(), 1);
}
