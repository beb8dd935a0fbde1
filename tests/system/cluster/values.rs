//! Tags and cluster-wide values with real processes and the real command line.

use std::net::SocketAddr;

use picored_core::types::status::Status;
use picored_testkit::node::{Line, has_ended, is};
use picored_testkit::site::{Setup, Site, fixture, free_address};
use serde_json::Value;

const READS_RELEASE: &str = "run_on = \"every\"\nvalues = [\"release\"]";

fn is_value_set(line: &Line, value: &str) -> bool {
    is(line, "picored::event", "value-set") && line["key"] == "release" && line["value"] == value
}

fn has_state(status: &Status, name: &str, state: &str) -> Option<()> {
    status.members.iter().any(|member| member.name == name && member.state == state).then_some(())
}

#[tokio::test]
async fn values_and_tags_reach_every_server_and_survive_restarts() {
    let site = Site::new();
    let addresses: [SocketAddr; 3] = std::array::from_fn(|_| free_address("127.0.0.1"));
    let setup = |number: usize| -> Setup {
        let setup = site.setup(&format!("web{number}"), addresses[number - 1]);
        setup.seed(addresses[0]).seed(addresses[1])
    };
    let mut first = setup(1).handler("deploy", &fixture("ok"), READS_RELEASE);
    let third = setup(3).handler("deploy", &fixture("trap"), READS_RELEASE);
    let (web1, web2, web3) = (site.start(&first), site.start(&setup(2)), site.start(&third));
    for node in [&web1, &web2, &web3] {
        node.sees(&["web1", "web2", "web3"]).await;
        node.shows("a quorum", |status| status.quorum.then_some(())).await;
    }

    first.node = "tags = { zone = \"fra\" }".into();
    site.write(&first);
    assert_eq!(web1.reload(&[]).await.0, Some(0));
    web2.shows("the tag", |status| status.members[0].tags.get("zone").cloned()).await;
    let (_, listed, _) = web2.told(&["members", "--tag", "zone=fra"]).await;
    let rows: Vec<_> = listed.lines().skip(1).take_while(|line| !line.is_empty()).collect();
    assert!(matches!(rows[..], [row] if row.starts_with("web1") && row.contains("zone=fra")), "{listed}");

    let (code, json, error) = web2.told(&["set", "release", "v1+a", "--wait", "--json"]).await;
    let results = serde_json::from_str::<Value>(&json).unwrap_or_else(|_| panic!("{error}"))["results"].clone();
    assert_eq!([0, 1, 2].map(|index| results[index]["state"].clone()), ["done", "no-handler", "failed"], "{json}");
    assert!(code == Some(1) && error.contains("failed on web3"), "{error}");

    drop(web3);
    web2.shows("web3 down", |status| has_state(status, "web3", "down")).await;
    let (code, _, warning) = web2.told(&["set", "release", "v2"]).await;
    assert!(code == Some(0) && warning.contains("cannot reach web3"), "{warning}");
    web1.logs("the value", 1, |line| is_value_set(line, "v2")).await;
    let (code, table, _) = web2.told(&["unset", "other", "--wait"]).await;
    assert!(code == Some(1) && table.contains("web3    unreachable"), "{table}");

    // The writer is gone, and web1 has the value only from its disk.
    drop((web1, web2));
    let (web1, web3) = (site.start(&first), site.start(&third));
    web3.logs("the value", 1, |line| is_value_set(line, "v2")).await;
    web3.logs("a run", 1, |line| has_ended(line, "deploy")).await;
    assert_eq!(web3.told(&["get", "release"]).await.1, "v2\n");
    assert_eq!(web3.told(&["get"]).await.1, "KEY      VALUE  SET ON\nrelease  v2     web2\n");

    assert_eq!(web3.told(&["unset", "release"]).await.0, Some(0));
    web1.logs("the removal", 1, |line| is(line, "picored::event", "value-unset")).await;
    let (code, _, error) = web1.told(&["get", "release"]).await;
    assert!(code == Some(1) && error.contains("release is not set"), "{error}");
    assert_eq!(web1.told(&["set", "release", "a;b"]).await.0, Some(2));
}

#[tokio::test]
async fn strict_turns_the_warning_about_a_key_without_a_handler_into_an_error() {
    let site = Site::new();
    let node = site.start(&site.setup("web1", "127.0.0.1:0").handler("deploy", &fixture("ok"), READS_RELEASE));
    node.shows_handler("deploy", "that it is ready", |handler| handler.state == "ready").await;
    node.joined().await;
    let text = "no running server has a handler for relaese: did you mean release?\n";
    for (arguments, expected) in [
        (&["relaese", "v1", "--wait"][..], (Some(0), format!("warning: {text}"))),
        (&["relaese", "v1", "--wait", "--strict"], (Some(1), format!("error: {text}"))),
    ] {
        let (code, _, error) = node.told(&[&["set"], arguments].concat()).await;
        assert_eq!((code, error), expected);
    }
    assert_eq!(node.told(&["set", "release", "v1", "--wait", "--strict"]).await.0, Some(0));
    assert_eq!(node.told(&["set", "release", "v1", "--strict"]).await.0, Some(2));
}
