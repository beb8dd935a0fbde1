//! Which node may remove which member: quorum, with whole nodes on a virtual network.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::{Seed, TwoNode};
use picored_core::governor::Gate;
use picored_core::node::{ForgetError, Input, Notice, Reconfiguration, Settings};
use picored_core::types::event::{EventKind, RunEnd};
use picored_sim::What;
use rand::RngExt;

use crate::net::{Net, address, names, node_name, seeds, seeds_with_variants, wanted};
use crate::reload::as_started;

/// The gates that `slot` has reported.
fn held(net: &Net, slot: usize) -> BTreeSet<Gate> {
    let notices = net.lines().filter(|line| line.machine == Some(slot));
    notices
        .filter_map(|line| match &line.what {
            What::Notice(Notice::Held { reason, .. }) => Some(*reason),
            _ => None,
        })
        .collect()
}

/// Cuts `slots` off from all others.
fn cut_off(net: &mut Net, slots: &[usize], count: usize) {
    let others = (0..count).filter(|slot| !slots.contains(slot));
    net.cut(others.flat_map(|other| slots.iter().map(move |slot| (other.min(*slot), other.max(*slot)))));
}

#[test]
fn a_minority_removes_nobody_while_alone_or_after_its_return() {
    for seed in seeds(2) {
        for (count, alone) in [(3, vec![2]), (5, vec![0]), (5, vec![1, 3]), (4, vec![0, 1])] {
            for away_ms in [4000, 9000, 16_000, 40_000, 200_000] {
                let mut net = Net::settled(seed, count);
                cut_off(&mut net, &alone, count);
                net.run(away_ms);
                let minority: Vec<_> = net.runs().into_iter().filter(|(_, node, _)| alone.contains(node)).collect();
                assert_eq!(minority.len(), 0, "{alone:?} of {count} for {away_ms} ms");
                net.mend_all();
                let healed = net.ms();
                net.run_until("healed", 60_000, |net| net.all_see_up(count));
                net.run(15_000);
                for (at, node, run) in
                    net.runs().into_iter().filter(|(at, node, _)| *at >= healed && alone.contains(node))
                {
                    let wanted = crate::net::wanted(run);
                    let others: Vec<_> = names((0..count).filter(|slot| !alone.contains(slot)));
                    assert!(
                        others.iter().all(|other| wanted.contains(other)),
                        "{node} removed a healthy member at {at}: {wanted:?}, {alone:?} of {count} for {away_ms} ms"
                    );
                }
                assert_eq!(net.record(), net.healthy(), "{alone:?} of {count} for {away_ms} ms");
            }
        }
    }
}

#[test]
fn a_node_of_two_is_removed_only_when_it_leaves() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 2);
        net.kill(1);
        net.run(60_000);
        assert_eq!(net.events(EventKind::MemberDown).len(), 1);
        assert_eq!(net.record(), names(0..2), "one of two is no majority");
        assert_eq!(held(&net, 0), [Gate::Quorum].into());
        net.start(1);
        net.run_until("back", 30_000, |net| net.all_see_up(2));
        net.run(10_000);
        net.leave(1);
        net.run(10_000);
        assert_eq!(net.record(), names(0..1), "a node that leaves is removed");
    }
}

#[test]
fn a_recent_leave_does_not_delay_the_survivor() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        net.configure(|template| template.two_node = TwoNode::TrustSurvivor);
        net.settle(3);
        net.leave(2);
        net.run(500);
        net.kill(1);
        net.run(7000);
        assert_eq!(net.record(), names([0]));
    }
}

#[test]
fn an_expected_member_that_leaves_is_no_longer_missed() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        for slot in 0..2 {
            let settings = Settings { expect: 2, ..net.settings(slot) };
            net.start_as(slot, settings);
        }
        net.run_until("both are published", 60_000, |net| net.record() == names(0..2));
        net.run(10_000);
        net.leave(1);
        net.run(10_000);
        assert_eq!(net.record(), names(0..1));
    }
}

#[test]
fn a_node_without_memory_learns_which_members_are_missing() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 4);
        (0..4).for_each(|slot| net.kill(slot));
        net.run(1000);
        // Both are a majority of the seeds and themselves, but not of the four members.
        net.disk_mut(2).remembered.clear();
        let order = [[0, 2], [2, 0]][seed as usize % 2];
        for slot in order {
            net.start(slot);
            let pause = net.rng().random_range(0..4000);
            net.run(pause);
        }
        net.run(60_000);
        assert_eq!(net.runs().len(), 0, "two of four are no majority");
        net.start(3);
        net.run_until("three of four are", 30_000, |net| net.record() == names([0, 2, 3]) || net.all_see_up(3));
        net.start(1);
        net.run_until("all are back", 30_000, |net| net.record() == names(0..4));
    }
}

#[test]
fn a_lone_first_node_waits_for_a_second_before_publishing() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        let start = |net: &mut Net, slot| {
            let mut settings = net.settings(slot);
            settings.expect = 3;
            if slot == 0 {
                settings.seeds.clear();
            }
            net.start_as(slot, settings);
        };
        start(&mut net, 0);
        net.run(30_000);
        assert!(net.node(0).is_joined());
        assert_eq!(net.runs().len(), 0);
        start(&mut net, 1);
        net.run(30_000);
        start(&mut net, 2);
        net.run_until("all see all up", 30_000, |net| net.all_see_up(3));
        net.run(15_000);
        let sets: BTreeSet<_> = net.runs().iter().map(|(_, _, run)| crate::net::wanted(run)).collect();
        assert!(!sets.is_empty() && sets.iter().all(|set| set.len() >= 2), "{sets:?}");
        assert_eq!(net.record(), names(0..3));
    }
}

#[test]
fn members_lost_without_a_majority_stay_published() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 5);
        for slot in 1..5 {
            net.kill(slot);
            net.run(310_000);
        }
        assert_eq!(net.record(), names([0, 3, 4]), "with two of five gone the others still were a majority");
        assert_eq!(held(&net, 0), [Gate::Quorum].into());
    }
}

#[test]
fn a_node_that_expects_more_members_delays_nobody() {
    for seed in seeds(2) {
        for (helpless, dead) in [(0, 1), (1, 2), (2, 0)] {
            let mut net = Net::settled(seed, 3);
            let new = Reconfiguration { expect: 6, ..as_started(&mut net, helpless) };
            net.reconfigure(helpless, new).unwrap();
            net.kill(dead);
            let others = names((0..3).filter(|slot| *slot != dead));
            net.run_until("a node that sees a majority acts", 40_000, |net| net.record() == others);
            let new = as_started(&mut net, helpless);
            net.reconfigure(helpless, new).unwrap();
            net.start(dead);
            net.run_until("all are back", 30_000, |net| net.record() == names(0..3));
        }
    }
}

#[test]
fn a_member_that_flaps_costs_few_writes() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        for _ in 0..30 {
            net.set_apps(1, false);
            net.run(20_000);
            net.set_apps(1, true);
            net.run(20_000);
        }
        let mut sets: Vec<_> = net.runs().iter().map(|(_, _, run)| crate::net::wanted(run)).collect();
        sets.dedup();
        assert!(sets.len() <= 12, "{} writes", sets.len());
        assert!(held(&net, 0).contains(&Gate::Flap));
        net.run(700_000);
        assert_eq!(net.record(), names(0..3), "its failures are forgotten");
    }
}

#[test]
fn a_forgotten_member_stops_counting_and_may_return() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 5);
        cut_off(&mut net, &[4], 5);
        net.run(20_000);
        for slot in [2, 3] {
            net.kill(slot);
            net.run(310_000);
        }
        assert_eq!(net.record(), names([0, 1, 3]), "with three of five gone the others are no majority");
        net.forget(0, 4).unwrap();
        net.run_until("both know", 5000, |net| (0..2).all(|slot| net.sees(slot, 4).as_deref() == Some("left")));
        assert_eq!(net.record(), names([0, 1, 3]), "two of four");
        net.forget(1, 3).unwrap();
        net.run(10_000);
        assert_eq!(net.record(), names([0, 1]), "a forgotten member is removed, and two of three are a majority");
        net.mend_all();
        net.run_until("it returns", 90_000, |net| {
            [0, 1, 4].iter().all(|slot| net.sees(*slot, 4).as_deref() == Some("alive"))
        });
        net.set_apps(4, false);
        net.run(30_000);
        net.set_apps(4, true);
        net.run(60_000);
        assert_eq!(net.record(), names([0, 1, 4]), "its own node state counts again");
    }
}

#[test]
fn a_member_lost_in_a_power_cut_can_be_forgotten() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 4);
        (0..4).for_each(|slot| net.kill(slot));
        net.run(1000);
        for slot in 0..2 {
            let mut settings = net.settings(slot);
            settings.seeds = (0..4).filter(|seed| *seed != slot).map(|seed| Seed::Address(address(seed))).collect();
            net.start_as(slot, settings);
        }
        net.run(300_000);
        assert_eq!(net.runs().len(), 0, "two of four are no majority");
        net.forget(0, 2).unwrap();
        net.forget(1, 3).unwrap();
        net.run_until("the forgotten members are removed", 30_000, |net| net.record() == names(0..2));
        net.start(3);
        net.run_until("it returns all the same", 60_000, |net| net.record() == names([0, 1, 3]));
    }
}

#[test]
fn the_only_member_that_returns_from_a_power_cut_goes_on_when_the_others_are_forgotten() {
    for seed in seeds_with_variants(2, 2) {
        let mut net = Net::settled(seed, 3);
        (0..3).for_each(|slot| net.kill(slot));
        let mut settings = net.settings(0);
        settings.expect = 3;
        let has_names = seed % 2 == 0;
        settings.seeds = if has_names {
            vec![Seed::Name("all.example.org".into(), 7946)]
        } else {
            [1, 2].map(|seed| Seed::Address(address(seed))).into()
        };
        net.start_as(0, settings);
        if has_names {
            let addresses = [0, 1, 2].map(address).into();
            net.tell(0, Input::Resolved { name: "all.example.org".into(), port: 7946, addresses });
        }
        net.run(60_000);
        assert_eq!((net.runs().len(), net.node(0).status().unseen), (0, vec!["web2".to_owned(), "web3".to_owned()]));
        net.forget(0, 1).unwrap();
        net.run(20_000);
        assert_eq!(net.runs().len(), 0, "one of two is no majority");
        net.forget(0, 2).unwrap();
        assert_eq!(net.forget(0, 1), Ok(()), "it is forgotten already");
        net.run_until("the addresses of the others are removed", 20_000, |net| net.record() == names([0]));
    }
}

#[test]
fn a_live_member_cannot_be_forgotten() {
    let mut net = Net::settled(1, 3);
    assert!(matches!(net.forget(0, 1), Err(ForgetError::NotDown(..))));
    assert!(matches!(net.forget(0, 7), Err(ForgetError::Unknown(_))));
}

#[test]
fn maintenance_removes_an_application_and_ends_by_itself() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 5);
        let limit = Some(Duration::from_secs(600));
        let on = net.maintain(1, true, limit).unwrap();
        assert_eq!((on.apps.len(), on.kept.len()), (1, 0));
        net.run(3000);
        assert_eq!(net.record(), names([0, 2, 3, 4]));
        // Maintenance is an operator's order, so it uses no budget and is no failure.
        net.kill(2);
        net.run(15_000);
        assert_eq!(net.record(), names([0, 3, 4]));
        net.kill(1);
        net.run(60_000);
        net.start(1);
        net.run(120_000);
        assert_eq!(net.record(), names([0, 3, 4]), "a restart does not end it");
        net.run(600_000);
        assert_eq!(net.record(), names([0, 1, 3, 4]), "its time limit does");
        net.maintain(3, true, None).unwrap();
        net.run(1_000_000);
        assert_eq!(net.record(), names([0, 1, 4]));
        net.maintain(3, false, None).unwrap();
        net.run(3000);
        assert_eq!(net.record(), names([0, 1, 3, 4]));
    }
}

#[test]
fn maintenance_reports_that_the_last_application_stays_published() {
    let mut net = Net::new(3);
    let mut settings = net.settings(0);
    settings.seeds.clear();
    net.start_as(0, settings);
    net.run(30_000);
    assert_eq!(net.maintain(0, true, None).unwrap().kept.len(), 1);
    net.run(3000);
    assert_eq!(net.record(), names([0]));
}

#[test]
fn a_newcomer_does_not_take_a_partition_for_the_cluster() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 6);
        net.kill(1);
        net.run(20_000);
        cut_off(&mut net, &[0, 1, 2], 6);
        net.run(30_000);
        net.trace.lines.clear();
        net.start(1);
        net.run_until("it has joined", 30_000, |net| net.sees(1, 0).as_deref() == Some("alive"));
        net.run(60_000);
        let runs = net.runs().into_iter().filter(|(_, node, _)| *node < 3).count();
        assert_eq!(runs, 0, "three of six are no majority, even for the newcomer");
    }
}

#[test]
fn after_a_standstill_a_node_first_learns_what_happened() {
    for seed in seeds(2) {
        for sleeper in 0..4 {
            let mut net = Net::settled(seed, 5);
            net.kill(4);
            net.run(20_000);
            // The delivery that waits during the standstill is a retry with what the node saw before.
            net.run_ends.insert(sleeper, RunEnd::Retry("later".into()));
            net.set_apps((sleeper + 1) % 4, false);
            net.run(20_000);
            net.run_ends.remove(&sleeper);
            net.pause_for(sleeper, Duration::from_millis(100_000));
            net.set_apps((sleeper + 1) % 4, true);
            net.start(4);
            net.run(99_000);
            net.trace.lines.clear();
            net.run(60_000);
            for (at, node, run) in net.runs().into_iter().filter(|(_, node, _)| *node == sleeper) {
                assert_eq!(crate::net::wanted(run).len(), 5, "{node} writes an old set at {at}");
            }
            assert_eq!(net.record(), names(0..5));
        }
    }
}

#[test]
fn a_member_that_died_during_a_standstill_stays_removed() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 8);
        let runner = net.writer().unwrap();
        let [long_dead, dead] = [1, 2].map(|next| (runner + next) % 8);
        net.kill(long_dead);
        net.run(330_000);
        net.pause_for(runner, Duration::from_millis(60_000));
        net.kill(dead);
        net.run(59_000);
        assert!(!net.record().contains(&node_name(dead).to_string()), "the others have removed it");
        net.trace.lines.clear();
        net.run(60_000);
        for (at, node, run) in net.runs() {
            assert!(!wanted(run).contains(&node_name(dead).to_string()), "{node} publishes a dead member at {at}");
        }
    }
}

#[test]
fn old_datagrams_after_a_standstill_are_no_sign_of_life() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.pause_for(0, Duration::from_millis(10_000));
        net.run(3_000);
        (1..3).for_each(|slot| net.kill(slot));
        net.run(7_000 + 50);
        assert!(!net.node(0).has_quorum(net.now().at), "the others are dead, whatever they said before");
    }
}

#[test]
fn after_a_standstill_a_node_asks_several_members() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 5);
        net.pause_for(0, Duration::from_millis(3_500));
        net.run(3_400);
        net.kill(1);
        net.run(100 + 2_600);
        assert!(!net.node(0).is_reuniting(), "it has not heard what happened");
    }
}
