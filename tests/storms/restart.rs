//! `systemctl restart` changes nothing in DNS, and delays nothing.

use std::time::Duration;

use picored_core::protocol::restart::RestartNote;
use picored_core::types::name::AppName;
use picored_sim::{Simulation, System, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::setting::{are_in_time, nodes, secs, seeds, seeds_with_variants, settled, with_observers};
use crate::troubles::nothing_is_wrong;

/// How long a program is away for a restart.
const AWAY: Duration = Duration::from_millis(200);

/// A time below this many milliseconds.
fn some_time(simulation: &mut Simulation, below: u64) -> Duration {
    Duration::from_millis(simulation.rng().random_range(0..below))
}

/// Three to five machines, and a random order of them.
fn cluster(seed: u64) -> (Simulation, Vec<usize>) {
    let mut simulation = settled(seed, System::Picored, with_observers(), 3 + (seed % 3) as usize);
    let mut order: Vec<_> = (0..simulation.len()).collect();
    order.shuffle(simulation.rng());
    (simulation, order)
}

fn restart(simulation: &mut Simulation, machine: usize) {
    simulation.stop_for_restart(machine);
    simulation.run(AWAY);
    simulation.start(machine);
}

/// How long a server stays in DNS after it has died, or its application has, and how many restarts in that time were
/// of that server or the leader.
fn removal(seed: u64, with_restarts: bool) -> (Duration, u32) {
    let (mut simulation, mut order) = cluster(seed);
    let (failed, since) = (simulation.rng().random_range(0..order.len()), simulation.elapsed());
    let (first, pause) = (some_time(&mut simulation, 6000), secs(1) + some_time(&mut simulation, 2000));
    if simulation.rng().random() {
        simulation.kill(failed);
    } else {
        simulation.set_apps(failed, false);
    }
    order.retain(|machine| with_restarts && simulation.runs(*machine));
    let (www, name) = (AppName::new("www").unwrap(), node_name(failed));
    let is_out = |simulation: &Simulation| !simulation.record(&www).unwrap().contains(&name);
    simulation.run_until(first, is_out);
    let mut interruptions = 0;
    while let Some(machine) = order.pop().filter(|_| !is_out(&simulation)) {
        interruptions += u32::from(machine == failed || simulation.leader() == Some(machine));
        restart(&mut simulation, machine);
        simulation.run_until(pause, is_out);
    }
    simulation.run_until(secs(15), is_out).expect("it leaves DNS");
    nothing_is_wrong(&simulation);
    (simulation.elapsed() - since, interruptions)
}

/// A restart repeats the server's running check, or the check that the leader has asked for. Its timeout is 2 s.
#[test]
fn restarts_in_turn_delay_no_removal() {
    let delay = |seed| {
        let ((took, interruptions), (usual, _)) = (removal(seed, true), removal(seed, false));
        (took.saturating_sub(usual) / interruptions.max(1), seed)
    };
    are_in_time(seeds(15).into_iter().map(delay).collect(), secs(2) + AWAY);
}

#[test]
fn restarts_in_turn_change_nothing_in_dns() {
    for seed in seeds_with_variants(10, 4) {
        let (mut simulation, order) = cluster(seed);
        // A server that is out must stay out.
        simulation.set_apps(1, seed % 4 != 0);
        simulation.set_hidden(1, seed % 4 == 1);
        simulation.run(secs(25));
        let writes = simulation.report().writes;
        for machine in order {
            restart(&mut simulation, machine);
            let pause = some_time(&mut simulation, 1500);
            simulation.run(pause);
        }
        simulation.run(secs(10));
        assert!(simulation.leader().is_some());
        assert_eq!(simulation.report().writes, writes);
    }
}

#[test]
fn an_unreached_server_stays_out_when_all_restart_at_once() {
    for seed in seeds(4) {
        let (mut simulation, order) = cluster(seed);
        simulation.set_hidden(2, true);
        simulation.run(secs(25));
        let writes = simulation.report().writes;
        order.iter().for_each(|machine| simulation.stop_for_restart(*machine));
        for machine in order {
            simulation.run(AWAY);
            simulation.start(machine);
        }
        simulation.run(secs(15));
        assert!(simulation.leader().is_some());
        assert_eq!(simulation.report().writes, writes);
    }
}

#[test]
fn a_leader_that_ends_hands_over_within_a_second() {
    let mut times = Vec::new();
    for seed in seeds(10) {
        let (mut simulation, _) = cluster(seed);
        for _ in 0..3 {
            let leader = simulation.leader().unwrap();
            match simulation.rng().random_range(0..3) {
                0 => simulation.leave(leader),
                1 => simulation.stop(leader),
                _ => simulation.stop_for_restart(leader),
            }
            let took = simulation.run_until(secs(10), |simulation| simulation.leader().is_some_and(|it| it != leader));
            times.push((took.expect("another node leads"), seed));
            simulation.run(secs(1));
            simulation.start(leader);
            simulation.run(secs(6));
        }
    }
    are_in_time(times, secs(1));
}

#[test]
fn a_note_that_is_old_or_foreign_is_ignored() {
    let state_after = |change: fn(&mut RestartNote)| {
        let mut simulation = nodes(1, 3);
        simulation.stop_for_restart(0);
        change(simulation.disk_mut(0).restart_note.as_mut().unwrap());
        simulation.start(0);
        simulation.run(AWAY);
        simulation.node(0).unwrap().status().members[0].apps[0].state.clone()
    };
    assert_eq!(state_after(|_| {}), "up");
    assert_eq!(state_after(|note| note.node = node_name(1)), "unknown");
    assert_eq!(state_after(|note| note.ended.0 -= 11_000), "unknown");
    assert_eq!(state_after(|note| note.ended.0 += 1000), "unknown", "the clock was set back");
}
