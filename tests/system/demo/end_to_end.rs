//! Runs `picored demo` as a user does: the whole program, with its signals and its clean-up.
//!
//! Each demo has its own folder for temporary files. Its processes have the folder in their environment, so the test
//! can find them. Demos run one at a time, because the machine may have few cores, except where a test needs two.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use picored_testkit::environment::like_a_desktop;
use picored_testkit::process::isolate;
use picored_testkit::wait;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use super::playground;

/// The longest wait in these tests. A demo takes about a minute.
const TIMEOUT: Duration = Duration::from_secs(420);
const STEPS: [&str; 14] = [
    "nodes-joined",
    "three-addresses",
    "web-stopped",
    "web-back",
    "node-killed",
    "node-back",
    "bad-release",
    "rolled-back",
    "three-languages",
    "request-denied",
    "loop-stopped",
    "handler-rolled-back",
    "handler-replaced",
    "client",
];

fn serialize_demos() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A running `picored demo`.
pub(super) struct Demo {
    folder: TempDir,
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Demo {
    fn start(arguments: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_picored"));
        isolate(like_a_desktop(&mut command));
        let mut child = command
            .arg("demo")
            .args(arguments)
            .env("TMPDIR", folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(folder.path().with_extension("stderr")).unwrap())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self { folder, child, output }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        assert!(line.ends_with('\n'), "ended too soon, after {line:?}: {}", self.stderr());
        line
    }

    fn step(&mut self) -> Value {
        let line = self.line();
        let step: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert_eq!(step["ok"], true, "{step}\n{}", self.stderr());
        step
    }

    fn steps_until(&mut self, last: &str) -> Vec<Value> {
        let mut steps = vec![self.step()];
        while steps[steps.len() - 1]["step"] != last {
            steps.push(self.step());
        }
        steps
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub(super) fn stderr(&self) -> String {
        fs::read_to_string(self.folder.path().with_extension("stderr")).unwrap()
    }

    /// Waits for the end, and returns the exit status and the remaining output.
    fn end(&mut self) -> (ExitStatus, String) {
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        (self.child.wait().unwrap(), rest)
    }

    /// The ids of the processes that have this demo's folder in their environment.
    fn processes(&self) -> Vec<String> {
        let mark = format!("TMPDIR={}", self.folder.path().display()).into_bytes();
        let ids = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.unwrap().file_name().into_string().ok());
        ids.filter(|id| id.bytes().all(|byte| byte.is_ascii_digit()))
            .filter(|id| {
                let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
                environment.split(|byte| *byte == 0).any(|variable| variable == mark)
            })
            .collect()
    }

    fn files(&self) -> usize {
        fs::read_dir(self.folder.path()).unwrap().count()
    }

    fn assert_nothing_is_left(&self) {
        assert_eq!(self.processes(), Vec::<String>::new());
        assert_eq!(self.files(), 0, "in {}", self.folder.path().display());
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_file(self.folder.path().with_extension("stderr"));
    }
}

pub(super) fn until(what: &str, done: impl FnMut() -> bool) {
    wait::until_done(TIMEOUT, what, done);
}

fn seconds(step: &Value, key: &str) -> f64 {
    step[key].as_f64().unwrap_or_else(|| panic!("no {key} in {step}"))
}

fn assert_handler_was_replaced(step: &Value) {
    assert_eq!(step["pids_before"].as_array().unwrap().len(), 3, "{step}");
    assert_eq!(step["pids_before"], step["pids_after"], "{step}");
    assert!(step["message_before"].as_str().unwrap().starts_with("Heads up, app-up on web"), "{step}");
    assert!(step["message_after"].as_str().unwrap().starts_with("Hello, app-up on web"), "{step}");
}

fn assert_request_was_denied(step: &Value) {
    let url = step["url"].as_str().unwrap();
    assert!(url.starts_with("http://127.0.0.14:"), "{step}");
    assert!(step["denial"].as_str().unwrap().contains(&format!("denied: no grant allows POST {url}")), "{step}");
    assert_eq!(step["connections"], 0, "{step}");
    assert_eq!(step["echo"], "[secret]", "{step}");
    assert!(step["node"].is_string(), "{step}");
}

fn assert_second_act(steps: &[Value]) {
    let [languages, denied, looped, broken, replaced] = steps else { panic!("{steps:?}") };
    let handlers = languages["handlers"].as_array().unwrap();
    assert_eq!(Vec::from_iter(handlers.iter().map(|it| it["language"].as_str().unwrap())), ["Rust", "JavaScript", "C"]);

    assert_request_was_denied(denied);
    assert!(seconds(looped, "failover_seconds") < seconds(looped, "loop_seconds"), "{looped}");

    assert!(broken["crash"].as_str().unwrap().starts_with("alert.js:"), "{broken}");
    assert_handler_was_replaced(replaced);
    for step in [broken, replaced] {
        assert!(step["events_sent"].as_u64().unwrap() >= 4 && step["events_sent"] == step["events_received"], "{step}");
    }
}

fn assert_bad_release_stopped(step: &Value, rollback: &Value) {
    let count = |step: &Value, words: &str| step["results"].to_string().matches(words).count();
    let node = step["node"].as_str().unwrap();
    assert_eq!(count(step, &format!("{node}: deploy: release v2: www is not healthy after 2s")), 1, "{step}");
    assert_eq!(count(step, &format!("waits because the turn of {node} has failed")), 2, "{step}");
    assert_eq!(count(rollback, &format!("{node}: deploy: ran `deploy v1`")), 1, "{rollback}");
    assert_eq!([step, rollback].map(|it| it["addresses"].as_array().unwrap().len()), [2, 3], "{step}\n{rollback}");
}

#[test]
fn two_demos_at_once_complete_and_the_kept_one_is_a_playground() {
    let _lock = serialize_demos();
    let [mut plain, mut kept] = [Demo::start(&["--json"]), Demo::start(&["--json", "--keep"])];
    let mut kept_steps = kept.steps_until("node-back");
    let processes = kept.processes();
    kept_steps.extend(kept.steps_until("client"));
    for pid in kept_steps[12]["pids_after"].as_array().unwrap().iter().map(Value::to_string) {
        assert!(processes.contains(&pid) && kept.processes().contains(&pid), "node {pid} was restarted");
    }

    for steps in [plain.steps_until("client"), kept_steps] {
        assert_eq!(steps.iter().map(|step| step["step"].as_str().unwrap()).collect::<Vec<_>>(), STEPS);
        let counts =
            [("three-addresses", 3), ("web-stopped", 2), ("web-back", 3), ("node-killed", 2), ("node-back", 3)];
        for (name, count) in counts {
            let step = steps.iter().find(|step| step["step"] == name).unwrap();
            assert_eq!(step["addresses"].as_array().unwrap().len(), count, "{step}");
            if name != "three-addresses" {
                let parts = ["detect_seconds", "deliver_seconds", "record_seconds"].map(|key| seconds(step, key));
                assert!((parts.iter().sum::<f64>() - seconds(step, "seconds")).abs() < 0.001, "{step}");
                assert!(seconds(step, "handler_seconds") > 0.0, "{step}");
            }
        }
        let killed = &steps[4];
        assert_ne!(killed["handler_node"], killed["node"], "a dead node cannot run a handler: {killed}");
        assert_eq!(killed["node"], steps[5]["node"], "the killed node came back");
        assert_eq!(steps[2]["node"], steps[3]["node"], "the stopped web server was started");
        assert_ne!(killed["node"], steps[2]["node"], "two sites were lost");
        assert_bad_release_stopped(&steps[6], &steps[7]);
        assert_second_act(&steps[8..13]);
        let client = &steps[13];
        let [requests, failures, fixed] =
            ["requests", "failures", "fixed_record_failures"].map(|key| client[key].as_u64().unwrap());
        assert!(requests > fixed && fixed > failures, "{client}");
        let [site, servers] =
            [&client["uptime"]["site"]["uptime"], &client["uptime"]["average"]].map(|it| it.as_f64().unwrap());
        assert!(servers < site && site < 1.0, "{client}");
        assert_eq!(seconds(client, "longest_outage_seconds") > 0.0, failures > 0, "{client}");
    }

    let (status, rest) = plain.end();
    assert!(status.success(), "{status}");
    assert_eq!((rest.as_str(), plain.stderr().as_str()), ("", ""), "nothing but the steps");
    plain.assert_nothing_is_left();

    playground::try_everything(&kept);
    until("all processes run", || kept.processes().len() >= 7);
    kept.signal(Signal::INT);
    let (status, rest) = kept.end();
    assert_eq!((status.code(), rest.as_str()), (Some(0), ""), "{}", kept.stderr());
    kept.assert_nothing_is_left();
}

#[test]
fn the_survivor_of_two_servers_removes_the_dead_one() {
    let _lock = serialize_demos();
    let mut demo = Demo::start(&["--json", "--servers", "2"]);
    let steps = demo.steps_until("client");
    assert!(demo.end().0.success(), "{}", demo.stderr());
    let sizes = steps.iter().map(|step| (step["step"].as_str().unwrap(), step["addresses"].as_array().map(Vec::len)));
    let failovers = [("two-addresses", 2), ("web-stopped", 1), ("web-back", 2), ("node-killed", 1), ("node-back", 2)];
    assert_eq!(Vec::from_iter(sizes.filter_map(|(name, size)| Some((name, size?)))), failovers);
    let (killed, client) = (&steps[4], &steps[6]);
    assert_ne!(killed["handler_node"], killed["node"], "{killed}");
    assert!(client["failures"].as_u64().unwrap() < client["fixed_record_failures"].as_u64().unwrap(), "{client}");
    demo.assert_nothing_is_left();

    for count in ["1", "4"] {
        let mut refused = Demo::start(&["--servers", count]);
        assert!(!refused.end().0.success() && refused.stderr().contains("2..=3"), "{}", refused.stderr());
    }
}

#[test]
fn the_output_for_people_fits_two_screens_and_has_details_on_request() {
    let _lock = serialize_demos();
    let [short, verbose] = [Demo::start(&[]), Demo::start(&["--verbose"])].map(|mut demo| {
        let (status, text) = demo.end();
        assert!(status.success(), "{text}\n{}", demo.stderr());
        assert_eq!(text.matches(" ok ").count(), STEPS.len(), "{text}");
        assert!(!text.contains(['\x1b', '\r']), "{text}");
        demo.assert_nothing_is_left();
        text
    });
    let lines = Vec::from_iter(short.lines());
    let [earlier @ .., managed, fixed, "", _, command] = &lines[..] else { panic!("{short}") };
    assert!(lines.len() < 48 && earlier.iter().all(|line| line.len() <= 80 && !line.contains('%')), "{short}");
    assert!(managed.starts_with("  with picored ") && fixed.starts_with("  with a fixed record "), "{short}");
    let help = Command::new("sh").arg("-c").arg(format!("{command} --help")).output().unwrap();
    assert!(command.ends_with(" demo --keep") && help.status.success(), "{command}: {help:?}");

    for evidence in ["JavaScript  posted", "\"[secret]\"", "saw 0 connections", "CPU limit", "TypeError", " received"] {
        assert!(short.contains(evidence), "{evidence}: {short}");
    }

    assert_eq!(verbose.matches("noticed after ").count(), 4, "{verbose}");
    for detail in ["process ids after", "no grant allows", "server average"] {
        assert!(verbose.contains(detail) && !short.contains(detail), "{detail}: {verbose}");
    }
}

#[test]
fn a_signal_ends_all_processes() {
    let _lock = serialize_demos();
    for (signal, code, after) in
        [(Signal::INT, 130, "three-addresses"), (Signal::TERM, 143, "nodes-joined"), (Signal::HUP, 129, "nodes-joined")]
    {
        let mut demo = Demo::start(&["--json"]);
        demo.steps_until(after);
        assert_eq!(demo.files(), 1);
        // A process that is just starting has no environment yet.
        until("the demo, three nodes, three web servers", || demo.processes().len() >= 7);
        demo.signal(signal);
        let (status, _) = demo.end();
        assert_eq!(status.code(), Some(code), "{signal:?}: {}", demo.stderr());
        demo.assert_nothing_is_left();
    }
}

#[test]
fn no_process_outlives_a_demo_that_is_killed() {
    let _lock = serialize_demos();
    let mut demo = Demo::start(&["--json"]);
    demo.steps_until("three-addresses");
    demo.signal(Signal::KILL);
    let (status, _) = demo.end();
    assert!(!status.success());
    until("no process outlives a demo that was killed", || demo.processes().is_empty());
}

#[test]
fn a_closed_output_ends_all_processes() {
    let _lock = serialize_demos();
    let mut demo = Demo::start(&["--json"]);
    demo.step();
    // The output is closed as by `| head -n 1`.
    let (reader, _writer) = std::io::pipe().unwrap();
    let closed =
        std::mem::replace(&mut demo.output, BufReader::new(ChildStdout::from(std::os::fd::OwnedFd::from(reader))));
    drop(closed);
    let status = demo.child.wait().unwrap();
    assert_eq!(status.code(), Some(1), "{}", demo.stderr());
    demo.assert_nothing_is_left();
}

#[test]
fn the_demo_servers_run_only_on_loopback() {
    let mut web = Demo::start(&["web", "--listen", "127.0.0.1:0", "--name", "web7"]);
    let line = web.line();
    let address: SocketAddr = line.trim().strip_prefix("web7 on http://").unwrap().parse().unwrap();
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    std::io::Write::write_all(&mut stream, b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 OK") && answer.ends_with("OK web7\n"), "{answer}");
    web.signal(Signal::TERM);
    assert!(web.end().0.success());

    let dns_arguments =
        ["dns", "--listen", "127.0.0.1:0", "--api", "127.0.0.1:0", "--api-key", "k", "--zone", "a.example."];
    let mut dns = Demo::start(&dns_arguments);
    let line = dns.line();
    assert!(line.starts_with("DNS for a.example. on 127.0.0.1:"), "{line}");
    let api: SocketAddr = line.trim().rsplit_once("http://").unwrap().1.parse().unwrap();
    let set = r#""name":"w.a.example.","type":"A","ttl":5,"changetype":"REPLACE","records":[{"content":"10.0.0.1"}]"#;
    let body = format!(r#"{{"rrsets":[{{{set}}}]}}"#);
    let mut stream = std::net::TcpStream::connect(api).unwrap();
    let request = format!(
        "PATCH /api/v1/servers/localhost/zones/a.example. HTTP/1.1\r\nhost: x\r\nx-api-key: k\r\n\
         content-length: {}\r\n\r\n{body}",
        body.len()
    );
    std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    let change: Vec<String> = (0..3).map(|_| dns.line()).collect();
    assert_eq!(change, ["serial 2\n", "  ns.a.example. 60 A 127.0.0.1\n", "  w.a.example. 5 A 10.0.0.1\n"]);
    dns.signal(Signal::INT);
    assert!(dns.end().0.success());

    for (arguments, word) in [
        (&["web", "--listen", "0.0.0.0:0", "--name", "x"][..], "loopback"),
        (&["dns", "--listen", "127.0.0.1:0", "--api", "192.0.2.1:80", "--api-key", "k"], "loopback"),
        (&["dns", "--listen", "127.0.0.1:0", "--api", "127.0.0.1:0", "--api-key", "k", "--zone", "example.org"], "dot"),
    ] {
        let mut refused = Demo::start(arguments);
        let (status, output) = refused.end();
        assert!(!status.success() && output.is_empty(), "{arguments:?}");
        assert!(refused.stderr().contains(word), "{arguments:?}: {}", refused.stderr());
    }
}
