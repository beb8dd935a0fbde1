//! Applications that other members probe from outside: whole nodes on a virtual network.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::node::{Notice, Reconfiguration};
use picored_core::protocol::node_state::AppState;
use picored_core::types::event::EventKind;
use picored_core::types::status::{AppStatus, Protection};
use picored_sim::What;

use crate::net::{Net, names, node_name, seeds, seeds_with_variants, www};

fn observed(seed: u64, count: usize, observers: u8) -> Net {
    let mut net = Net::new(seed);
    net.set_observers(observers);
    net.settle(count);
    net
}

/// The nodes that reported that they do not reach `slot`'s application.
fn accusers(net: &Net, slot: usize) -> BTreeSet<usize> {
    let said = net.lines().filter_map(|line| match &line.what {
        What::Notice(Notice::Observed { member, state: AppState::Down, .. }) => {
            (*member == node_name(slot)).then_some(line.machine.unwrap())
        }
        _ => None,
    });
    said.collect()
}

/// What `slot` knows about the application on `other`.
fn app_on(net: &Net, slot: usize, other: usize) -> AppStatus {
    let members = net.node(slot).status().members;
    let member = members.into_iter().find(|member| member.name == node_name(other).as_str());
    member.and_then(|member| member.apps.into_iter().next()).expect("it has one")
}

#[test]
fn an_application_that_no_observer_reaches_is_removed() {
    for seed in seeds(6) {
        let mut net = observed(seed, 5, 3);
        net.set_hidden(2, true);
        net.run_until("it is out", 60_000, |net| net.record() == names([0, 1, 3, 4]));
        net.run(10_000);
        assert_eq!(accusers(&net, 2).len(), 3, "the configured number of observers");
        assert_eq!(net.events(EventKind::AppDown).len(), 5, "each node reports it once");
        for slot in 0..5 {
            let app = app_on(&net, slot, 2);
            assert_eq!((app.state.as_str(), app.observed_down, app.unreached_by.len()), ("up", true, 3));
            assert!(app.since.is_some(), "each node saw it go down");
        }
        net.trace.lines.clear();
        (0..net.len()).for_each(|slot| net.set_hidden(slot, false));
        net.run_until("it is back", 60_000, |net| net.record() == names(0..5));
        net.run(10_000);
        assert_eq!(net.events(EventKind::AppUp).len(), 5);
        assert_eq!(app_on(&net, 0, 2).unreached_by, Vec::<String>::new());
        let ids: BTreeSet<_> = net.runs().into_iter().map(|(_, _, run)| run.delivery.event.id.clone()).collect();
        assert!(ids.iter().any(|id| id.starts_with("app-up/www/web3/") && id.contains("/observed/")), "{ids:?}");
    }
}

#[test]
fn a_minority_of_observers_removes_nobody() {
    for seed in seeds(6) {
        let mut net = observed(seed, 5, 4);
        net.checks.blind = [1, 3].into();
        net.run(120_000);
        assert_eq!(net.record(), names(0..5));
        assert_eq!(net.events(EventKind::AppDown).len(), 0);
        assert_eq!(accusers(&net, 0), [1, 3].into());
        let unreached: BTreeSet<_> = app_on(&net, 4, 0).unreached_by.into_iter().collect();
        assert_eq!(unreached, names([1, 3]).into_iter().collect());
    }
}

#[test]
fn observers_never_overrule_an_owner_that_reports_down() {
    for seed in seeds(3) {
        let mut net = observed(seed, 5, 3);
        // The observers always reach it. Only the owner's own check fails.
        net.checks.failing = [(2, www())].into();
        net.run_until("it is out", 60_000, |net| net.record() == names([0, 1, 3, 4]));
        net.run(60_000);
        assert_eq!((net.record(), accusers(&net, 2).len()), (names([0, 1, 3, 4]), 0));
    }
}

#[test]
fn fewer_than_two_live_observers_decide_nothing() {
    for seed in seeds(3) {
        for (count, observers) in [(2, 3), (3, 1)] {
            let mut net = observed(seed, count, observers);
            net.set_hidden(0, true);
            net.run(60_000);
            assert_eq!(net.record(), names(0..count), "{observers} observers among {count}");
            assert_eq!(accusers(&net, 0).len(), 1);
        }
    }
}

#[test]
fn a_dead_observer_is_replaced_and_blind_ones_say_nothing() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        net.set_observers(3);
        // At first, the servers cannot reach their public addresses.
        net.checks.blind = (0..5).collect();
        net.settle(5);
        net.run(60_000);
        assert_eq!(net.record(), names(0..5));
        net.checks.blind.clear();
        net.run(30_000);
        net.set_hidden(2, true);
        net.run_until("it is out", 60_000, |net| net.record() == names([0, 1, 3, 4]));
        let first = *accusers(&net, 2).iter().next().expect("an observer reported it");
        net.kill(first);
        net.run(120_000);
        assert!(!net.record().contains(&node_name(2).to_string()), "two of three still report it: {:?}", net.record());
    }
}

#[test]
fn a_restarted_observer_starts_from_what_the_others_report() {
    for seed in seeds(3) {
        let mut net = observed(seed, 6, 3);
        net.set_hidden(2, true);
        net.run_until("it is out", 60_000, |net| !net.record().contains(&node_name(2).to_string()));
        for slot in accusers(&net, 2) {
            net.kill(slot);
            net.start(slot);
            net.run(60_000);
        }
        assert!(!net.record().contains(&node_name(2).to_string()), "it is still unreachable: {:?}", net.record());
    }
}

/// web1 is out, and one of its two observers has died since. Returns the other one.
fn with_one_observer_left(seed: u64) -> (Net, usize) {
    let mut net = observed(seed, 3, 2);
    net.set_hidden(0, true);
    net.run_until("it is out", 60_000, |net| net.record() == names([1, 2]));
    let (dying, other) = if seed.is_multiple_of(2) { (2, 1) } else { (1, 2) };
    net.kill(dying);
    net.run(60_000);
    assert_eq!(net.record(), names([other]));
    (net, other)
}

#[test]
fn a_verdict_outlasts_an_observer_until_the_other_one_reaches_the_server() {
    for seed in seeds_with_variants(3, 2) {
        let (mut net, other) = with_one_observer_left(seed);
        for slot in [0, other] {
            let app = app_on(&net, slot, 0);
            assert_eq!((app.observed_down, app.unreached_by), (true, names([1, 2])));
        }
        (0..net.len()).for_each(|slot| net.set_hidden(slot, false));
        net.run_until("it is back", 15_000, |net| net.record() == names([0, other]));
    }
}

#[test]
fn a_hold_ends_a_verdict_that_has_lost_its_majority() {
    let (mut net, other) = with_one_observer_left(1);
    let now = net.now();
    net.node_mut(other).hold(now, &"web1".parse().unwrap(), None).unwrap();
    net.run_until("it is back", 5000, |net| net.record() == names([0, other]));
}

#[test]
fn an_observer_that_was_outvoted_does_not_end_the_verdict() {
    for seed in seeds(2) {
        let mut net = observed(seed, 4, 3);
        net.checks.unreached = [(1, 0), (2, 0)].into();
        net.run_until("it is out", 60_000, |net| net.record() == names(1..4));
        net.kill(1);
        net.run(60_000);
        assert_eq!(net.record(), names(2..4));
    }
}

#[test]
fn a_hold_on_the_application_ends_no_verdict() {
    let (mut net, other) = with_one_observer_left(1);
    net.with_node(other, |node, now| node.hold(now, &"www".parse().unwrap(), Some(Duration::from_secs(15)))).unwrap();
    net.run(60_000);
    assert_eq!(net.record(), names([other]));
}

/// A primary, its backup, and a third node that only observes them.
fn with_outside_observer(seed: u64) -> Net {
    let mut net = Net::new(seed);
    net.set_observers(2);
    net.configure(|it| it.priorities = vec![1, 2]);
    (net.without_apps, net.observes_without_apps) = ([2].into(), true);
    (0..3).for_each(|slot| net.start(slot));
    net.run(60_000);
    assert_eq!(net.record(), names([0]));
    net
}

fn protection(net: &Net) -> Vec<Protection> {
    (0..3).map(|slot| net.node(slot).status().protection.remove(0).state).collect()
}

#[test]
fn a_node_without_the_application_observes_it_and_never_has_it() {
    for seed in seeds(3) {
        let mut net = with_outside_observer(seed);
        assert_eq!(protection(&net), [const { Protection::Protected }; 3]);
        net.set_hidden(0, true);
        net.run_until("the backup is in", 60_000, |net| net.record() == names([1]));
        assert_eq!(app_on(&net, 0, 0).unreached_by, names([1, 2]));
        net.set_hidden(0, false);
        net.run_until("the primary is back", 300_000, |net| net.record() == names([0]));
        net.kill(2);
        net.run(60_000);

        let events = [EventKind::AppUp, EventKind::AppDown].map(|kind| net.events(kind)).concat();
        assert!(!events.is_empty() && events.iter().all(|(_, member)| member != "web3"), "{events:?}");
        assert!(net.node(0).status().members[2].apps.is_empty());
        assert_eq!((net.checks.started.get(&2), accusers(&net, 2).len()), (None, 0));
    }
}

#[test]
fn an_outside_observer_alone_removes_nobody() {
    let mut net = with_outside_observer(1);
    net.checks.blind = [2].into();
    net.run(120_000);
    assert_eq!((net.record(), accusers(&net, 0)), (names([0]), [2].into()));
    assert_eq!(net.events(EventKind::AppDown), []);
}

#[test]
fn a_reload_removes_and_adds_an_outside_observer() {
    let mut net = with_outside_observer(1);
    let config = net.running_config(2);
    net.reconfigure(2, Reconfiguration { observed: Vec::new(), ..config.clone() }).unwrap();
    net.run(5000);
    assert_eq!(protection(&net), [const { Protection::Unprotected }; 3]);
    let problems = net.node(0).status().problems;
    assert!(problems.iter().any(|it| it.remedy.contains("leave out `publish` and `check`")), "{problems:?}");
    net.set_hidden(0, true);
    net.run(60_000);
    assert_eq!((net.record(), accusers(&net, 0)), (names([0]), [1].into()));

    net.reconfigure(2, config).unwrap();
    net.run_until("the backup is in", 60_000, |net| net.record() == names([1]));
}
