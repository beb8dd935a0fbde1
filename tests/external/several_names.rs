//! One handler keeps several names at Debian's PowerDNS, on three nodes.

use picored_core::types::status::Status;
use picored_testkit::node::holds;
use picored_testkit::wait::found;

use crate::trio::Trio;

const NAMES: [&str; 4] = ["example.org", "blog.example.org", "www.example.org", "*.example.org"];

async fn until_names_have(trio: &Trio, names: &[&str], addresses: &[&str]) {
    for name in names {
        let has_them = async || {
            let records = trio.dns.records_at(&format!("{name}.")).await;
            let own = records.iter().filter(|(kind, ..)| kind == "A").map(|(_, _, address, _)| address);
            own.eq(addresses).then_some(())
        };
        trio.site.until(&format!("{name} has {addresses:?}"), found(has_them)).await;
    }
}

/// `Some` if `name` is up to date with these servers while another name is refused.
fn has(status: &Status, name: &str, servers: &[&str]) -> Option<()> {
    let name = status.dns.first()?.names.iter().find(|it| it.name == name && it.up_to_date)?;
    (name.published.as_ref()? == servers).then_some(())
}

#[tokio::test]
async fn all_names_follow_the_servers_and_a_refused_one_holds_up_no_other() {
    let trio = Trio::new(80).await;
    let setup = |index| trio.with_dns(trio.with_app(trio.bare(index), index, ""), r#"["@", "blog", "www", "*"]"#);
    let nodes = [0, 1, 2].map(|index| trio.site.start(&setup(index)));
    until_names_have(&trio, &NAMES, &["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    for node in &nodes {
        let receipt = |status: &Status| status.receipts.iter().find(|it| it.records == NAMES).cloned();
        let receipt = serde_json::to_value(node.shows("a receipt for all names", receipt).await).unwrap();
        assert_eq!((&receipt["record"], &receipt["records"]), (&NAMES[0].into(), &NAMES.as_slice().into()));
    }

    trio.set_healthy(2, false);
    until_names_have(&trio, &NAMES, &["192.0.2.1", "192.0.2.2"]).await;

    // PowerDNS refuses addresses beside a CNAME, and with them the whole request.
    trio.dns.replace_by_cname("blog.example.org.", "blogs.example.net.").await;
    trio.set_healthy(2, true);
    trio.set_healthy(1, false);
    until_names_have(&trio, &[NAMES[0], NAMES[2], NAMES[3]], &["192.0.2.1", "192.0.2.3"]).await;
    for node in &nodes {
        let names_it = |reason: &str| reason.contains("blog.example.org: `blog.example.org` is a CNAME");
        let failure = |status: &Status| status.dns.first()?.failure.clone().filter(|it| names_it(&it.reason));
        node.shows("the refused name", failure).await;
        node.shows("what the other names have", |status| has(status, NAMES[2], &["web1", "web3"])).await;
        let (_, said, _) = node.told(&["status"]).await;
        assert!(said.contains("updates of blog.example.org have failed since"), "{said}");
        assert!(
            said.contains("example.org, www.example.org and *.example.org: up to date; last confirmed at"),
            "{said}"
        );
        assert!(said.contains("it is still in blog.example.org, where updates fail"), "{said}");
    }

    trio.dns.put_at("blog.example.org.", "CNAME", 60, &[]).await;
    trio.set_healthy(1, true);
    until_names_have(&trio, &NAMES, &["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    nodes[0].shows("no failure", |status| status.dns.first()?.failure.is_none().then_some(())).await;
}

#[tokio::test]
async fn leave_fails_only_for_a_server_that_the_refused_name_may_have() {
    let trio = Trio::new(81).await;
    let [web1, web2, web3] = [0, 1, 2].map(|index| {
        let mut setup = trio.with_dns(trio.with_app(trio.bare(index), index, ""), r#"["blog", "www"]"#);
        setup.node = format!("drain_wait = \"0s\"\ndrain_timeout = \"{}\"\n", if index == 2 { "1m" } else { "1s" });
        trio.site.start(&setup)
    });
    until_names_have(&trio, &NAMES[1..3], &["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    trio.set_healthy(2, false);
    until_names_have(&trio, &NAMES[1..3], &["192.0.2.1", "192.0.2.2"]).await;
    for node in [&web1, &web2, &web3] {
        holds(node, &["web1", "web2"]).await;
    }
    trio.dns.replace_by_cname("blog.example.org.", "blogs.example.net.").await;
    assert_eq!(web2.told(&["maintenance", "on"]).await.0, Some(0));
    for node in [&web2, &web3] {
        node.shows("that web2 has left www", |status| has(status, NAMES[2], &["web1"])).await;
    }

    let (code, said, error) = web3.told(&["leave"]).await;
    assert!(code == Some(0) && said.ends_with("web3 has left\n"), "{said}{error}");
    let (code, _, error) = web2.told(&["leave"]).await;
    assert!(code == Some(1) && error.contains("may still be in DNS under blog.example.org (handler dns). "), "{error}");
}
