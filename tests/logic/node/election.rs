//! The leader where the network between some of the nodes is broken.

use std::time::Duration;

use picored_core::config::{Profile, TwoNode};
use picored_core::node::{Notice, Settings};
use picored_core::types::event::EventKind;
use picored_core::types::name::NodeName;
use picored_sim::{Component, Line, What};

use crate::net::{Net, names, node_name, seeds, www};

/// The slot of the leader.
fn leader(net: &Net) -> usize {
    let slots = 0..net.len();
    let leads = |slot: &usize| net.is_running(*slot) && net.node(*slot).leads(net.now().at);
    slots.into_iter().find(leads).expect("one leads")
}

fn cut(net: &mut Net, one: usize, other: usize) {
    net.cut_links([(one.min(other), one.max(other))]);
}

/// A cluster of `count` nodes, whose first one has no handler. The handler of the others hears of these events.
fn with_a_leader_without_handlers(seed: u64, count: usize, on: &[EventKind]) -> Net {
    let mut net = Net::new(seed);
    for slot in 0..count {
        let mut settings = net.settings(slot);
        settings.handlers[0].on = on.to_vec();
        if slot == 0 {
            settings.handlers.clear();
        }
        net.start_as(slot, settings);
    }
    net.run_until("all are up", 30_000, |net| net.all_see_up(count));
    net.run(17_000);
    net
}

#[test]
fn a_leader_that_stops_hands_over_at_once() {
    for (seed, profile, count) in
        [(1, Profile::Lan, 2), (2, Profile::Lan, 4), (3, Profile::Wan, 2), (4, Profile::Wan, 3)]
    {
        let mut net = Net::new(seed);
        for slot in 0..count {
            let settings = Settings { profile, ..net.settings(slot) };
            net.start_as(slot, settings);
        }
        net.run(180_000);
        let before = leader(&net);
        net.trace.lines.clear();
        net.leave(before);
        let leads = |net: &Net, slot: usize| net.is_running(slot) && net.node(slot).leads(net.now().at);
        net.run_until("another one leads", 1000, |net| (0..count).any(|slot| slot != before && leads(net, slot)));
        net.run_until("it has ended", 1000, |net| net.has_left(before));
        let name = node_name(before).to_string();
        net.run_until("its address is out", 1000, |net| !net.record().contains(&name));
        let is_lost = |line: &Line| matches!(line.what, What::Notice(Notice::Leader(None)));
        assert!(!net.lines().any(is_lost), "there was always a majority");
    }
}

#[test]
fn a_dead_member_that_the_leader_heard_last_leaves_dns() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 3);
        let leader = leader(&net);
        let (dying, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cut(&mut net, dying, other);
        // What it has sent still arrives after its death.
        net.set_slow(dying, Duration::from_millis(1500));
        net.run(2500);
        net.kill(dying);
        net.run_until("it is out", 20_000, |net| net.record().len() == 2);
    }
}

#[test]
fn new_nodes_elect_no_leader_beside_the_one_that_they_cannot_reach() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        // Only the first node is left of the cluster for the new ones.
        net.cut((0..1).chain(3..7).flat_map(|one| [(one.min(1), one.max(1)), (one.min(2), one.max(2))]));
        net.run(10_000);
        net.network.conditions.loss = 0.3;
        (3..7).for_each(|slot| net.start(slot));
        for _ in 0..300 {
            net.run(100);
            let leads = |slot: &usize| net.node(*slot).leads(net.now().at);
            assert_eq!((3..7).chain([0]).find(leads), None, "two of the three voters are elsewhere");
        }
    }
}

#[test]
fn a_new_member_replaces_one_that_dies_at_once() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 2);
        net.start(2);
        net.run_until("the new one is up", 30_000, |net| net.all_see_up(3));
        net.kill(1);
        net.run_until("the dead one is out", 30_000, |net| net.record() == names([0, 2]));
    }
}

#[test]
fn a_return_that_the_leader_still_has_to_hear_takes_one_run() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 3);
        let leader = leader(&net);
        let other = (leader + 1) % 3;
        cut(&mut net, leader, other);
        net.set_apps(other, false);
        net.run_until("it is out", 20_000, |net| net.record().len() == 2);
        net.trace.lines.clear();
        net.set_apps(other, true);
        let is_up = |net: &Net| net.node(leader).status().members[other].apps[0].state == "up";
        net.run_until("the leader knows by the third", 20_000, is_up);
        net.mend_all();
        net.run_until("it is back", 60_000, |net| net.record().len() == 3);
        net.run(1000);
        assert_eq!(net.runs().len(), 1);
    }
}

#[test]
fn all_nodes_know_who_agreed_that_a_member_is_dead() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 5);
        let agreed = |net: &Net, slot| {
            let members = net.node(slot).status().members;
            members.into_iter().find(|member| member.name == "web5").unwrap().agreed
        };
        net.kill(4);
        net.run_until("it is out", 20_000, |net| net.record() == names(0..4));
        net.run(1000);
        for slot in 0..4 {
            let agreed = agreed(&net, slot);
            assert!(agreed.len() >= 3 && !agreed.contains(&"web5".into()), "{agreed:?}");
        }
        net.start(4);
        net.run_until("it is back", 60_000, |net| net.record() == names(0..5));
        assert_eq!(agreed(&net, 0), [""; 0]);
    }
}

#[test]
fn a_member_that_only_the_leader_cannot_hear_returns_to_dns() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 4);
        let leader = leader(&net);
        let other = (leader + 1) % 4;
        cut(&mut net, leader, other);
        net.set_apps(other, false);
        let name = node_name(other).to_string();
        net.run_until("it is out", 40_000, |net| !net.record().contains(&name));
        net.set_apps(other, true);
        net.run_until("it is back", 40_000, |net| net.record().contains(&name));
    }
}

#[test]
fn another_node_writes_if_the_leader_has_no_handler_and_cannot_hear_the_runner() {
    for seed in seeds(2) {
        let mut net = with_a_leader_without_handlers(seed, 4, &EventKind::ALL);
        let (leader, runner) = (leader(&net), net.writer().expect("the record was written"));
        assert_eq!(leader, 0, "the first one in line");
        cut(&mut net, leader, runner);
        let other = (1..4).find(|slot| *slot != runner).unwrap();
        net.run(30_000);
        net.set_apps(other, false);
        let name = node_name(other).to_string();
        net.run_until("it is out", 40_000, |net| !net.record().contains(&name));
    }
}

#[test]
fn a_cluster_without_datagrams_still_decides() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.network.no_datagrams = (0..3).collect();
        net.run(120_000);
        assert_eq!(net.record(), names(0..3));
        net.set_apps(2, false);
        net.run_until("its application is out", 60_000, |net| net.record() == names(0..2));
    }
}

#[test]
fn lost_datagrams_take_no_lead_from_a_healthy_one_of_two() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        net.configure(|template| template.two_node = TwoNode::TrustSurvivor);
        net.settle(2);
        let leads = |net: &Net| net.node(0).status().leader.map(|leader| (leader.name, leader.since));
        let before = leads(&net);
        assert!(before.is_some());
        net.network.conditions.loss = 0.1;
        net.run(600_000);
        net.network.conditions.loss = 0.0;
        net.run(10_000);
        assert_eq!(leads(&net), before);
    }
}

#[test]
fn an_event_is_delivered_although_its_runner_has_just_died() {
    for seed in seeds(2) {
        let failing = || {
            let mut net = with_a_leader_without_handlers(seed, 4, &[EventKind::AppDown]);
            net.trace.lines.clear();
            let runner = (1..4).find(|slot| net.node(*slot).runs_an_app()).unwrap();
            let other = (1..4).find(|slot| *slot != runner).unwrap();
            net.set_apps(other, false);
            (net, runner, node_name(other))
        };
        let is_told = |net: &Net, other: &NodeName| {
            net.runs().iter().any(|(_, _, run)| run.delivery.event.member.as_ref() == Some(other))
        };
        // The same seed gives the same history, so the time of the event can be found out first.
        let (mut net, _, other) = failing();
        let start = net.ms();
        net.run_until("it is told", 40_000, |net| is_told(net, &other));
        let took = net.ms() - start;
        let (mut net, runner, other) = failing();
        net.run(took - 1000);
        net.kill(runner);
        net.run_until("another node delivers it", 40_000, |net| is_told(net, &other));
    }
}

#[test]
fn a_new_application_enters_dns_at_once_though_the_leader_has_no_handler() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        net.checks.failing = (0..3).map(|slot| (slot, www())).collect();
        for slot in 0..3 {
            let mut settings = net.settings(slot);
            if slot == 0 {
                settings.handlers.clear();
            }
            net.start_as(slot, settings);
        }
        net.run(60_000);
        net.checks.failing.remove(&(1, www()));
        net.run_until("the leader knows", 30_000, |net| net.node(0).status().members[1].apps[0].state == "up");
        net.run_until("it is in DNS", 1000, |net| net.record() == names([1]));
    }
}

#[test]
fn a_leader_that_nobody_can_replace_takes_itself_out_before_it_stops() {
    for (seed, count, dead) in [(1, 3, 1), (2, 3, 1), (3, 5, 2), (4, 4, 1)] {
        let mut net = Net::settled(seed, count);
        let leader = leader(&net);
        (1..=dead).for_each(|other| net.kill((leader + other) % count));
        net.run_until("the dead ones are out", 20_000, |net| net.record().len() == count - dead);
        net.run(5000);
        net.leave(leader);
        net.run_until("its address is out", 2000, |net| net.record().len() == count - dead - 1);
        net.run_until("it has ended", 2000, |net| net.has_left(leader));
    }
}

#[test]
fn a_server_that_returns_late_from_a_power_cut_is_checked_first() {
    let mut net = Net::settled(1, 3);
    (0..3).for_each(|slot| net.kill(slot));
    (1..3).for_each(|slot| net.start(slot));
    // By then its address has been taken out.
    net.run(30_000);
    net.checks.failing = [(0, www())].into();
    net.start(0);
    for _ in 0..200 {
        net.run(100);
        assert_eq!(net.record(), names([1, 2]), "its website is broken");
    }
}

#[test]
fn two_clusters_become_one_when_one_gets_a_seed() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        net.has_separate_clusters = true;
        let start = |net: &mut Net, slot: usize, others: &[usize]| {
            let seeds =
                others.iter().map(|other| picored_core::config::Seed::Address(crate::net::address(*other))).collect();
            let settings = Settings { seeds, ..net.settings(slot) };
            net.start_as(slot, settings);
        };
        (0..4).for_each(|slot| start(&mut net, slot, &[slot ^ 1]));
        net.run(60_000);
        let leaders = |net: &Net| (0..4).filter(|slot| net.node(*slot).leads(net.now().at)).count();
        assert_eq!(leaders(&net), 2);
        net.kill(3);
        start(&mut net, 3, &[0, 2]);
        net.run(90_000);
        assert_eq!((leaders(&net), &net.record()), (1, &names(0..4)));
        assert!((0..4).all(|slot| net.node(slot).status().leader.is_some_and(|leader| leader.voters.len() == 4)));
    }
}

#[test]
fn a_run_reads_the_set_only_after_its_handler_is_compiled() {
    let mut net = Net::new(1);
    net.handlers.components = (0..3).map(|slot| (slot, Component::Hanging)).collect();
    (0..3).for_each(|slot| net.start(slot));
    net.run(20_000);
    net.set_apps(2, false);
    net.run(30_000);
    assert!(net.runs().is_empty());
    net.handlers.components.clear();
    let dns = net.settings(0).handlers.remove(0).name;
    let leader = leader(&net);
    net.finish_loading(leader, &dns);
    net.run(1000);
    assert_eq!(crate::net::wanted(net.runs()[0].2), names(0..2));
}
