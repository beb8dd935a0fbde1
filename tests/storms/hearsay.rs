//! No server leaves DNS because of one node's verdict, or of a fact from before a boot or a pause.

use picored_core::types::event::RunEnd;
use picored_sim::{Simulation, System, node_name};

use crate::setting::{nodes, secs, seeds, settled, without_holds};
use crate::troubles::{nothing_is_wrong, publishes, what_was_done};

/// Asserts that the record has `machine`, or lacks it, for all of this time.
#[track_caller]
fn stays(simulation: &mut Simulation, machine: usize, is_in: bool, time: u64) {
    let has = |it: &Simulation| it.record(&it.template().apps[0].name).unwrap().contains(&node_name(machine));
    assert_eq!(simulation.run_until(secs(time), |it| has(it) != is_in), None, "{}", what_was_done(simulation));
}

#[test]
fn a_server_without_udp_stays_while_one_of_its_links_is_cut() {
    for (seed, other) in seeds(3).into_iter().flat_map(|seed| [(seed, 0), (seed, 1)]) {
        let mut simulation = nodes(seed, 3);
        simulation.bar_datagrams(Some(2));
        simulation.run(secs(20));
        simulation.cut_links([(other, 2), (2, other)]);
        stays(&mut simulation, 2, true, 120);
        simulation.power_off(2);
        publishes(&mut simulation, &[0, 1], 25);
    }
}

#[test]
fn a_paused_server_does_not_return_with_its_old_check() {
    for seed in seeds(4) {
        let mut simulation = settled(seed, System::Picored, without_holds(), 7);
        for _ in 0..8 {
            simulation.pause(6);
            simulation.set_apps(6, false);
            publishes(&mut simulation, &Vec::from_iter(0..6), 20);
            simulation.run(secs(10));
            simulation.resume(6);
            simulation.network.conditions.reorder = 0.5;
            stays(&mut simulation, 6, false, 5);
            simulation.network.conditions.reorder = 0.0;
            simulation.set_apps(6, true);
            publishes(&mut simulation, &Vec::from_iter(0..7), 20);
        }
    }
}

#[test]
fn a_stop_that_has_not_reached_dns_ends_with_the_next_boot() {
    for seed in seeds(2) {
        let mut simulation = nodes(seed, 3);
        simulation.run(secs(200));
        simulation.run_ends.insert(0, RunEnd::RetryAfter(secs(12), "status 429".into()));
        simulation.stop(2);
        simulation.run_until(secs(10), |it| !it.runs(2)).unwrap();
        let mut settings = simulation.settings(2);
        settings.apps[0].rise = 10;
        simulation.start_as(2, settings);
        simulation.run_ends.clear();
        stays(&mut simulation, 2, true, 60);
    }
}

#[test]
fn a_verdict_on_the_previous_boot_waits_for_a_server_that_is_joining() {
    for seed in seeds(3) {
        let mut simulation = nodes(seed, 3);
        simulation.kill(2);
        simulation.pause(1);
        simulation.run(secs(20));
        simulation.resume(1);
        simulation.run(secs(2));
        // From a new address, it gets its name only after the old one has stayed silent.
        simulation.move_address(2);
        simulation.start(2);
        stays(&mut simulation, 2, true, 30);
        nothing_is_wrong(&simulation);
    }
}
