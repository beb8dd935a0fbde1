//! Scenarios of the membership that cost too much for the first tier: large clusters, an hour, or a hundred seeds.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{App, Handler, MAX_APPS, MAX_HANDLERS};
use picored_core::node::Notice;
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, HandlerName, MAX_LEN, NodeName};
use picored_sim::{Line, Tcp, What};
use rand::RngExt;

use crate::net::{Net, node_name, seeds};
use crate::seeds::all_seeds;

#[test]
fn the_longest_names_and_largest_node_states_get_through() {
    const NODES: usize = 10;
    let mut net = Net::new(1);
    for slot in 0..NODES {
        let mut settings = net.settings(slot);
        settings.name = NodeName::new(&format!("{slot}{}", "x".repeat(MAX_LEN - 1))).unwrap();
        let handler = settings.handlers[0].clone();
        settings.handlers.extend(
            (1..MAX_HANDLERS).map(|index| Handler {
                name: HandlerName::new(&format!("handler{index}")).unwrap(),
                ..handler.clone()
            }),
        );
        let publish = |index: u16| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, slot as u16, index]);
        settings.apps[0].publish = (0..8).map(publish).collect();
        // One good check is enough, and comes within a second.
        settings.apps[0].rise = 1;
        let first = settings.apps[0].clone();
        settings.apps.extend((1..MAX_APPS).map(|index| App {
            name: AppName::new(&format!("{index}{}", "x".repeat(MAX_LEN - 2))).unwrap(),
            ..first.clone()
        }));
        if slot == NODES - 1 {
            // The last one is a newcomer.
            net.run_until("all see all up", 10_000, |net| net.all_see_up(slot));
        }
        net.start_as(slot, settings);
    }
    net.run_until("it has joined", 1000, |net| net.node(NODES - 1).is_joined());
    net.run_until("all see all up", 5000, |net| net.all_see_up(NODES));
}

#[test]
fn a_large_cluster_exchanges_in_parts() {
    let mut net = Net::new(1);
    for slot in 0..80 {
        net.start(slot);
        net.run(50);
    }
    net.run_until("all see all up", 120_000, |net| net.all_see_up(80));
    net.trace.lines.clear();
    net.start(80);
    net.run_until("joined", 5000, |net| net.node(80).is_joined());
    assert_eq!(net.node(80).status().members.iter().filter(|member| member.apps.len() == 1).count(), 81);
}

#[test]
fn lost_gossip_is_found_by_comparing_a_few_hashes() {
    for (seed, fate) in [(1, Tcp::Open), (2, Tcp::Refused), (3, Tcp::Ignored)] {
        let (mut net, many) = (Net::settled(seed, 40), 40);
        net.network.tcp = fate;
        net.set_apps(9, false);
        net.run_until("its owner knows", 30_000, |net| !net.events(EventKind::AppDown).is_empty());
        // One node hears nothing until the news is old, but not for long enough to count as dead.
        net.cut((0..many).filter(|slot| *slot != 5).map(|slot| (slot.min(5), slot.max(5))));
        net.run(3200);
        net.mend_all();
        net.run_until("it knows as well", 70_000, |net| net.events(EventKind::AppDown).len() == many);
        assert_eq!(net.events(EventKind::MemberDown), []);
        let sent = net.network.traffic.datagrams;
        net.run(60_000);
        let per_node = (net.network.traffic.datagrams - sent) as f64 / many as f64 / 60.0;
        assert!(per_node < 5.0, "at rest {per_node} datagrams a node and second");
    }
}

fn renewals(net: &Net) -> Vec<usize> {
    let renewed = |line: &&Line| matches!(line.what, What::Notice(Notice::Rejoined { .. }));
    net.lines().filter(renewed).map(|line| line.machine.unwrap()).collect()
}

#[test]
fn a_slow_node_marks_nobody_down_and_rarely_rejoins() {
    for seed in seeds(1) {
        let (mut net, slow) = (Net::settled(seed, 5), seed as usize % 5);
        net.set_slow(slow, Duration::from_secs(3));
        net.run(3_600_000);
        let name = node_name(slow).to_string();
        let wrong: Vec<_> =
            net.events(EventKind::MemberDown).into_iter().filter(|(_, member)| *member != name).collect();
        assert_eq!(wrong, []);
        let renewals = renewals(&net);
        assert!(renewals.len() <= 4 && renewals.iter().all(|node| *node == slow), "{renewals:?}");
    }
}

/// How many milliseconds after a kill all nodes know.
fn detection(seed: u64, nodes: usize) -> u64 {
    let mut net = Net::settled(seed, nodes);
    let pause = net.rng().random_range(0..5_000);
    net.run(pause);
    net.trace.lines.clear();
    let start = net.ms();
    net.kill(seed as usize % nodes);
    net.run_until("all know", 60_000, |net| net.events(EventKind::MemberDown).len() == nodes - 1);
    net.ms() - start
}

#[test]
fn dead_members_are_detected_in_time() {
    for (nodes, count, median) in [(2, 40, 5_200), (3, 40, 5_400), (5, 30, 5_600), (10, 15, 5_900), (30, 3, 7_900)] {
        let mut times: Vec<_> = all_seeds(count).into_iter().map(|seed| (detection(seed, nodes), seed)).collect();
        times.sort_unstable();
        let at = |share: usize| times[(times.len() - 1) * share / 100].0;
        // One in several hundred is probed by no node for six seconds. That is the chance that SWIM leaves.
        let (middle, most, worst) = (at(50), at(99), at(100));
        let is_good = middle <= median && most <= 10_000 && worst <= 12_000;
        let seed = times[times.len() - 1].1;
        assert!(
            is_good,
            "{nodes} nodes: {middle} ms, 99 of 100 {most} ms, at worst {worst} ms, with PICORED_SEED={seed}"
        );
    }
}
