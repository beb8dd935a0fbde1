//! The documented key rotation on five nodes, while a client asks DNS.

use std::fs;
use std::net::SocketAddr;

use picored::demo::zone::absolute;
use picored::demo::{client, dns};
use picored::storage::state_dir::encode_key;
use picored_core::protocol::keys::ClusterKey;
use picored_core::types::status::Status;
use picored_testkit::node::{Node, is_event};
use picored_testkit::site::{KEY as OLD, Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::Website;
use rustix::process::Signal;

use super::record::{self, APP, RECORD, handlers, provider};

const NEW: [u8; 32] = [8; 32];
const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

fn key_file(keys: &[[u8; 32]]) -> String {
    keys.iter().map(|key| encode_key(key) + "\n").collect()
}

fn fingerprints(keys: &[[u8; 32]]) -> Vec<String> {
    keys.iter().map(|key| ClusterKey::new(*key).fingerprint().to_string()).collect()
}

async fn all_have(nodes: &[Node<'_>], keys: &[[u8; 32]]) {
    let keys = fingerprints(keys);
    let agree = |status: &Status| (status.members.iter().filter(|it| it.keys == keys).count() == 5).then_some(());
    for node in nodes {
        node.shows(&format!("the keys {keys:?} on all"), agree).await;
    }
}

#[tokio::test]
async fn rotating_the_key_of_five_nodes_never_changes_dns() {
    let site = Site::new().on_lan();
    let (zone, url) = provider().await;
    let server = dns::Server::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap();
    let (resolver, name) = (server.address(), absolute(RECORD).unwrap());
    tokio::spawn(server.serve(zone.clone()));
    let token = site.write_private("pdns.key", record::KEY);
    let (website, _is_up) = Website::switched().await;
    let addresses = [1, 2, 3, 4, 5].map(|number| free_address(&format!("127.0.49.{number}")));
    let setups: Vec<_> = (0..5)
        .map(|index| {
            let mut setup = site.setup(NAMES[index], addresses[index]).seed(addresses[0]);
            setup.key = Some(site.write_private(&format!("key{index}"), &key_file(&[OLD])));
            handlers(setup.app(&website, &format!("192.0.2.{}", index + 1), APP), &url, &token, 30, "ok")
        })
        .collect();
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start(setup)).collect();
    let write =
        |index: usize, keys: &[[u8; 32]]| fs::write(setups[index].key.as_ref().unwrap(), key_file(keys)).unwrap();
    let count = async || client::resolve(resolver, &name).await.ok().map(|addresses| addresses.len());
    site.until("all five are in DNS", found(async || count().await.filter(|count| *count == 5))).await;
    all_have(&nodes, &[OLD]).await;

    let rotate = async {
        // A wrong file is a problem even before a reload, which refuses it.
        for (keys, problem) in
            [(&[NEW, NEW][..], "the same key twice"), (&[NEW], "a restart would cut this server off")]
        {
            write(0, keys);
            let (_, shown, _) = nodes[0].told(&["status"]).await;
            assert!(shown.contains(problem), "{shown}");
        }
        for flags in [&["--dry-run"][..], &[]] {
            let (code, _, complaint) = nodes[0].reload(flags).await;
            assert!(code == Some(1) && complaint.contains("cut this server off from n2, n3, n4 and n5"), "{complaint}");
        }

        for keys in [&[OLD, NEW][..], &[NEW, OLD], &[NEW]] {
            for (index, node) in nodes.iter().enumerate() {
                write(index, keys);
                let (code, said, warnings) = node.reload(&[]).await;
                assert_eq!((code, said.as_str()), (Some(0), "cluster: changed keys\napplied\n"), "{warnings}");
                if index == 0 {
                    let (_, shown, _) = node.told(&["status"]).await;
                    assert!(shown.contains("The next step is not safe yet") && !shown.contains("cut this"), "{shown}");
                }
            }
            all_have(&nodes, keys).await;
            let ((_, status, _), (_, members, _)) =
                (nodes[4].told(&["status"]).await, nodes[4].told(&["members"]).await);
            assert_eq!(status.contains("The next step is safe"), keys.len() == 2, "{status}");
            assert_eq!(members.contains(&fingerprints(keys).join(",")), keys.len() == 2, "{members}");
            assert!(keys.iter().all(|key| !(status.clone() + &members).contains(&encode_key(key))));
        }

        // Only a cluster that really uses the new key lets a node in that has never had the old one.
        let generation = nodes[0].generation().await;
        let first = nodes.remove(0);
        first.signal(Signal::USR1);
        first.end().await;
        nodes.insert(0, site.start(&setups[0].clone().seed(addresses[1])));
        nodes[0].sees(&NAMES).await;
        for node in &nodes {
            node.shows("the new life of n1", |status| (status.members[0].generation > generation).then_some(())).await;
        }
    };
    // The client may miss a short gap, so every change of the zone is checked too.
    let mut changes = zone.subscribe();
    let mut answers = 0;
    let ask = found(async || {
        let count = count().await?;
        answers += 1;
        (count != 5).then_some(count)
    });
    tokio::select! {
        () = rotate => {}
        count = ask => panic!("DNS answered with {count} addresses{}", site.last_lines()),
        _ = changes.wait_for(|zone| zone.addresses(&name).len() != 5) => panic!("the record changed{}", site.last_lines()),
    }
    assert!(answers > 0);
    for node in &nodes {
        assert!(node.logged(|line| NAMES.iter().any(|name| is_event(line, "member-down", name))).is_empty());
    }
}
