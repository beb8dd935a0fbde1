//! Starts `picored demo` with the settings of an ordinary desktop, which the other tests replace by fixed ones.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use picored_testkit::environment::like_a_desktop;
use picored_testkit::paths;
use picored_testkit::process::{Process, isolate};
use rustix::process::Signal;
use serde_json::Value;

#[test]
fn nodes_join_with_a_long_tmpdir_and_no_home() {
    let directory = tempfile::tempdir().unwrap();
    let long = directory.path().join("x".repeat(120));
    fs::create_dir(&long).unwrap();
    let mut command = Command::new(paths::picored());
    command.args(["demo", "--json"]).env("TMPDIR", long).env_remove("HOME").stdout(Stdio::piped());
    isolate(like_a_desktop(&mut command));
    let errors = directory.path().join("errors");
    let mut demo = Process::new(command.stderr(fs::File::create(&errors).unwrap()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(demo.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    demo.signal(Signal::TERM);
    demo.wait().unwrap();
    let step: Value = serde_json::from_str(&line).unwrap_or_default();
    assert!(step["step"] == "nodes-joined" && step["ok"] == true, "{line}{}", fs::read_to_string(errors).unwrap());
}
