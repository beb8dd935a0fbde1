//! `picored handler test`: the cache of compiled code, and bodies in files.

use std::fs;
use std::path::Path;

use super::{command, complaint, names, said};

const CASE: &str = "\
[config]
url = \"https://ops.example.org/\"
[[case]]
name = \"an event is sent\"
wanted = [\"192.0.2.1\"]
expect = { done = \"changed\" }
[[case.http]]
request = \"POST {url}\"
";

#[test]
fn code_is_compiled_once_unless_the_cache_is_damaged_or_unusable() {
    let home = tempfile::tempdir().unwrap();
    let cases = home.path().join("cases.toml");
    fs::write(&cases, CASE).unwrap();
    let compiles = |cache: &Path| {
        let mut test = command(&["handler", "test", "builtin:webhook", "--log-level", "info"]);
        let output = test.arg(&cases).env("XDG_CACHE_HOME", cache).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).contains("handler compiled")
    };
    assert!(compiles(home.path()));
    assert!(!compiles(home.path()));

    let code = home.path().join("picored/code");
    let entry = code.join(&names(&code)[0]);
    let mut bytes = fs::read(&entry).unwrap();
    bytes[1000] ^= 1;
    fs::write(&entry, bytes).unwrap();
    assert!(compiles(home.path()));
    assert!(compiles(&cases), "a file is no cache directory");
}

#[test]
fn the_default_is_the_project_in_this_folder_with_its_cases() {
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str], place: &str| command(args).current_dir(folder.path().join(place)).output().unwrap();
    assert!(run(&["handler", "new", "alert"], "").status.success());
    for (args, place) in [(&[][..], "alert"), (&["alert"], ""), (&["alert/alert.js"], "")] {
        let output = run(&[&["handler", "test"], args].concat(), place);
        assert!(output.status.success() && output.stdout.ends_with(b" passed, 0 failed\n"), "{args:?}: {output:?}");
    }
    assert!(String::from_utf8_lossy(&run(&["handler", "test"], "").stderr).contains("cases.toml"));
}

#[test]
fn bodies_come_from_files_beside_the_case_file() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &[u8]| fs::write(folder.path().join(name), text).unwrap();
    let cases = folder.path().join("cases.toml");
    let test = ["handler", "test", "builtin:webhook", cases.to_str().unwrap()];
    let case = CASE.replace("done = \"changed\"", "permanent = \"*no such hook*\"");
    write("cases.toml", format!("{case}sends_file = \"sent\"\nstatus = 404\nbody_file = \"answer\"\n").as_bytes());

    write("sent", b"*192.0.2.1*");
    let error = complaint(1, &test);
    assert!(error.contains("line 11") && error.contains("answer: No such file"), "{error}");
    write("answer", b"no such hook");
    assert_eq!(said(&test), "1 passed, 0 failed\n");

    write("sent", b"*192.0.2.2*");
    let output = command(&test).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("request 1, body\n"), "{output:?}");
    write("sent", b"\xff");
    assert!(complaint(1, &test).contains("`sends_file` is not UTF-8 text"));
}

#[test]
fn case_with_auth_shows_the_signed_request_or_why_it_cannot_be_signed() {
    let folder = tempfile::tempdir().unwrap();
    let test = |message: &str| {
        let cases = format!(
            "config.url = 'https://a.example/hook'\n[[case]]\nname = 'signs'\nwanted = ['192.0.2.1']\nexpect.done = 'changed'\n\
             [[case.http]]\nrequest = 'POST https://a.example/hook'\n\
             auth = {{ scheme = 'hmac', message = '{message}', query = 'sign', secret = 'a-made-up-key' }}"
        );
        std::fs::write(folder.path().join("cases.toml"), cases).unwrap();
        let mut test = command(&["handler", "test", "builtin:webhook"]);
        let output = test.arg(folder.path().join("cases.toml")).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };

    // printf 'POST /hook' | openssl dgst -sha256 -hmac a-made-up-key
    let signature = "b27811fa9c768b1d9a02798aaf544885bd9fe86339f6c35272f34af1febc25b2";
    let (has_passed, shown) = test("{method} {path}");
    assert!(has_passed && shown.contains("note: request 1 signs \"POST /hook\"\n"), "{shown}");
    assert!(shown.contains(&format!("note: request 1 goes to /hook?sign={signature}\n")), "{shown}");

    let (has_passed, shown) = test("{header:X-Time}");
    assert!(!has_passed && shown.contains("the grant signs {header:x-time}, but the request lacks it"), "{shown}");
}
