//! Restarts, joins and losses at the worst moments: healthy members stay published, and in the end the DNS record is
//! right.

use std::time::Duration;

use picored_core::cluster::rendezvous::runner;
use picored_core::config::Seed;
use picored_core::node::Notice;
use picored_core::types::event::{EventKind, Outcome, RunEnd};
use picored_core::types::name::{HandlerName, NodeName};
use picored_sim::What;
use rand::RngExt;

use crate::net::{Net, address, node_name, seeds, wanted, www};

/// Asserts that no run left out an application that was up all the time.
fn assert_nothing_removed(net: &Net, healthy: std::ops::Range<usize>) {
    for (at_ms, node, run) in net.runs() {
        for slot in healthy.clone() {
            let name = node_name(slot).to_string();
            let event = &run.delivery.event.id;
            assert!(wanted(run).contains(&name), "at {at_ms} ms {} left {name} out for {event}", node_name(node));
        }
    }
}

fn restart(net: &mut Net, slot: usize, down_ms: u64) {
    net.kill(slot);
    net.run(down_ms);
    net.start(slot);
}

/// The runner of `www` among the nodes in `slots` and `other`.
fn runner_of(slots: &[usize], other: &NodeName) -> NodeName {
    let mut names: Vec<_> = slots.iter().map(|slot| node_name(*slot)).collect();
    names.push(other.clone());
    runner(&HandlerName::new("dns").unwrap(), "www", names.iter()).unwrap().clone()
}

#[test]
fn a_quick_restart_of_any_node_removes_nothing() {
    for seed in seeds(2) {
        for (count, slot) in [(2, 0), (2, 1), (3, 0), (3, 1), (3, 2)] {
            let mut net = Net::settled(seed, count);
            let down_ms = net.rng().random_range(50..1500);
            restart(&mut net, slot, down_ms);
            net.run(20_000);
            assert_nothing_removed(&net, 0..count);
            assert_eq!(net.record(), net.healthy());
            assert_eq!(net.events(EventKind::MemberDown), []);
        }
    }
}

#[test]
fn restarts_one_after_the_other_remove_nothing() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 5);
        for slot in 0..5 {
            let down_ms = net.rng().random_range(50..1000);
            restart(&mut net, slot, down_ms);
            let pause = net.rng().random_range(50..4000);
            net.run(pause);
        }
        net.run(20_000);
        assert_nothing_removed(&net, 0..5);
        assert_eq!(net.record(), net.healthy());
        assert_eq!(net.events(EventKind::MemberDown), []);
    }
}

#[test]
fn a_restart_of_all_nodes_removes_nothing() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        (0..3).for_each(|slot| net.kill(slot));
        net.run(300);
        (0..3).for_each(|slot| net.start(slot));
        net.run(30_000);
        assert_nothing_removed(&net, 0..3);
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn a_restart_of_all_nodes_keeps_the_record() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 6);
        // Failed checks may remove only half of six. Soon no node knows the state of the application on the last one.
        net.checks.failing.extend((0..4).map(|slot| (slot, www())));
        net.run_until("three are taken out", 60_000, |net| net.record().len() == 3);
        net.run(60_000);
        let before = net.record();
        assert_eq!(before.len(), 3);
        (0..6).for_each(|slot| net.kill(slot));
        net.checks.flapping.insert(5);
        net.trace.lines.clear();
        (0..6).for_each(|slot| net.start(slot));
        net.run(120_000);
        assert!(net.runs().iter().all(|(_, _, run)| wanted(run) == before), "seed {seed}");
        assert_eq!(net.record(), before);
    }
}

#[test]
fn a_newcomer_removes_nothing_while_others_restart() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        let (slot, down_ms) = (net.rng().random_range(0..3), net.rng().random_range(50..1000));
        restart(&mut net, slot, down_ms);
        let pause = net.rng().random_range(50..2000);
        net.run(pause);
        (3..5).for_each(|slot| net.start(slot));
        net.run(20_000);
        assert_nothing_removed(&net, 0..3);
        assert_eq!(net.record(), net.healthy(), "the record is complete after the runs that the newcomers caused");
    }
}

#[test]
fn a_scope_is_run_by_a_node_that_has_its_handler() {
    for seed in seeds(2) {
        for with_handler in 0..3 {
            let mut net = Net::new(seed);
            for slot in 0..3 {
                let mut settings = net.settings(slot);
                if slot != with_handler {
                    settings.handlers.clear();
                }
                net.start_as(slot, settings);
            }
            net.run_until("all are up", 30_000, |net| net.all_see_up(3));
            // The other nodes can test its address only once its first run has named the site.
            net.run_until("published", 12_000, |net| net.record() == net.healthy());
            net.kill((with_handler + 1) % 3);
            net.run_until("published again", 12_000, |net| net.record() == net.healthy());
        }
    }
}

#[test]
fn a_flapping_check_does_not_delay_the_other_applications() {
    let mut net = Net::settled(1, 2);
    (0..2).for_each(|slot| net.kill(slot));
    net.checks.flapping.insert(0);
    // Otherwise the other node would start from what was published.
    for slot in 0..2 {
        let disk = net.disk_mut(slot);
        (disk.receipts, disk.claimed) = Default::default();
    }
    (0..2).for_each(|slot| net.start(slot));
    net.run_until("the other application is published", 60_000, |net| !net.runs().is_empty());
    assert_eq!(wanted(net.runs()[0].2), ["web2"]);
}

#[test]
fn a_leave_is_never_reported_as_a_failure() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 10);
        net.network.conditions.loss = 0.3;
        net.leave(9);
        net.leave(8);
        net.run(20_000);
        assert!(!net.events(EventKind::MemberLeft).is_empty(), "it is reported as a leave");
        assert_eq!(net.events(EventKind::MemberDown), []);
    }
}

#[test]
fn a_node_that_leaves_while_joining_is_gone_at_once() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 3);
        net.start(3);
        net.run(seed % 20);
        net.leave(3);
        net.run_until("it may end", 3500, |net| net.has_left(3));
        net.run(20_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert_nothing_removed(&net, 0..3);
    }
}

#[test]
fn a_leaving_node_starts_no_more_runs() {
    let mut net = Net::settled(1, 3);
    for slot in 0..3 {
        net.run_ends.insert(slot, RunEnd::Retry("refused".into()));
    }
    net.set_apps(0, false);
    net.run_until("a run has failed", 20_000, |net| net.outcomes().contains(&Outcome::Retry));
    let runner = net.runs()[0].1;
    net.trace.lines.clear();
    // No member hears the leave. So the node waits as long as it may, and the next try falls due.
    net.cut((0..3).flat_map(|a| (a..3).map(move |b| (a, b))));
    net.leave(runner);
    net.run_until("it ends", 3500, |net| net.has_left(runner));
    assert!(net.runs().iter().all(|(_, node, _)| *node != runner));
}

#[test]
fn a_leaving_node_may_finish_its_runs() {
    for count in 2..=3 {
        let mut net = Net::settled(1, count);
        net.run_takes = Duration::from_secs(1);
        net.set_apps(1, false);
        net.run_until("it runs", 20_000, |net| !net.runs().is_empty());
        let (_, runner, _) = net.runs()[0];
        net.leave(runner);
        net.run(900);
        assert!(net.node(runner).acts_until(net.now().at).is_some(), "one of {count}");
        net.run(200);
        assert_eq!(net.outcomes(), [Outcome::Done]);
    }
}

#[test]
fn a_new_runner_does_at_once_what_the_old_could_not() {
    let mut net = Net::settled(1, 3);
    for slot in 0..3 {
        net.run_ends.insert(slot, RunEnd::Retry("refused".into()));
    }
    net.set_apps(0, false);
    net.run_until("a run has failed", 20_000, |net| net.outcomes().contains(&Outcome::Retry));
    let mut settings = net.settings(3);
    settings.apps.clear();
    settings.name = (3..).map(node_name).find(|name| runner_of(&[0, 1, 2], name) == *name).unwrap();
    net.start_as(3, settings);
    let handler_timeout = 10_000;
    net.run_until("the newcomer has done it", handler_timeout / 2, |net| net.record() == ["web2", "web3"]);
}

#[test]
fn a_late_write_of_the_old_runner_is_corrected() {
    for seed in seeds(8) {
        let mut net = Net::settled(seed, 3);
        // Runs take long, and newcomers take the scope over while they are in progress.
        net.run_takes = Duration::from_secs(8);
        net.set_apps(0, false);
        net.run_until("a run has begun", 20_000, |net| !net.runs().is_empty());
        net.run_takes = Duration::from_millis(20);
        (3..7).for_each(|slot| net.start(slot));
        net.run(30_000);
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn no_node_takes_a_part_for_its_whole_cluster() {
    for seed in seeds(8) {
        let mut net = Net::settled(seed, 5);
        net.network.conditions.loss = 0.3;
        (1..5).for_each(|slot| net.kill(slot));
        net.run(300);
        (1..5).for_each(|slot| net.start(slot));
        net.run(8000);
        let down: Vec<_> = net.events(EventKind::MemberDown).into_iter().map(|(_, member)| member).collect();
        let healthy: Vec<_> = net.healthy().into_iter().filter(|name| !down.contains(name)).collect();
        for (at_ms, node, run) in net.runs() {
            let wanted = wanted(run);
            assert!(healthy.iter().all(|name| wanted.contains(name)), "{at_ms} {} {wanted:?}", node_name(node));
        }
    }
}

#[test]
fn two_nodes_wait_for_the_rest_before_going_on_alone() {
    let mut net = Net::settled(1, 3);
    (1..3).for_each(|slot| net.kill(slot));
    net.cut([(0, 1), (0, 2)]);
    (1..3).for_each(|slot| net.start(slot));
    net.run(8000);
    assert!(!net.node(1).is_joined() && !net.node(2).is_joined());
    // But not for ever, as the rest may be dead.
    net.run_until("they go on", 10_000, |net| net.node(1).is_joined() && net.node(2).is_joined());
}

#[test]
fn a_first_node_without_seeds_finds_its_cluster_again() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        for slot in 0..3 {
            let mut settings = net.settings(slot);
            settings.seeds = if slot == 0 { vec![] } else { vec![Seed::Address(address(0))] };
            net.start_as(slot, settings);
        }
        net.run_until("all are up", 30_000, |net| net.all_see_up(3));
        net.run(12_000);
        net.trace.lines.clear();
        net.kill(0);
        net.run(300);
        let mut settings = net.settings(0);
        settings.seeds.clear();
        net.start_as(0, settings);
        net.run(20_000);
        assert!(net.all_see_up(3));
        assert_nothing_removed(&net, 0..3);
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn a_changed_address_of_a_running_application_is_published() {
    for slot in 0..3 {
        let mut net = Net::settled(1, 3);
        net.kill(slot);
        net.run(300);
        let mut settings = net.settings(slot);
        let moved = "192.0.2.99".parse().unwrap();
        settings.apps[0].publish = vec![moved];
        net.start_as(slot, settings);
        let is_published = |net: &Net| {
            let last = net.runs().last().map(|(_, _, run)| run.snapshot.apps[&www()].clone());
            last.is_some_and(|set| set.endpoints.iter().any(|endpoint| endpoint.address == moved))
        };
        net.run_until("published", 5000, is_published);
        assert_nothing_removed(&net, 0..3);
    }
}

#[test]
fn nodes_that_start_together_do_not_all_run_the_handler() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        (0..12).for_each(|slot| net.start(slot));
        net.run(8000);
        assert_eq!(net.runs().len(), 1);
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn reunited_halves_agree_on_the_record() {
    let runner = (0..4).find(|slot| runner_of(&[0, 1, 2, 3], &node_name(*slot)) == node_name(*slot)).unwrap();
    for seed in seeds(6) {
        let mut net = Net::new(seed);
        for slot in 0..4 {
            let mut settings = net.settings(slot);
            if slot != runner {
                settings.handlers[0].reconcile_every = Duration::from_secs(10);
            }
            net.start_as(slot, settings);
        }
        net.run_until("all are published", 30_000, |net| net.all_see_up(4) && net.record() == net.healthy());
        let (same, others) = ((runner + 1) % 4, [(runner + 2) % 4, (runner + 3) % 4]);
        let pair = |a: usize, b: usize| (a.min(b), a.max(b));
        net.cut(others.iter().flat_map(|other| [pair(runner, *other), pair(same, *other)]));
        // The other half has a run in progress nearly all the time, and writes only its own addresses.
        net.handlers.slow = others.into();
        net.run(40_000);
        net.mend_all();
        net.run_until("healed", 60_000, |net| net.all_see_up(4));
        net.run(15_000);
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn a_name_is_not_taken_over_because_datagrams_are_lost() {
    for seed in seeds(10) {
        let mut net = Net::settled(seed, 3);
        net.network.conditions.loss = 0.2;
        let mut settings = net.settings(3);
        settings.name = node_name(2);
        net.start_as(3, settings);
        let is_told = |net: &Net| {
            let told = |what: &What| matches!(what, What::Notice(Notice::NameTaken { joined: false, .. }));
            net.lines().any(|line| line.machine == Some(3) && told(&line.what))
        };
        net.run_until("it is told that the name is taken", 30_000, is_told);
        net.kill(3);
        net.run(10_000);
        let state = net.sees(0, 2).unwrap();
        assert!(["alive", "suspect"].contains(&state.as_str()), "{state}");
        assert_eq!(net.node(0).status().members[2].address, address(2).to_string());
    }
}

/// A random history of crashes, restarts, leaves, joins, failed applications, loss, and slow or failing runs. Then a
/// calm end.
fn stir(seed: u64) {
    let mut count = [2, 3, 4, 6][seed as usize % 4];
    let mut net = Net::new(seed);
    (0..count).for_each(|slot| net.start(slot));
    net.run(20_000);
    for _ in 0..20 {
        let slot = net.rng().random_range(0..count);
        match (net.rng().random_range(0..10), net.is_running(slot)) {
            (0, true) => net.kill(slot),
            (1, true) => net.leave(slot),
            (2, _) => net.set_apps(slot, false),
            (3, _) => net.set_apps(slot, true),
            (4 | 5, false) => net.start(slot),
            (6, true) => restart(&mut net, slot, 0),
            (7, _) => net.network.conditions.loss = [0.0, 0.1, 0.3][net.rng().random_range(0..3)],
            (8, _) => net.run_takes = Duration::from_millis([20, 3000, 9500][net.rng().random_range(0..3)]),
            (9, _) if net.run_ends.remove(&slot).is_none() => {
                net.run_ends.insert(slot, RunEnd::Retry("refused".into()));
            }
            _ if count < 8 => {
                net.start(count);
                count += 1;
            }
            _ => {}
        }
        let pause = [20, 300, 1500, 6000, 20_000][net.rng().random_range(0..5)];
        net.run(pause);
    }
    net.network.conditions.loss = 0.0;
    net.run_ends.clear();
    net.run_takes = Duration::from_millis(20);
    // The seeds come back, as other nodes would look for them for ever. So do as many others as a majority needs.
    for slot in 0..count {
        let running = (0..count).filter(|slot| net.is_running(*slot)).count();
        if !net.is_running(slot) && (slot < 2 || running * 2 <= count) {
            net.start(slot);
        }
    }
    (0..count).for_each(|slot| net.set_apps(slot, true));
    net.run(15_000);
    // The other servers are gone for good. New ones have no vote as long as those block the election of a leader.
    let running = (0..count).find(|slot| net.is_running(*slot)).unwrap();
    (0..count).filter(|slot| !net.is_running(*slot)).collect::<Vec<_>>().into_iter().for_each(|slot| {
        let _ = net.forget(running, slot);
    });
    net.run(45_000);
    let healthy = net.healthy();
    assert!(healthy.iter().all(|member| net.record().contains(member)), "{:?} of {healthy:?}", net.record());
    // Too many members died for all of them to be removed by now.
    let holds = net.node(net.writer().unwrap()).status().holds;
    let held: Vec<_> = holds.iter().map(|hold| hold.member.as_str()).collect();
    let record = net.record();
    let surplus = record.iter().filter(|member| !healthy.contains(member));
    assert!(
        surplus.clone().all(|member| held.contains(&member.as_str())),
        "{:?} of {healthy:?}: {holds:?}",
        net.record()
    );
}

#[test]
fn after_random_trouble_the_record_is_right() {
    seeds(3).into_iter().for_each(stir);
}

fn verdict_is_told(net: &Net) -> bool {
    net.lines().any(|line| matches!(&line.what, What::Notice(Notice::Health { .. })))
}

#[test]
fn a_change_does_not_wait_for_the_next_gossip() {
    let mut net = Net::settled(1, 3);
    net.set_apps(1, false);
    net.run_until("a verdict", 20_000, verdict_is_told);
    net.run(10);
    assert_eq!(net.events(EventKind::AppDown).len(), 3);
}

#[test]
fn the_exchange_delivers_what_gossip_has_lost() {
    let mut net = Net::settled(1, 3);
    net.set_apps(1, false);
    let last_check = net.checks.started[&1] + 3;
    net.run_until("the last check has started", 20_000, |net| net.checks.started[&1] == last_check);
    net.run(1990);
    // While the change is gossiped, but not long enough to count as dead.
    net.cut([(0, 2), (1, 2)]);
    net.run_until("a verdict", 20, verdict_is_told);
    net.run(2500);
    net.mend_all();
    assert_eq!(net.events(EventKind::AppDown).len(), 2);
    net.run_until("the third knows", 40_000, |net| net.events(EventKind::AppDown).len() == 3);
    assert_eq!(net.events(EventKind::MemberDown), []);
}

/// Each of two nodes loses its majority whenever it suspects the other.
#[test]
fn a_refuted_suspicion_delays_no_handlers() {
    let mut net = Net::settled(1, 2);
    let stands = |net: &Net, state: &str| {
        net.node(0).status().members.iter().any(|member| member.name == "web2" && member.state == state)
    };
    net.cut([(0, 1)]);
    net.run_until("it is suspected", 10_000, |net| stands(net, "suspect"));
    net.mend_all();
    net.run_until("it has refuted", 10_000, |net| stands(net, "alive"));
    net.run(1);
    assert!(net.node(0).is_ready() && !net.node(0).is_reuniting());
}

#[test]
fn returning_members_are_asked_for_their_state() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 6);
        net.cut((0..3).flat_map(|a| (3..6).map(move |b| (a, b))));
        net.run(20_000);
        net.set_apps(5, false);
        net.run(20_000);
        net.mend_all();
        let knows = |net: &Net, slot: usize| {
            let member = net.node(slot).status().members.into_iter().find(|member| member.name == "web6").unwrap();
            member.state == "alive" && member.apps[0].state == "down"
        };
        net.run_until("one knows", 60_000, |net| (0..3).any(|slot| knows(net, slot)));
        net.run_until("all know", 3000, |net| (0..3).all(|slot| knows(net, slot)));
    }
}

#[test]
fn a_split_heals_when_all_seeds_are_dead() {
    let mut net = Net::settled(1, 5);
    (0..2).for_each(|slot| net.kill(slot));
    net.run(15_000);
    net.cut([(2, 3), (2, 4)]);
    net.run(40_000);
    net.mend_all();
    net.run_until("healed", 60_000, |net| net.all_see_up(3));
}

#[test]
fn a_leaving_node_is_removed_while_another_is_dead() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.kill(2);
        net.run(60_000);
        net.leave(1);
        net.run_until("it has ended", 4000, |net| net.has_left(1));
        net.run(1000);
        assert_eq!(net.record(), ["web1"]);
        net.run(10_000);
        assert!(!net.node(0).has_quorum(net.now().at), "one of two possible members is no majority");
    }
}

#[test]
fn another_node_delivers_the_events_of_a_dead_runner() {
    for seed in seeds(6) {
        let mut net = Net::new(seed);
        for slot in 0..5 {
            let mut settings = net.settings(slot);
            settings.handlers[0].on = vec![EventKind::AppDown];
            net.start_as(slot, settings);
        }
        net.run(30_000);
        let runner = (0..5).find(|slot| node_name(*slot) == runner_of(&[0, 1, 2, 3], &node_name(4))).unwrap();
        net.kill(runner);
        let other = (runner + 1) % 5;
        net.kill(other);
        net.run(30_000);
        let runs = net.runs();
        assert!(runs.iter().any(|(_, _, run)| run.delivery.event.member.as_ref() == Some(&node_name(other))));
    }
}
