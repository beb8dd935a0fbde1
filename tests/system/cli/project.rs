//! `picored handler new` and `build`, as far as no tool but Rust's is needed: what is written, and what is said of a
//! folder that does not do or a tool that is missing. `.ci/new` builds the projects.

use std::fs;
use std::os::unix::fs::symlink;

use super::{command, complaint, names, said};

#[test]
fn a_project_is_written_into_an_empty_folder_alone() {
    let dir = tempfile::tempdir().unwrap();
    for (language, source) in
        [("rust", "src/lib.rs"), ("js", "handler.js"), ("python", "handler.py"), ("c", "handler.c")]
    {
        let folder = dir.path().join(format!("my-{language}"));
        let shown = folder.to_str().unwrap();
        let text = said(&["handler", "new", "--lang", language, shown]);
        assert!(text.contains(&format!("cd {shown}\n")) && text.contains(source), "{text}");
        assert!(text.ends_with(&format!("picored handler test my-{language}.wasm cases.toml\n")), "{text}");
        assert!(fs::read_to_string(folder.join("README.md")).unwrap().starts_with(&format!("# my-{language}\n")));
        assert!(folder.join(source).is_file() && folder.join("wit/handler.wit").is_file());

        fs::write(folder.join(source), "mine").unwrap();
        let error = complaint(1, &["handler", "new", "--lang", language, shown]);
        assert!(error.contains("exists already"), "{error}");
        assert_eq!(fs::read_to_string(folder.join(source)).unwrap(), "mine");
    }
    let error = complaint(1, &["handler", "new", "--lang", "c", "My_Handler"]);
    assert!(error.contains("`My_Handler` is not a package name"), "{error}");
}

#[test]
fn a_missing_tool_is_named_with_its_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let (tools, folder) = (dir.path().join("tools"), dir.path().join("x"));
    fs::create_dir(&tools).unwrap();
    let shown = folder.to_str().unwrap();
    let build = || {
        let output = command(&["handler", "build", shown]).env("PATH", &tools).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    fs::create_dir(&folder).unwrap();
    assert!(build().contains("`picored handler new` creates one"));
    for (language, missing) in [
        ("rust", &["cargo is missing: https://rustup.rs"][..]),
        ("js", &["npm is missing: `apt-get install npm`", "esbuild is missing: run `npm install` in "]),
        ("python", &["componentize-py is missing: run `python3 -m venv .venv && .venv/bin/pip install -r "]),
        (
            "c",
            &[
                "make is missing: `apt-get install make`",
                "wasm-tools is missing: run `python3 -m venv .venv && ",
                "python3 is missing",
            ],
        ),
    ] {
        fs::remove_dir_all(&folder).unwrap();
        said(&["handler", "new", "--lang", language, shown]);
        for words in missing {
            let error = build();
            assert!(error.contains(words), "{error}");
            // The next thing is missed once this one is there.
            let tool = error.lines().last().unwrap().split(' ').nth(1).unwrap().to_owned();
            symlink("/bin/true", tools.join(tool)).unwrap();
        }
        assert!(!names(&folder).iter().any(|name| name.to_string_lossy().ends_with(".wasm")));
    }
}
