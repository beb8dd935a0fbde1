//! An operator's own DNS script on real nodes: its upgrades are rehearsed, and its token stays with its API.

use std::fs;

use picored_testkit::components::version;
use picored_testkit::handler_command::{refused, runs};
use picored_testkit::http::{Recorder, response};
use picored_testkit::laptop::Laptop;
use picored_testkit::node::Node;
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::Website;
use picored_testkit::{script_engine, warm_cache};
use serde_json::{Value, json};

use super::upgrade::{said, stop, upgrade};

const TEMPLATE: &str = include_str!("../../../handlers-wasm/starters/script/dns/notify.js");

fn with_engine(setup: Setup) -> Setup {
    warm_cache::create_empty_state_dir(&setup.state_dir);
    script_engine::copy_to(&setup.state_dir.join("cache"));
    setup
}

fn laptop_with_engine(site: &Site) -> Laptop {
    let laptop = Laptop::new(site, "laptop");
    let cache = laptop.path(".cache/picored");
    warm_cache::create_empty_state_dir(&cache);
    fs::rename(cache.join("node.key"), cache.join("key")).unwrap();
    fs::rename(cache.join("cache"), cache.join("code")).unwrap();
    script_engine::copy_to(&cache.join("code"));
    laptop
}

/// An API whose record has the addresses of both servers.
fn api() -> Recorder {
    let record = |id| json!({ "id": id, "name": "www", "type": "A", "content": format!("192.0.2.{id}") });
    Recorder::start(move |_| response(200, "", &json!({ "records": [record(1), record(2)] }).to_string()))
}

/// Waits until a run on `node` would publish both servers.
async fn publishes_both(site: &Site, node: &Node<'_>) {
    let is_settled = found(async || {
        let (_, case, _) = node.told(&["handler", "run", "told", "--dry-run", "--write-case", "-"]).await;
        (case.contains("up to date") && case.contains("member = \"web1\"") && case.contains("member = \"web2\""))
            .then_some(())
    });
    site.until("both servers are published", is_settled).await;
}

#[tokio::test]
async fn version_that_cannot_remove_a_server_is_refused_by_upgrade_approval_rollout_and_reload() {
    let (site, api, (website, _)) = (Site::cold().on_lan(), api(), Website::switched().await);
    let (laptop, url) = (laptop_with_engine(&site), api.origin());
    let script = laptop.path("dns.js");
    fs::write(&script, TEMPLATE).unwrap();

    let grant = format!(
        "http = [{{ allow = '{url}', methods = ['GET', 'POST', 'DELETE'], allow_private = ['127.0.0.1/32'] }}]"
    );
    let section = format!("config = {{ api = '{url}', zone = 'example.org', record = 'www' }}\n{grant}");
    let addresses = [(); 2].map(|()| free_address("127.0.0.1"));
    let nodes = [1, 2].map(|number| {
        let setup = site.setup(&format!("web{number}"), addresses[number - 1]).seed(addresses[0]).seed(addresses[1]);
        let setup = setup.in_cluster(&(laptop.section() + &grant)).app(&website, &format!("192.0.2.{number}"), "");
        site.start(&with_engine(setup.handler("told", &script, &section)))
    });
    for node in &nodes {
        runs(node, TEMPLATE.as_bytes()).await;
        node.shows("a leader", |status| status.quorum.then_some(())).await;
        publishes_both(&site, node).await;
    }

    let (_, status, _) = nodes[0].told(&["status"]).await;
    assert!(
        status.contains("only if these requests change nothing") && status.contains("\n  access = \"read\"\n"),
        "{status}"
    );

    let broken = TEMPLATE.replace("${record.id}", "${item.id}");
    let error = upgrade(&nodes[0], "told", broken.clone().into()).await.unwrap_err();
    assert!(error.contains("in a rehearsal") && error.contains("item is not defined"), "{error}");

    let idle = TEMPLATE.replace("async removeRecord(record) {", "async removeRecord(record) { return;");
    let error = upgrade(&nodes[0], "told", idle.into()).await.unwrap_err();
    assert!(error.contains("the old version still runs") && error.contains("attempted no write"), "{error}");

    // This one asks for more, so it may send nothing before it is approved.
    let greedy = broken.replace("wants: [", "wants: [{ kind: 'tag', value: '*' },");
    let greedy = greedy.replace("/records`", "/records?greedy`");
    assert!(greedy.contains("?greedy"));
    assert!(upgrade(&nodes[0], "told", greedy.clone().into()).await.unwrap().held.is_some());
    assert!(api.seen().iter().all(|request| !request.contains("greedy")));
    let (_, _, error) = nodes[0].told(&["handler", "approve", "told", &version(greedy.as_bytes())]).await;
    assert!(error.contains("in a rehearsal"), "{error}");

    fs::write(laptop.path("told.toml"), format!("[[handler]]\nname = 'told'\nsource = 'file:new.js'\n{section}"))
        .unwrap();
    fs::write(laptop.path("new.js"), &broken).unwrap();
    let order = laptop.through(&nodes[0], "handler upgrade told --section told.toml --cluster=test/prod --yes");
    let error = refused(&tokio::process::Command::from(order).output().await.unwrap());
    assert!(error.contains("in a rehearsal"), "{error}");

    let config = site.path("web2.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("dns.js", "new.js")).unwrap();
    let (code, text, error) = nodes[1].reload(&[]).await;
    assert!(code == Some(1) && error.contains("item is not defined"), "{text}{error}");
    runs(&nodes[1], TEMPLATE.as_bytes()).await;

    fs::write(laptop.path("new.js"), TEMPLATE.replace("1.0.0", "1.1.0")).unwrap();
    let (code, text, error) = nodes[1].reload(&[]).await;
    assert!(code == Some(0) && !(text.clone() + &error).contains("could not tell"), "{text}{error}");

    fs::write(&script, TEMPLATE.replace("1.0.0", "1.1.0")).unwrap();
    let (code, text, error) = nodes[0].told(&["handler", "upgrade", "told", script.to_str().unwrap()]).await;
    assert!(code == Some(0) && text.contains("picored drill"), "{text}{error}");
    assert!(text.contains("the rehearsal of a removal passed"), "{text}");

    fs::write(&script, TEMPLATE.replace("api(\"DELETE\"", "api(\"GET\"")).unwrap();
    let (code, text, error) = nodes[0].told(&["handler", "upgrade", "told", script.to_str().unwrap()]).await;
    assert!(code == Some(0) && text.contains("the rehearsal could not tell"), "{text}{error}");
}

#[tokio::test]
async fn reload_and_upgrade_say_what_has_become_of_an_edited_script() {
    let site = Site::cold();
    let (file, script) = (site.path("told.js"), "export default (event) => event.kind;");
    fs::write(&file, script).unwrap();
    let node = site.start(&with_engine(site.setup("web1", "127.0.0.1:0").handler("told", &file, "on = ['app-*']")));
    runs(&node, script.as_bytes()).await;

    for (ending, is_valid) in [("// one", true), ("// two", true), ("{", false), ("// three", true)] {
        let edited = format!("{script}{ending}");
        fs::write(&file, &edited).unwrap();
        let (code, text, _) = node.reload(&[]).await;
        let approval = format!("picored handler approve told {}", version(edited.as_bytes()));
        assert!(code == Some(0) && text.contains("the old version still runs"), "{text}");
        assert_eq!([text.contains(&approval), text.contains("SyntaxError")], [is_valid, !is_valid], "{text}");
    }

    for (result, has_crashed) in [("event.app", false), ("evnt.app", true)] {
        fs::write(&file, script.replace("event.kind", result)).unwrap();
        let (code, text, error) = node.told(&["handler", "upgrade", "told", file.to_str().unwrap()]).await;
        assert!(code == Some(0) && text.contains("made-up") && !text.contains("rehearsal"), "{text}{error}");
        assert_eq!([text.contains("evnt is not defined"), text.contains("rollback")], [has_crashed; 2], "{text}");
    }
}

#[tokio::test]
async fn reload_says_why_a_publisher_in_a_new_file_was_not_rehearsed() {
    let (site, script) = (Site::cold(), "export default (event) => event.kind;");
    let (old, new) = (site.path("old.js"), site.path("new.js"));
    fs::write(&old, script).unwrap();
    fs::write(&new, format!("{script} // new")).unwrap();

    let setup = site.setup("web1", "127.0.0.1:0").handler("told", &old, "on = ['app-*']\npublishes = true");
    let node = site.start(&with_engine(setup.handler("alert", &old, "on = ['app-*']")));
    runs(&node, script.as_bytes()).await;

    for (edits, reason) in [
        (&[("app-*", "app-down")][..], None),
        (&[("old.js", "new.js")], Some("no second server could take the visitors")),
        (&[("new.js", "old.js"), ("app-down", "app-up")], Some("other settings have changed")),
    ] {
        let config = site.path("web1.toml");
        for (before, after) in edits {
            fs::write(&config, fs::read_to_string(&config).unwrap().replace(before, after)).unwrap();
        }
        let (code, text, error) = node.reload(&[]).await;
        let text = text + &error;
        assert!(code == Some(0) && text.contains("applied") && text.contains(reason.unwrap_or_default()), "{text}");

        let counts = ["has a new source. Run `picored drill`", "could not tell"].map(|it| text.matches(it).count());
        assert_eq!(counts, [usize::from(reason.is_some()); 2], "{text}");
    }
}

#[tokio::test]
async fn new_file_name_is_an_upgrade_with_a_probation() {
    let (site, good) = (Site::cold(), "export default (event) => event.kind;");
    let (better, broken) = (format!("{good} // new"), good.replace("event.kind", "evnt.kind"));
    for (file, script) in [("v1.js", good), ("v2.js", &better), ("v3.js", &broken)] {
        fs::write(site.path(file), script).unwrap();
    }
    let setup = with_engine(site.setup("web1", "127.0.0.1:0").handler("told", &site.path("v1.js"), ""));
    let node = site.start(&setup);
    said(&node, "reconcile").await;

    // The config only follows the first upgrade, which must keep its fallback.
    upgrade(&node, "told", better.into()).await.unwrap();
    for (before, after) in [("v1.js", "v2.js"), ("v2.js", "v3.js")] {
        let config = site.path("web1.toml");
        fs::write(&config, fs::read_to_string(&config).unwrap().replace(before, after)).unwrap();
        assert_eq!(node.reload(&[]).await.0, Some(0));
    }

    node.shows_handler("told", "a rollback", |it| it.upgrade.as_ref().is_some_and(|it| it.outcome == "rolled-back"))
        .await;
    runs(&node, good.as_bytes()).await;
    stop(node).await;

    let node = site.start(&site.setup("web1", "127.0.0.1:0").handler("told", &site.path("v3.js"), ""));
    runs(&node, good.as_bytes()).await;
}

#[tokio::test]
async fn reads_are_marked_only_with_their_own_flag() {
    let site = Site::new();
    let (laptop, url) = (Laptop::new(&site, "laptop"), api().origin());
    let delegation = format!("http = [{{ allow = '{url}', allow_private = ['127.0.0.1/32'] }}]");
    let node = site.start(&site.setup("web1", "127.0.0.1:0").in_cluster(&(laptop.section() + &delegation)));
    node.shows("a quorum", |status| status.quorum.then_some(())).await;

    let wants = ["GET", "PUT"].map(|method| json!({ "kind": "http", "value": format!("{method} {url}/zone") }));
    let description = json!({ "wants": wants, "attributes": { "writes": "dns" } }).to_string();
    let program = picored::handler::with_description(&super::programs::interpreter(), &description).unwrap();
    fs::write(laptop.path("dns.wasm"), program).unwrap();

    for (words, is_marked) in [
        ("add one dns.wasm --on app-down", false),
        ("upgrade one dns.wasm --set a=1", false),
        ("add two dns.wasm --on app-down --mark-reads", true),
        ("upgrade two dns.wasm --set a=1", true),
    ] {
        let changed = laptop.changes(&site, &node, words);
        assert_eq!(changed["section"].as_str().unwrap().contains("access = \"read\""), is_marked, "{changed}");
    }
}

#[tokio::test]
async fn second_host_gets_the_token_only_by_an_earlier_approval_or_the_operators_grant() {
    let echo = || Recorder::start(|request| response(200, "", &request.contains("Bearer ").to_string()));
    let (site, api, other) = (Site::cold(), echo().origin(), echo().origin());
    let script = format!(
        "const wants = [['http', 'GET {other}/'], ['http', 'GET {{api}}/'], ['config', 'api'], ['secret', 'bearer']];
         export const description = {{ wants: wants.map(([kind, value]) => ({{ kind, value }})) }};
         const hasToken = async (url) => (await fetch(url)).text();
         export default async () => `api ${{await hasToken('{api}')}}, other ${{await hasToken('{other}')}}`;"
    );
    let (file, token) = (site.path("told.js"), site.path("token"));
    fs::write(&file, &script).unwrap();
    fs::write(&token, "a-token-for-the-test").unwrap();

    let private = "allow_private = ['127.0.0.1/32']";
    let section = format!("provider = 'file:{}'\napi = '{api}'\ntoken_file = {token:?}\n{private}\n", file.display());
    let setup = |more: &str| site.setup("web1", "127.0.0.1:0").short_handler(&(section.clone() + more));
    let check = |more: &str| {
        let checked = crate::cli::command(&["check", "--config", site.write(&setup(more)).to_str().unwrap()]).output();
        String::from_utf8(checked.unwrap().stdout).unwrap()
    };
    let has_note = |more: &str| check(more).contains("note: handler told was approved to send its token");
    for (host, hides_token) in [(&api, true), (&other, false)] {
        let text = check(&format!("[[handler.http]]\nallow = '{host}'\n{private}"));
        assert_eq!(text.contains("without its token"), hides_token, "{text}");
    }

    let node = site.start(&with_engine(setup("")));
    node.shows_handler("told", "that it waits", |shown| shown.held.is_some()).await;
    node.told(&["handler", "approve", "told", &version(script.as_bytes())]).await;
    said(&node, "api true, other false").await;

    // Without the API's want, the other host would be the only one.
    let moved = script.replace("['http', 'GET {api}/'], ", "");
    assert!(upgrade(&node, "told", moved.into()).await.unwrap().held.is_some());

    let own = format!("[[handler.http]]\nallow = '{other}'\n{private}\n");
    assert!(!has_note(&format!("{own}auth = {{ scheme = 'bearer', secret = 'told-token' }}")));
    node.reload(&[]).await;
    said(&node, "api true, other true").await;
    stop(node).await;

    // This is the lock as 0.6.0 writes it.
    let path = setup("").state_dir.join("picored.lock");
    let mut lock: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    lock["told"]["pinned"]["enforced"].as_object_mut().unwrap().remove("token_requests").unwrap();
    fs::write(path, lock.to_string()).unwrap();
    assert!(has_note("") && !has_note(&own));

    let node = site.start(&setup(""));
    said(&node, "api true, other true").await;
    upgrade(&node, "told", script.replace("`api ", "`new ").into()).await.unwrap();
    said(&node, "new true, other true").await;
}
