//! A restart of all servers does not change who is published, even if the published server has lost its disk.
//!
//! After the restart all servers are healthy, so only the disks tell that this server has replaced a better one.

use std::time::Duration;

use picored_core::config::Mode;
use picored_sim::{Simulation, System, Template, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::setting::{secs, seeds, seeds_with_variants, settled, without_holds};
use crate::troubles::{nothing_is_wrong, publishes, what_was_done};

/// A site in the `single` mode. Returns it with its leader, which is the next in line, and the published machine.
fn site(seed: u64) -> (Simulation, usize, usize) {
    let count = 3 + (seed % 3) as usize;
    let mut template = Template { priorities: vec![2, 1, 3, 3, 3], ..without_holds() };
    template.apps[0].selection.mode = Mode::Single;
    let mut simulation = settled(seed, System::Picored, template, count);
    // Whichever server was healthy first, the second one is published now.
    let others = || (0..count).filter(|machine| *machine != 1);
    others().for_each(|machine| simulation.set_apps(machine, false));
    publishes(&mut simulation, &[1], 30);
    others().for_each(|machine| simulation.set_apps(machine, true));
    simulation.run(secs(30));
    assert_eq!(simulation.leader(), Some(0));
    (simulation, 0, 1)
}

/// Cuts the power of all machines, erases the disk of the `published` one, and starts them in a random order.
#[track_caller]
fn survives_a_power_cut(simulation: &mut Simulation, published: usize) {
    let mut machines = Vec::from_iter(0..simulation.len());
    machines.iter().for_each(|machine| simulation.kill(*machine));
    simulation.lose_disk(published);
    machines.shuffle(simulation.rng());
    let writes = simulation.report().writes;
    for machine in machines {
        simulation.set_apps(machine, true);
        simulation.start(machine);
        let gap = simulation.rng().random_range(0..1000);
        simulation.run(Duration::from_millis(gap));
    }
    simulation.run_until(secs(90), |simulation| simulation.leader().is_some()).expect("one leads");
    simulation.run(secs(30));
    let www = &simulation.template().apps[0].name;
    let (found, expected) = (simulation.record(www), [node_name(published)].into());
    assert_eq!((found, simulation.report().writes), (Some(&expected), writes), "{}", what_was_done(simulation));
    nothing_is_wrong(simulation);
}

/// The power fails before any other server has the receipt of the run.
#[test]
fn a_choice_survives_without_the_receipt_of_its_run() {
    for seed in seeds(6) {
        let (mut simulation, leader, replaced) = site(seed);
        simulation.set_apps(replaced, false);
        publishes(&mut simulation, &[leader], 30);
        survives_a_power_cut(&mut simulation, leader);
    }
}

/// The replaced server was off, so its disk still names itself. It is a seed, and may be the first to return.
#[test]
fn the_newest_disk_counts_whichever_server_starts_first() {
    for seed in seeds(6) {
        let (mut simulation, leader, replaced) = site(seed);
        simulation.kill(replaced);
        publishes(&mut simulation, &[leader], 30);
        simulation.run(secs(10));
        survives_a_power_cut(&mut simulation, leader);
    }
}

/// The last server gets no datagrams. Among three servers, only its disk has the newest receipt.
#[test]
fn the_newest_disk_counts_if_its_server_has_only_tcp() {
    for seed in seeds(6) {
        let (mut simulation, leader, replaced) = site(seed);
        simulation.kill(replaced);
        publishes(&mut simulation, &[leader], 30);
        simulation.bar_datagrams(Some(simulation.len() - 1));
        simulation.run(secs(10));
        survives_a_power_cut(&mut simulation, leader);
    }
}

/// Each stop makes the leader choose again, and the last choice may never be written.
#[test]
fn the_last_server_in_the_record_stays_when_all_reboot() {
    for seed in seeds_with_variants(6, 6) {
        let (mut simulation, ..) = site(seed);
        let mut machines = Vec::from_iter(0..simulation.len());
        machines.shuffle(simulation.rng());
        let max_gap = [5, 50, 2000][(seed / 3 % 3) as usize];
        for machine in &machines {
            simulation.stop(*machine);
            let gap = simulation.rng().random_range(0..max_gap);
            simulation.run(Duration::from_millis(gap));
        }
        simulation.run(secs(30));
        machines.iter().for_each(|machine| simulation.start(*machine));
        simulation.run(secs(30));
        publishes(&mut simulation, &machines, 0);
    }
}

#[test]
fn all_servers_persist_the_same_receipts_and_keep_them_while_idle() {
    for seed in seeds(3) {
        let (mut simulation, ..) = site(seed);
        let on_disks = |simulation: &mut Simulation| -> Vec<_> {
            (0..simulation.len()).map(|machine| simulation.stored(machine).receipts).collect()
        };
        let before = on_disks(&mut simulation);
        assert!(before.iter().all(|it| it.len() == 2 && *it == before[0]), "a choice and a run: {before:?}");
        simulation.run(secs(700));
        assert_eq!(on_disks(&mut simulation), before);
    }
}
