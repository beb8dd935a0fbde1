//! Runs `examples/three-nodes` as its README says: every `picored` command, in order, in a copy of the folder, and the
//! command that writes the secret.
//!
//! Only the ports are different, so that the test does not disturb other programs on the machine.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use picored_testkit::ports;
use picored_testkit::process::{Process, isolate};
use picored_testkit::wait::CEILING;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/three-nodes");

fn lines(output: ChildStdout) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    receiver
}

fn with_ports(text: &str, ports: &[(&str, u16)]) -> String {
    ports.iter().fold(text.into(), |text, (from, to)| text.replace(&format!(":{from}"), &format!(":{to}")))
}

fn copy(folder: &Path, ports: &[(&str, u16)]) {
    for name in ["web1.toml", "web2.toml", "web3.toml"] {
        let text = fs::read_to_string(format!("{FOLDER}/{name}")).unwrap();
        fs::write(folder.join(name), with_ports(&text, ports)).unwrap();
    }
}

#[test]
fn the_commands_of_the_readme_work() {
    let ports = ["5300", "8081", "8080", "7946"].map(|used| (used, ports::free_port()));
    let folder = tempfile::tempdir().unwrap();
    copy(folder.path(), &ports);
    let readme = fs::read_to_string(format!("{FOLDER}/README.md")).unwrap();
    let secret = readme.lines().find_map(|line| line.strip_prefix("$ ").filter(|line| line.contains("> api.key")));
    let written = Command::new("sh").args(["-c", secret.unwrap()]).current_dir(folder.path()).status().unwrap();
    assert!(written.success());
    let commands =
        readme.lines().filter_map(|line| line.strip_prefix("$ picored ")).map(|line| with_ports(line, &ports));

    let (mut running, mut zone, mut seen) = (Vec::new(), None, BTreeSet::new());
    for command in commands {
        let words: Vec<&str> = command.split_whitespace().collect();
        let log = folder.path().join(format!("{}.log", running.len()));
        let mut process = Command::new(env!("CARGO_BIN_EXE_picored"));
        process.args(&words).current_dir(folder.path()).stdin(Stdio::null());
        isolate(&mut process);
        match words[0] {
            "demo" | "run" => {
                let zone_server = words.get(1) == Some(&"dns");
                let output = if zone_server { Stdio::piped() } else { File::create(&log).unwrap().into() };
                let mut child = process.stdout(output).spawn().unwrap();
                if zone_server {
                    let lines = lines(child.stdout.take().unwrap());
                    assert!(lines.recv_timeout(CEILING).unwrap().starts_with("DNS for example.org. on "));
                    zone = Some(lines);
                }
                running.push(Process::new(child));
            }
            verb => {
                if running.len() == 7 && !seen.contains("members") {
                    // Next, the README shows all three addresses in the record, so the test waits for them as a reader
                    // would.
                    let all = "  www.example.org. 30 A 127.0.0.11 127.0.0.12 127.0.0.13";
                    while zone.as_ref().unwrap().recv_timeout(CEILING).unwrap() != all {}
                }
                let output = process.output().unwrap();
                let text = String::from_utf8_lossy(&output.stdout).into_owned();
                assert!(output.status.success(), "{command}: {text}{}", String::from_utf8_lossy(&output.stderr));
                assert!(verb == "keygen" || text.contains("web1"), "{command}: {text}");
            }
        }
        seen.insert(words[0].to_owned());
    }
    assert_eq!(running.len(), 7, "a DNS server, three websites, three nodes");
    assert_eq!(seen.iter().collect::<Vec<_>>(), ["check", "demo", "keygen", "members", "run", "status"]);
}
