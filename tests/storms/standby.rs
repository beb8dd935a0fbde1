//! Primaries, backups and the fallback, in drawn configs.
//!
//! The oracle checks at each run that the single mode has one server, that the fallback is alone, and that a healthy
//! server only gives way to enough better ones. The other drawn properties have such configs for a third of their seeds.

use picored_core::config::Mode;
use picored_sim::{Mood, Simulation, System, fallback_name, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::known::storms;
use crate::setting::{secs, seeds, settled, with_backups, without_holds};
use crate::troubles::{Troubles, explained, is_right, nothing_is_wrong, publishes, were_judged};

/// A failure or a recovery is in the DNS record within this many seconds.
const CHANGES_WITHIN: u64 = 25;

fn drawn_site(seed: u64) -> (Simulation, Vec<usize>) {
    let count = 3 + (seed % 4) as usize;
    (settled(seed, System::Picored, with_backups(seed, without_holds()), count), (0..count).collect())
}

/// The DNS record goes from one right set to the next in one write, so there is no moment without a healthy server.
#[test]
fn a_backup_enters_with_the_removal_of_the_server_that_it_replaces() {
    for seed in seeds(6) {
        let (mut simulation, mut healthy) = drawn_site(seed);
        let (www, count) = (simulation.template().apps[0].name.clone(), healthy.len());
        publishes(&mut simulation, &healthy, 0);
        while healthy.len() > 1 {
            let before = simulation.record(&www).unwrap().clone();
            healthy.shuffle(simulation.rng());
            let published = healthy.iter().position(|machine| before.contains(&node_name(*machine)));
            let failed = healthy.remove(published.expect("a healthy server is published"));
            let may_end = (0..count).filter(|machine| simulation.runs(*machine)).count() > count / 2 + 1;
            match simulation.rng().random_range(0..3) {
                0 if may_end => simulation.kill(failed),
                1 if may_end => simulation.stop(failed),
                _ => simulation.set_apps(failed, false),
            }
            simulation.run_until(secs(CHANGES_WITHIN), |simulation| simulation.record(&www) != Some(&before));
            publishes(&mut simulation, &healthy, 0);
            simulation.run(secs(5));
        }
    }
}

#[test]
fn a_primary_that_broke_during_a_pause_does_not_displace_its_backup() {
    for seed in seeds(6) {
        let (mut simulation, mut healthy) = drawn_site(seed);
        let www = simulation.template().apps[0].name.clone();
        let is_published = |machine: &usize| simulation.record(&www).unwrap().contains(&node_name(*machine));
        let paused = healthy.remove(healthy.iter().position(is_published).unwrap());
        simulation.pause(paused);
        publishes(&mut simulation, &healthy, CHANGES_WITHIN);
        simulation.run(secs(30));
        let writes = simulation.report().writes;
        simulation.set_apps(paused, false);
        simulation.resume(paused);
        simulation.run(secs(30));
        assert_eq!(simulation.report().writes, writes, "{}", explained(&simulation, &healthy));
    }
}

#[test]
fn the_fallback_comes_after_its_time_and_leaves_when_a_server_returns() {
    for seed in seeds(6) {
        let (count, mut template) = (3 + (seed % 3) as usize, with_backups(seed, without_holds()));
        template.apps[0].selection.fallback = vec![[203, 0, 113, 9].into()];
        let (www, after) = (template.apps[0].name.clone(), template.apps[0].selection.fallback_after);
        let mut simulation = settled(seed, System::Picored, template, count);
        (0..count).for_each(|machine| simulation.set_apps(machine, false));
        let has_fallback = |simulation: &Simulation| simulation.record(&www).unwrap().contains(&fallback_name());
        assert_eq!(simulation.run_until(after, has_fallback), None, "it is early");
        publishes(&mut simulation, &[], CHANGES_WITHIN);

        // It outlasts its leader, and a power cut.
        let (writes, leader) = (simulation.report().writes, simulation.leader().unwrap());
        let killed = if simulation.rng().random() { leader..leader + 1 } else { 0..count };
        killed.clone().for_each(|machine| simulation.kill(machine));
        simulation.run(secs(10));
        killed.for_each(|machine| simulation.start(machine));
        simulation.run(secs(30));
        assert_eq!(simulation.report().writes, writes, "{}", explained(&simulation, &[]));

        let returned = simulation.rng().random_range(0..count);
        simulation.set_apps(returned, true);
        publishes(&mut simulation, &[returned], CHANGES_WITHIN);
        assert_eq!(simulation.report().writes, writes + 1);
    }
}

#[test]
fn the_single_server_stays_when_a_better_one_returns_and_all_restart() {
    for seed in seeds(6) {
        let (count, mut template) = (3 + (seed % 3) as usize, with_backups(seed, without_holds()));
        (template.apps[0].selection.mode, template.apps[0].selection.min_up) = (Mode::Single, 1);
        let mut simulation = settled(seed, System::Picored, template, count);
        let mut all = Vec::from_iter(0..count);
        let first = (0..count).find(|machine| is_right(&simulation, &[*machine])).expect("one is published");
        simulation.kill(first);
        publishes(&mut simulation, &Vec::from_iter((0..count).filter(|machine| *machine != first)), CHANGES_WITHIN);
        let writes = simulation.report().writes;
        simulation.start(first);
        simulation.run(secs(15));
        all.shuffle(simulation.rng());
        all.iter().for_each(|machine| simulation.kill(*machine));
        for machine in &all {
            simulation.run(secs(1) / 2);
            simulation.start(*machine);
        }
        simulation.run(secs(30));
        assert_eq!(simulation.report().writes, writes, "{}", explained(&simulation, &all));
    }
}

#[test]
fn the_record_converges_to_the_right_set_after_any_faults() {
    let mut judged = 0;
    storms(6, |seed| {
        let ((mut simulation, _), mut troubles) = (drawn_site(seed), Troubles::default());
        simulation.moods = if simulation.rng().random() { Mood::ALL.to_vec() } else { Vec::new() };
        for _ in 0..simulation.rng().random_range(3..12) {
            // Many applications fail, so that backups and the fallback are needed.
            for machine in 0..simulation.len() {
                let answers = simulation.rng().random_bool(0.4);
                simulation.set_apps(machine, answers);
            }
            troubles.stir(&mut simulation);
            let pause = simulation.rng().random_range(1..40);
            simulation.run(secs(pause));
            nothing_is_wrong(&simulation);
        }
        let healthy = troubles.end(&mut simulation);
        simulation.moods.clear();
        simulation.settle(secs(60)).expect("they meet again");
        simulation.run(secs(30));
        publishes(&mut simulation, &healthy, 0);
        judged += simulation.report().removals.judged;
    });
    were_judged(judged);
}
