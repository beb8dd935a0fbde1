//! The state directories that earlier releases left open whole. `tests/fixtures/released` has one for each release, without its
//! cache. Each is that of `web1`, one node of three, and is never written again.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use picored::admin::client;
use picored::storage::journal::Journal;
use picored::storage::state_dir::read_key;
use picored_core::protocol::restart::RestartNote;
use picored_core::types::status::{Status, TurnPhase};
use picored_core::types::time::Wall;
use picored_core::uptime::{Segment, decode};
use picored_testkit::node::{Line, Node, has_ended, program};
use picored_testkit::script_engine;
use picored_testkit::site::{Setup, Site};
use picored_testkit::wait::found;
use picored_testkit::warm_cache;
use picored_testkit::website::{Answer, Website};
use serde_json::Value;

use super::record::{KEY, RECORD, provider};

pub(super) const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/released");
/// An event that does not come: a handler does what it owes, and nothing else.
const QUIET: &str = "on = [\"member-left\"]";
pub(super) const APP: &str = "interval = \"100ms\"\nrise = 1";

/// The directory of a node that ended for a restart.
struct Release {
    release: &'static str,
    /// The key that signed its order and its value.
    operator_key: &'static str,
    /// The number of checks in its restart note.
    checks: usize,
}

const V0_3_0: Release =
    Release { release: "0.3.0", operator_key: "RWT6UsSkk0tcuEPl1aDe7L4oguAhVKYtKoJidCscdFWhRgdA9XLYnmsh", checks: 3 };
const V0_4_0: Release =
    Release { release: "0.4.0", operator_key: "RWS+bq/Hg7s/Yp6f2xH3fVq0tDSzr4/0Vem+NJuCoFs+PD2C+/KCNtFD", checks: 2 };

/// Copies a folder with the permissions that a daemon gives its files: git does not keep them.
fn copy(from: &Path, to: &Path) {
    DirBuilder::new().mode(0o700).create(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy(&source, &target);
        } else {
            fs::copy(&source, &target).unwrap();
            fs::set_permissions(&target, PermissionsExt::from_mode(0o600)).unwrap();
        }
    }
}

/// `json` with the present time under each of `keys`.
fn redated(json: &[u8], keys: &[&str]) -> Vec<u8> {
    let mut value: Value = serde_json::from_slice(json).unwrap();
    let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    for key in keys {
        *value.get_mut(key).unwrap() = now.into();
    }
    serde_json::to_vec(&value).unwrap()
}

/// Copies the state directory of `release`. Deliveries expire after three days, so they are appended to the journal again
/// with the present time.
pub(super) async fn restore(release: &str, state_dir: &Path) {
    copy(&Path::new(RELEASED).join(release), state_dir);
    let node_key = read_key(&state_dir.join("node.key")).unwrap();
    let (journal, values) = Journal::open(&state_dir.join("journal"), &node_key).unwrap();
    for (key, delivery) in values.into_iter().filter(|(key, _)| key.starts_with("delivery/")) {
        journal.write(key, Some(redated(&delivery, &["happened", "time"]))).wait().await;
    }
}

/// Starts a node in the site's folder, to which the sources in its lock are relative.
fn start<'s>(site: &'s Site, setup: &Setup) -> Node<'s> {
    let mut command = Command::new(program());
    command.current_dir(site.path(""));
    site.start_by(command, setup)
}

pub(super) fn assert_undamaged(node: &Node<'_>, state_dir: &Path) {
    let complaints = node.logged(|line| line["target"] == "picored::store" && line["level"] != "INFO");
    assert_eq!(complaints, Vec::<Line>::new());
    let files = fs::read_dir(state_dir).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(files.filter(|name| name.ends_with(".damaged")).collect::<Vec<_>>(), [""; 0]);
}

async fn assert_publishers(node: &Node<'_>, expected: &[&str]) {
    let handlers = node.shows("the handlers", |status| Some(status.handlers.clone())).await;
    assert_eq!(Vec::from_iter(handlers.iter().filter(|it| it.role.publishes).map(|it| it.name.as_str())), expected);
}

/// The node was killed with deliveries that wait, a hold, and an application in maintenance.
#[tokio::test]
async fn state_directory_of_0_1_0_opens_whole() {
    assert_deliveries_and_orders_survive("0.1.0", "hook/22", 5, "run 10").await;
}

/// The same.
#[tokio::test]
async fn state_directory_of_0_2_0_opens_whole() {
    assert_deliveries_and_orders_survive("0.2.0", "hook/6", 2, "run 5").await;
}

async fn assert_deliveries_and_orders_survive(release: &str, pending: &str, dead: usize, next_run: &str) {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let at = website.address();
    let hook = format!(
        "{QUIET}\n[handler.config]\nurl = \"http://{at}/\"\n[[handler.http]]\nallow = \"http://{at}\"\n\
         methods = [\"POST\"]\nallow_private = [\"127.0.0.1/32\"]"
    );
    // The component's file is gone: what runs is the copy in the state directory.
    let setup = site
        .setup("web1", "127.0.0.1:0")
        .app_called("www", &website, "192.0.2.1", APP)
        .app_called("shop", &website, "192.0.2.1", APP)
        // The status has only the receipts of publishers.
        .handler_from("counter", "file:counter.wasm", "on = [\"reconcile\"]\npublishes = true")
        .handler_from("hook", "builtin:webhook", &hook)
        .handler_from("broken", "builtin:webhook", QUIET);
    restore(release, &setup.state_dir).await;
    let node = start(&site, &setup);

    let owed = site.until("its deliveries", found(async || client::deliveries(&setup.socket).await.ok())).await;
    assert_eq!(owed.pending.iter().map(|it| it.delivery.as_str()).collect::<Vec<_>>(), [pending]);
    assert_eq!(owed.dead.iter().map(|it| it.handler.as_str()).collect::<Vec<_>>(), vec!["broken"; dead]);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    node.shows("what was published", |status| (!status.receipts.is_empty()).then_some(())).await;

    // With another one there is a majority of the three again.
    let _other = site.start(&site.setup("web2", "127.0.0.1:0").seed(node.address().await));
    let is_delivered =
        |line: &Line| has_ended(line, "hook") && line["delivery"] == pending && line["ended_as"] == "done";
    node.logs("what it owed", 1, is_delivered).await;
    let held = node.shows("the hold", |status| status.operator_holds.first().map(|hold| hold.name.clone())).await;
    assert_eq!(held, "web2");
    let in_maintenance = |status: &Status| {
        let own = status.members.iter().find(|member| member.name == "web1")?;
        own.apps.iter().find(|app| app.name == "shop" && app.state == "maintenance").map(drop)
    };
    node.shows("the maintenance", in_maintenance).await;
    // This handler keeps the number of its last run.
    let is_next = |line: &Line| has_ended(line, "counter") && line["text"] == next_run;
    node.logs("its next run", 1, is_next).await;
    let (_, history, _) = node.told(&["events", "--since", "36500d"]).await;
    assert!(history.contains("on web3"), "{history}");
    assert_publishers(&node, &["counter"]).await;
    assert_undamaged(&node, &setup.state_dir);
}

/// Restores a directory whose node ended for a restart, and returns a config with the same handlers.
async fn restarted(
    site: &Site,
    website: &Website,
    api: &str,
    Release { release, operator_key, checks }: Release,
) -> Setup {
    let url = format!("http://{}", website.address());
    let grant = |origin: &str| {
        format!(
            "[[handler.http]]\nallow = \"{origin}\"\nmethods = [\"GET\", \"PATCH\", \"POST\"]\n\
             allow_private = [\"127.0.0.1/32\"]"
        )
    };
    let dns = format!(
        "apps = [\"www\"]\nconfig = {{ api = \"{api}\", zone = \"example.org.\", record = \"{RECORD}\" }}\n{}\n\
         auth = {{ header = \"X-API-Key\", secret = \"pdns\" }}\n[secrets]\npdns = {{ file = {:?} }}\n\
         [operator]\nkeys = [\"{operator_key}\"]\nsigned_values = [\"release\"]",
        grant(api),
        site.write_private("pdns.key", KEY)
    );
    let chat = format!("config = {{ service = \"ntfy\", url = \"{url}/chat\" }}\n{}", grant(&url));
    let setup = site
        .setup("web1", "127.0.0.1:0")
        .app_called("www", website, "192.0.2.1", APP)
        .app_called("shop", website, "192.0.2.1", APP)
        .handler_from("people", "builtin:notify", &format!("on = [\"app-*\"]\napps = [\"www\"]\n{chat}"))
        .handler_from("counter", "file:counter.wasm", "on = [\"reconcile\"]\napps = [\"www\"]")
        .handler_from("hook", "builtin:webhook", &format!("{QUIET}\nconfig = {{ url = \"{url}/\" }}\n{}", grant(&url)))
        .handler_from("broken", "builtin:webhook", QUIET)
        .handler_from("dns", "builtin:dns-powerdns", &dns);
    restore(release, &setup.state_dir).await;
    // This directory has the node key of the tests' compiled code.
    script_engine::copy_to(&setup.state_dir.join("cache"));
    warm_cache::copy_to(&setup.state_dir.join("cache"));
    // The daemon silently ignores a note that it cannot read, or that is older than ten seconds.
    let path = setup.state_dir.join("restart");
    let note = redated(&fs::read(&path).unwrap(), &["ended"]);
    assert_eq!(serde_json::from_slice::<RestartNote>(&note).unwrap().checks.len(), checks);
    fs::write(path, note).unwrap();
    setup
}

/// Checks the hold, the maintenance, the values and the history of such a directory.
async fn assert_orders_and_history(node: &Node<'_>) {
    let status = node.shows("a hold", |status| (!status.operator_holds.is_empty()).then(|| status.clone())).await;
    assert_eq!(status.operator_holds.iter().map(|hold| hold.name.as_str()).collect::<Vec<_>>(), ["web2"]);
    let own = status.members.iter().find(|member| member.name == "web1").unwrap();
    let maintenance =
        own.apps.iter().find_map(|app| Some((app.name.as_str(), app.maintenance.as_ref()?.note.as_deref())));
    assert_eq!(maintenance, Some(("shop", Some("new disk"))));
    // A value whose signature does not count would come with a warning.
    for (key, value) in [("motd", "hello\n"), ("release", "v2\n")] {
        assert_eq!(node.told(&["get", key]).await, (Some(0), value.into(), String::new()));
    }
    assert_eq!(node.told(&["get", "old"]).await.0, Some(1));
    let (_, history, _) = node.told(&["events", "--since", "36500d"]).await;
    assert!(history.contains("config key `url` is missing"), "{history}");
}

/// The node ended for a restart while `www` was down on `web3`, which it had reported. It also had values, one of them
/// signed, and a script from a signed order.
#[tokio::test]
async fn state_directory_of_0_3_0_opens_whole() {
    let (site, website, (_zone, api)) = (Site::new(), Website::start(|_| Answer::Good).await, provider().await);
    let setup = restarted(&site, &website, &api, V0_3_0).await;
    let node = start(&site, &setup);

    let owed = site.until("its deliveries", found(async || client::deliveries(&setup.socket).await.ok())).await;
    assert!(owed.pending.iter().any(|it| it.delivery == "hook/8"), "{owed:?}");
    assert_eq!(owed.dead.iter().map(|it| it.delivery.as_str()).collect::<Vec<_>>(), ["broken/4", "broken/9"]);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    let receipt = |status: &Status| status.receipts.iter().find(|it| it.handler.as_deref() == Some("dns")).cloned();
    assert_eq!(node.shows("what was published", receipt).await.revision, "a6baf876b12d0701");

    // With `web3` there is a majority again, and its application is healthy.
    let _other =
        site.start(&site.setup("web3", "127.0.0.1:0").seed(node.address().await).app(&website, "192.0.2.3", APP));
    for (handler, text) in [
        ("people", "All clear: www is up on web3"),
        ("counter", "run 3"),
        ("greeter", "hello from a script of 0.3.0"),
        ("dns", "A: 192.0.2.1"),
    ] {
        let is_done = |line: &Line| has_ended(line, handler) && line["ended_as"] == "done";
        node.logs(text, 1, |line| is_done(line) && line["text"].as_str().unwrap().contains(text)).await;
    }
    let is_delivered =
        |line: &Line| has_ended(line, "hook") && line["delivery"] == "hook/8" && line["ended_as"] == "done";
    node.logs("what it owed", 1, is_delivered).await;
    // A hold is shown once its server is a member.
    let _held = site.start(&site.setup("web2", "127.0.0.1:0").seed(node.address().await));
    assert_orders_and_history(&node).await;
    assert_publishers(&node, &["dns"]).await;
    assert_undamaged(&node, &setup.state_dir);
}

/// Like that of 0.3.0, but the reported incident is the node's own turn, whose command has failed.
#[tokio::test]
async fn state_directory_of_0_4_0_opens_whole() {
    let (site, website, (_zone, api)) = (Site::new(), Website::start(|_| Answer::Good).await, provider().await);
    let setup = restarted(&site, &website, &api, V0_4_0).await;
    let node = start(&site, &setup);

    let owed = site.until("its deliveries", found(async || client::deliveries(&setup.socket).await.ok())).await;
    assert!(owed.pending.iter().any(|it| it.delivery == "hook/20"), "{owed:?}");
    assert_eq!(owed.dead.iter().map(|it| it.delivery.as_str()).collect::<Vec<_>>(), ["broken/21"]);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    let receipt = |status: &Status| status.receipts.iter().find(|it| it.handler.as_deref() == Some("dns")).cloned();
    assert_eq!(node.shows("what was published", receipt).await.revision, "aca66bd56342205c");

    let other =
        site.start(&site.setup("web2", "127.0.0.1:0").seed(node.address().await).app(&website, "192.0.2.2", APP));
    let turn = other.shows("the turn", |status| status.turns.first().cloned()).await;
    assert_eq!((turn.node.as_str(), turn.phase), ("web1", TurnPhase::Failed));
    assert!(turn.failure.as_ref().is_some_and(|it| it.contains("false exited with status 1")), "{turn:?}");
    let says = |line: &Line, handler: &str, text: &str| {
        has_ended(line, handler) && line["ended_as"] == "done" && line["text"].as_str().unwrap().contains(text)
    };
    for (handler, text) in [("greeter", "hello from a script of 0.4.0"), ("dns", "A: 192.0.2.2")] {
        node.logs(text, 1, |line| says(line, handler, text)).await;
    }
    assert_eq!(node.logs("its next run", 1, |line| says(line, "counter", "")).await[0]["text"], "run 6");
    node.logs("what it owed", 1, |line| says(line, "hook", "") && line["delivery"] == "hook/20").await;
    assert_orders_and_history(&node).await;

    assert_eq!(node.told(&["maintenance", "off", "--server", "web1"]).await.0, Some(0));
    node.logs("its return to DNS", 1, |line| says(line, "dns", "A: 192.0.2.1 192.0.2.2")).await;
    node.logs("the incident's end", 1, |line| says(line, "people", "turn")).await;
    assert_eq!(node.logged(|line| says(line, "people", "exited with")), Vec::<Line>::new(), "it was reported before");
    assert_publishers(&node, &["dns"]).await;
    assert_undamaged(&node, &setup.state_dir);
}

/// The node was stopped after an outage of `www` on `web3`. A webhook had refused both events, and another had given one up.
#[tokio::test]
async fn state_directory_of_0_5_0_opens_whole() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let url = format!("http://{}", website.address());
    let hook = format!(
        "on = [\"app-*\"]\nconfig = {{ url = \"{url}/\" }}\n[[handler.http]]\nallow = \"{url}\"\nmethods = [\"POST\"]\n\
         allow_private = [\"127.0.0.1/32\"]"
    );
    let setup = site
        .setup("web1", "127.0.0.1:0")
        .app(&website, "192.0.2.1", APP)
        .handler_from("hook", "builtin:webhook", &hook)
        .handler_from("broken", "builtin:webhook", QUIET);
    restore("0.5.0", &setup.state_dir).await;
    warm_cache::copy_to(&setup.state_dir.join("cache"));
    // Reports reach back 90 days, so the history moves to an hour ago.
    let path = setup.state_dir.join("uptime");
    let [segment] = <[Segment; 1]>::try_from(decode(&fs::read(&path).unwrap())).unwrap();
    let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    fs::write(path, Segment { start: Wall(now - 3_600_000), ..segment }.encode()).unwrap();
    let node = start(&site, &setup);

    let owed = site.until("its deliveries", found(async || client::deliveries(&setup.socket).await.ok())).await;
    assert_eq!(owed.pending.iter().map(|it| it.delivery.as_str()).take(2).collect::<Vec<_>>(), ["hook/4", "hook/8"]);
    assert!(owed.dead.iter().any(|it| it.delivery == "broken/5"), "{owed:?}");
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;

    let _other = site.start(&site.setup("web2", "127.0.0.1:0").seed(node.address().await));
    let is_owed = |line: &Line| line["delivery"] == "hook/4" || line["delivery"] == "hook/8";
    let delivered =
        node.logs("what it owed", 2, |it| has_ended(it, "hook") && it["ended_as"] == "done" && is_owed(it)).await;
    assert_eq!(delivered.iter().map(|line| &line["delivery"]).collect::<Vec<_>>(), ["hook/4", "hook/8"]);
    assert_eq!(node.told(&["get", "motd"]).await, (Some(0), "hello\n".into(), String::new()));
    let (_, uptime, _) = node.told(&["uptime"]).await;
    assert!(uptime.contains("the check failed (status 503, expected 200-399); left DNS after 2 s"), "{uptime}");
    assert_publishers(&node, &[]).await;
    assert_undamaged(&node, &setup.state_dir);
}

/// All nodes were killed while `www` was down on `web3`. The chat had an open incident, and a webhook's feed had the event.
#[tokio::test]
async fn state_directory_of_0_6_0_opens_whole() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let url = format!("http://{}", website.address());
    let section = |config: &str| {
        format!(
            "on = [\"app-*\"]\nconfig = {{ {config} }}\n[[handler.http]]\nallow = \"{url}\"\nmethods = [\"POST\"]\n\
             allow_private = [\"127.0.0.1/32\"]"
        )
    };
    let setup = site
        .setup("web1", "127.0.0.1:0")
        .app(&website, "192.0.2.1", APP)
        .handler_from("people", "builtin:notify", &section(&format!("service = \"ntfy\", url = \"{url}/chat\"")))
        .handler_from("hook", "builtin:webhook", &section(&format!("url = \"{url}/hook\"")));
    restore("0.6.0", &setup.state_dir).await;
    warm_cache::copy_to(&setup.state_dir.join("cache"));

    let node = start(&site, &setup);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    let seed = node.address().await;
    let _others = [("web2", "192.0.2.2"), ("web3", "192.0.2.3")]
        .map(|(name, address)| site.start(&site.setup(name, "127.0.0.1:0").seed(seed).app(&website, address, APP)));

    // The others have new disks, so only this directory knows of the outage.
    for (handler, text) in [("people", "All clear: www is up on web3"), ("hook", "app-up sent")] {
        let runs = node.logs(text, 1, |line| is_news(line, handler)).await;
        assert!(runs[0]["text"].as_str().unwrap().contains(text), "{runs:?}");
    }
    assert_eq!(node.told(&["get", "motd"]).await, (Some(0), "hello\n".into(), String::new()));
    assert_undamaged(&node, &setup.state_dir);
}

/// Whether `handler` has sent something else than the weekly reminder. That is due from the first Monday after a fixture was made.
fn is_news(line: &Line, handler: &str) -> bool {
    let is_reminder = line["event_id"].as_str().is_some_and(|id| id.starts_with("incident/reminder/"));
    has_ended(line, handler) && line["ended_as"] == "done" && !is_reminder
}

/// All nodes were killed after a failed drill had been recorded. It counts only for the same check and publisher, so this
/// test has fixed ports. Nothing needs to listen there.
#[tokio::test]
async fn state_directory_of_0_7_0_opens_whole() {
    let site = Site::new();
    let dns = format!(
        "provider = \"powerdns\"\napi = \"http://127.0.0.1:9\"\nzone = \"example.org\"\nrecord = \"www\"\ntoken_file = {:?}",
        site.write_private("pdns.key", KEY)
    );
    let check = r#"{ http = "http://127.0.0.1:9/", headers = { Host = "www.example.org" }, follow_redirects = true }"#;
    let setup = site.setup("web1", "127.0.0.1:0").app_checked(check, APP).short_handler(&dns);
    restore("0.7.0", &setup.state_dir).await;
    warm_cache::copy_to(&setup.state_dir.join("cache"));

    let node = start(&site, &setup);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    let drill = node.shows("the drill", |status| status.drills.first().cloned()).await;
    assert_eq!((drill.result.as_str(), drill.reason.as_str()), ("failed", "the check still passes"));
    assert_undamaged(&node, &setup.state_dir);
}

/// All nodes were killed while the application on web3 was down. The incidents also have the tombstone of a fourth server,
/// which had been forgotten.
#[tokio::test]
async fn state_directory_of_0_8_0_opens_whole() {
    assert_incident_and_value_survive("0.8.0").await;
}

/// The same without a fourth server.
#[tokio::test]
async fn state_directory_of_0_9_0_opens_whole() {
    assert_incident_and_value_survive("0.9.0").await;
}

/// The same.
#[tokio::test]
async fn state_directory_of_0_10_0_opens_whole() {
    assert_incident_and_value_survive("0.10.0").await;
}

/// The same.
#[tokio::test]
async fn state_directory_of_0_11_0_opens_whole() {
    assert_incident_and_value_survive("0.11.0").await;
}

/// The same. `released_0_12` tests what else this directory has.
#[tokio::test]
async fn state_directory_of_0_12_0_opens_whole() {
    assert_incident_and_value_survive("0.12.0").await;
}

async fn assert_incident_and_value_survive(release: &str) {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let url = format!("http://{}", website.address());
    let section = format!(
        "on = [\"app-*\"]\nconfig = {{ service = \"ntfy\", url = \"{url}/chat\" }}\n[[handler.http]]\nallow = \"{url}\"\n\
         methods = [\"POST\"]\nallow_private = [\"127.0.0.1/32\"]"
    );
    let setup = site.setup("web1", "127.0.0.1:0").app(&website, "192.0.2.1", APP);
    let setup = setup.handler_from("people", "builtin:notify", &section);
    restore(release, &setup.state_dir).await;
    warm_cache::copy_to(&setup.state_dir.join("cache"));

    let node = start(&site, &setup);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    let seed = node.address().await;
    let _others = [("web2", "192.0.2.2"), ("web3", "192.0.2.3")]
        .map(|(name, address)| site.start(&site.setup(name, "127.0.0.1:0").seed(seed).app(&website, address, APP)));

    // The others have new disks, so only this directory knows of the outage.
    let runs = node.logs("the all-clear", 1, |line| is_news(line, "people")).await;
    assert!(runs[0]["text"].as_str().unwrap().contains("All clear: www is up on web3"), "{runs:?}");
    assert_eq!(node.told(&["get", "motd"]).await, (Some(0), "hello\n".into(), String::new()));
    assert_undamaged(&node, &setup.state_dir);
}
