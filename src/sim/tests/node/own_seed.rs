//! A node whose seeds include another of its own addresses.

use std::net::SocketAddr;

use picored_core::config::Seed;

use crate::net::{Net, address, seeds};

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
