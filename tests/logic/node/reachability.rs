//! A node reports what keeps it from its cluster: once in its log, and in its status until it is over.

use std::net::SocketAddr;
use std::time::Duration;

use picored_core::config::Seed;
use picored_core::node::{Notice, Settings};
use picored_core::protocol::envelope::ClusterKey;
use picored_core::types::name::ClusterName;
use picored_core::types::status::ProblemStatus;
use picored_sim::{Tcp, What};

use crate::net::{Net, address, seeds};

/// The only problem of two healthy servers without a witness.
const TWO_SERVERS: [&str; 1] = ["unprotected"];

/// The kinds of the problems that a node shows now.
fn kinds(net: &Net, slot: usize) -> Vec<String> {
    net.node(slot).status().problems.into_iter().map(|problem| problem.kind.to_string()).collect()
}

fn text(net: &Net, slot: usize) -> String {
    let words = |problem: ProblemStatus| format!("{}. {}", problem.text, problem.remedy);
    net.node(slot).status().problems.into_iter().map(words).collect::<Vec<_>>().join("\n")
}

/// The logged problems: the node, the kind, and whether the problem was over.
fn logged(net: &Net) -> Vec<(usize, String, bool)> {
    let lines = net.lines().filter_map(|line| match &line.what {
        What::Notice(Notice::Problem { problem, is_over }) => {
            Some((line.machine.unwrap(), problem.kind.to_string(), *is_over))
        }
        _ => None,
    });
    lines.collect()
}

fn line(node: usize, kind: &str, is_over: bool) -> (usize, String, bool) {
    (node, kind.to_owned(), is_over)
}

#[test]
fn a_wrong_advertise_is_reported_by_the_node_that_has_it() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let nowhere: SocketAddr = "127.0.0.99:7946".parse().unwrap();
        let settings = Settings { advertise: nowhere, ..net.settings(3) };
        net.start_at(3, address(3), settings);
        net.run(18_000);
        assert_eq!(kinds(&net, 3), ["udp", "tcp"], "{}", text(&net, 3));
        assert!(text(&net, 3).contains("what they send to 127.0.0.99:7946 over UDP does not arrive"));
        net.run(60_000);
        let mut lines = logged(&net);
        lines.sort();
        assert_eq!(lines, [line(3, "tcp", false), line(3, "udp", false)], "one line each, and none elsewhere");
        net.kill(3);
        net.run(1000);
        net.start(3);
        net.run(30_000);
        assert_eq!(kinds(&net, 3), [""; 0], "{}", text(&net, 3));
    }
}

#[test]
fn a_closed_udp_port_is_reported_until_it_is_open() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.network.no_datagrams.insert(3);
        net.start(3);
        net.run(15_000);
        assert_eq!(kinds(&net, 3), ["udp"]);
        assert!(text(&net, 3).contains("Open port 7946 for UDP"), "{}", text(&net, 3));
        net.network.no_datagrams.clear();
        net.run(15_000);
        assert_eq!(kinds(&net, 3), [""; 0]);
        assert_eq!(logged(&net), [line(3, "udp", false), line(3, "udp", true)]);
    }
}

#[test]
fn a_closed_tcp_port_is_reported_until_it_is_open() {
    for (fate, within) in [(Tcp::Refused, 12_000), (Tcp::Dropped, 17_000)] {
        for seed in seeds(2) {
            let mut net = Net::settled(seed, 3);
            net.network.tcp_to.insert(3, fate);
            net.start(3);
            net.run(within);
            assert_eq!(kinds(&net, 3), ["tcp"], "{fate:?}");
            assert!(text(&net, 3).contains("cannot reach this server at 10.0.0.4:7946 over TCP"), "{}", text(&net, 3));
            net.network.tcp_to.clear();
            net.run(30_000);
            assert_eq!(kinds(&net, 3), [""; 0]);
            assert_eq!(logged(&net), [line(3, "tcp", false), line(3, "tcp", true)]);
        }
    }
}

#[test]
fn a_seed_that_does_not_answer_is_named_with_the_protocols() {
    for (fate, expected) in [
        (Tcp::Refused, "10.0.0.1:7946 does not answer over UDP, and refuses TCP connections"),
        (Tcp::Dropped, "10.0.0.1:7946 answers neither over UDP nor over TCP"),
    ] {
        let mut net = Net::new(1);
        net.network.tcp = fate;
        net.start(0);
        net.kill(0);
        let settings = Settings { seeds: vec![Seed::Address(address(0))], ..net.settings(1) };
        net.start_as(1, settings);
        net.run(9000);
        assert_eq!(kinds(&net, 1), [""; 0], "too early to tell");
        net.run(3000);
        assert_eq!(kinds(&net, 1), ["seed"]);
        assert!(text(&net, 1).contains(expected), "{}", text(&net, 1));
        net.network.tcp = Tcp::Open;
        net.start(0);
        net.run(15_000);
        assert_eq!(kinds(&net, 1), TWO_SERVERS);
        assert_eq!(logged(&net), [line(1, "seed", false), line(1, "seed", true)]);
    }
}

#[test]
fn another_cluster_name_and_another_key_are_told_apart() {
    let other_name = |settings| Settings { cluster: ClusterName::new("other").unwrap(), ..settings };
    let other_key = |settings| Settings { keys: ClusterKey::new([8; 32]).into(), ..settings };
    let cases: [(&dyn Fn(Settings) -> Settings, _); 2] =
        [(&other_name, "has another cluster.name"), (&other_key, "has another cluster key")];
    for (change, expected) in cases {
        let mut net = Net::settled(1, 2);
        let settings = change(net.settings(2));
        net.start_as(2, settings);
        net.run(12_000);
        assert_eq!(kinds(&net, 2), ["seed", "seed"]);
        assert!(text(&net, 2).contains("Compare cluster.name and the file of cluster.key_file"), "{}", text(&net, 2));
        // Members greet their own seeds now and then. Their greetings are refused with a reason.
        let mut settings = net.settings(1);
        settings.seeds.push(Seed::Address(address(2)));
        net.kill(1);
        net.start_as(1, settings);
        net.run(15_000);
        assert!(text(&net, 2).contains(expected), "{}", text(&net, 2));
        assert!(text(&net, 1).contains(expected), "{}", text(&net, 1));
        assert_eq!(kinds(&net, 0), TWO_SERVERS);
    }
}

#[test]
fn a_handler_on_only_one_node_is_reported_by_all() {
    let mut net = Net::new(1);
    for slot in 0..3 {
        let mut settings = net.settings(slot);
        if slot > 0 {
            settings.handlers.clear();
        }
        net.start_as(slot, settings);
    }
    net.run(30_000);
    for slot in 0..2 {
        assert_eq!(kinds(&net, slot), ["one-handler"]);
        assert!(
            text(&net, slot).contains("if web1 dies, it stays in DNS, because no other server has the handler dns")
        );
    }
    net.kill(2);
    net.start(2);
    net.run(15_000);
    assert!((0..3).all(|slot| kinds(&net, slot).is_empty()), "two nodes have it");
    net.kill(2);
    net.run(60_000);
    assert!((0..2).all(|slot| kinds(&net, slot) == ["last-majority"]), "one of the two is down, and will be back");
}

#[test]
fn the_death_of_all_nodes_with_handlers_is_reported() {
    let mut net = Net::new(1);
    for slot in 0..5 {
        let mut settings = net.settings(slot);
        settings.handlers.retain(|_| slot > 2);
        net.start_as(slot, settings);
    }
    net.run(30_000);
    (3..5).for_each(|slot| net.kill(slot));
    net.run(30_000);
    assert_eq!(kinds(&net, 0), ["no-handler", "last-majority"]);
}

#[test]
fn loss_restarts_and_upgrades_are_no_problem() {
    for seed in seeds(2) {
        for count in [2, 5] {
            let mut net = Net::settled(seed, count);
            net.network.conditions.loss = 0.2;
            net.run(300_000);
            // One node after the other, as in an upgrade. Some take longer to come back.
            for slot in 0..count {
                net.kill(slot);
                net.run(if slot % 2 == 0 { 1000 } else { 15_000 });
                net.start(slot);
                net.run(20_000);
            }
            // A standstill, and then a cut network.
            net.pause_for(0, Duration::from_millis(30_000));
            net.run(60_000);
            net.isolate(0);
            net.run(60_000);
            net.mend_all();
            net.run(60_000);
            assert_eq!(logged(&net), []);
        }
    }
}

fn ipv6(slot: usize) -> SocketAddr {
    format!("[2001:db8::{}]:7946", slot + 1).parse().unwrap()
}

/// Starts a node that can be reached only at `at`.
fn start_with(net: &mut Net, slot: usize, at: SocketAddr, advertise: SocketAddr, seed: SocketAddr) {
    let settings = Settings { advertise, seeds: vec![Seed::Address(seed)], ..net.settings(slot) };
    net.start_at(slot, at, settings);
}

#[test]
fn a_seed_that_advertises_an_unreachable_family_is_reported_until_that_changes() {
    let mut net = Net::new(1);
    start_with(&mut net, 0, ipv6(0), address(9), address(9));
    start_with(&mut net, 1, ipv6(1), ipv6(1), ipv6(0));
    net.run(30_000);
    let expected = "the seed gossips over IPv4, at 10.0.0.10:7946, and this server over IPv6";
    assert!(text(&net, 1).contains(expected), "{}", text(&net, 1));
    start_with(&mut net, 0, ipv6(0), ipv6(0), ipv6(0));
    net.run(30_000);
    assert_eq!(kinds(&net, 1), TWO_SERVERS);
}

#[test]
fn a_silent_seed_names_the_family_only_if_it_can_be_the_cause() {
    for (own, seed, hint) in [
        (ipv6(0), ipv6(1), Some("over IPv6, and the seed may listen only on IPv4")),
        (ipv6(0), address(1), Some("over IPv6, and the seed has an IPv4 address")),
        (address(0), ipv6(1), Some("over IPv4, and the seed has an IPv6 address")),
        (address(0), address(1), None),
    ] {
        let mut net = Net::new(1);
        start_with(&mut net, 0, own, own, seed);
        net.run(15_000);
        assert_eq!(kinds(&net, 0), ["seed"]);
        assert_eq!(text(&net, 0).contains(hint.unwrap_or("IPv")), hint.is_some(), "{}", text(&net, 0));
    }
}

#[test]
fn mixed_families_that_reach_each_other_are_no_problem_even_if_the_seed_dies() {
    for (seed, lifetime) in seeds(2).into_iter().flat_map(|seed| [(seed, 300), (seed, 30_000)]) {
        let mut net = Net::settled(seed, 3);
        start_with(&mut net, 3, ipv6(3), ipv6(3), address(0));
        net.run(lifetime);
        net.kill(0);
        net.run(60_000);
        assert_eq!(logged(&net), []);
    }
}
