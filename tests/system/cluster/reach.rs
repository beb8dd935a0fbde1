//! A node that the others cannot reach reports it.

use picored_testkit::node::is;
use picored_testkit::site::{Site, free_address};

#[tokio::test]
async fn a_node_with_a_wrong_advertise_reports_it() {
    let site = Site::new();
    let first = site.start(&site.setup("n1", "127.0.0.1:0"));
    first.joined().await;
    let mut setup = site.setup("n2", "127.0.0.2:0").seed(first.address().await);
    let nowhere = free_address("127.0.0.99");
    setup.advertise = Some(nowhere);
    let second = site.start(&setup);
    let is_problem = |line: &_| is(line, "picored::node", "problem");
    let lines = second.logs("that no other node reaches it", 2, is_problem).await;
    let mut kinds: Vec<_> = lines.iter().map(|line| line["what"].as_str().unwrap()).collect();
    kinds.sort_unstable();
    assert_eq!(kinds, ["tcp", "udp"]);
    assert!(lines.iter().all(|line| line["text"].as_str().unwrap().contains(&nowhere.to_string())), "{lines:?}");
    let text = second.told(&["status"]).await.1;
    assert!(text.contains(&format!(" ago): n1 cannot reach this server at {nowhere} over TCP")), "{text}");
    assert!(first.logged(is_problem).is_empty());
}
