//! The formats that 0.12.0 has added to those in `released`.
//!
//! Its state directory is that of `web1`, after `web4` was forgotten and while `www` and `db` were down on `web3`. The folder
//! `0.12.0-others` has what that release wrote elsewhere, with the config in `/srv`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use picored::storage::journal::{Journal, Values};
use picored::storage::state_dir::read_key;
use picored_core::types::status::{AppStatus, ProblemKind, Status};
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::node::{Line, Node, has_ended, program};
use picored_testkit::site::{Setup, Site};
use picored_testkit::tcp::{Listener, closed_port};
use picored_testkit::tls::file;
use picored_testkit::warm_cache;
use picored_testkit::website::{Answer, Website};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;

use super::released::{APP, RELEASED, assert_undamaged, restore};

async fn restored(setup: Setup) -> Setup {
    restore("0.12.0", &setup.state_dir).await;
    warm_cache::copy_to(&setup.state_dir.join("cache"));
    setup
}

fn other_file(name: &str) -> String {
    fs::read_to_string(Path::new(RELEASED).join("0.12.0-others").join(name)).unwrap()
}

fn own_app<'s>(status: &'s Status, name: &str) -> Option<&'s AppStatus> {
    status.members.iter().find(|member| member.name == "web1")?.apps.iter().find(|app| app.name == name)
}

fn open_journal(setup: &Setup) -> (Journal, Values) {
    let node_key = read_key(&setup.state_dir.join("node.key")).unwrap();
    Journal::open(&setup.state_dir.join("journal"), &node_key).unwrap()
}

#[tokio::test]
async fn forgotten_server_does_not_count_although_the_config_has_it() {
    let site = Site::new();
    let mut setup = site.setup("web1", "127.0.0.1:0").in_cluster("expect = 4");
    for port in 12..=14 {
        setup = setup.seed(format!("127.0.0.1:{port}"));
    }
    let setup = restored(setup).await;
    let node = site.start(&setup);

    assert_eq!(node.shows("its size", |status| Some(status.known_size)).await, 3);
    assert_undamaged(&node, &setup.state_dir);
}

#[tokio::test]
async fn maintenance_goes_on_with_its_note() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let setup = restored(site.setup("web1", "127.0.0.1:0").app_called("blog", &website, "192.0.2.1", APP)).await;
    let node = site.start(&setup);

    let blog = node.shows("the application", |status| own_app(status, "blog").cloned()).await;
    assert_eq!(blog.maintenance.and_then(|it| it.note).as_deref(), Some("new disk"));
    assert_undamaged(&node, &setup.state_dir);
}

/// Only the stored agreement shows that the servers once had the same token.
#[tokio::test]
async fn token_that_the_others_have_replaced_is_reported() {
    let site = Site::new().on_lan();
    let with_token = |name: &str, token: &str| {
        fs::create_dir(site.path(name)).unwrap();
        let file = site.write_private(&format!("{name}/token"), token);
        site.setup(name, "127.0.0.1:0").short_handler(&format!(
            "name = \"shared\"\nprovider = \"webhook\"\nurl = \"http://127.0.0.1:9/\"\non = [\"member-left\"]\n\
             token_file = {file:?}"
        ))
    };
    let node = site.start(&restored(with_token("web1", "the-first-token-of-this-site")).await);
    let _other = site.start(&with_token("web2", "the-second-token-of-this-site").seed(node.address().await));

    let is_reported = |status: &Status| {
        let mut warnings = status.problems.iter().filter(|it| it.kind == ProblemKind::Drift);
        warnings.any(|it| it.text == "web1 still has the secret shared-token that web2 has replaced").then_some(())
    };
    node.shows("the old token", is_reported).await;
}

/// The removal of `web3` had failed three times, and the last pause was 20 seconds. A first one has 5.
#[tokio::test]
async fn pause_of_a_failing_action_goes_on_growing() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let section = r#"
        actions = ["peer"]
        config = { app = "db", arguments = "{change} {member}" }
        [action.peer]
        command = ["/bin/sh", "-c", "test $0 = added"]
        arguments = ["{word}", "{word}"]"#;
    let setup = site.setup("web1", "127.0.0.1:0").app_called("db", &website, "192.0.2.1", APP);
    let setup = restored(setup.handler_from("peers", "builtin:on-change", section)).await;
    let node = site.start(&setup);
    let _other = site.start(&site.setup("web2", "127.0.0.1:0").seed(node.address().await));

    let is_retry = |line: &Line| has_ended(line, "peers") && line["text"].to_string().contains("not removed web3");
    node.logs("the next attempt", 1, is_retry).await;
    node.signal(Signal::USR1);
    node.end().await;

    let state = String::from_utf8_lossy(&open_journal(&setup).1["state/peers"]).into_owned();
    let (_, pause) = state.split_once("retry-pause").unwrap();
    assert!(pause.contains("40") || pause.contains("60"), "{state:?}");
}

/// Replaces the ports that the stored checks have asked.
async fn move_ports(setup: &Setup, ports: &[(u16, SocketAddr)]) {
    let (journal, values) = open_journal(setup);
    let mut answered = String::from_utf8(values["answered"].clone()).unwrap();
    for (old, new) in ports {
        answered = answered.replace(&format!(":{old}\""), &format!(":{}\"", new.port()));
    }
    journal.write("answered".to_owned(), Some(answered.into_bytes())).wait().await;
}

async fn first_verdict(node: &Node<'_>, app: &str) -> Line {
    let is_verdict = |line: &Line| {
        line["target"] == "picored::health" && line["app"] == app && (line["state"] == "up" || line["state"] == "down")
    };
    node.logs(app, 1, is_verdict).await.remove(0)
}

/// Each of these checks would pass without the memory of an earlier answer.
#[tokio::test]
async fn silence_of_what_has_answered_is_a_failure() {
    let site = Site::new();
    let frozen = Listener::new();
    let (closed, _socket) = closed_port();
    let broken = Recorder::start(|_| response(503, "server: nginx\r\n", ""));
    let expired = super::certificates::website(&file("expired.pem"));
    let home = Recorder::start(|request| match path(request).strip_prefix("/to/") {
        Some(origin) => response(302, &format!("location: {}/login\r\n", origin.replacen('/', "://", 1)), ""),
        None => response(200, "", ""),
    });

    let redirects = [
        ("closed", "http", closed),
        ("frozen", "http", frozen.address()),
        ("broken", "http", broken.address()),
        ("expired", "https", expired),
    ];
    let mut more = format!("{APP}\n");
    for (name, scheme, target) in redirects {
        let check = format!("{}/to/{scheme}/{target}", home.origin());
        more += &format!("[[app]]\nname = '{name}'\npublish = ['192.0.2.1']\ncheck.http = '{check}'\n{APP}\n");
    }
    let setup = restored(site.setup("web1", "127.0.0.1:0").tcp_app("mail", frozen.address(), &more)).await;
    let ports =
        [(7001, frozen.address()), (7003, closed), (7004, frozen.address()), (7005, broken.address()), (7006, expired)];
    move_ports(&setup, &ports).await;
    let mut command = Command::new(program());
    command.env("SSL_CERT_FILE", file("ca2.pem"));
    let node = site.start_by(command, &setup);

    for (app, words) in [
        ("mail", "has worked before"),
        ("closed", "connection refused"),
        ("frozen", "timed out"),
        ("broken", "status 503"),
        ("expired", "expired"),
    ] {
        let verdict = first_verdict(&node, app).await;
        assert!(verdict["state"] == "down" && verdict["reason"].to_string().contains(words), "{verdict}");
    }
    assert_undamaged(&node, &setup.state_dir);
}

/// The web server's ports are always 80 and 443, so the node has a network of its own.
#[tokio::test]
async fn web_server_that_has_answered_must_not_refuse() {
    if !picored_testkit::needs::is_root() {
        return;
    }

    let site = Site::new();
    let dns = format!(
        "provider = \"powerdns\"\napi = \"http://127.0.0.1:9\"\nzone = \"example.org\"\nrecord = \"shop\"\ntoken_file = {:?}",
        site.write_private("pdns.key", super::record::KEY)
    );
    let application = UnixListener::bind(site.path("shop.sock")).unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = application.accept().await {
            picored_testkit::http::read(&mut stream).await;
            let _ = stream.write_all(response(200, "", "").as_bytes()).await;
        }
    });
    let shop = format!(
        "[[app]]\nname = 'shop'\npublish = ['192.0.2.1']\nport = 80\n{APP}\n\
         check = {{ http = 'http://localhost/', socket = {:?} }}",
        site.path("shop.sock")
    );
    let setup = restored(site.setup("web1", "127.0.0.1:0").short_handler(&format!("{dns}\n{shop}"))).await;
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-c", "ip link set lo up && exec \"$0\" \"$@\""]).arg(program());
    let node = site.start_by(command, &setup);

    let is_refused = |line: &Line| line["reason"].to_string().contains("the web server refuses connections at port 80");
    node.logs("the closed port", 1, |line| line["target"] == "picored::health" && is_refused(line)).await;
}

/// The main file was exported in two versions.
#[test]
fn export_continues_the_history_of_versions() {
    let site = Site::cold();
    let stored = other_file("versions.json").replace("/srv/", site.path("").to_str().unwrap());
    fs::create_dir_all(site.path("web1/.history")).unwrap();
    let stored = stored.replace("picored.toml", "web1.toml");
    site.write_private("web1/.history/versions.json", &stored);
    let config = site.write(&site.setup("web1", "127.0.0.1:7946"));

    let output = Command::new(program()).args(["config", "export", "--config"]).arg(&config).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let export: Value = serde_json::from_str(str::from_utf8(&output.stdout).unwrap().lines().last().unwrap()).unwrap();

    let (old, new) = (serde_json::from_str::<Value>(&stored).unwrap(), &export["history"]);
    let versions = |history: &Value| history["files"][config.to_str().unwrap()].as_array().unwrap().clone();
    assert_eq!(versions(new)[..2], versions(&old));
    assert_eq!(versions(new)[2]["number"], 3);
    assert_eq!((&new["applications"][0], &new["values"]), (&old["applications"][0], &old["values"]));
}

/// During an upgrade, `picored apply` can be of another release than the daemon. Its summary keeps a command's output private.
#[tokio::test]
async fn handler_gets_only_the_summary_of_a_failed_action() {
    let site = Site::cold();
    let apply = UnixListener::bind(site.path("apply.sock")).unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = apply.accept().await {
            let _ = stream.read_to_end(&mut Vec::new()).await;
            let _ = stream.write_all(other_file("apply-response.json").as_bytes()).await;
        }
    });
    // The daemon puts the output back into an outcome that quotes the error unchanged.
    let script = "import { run } from 'picored';
        export default async () => { try { await run('private'); } catch (error) { return error.message.toUpperCase(); } };";
    let sections = "actions = ['private']\n[action.private]\ncommand = ['/bin/false']";
    let mut command = Command::new(program());
    command.env("PICORED_APPLY_SOCKET", site.path("apply.sock"));
    let node = site.start_by(command, &super::scripts::setup(&site, script.as_bytes(), sections));

    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;
    node.told(&["handler", "run", "told"]).await;
    let text = node.logs("the run's end", 1, |line| has_ended(line, "told")).await[0]["text"].to_string();
    assert!(text.contains("EXITED WITH 3") && !text.contains("CUSTOMER-DATA"), "{text}");
}
