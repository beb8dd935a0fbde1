//! Priorities, the single-server mode and the fallback, on three nodes with Debian's PowerDNS.

use picored_testkit::node::{Node, is};
use picored_testkit::wait::found;
use rustix::process::Signal;

use crate::trio::Trio;

const WEB1: &str = "192.0.2.1";
const WEB2: &str = "192.0.2.2";
const WEB3: &str = "192.0.2.3";

/// Waits until the output of a command has `text`, and returns its exit code.
async fn prints(trio: &Trio, node: &Node<'_>, command: &[&str], text: &str) -> Option<i32> {
    let has_it = found(async || Some(node.told(command).await).filter(|(_, output, _)| output.contains(text)));
    trio.site.until(&format!("{command:?} prints {text:?}"), has_it).await.0
}

/// Waits until every node has seen a run that published exactly `published`, and has these members on standby.
async fn all_show(nodes: &[Node<'_>], published: &[&str], standby: &[&str]) {
    for node in nodes {
        node.shows(&format!("{published:?} in DNS and {standby:?} on standby"), |status| {
            let members = status.members.iter().filter(|member| member.apps.iter().any(|app| app.standby));
            let is_right = members.map(|member| member.name.as_str()).eq(standby.iter().copied());
            (status.quorum && is_right && status.receipts.first()?.published == published).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn backup_takes_over_and_the_fallback_covers_an_outage() {
    let trio = Trio::new(60).await;
    let keys = [1, 2, 3].map(|it| format!("priority = {it}\nfallback = [\"198.51.100.9\"]\nfallback_after = \"1s\""));
    let nodes = trio.start(keys.each_ref().map(String::as_str));
    all_show(&nodes, &["web1"], &["web2", "web3"]).await;
    trio.until_record(&[WEB1]).await;
    prints(&trio, &nodes[2], &["why", "www"], "web2  standby  192.0.2.2  priority 2").await;
    prints(&trio, &nodes[2], &["status"], "1 of 3 servers in DNS, 2 on standby").await;

    trio.set_healthy(0, false);
    trio.until_record(&[WEB2]).await;
    (1..3).for_each(|index| trio.set_healthy(index, false));
    trio.until_record(&["198.51.100.9"]).await;
    let alarm = "CRITICAL: The fallback of www (198.51.100.9) is in DNS";
    assert_eq!(prints(&trio, &nodes[1], &["status", "--check"], alarm).await, Some(2));

    trio.set_healthy(2, true);
    trio.until_record(&[WEB3]).await;
    for message in ["fallback", "fallback-over"] {
        nodes[1].logs(message, 1, |line| is(line, "picored::governor", message)).await;
    }
    trio.set_healthy(0, true);
    trio.until_record(&[WEB1]).await;
}

#[tokio::test]
async fn min_up_adds_the_backup_to_the_last_primary() {
    let trio = Trio::new(61).await;
    let nodes = trio.start(["min_up = 2", "min_up = 2", "min_up = 2\npriority = 2"]);
    all_show(&nodes, &["web1", "web2"], &["web3"]).await;
    trio.set_healthy(0, false);
    trio.until_record(&[WEB2, WEB3]).await;
    trio.set_healthy(0, true);
    trio.until_record(&[WEB1, WEB2]).await;
}

#[tokio::test]
async fn single_server_stays_chosen_after_a_restart_of_all() {
    let trio = Trio::new(62).await;
    let keys = ["mode = \"single\"", "mode = \"single\"\npriority = 2", "mode = \"single\"\npriority = 3"];
    // Only web2 can be the first choice, in whichever order the nodes get ready.
    [0, 2].into_iter().for_each(|index| trio.set_healthy(index, false));
    let nodes = trio.start(keys);
    trio.until_record(&[WEB2]).await;
    [0, 2].into_iter().for_each(|index| trio.set_healthy(index, true));
    all_show(&nodes, &["web2"], &["web1", "web3"]).await;
    let serial = trio.dns.serial().await;

    nodes.iter().for_each(|node| node.signal(Signal::USR1));
    for node in nodes {
        node.end().await;
    }
    // The chosen server is part of the first majority, however slowly the others start.
    let mut nodes = vec![trio.site.start(&trio.setup(1, keys[1]))];
    nodes[0].address().await;
    nodes.extend([0, 2].map(|index| trio.site.start(&trio.setup(index, keys[index]))));
    all_show(&nodes, &["web2"], &["web1", "web3"]).await;
    assert_eq!(trio.dns.serial().await, serial, "nothing was written");

    trio.set_healthy(1, false);
    trio.until_record(&[WEB1]).await;
}
