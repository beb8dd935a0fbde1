//! `picored handler publish` against a registry with the restrictions of hosted ones.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;

use picored::handler::with_description;
use picored_testkit::components::{ECHO_ARGUMENT, version};
use picored_testkit::shelf::{MANIFEST, Reply, Server, digest, file, reply};
use serde_json::{Value, json};

use super::command;

fn refusal(detail: &str) -> Reply {
    let errors = json!({ "errors": [{ "message": "manifest invalid", "detail": detail }] });
    reply("400 Bad Request", "", errors.to_string().as_bytes())
}

/// A registry with immutable tags that knows only common media types, and has the blob of `script` on another host.
fn strict_registry(script: &str) -> Server {
    let (stored, elsewhere) = (Mutex::new(BTreeMap::<String, String>::new()), digest(script.as_bytes()));
    Server::start(move |request| {
        let (head, body) = request.split_once("\r\n\r\n").unwrap();
        let [method, target] = [0, 1].map(|index| head.split(' ').nth(index).unwrap());
        let (name, mut stored) = (target.rsplit('/').next().unwrap(), stored.lock().unwrap());
        let is_manifest = target.contains("/manifests/");
        match method {
            "POST" => reply("202 Accepted", "location: /v2/acme/dns/blobs/uploads/1\r\n", b""),
            "PUT" if is_manifest && body.contains("vnd.picored") => refusal("unknown media type"),
            "PUT" if is_manifest && stored.contains_key(name) => refusal("the tag is immutable"),
            "PUT" => {
                stored.insert(if is_manifest { name.to_owned() } else { digest(body.as_bytes()) }, body.to_owned());
                reply("201 Created", "", b"")
            }
            _ if name == elsewhere => reply("307 Temporary Redirect", "location: https://blobs.example/x\r\n", b""),
            _ => match stored.get(name) {
                Some(body) => reply("200 OK", &format!("content-type: {MANIFEST}\r\n"), body.as_bytes()),
                None => reply("404 Not Found", "", b"{}"),
            },
        }
    })
}

#[test]
fn script_gets_two_tags_in_a_strict_registry_and_a_section_that_can_fetch_it() {
    let (directory, script) = (tempfile::tempdir().unwrap(), "export default () => 'nothing';\n");
    let registry = strict_registry(script);
    let run = |arguments: &[&str]| command(arguments).current_dir(directory.path()).output().unwrap();
    fs::write(directory.path().join("hook.js"), script).unwrap();
    for key in ["key", "other"] {
        assert!(run(&["keygen", "--signing", "--no-password", "--out", key]).status.success());
    }
    let publish = |tag: &str, key: &str| {
        let (reference, ca_file) = (registry.reference(tag), file("tls/ca2.pem"));
        run(&["handler", "publish", &reference, "hook.js", "--untested", "--json", "--key", key, "--ca-file", &ca_file])
    };
    for tag in [":1.0.0", ":1.0"] {
        let output = publish(tag, "key");
        assert!(output.status.success(), "{output:?}");
        let published: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(
            published["section"].as_str().unwrap().contains("\nredirects = [\"https://blobs.example\"]\n"),
            "{published}"
        );
    }
    let refused = String::from_utf8(publish(":1", "other").stderr).unwrap();
    assert!(refused.contains("manifest invalid: the tag is immutable"), "{refused}");
}

#[test]
fn untrusted_certificate_names_the_flag() {
    let (directory, registry) = (tempfile::tempdir().unwrap(), strict_registry(""));
    fs::write(directory.path().join("hook.js"), "export default () => 'nothing';\n").unwrap();
    let (reference, other_authority) = (registry.reference(":1"), file("tls/ca.pem"));
    let mut publish = command(&["handler", "publish", &reference, "hook.js", "--untested", "--unsigned"]);
    let output = publish.env("SSL_CERT_FILE", other_authority).current_dir(directory.path()).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("is of an unknown issuer: set --ca-file"), "{said}");
}

#[test]
fn script_of_the_cases_is_published_inside_its_interpreter() {
    let (directory, registry) = (tempfile::tempdir().unwrap(), strict_registry(""));
    let cases = "args = ['hello']\n[[case]]\nname = 'prints'\nexpect = { done = 'unchanged', text = 'hello' }";
    fs::write(directory.path().join("cases.toml"), cases).unwrap();
    let publish = |program: &[u8]| {
        fs::write(directory.path().join("echo.wasm"), program).unwrap();
        let mut publish =
            command(&["handler", "publish", &registry.reference(":1"), "echo.wasm", "--unsigned", "--json"]);
        publish.args(["--ca-file", &file("tls/ca2.pem")]).current_dir(directory.path()).output().unwrap()
    };
    let interpreter = wat::parse_str(format!("(module {ECHO_ARGUMENT})")).unwrap();
    let packed = |script: &str| with_description(&interpreter, &json!({ "args": [script] }).to_string()).unwrap();

    let refused = String::from_utf8(publish(&packed("untested")).stderr).unwrap();
    assert!(refused.contains("hide those in the description"), "{refused}");

    let output = publish(&interpreter);
    let published: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(published["sha256"], version(&packed("hello")));
    assert!(!published["section"].as_str().unwrap().contains("args"), "{published}");
}
