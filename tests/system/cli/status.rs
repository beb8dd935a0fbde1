//! The verbs that ask a daemon how it is: `members`, `status`, `events`. What they print for people and for programs,
//! and what they say where no daemon is.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use picored_core::types::status::Status;
use picored_testkit::fake_daemon::{Node, status};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketType, bind, socket};

use super::check::Site;
use super::{command, complaint, said};

#[test]
fn members_is_a_table_for_people() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    assert_eq!(
        said(&["members", "--socket", &node.socket]),
        "\
NAME  ADDRESS             STATE  APPS
web1  [2001:db8::7]:7946  alive  www up (203.0.113.5 2001:db8::5)
web2  [2001:db8::8]:7946  down
"
    );
    assert!(said(&["members", "--verbose", "--socket", &node.socket]).ends_with(
        "\
web2  [2001:db8::8]:7946  down   8

web2 down: no answer since 2026-01-31 12:00:00 UTC to web1, web3; this server gave up waiting after 4.1 s
"
    ));
}

#[test]
fn members_is_json_for_programs() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let value: serde_json::Value =
        serde_json::from_str(&said(&["members", "--socket", &node.socket, "--json"])).unwrap();
    assert_eq!(
        value,
        serde_json::json!([
            {
                "name": "web1", "address": "[2001:db8::7]:7946", "state": "alive", "generation": 7, "stopping": false,
                "apps": [{
                    "name": "www",
                    "state": "up",
                    "publish": ["203.0.113.5", "2001:db8::5"],
                    "wanted": false,
                    "standby": false,
                    "unreached_by": [],
                    "observed_down": false,
                }],
            },
            {
                "name": "web2", "address": "[2001:db8::8]:7946", "state": "down", "generation": 8, "apps": [],
                "stopping": false,
                "evidence": {
                    "suspected_since": "2026-01-31T12:00:00.000Z",
                    "accusers": [
                        { "name": "web1", "since": "2026-01-31T12:00:00.000Z", "probe": "direct", "asked": 0 },
                        { "name": "web3", "since": "2026-01-31T12:00:00.000Z", "probe": "indirect", "asked": 2 },
                    ],
                    "down_since": "2026-01-31T12:00:04.120Z", "suspected_ms": 4120, "verdict": "own",
                },
            },
        ])
    );
}

#[test]
fn members_finds_the_socket_through_the_config() {
    let site = Site::new();
    let _node = Node::start(site.at("picored.sock"));
    let config = site.config(&site.good());
    assert!(said(&["members", "--config", &config]).contains("web2"));
}

#[test]
fn status_shows_the_verdict_then_the_site_and_then_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let short = said(&["status", "--socket", &node.socket]);
    assert!(["process", "memory", "datagrams", "0123456789ab "].iter().all(|it| !short.contains(it)), "{short}");
    let text = said(&["status", "--verbose", "--socket", &node.socket]);
    assert!(text.starts_with("WARNING: since 2026-01-31 12:00 UTC ("), "{text}");
    let site = " ago): the seed 192.0.2.1:7946 does not answer over UDP
         Check it.

www: 1 of 1 server up
  web1  up  203.0.113.5 2001:db8::5
  the DNS record of www also has 198.51.100.9 2001:db8::9, which belong to no server of this cluster. picored never \
         removes them: if visitors must not be sent there, delete them at the DNS provider. If picored runs there, join the two \
         clusters: use one name and key, add that server to cluster.seeds, and restart

Needs attention:
";
    assert!(text.contains(site), "{text}");
    let line = |name: &str| text.lines().find_map(|line| line.trim_start().strip_prefix(name)).map(str::trim_start);
    assert_eq!(line("server "), Some("web1 of cluster example, joined"));
    let process = format!("{}, picored {}", std::process::id(), env!("CARGO_PKG_VERSION"));
    assert_eq!(line("process"), Some(process.as_str()));
    assert_eq!((line("servers"), line("majority")), (Some("1 alive, 1 down"), Some("yes, counted from 3 servers")));
    assert_eq!(line("datagrams"), Some("10 accepted, 12 sent"));
    assert!(line("memory").unwrap().contains(" MiB resident, "), "{text}");
    for part in [
        "- web2 does not run dns: its config differs from that of most servers\n",
        "- a new component of dns waits for approval: it asks for more than the one that runs\n",
        "- an operator on web1 holds www: it stays published if it fails\n",
        "  handler    dns, ready: builtin:dns-powerdns 0123456789ab (unpinned); rolled-back at 2026-01-31 11:00 UTC (",
        "for www (app-down): done in 12.3 ms, try 2: published 1 address\\nforged  line\n",
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
}

#[test]
fn status_json_has_everything() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let text = said(&["status", "--socket", &node.socket, "--json"]);
    let value: serde_json::Value = serde_json::from_str(&text).unwrap();
    let mut keys: Vec<_> = value.as_object().unwrap().keys().map(String::as_str).collect();
    keys.sort_unstable();
    let expected = [
        "absent_handlers",
        "anonymous_bytes",
        "certificates",
        "cluster",
        "compiling",
        "datagrams",
        "dns",
        "drills",
        "failed_updates",
        "faults",
        "foreign",
        "handlers",
        "holds",
        "known_size",
        "leader",
        "listed",
        "members",
        "missing_votes",
        "name_claim",
        "node",
        "operator_holds",
        "pid",
        "problems",
        "protection",
        "quorum",
        "receipts",
        "rejected_orders",
        "renewed",
        "resident_bytes",
        "rollouts",
        "state",
        "turns",
        "unseen",
        "update_warnings",
        "version",
        "witness",
    ];
    assert_eq!(keys, expected);
    assert_eq!(serde_json::from_value::<Status>(value.clone()).unwrap(), status());
    assert_eq!(value["pid"], std::process::id());
    assert!(value["resident_bytes"].as_u64() >= value["anonymous_bytes"].as_u64());
    assert!(value["anonymous_bytes"].as_u64().unwrap() > 0);
}

#[test]
fn a_reader_that_has_seen_enough_is_no_failure() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let mut child =
        command(&["status", "--socket", &node.socket]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

#[test]
fn a_missing_daemon_is_reported_with_a_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("picored.sock");
    let shown = path.to_str().unwrap();
    for verb in ["members", "status"] {
        let error = complaint(1, &[verb, "--socket", shown]);
        assert!(error.contains(shown) && error.contains("picored run"), "{error}");
    }

    // A listener could live on in a child that another thread is starting.
    let stale = socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
    bind(&stale, &SocketAddrUnix::new(&path).unwrap()).unwrap();
    assert!(complaint(1, &["members", "--socket", shown]).contains("no daemon listens"));

    fs::remove_file(&path).unwrap();
    fs::write(&path, "").unwrap();
    assert!(complaint(1, &["members", "--socket", shown]).contains("is not a socket"));
}

#[test]
fn events_are_lines_for_people_and_for_programs() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let sentences = said(&["events", "--socket", &node.socket]);
    assert!(sentences.starts_with("2026-01-31 12:00:00 UTC  A DNS change for www on web1 waits: its"), "{sentences}");
    assert_eq!(
        said(&["events", "--verbose", "--socket", &node.socket]),
        "\
2026-01-31 12:00:00 UTC  held         www on web1 is delayed (never-empty): its check fails; it stays in DNS: no server is \
         healthy, and a record is never emptied
2026-01-31 12:00:00 UTC  held         api on web1 is delayed (never-empty): its check fails; it stays in DNS: no server is \
         healthy, and a record is never emptied
"
    );
    let lines = said(&["events", "--socket", &node.socket, "--json"]);
    let numbers = lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["number"].clone());
    assert_eq!(numbers.collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn followed_events_start_with_the_past_and_end_with_the_daemon() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let mut follower = command(&["events", "--follow", "--socket", &node.socket])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("www"));
    assert!(lines.next().unwrap().unwrap().contains("api"));
    drop(node);
    let output = follower.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("has ended"), "{output:?}");
}
