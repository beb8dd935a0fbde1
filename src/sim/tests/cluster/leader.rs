//! A majority that can talk has a leader, and that leader can take a dead server out.

use std::time::Duration;

use picored_core::event::RunEnd;
use picored_core::name::AppName;
use picored_sim::{Simulation, node_name};
use rand::RngExt;

use crate::setting::{are_in_time, nodes, secs, seeds};
use crate::troubles::nothing_is_wrong;

/// Waits until the DNS record has exactly these machines.
#[track_caller]
fn publishes(simulation: &mut Simulation, machines: &[usize], within: u64) {
    let (www, names) = (AppName::new("www").unwrap(), machines.iter().copied().map(node_name).collect());
    let took = simulation.run_until(secs(within), |simulation| simulation.record(&www) == Some(&names));
    assert!(took.is_some(), "{:?} instead of {names:?}", simulation.record(&www));
    nothing_is_wrong(simulation);
}

#[test]
fn a_voter_that_the_leader_never_saw_keeps_its_vote() {
    for seed in seeds(10) {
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
    for seed in seeds(10) {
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
    for seed in seeds(20) {
        let mut simulation = nodes(seed, 6);
        simulation.cut_one_way(1, 3);
        simulation.kill(0);
        simulation.kill(5);
        publishes(&mut simulation, &[1, 2, 3, 4], 45);
    }
}

#[test]
fn the_only_node_that_reaches_the_provider_writes_after_a_cut() {
    for seed in seeds(20) {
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
    for seed in seeds(40) {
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
    for seed in seeds(20) {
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
    for seed in seeds(10) {
        let mut simulation = nodes(seed, 4);
        simulation.leave(2);
        simulation.run(secs(10));
        simulation.kill(1);
        publishes(&mut simulation, &[0, 3], 20);
        simulation.leave(3);
        publishes(&mut simulation, &[0], 4);
    }
}
