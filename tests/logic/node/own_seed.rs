//! A node whose seeds include another of its own addresses, or an address at which no server is.

use std::net::SocketAddr;

use picored_core::config::Seed;

use crate::net::{Net, address, names, seeds};

/// Starts the node in `slot`, which listens at `address(slot)` but advertises another address, as behind a NAT.
fn start_behind_nat(net: &mut Net, slot: usize, seeds: Vec<Seed>) {
    let mut settings = net.settings(slot);
    (settings.advertise, settings.seeds) = (SocketAddr::from(([203, 0, 113, 1], 7946)), seeds);
    net.start_at(slot, address(slot), settings);
}

#[test]
fn a_node_that_is_its_only_seed_is_a_cluster_of_one() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        start_behind_nat(&mut net, 0, vec![Seed::Address(address(0))]);
        net.run_until("it has joined", 5000, |net| net.node(0).is_joined());
        assert_eq!(net.node(0).status().known_size, 1);
    }
}

#[test]
fn a_node_counts_the_other_seeds_and_itself_once() {
    let mut net = Net::new(1);
    start_behind_nat(&mut net, 0, (0..3).map(|slot| Seed::Address(address(slot))).collect());
    net.run(1000);
    assert_eq!(net.node(0).status().known_size, 3);
}

#[test]
fn stale_seeds_do_not_defeat_forget() {
    for seed in seeds(2) {
        for (count, survivors, restarts) in [(3, 1, false), (3, 1, true), (5, 2, false)] {
            let mut net = Net::new(seed);
            let stale = [Seed::Address(address(9)), Seed::Name("gone.example".into(), 7946)];
            let list: Vec<_> = (0..count).map(|slot| Seed::Address(address(slot))).chain(stale).collect();
            net.settle_with(count, |_, settings| settings.seeds.clone_from(&list));
            (survivors..count).for_each(|slot| net.kill(slot));
            if restarts {
                net.kill(0);
                net.start_with(0, |settings| settings.seeds.clone_from(&list));
            }
            net.run(40_000);
            assert_eq!(net.record(), names(0..count));
            (survivors..count).for_each(|slot| net.forget(0, slot).unwrap());
            let what = format!("only {survivors} of {count} are in DNS; restart: {restarts}");
            net.run_until(&what, 30_000, |net| net.record() == names(0..survivors));
        }
    }
}

#[test]
fn unmet_seeds_that_could_be_a_majority_still_count_after_forget() {
    let mut net = Net::new(1);
    for slot in 0..2 {
        net.start_with(slot, |settings| settings.seeds = (0..5).map(|slot| Seed::Address(address(slot))).collect());
    }
    net.run(20_000);
    net.kill(1);
    net.run(40_000);
    net.forget(0, 1).unwrap();
    net.run(30_000);
    assert_eq!((net.node(0).status().known_size, net.record()), (4, Vec::new()));
}
