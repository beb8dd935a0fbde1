//! A majority that can talk has a leader, and that leader can take a dead server out.

use std::time::Duration;

use picored_core::types::event::RunEnd;
use picored_sim::{Conditions, System, Template, node_name};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{
    are_in_time, nodes, perhaps_with_backups, secs, seeds, seeds_with_variants, settled, with_observers, without_holds,
};
use crate::troubles::{Troubles, publishes, were_judged};

#[test]
fn a_voter_that_the_leader_never_saw_keeps_its_vote() {
    for seed in seeds(4) {
        let mut simulation = nodes(seed, 3);
        (0..3).for_each(|machine| simulation.kill(machine));
        (0..2).for_each(|machine| simulation.start(machine));
        simulation.run(secs(20));
        simulation.start(2);
        simulation.kill(0);
        publishes(&mut simulation, &[1, 2], 20);
    }
}

#[test]
fn a_voter_that_restarts_learns_which_member_is_dead() {
    for seed in seeds_with_variants(4, 2) {
        let mut simulation = nodes(seed, 3);
        (1..3).for_each(|machine| simulation.kill(machine));
        simulation.run(secs(20));
        if seed % 2 == 0 {
            // After a standstill the survivor distrusts its own verdicts.
            simulation.pause(0);
            simulation.run(secs(10));
            simulation.resume(0);
            simulation.run(secs(5));
        }
        simulation.start(1);
        publishes(&mut simulation, &[0, 1], 20);
    }
}

#[test]
fn a_candidate_that_reaches_too_few_lets_others_try() {
    for seed in seeds(6) {
        let mut simulation = nodes(seed, 6);
        simulation.cut_one_way(1, 3);
        simulation.kill(0);
        simulation.kill(5);
        publishes(&mut simulation, &[1, 2, 3, 4], 45);
    }
}

#[test]
fn the_only_node_that_reaches_the_provider_writes_after_a_cut() {
    for seed in seeds(6) {
        let mut simulation = nodes(seed, 3);
        let cuts = simulation.cut_off(2);
        simulation.run(secs(30));
        simulation.run_ends = (0..2).map(|machine| (machine, RunEnd::Retry("403".into()))).collect();
        simulation.mend(&cuts);
        publishes(&mut simulation, &[0, 1, 2], 10);
    }
}

#[test]
fn silence_during_a_split_is_no_vote_after_it() {
    for seed in seeds(10) {
        let mut simulation = nodes(seed, 5);
        let cuts = simulation.partition(&[vec![0, 4], vec![1], vec![2], vec![3]]);
        let apart = simulation.rng().random_range(20_000..30_000);
        simulation.run(Duration::from_millis(apart));
        let writes = simulation.report().writes;
        simulation.mend(&cuts);
        simulation.run(secs(10));
        assert_eq!(simulation.report().writes, writes);
    }
}

#[test]
fn a_leader_without_datagrams_delays_no_removal() {
    let mut times = Vec::new();
    for seed in seeds(6) {
        let mut simulation = nodes(seed, 5);
        let leader = simulation.leader().unwrap();
        simulation.network.no_datagrams = [leader].into();
        simulation.run(secs(40));
        let status = simulation.node((leader + 1) % 5).unwrap().status();
        assert!(status.leader.is_some_and(|it| it.name != node_name(leader).as_str()), "another node has taken over");
        let dead = (leader + simulation.rng().random_range(1..5)) % 5;
        let start = simulation.elapsed();
        simulation.kill(dead);
        publishes(&mut simulation, &(0..5).filter(|it| *it != dead).collect::<Vec<_>>(), 60);
        times.push((simulation.elapsed() - start, seed));
    }
    are_in_time(times, secs(12));
}

#[test]
fn a_follower_that_the_majority_needs_leaves_dns_before_it_stops() {
    for seed in seeds(4) {
        let mut simulation = nodes(seed, 4);
        simulation.leave(2);
        simulation.run(secs(10));
        simulation.kill(1);
        publishes(&mut simulation, &[0, 3], 20);
        simulation.leave(3);
        publishes(&mut simulation, &[0], 4);
    }
}

/// Each fault comes before the one before is dealt with. Datagrams also overtake each other, and come twice.
#[test]
fn a_storm_of_faults_leaves_a_leader_that_can_act() {
    let mut judged = 0;
    storms(10, |seed| {
        let count = 3 + (seed % 3) as usize;
        let apps = if seed % 4 == 0 { with_observers().apps } else { Template::website().apps };
        let mut simulation =
            settled(seed, System::Picored, perhaps_with_backups(seed, Template { apps, ..without_holds() }), count);
        let mut troubles = Troubles::default();
        simulation.network.conditions = Conditions { duplicate: 0.1, reorder: 0.2, ..Conditions::default() };
        for _ in 0..simulation.rng().random_range(5..25) {
            troubles.storm(&mut simulation);
            let pause = simulation.rng().random_range(0..4000);
            simulation.run(Duration::from_millis(pause));
        }
        troubles.mend(&mut simulation);
        simulation.settle(secs(60)).expect("they meet again");
        simulation.run(secs(15));
        publishes(&mut simulation, &Vec::from_iter(0..count), 15);
        // After a power cut, a lost node state delays the first election until the next exchange.
        simulation.run_until(secs(30), |simulation| simulation.leader().is_some()).expect("one leads");
        let leader = simulation.leader().unwrap();
        simulation.kill(leader);
        publishes(&mut simulation, &(0..count).filter(|machine| *machine != leader).collect::<Vec<_>>(), 25);
        judged += simulation.report().removals.judged;
    });
    were_judged(judged);
}
