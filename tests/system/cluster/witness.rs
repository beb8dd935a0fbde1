//! One of two nodes dies. The witness decides what the other one does.

use picored_testkit::node::{holds, is};
use picored_testkit::site::{Site, fixture, free_address};
use picored_testkit::tcp::Listener;
use picored_testkit::website::Website;
use rustix::process::Signal;

const APP: &str = "interval = \"100ms\"\nrise = 1\nfall = 1";
const HANDLER: &str = "on = [\"app-*\", \"reconcile\"]\npublishes = true";

#[tokio::test]
async fn the_survivor_of_two_acts_while_the_witness_answers() {
    let site = Site::new();
    let answering = Listener::new().serve_nothing();
    let witness = answering.address();
    let ((first, _), (second, _)) = (Website::switched().await, Website::switched().await);
    let line = format!("witness = \"{witness}\"");
    let of = |name: &str, website: &Website, address: &str| {
        let setup = site.setup(name, free_address("127.0.0.1")).in_cluster(&line).app(website, address, APP);
        setup.handler("dns", &fixture("ok"), HANDLER)
    };
    let n1 = site.start(&of("n1", &first, "192.0.2.1"));
    let setup = of("n2", &second, "192.0.2.2").seed(n1.address().await);
    let n2 = site.start(&setup);
    holds(&n1, &["n1", "n2"]).await;

    n2.signal(Signal::KILL);
    n2.end().await;
    holds(&n1, &["n1"]).await;
    let n2 = site.start(&setup);
    holds(&n1, &["n1", "n2"]).await;

    answering.stop().await;
    n2.signal(Signal::KILL);
    n2.end().await;
    n1.logs("that it is silent", 1, |line| is(line, "picored::governor", "witness-down")).await;
    n1.shows("why it is held", |status| {
        let is_it =
            |hold: &&_| matches!(hold, picored_core::types::status::HoldStatus { reason, .. } if reason == "quorum");
        status.holds.iter().find(is_it).map(drop)
    })
    .await;
    let text = n1.told(&["status"]).await.1;
    assert!(text.contains("\n  majority   no, counted from 2 servers\n"), "{text}");
    assert!(text.contains(&format!("\n  witness    {witness}, down\n")), "{text}");
    holds(&n1, &["n1", "n2"]).await;
}
