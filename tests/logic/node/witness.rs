//! Two nodes and their witness: whole nodes on a virtual network.

use picored_core::config::TwoNode;
use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_core::protocol::node_state::AppState;
use picored_core::types::event::RunEnd;
use picored_sim::What;

use crate::net::{Net, names, seeds};

fn two(seed: u64) -> Net {
    let mut net = Net::new(seed);
    net.set_witness(true);
    net.settle(2);
    net
}

/// The states of the witness that were reported, by node.
fn told(net: &Net) -> Vec<(usize, AppState)> {
    let notices = net.lines().filter_map(|line| match &line.what {
        What::Notice(Notice::Witness { state, .. }) => Some((line.machine.unwrap(), *state)),
        _ => None,
    });
    notices.collect()
}

fn is_held_for_quorum(net: &Net, slot: usize) -> bool {
    net.node(slot).status().holds.iter().any(|hold| hold.reason == Gate::Quorum.as_str())
}

fn witness(net: &Net, slot: usize) -> String {
    net.node(slot).status().witness.expect("there is one").state.to_string()
}

#[test]
fn a_survivor_of_two_acts_if_its_witness_answers() {
    for seed in seeds(6) {
        let mut net = two(seed);
        for dead in [1, 0] {
            net.kill(dead);
            net.run_until("the dead one is out", 10_000, |net| net.record() == names([1 - dead]));
            net.run(20_000);
            assert_eq!(net.record(), names([1 - dead]));
            net.start(dead);
            net.run_until("both are published", 30_000, |net| net.record() == names(0..2));
            net.run(10_000);
        }
        assert_eq!(told(&net), [(1, AppState::Up), (0, AppState::Up)], "only nodes that restarted report it");
    }
}

#[test]
fn a_node_of_two_that_starts_alone_acts_if_allowed() {
    for seed in seeds(3) {
        for (two_node, has_witness) in [(TwoNode::Hold, true), (TwoNode::TrustSurvivor, false), (TwoNode::Hold, false)]
        {
            let mut net = Net::new(seed);
            net.configure(|template| template.two_node = two_node);
            net.set_witness(has_witness);
            net.settle(2);
            net.run(40_000);
            (0..2).for_each(|slot| net.kill(slot));
            net.start(1);
            net.run(120_000);
            let may_act = has_witness || two_node == TwoNode::TrustSurvivor;
            assert_eq!(net.record(), if may_act { names([1]) } else { names(0..2) });
            net.start(0);
            net.run_until("both are published", 60_000, |net| net.record() == names(0..2));
        }
    }
}

#[test]
fn a_survivor_that_cannot_reach_its_witness_changes_nothing() {
    for seed in seeds(6) {
        let mut net = two(seed);
        net.checks.unwitnessed = [0].into();
        net.kill(1);
        net.run(60_000);
        assert_eq!(net.record(), names(0..2), "one of two is no majority");
        assert!(is_held_for_quorum(&net, 0));
        assert_eq!((told(&net), witness(&net, 0)), (vec![(0, AppState::Down)], "down".into()));
        net.checks.unwitnessed.clear();
        net.run_until("the witness answers again", 10_000, |net| net.record() == names(0..1));
        assert_eq!((told(&net).len(), witness(&net, 0)), (2, "up".into()));
        // An older answer of the witness does not count.
        net.checks.unwitnessed = [0].into();
        net.run(5000);
        assert!(!net.node(0).status().quorum);
    }
}

#[test]
fn a_silent_witness_is_reported_before_it_is_needed() {
    for seed in seeds(2) {
        let mut net = two(seed);
        let asked = net.checks.witness_requests;
        net.run(600_000);
        assert!(net.checks.witness_requests - asked <= 24, "ten minutes, two nodes, once a minute");
        net.checks.unwitnessed = [0, 1].into();
        net.run(80_000);
        let mut told = told(&net);
        told.sort_by_key(|(node, _)| *node);
        assert_eq!(told, [(0, AppState::Down), (1, AppState::Down)]);
        assert_eq!(net.record(), names(0..2));
        assert!(net.node(0).status().quorum, "both are there");
    }
}

#[test]
fn two_separated_nodes_never_empty_the_record_and_soon_settle() {
    let ways = [(true, TwoNode::Hold), (false, TwoNode::TrustSurvivor)];
    // Some nodes restart while they are cut off.
    let restarts: [&[usize]; 4] = [&[], &[0], &[1], &[0, 1]];
    for (seed, restarts) in seeds(8).into_iter().flat_map(|seed| restarts.map(|slots| (seed, slots))) {
        for (has_witness, two_node) in ways {
            let mut net = Net::new(seed);
            net.configure(|template| template.two_node = two_node);
            net.set_witness(has_witness);
            net.settle(2);
            net.cut([(0, 1)]);
            net.run(if restarts.is_empty() { 0 } else { 20_000 });
            for slot in restarts {
                net.kill(*slot);
                net.start(*slot);
            }
            let (mut changes, mut last, start) = (Vec::new(), net.record(), net.ms());
            // Longer than three regular reconciles.
            for _ in 0..10_000 {
                net.run(100);
                if net.record() != last {
                    last.clone_from(&net.record());
                    changes.push((net.ms(), last.clone()));
                }
                assert!(!net.record().is_empty());
            }
            // After a start each node writes three times: when it leads, when it stops waiting for the other one, and
            // when the runs of any earlier leader are over. One regular reconcile may follow.
            assert!(changes.len() <= 7, "{restarts:?} {changes:?}");
            assert!(changes.last().is_none_or(|(at, _)| at - start < 400_000), "it settles: {restarts:?} {changes:?}");
            net.mend_all();
            net.run_until("both are back", 60_000, |net| net.all_see_up(2));
            net.run(20_000);
            assert_eq!(net.record(), names(0..2));
        }
    }
}

#[test]
fn a_witness_does_not_decide_among_three_nodes() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        net.set_witness(true);
        net.settle(3);
        net.kill(1);
        net.kill(2);
        net.run(60_000);
        assert_eq!(net.record(), names(0..3), "one of three is no majority, even with a witness");
    }
}

/// The missing node is first in rank for half of the seeds.
#[test]
fn a_survivor_updates_the_provider_after_a_long_outage() {
    for seed in seeds(3) {
        for dead in [0, 1] {
            let mut net = two(seed);
            net.run_ends.insert(1 - dead, RunEnd::Permanent("403".into()));
            net.kill(dead);
            net.run(60_000);
            assert_eq!(net.record(), names(0..2));
            net.run_ends.clear();
            net.run_until("the dead one is out", 400_000, |net| net.record() == names([1 - dead]));
        }
    }
}

#[test]
fn a_node_that_leaves_asks_its_witness_no_more() {
    for wait in (0..60_000).step_by(2500) {
        let mut net = two(1);
        net.run(wait);
        net.isolate(1);
        net.leave(1);
        net.run_until("it has waited for the other", 4000, |net| net.has_left(1));
    }
}
