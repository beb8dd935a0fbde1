//! The question before the first build of a folder.

use std::fs;
use std::path::Path;

use picored_testkit::executable::write_script;

use super::terminal::{Ended, Terminal};
use super::{command, said};

const QUESTION: &str = "Do you trust this folder?";

/// Makes `folder` a project in C, each of whose tools only creates the file `ran`.
fn download(folder: &Path) {
    fs::create_dir_all(folder.join(".venv/bin")).unwrap();
    for tool in ["make", "wasm-tools", "python3"] {
        write_script(&folder.join(".venv/bin").join(tool), "#!/bin/sh\ntouch ran\n");
    }
    fs::write(folder.join("Makefile"), "NAME ?= hook\n").unwrap();
    fs::write(folder.join("handler.c"), "").unwrap();
    fs::write(folder.join("cases.toml"), "[[case]]\nname = 'a'\nwanted = ['192.0.2.1']\nexpect.retry = ''").unwrap();
}

fn has_run(folder: &Path) -> bool {
    fs::remove_file(folder.join("ran")).is_ok()
}

fn at_terminal(folder: &Path, verb: &[&str], answer: Option<&str>) -> Ended {
    let mut terminal = Terminal::start(command(&["handler"]).args(verb).current_dir(folder));
    if let Some(answer) = answer {
        terminal.answer(QUESTION, answer);
    }
    terminal.end()
}

#[test]
fn enter_means_that_nothing_of_a_download_runs() {
    let folder = tempfile::tempdir().unwrap();
    download(folder.path());

    for verb in [&["test"][..], &["dev"], &["publish", "oci://127.0.0.1:9/hook:1", "--unsigned"]] {
        let Ended { code, shown, .. } = at_terminal(folder.path(), verb, Some(""));
        assert_eq!(code, Some(1), "{shown}");
        assert!(shown.contains("`make") && shown.contains("nothing was built"), "{shown}");
        assert!(!has_run(folder.path()), "{verb:?}");
    }
}

#[test]
fn a_yes_counts_for_the_folder_and_not_for_the_next_one_of_its_name() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("hook");
    download(&folder);
    for answer in [Some("y"), None] {
        assert!(at_terminal(&folder, &["test"], answer).shown.contains("building with `make"));
        assert!(has_run(&folder));
    }

    fs::rename(&folder, parent.path().join("old")).unwrap();
    download(&folder);
    at_terminal(&folder, &["test"], Some(""));
    assert!(!has_run(&folder));
}

#[test]
fn an_own_project_needs_no_answer_but_a_script_that_gains_a_build_does() {
    let parent = tempfile::tempdir().unwrap();
    for (language, answer) in [("c", None), ("script", Some(""))] {
        let folder = parent.path().join(language);
        said(&["handler", "new", "--lang", language, folder.to_str().unwrap()]);
        download(&folder);

        at_terminal(&folder, &["test"], answer);
        assert_eq!(has_run(&folder), answer.is_none());
    }
}

#[test]
fn without_a_terminal_the_build_is_only_announced() {
    let folder = tempfile::tempdir().unwrap();
    download(folder.path());

    let output = command(&["handler", "test"]).current_dir(folder.path()).output().unwrap();
    assert!(output.stderr.starts_with(b"building with `make"), "{output:?}");
    assert!(has_run(folder.path()));
}
