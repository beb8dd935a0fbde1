//! Every node shows the addresses in a DNS record that belong to no member, while they are there.

use super::net::{Net, names, node_name, seeds};
use crate::node::Input;
use crate::types::event::RunEnd;

fn shown(net: &Net, slot: usize) -> Vec<String> {
    let foreign = net.node(slot).status().foreign;
    foreign.iter().map(|it| format!("{} {} {:?}", it.node, it.app, it.addresses)).collect()
}

#[test]
fn foreign_addresses_are_shown_on_every_node_while_they_stand() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let ends = |text: &str| RunEnd::Done { changed: false, text: text.into() };
        let found = ends("A: 192.0.2.1 (unchanged; kept foreign 198.51.100.9)");
        net.run_ends = (0..3).map(|slot| (slot, found.clone())).collect();
        net.run(400_000);
        let runner = names([net.writer.unwrap()]).remove(0);
        let expected = [format!("{runner} www [198.51.100.9]")];
        for slot in 0..3 {
            assert_eq!(shown(&net, slot), expected, "on {}", node_name(slot));
        }
        // A node that starts learns of them at once, not after the next run.
        let newcomer = (net.writer.unwrap() + 1) % 3;
        net.handle(newcomer, Input::Leave);
        net.run(5000);
        net.start(newcomer);
        net.run(10_000);
        assert_eq!(shown(&net, newcomer).len(), 1);
        net.run_ends = (0..3).map(|slot| (slot, ends("A: 192.0.2.1 (unchanged)"))).collect();
        net.run(400_000);
        assert!((0..3).all(|slot| shown(&net, slot).is_empty()));
    }
}
