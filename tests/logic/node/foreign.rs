//! Every node shows the addresses in a DNS record that belong to no member, while they are there.

use picored_core::node::Input;

use crate::local_faults::done_with;
use crate::net::{Net, names, node_name, seeds};

fn shown(net: &Net, slot: usize) -> Vec<String> {
    let foreign = net.node(slot).status().foreign;
    foreign.iter().map(|it| format!("{} {} {:?}", it.node, it.app, it.addresses)).collect()
}

#[test]
fn foreign_addresses_are_shown_on_every_node_while_they_stand() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let found = done_with(&[("dns-record", "www.example.org"), ("dns-foreign", "198.51.100.9")]);
        net.run_ends = (0..3).map(|slot| (slot, found.clone())).collect();
        net.run(400_000);
        let runner = names([net.writer().unwrap()]).remove(0);
        let expected = [format!("{runner} www [198.51.100.9]")];
        for slot in 0..3 {
            assert_eq!(shown(&net, slot), expected, "on {}", node_name(slot));
        }
        // A node that starts learns of them at once, not after the next run.
        let newcomer = (net.writer().unwrap() + 1) % 3;
        net.tell(newcomer, Input::Leave);
        net.run(5000);
        net.start(newcomer);
        net.run(10_000);
        assert_eq!(shown(&net, newcomer).len(), 1);
        net.run_ends = (0..3).map(|slot| (slot, done_with(&[("dns-record", "www.example.org")]))).collect();
        net.run(400_000);
        assert!((0..3).all(|slot| shown(&net, slot).is_empty()));
    }
}

/// Lets every run end with these attributes. Returns the record names in each node's receipts, and its
/// foreign addresses; all nodes must agree.
fn status_after(net: &mut Net, attributes: &[(&str, &str)]) -> (Vec<Option<String>>, Vec<String>) {
    net.run_ends = (0..3).map(|slot| (slot, done_with(attributes))).collect();
    net.run(400_000);
    let [first, second, third] = [0, 1, 2].map(|slot| {
        let status = net.node(slot).status();
        let foreign =
            status.foreign.iter().map(|it| format!("{} {:?}", it.record.as_deref().unwrap_or("-"), it.addresses));
        (status.receipts.iter().map(|it| it.record.clone()).collect(), foreign.collect())
    });
    assert!(first == second && first == third, "{first:?} {second:?} {third:?}");
    first
}

#[test]
fn attributes_name_records_and_foreign_addresses() {
    let attributes =
        [("dns-record", "a.example.org"), ("dns-record", "b.example.org"), ("dns-foreign", "198.51.100.9")];
    let (records, foreign) = status_after(&mut Net::settled(1, 3), &attributes);
    assert_eq!(records, [Some("a.example.org".to_owned())]);
    assert_eq!(foreign, ["b.example.org [198.51.100.9]"]);
}
