//! A node whose runs fail is skipped for a while, unless most of them fail: then the fault is elsewhere.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::dispatcher::MAX_FAILING_NODES;
use picored_core::types::event::{EventKind, RunEnd};

use crate::net::{Net, node_name, seeds};
use crate::reload::as_started;

fn retry() -> RunEnd {
    RunEnd::Retry("unreachable".into())
}

#[test]
fn another_node_stands_in_for_a_failing_runner() {
    for seed in seeds(3) {
        for end in [retry(), RunEnd::Permanent("403".into())] {
            let mut net = Net::settled(seed, 5);
            let runner = net.writer().unwrap();
            let other = (runner + 1) % 5;
            net.run_ends.insert(runner, end);
            net.set_apps(other, false);
            net.run_until("another takes it out", 30_000, |net| !net.record().contains(&node_name(other).to_string()));
            let stand_in = net.writer().unwrap();
            assert_ne!(stand_in, runner);
            let failing = &net.node(stand_in).status().handlers[0].failing;
            assert_eq!(
                (failing[0].node.as_str(), failing[0].scope.as_deref()),
                (node_name(runner).as_str(), Some("www"))
            );
            net.run(100_000);
            net.set_apps(other, true);
            net.run(20_000);
            assert_eq!(
                (net.writer(), net.record().len()),
                (Some(stand_in), 5),
                "the old runner does not try again so soon"
            );
            // It can reach the provider again, but nothing tells it so.
            net.run_ends.clear();
            net.run(200_000);
            assert_eq!(net.writer(), Some(runner), "it takes its scope over again");
        }
    }
}

/// The runner is not down, and after each standstill it waits for what it may have missed.
#[test]
fn another_node_stands_in_for_a_runner_that_keeps_stalling() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let runner = net.writer().unwrap();
        let other = (runner + 1) % 5;
        net.set_apps(other, false);
        for _ in 0..10 {
            net.pause_for(runner, Duration::from_millis(3_500));
            net.run(7_000);
        }
        assert!(!net.record().contains(&node_name(other).to_string()), "no node removed it");
        assert!(net.events(EventKind::MemberDown).is_empty(), "the runner is not down");
    }
}

#[test]
fn a_reload_lets_a_failing_runner_try_again_at_once() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let runner = net.writer().unwrap();
        let other = (runner + 1) % 5;
        net.run_ends.insert(runner, retry());
        net.set_apps(other, false);
        net.run_until("another takes it out", 30_000, |net| net.record().len() == 4);
        net.run(5000);
        net.run_ends.clear();
        let config = as_started(&mut net, runner);
        net.reconfigure(runner, config).unwrap();
        net.run_until("it takes its scope over again", 5000, |net| net.writer() == Some(runner));
    }
}

#[test]
fn if_many_nodes_fail_the_rest_do_not_try() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 9);
        let runner = net.writer().unwrap();
        net.run_ends.extend((0..9).map(|slot| (slot, retry())));
        net.set_apps((runner + 1) % 9, false);
        net.trace.lines.clear();
        net.run(60_000);
        let tried: BTreeSet<_> = net.runs().iter().map(|(_, node, _)| *node).collect();
        assert!(tried.len() == MAX_FAILING_NODES && tried.contains(&runner), "{tried:?}");
        net.run_ends.clear();
        net.run(60_000);
        assert_eq!(net.record().len(), 8);
    }
}

#[test]
fn after_an_outage_a_still_failing_runner_is_replaced() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let runner = net.writer().unwrap();
        net.run_ends.extend((0..5).map(|slot| (slot, retry())));
        net.set_apps((runner + 1) % 5, false);
        net.run(60_000);
        net.run_ends.retain(|slot, _| *slot == runner);
        net.run_until("another takes it out", 45_000, |net| net.record().len() == 4);
    }
}

#[test]
fn one_node_that_reaches_the_provider_is_enough() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let able = (net.writer().unwrap() + seed as usize % 4 + 1) % 5;
        net.run_ends.extend((0..5).filter(|slot| *slot != able).map(|slot| (slot, retry())));
        net.set_apps((able + 1) % 5, false);
        net.run_until("the node that reaches the provider removes it", 30_000, |net| net.record().len() == 4);
        assert_eq!(net.writer(), Some(able));
    }
}

#[test]
fn a_runner_told_to_retry_later_keeps_its_scope() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let runner = net.writer().unwrap();
        net.run_ends.insert(runner, RunEnd::RetryAfter(Duration::from_secs(20), "429".into()));
        net.set_apps((runner + 1) % 5, false);
        net.run(10_000);
        assert_eq!(net.record().len(), 5, "another node would get the same answer");
        net.run_ends.clear();
        net.run(20_000);
        assert_eq!((net.writer(), net.record().len()), (Some(runner), 4));
    }
}

#[test]
fn after_a_short_outage_a_node_that_reaches_the_provider_tries_again_soon() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let runner = net.writer().unwrap();
        net.run_ends.extend((0..5).map(|slot| (slot, retry())));
        net.set_apps((runner + 1) % 5, false);
        net.run_until("all have failed", 30_000, |net| {
            let tried: BTreeSet<_> = net.runs().iter().map(|(_, node, _)| *node).collect();
            tried.len() == 5
        });
        // Until all know that all have failed.
        net.run(2000);
        net.run_ends.remove(&((runner + 2) % 5));
        net.run_until("it takes the broken server out", 20_000, |net| net.record().len() == 4);
    }
}
