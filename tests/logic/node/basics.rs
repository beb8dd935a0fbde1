//! Membership, node states and deliveries in the simplest cases.

use std::net::SocketAddr;
use std::time::Duration;

use picored_core::config::Seed;
use picored_core::node::{Input, Notice};
use picored_core::protocol::envelope::ClusterKey;
use picored_core::types::event::{EventKind, Outcome, RunEnd};
use picored_core::types::name::ClusterName;
use picored_sim::{Datagram, What};

use crate::net::{Net, address, node_name, seeds, wanted, www};

#[test]
fn nodes_find_each_other_and_share_their_states() {
    for seed in seeds(3) {
        for count in [1, 2, 3, 8] {
            let mut net = Net::new(seed);
            (0..count).for_each(|slot| {
                let mut settings = net.settings(slot);
                if count == 1 {
                    settings.seeds.clear();
                }
                net.start_as(slot, settings);
            });
            net.run_until("all see all up", 10_000, |net| net.all_see_up(count));
        }
    }
}

#[test]
fn a_node_that_finds_nobody_decides_nothing() {
    let mut net = Net::new(1);
    net.start(0);
    net.run(600_000);
    assert!(!net.node(0).is_joined());
    assert_eq!(net.runs().len(), 0);
    // Seeds are tried for ever.
    net.start(1);
    net.run_until("they met", 5000, |net| net.all_see_up(2));
}

#[test]
fn one_node_acts_once_on_a_killed_node() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 3);
        let start = net.ms();
        net.kill(2);
        net.run_until("both know", 12_000, |net| net.events(EventKind::MemberDown).len() == 2);
        assert!(net.ms() - start <= 10_000);
        net.run(5000);
        let runs = net.runs();
        assert_eq!(runs.len(), 1, "one run in the whole cluster");
        assert_eq!(wanted(runs[0].2), ["web1", "web2"]);
        assert!(runs[0].2.queued < Duration::from_millis(20), "a majority agrees after one or two round trips");
        assert_eq!(net.outcomes().iter().filter(|outcome| **outcome == Outcome::Done).count(), 1);
    }
}

#[test]
fn a_failed_application_is_removed_and_published_again() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.set_apps(1, false);
        net.run(20_000);
        assert_eq!(net.events(EventKind::AppDown).len(), 3, "every node knows, once");
        assert_eq!(net.runs().len(), 1);
        assert_eq!(wanted(net.runs()[0].2), ["web1", "web3"]);
        net.trace.lines.clear();
        net.set_apps(1, true);
        net.run(20_000);
        assert_eq!(net.runs().len(), 1);
        assert_eq!(wanted(net.runs()[0].2), ["web1", "web2", "web3"]);
        assert_eq!(net.events(EventKind::MemberDown), []);
    }
}

#[test]
fn events_have_one_id_in_the_whole_cluster() {
    let mut net = Net::settled(3, 4);
    net.set_apps(1, false);
    net.run(20_000);
    net.kill(2);
    net.run(20_000);
    let mut ids: Vec<_> = net
        .lines()
        .filter_map(|line| match &line.what {
            What::Notice(Notice::Event(event)) => Some(event.id.clone()),
            _ => None,
        })
        .collect();
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 3, "an app-down, a member-down, and the app-down that came with it: {ids:?}");
}

#[test]
fn the_last_application_stays_published() {
    let mut net = Net::settled(5, 3);
    for slot in 0..3 {
        net.set_apps(slot, false);
        // The budget allows one removal of three in five minutes.
        net.run(310_000);
    }
    let sets: Vec<_> = net.runs().iter().map(|(_, _, run)| wanted(run)).collect();
    assert!(sets.iter().all(|set| !set.is_empty()), "{sets:?}");
    assert_eq!(sets.last().unwrap(), &["web3"]);
    let held = net.lines().filter(|line| matches!(&line.what, What::Notice(Notice::Held { .. }))).count();
    assert_eq!(held, 3, "each node reports once that it keeps the set");
}

#[test]
fn a_quick_restart_moves_nothing() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.kill(1);
        net.run(1000);
        net.start(1);
        net.run(20_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert_eq!(net.events(EventKind::AppDown), []);
        for (_, _, run) in net.runs() {
            assert_eq!(wanted(run), ["web1", "web2", "web3"], "{run:?}");
        }
        assert!(net.all_see_up(3));
    }
}

#[test]
fn a_slow_restart_is_the_same_member_again() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.kill(1);
        net.run(15_000);
        net.start(1);
        net.run_until("back", 20_000, |net| net.all_see_up(3));
        net.run(2000);
        let last = net.runs().last().map(|(_, _, run)| wanted(run)).unwrap();
        assert_eq!(last, ["web1", "web2", "web3"]);
        assert_eq!(net.node(0).status().members.len(), 3);
    }
}

#[test]
fn a_leave_is_known_at_once_and_is_no_failure() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 5);
        net.network.conditions.loss = 0.1;
        let start = net.ms();
        net.leave(3);
        net.run_until("it may end", 3500, |net| net.has_left(3));
        assert!(net.ms() - start <= 3000);
        net.run(15_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert_eq!(net.events(EventKind::MemberLeft).len(), 4);
        assert_eq!(net.sees(0, 3).as_deref(), Some("left"));
    }
}

#[test]
fn a_member_that_left_can_return() {
    let mut net = Net::settled(4, 3);
    net.leave(2);
    net.run(20_000);
    net.start(2);
    net.run_until("back", 20_000, |net| net.all_see_up(3));
}

#[test]
fn no_false_failure_under_loss() {
    for seed in seeds(2) {
        for loss in [0.05, 0.1, 0.2] {
            let mut net = Net::settled(seed, 5);
            net.network.conditions.loss = loss;
            net.run(600_000);
            assert_eq!(net.events(EventKind::MemberDown), [], "loss {loss}");
        }
    }
}

#[test]
fn node_states_reach_all_nodes_under_loss() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 10);
        net.network.conditions.loss = 0.1;
        net.set_apps(4, false);
        net.run_until("first knows", 20_000, |net| !net.events(EventKind::AppDown).is_empty());
        let first = net.ms();
        net.run_until("all know", 60_000, |net| net.events(EventKind::AppDown).len() == 10);
        assert!(net.ms() - first <= 5000, "{} ms", net.ms() - first);
    }
}

#[test]
fn a_late_joiner_has_the_full_state() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 10);
        let start = net.ms();
        net.start(10);
        net.run_until("joined", 5000, |net| net.node(10).is_joined());
        assert!(net.ms() - start <= 2000);
        let known = net.node(10).status().members.iter().filter(|member| member.apps.len() == 1).count();
        assert_eq!(known, 11, "joined means: it holds all that the others hold");
    }
}

#[test]
fn splits_heal() {
    for seed in seeds(2) {
        for (left, right) in [(1, 1), (2, 2), (1, 3), (2, 3)] {
            let mut net = Net::settled(seed, left + right);
            net.cut((0..left).flat_map(|a| (left..left + right).map(move |b| (a, b))));
            net.run(40_000);
            net.mend_all();
            net.run_until("healed", 60_000, |net| net.all_see_up(left + right));
        }
    }
}

#[test]
fn a_new_address_is_the_same_member() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.kill(2);
        net.run(500);
        let mut settings = net.settings(2);
        settings.advertise = address(20);
        net.start_as(2, settings);
        let new = address(20).to_string();
        let all_know = |net: &Net| (0..2).all(|slot| net.node(slot).status().members[2].address == new);
        net.run_until("known at its new address", 30_000, all_know);
        net.run_until("and well", 30_000, |net| net.all_see_up(3));
        assert_eq!(net.node(0).status().members.len(), 3);
        assert_eq!(net.events(EventKind::MemberDown), []);
    }
}

#[test]
fn a_second_node_with_a_name_in_use_is_refused() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let mut settings = net.settings(3);
        settings.name = node_name(2);
        net.start_as(3, settings);
        let told = |net: &Net| {
            net.lines().any(|line| {
                matches!(&line.what, What::Notice(Notice::NameTaken { holder, joined: false, .. })
                    if line.machine == Some(3) && *holder == address(2))
            })
        };
        net.run_until("it hears which node has the name", 5000, told);
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert_eq!(net.sees(0, 2).as_deref(), Some("alive"));
    }
}

#[test]
fn another_node_takes_over_from_a_dead_runner() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        // The runner dies in the middle of its run.
        net.run_takes = Duration::from_secs(3600);
        net.set_apps(0, false);
        net.run_until("a run starts", 20_000, |net| !net.runs().is_empty());
        let (_, first, _) = net.runs()[0];
        net.run_takes = Duration::from_millis(20);
        net.kill(first);
        net.run_until("another has run it", 20_000, |net| {
            net.runs().iter().any(|(_, node, _)| *node != first) && net.outcomes().contains(&Outcome::Done)
        });
        net.run(5000);
        let last = net.runs().last().map(|(_, node, run)| (*node, wanted(run))).unwrap();
        let expected: Vec<_> = (1..3).filter(|slot| *slot != first).map(|slot| node_name(slot).to_string()).collect();
        assert!(last.0 != first && last.1 == expected, "{last:?} {expected:?}");
    }
}

#[test]
fn failures_are_tried_again_with_the_newest_state() {
    let mut net = Net::settled(2, 2);
    for slot in 0..2 {
        net.run_ends.insert(slot, RunEnd::RetryAfter(Duration::from_secs(2), "refused".into()));
    }
    net.set_apps(0, false);
    net.run_until("it failed", 20_000, |net| net.outcomes().contains(&Outcome::Retry));
    net.run_ends.clear();
    net.run_until("it worked", 10_000, |net| net.outcomes().contains(&Outcome::Done));
    let attempts: Vec<_> = net.runs().iter().map(|(_, _, run)| run.delivery.attempt).collect();
    assert_eq!(attempts, [1, 2]);
}

#[test]
fn publishers_retry_one_at_a_time_after_a_rate_limit() {
    let mut net = Net::new(1);
    net.configure(|it| {
        it.handlers.push(it.handlers[0].clone());
        it.handlers[1].name = "zone".parse().unwrap();
    });
    net.settle(3);
    let leader = net.leader();
    net.run_ends.insert(leader, RunEnd::RetryAfter(Duration::from_secs(2), "status 429".into()));
    net.maintain(1, true, None).unwrap();
    net.run(1000);
    net.run_ends.clear();
    net.trace.lines.clear();
    net.run(5000);
    let starts: Vec<_> = net.runs().iter().map(|(at, ..)| *at).collect();
    assert!(matches!(starts[..], [first, second] if first < second), "{starts:?}");
}

#[test]
fn one_node_reconciles_at_each_interval() {
    let mut net = Net::settled(6, 3);
    for slot in 0..3 {
        net.run_ends.insert(slot, RunEnd::Done { changed: false, text: "in order".into(), attributes: Vec::new() });
    }
    // The DNS record that was written at the start is read again after a minute.
    net.run(70_000);
    let before = net.runs().len();
    net.run(2 * 330_000);
    let runs = net.runs().split_off(before);
    assert!((2..=3).contains(&runs.len()), "{}", runs.len());
    assert!(runs.iter().all(|(_, node, run)| {
        *node == runs[0].1 && run.delivery.event.kind == EventKind::Reconcile && run.delivery.event.app == Some(www())
    }));
}

#[test]
fn foreign_datagrams_are_refused_and_reported_once() {
    let mut net = Net::settled(7, 2);
    let from: SocketAddr = "127.0.0.9:9".parse().unwrap();
    let mut other_key = net.settings(5);
    other_key.keys = ClusterKey::new([8; 32]).into();
    let mut other_cluster = net.settings(6);
    other_cluster.cluster = ClusterName::new("other").unwrap();
    for (slot, settings) in [(2, other_key), (3, other_cluster)] {
        net.start_as(slot, settings);
    }
    for round in 0..50u8 {
        net.inject(0, from, vec![round; usize::from(round) * 30]);
        net.inject(0, from, vec![]);
        net.run(1000);
    }
    let status = net.node(0).status();
    assert_eq!(status.members.len(), 2);
    for reason in ["key", "cluster", "version", "length"] {
        assert!(status.datagrams[reason] > 1, "{reason}: {:?}", status.datagrams);
    }
    let told = net
        .lines()
        .filter(|line| line.machine == Some(0) && matches!(&line.what, What::Notice(Notice::Refused { .. })));
    assert_eq!(told.count(), 4, "once a minute for each reason");
    assert!(!net.node(2).is_joined() && !net.node(3).is_joined());
}

#[test]
fn replayed_datagrams_change_nothing() {
    let mut net = Net::settled(8, 3);
    net.network.captured = Some(Vec::new());
    net.set_apps(1, false);
    net.run(15_000);
    net.kill(2);
    net.run(15_000);
    let recorded = net.network.captured.take().unwrap();
    net.set_apps(1, true);
    net.run(20_000);
    net.start(2);
    net.run_until("all well again", 30_000, |net| net.all_see_up(3));
    net.run(5000);
    net.trace.lines.clear();
    for Datagram { from, to, data } in recorded {
        let slot = (0..3).find(|slot| address(*slot) == to).unwrap();
        net.inject(slot, from, data);
    }
    net.run(5000);
    for kind in [EventKind::MemberDown, EventKind::AppDown, EventKind::MemberLeft] {
        assert_eq!(net.events(kind), []);
    }
    assert!(net.all_see_up(3));
}

#[test]
fn a_seed_given_by_name_is_looked_up_until_it_answers() {
    let mut net = Net::settled(9, 2);
    let mut settings = net.settings(2);
    settings.seeds = vec![Seed::Name("seeds.example.org".into(), 7946)];
    net.start_as(2, settings);
    net.run(5000);
    assert_eq!(net.network.traffic.lookups, 1, "one at a time");
    let resolved = |addresses| Input::Resolved { name: "seeds.example.org".into(), port: 7946, addresses };
    net.tell(2, resolved(vec![]));
    net.run(5000);
    assert!(!net.node(2).is_joined());
    assert_eq!(net.network.traffic.lookups, 2);
    net.tell(2, resolved(vec![address(9), address(1)]));
    net.run_until("joined", 5000, |net| net.all_see_up(3));
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let history = |seed| {
        let mut net = Net::settled(seed, 4);
        net.network.conditions.loss = 0.2;
        net.kill(3);
        net.run(20_000);
        net.lines().map(|line| format!("{line:?}")).collect::<Vec<_>>()
    };
    assert_eq!(history(11), history(11));
    assert_ne!(history(11), history(12));
}
