//! What follows the manual of the last release keeps working: `released.txt` lists what configs, scripts and dashboards rely
//! on, and today's program takes and answers all of it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use picored::admin::{
    Beaten, Deliveries, Forgotten, HandlerChange, HandlerRun, Held, Leaving, Maintained, NodeStatus, Redelivered,
    Reloaded,
};
use picored::handler::case::Cases;
use picored::telemetry::events::Happening;
use picored_core::types::uptime::Report;
use picored_testkit::fake_daemon;
use picored_testkit::process::Process;
use picored_testkit::wait;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::surface;

const RELEASED: &str = include_str!("released.txt");

/// What stands under a heading.
fn section(name: &str) -> &'static str {
    let found = RELEASED.split("\n## ").find_map(|section| section.strip_prefix(name)?.strip_prefix('\n'));
    found.unwrap_or_else(|| panic!("released.txt has no section `{name}`"))
}

fn lines(name: &str) -> impl Iterator<Item = &'static str> {
    section(name).lines().filter(|line| !line.is_empty())
}

fn json(name: &str) -> Value {
    serde_json::from_str(section(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn picored(args: &[String], folder: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_picored"));
    command.args(args).current_dir(folder).stdin(Stdio::null()).output().unwrap()
}

/// The keys of `released` that `today` does not have, or has with a value of another type.
fn missing(released: &Value, today: &Value, path: &str) -> Vec<String> {
    match (released, today) {
        (Value::Object(released), Value::Object(today)) => {
            let of = |(key, value): (&String, _)| {
                missing(value, today.get(key).unwrap_or(&Value::Null), &format!("{path}.{key}"))
            };
            released.iter().flat_map(of).collect()
        }
        (Value::Array(released), Value::Array(today)) if !released.is_empty() => {
            missing(&released[0], today.first().unwrap_or(&Value::Null), &format!("{path}[]"))
        }
        _ if std::mem::discriminant(released) == std::mem::discriminant(today) => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

#[test]
fn configs_are_taken() {
    for line in lines("config") {
        let (section, keys) = line.split_once(": ").unwrap();
        surface::config_with(section, keys).unwrap_or_else(|error| panic!("{line}\n{error}"));
    }
    Cases::parse_with_files(section("case file"), &mut |_| Ok(b"{}".to_vec())).unwrap();
}

#[test]
fn commands_are_taken() {
    for line in lines("commands") {
        assert_eq!(surface::parse(line), Ok(()), "{line}");
    }
}

#[test]
fn exit_codes_stay() {
    let folder = tempfile::tempdir().unwrap();
    let config =
        "[node]\nname = \"web1\"\nbind = \"127.0.0.1:7946\"\nstate_dir = \"state\"\n[cluster]\nname = \"example\"\n";
    fs::write(folder.path().join("good.toml"), config).unwrap();
    for line in lines("exit codes") {
        let (code, command) = line.split_once(' ').unwrap();
        let output = picored(&surface::words(command)[1..], folder.path());
        assert_eq!(output.status.code(), code.parse().ok(), "{line}: {output:?}");
    }
}

#[test]
fn events_and_metrics_keep_their_names() {
    let gone = |name: &str, today: &BTreeSet<String>| {
        section(name).split_whitespace().filter(|word| !today.contains(*word)).collect::<Vec<_>>()
    };
    assert_eq!(gone("events", &surface::events()), [""; 0]);
    assert_eq!(gone("metrics", &surface::metrics()), [""; 0]);
}

/// Takes the part of an answer that is compared.
type Pick = fn(&Value) -> Value;

#[test]
fn json_keeps_its_keys() {
    /// What becomes of an answer that has only the released keys.
    fn today<T: Serialize + DeserializeOwned>(released: &Value) -> Value {
        let answer: T = serde_json::from_value(released.clone()).unwrap_or_else(|error| panic!("{error}: {released}"));
        serde_json::to_value(answer).unwrap()
    }
    let answers: [(&str, Pick); 13] = [
        ("GET /v1/status", today::<NodeStatus>),
        ("GET /v1/deliveries", today::<Deliveries>),
        ("GET /v1/uptime", today::<Report>),
        ("GET /v1/events", today::<Happening>),
        ("POST /v1/reload", today::<Reloaded>),
        ("POST /v1/leave", today::<Leaving>),
        ("POST /v1/maintenance", today::<Vec<Maintained>>),
        ("POST /v1/hold/NAME", today::<Vec<Held>>),
        ("POST /v1/members/NAME/forget", today::<Forgotten>),
        ("POST /v1/apps/NAME/beat", today::<Beaten>),
        ("POST /v1/deliveries/HANDLER/NUMBER/redeliver", today::<Redelivered>),
        ("POST /v1/handlers/NAME/run", today::<HandlerRun>),
        ("POST /v1/handlers/NAME/upgrade", today::<HandlerChange>),
    ];
    for (route, today) in answers {
        let released = json(route);
        assert_eq!(missing(&released, &today(&released), ""), [""; 0], "{route}");
    }
}

#[test]
fn json_keys_are_documented() {
    fn keys(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(fields) => fields.iter().for_each(|(key, value)| {
                found.insert(key.clone());
                keys(value, found);
            }),
            Value::Array(items) => items.iter().for_each(|item| keys(item, found)),
            _ => {}
        }
    }
    let mut released = BTreeSet::new();
    let answers = RELEASED.split("\n## ").filter_map(|section| serde_json::from_str(section.split_once('\n')?.1).ok());
    answers.for_each(|answer: Value| keys(&answer, &mut released));
    let page = include_str!("../../../docs/api.md");
    let documented: BTreeSet<&str> = page.split(|it: char| !it.is_alphanumeric() && it != '_').collect();
    let missing: Vec<_> = released.iter().filter(|key| !documented.contains(key.as_str())).collect();
    assert!(released.len() > 80 && missing.is_empty(), "docs/api.md does not have these keys: {missing:?}");
}

#[test]
fn verbs_print_the_released_json() {
    let (status, deliveries) = (json("GET /v1/status"), json("GET /v1/deliveries"));
    let node: NodeStatus = serde_json::from_value(status.clone()).unwrap();
    let mut answer = node.status;
    answer.deliveries = serde_json::from_value(deliveries["pending"].clone()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let node = fake_daemon::Node::answering(folder.path().join("picored.sock"), answer);
    for (verb, released) in [
        ("status", &status),
        ("members", &status["members"]),
        ("handler list", &status["handlers"]),
        ("deliveries", &deliveries["pending"]),
        ("why www", &json("picored why www --json")),
    ] {
        let output = picored(&surface::words(&format!("{verb} --json --socket {}", node.socket)), folder.path());
        assert!(output.status.success(), "{verb}: {output:?}");
        let today = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(missing(released, &today, ""), [""; 0], "picored {verb} --json: {today:#}");
    }
}

/// The status and the body of an answer.
fn ask(socket: &Path, method: &str, target: &str) -> (u16, String) {
    let mut stream = UnixStream::connect(socket).unwrap();
    write!(stream, "{method} {target} HTTP/1.1\r\nhost: picored\r\nconnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[test]
fn requests_are_understood() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("picored.sock");
    let config = "[node]\nname = \"web1\"\nbind = \"127.0.0.1:0\"\nstate_dir = \"state\"\nadmin_socket = \"picored.sock\"\n\
                  [cluster]\nname = \"example\"\n[[app]]\nname = \"www\"\npublish = [\"192.0.2.1\"]\ncheck = { ttl = \"1h\" }\n\
                  [[app]]\nname = \"queue\"\npublish = [\"192.0.2.1\"]\ncheck = { ttl = \"1h\" }\n";
    fs::write(folder.path().join("picored.toml"), config).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_picored"));
    command.args(["run", "--config", "picored.toml"]).current_dir(folder.path()).stdout(Stdio::null());
    let _daemon = Process::new(command.spawn().unwrap());
    wait::until_done(wait::CEILING, "the admin socket answers", || UnixStream::connect(&socket).is_ok());
    let unknown = ask(&socket, "GET", "/v1/nonsense");
    assert_eq!(unknown.0, 404);
    for line in lines("requests") {
        let (method, target) = line.split_once(' ').unwrap();
        let answer = ask(&socket, method, target);
        // This node has no handler and no other member, so some are refused, but not for how they are asked.
        assert!(![400, 405].contains(&answer.0) && answer != unknown, "{line}: {answer:?}");
        let is_about_others =
            ["/v1/handlers/", "/v1/deliveries/", "/v1/members/"].iter().any(|it| target.starts_with(it));
        assert_eq!(answer.0 == 200, !is_about_others, "{line}: {answer:?}");
    }
}
