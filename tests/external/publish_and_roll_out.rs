//! From an author to five servers through Debian's `docker-registry`, with one command for each step.

use std::fs;

use picored_testkit::components::marked;
use picored_testkit::handler_command::{refused, runs};
use picored_testkit::laptop::Laptop;
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::tls::file;

use crate::registry::Registry;

const NAMES: [&str; 5] = ["web1", "web2", "web3", "web4", "web5"];

#[tokio::test]
async fn published_handler_is_installed_upgraded_and_rolled_back_on_five_servers() {
    let (registry, site) = (Registry::start(), Site::new().on_lan());
    let (author, laptop) = (Laptop::new(&site, "author"), Laptop::new(&site, "laptop"));
    author.keygen("acme.key");
    let trust = format!("--ca-file={}", file("ca2.pem").display());
    let publish = |tag: &str, component: &[u8], signing: &str| {
        fs::write(author.path("told.wasm"), component).unwrap();
        let reference = registry.reference(tag);
        let words = ["handler", "publish", &reference, "told.wasm", "--untested", signing, &trust];
        let published = author.command(&words).output().unwrap();
        assert!(published.status.success(), "{published:?}");
        format!("{reference} {trust}")
    };

    // The servers are not told how to reach the registry, only whose signature to require.
    let rules = format!("[[registry]]\nrequire = \"minisign\"\nkeys = [{:?}]\n", author.path("acme.key.pub"));
    let addresses = NAMES.map(|_| free_address("127.0.0.1"));
    let setup = |index: usize| -> Setup {
        let lines = format!("{rules}{}", laptop.section());
        let mut setup = site.setup(NAMES[index], addresses[index]);
        setup.profile = "local";
        setup.seed(addresses[0]).seed(addresses[1]).in_cluster(&lines)
    };
    let mut nodes: Vec<_> = (0..NAMES.len()).map(|index| site.start(&setup(index))).collect();
    for node in &nodes {
        node.sees(&NAMES).await;
    }
    drop(nodes.pop());
    nodes[0].notices("member-down", "web5").await;

    let (old, new) = (marked("old."), marked("new."));
    let added =
        laptop.changes(&site, &nodes[0], &format!("add told {} --on app-*", publish("1.0", &old, "--key=acme.key")));
    let steps: Vec<_> = added["rollout"]["nodes"].as_array().unwrap().iter().map(|node| &node["step"]).collect();
    assert_eq!(steps, ["done", "done", "done", "done", "offline"]);
    nodes.push(site.start(&setup(4)));
    for node in &nodes {
        runs(node, &old).await;
    }

    let unsigned =
        laptop.handler(&nodes[1], &format!("upgrade told {}", publish("6.6", &marked("bad."), "--unsigned")));
    assert!(refused(&unsigned).contains("requires the author's signature"), "{unsigned:?}");

    laptop.changes(&site, &nodes[4], &format!("upgrade told {}", publish("1.1", &new, "--key=acme.key")));
    for node in &nodes {
        runs(node, &new).await;
    }

    drop(registry);
    laptop.changes(&site, &nodes[2], "rollback told");
    for node in &nodes {
        runs(node, &old).await;
    }
}
