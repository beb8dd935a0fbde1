//! Every node shows the addresses in a DNS record that belong to no member, while they are there.

use picored_core::node::Input;
use picored_core::types::event::RunEnd;

use crate::net::{Net, names, node_name, seeds};

fn shown(net: &Net, slot: usize) -> Vec<String> {
    let foreign = net.node(slot).status().foreign;
    foreign.iter().map(|it| format!("{} {} {:?}", it.node, it.app, it.addresses)).collect()
}

#[test]
fn foreign_addresses_are_shown_on_every_node_while_they_stand() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let ends = |text: &str| RunEnd::Done { changed: false, text: text.into(), attributes: Vec::new() };
        let found = ends("A: 192.0.2.1 (unchanged; kept foreign 198.51.100.9)");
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
        net.run_ends = (0..3).map(|slot| (slot, ends("A: 192.0.2.1 (unchanged)"))).collect();
        net.run(400_000);
        assert!((0..3).all(|slot| shown(&net, slot).is_empty()));
    }
}

/// Lets every run end with this text and these attributes. Returns the record names in each node's receipts, and its
/// foreign addresses; all nodes must agree.
fn status_after(net: &mut Net, text: &str, attributes: &[(&str, &str)]) -> (Vec<Option<String>>, Vec<String>) {
    let attributes = attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let end = RunEnd::Done { changed: false, text: text.into(), attributes };
    net.run_ends = (0..3).map(|slot| (slot, end.clone())).collect();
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
fn attributes_name_records_and_foreign_addresses_without_any_text() {
    let attributes =
        [("dns-record", "a.example.org"), ("dns-record", "b.example.org"), ("dns-foreign", "198.51.100.9")];
    let (records, foreign) = status_after(&mut Net::settled(1, 3), "", &attributes);
    assert_eq!(records, [Some("a.example.org".to_owned())]);
    assert_eq!(foreign, ["b.example.org [198.51.100.9]"]);
}

#[test]
fn text_is_parsed_only_without_dns_attributes() {
    let (mut net, text) = (Net::settled(1, 3), "A: 192.0.2.1 (kept foreign 203.0.113.7)");
    assert_eq!(status_after(&mut net, text, &[("own", "x")]).1, ["www.example.org [203.0.113.7]"]);
    let attributes = [("dns-record", "a.example.org"), ("dns-foreign", "198.51.100.9")];
    assert_eq!(status_after(&mut net, text, &attributes).1, ["a.example.org [198.51.100.9]"]);
    assert_eq!(status_after(&mut net, text, &attributes[..1]), (vec![Some("a.example.org".to_owned())], vec![]));
}
