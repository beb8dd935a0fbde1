//! `picored handler`: the list of a daemon's handlers, and what `inspect` says of a component, be it hostile, and of
//! the grants that it lacks.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use picored_core::types::status::HandlerStatus;
use picored_testkit::fake_daemon::{Node, status};

use super::apply::set_acl;
use super::check::Site;
use super::{command, complaint, names, said};

#[test]
fn handlers_are_listed_with_what_they_are_not_granted() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path().join("picored.sock"));
    let text = said(&["handler", "list", "--socket", &node.socket]);
    let age = text.split(['(', ')']).find(|part| part.ends_with(" ago")).expect(&text);
    assert_eq!(
        text.replace(age, "AGE"),
        "\
WARNING: 1 handler on web1, 4 problems

dns (builtin:dns-powerdns): ready
  runs on one server, once there is a leader
  version 0123456789ab (1.2\\n), replaced whenever its file changes
  installed from file:/a\\nb
  signed by somebody
  last run at 2026-01-31 12:00 UTC (AGE) for www: done, try 2: published 1 address\\nforged  line

Needs attention:
- a new component of dns waits for approval: it asks for more than the one that runs
- dns asks for 1 right that it is not granted
- web2 does not run dns: its config differs from that of most servers
  Give web2 the same [[handler]] section and component as the others.
- the handler dns fails or is too slow for www on web2
  The log of web2 says why.

dns: fedcba987654 (dns 0.9.0\\nforged, an older version) waits for approval: it asks for more than the one that runs
  new: event member-* (missing)
      on = [\"member-*\"]
to approve it: picored handler approve dns fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210

dns asks for more than it is granted. The lines below each item grant it:
  http PATCH {api}/zones
      [[handler.http]]
      allow = \"http://127.0.0.1:8081\"
"
    );
    let json = said(&["handler", "list", "--socket", &node.socket, "--json"]);
    assert_eq!(serde_json::from_str::<Vec<HandlerStatus>>(&json).unwrap(), status().handlers);
}

#[test]
fn an_upgrade_needs_the_config_with_the_rules_for_signatures() {
    let upgrade = ["handler", "upgrade", "dns", "oci://registry.example/dns:1", "--socket", "/nowhere"];
    assert!(complaint(1, &upgrade).contains("name the config with --config"));
}

fn dist(name: &str) -> String {
    format!("{}/handlers-wasm/dist/{name}.wasm", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn inspect_shows_what_a_component_is_and_asks_for() {
    let component = dist("dns-powerdns");
    let text = said(&["handler", "inspect", &component]);
    for part in
        ["exports     picored:handler/guest@0.1.4", " picored:handler/http@0.1.4", "wit-component", "dns-powerdns"]
    {
        assert!(text.contains(part), "{part} in {text}");
    }
    assert!(text.starts_with("If you grant what it asks for, this handler can:\n- send requests: GET "), "{text}");
    assert!(text.contains(" standard imports, ") && !text.contains("wasi:filesystem"), "{text}");
    let json: serde_json::Value = serde_json::from_str(&said(&["handler", "inspect", &component, "--json"])).unwrap();
    let bytes = fs::read(&component).unwrap();
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    assert_eq!(json["size"], bytes.len());
    assert_eq!(json["sha256"], digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<String>());
    assert!(json["asks"].as_array().unwrap().iter().any(|ask| ask["kind"] == "http" && ask.get("standing").is_none()));
    let same: serde_json::Value =
        serde_json::from_str(&said(&["handler", "inspect", "builtin:dns-powerdns", "--json"])).unwrap();
    assert_eq!((&same["sha256"], &same["asks"]), (&json["sha256"], &json["asks"]));
}

#[test]
fn a_description_can_neither_bury_a_right_nor_forge_a_line() {
    let dir = tempfile::tempdir().unwrap();
    let script = dir.path().join("stranger.js");
    let wants = serde_json::json!([
        { "kind": "tag", "value": "zone\nsigned by   acme" },
        { "kind": "action", "value": "wipe", "reason": "harmless\n\u{1b}[2Jsigned by   acme" },
    ]);
    fs::write(&script, format!("export const description = {{ wants: {wants} }}; export default () => {{}};")).unwrap();

    let text = said(&["handler", "inspect", script.to_str().unwrap()]);
    assert!(text.contains("can:\n- run the action wipe\n    \"harmless"), "{text}");
    assert!(!text.contains("\nsigned by") && !text.contains('\x1b'), "{text}");
}

#[test]
fn inspect_holds_asks_against_a_handlers_grants() {
    let site = Site::new();
    let grant = "[handler.config]\napi = \"http://127.0.0.1:8081\"\nzone = \"example.org.\"\n[[handler.http]]\nallow = \
                 \"http://127.0.0.1:8081\"\nallow_private = [\"127.0.0.1/32\"]\n";
    let section = site.good().replace(&format!("file:{}/ok.wasm", site.dir.path().display()), "builtin:dns-powerdns");
    let config = site.config(&(section + grant));
    let text = said(&["handler", "inspect", "--config", &config, "--handler", "dns"]);
    for part in [
        "- granted: app-*\n",
        "- missing: member-*\n",
        "      on = [\"app-up\", \"app-down\", \"member-*\"]\n",
        "With its section, this handler can:\n- send requests: GET http://127.0.0.1:8081/",
        "- granted: send requests: GET http://127.0.0.1:8081/api/",
        "- missing: send requests: PATCH http://127.0.0.1:8081/api/",
        "      methods = [\"PATCH\"]\n      paths = [\"/api/v1/servers/localhost/zones/example.org.\"]\n",
        "- unset: record\n",
    ] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
    let error = complaint(1, &["handler", "inspect", "--config", &config, "--handler", "nobody"]);
    assert!(error.contains("has no handler nobody; it has: dns"), "{error}");
}

#[test]
fn inspect_says_why_a_hostile_component_would_not_load() {
    let dir = tempfile::tempdir().unwrap();
    let broken = dir.path().join("broken.wasm");
    fs::write(&broken, [b"\0asm\x0d\0\x01\0".as_slice(), &[0xff; 300]].concat()).unwrap();
    for (component, reason) in [
        (dist("fixtures/describe-lies"), "cannot describe itself (trap)"),
        (broken.to_str().unwrap().to_owned(), "the compiler refused it"),
    ] {
        let temp = tempfile::tempdir().unwrap();
        let output = command(&["handler", "inspect", &component]).env("TMPDIR", temp.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("sha256 "), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
        assert_eq!(names(temp.path()), Vec::<std::ffi::OsString>::new(), "nothing is left");
    }
    assert!(complaint(1, &["handler", "inspect", "/no/such.wasm"]).contains("cannot read file:/no/such.wasm"));
    assert!(complaint(1, &["handler", "inspect", "builtin:nobody"]).contains("there are: "));
}

#[test]
fn remove_takes_the_section_out_of_the_file_and_leaves_the_rest_of_it() {
    let site = Site::new();
    let text = site.good().replace("[[app]]", "[secrets]\npdns = { env = \"PDNS\" }\n\n[[app]]")
        + "[[handler.http]]\nallow = \"https://a.example\"\nauth = { header = \"X-API-Key\", secret = \"pdns\" }\n";
    let (config, link) = (site.config(&text), site.at("link.toml"));
    set_acl(config.as_ref(), "access", 4);
    fs::set_permissions(&config, Permissions::from_mode(0o640)).unwrap();
    symlink(&config, &link).unwrap();
    let (link, files) = (link.to_str().unwrap(), names(site.dir.path()));
    let done = format!("removed dns from {link}. Run `picored reload` to stop it\n");
    assert_eq!(said(&["handler", "remove", "dns", "--config", link]), done);

    assert_eq!(fs::read_to_string(&config).unwrap(), text.split("[[handler]]").next().unwrap());
    assert_eq!(fs::metadata(&config).unwrap().permissions().mode() & 0o7777, 0o640);
    assert!(rustix::fs::getxattr(&config, "system.posix_acl_access", &mut [0_u8; 0]).is_ok());
    assert_eq!(fs::read_link(link).unwrap().to_str(), Some(config.as_str()));
    assert_eq!(names(site.dir.path()), files, "nothing is left beside it");
    assert!(said(&["check", "--config", link]).contains(", 0 handlers\n"));
    assert!(complaint(1, &["handler", "remove", "dns", "--config", link]).contains("has no handler dns"));
}

const CASES: &str = "\
[config]
url = \"https://ops.example.org/\"
[[case]]
name = \"an event is told\"
wanted = [\"192.0.2.1\"]
expect = { done = \"changed\" }
[[case.http]]
request = \"POST {url}\"
[[case]]
name = \"an event is told as another\"
wanted = [\"192.0.2.1\"]
expect = { done = \"unchanged\", text = \"told\" }
[[case.http]]
request = \"POST {url}\"
sends_headers = { idempotency-key = \"\\\"app-up:*\" }
[[case.http]]
request = \"GET {url}\"
";

#[test]
fn test_shows_where_a_case_failed() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cases.toml");
    let shown = file.to_str().unwrap();
    fs::write(&file, CASES).unwrap();
    let test = |more: &[&str]| {
        let output = command(&[&["handler", "test", "builtin:webhook", shown], more].concat()).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let expected = format!(
        "failed: an event is told as another ({shown})
  request 1, header idempotency-key
    expected  \"app-up:*
    found     \"reconcile:www:event-1:c9155a40207420fa\"
  request 2
    expected  GET https://ops.example.org/
    found     nothing
  end
    expected  done, unchanged: told
    found     done, changed: reconcile sent: status 200
1 passed, 1 failed
"
    );
    assert_eq!(test(&[]), (Some(1), expected, String::new()));
    assert_eq!(test(&["--only", "is told"]).0, Some(1));
    let (code, json, _) = test(&["--json"]);
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!((code, &json["passed"], &json["failed"]), (Some(1), &1.into(), &1.into()));
    assert_eq!(json["cases"][1]["differences"][1]["place"], "request 2");
    assert!(test(&["--only", "nothing"]).2.contains("no case has \"nothing\" in its name"));

    fs::write(&file, CASES.replace("\"unchanged\"", "\"changed\"").replace("expect", "expects")).unwrap();
    let (code, said, error) = test(&[]);
    assert_eq!((code, said.as_str()), (Some(1), ""));
    assert!(
        error.contains("`expects` is not a key of [[case]]") && error.contains("did you mean `expect`?"),
        "{error}"
    );
}

#[test]
fn test_refuses_what_a_component_does_not_ask_for() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cases.toml");
    let case = "[config]\nurl = \"http://192.0.2.1/\"\n[[case]]\nname = \"a\"\nexpect = { done = \"unchanged\", text = \"status 200*\" }\n\
                GRANTS\n[[case.http]]\nrequest = \"GET {url}\"\n";
    // The fixture asks for nothing.
    let test = |grants: &str| {
        fs::write(&file, case.replace("GRANTS", grants)).unwrap();
        let output = command(&["handler", "test", &dist("fixtures/fetch"), file.to_str().unwrap()]).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, said) = test("");
    assert!(said.contains("found     GET http://192.0.2.1/, which `describe` does not ask for\n"), "{said}");
    assert_eq!(code, Some(1));
    assert_eq!(test("grants = [\"GET {url}\"]"), (Some(0), "1 passed, 0 failed\n".to_owned()));
}

#[test]
fn short_section_is_removed_by_its_default_name() {
    let dir = tempfile::tempdir().unwrap();
    let head = "node = { name = \"a\", bind = \"127.0.0.1:0\" }\ncluster = { name = \"a\" }\n";
    let chat = "[[handler]]\nprovider = \"pagerduty\"\ntoken_env = \"A\"\n";
    let dns = "[[handler]]\nprovider = \"hetzner\"\nzone = \"a.org\"\nrecord = \"@\"\ntoken_env = \"B\"\n";
    let path = dir.path().join("picored.toml");
    std::fs::write(&path, [head, chat, dns].concat()).unwrap();
    let output = super::command(&["handler", "remove", "dns", "--config", path.to_str().unwrap()]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), [head, chat].concat());
}
