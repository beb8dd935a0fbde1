//! picored never makes an outage worse: failures that all servers share, and servers that are off or out of reach.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::{Check, Mode};
use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_sim::{SETTLE_TIME, Simulation, System, Template, What, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::known::storms;
use crate::setting::{perhaps_with_backups, secs, seeds, seeds_with_variants, settled, with_observers};
use crate::troubles::{Troubles, explained, nothing_is_wrong, publishes, were_judged, what_was_done};

/// A site with observers for half of the seeds, and with the checks of `init`, the default ones or slow ones.
pub(crate) fn drawn_checks(seed: u64) -> Template {
    let mut template = if seed.is_multiple_of(2) { with_observers() } else { Template::website() };
    let app = &mut template.apps[0];
    match seed / 2 % 3 {
        0 => return with_checks_of_init(template),
        1 => (app.interval, app.retry_interval, app.fall) = (secs(20), Some(secs(1)), 2),
        _ => {}
    }
    template
}

pub(crate) fn with_checks_of_init(mut template: Template) -> Template {
    let (app, mut check) = (&mut template.apps[0], with_observers().apps.remove(0).observe.unwrap().check);
    check.options.overlap = true;
    (app.check, app.interval, app.retry_interval) = (Check::Http(check), secs(1), Some(Duration::from_millis(500)));
    template
}

fn set_all_apps(simulation: &mut Simulation, answer: bool) {
    (0..simulation.len()).for_each(|machine| simulation.set_apps(machine, answer));
}

pub(crate) fn record(simulation: &Simulation) -> BTreeSet<usize> {
    let record = simulation.record(&simulation.template().apps[0].name).unwrap();
    (0..simulation.len()).filter(|machine| record.contains(&node_name(*machine))).collect()
}

#[track_caller]
pub(crate) fn record_becomes(simulation: &mut Simulation, expected: &[usize], within: u64) {
    let took = simulation.run_until(secs(within), |simulation| record(simulation).iter().eq(expected));
    assert!(took.is_some(), "{}", explained(simulation, expected));
}

#[test]
fn a_shared_failure_causes_no_write() {
    for seed in seeds_with_variants(10, 6) {
        let (count, mut template) = (2 + (seed % 5) as usize, perhaps_with_backups(seed, drawn_checks(seed)));
        template.apps[0].selection.fallback.clear();
        let mut simulation = settled(seed, System::Picored, template, count);
        let writes = simulation.report().writes;
        for _ in 0..6 {
            let [length, pause] = [1000..40_000, 50_000..60_000].map(|range| simulation.rng().random_range(range));
            set_all_apps(&mut simulation, false);
            simulation.run(Duration::from_millis(length));
            set_all_apps(&mut simulation, true);
            simulation.run(Duration::from_millis(pause));
        }
        assert_eq!(simulation.report().writes, writes, "{}", explained(&simulation, &[]));
    }
}

#[test]
fn broken_servers_leave_while_one_is_healthy() {
    for seed in seeds_with_variants(6, 6) {
        let count = 2 + (seed % 4) as usize;
        let mut simulation = settled(seed, System::Picored, drawn_checks(seed), count);
        let healthy = simulation.rng().random_range(0..count);
        // Some break by themselves, and some do not recover from a shared failure.
        if simulation.rng().random() {
            set_all_apps(&mut simulation, false);
            simulation.run(secs(40));
        }
        (0..count).for_each(|machine| simulation.set_apps(machine, machine == healthy));
        record_becomes(&mut simulation, &[healthy], 75);
        nothing_is_wrong(&simulation);
    }
}

#[test]
fn servers_that_fail_one_after_the_other_return_and_do_not_flap() {
    for seed in seeds(8) {
        let count = 2 + (seed % 4) as usize;
        let mut simulation = settled(seed, System::Picored, Template::website(), count);
        let (all, mut order) = (Vec::from_iter(0..count), Vec::from_iter(0..count));
        if seed % 2 == 0 {
            // A follower writes the record.
            simulation
                .run_ends
                .insert(simulation.leader().unwrap(), picored_core::types::event::RunEnd::Retry("403".into()));
        }
        for _ in 0..3 {
            order.shuffle(simulation.rng());
            for machine in &order[1..] {
                simulation.set_apps(*machine, false);
                simulation.run(secs(25));
            }
            record_becomes(&mut simulation, &order[..1], 0);
            simulation.set_apps(order[0], false);
            record_becomes(&mut simulation, &all, 15);
            set_all_apps(&mut simulation, true);
            // Until then, the next failures would count as the effect of these removals.
            simulation.run(secs(100));
        }
        simulation.set_apps(0, false);
        record_becomes(&mut simulation, &all[1..], 20);
        simulation.set_apps(0, true);
        record_becomes(&mut simulation, &all, 15);
        let is_flap = |notice: &Notice| matches!(notice, Notice::Held { reason: Gate::Flap, .. });
        assert!(!simulation.lines().any(|line| matches!(&line.what, What::Notice(notice) if is_flap(notice))));
    }
}

#[test]
fn a_server_that_broke_long_before_stays_out_of_a_shared_failure() {
    let mut simulation = settled(1, System::Picored, Template::website(), 3);
    simulation.set_apps(0, false);
    simulation.run(secs(90));
    let writes = simulation.report().writes;
    set_all_apps(&mut simulation, false);
    simulation.run(secs(90));
    assert_eq!((record(&simulation), simulation.report().writes), ([1, 2].into(), writes));
}

#[test]
fn running_servers_replace_the_last_one_when_it_is_off() {
    for seed in seeds_with_variants(9, 6) {
        let mut template = Template::website();
        let is_single = seed % 2 == 0;
        template.apps[0].selection.mode = if is_single { Mode::Single } else { Mode::All };
        let mut simulation = settled(seed, System::Picored, template, 3);
        let last = record(&simulation).pop_first().unwrap();
        let mut others: Vec<_> = (0..3).filter(|machine| *machine != last).collect();
        others.iter().for_each(|machine| simulation.set_apps(*machine, false));
        simulation.run(secs(120));
        simulation.set_apps(last, false);
        simulation.run(secs(30));
        record_becomes(&mut simulation, &[last], 0);
        match seed % 3 {
            0 => simulation.kill(last),
            1 => simulation.stop(last),
            _ => {
                // It does not return from a power cut.
                (0..3).for_each(|machine| simulation.kill(machine));
                others.iter().for_each(|machine| simulation.start(*machine));
            }
        }
        others.truncate(if is_single { 1 } else { 2 });
        record_becomes(&mut simulation, &others, 30);
        nothing_is_wrong(&simulation);
    }
}

#[test]
fn the_single_server_is_not_replaced_by_one_that_has_just_broken() {
    for seed in seeds(4) {
        let mut template = Template { priorities: vec![1, 2, 3], ..Template::website() };
        (template.apps[0].selection.mode, template.apps[0].interval) = (Mode::Single, secs(30));
        let mut simulation = settled(seed, System::Picored, template, 3);
        record_becomes(&mut simulation, &[0], 0);
        let writes = simulation.report().writes;
        (0..2).for_each(|machine| simulation.set_apps(machine, false));
        record_becomes(&mut simulation, &[2], 60);
        assert_eq!(simulation.report().writes, writes + 1, "{}", what_was_done(&simulation));
    }
}

#[test]
fn an_unreachable_primary_stays_out_while_its_observers_come_and_go() {
    for seed in seeds(6) {
        let count = 3 + (seed % 3) as usize;
        let template = Template { priorities: vec![1, 2, 2, 2, 2], ..with_observers() };
        let mut simulation = settled(seed, System::Picored, template, count);
        simulation.set_hidden(0, true);
        publishes(&mut simulation, &Vec::from_iter(1..count), 40);
        for _ in 0..6 {
            let (machine, away) = (simulation.rng().random_range(0..count), simulation.rng().random_range(1..40));
            if simulation.rng().random() {
                simulation.kill(machine);
            } else {
                simulation.stop(machine);
            }
            let has_primary = |simulation: &Simulation| record(simulation).contains(&0);
            assert_eq!(simulation.run_until(secs(away), has_primary), None, "{}", what_was_done(&simulation));
            simulation.start(machine);
            assert_eq!(simulation.run_until(secs(40), has_primary), None, "{}", what_was_done(&simulation));
        }
        simulation.kill(1);
        simulation.set_hidden(0, false);
        record_becomes(&mut simulation, &[0], 200);
    }
}

/// Runs one storm, and returns how many removals were judged. It ends in a quiet time, in which the oracle judges the record.
fn storm(seed: u64) -> u64 {
    let count = 3 + (seed % 5) as usize;
    let mut simulation = settled(seed, System::Picored, perhaps_with_backups(seed, drawn_checks(seed)), count);
    let mut troubles = Troubles::default();
    for _ in 0..5 {
        for _ in 0..simulation.rng().random_range(1..5) {
            troubles.stir_applications(&mut simulation);
            let pause = simulation.rng().random_range(1..40);
            simulation.run(secs(pause));
        }
        simulation.run(SETTLE_TIME);
        nothing_is_wrong(&simulation);
    }
    let healthy = troubles.end(&mut simulation);
    publishes(&mut simulation, &healthy, 700);
    simulation.run(SETTLE_TIME);
    nothing_is_wrong(&simulation);
    assert!(simulation.report().settled_records > 0);
    simulation.report().removals.judged
}

#[test]
fn no_storm_strands_the_record() {
    let mut judged = 0;
    storms(12, |seed| judged += storm(seed));
    were_judged(judged);
}

/// In this storm, a server is cut off while the others choose another one and restart. It is then elected.
#[test]
fn a_leader_that_was_cut_off_goes_by_the_newer_choice() {
    storm(45);
}
