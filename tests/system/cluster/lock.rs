//! `picored.lock` says which component a handler may run. A component that asks for more waits for approval. A kill at
//! any moment of an upgrade leaves the old or the new version, complete.
//!
//! `PICORED_KILLS` sets the number of kills, and `PICORED_SEED` changes their moments.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use picored::admin::Provenance;
use picored::admin::client;
use picored_core::types::name::HandlerName;
use picored_core::types::status::HandlerStatus;
use picored_testkit::components::{marked, variant, version};
use picored_testkit::handler_command::runs;
use picored_testkit::node::is;
use picored_testkit::site::{Site, fixture};
use picored_testkit::warm_cache::precompile;
use rustix::process::Signal;
use serde_json::Value;

use super::upgrade::{prove, said, setup, stop, upgrade};

/// The entry of the handler `told`.
fn locked(site: &Site) -> Value {
    let text = fs::read_to_string(site.path("n1.state/picored.lock")).unwrap();
    serde_json::from_str::<Value>(&text).unwrap()["told"].take()
}

#[tokio::test]
async fn a_component_that_asks_for_more_waits_for_approval() {
    let site = Site::new();
    let (old, more) = (marked("old."), site.path("more.wasm"));
    fs::copy(fixture("echo"), &more).unwrap();
    let (own, new) = (version(&old), version(&fs::read(&more).unwrap()));
    let setup = setup(&site, &old, "");
    let node = site.start(&setup);
    runs(&node, &old).await;
    let refused = node.told(&["handler", "approve", "told", &new]).await;
    let reason = format!("no component {new} of told waits to be approved");
    assert!(refused.0 == Some(1) && refused.2.contains(&reason), "{refused:?}");

    let held = format!(
        "{} (echo 0.1.0) waits for approval: it asks for more than the one that runs\n  new: import picored:handler/cluster\n  \
         new: import wasi:config/store\nto approve it: picored handler approve told {}\n",
        &new[..12],
        new
    );
    let done = node.told(&["handler", "upgrade", "told", more.to_str().unwrap()]).await;
    assert_eq!(done, (Some(1), format!("told still runs {own}\n{held}"), String::new()));
    assert_eq!(locked(&site)["held"]["sha256"], new);
    stop(node).await;

    // It still waits after a restart, and all commands show it.
    let node = site.start(&setup);
    runs(&node, &old).await;
    let lines = node.logs("what it holds", 1, |line| is(line, "picored::handler", "upgrade-held")).await;
    let approval = ["handler", "approve", "told", &new];
    assert_eq!(lines[0]["remedy"], format!("picored {}", approval.join(" ")));
    let (_, list, _) = node.told(&["handler", "list"]).await;
    assert!(list.contains(&format!("\n  version {}", &own[..12])) && list.contains(", pinned until"), "{list}");
    assert!(list.contains(&format!("\ntold: {held}")), "{list}");
    assert!(node.told(&["status"]).await.1.contains("a new component of told waits for approval: "));

    // Only the exact component can be approved.
    for wrong in [&own[..], &new[..16]] {
        assert_eq!(node.told(&["handler", "approve", "told", wrong]).await.0, Some(1));
    }
    let done = node.told(&approval).await;
    assert_eq!(done, (Some(0), format!("told now runs {new}; before, it ran {own}\n"), String::new()));
    node.shows_handler("told", "that nothing is held", |shown| shown.held.is_none() && shown.pin == "pinned").await;
    // A component without more rights takes over at once.
    assert_eq!(upgrade(&node, "told", variant("echo", 1)).await.unwrap().held, None);
    stop(node).await;
}

#[tokio::test]
async fn another_file_in_the_config_needs_approval_for_more_rights() {
    let site = Site::new();
    let (old, more) = (marked("old."), site.path("more.wasm"));
    fs::copy(fixture("echo"), &more).unwrap();
    let new = fs::read(&more).unwrap();
    let node = site.start(&setup(&site, &old, ""));
    runs(&node, &old).await;
    site.write(&site.setup("n1", "127.0.0.1:0").handler("told", &more, ""));
    let upgrading = ["handler", "upgrade", "told", more.to_str().unwrap()];
    let (code, _, refused) = node.reload(&[]).await;
    assert_eq!(code, Some(1));
    for words in ["picored:handler/cluster", &format!("picored {}", upgrading.join(" "))] {
        assert!(refused.contains(words), "{words}: {refused}");
    }
    runs(&node, &old).await;

    // After approval, the config may name it.
    assert_eq!(node.told(&upgrading).await.0, Some(1));
    assert_eq!(node.told(&["handler", "approve", "told", &version(&new)]).await.0, Some(0));
    let (_, list, _) = node.told(&["handler", "list"]).await;
    assert!(list.contains(&format!("\n  installed from file:{}\n", more.display())), "{list}");
    assert_eq!(node.reload(&[]).await.0, Some(0));
    runs(&node, &new).await;
    stop(node).await;
}

#[tokio::test]
async fn another_source_gains_no_right_by_a_restart() {
    let file = |name: &str| format!("file:{}", fixture(name).display());
    for old in ["builtin:webhook".to_owned(), file("ok")] {
        let site = Site::new();
        let setup = |source: &str| site.setup("n1", "127.0.0.1:0").handler_from("told", source, "");
        let node = site.start(&setup(&old));
        node.shows_handler("told", "what runs", |shown| shown.state == "ready").await;
        let before = node.status().await.handlers.remove(0).version;
        stop(node).await;

        let is_told = |shown: &HandlerStatus| {
            let mut gains = shown.held.iter().flat_map(|held| &held.gains);
            shown.version == before && gains.any(|gain| gain.right == "import wasi:http/outgoing-handler")
        };
        for _ in 0..2 {
            let node = site.start(&setup(&file("fetch-wasi")));
            node.shows_handler("told", "the old component, and what the new one would gain", is_told).await;
            stop(node).await;
        }
        let node = site.start(&setup(&file("ok")));
        runs(&node, &fs::read(fixture("ok")).unwrap()).await;
        stop(node).await;
    }
}

#[tokio::test]
async fn a_file_needs_the_signature_of_the_component_it_replaces() {
    let site = Site::new();
    let key = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/signatures/acme.pub");
    let rules = format!("[[registry]]\nprefix = \"a.example\"\nrequire = \"minisign\"\nkeys = [{key:?}]");
    let node = site.start(&site.setup("n1", "127.0.0.1:0").handler_from("told", "builtin:webhook", &rules));
    node.shows_handler("told", "what runs", |shown| shown.pin == "builtin").await;
    let (file, config) = (site.path("unsigned.wasm"), site.path("n1.toml"));
    fs::write(&file, marked("new.")).unwrap();
    let upgrading = ["handler", "upgrade", "told", file.to_str().unwrap()];
    let by_config = [&upgrading[..], &["--config", config.to_str().unwrap()]].concat();

    // First a fetched component, and then a signed file that replaces it.
    let (name, signed) = (HandlerName::new("told").unwrap(), marked("sign"));
    for origin in ["oci://a.example/told:1", "file:/signed.wasm"] {
        let origin = Provenance { reference: Some(origin.into()), signer: Some("minisign key 1".into()) };
        let change = client::upgrade(node.socket(), &name, signed.clone(), &origin).await.unwrap();
        if change.held.is_some() {
            assert_eq!(node.told(&["handler", "approve", "told", &version(&signed)]).await.0, Some(0));
        }
        for (arguments, reason) in
            [(&by_config[..], "the config requires a signature"), (&upgrading[..], "name the config with --config")]
        {
            let (code, _, refused) = node.told(arguments).await;
            assert!(code == Some(1) && refused.contains(reason), "{origin:?}: {refused}");
        }
    }
    runs(&node, &signed).await;
    stop(node).await;
}

#[tokio::test]
async fn a_signature_that_is_required_later_applies_to_what_waits_and_runs() {
    let (site, name) = (Site::new(), HandlerName::new("told").unwrap());
    let node = site.start(&setup(&site, &marked("old."), ""));
    runs(&node, &marked("old.")).await;
    let upload = async |mark: &str, signer: Option<&str>| {
        let origin =
            Provenance { reference: Some(format!("oci://a.example/{mark}:1")), signer: signer.map(Into::into) };
        client::upgrade(node.socket(), &name, marked(mark), &origin).await.unwrap();
    };
    let approve = async |mark: &str| node.told(&["handler", "approve", "told", &version(&marked(mark))]).await;
    let warns = async || node.told(&["status"]).await.1.contains("without the verified signature");
    upload("runs", None).await;
    assert_eq!(approve("runs").await.0, Some(0));
    upload("next", None).await;
    assert!(!warns().await);

    let key = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/signatures/acme.pub");
    site.write(&setup(&site, &marked("old."), &format!("[[registry]]\nrequire = \"minisign\"\nkeys = [{key:?}]")));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let (code, _, error) = approve("next").await;
    assert!(code == Some(1) && error.contains("upgrade told oci://a.example/next:1"), "{error}");
    assert!(warns().await);

    upload("runs", Some("minisign key 1")).await;
    assert!(!warns().await);
    upload("next", Some("minisign key 1")).await;
    assert_eq!(approve("next").await.0, Some(0));
    stop(node).await;
}

#[tokio::test]
async fn a_rollback_warns_if_it_loses_the_signature() {
    let name = HandlerName::new("told").unwrap();
    for (signers, warns) in [([None, Some("key")], true), ([Some("key"); 2], false), ([None; 2], false)] {
        let site = Site::new();
        let node = site.start(&setup(&site, &marked("old."), ""));
        runs(&node, &marked("old.")).await;
        for (mark, signer) in ["runs", "next"].into_iter().zip(signers) {
            let origin =
                Provenance { reference: Some(format!("oci://a.example/b:{mark}")), signer: signer.map(Into::into) };
            if client::upgrade(node.socket(), &name, marked(mark), &origin).await.unwrap().held.is_some() {
                assert_eq!(node.told(&["handler", "approve", "told", &version(&marked(mark))]).await.0, Some(0));
            }
            prove(&node, "told").await;
        }
        let (code, _, error) = node.told(&["handler", "rollback", "told"]).await;
        assert_eq!((code, error.contains("without a verified signature")), (Some(0), warns), "{signers:?}: {error}");
        runs(&node, &marked("runs")).await;
        stop(node).await;
    }
}

#[tokio::test]
async fn a_changed_file_waits_for_approval_after_a_restart() {
    let site = Site::new();
    let (old, new) = (marked("old."), marked("new."));
    let setup = setup(&site, &old, "");
    let node = site.start(&setup);
    runs(&node, &old).await;
    node.logs("that it is pinned", 1, |line| is(line, "picored::handler", "pinned")).await;
    let origin = Provenance { reference: Some("oci://a.example/b:1".into()), signer: Some("somebody".into()) };
    let name = HandlerName::new("told").unwrap();
    let change = client::upgrade(node.socket(), &name, marked("sent"), &origin).await.unwrap();
    assert_eq!(change.held.unwrap().reason, "it comes from another repository");
    assert_eq!(node.told(&["handler", "approve", "told", &version(&marked("sent"))]).await.0, Some(0));
    let entry = locked(&site);
    let pinned = &entry["pinned"];
    assert_eq!([&pinned["sha256"], &entry["before"]["sha256"]], [&version(&marked("sent")), &version(&old)]);
    assert_eq!([&pinned["reference"], &pinned["signer"], &pinned["name"]], ["oci://a.example/b:1", "somebody", "ok"]);
    stop(node).await;

    fs::write(site.path("told.wasm"), &new).unwrap();
    let node = site.start(&setup);
    let is_held = |shown: &HandlerStatus| shown.held.as_ref().is_some_and(|held| held.version == version(&new));
    node.shows_handler("told", "what is held", is_held).await;
    runs(&node, &marked("sent")).await;
    stop(node).await;

    // A damaged lock pins nothing, so the component that ran waits for approval.
    let lock = site.path("n1.state/picored.lock");
    fs::write(&lock, "{").unwrap();
    let node = site.start(&setup);
    node.shows_handler("told", "the damage", |shown| shown.state.contains("picored.lock is damaged")).await;
    let sent = version(&marked("sent"));
    let waits = |shown: &HandlerStatus| shown.held.as_ref().is_some_and(|held| held.version == sent);
    node.shows_handler("told", "what waits", waits).await;
    stop(node).await;
    let node = site.start(&setup);
    node.shows_handler("told", "that it still waits", waits).await;
    assert_eq!(node.told(&["handler", "approve", "told", &sent]).await.0, Some(0));
    runs(&node, &marked("sent")).await;
    stop(node).await;
    fs::remove_file(&lock).unwrap();
    let node = site.start(&setup);
    runs(&node, &new).await;
    said(&node, "new.").await;
    stop(node).await;
}

#[tokio::test]
async fn a_kill_in_the_middle_of_an_upgrade_leaves_the_old_or_the_new() {
    let kills = std::env::var("PICORED_KILLS").map_or(8, |kills| kills.parse().unwrap());
    let mut dice = std::env::var("PICORED_SEED").map_or(1_u64, |seed| seed.parse().unwrap());
    let site = Site::new();
    // Once the components are compiled, an upgrade mostly writes and renames files.
    let components = [marked("0000"), marked("0001"), marked("0002")];
    let setup = setup(&site, &components[0], "");
    let mut node = site.start(&setup);
    runs(&node, &components[0]).await;
    for component in &components[1..] {
        precompile(&setup.state_dir, component).await;
    }
    let mut usual = Duration::ZERO;
    for number in [1, 2, 0, 1, 0] {
        let begun = Instant::now();
        upgrade(&node, "told", components[number].clone()).await.unwrap();
        usual = begun.elapsed();
    }
    let (mut old, mut taken) = (components[0].clone(), 0);
    for life in 1..=kills {
        let new = components.iter().cycle().skip_while(|it| **it != old).nth(1).unwrap().clone();
        let (socket, sent, name) = (node.socket().to_owned(), new.clone(), HandlerName::new("told").unwrap());
        let upgrading =
            tokio::spawn(async move { client::upgrade(&socket, &name, sent, &Provenance::default()).await });
        // The sleep waits for nothing: it kills the node at another moment each time. A fixed stage would miss the
        // writes and renames between the visible stages, which a kill could interrupt.
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        tokio::time::sleep(usual.mul_f64(1.5 * (dice >> 33) as f64 / f64::from(1_u32 << 31))).await;
        node.signal(Signal::KILL);
        node.end().await;
        let was_told = upgrading.await.unwrap().is_ok();

        // The pinned component exists and is complete, before any repair.
        let pinned = locked(&site)["pinned"]["sha256"].as_str().unwrap().to_owned();
        let copy = fs::read(site.path("n1.state/handlers/told").join(format!("{pinned}.wasm"))).unwrap();
        assert_eq!(version(&copy), pinned, "life {life}");
        assert!(copy == new || (copy == old && !was_told), "life {life}: the reported version runs");
        node = site.start(&setup);
        runs(&node, &copy).await;
        taken += usize::from(copy == new);
        old = copy;
    }
    stop(node).await;
    println!("{kills} kills: {taken} upgrades had come through, {usual:?} being usual");
    assert!(kills < 100 || (taken > 0 && taken < kills), "some upgrades came through, and some did not");
}
