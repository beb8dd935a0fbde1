//! Runs in a real daemon are exported as cases, and replayed by `picored handler test` without the servers.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response};
use picored::storage::state_dir::create_key_file;
use picored_testkit::http;
use picored_testkit::node::{Node, has_ended, on_a_full_disk};
use picored_testkit::script_engine;
use picored_testkit::site::{Setup, Site, fixture};
use picored_testkit::warm_cache;
use picored_testkit::website::{Answer, Website};

/// In `[secrets]`, in the config under a harmless name, in the config as credentials, from a login, and in the script.
const SECRETS: [&str; 6] = [
    "k3y/of+the~grant",
    "pa55",
    "t0ken-in-the-config",
    "Xy7hookPath0123456789",
    "s3ssion-t0ken",
    "Built1nHook0123456789",
];

/// It reads all that a run can read. Each `BUG` is replaced with one of [`BUGS`].
const SCRIPT: &str = r#"
import { cluster, config, ensureOk, put, run, storage, value } from "picored";
export default async function (event) {
  if (!config.api || !value("release")) return;
  const seen = JSON.stringify([event, cluster.node(), cluster.members(), cluster.endpoints("www"), cluster.revision(),
    value("release"), storage.get("runs"), config.note.length > 0]);
  const sum = [...seen].reduce((sum, sign) => (sum * 31 + sign.codePointAt(0)) % 1000003, 0);
  const login = await fetch(`${config.api}/login?user=a&password=${config.password}&at=${Date.now()}`, {
    headers: { "x-auth-token": config.token },
  });
  const headers = { authorization: `Bearer ${(await login.json()).access_token}` };
  const binary = new Uint8Array(await (await fetch(`${config.api}/binary?q={a}`)).arrayBuffer());
  const zone = await (await fetch(`${config.api}/zone`, { headers })).json();
  const mode = value("release").text;
  await fetch(`${config.api}/hooks/Built1nHook0123456789`, { method: "PUT" });
  await fetch(`${config.api}/records/${zone.records[0].id}`);
  if (mode === "parallel") await Promise.all(["binary", "hang"].map(async (it) => (await fetch(`${config.api}/${it}`)).BUG4()));
  if (mode === "header") ensureOk(await fetch(`${config.api}/version`, { headers: { "x-version": BUG5, ...headers } }));
  if (mode === "random") ensureOk(await fetch(`${config.api}/random`, { method: "PUT", body: BUG6 }));
  const ttl = mode === "crash" ? zone.BUG1.ttl : 30;
  if (mode === "crash") await (await fetch(`${config.api}/more`)).json();
  const body = JSON.stringify({ ttl: mode === "reject" ? BUG2 : ttl, at: Date.now(), note: config.note });
  const written = await fetch(config.hook, { method: "PUT", headers, body });
  if (!written.ok) throw new Error(`status ${written.status}: ${await written.text()}`);
  put("backends", mode === "shape" ? BUG3 : "server 192.0.2.1:8080;");
  run("deploy", [mode]);
  storage.set("runs", "some");
  return `saw ${sum} and ${binary}`;
}"#;
/// The release that triggers a bug, the wrong code, and its fix.
const BUGS: [(&str, &str, &str); 6] = [
    ("crash", "record", "records[0]"),
    ("reject", "'30'", "30"),
    ("shape", "'server 10.9.9.9:1;'", "'server 192.0.2.1:8080;'"),
    ("parallel", "json", "text"),
    ("header", "'1'", "'2'"),
    ("random", "`${Math.random()}`", "'1'"),
];
const RECORD_ID: &str = "372e67954025e0ba6aaa6d586b9e0b59";

fn script(is_fixed: bool) -> String {
    let replace = |script: String, (index, (_, wrong, right)): (usize, (&str, &str, &str))| {
        script.replace(&format!("BUG{}", index + 1), if is_fixed { right } else { wrong })
    };
    BUGS.into_iter().enumerate().fold(SCRIPT.to_owned(), replace)
}

/// A provider that repeats the credentials that it gets.
async fn provider(request: Request<Incoming>) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let body = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
    let echo = format!("{:?}", (&head.uri, &head.headers, &body));
    let (status, body) = match head.uri.path() {
        "/login" => (200, serde_json::json!({ "access_token": SECRETS[4], "echo": echo }).to_string().into()),
        "/binary" => (200, Bytes::from_static(b"\0\xff'")),
        "/zone" => {
            (200, serde_json::json!({ "records": [{ "id": RECORD_ID, "ttl": 30 }], "echo": echo }).to_string().into())
        }
        "/hang" => std::future::pending().await,
        // The SDK cuts this body within one of the tokens.
        "/version" => (400, format!("old version {}", [SECRETS[2]; 20].join(" ")).into()),
        "/random" => (400, "no whole number".into()),
        _ if body.contains("\"30\"") => (400, format!("ttl is no number: {echo}").into()),
        _ => (200, Bytes::new()),
    };
    let response = Response::builder().status(status).header("link", "a").header("link", "b");
    response.header("set-cookie", format!("id={}; Path=/", SECRETS[4])).body(Full::new(body)).unwrap()
}

async fn setup(site: &Site, website: &Website) -> Setup {
    let (api, [key, password, token, hook, ..]) = (http::serve(provider).origin(), SECRETS);
    fs::write(site.path("secret"), key).unwrap();
    fs::write(site.path("hook.js"), script(false)).unwrap();
    let section = format!(
        r#"values = ["release"]
        tags = ["*"]
        files = ["backends"]
        actions = ["deploy"]
        config = {{ api = "{api}", hook = "{api}/hooks/{hook}", note = "{key}", password = "{password}", token = "{token}" }}
        [[handler.http]]
        allow = "{api}"
        methods = ["GET", "PUT"]
        allow_private = ["127.0.0.1/32"]
        auth = {{ header = "X-Grant", secret = "key" }}
        [secrets]
        key = {{ file = {:?} }}
        [file.backends]
        path = {:?}
        lines = ["server {{endpoint}};"]
        [action.deploy]
        command = ["/bin/true"]
        arguments = ["{{word}}"]"#,
        site.path("secret"),
        site.path("backends"),
    );
    let app = "port = 8080\ninterval = \"100ms\"\nrise = 1\ntags = { weight = 5 }";
    let setup = site.setup("n1", "127.0.0.1:0").app(website, "192.0.2.1", app);
    let setup = setup.handler("hook", &site.path("hook.js"), &section);
    warm_cache::create_empty_state_dir(&setup.state_dir);
    script_engine::copy_to(&setup.state_dir.join("cache"));
    script_engine::copy_to(&site.path("picored/code"));
    fs::set_permissions(site.path("picored"), PermissionsExt::from_mode(0o700)).unwrap();
    create_key_file(&site.path("picored/key"), &script_engine::NODE_KEY).unwrap();
    setup
}

/// Sets the value, and waits for a run whose text has `words`.
async fn release(node: &Node<'_>, release: &str, words: &str) {
    assert_eq!(node.told(&["set", "release", release]).await.0, Some(0));
    node.logs(words, 1, |line| has_ended(line, "hook") && line["text"].as_str().is_some_and(|it| it.contains(words)))
        .await;
}

/// Writes the case `name`, and checks that it is private and has no secret.
async fn export(site: &Site, node: &Node<'_>, flag: &str, name: &str) {
    let path = site.path(name);
    let (code, said, error) =
        node.told(&["handler", "run", "hook", flag, "--write-case", path.to_str().unwrap()]).await;
    assert_eq!(code, Some(0), "{said}{error}");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let case = fs::read_to_string(path).unwrap();
    assert!(!SECRETS.iter().any(|secret| case.contains(&secret[..secret.len().min(6)])), "{case}");
    assert!(case.contains(&format!("/records/{RECORD_ID}")), "{case}");
}

/// Whether `script` passes the case `name`, and the output with the case.
fn replay(site: &Site, script: &str, name: &str) -> (bool, String) {
    fs::create_dir_all(site.path("laptop")).unwrap();
    fs::write(site.path("laptop/hook.js"), script).unwrap();
    let mut test = Command::new(env!("CARGO_BIN_EXE_picored"));
    test.args(["handler", "test", "laptop/hook.js", name]).current_dir(site.path(""));
    let output = test.env("XDG_CACHE_HOME", site.path("")).output().unwrap();
    let case = fs::read_to_string(site.path(name)).unwrap();
    assert!(output.stderr.is_empty(), "{}\n{case}", String::from_utf8_lossy(&output.stderr));
    (output.status.success(), String::from_utf8(output.stdout).unwrap() + &case)
}

#[tokio::test]
async fn recorded_runs_replay_without_secrets_and_failures_pass_once_fixed() {
    let (site, website) = (Site::cold(), Website::start(|_| Answer::Good).await);
    let node = site.start(&setup(&site, &website).await);
    node.logs("the first run", 1, |line| has_ended(line, "hook")).await;
    release(&node, "good", "saw ").await;

    export(&site, &node, "--dry-run", "good.toml").await;
    let (passes, output) = replay(&site, &script(false), "good.toml");
    assert!(passes && output.contains(" and 0,255,39"), "{output}");
    let (passes, output) = replay(&site, &script(false).replace(": 30;", ": 60;"), "good.toml");
    assert!(!passes && output.contains("request 6, body at ttl"), "{output}");

    let symptoms = [
        ("TypeError", "/more is not recorded"),
        ("status 400", "body at ttl"),
        ("shape", "file backends"),
        ("SyntaxError", "/hang has no recorded answer"),
        ("old version", "header x-version"),
    ];
    for ((name, ..), (failure, note)) in BUGS.into_iter().zip(symptoms) {
        release(&node, name, failure).await;
        export(&site, &node, "--last-failure", name).await;
        // An unrelated edit, which moves the line of the error, is no fix.
        for unfixed in [script(false), format!("\n{}", script(false))] {
            let (passes, output) = replay(&site, &unfixed, name);
            assert!(
                !passes && output.lines().any(|it| it.starts_with("    found") && it.contains(failure)),
                "{output}"
            );
            assert!(output.contains("expected  a run that gets past"), "{output}");
        }
        let (passes, output) = replay(&site, &script(true), name);
        assert!(passes && output.lines().any(|it| it.starts_with("  note") && it.contains(note)), "{output}");
    }
    // The rejected body differs in each run, so the replay cannot repeat the failure.
    release(&node, "random", "no whole number").await;
    export(&site, &node, "--last-failure", "random").await;
    let (passes, output) = replay(&site, &script(false), "random");
    assert!(!passes && output.contains("the one that failed"), "{output}");
    let (passes, output) = replay(&site, &script(true), "random");
    assert!(passes, "{output}");

    let saved = fs::metadata(site.path("n1.state/recordings/hook.toml")).unwrap();
    assert_eq!(saved.permissions().mode() & 0o777, 0o600);

    let existing = site.path("good.toml");
    let again = ["handler", "run", "hook", "--last-failure", "--write-case", existing.to_str().unwrap()];
    assert!(node.told(&again).await.2.contains("good.toml exists"));
}

#[tokio::test]
async fn a_full_disk_costs_only_the_recording() {
    let site = Site::new();
    let setup = site.setup("n1", "127.0.0.1:0").handler("hook", &fixture("trap"), "");
    let node = site.start(&setup);
    node.logs("a failure", 1, |line| has_ended(line, "hook")).await;
    let export = ["handler", "run", "hook", "--last-failure", "--write-case", "-"];
    assert!(node.told(&export).await.1.contains("stopped = \"trap\""));
    super::upgrade::stop(node).await;

    let node = site.start_by(on_a_full_disk(), &setup);
    node.logs("the lost recording", 1, |line| line["message"] == "the failed run was not recorded").await;
    let (code, _, error) = node.told(&export).await;
    assert!(code == Some(1) && error.contains("no recording of a failed run of hook"), "{error}");
    let ran = node.told(&["handler", "run", "hook", "--dry-run", "--write-case", "-"]).await;
    assert!(ran.1.contains("[case.recorded_failure]"), "{ran:?}");
}
