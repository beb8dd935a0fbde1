//! A server passes its own check, but no other node reaches it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use picored_testkit::node::{Node, holds, is};
use picored_testkit::site::{Site, fixture};
use picored_testkit::wait::found;
use picored_testkit::website::Website;

/// Starts websites at three public addresses with the same port, each with its switch.
async fn public() -> Vec<(Website, Arc<AtomicBool>)> {
    let mut websites = vec![Website::switched_at("127.0.43.1:0".parse().unwrap()).await];
    let port = websites[0].0.address().port();
    for last in [2, 3] {
        websites.push(Website::switched_at(SocketAddr::from(([127, 0, 43, last], port))).await);
    }
    websites
}

#[tokio::test]
async fn a_server_that_observers_cannot_reach_is_removed() {
    let site = Site::new();
    let own = Website::switched().await.0;
    let public = public().await;
    let url = format!("http://www.example.org:{}/", public[0].0.address().port());
    let app = format!("observers = 2\nobserve = \"{url}\"\ninterval = \"100ms\"\nrise = 1\nfall = 2");
    let of = |slot: usize| {
        let address = public[slot].0.address().ip().to_string();
        let setup = site.setup(&format!("n{}", slot + 1), "127.0.0.1:0").app(&own, &address, &app);
        setup.handler(
            "dns",
            &fixture("ok"),
            "on = [\"app-*\", \"reconcile\"]\nconfig = { record = \"www.example.org\" }\n\
             http = [{ allow = \"https://dns.example.org\" }]",
        )
    };
    let n1 = site.start(&of(0));
    let seed = n1.address().await;
    let n2 = site.start(&of(1).seed(seed));
    let n3 = site.start(&of(2).seed(seed));
    holds(&n1, &["n1", "n2", "n3"]).await;
    let sees = async |node: &Node<'_>, what: &'static str, times| {
        let about_n1 = |line: &picored_testkit::node::Line| is(line, "picored::health", what) && line["member"] == "n1";
        node.logs(what, times, about_n1).await
    };
    for observer in [&n2, &n3] {
        sees(observer, "observed-up", 1).await;
    }

    public[0].1.store(false, Ordering::SeqCst);
    for node in [&n1, &n2, &n3] {
        holds(node, &["n2", "n3"]).await;
    }
    let down = sees(&n2, "observed-down", 1).await;
    assert_eq!(down[0]["reason"], "status 503", "{down:?}");
    let members = async || n1.told(&["members"]).await.1.contains("www up, observed-down (127.0.43.1)").then_some(());
    site.until("n1 has the reports of both observers", found(members)).await;
    let text = n1.told(&["why", "www"]).await.1;
    let why = "its own check passes, but n2 and n3 cannot reach it (status 503)\n";
    assert!(text.contains("  n1  not in DNS  127.0.43.1  since ") && text.contains(why), "{text}");

    public[0].1.store(true, Ordering::SeqCst);
    holds(&n3, &["n1", "n2", "n3"]).await;
    sees(&n3, "observed-up", 2).await;
}
