//! A simulator in which nothing fails proves nothing. On the same network, plain foca shows its known failures, and
//! picored fails if any one of its defences is off.

use std::time::Duration;

use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_sim::{Report, Scenario, Simulation, System, Tcp, Template};
use rand::RngExt;

use crate::setting::{lossy, nodes, secs, seeds, settled};

/// Runs five nodes of either system under loss, for this many node-hours.
fn under_loss(seed: u64, system: System, loss: f64, node_hours: u64) -> Report {
    let scenario = Scenario {
        seed,
        system,
        template: Template::website(),
        nodes: 5,
        stagger: Duration::from_millis(100),
        conditions: lossy(loss),
        length: secs(node_hours * 3600) / 5,
        faults: Vec::new(),
    };
    scenario.run(|_| {}).unwrap().0
}

/// Cuts off one of three nodes for two and a half seconds.
fn outage(mut simulation: Simulation) -> Report {
    let machine = simulation.rng().random_range(0..3);
    let early = simulation.rng().random_range(0..1000);
    simulation.run(Duration::from_millis(early));
    let cuts = simulation.cut_off(machine);
    simulation.run(Duration::from_millis(2500));
    simulation.mend(&cuts);
    simulation.run(secs(20));
    simulation.report()
}

/// Separates two nodes for half a minute. Returns whether they have reunited ten minutes later.
fn split(mut simulation: Simulation) -> bool {
    let cuts = simulation.partition(&[vec![0], vec![1]]);
    simulation.run(secs(30));
    simulation.mend(&cuts);
    simulation.run(secs(600));
    simulation.is_healed() && simulation.all_see_each_other()
}

fn bare(seed: u64, count: usize) -> Simulation {
    settled(seed, System::Foca, Template::membership(), count)
}

/// A settled cluster without one defence, or with all of them.
fn weakened(seed: u64, count: usize, missing: Option<Safeguard>) -> Simulation {
    let mut simulation = Simulation::new(seed, System::Picored, Template::website(), count);
    simulation.safeguards = missing.map(Safeguards::without).unwrap_or_default();
    for _ in 0..count {
        simulation.add();
        simulation.run(Duration::from_millis(100));
    }
    simulation.settle(secs(60)).expect("they find each other");
    simulation.run(secs(15));
    simulation
}

/// Blocks TCP, so that it cannot make up for the missing defence.
fn datagrams_only(mut simulation: Simulation) -> Simulation {
    simulation.network.tcp = Tcp::Dropped;
    simulation
}

#[test]
fn bare_foca_calls_healthy_nodes_down_under_loss() {
    for seed in seeds(2) {
        let report = under_loss(seed, System::Foca, 0.1, 50);
        assert!(report.false_downs() > 50, "{report:?}");
    }
}

#[test]
fn bare_foca_never_heals_a_split_of_two() {
    for seed in seeds(20) {
        assert!(!split(bare(seed, 2)), "seed {seed}");
    }
}

#[test]
fn bare_foca_does_not_tolerate_a_short_outage() {
    let all = seeds(200);
    let hurt = all.iter().filter(|seed| outage(bare(**seed, 3)).false_downs() > 0).count();
    assert!(hurt * 2 > all.len(), "{hurt} of {}", all.len());
}

/// Asserts that `harm` is zero with all defences, and not zero without this one.
fn is_needed(safeguard: Safeguard, harm: impl Fn(Option<Safeguard>) -> u64) {
    assert_eq!(harm(None), 0, "with all of them");
    assert!(harm(Some(safeguard)) > 0, "without {safeguard:?}");
}

#[test]
fn without_the_down_notice_filter_live_nodes_must_renew() {
    is_needed(Safeguard::DownNoticeFilter, |missing| {
        let mut simulation = weakened(1, 5, missing);
        simulation.network.conditions = lossy(0.1);
        simulation.run(secs(1800));
        simulation.report().renewals
    });
}

#[test]
fn without_the_buddy_notice_an_outage_is_not_tolerated() {
    is_needed(Safeguard::BuddyNotice, |missing| {
        (1..=60).map(|seed| outage(datagrams_only(weakened(seed, 3, missing))).false_downs()).sum()
    });
}

#[test]
fn without_confirmations_crashes_are_detected_late() {
    is_needed(Safeguard::Confirmations, |missing| {
        let is_late = |seed| {
            let mut simulation = weakened(seed, 5, missing);
            simulation.kill(1);
            simulation.run_until(secs(8), Simulation::all_detected).is_none()
        };
        // Now and then SWIM's random choice leaves the dead node without a probe for seconds.
        u64::from((1..=20).filter(|seed| is_late(*seed)).count() > 10)
    });
}

#[test]
fn without_more_transmissions_changes_get_lost() {
    is_needed(Safeguard::Transmissions, |missing| {
        let mut simulation = weakened(1, 2, missing);
        simulation.network.conditions = lossy(0.2);
        for _ in 0..30 {
            simulation.set_apps(1, false);
            simulation.run(secs(25));
            simulation.set_apps(1, true);
            simulation.run(secs(15));
        }
        let changes = simulation.report().app_changes;
        assert!(changes.len() > 40, "{changes:?}");
        changes.iter().filter(|took| **took > secs(2)).count() as u64
    });
}

#[test]
fn without_postponement_a_paused_node_calls_live_ones_down() {
    is_needed(Safeguard::StallPostponement, |missing| {
        let stalled = |seed: u64| {
            let mut simulation = datagrams_only(weakened(seed, 2, missing));
            let cuts = simulation.cut_off(1);
            simulation.run(Duration::from_millis(4000 + seed % 20 * 70));
            let called_before = simulation.report().false_downs();
            simulation.pause(0);
            simulation.mend(&cuts);
            // Long enough for the cut to be no excuse any more.
            simulation.run(secs(90));
            simulation.resume(0);
            simulation.run(secs(20));
            simulation.report().false_downs_of.get(&(0, 1)).copied().unwrap_or_default() - called_before
        };
        (1..=40).map(stalled).sum()
    });
}

#[test]
fn without_greeting_a_split_never_heals() {
    is_needed(Safeguard::Greeting, |missing| (1..=5).filter(|seed| !split(weakened(*seed, 2, missing))).count() as u64);
}

#[test]
fn without_the_exchange_lost_gossip_is_never_recovered() {
    is_needed(Safeguard::Exchange, |missing| {
        let failing = |seed| {
            let mut simulation = weakened(seed, 3, missing);
            simulation.set_apps(1, false);
            simulation
        };
        let undelivered = |seed| {
            // The same seed gives the same history, so the time of the verdict can be found out first.
            let verdict = failing(seed).run_until(secs(30), |simulation| !simulation.all_told()).expect("a verdict");
            let mut simulation = failing(seed);
            simulation.run(verdict - Duration::from_millis(5));
            // While the change is gossiped, but not long enough to count as dead.
            let cuts = simulation.cut_off(2);
            simulation.run(Duration::from_millis(2500));
            assert!(!simulation.all_told());
            simulation.mend(&cuts);
            simulation.run(secs(120));
            u64::from(!simulation.all_told())
        };
        (1..=10).map(undelivered).sum()
    });
}

#[test]
fn without_local_health_a_slow_node_keeps_all_busy() {
    is_needed(Safeguard::LocalHealth, |missing| {
        let mut simulation = weakened(1, 5, missing);
        simulation.network.slow.insert(0, secs(3));
        simulation.run(secs(1800));
        // A third more than with all defences: in every second a node is suspected, and has to refute.
        u64::from(simulation.report().packets.offered > 230_000)
    });
}

#[test]
fn without_starting_over_a_split_heals_too_slowly() {
    is_needed(Safeguard::StartingOver, |missing| {
        let unhealed = |seed| {
            let mut simulation = weakened(seed, 5, missing);
            let cuts = simulation.partition(&[vec![0, 1], vec![2, 3, 4]]);
            simulation.run(secs(30));
            simulation.mend(&cuts);
            simulation.run(secs(60));
            simulation.report().unhealed
        };
        (1..=5).map(unhealed).sum()
    });
}

#[test]
fn without_the_question_tcp_only_nodes_are_called_down() {
    is_needed(Safeguard::Question, |missing| {
        let mut simulation = weakened(1, 5, missing);
        simulation.network.no_datagrams = [0].into();
        simulation.run(secs(300));
        simulation.report().false_downs()
    });
}

#[test]
fn without_the_check_for_empty_names_a_record_stays_empty_for_over_a_minute() {
    let safeguards = Safeguards::without(Safeguard::EmptyNames);
    let equal_pairs = (1..=300).filter(|seed| seed % 6 < 2);
    assert!(
        equal_pairs.flat_map(|seed| crate::writers::gaps_without_edits(seed, safeguards)).any(|gap| gap > secs(60))
    );
}

#[test]
fn without_forgetting_servers_that_have_lost_their_votes_elect_a_second_leader() {
    assert!((1..=100).any(|seed| crate::fleet::elects_two(seed, Safeguards::without(Safeguard::Forgetting))));
}

#[test]
fn every_safeguard_has_its_test() {
    let text = [include_str!("controls.rs"), include_str!("life/mod.rs"), crate::invariants::SOURCE].concat();
    for safeguard in Safeguard::ALL {
        let uses = [format!("is_needed(Safeguard::{safeguard:?},"), format!("without(Safeguard::{safeguard:?})")];
        assert!(uses.iter().any(|it| text.contains(it)), "{safeguard:?}");
    }
    assert!(nodes(1, 2).all_see_each_other());
}
