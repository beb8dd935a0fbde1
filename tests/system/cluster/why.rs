//! Every node can explain a DNS record: which node wrote it, and why a member is not in it.

use picored_testkit::site::{Site, fixture};
use picored_testkit::wait::found;
use picored_testkit::website::Website;
use rustix::process::Signal;
use serde_json::Value;

const APP: &str = "interval = \"100ms\"\nrise = 1\nfall = 1";
const HANDLER: &str = "on = [\"app-*\", \"reconcile\"]\nconfig = { record = \"www.example.org\" }\n\
                       http = [{ allow = \"https://dns.example.org\" }]";

#[tokio::test]
async fn every_node_explains_the_record() {
    let site = Site::new();
    let (mut nodes, mut websites, mut seed) = (Vec::new(), Vec::new(), None);
    let mut setups = Vec::new();
    for number in 1..=3 {
        let (website, is_well) = Website::switched().await;
        let mut setup = site.setup(&format!("n{number}"), "127.0.0.1:0");
        if let Some(seed) = seed {
            setup = setup.seed(seed);
        }
        let setup = setup.app(&website, &format!("192.0.2.{number}"), APP).handler("dns", &fixture("ok"), HANDLER);
        let node = site.start(&setup);
        seed = Some(node.address().await);
        nodes.push(node);
        setups.push(setup);
        websites.push((website, is_well));
    }
    let published = |why: &Value| -> Vec<String> {
        let members = why["members"].as_array().into_iter().flatten();
        members.filter(|it| it["published"] == true).map(|it| it["member"].as_str().unwrap().to_owned()).collect()
    };
    // While the three nodes start, the runner may change once more. Then another node has written the same.
    let all_tell = async |what: &str, expected: &[&str]| {
        let ask = async || {
            let mut writers = Vec::new();
            for node in &nodes {
                let why: Value = serde_json::from_str(&node.told(&["why", "www", "--json"]).await.1).ok()?;
                writers.push((why["receipts"][0]["node"].clone(), why["receipts"][0]["revision"].clone()));
                (published(&why) == expected).then_some(())?;
            }
            writers.windows(2).all(|pair| pair[0] == pair[1]).then_some(())
        };
        site.until(what, found(ask)).await;
    };
    all_tell("all three are published", &["n1", "n2", "n3"]).await;
    websites[1].1.store(false, std::sync::atomic::Ordering::SeqCst);
    all_tell("n2 is not", &["n1", "n3"]).await;
    for node in &nodes {
        let (_, events, _) = node.told(&["events"]).await;
        assert!(events.contains("  www went out of service on n2: the check failed (status 503"), "{events}");
        assert!(events.contains("  n2 left DNS (www.example.org)\n"), "{events}");
    }
    let (code, text, _) = nodes[2].told(&["why", "www"]).await;
    assert_eq!(code, Some(0));
    assert!(text.starts_with("www (www.example.org): 2 of 3 servers in DNS\n  n1  in DNS      192.0.2.1\n"), "{text}");
    assert!(text.contains("\n  n2  not in DNS  192.0.2.2  since "), "{text}");
    assert!(text.contains(" ago): its check fails (status 503") && text.contains("\n  confirmed by n"), "{text}");
    let (_, text, _) = nodes[2].told(&["why", "n2", "--history"]).await;
    assert!(text.starts_with("n2 (127.0.0.1:") && text.contains(" is alive\n  www  not in DNS  192.0.2.2  "), "{text}");
    assert!(text.contains("app-down     www on n2"), "{text}");
    let has_outage = async |arguments: &[&str]| {
        let is_outage = |line: &str| line.contains("www on n2  ") && line.contains("the check failed (status 503");
        site.until(
            "the outage is listed",
            found(async || nodes[2].told(arguments).await.1.lines().any(is_outage).then_some(())),
        )
        .await;
    };
    has_outage(&["why", "n2", "--history"]).await;
    has_outage(&["uptime", "www", "--since", "1h"]).await;
    assert!(!nodes[2].told(&["why", "n1", "--history"]).await.1.contains("www on n2"));
    let (code, _, error) = nodes[0].told(&["uptime", "shop"]).await;
    assert_eq!((code, error.as_str()), (Some(1), "error: n1 knows no application shop. Applications: www\n"));
    let (code, _, error) = nodes[0].told(&["why", "shop"]).await;
    let expected = "error: n1 knows no application and no server shop. Applications: www. Servers: n1, n2, n3\n";
    assert_eq!((code, error.as_str()), (Some(1), expected));

    // The history outlasts the daemon, also if the outage ends meanwhile.
    let node = nodes.remove(2);
    node.signal(Signal::USR1);
    node.end().await;
    websites[1].1.store(true, std::sync::atomic::Ordering::SeqCst);
    let node = site.start(&setups[2]);
    let read = async || serde_json::from_str::<Value>(&node.told(&["uptime", "--json"]).await.1).ok();
    let report = site.until("the daemon answers", found(read)).await;
    assert!(
        report["outages"].as_array().unwrap().iter().any(|it| it["server"] == "n2" && it["cause"] == "check"),
        "{report}"
    );
}
