//! A reboot is not a departure: a stopped server leaves DNS and keeps its vote, however the reboots overlap.

use std::time::Duration;

use picored_core::config::Profile;
use picored_core::types::name::AppName;
use picored_sim::{Simulation, System, Template, node_name};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{nodes, secs, seeds, seeds_with_variants, settled};
use crate::troubles::{nothing_is_wrong, publishes};

/// A settled cluster of three: the leader first, then the other two.
fn three(seed: u64, template: Template) -> (Simulation, [usize; 3]) {
    let mut simulation = settled(seed, System::Picored, template, 3);
    simulation.run_until(secs(120), |simulation| simulation.leader().is_some()).expect("one leads");
    publishes(&mut simulation, &[0, 1, 2], 60);
    simulation.run(secs(3));
    let leader = simulation.leader().unwrap();
    (simulation, [0, 1, 2].map(|offset| (leader + offset) % 3))
}

fn with_profile(profile: Profile) -> Template {
    Template { profile, ..Template::website() }
}

/// Stops these machines at once, and waits until their programs have ended.
fn stop(simulation: &mut Simulation, machines: &[usize]) {
    machines.iter().for_each(|machine| simulation.stop(*machine));
    let have_ended = |simulation: &Simulation| machines.iter().all(|machine| !simulation.runs(*machine));
    simulation.run_until(secs(10), have_ended).expect("they end");
}

#[test]
fn the_last_server_to_stop_leaves_the_record_if_it_does_not_return() {
    for seed in seeds(5) {
        let (mut simulation, [last, a, b]) = three(seed, Template::website());
        for machine in [a, b, last] {
            stop(&mut simulation, &[machine]);
            simulation.run(secs(5));
        }
        [a, b].into_iter().for_each(|machine| simulation.start(machine));
        publishes(&mut simulation, &[a, b], 30);
    }
}

#[test]
fn a_new_leader_corrects_the_late_write_of_its_predecessor() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(5) {
        let mut template = Template::website();
        template.apps[0].interval = secs(1);
        let (mut simulation, [leader, _, failing]) = three(seed, template);
        simulation.next_write_takes = Some(secs(25));
        simulation.set_apps(failing, false);
        simulation.run_until(secs(20), |simulation| simulation.next_write_takes.is_none()).expect("it is removed");
        simulation.set_apps(failing, true);
        // By then it is healthy again, so the next leader has nothing to write.
        simulation.run(secs(3));
        simulation.stop_for_restart(leader);
        simulation.run(Duration::from_millis(200));
        simulation.start(leader);
        let is_out = |simulation: &Simulation| !simulation.record(&www).unwrap().contains(&node_name(failing));
        simulation.run_until(secs(24), is_out).expect("the late write takes effect");
        publishes(&mut simulation, &[0, 1, 2], 75);
    }
}

#[test]
fn the_second_server_to_stop_leaves_the_record_as_fast_as_the_first() {
    for seed in seeds_with_variants(3, 3) {
        for profile in [Profile::Lan, Profile::Wan, Profile::Local, Profile::Fast] {
            // Each of them may be the leader.
            let (mut simulation, mut order) = three(seed, with_profile(profile));
            order.rotate_left((seed % 3) as usize);
            let [last, first, second] = order;
            simulation.stop(first);
            publishes(&mut simulation, &[last, second], 2);
            simulation.run(secs(5));
            simulation.stop(second);
            publishes(&mut simulation, &[last], 2);
        }
    }
}

/// The simulation also asserts that there is one leader at most.
#[test]
fn a_lone_server_does_not_remove_two_that_rebooted_behind_a_cut() {
    for seed in seeds(5) {
        let (mut simulation, [one, a, b]) = three(seed, Template::website());
        stop(&mut simulation, &[a, b]);
        publishes(&mut simulation, &[one], 10);
        simulation.run(secs(5));
        let cuts = simulation.cut_off(one);
        [a, b].into_iter().for_each(|machine| simulation.start(machine));
        publishes(&mut simulation, &[a, b], 45);
        let writes = simulation.report().writes;
        simulation.run(secs(65));
        assert_eq!(simulation.report().writes, writes);
        simulation.mend(&cuts);
        publishes(&mut simulation, &[0, 1, 2], 30);
    }
}

#[test]
fn two_servers_that_rebooted_survive_the_death_of_the_third() {
    for seed in seeds(5) {
        for (profile, within) in [(Profile::Lan, 30), (Profile::Wan, 100)] {
            let (mut simulation, [last, a, b]) = three(seed, with_profile(profile));
            stop(&mut simulation, &[a, b]);
            publishes(&mut simulation, &[last], 60);
            simulation.run(secs(5));
            [a, b].into_iter().for_each(|machine| simulation.start(machine));
            let gap = simulation.rng().random_range(0..4000);
            simulation.run(Duration::from_millis(gap));
            simulation.kill(last);
            publishes(&mut simulation, &[a, b], within);
        }
    }
}

#[test]
fn a_server_that_left_does_not_count_after_the_others_restart() {
    for seed in seeds(5) {
        let mut simulation = settled(seed, System::Picored, Template { expect: 3, seeds: 1, ..Template::website() }, 4);
        simulation.leave(3);
        publishes(&mut simulation, &[0, 1, 2], 10);
        simulation.run(Duration::from_millis(300));
        (0..3).for_each(|machine| simulation.stop_for_restart(machine));
        simulation.run(Duration::from_millis(200));
        (0..3).for_each(|machine| simulation.start(machine));
        simulation.run(secs(10));
        simulation.kill(2);
        publishes(&mut simulation, &[0, 1], 30);
    }
}

#[test]
fn the_survivor_of_two_acts_alone_after_a_clean_stop() {
    for seed in seeds_with_variants(4, 2) {
        let (mut simulation, stopped) = (nodes(seed, 2), (seed % 2) as usize);
        simulation.stop(stopped);
        publishes(&mut simulation, &[1 - stopped], 2);
        simulation.run(secs(10));
        assert_eq!(simulation.leader(), Some(1 - stopped));
        simulation.start(stopped);
        publishes(&mut simulation, &[0, 1], 15);
    }
}

#[test]
fn a_stopped_server_counts_for_an_hour() {
    for seed in seeds(1) {
        for (stopped_for, has_leader) in [(60, false), (3700, true)] {
            let mut simulation = nodes(seed, 4);
            simulation.stop(3);
            simulation.run(secs(stopped_for));
            simulation.kill(2);
            simulation.run(secs(30));
            assert_eq!(simulation.leader().is_some(), has_leader, "after {stopped_for} s");
            nothing_is_wrong(&simulation);
        }
    }
}

/// Otherwise two of four servers would be a majority.
#[test]
fn a_leader_with_an_empty_disk_keeps_a_voter_that_is_off() {
    for seed in seeds(5) {
        let mut simulation = nodes(seed, 4);
        (0..4).for_each(|machine| simulation.kill(machine));
        (0..3).for_each(|machine| simulation.start(machine));
        simulation.run(secs(20));
        for _ in 0..2 {
            let leader = simulation.leader().unwrap();
            simulation.kill(leader);
            simulation.lose_disk(leader);
            simulation.start(leader);
            simulation.run(secs(20));
        }
        simulation.kill(2);
        simulation.run(secs(30));
        assert_eq!(simulation.leader(), None);
        nothing_is_wrong(&simulation);
    }
}

/// The next leader is elected before the first check of the returned server has ended.
#[test]
fn a_server_whose_stop_was_never_carried_out_stays_when_it_returns() {
    let www = AppName::new("www").unwrap();
    storms(5, |seed| {
        let mut simulation = nodes(seed, 5);
        let cuts = simulation.partition(&[vec![0, 1], vec![2, 3], vec![4]]);
        simulation.run(secs(10));
        stop(&mut simulation, &[1]);
        // It needs 20 s for its first verdict.
        let mut settings = simulation.settings(1);
        settings.apps[0].rise = 10;
        simulation.start_as(1, settings);
        simulation.mend(&cuts);
        let is_out = |simulation: &Simulation| !simulation.record(&www).unwrap().contains(&node_name(1));
        assert_eq!(simulation.run_until(secs(60), is_out), None);
        assert!(simulation.leader().is_some());
    });
}
