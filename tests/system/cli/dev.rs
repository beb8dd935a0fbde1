//! `picored handler dev`, on a project whose build tool is a shell script.

use std::fs::{self, File};
use std::path::Path;

use picored_testkit::executable::write_script;
use picored_testkit::process::Process;
use picored_testkit::wait;

use super::command;

/// It also writes into the project, and saves the source again when that says so.
const MAKE: &str = "#!/bin/sh
echo build >> generated.txt
grep -q again handler.c && echo saved > handler.c
grep -q broken handler.c && echo 'handler.c:1: error' >&2 && exit 1
cp .component hook.wasm
";

const CASES: &str = "\
[[case]]
name = \"an event is sent\"
config.url = \"https://ops.example.org/\"
wanted = [\"192.0.2.1\"]
expect = { done = \"changed\" }
[[case.http]]
request = \"POST {url}\"
";

#[test]
fn each_save_is_built_and_tested_once() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let save = |name: &str, text: &str| {
        fs::write(at(".editor"), text).unwrap();
        fs::rename(at(".editor"), at(name)).unwrap();
    };
    fs::create_dir_all(at(".venv/bin")).unwrap();
    for tool in [".venv/bin/make", ".venv/bin/wasm-tools"] {
        write_script(&at(tool), MAKE);
    }
    fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers-wasm/dist/webhook.wasm"), at(".component")).unwrap();
    save("Makefile", "NAME ?= hook\n");
    save("handler.c", "broken");
    save("cases.toml", CASES);
    let log = File::create(at(".log")).unwrap();
    let mut dev = command(&["handler", "dev"]);
    let _dev =
        Process::new(dev.current_dir(folder.path()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());

    // Returns the output since the previous wait, and the number of builds so far.
    let mut waits = 0;
    let mut round = || {
        const WAITING: &str = "waiting for a change\n";
        let output = || fs::read_to_string(at(".log")).unwrap();
        wait::until_done(wait::CEILING, "the round ends", || output().matches(WAITING).count() > waits);
        waits += 1;
        let builds = fs::read_to_string(at("generated.txt")).unwrap().lines().count();
        (output().split(WAITING).nth(waits - 1).unwrap().to_owned(), builds)
    };
    let (output, builds) = round();
    assert!(output.contains("handler.c:1: error") && output.contains("the build failed"), "{output}");
    assert_eq!(builds, 2, "its output costs one more build: {output}");

    save("handler.c", "fixed");
    let (output, builds) = round();
    assert!(
        output.contains("POST https://ops.example.org/ -> 200") && output.contains("1 passed, 0 failed"),
        "{output}"
    );
    assert_eq!(builds, 3, "{output}");

    save("cases.toml", &format!("{CASES}status = 500\n"));
    let (output, builds) = round();
    assert!(output.contains("changed: cases.toml") && output.contains("0 passed, 1 failed"), "{output}");
    assert_eq!(builds, 3, "cases need no build: {output}");

    save("handler.c", "again");
    let (output, builds) = round();
    assert_eq!(builds, 5, "a save during the build is built too: {output}");
}
