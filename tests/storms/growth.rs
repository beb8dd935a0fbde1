//! Servers come and go for good: who counts for the majority then, and who may lead.

use std::time::Duration;

use picored_core::config::Seed;
use picored_sim::{Simulation, System};
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::setting::{nodes, secs, seeds, settled, without_holds};
use crate::troubles::publishes;

/// Sets up a server that names one or two of the live ones as its seeds.
fn add(simulation: &mut Simulation, live: &[usize]) -> usize {
    let count = simulation.rng().random_range(1..=2);
    let named: Vec<_> = live.sample(simulation.rng(), count).copied().collect();
    let seeds = named.into_iter().map(|machine| Seed::Address(simulation.settings(machine).advertise)).collect();
    simulation.add_with(|settings| settings.seeds = seeds)
}

/// Nobody types `picored forget`. Each step may come as soon as the DNS record shows the one before.
#[test]
fn a_cluster_grows_and_shrinks_while_a_majority_lives() {
    for seed in seeds(10) {
        let mut simulation = settled(seed, System::Picored, without_holds(), 2 + (seed % 3) as usize);
        let (mut live, mut dead): (Vec<_>, _) = ((0..simulation.len()).collect(), 0);
        for _ in 0..8 {
            let one = simulation.rng().random_range(0..live.len());
            match simulation.rng().random_range(0..3) {
                0 if live.len() - 1 > dead + 1 => {
                    simulation.kill(live.remove(one));
                    dead += 1;
                }
                1 if live.len() - 1 > dead => simulation.leave(live.remove(one)),
                _ => live.push(add(&mut simulation, &live)),
            }
            publishes(&mut simulation, &live, 25);
            let pause = simulation.rng().random_range(0..8000);
            simulation.run(Duration::from_millis(pause));
        }
    }
}

/// Otherwise two of five servers could take themselves for a majority of three.
#[test]
fn new_members_count_after_a_power_cut() {
    for seed in seeds(4) {
        let mut simulation = nodes(seed, 3);
        simulation.add();
        simulation.add();
        simulation.run(secs(3));
        (0..5).for_each(|machine| simulation.kill(machine));
        (0..2).for_each(|machine| simulation.start(machine));
        simulation.run(secs(15));
        assert_eq!(simulation.leader(), None);
    }
}

/// The newcomer has arrived while there was no leader to give it a vote.
#[test]
fn a_newcomer_leads_when_all_voters_are_forgotten() {
    for seed in seeds(4) {
        let mut simulation = nodes(seed, 2);
        simulation.kill(1);
        simulation.run(secs(10));
        simulation.add();
        simulation.run(secs(10));
        simulation.kill(0);
        simulation.run(secs(40));
        (0..2).for_each(|gone| simulation.forget(2, gone).unwrap());
        publishes(&mut simulation, &[2], 10);
    }
}

/// The simulation asserts that there is one leader at most.
#[test]
fn a_newcomer_whose_seed_just_leaves_founds_no_cluster() {
    for seed in seeds(10) {
        let mut simulation = nodes(seed, 5);
        simulation.kill(0);
        simulation.lose_disk(0);
        let (dead, leaving) = (simulation.rng().random_range(3000..6000), simulation.rng().random_range(0..1500));
        simulation.run(Duration::from_millis(dead));
        simulation.leave(1);
        simulation.run(Duration::from_millis(leaving));
        simulation.start(0);
        publishes(&mut simulation, &[0, 2, 3, 4], 60);
        simulation.run(secs(10));
    }
}
