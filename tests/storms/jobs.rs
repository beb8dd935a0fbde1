//! `picored chosen`: one server runs an application's jobs, and never two.

use std::time::Duration;

use picored_core::config::Mode;
use picored_core::node::JobVerdict;
use picored_core::protocol::message::MaintenanceOrder;
use picored_sim::{Invariant, Simulation, System, Template, node_name};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::pair::{Layout, pair};
use crate::setting::{nodes, perhaps_with_backups, secs, seeds, settled, without_holds};
use crate::troubles::{Troubles, what_was_done};

const PERIOD: Duration = Duration::from_millis(700);

/// The answer on `machine` to a question of the last seconds.
fn verdict(simulation: &Simulation, machine: usize) -> Option<&JobVerdict> {
    let (at, verdict) = simulation.jobs.verdicts.get(&machine)?;
    (simulation.now_on(machine).at.since(*at) <= secs(2)).then_some(verdict)
}

/// Waits until one of `machines` is chosen and the others name it. Returns that one.
#[track_caller]
fn until_chosen(simulation: &mut Simulation, machines: &[usize], within: u64) -> usize {
    let agreed = |simulation: &Simulation| {
        let chosen = *machines.iter().find(|it| verdict(simulation, **it) == Some(&JobVerdict::Chosen))?;
        let other = JobVerdict::Other(node_name(chosen));
        machines.iter().all(|it| *it == chosen || verdict(simulation, *it) == Some(&other)).then_some(chosen)
    };
    simulation.jobs.verdicts.clear();
    simulation.run_until(secs(within), |it| agreed(it).is_some());
    let violations = simulation.violations().iter().filter(|it| it.invariant == Invariant::OneChosen);
    let mut mistakes: Vec<_> = violations.map(ToString::to_string).collect();
    mistakes.extend(agreed(simulation).is_none().then(|| format!("no choice: {:?}", simulation.jobs.verdicts)));
    assert_none(&mistakes, || what_was_done(simulation));
    agreed(simulation).unwrap()
}

fn with_jobs(mut simulation: Simulation) -> Simulation {
    simulation.schedule_jobs(PERIOD);
    simulation
}

fn all_but(machine: usize) -> Vec<usize> {
    (0..3).filter(|other| *other != machine).collect()
}

#[test]
fn a_successor_follows_each_kind_of_failure_and_the_choice_does_not_move_back() {
    let faults: [fn(&mut Simulation, usize); 6] = [
        Simulation::kill,
        Simulation::stop,
        Simulation::pause,
        |simulation, machine| drop(simulation.cut_off(machine)),
        |simulation, machine| simulation.set_apps(machine, false),
        |it, machine| drop(it.maintain(machine, &MaintenanceOrder { on: true, ..Default::default() }).unwrap()),
    ];
    for (seed, fault) in seeds(2).into_iter().flat_map(|seed| faults.map(|fault| (seed, fault))) {
        let mut simulation = with_jobs(nodes(seed, 3));
        let first = until_chosen(&mut simulation, &[0, 1, 2], 2);
        fault(&mut simulation, first);
        let second = until_chosen(&mut simulation, &all_but(first), 30);
        simulation.mend_all();
        simulation.set_apps(first, true);
        if simulation.runs(first) && !simulation.goes_on(first) {
            simulation.resume(first);
        } else if !simulation.runs(first) {
            simulation.start(first);
        }
        simulation.maintain(first, &MaintenanceOrder::default()).unwrap();
        simulation.run(secs(60));
        assert_eq!(until_chosen(&mut simulation, &[0, 1, 2], 2), second);
    }
}

#[test]
fn no_cut_of_one_link_skips_a_job() {
    for (seed, count) in seeds(2).into_iter().flat_map(|seed| [(seed, 3), (seed, 5)]) {
        let mut simulation = nodes(seed, count);
        let (leader, all) = (simulation.leader().unwrap(), Vec::from_iter(0..count));
        simulation.maintain(leader, &MaintenanceOrder { on: true, ..Default::default() }).unwrap();
        simulation.schedule_jobs(PERIOD);
        let chosen = until_chosen(&mut simulation, &all, 15);
        simulation.maintain(leader, &MaintenanceOrder::default()).unwrap();
        for link in [&[(leader, chosen)][..], &[(chosen, leader)], &[(leader, chosen), (chosen, leader)]] {
            let cuts: Vec<_> = link.iter().map(|(from, to)| simulation.cut_one_way(*from, *to)).collect();
            for _ in 0..30 {
                simulation.run(secs(2));
                assert_eq!(until_chosen(&mut simulation, &all, 2), chosen);
            }
            simulation.mend(&cuts);
        }
    }
}

#[test]
fn a_standby_is_not_chosen() {
    let mut template = Template { priorities: vec![2, 1, 2], ..Template::website() };
    template.apps[0].selection.mode = Mode::Single;
    let mut simulation = with_jobs(settled(1, System::Picored, template, 3));
    assert_eq!(until_chosen(&mut simulation, &[0, 1, 2], 2), 1);
}

#[test]
fn no_server_is_chosen_while_all_fail_or_without_a_majority() {
    let mut simulation = with_jobs(nodes(1, 3));
    (0..3).for_each(|machine| simulation.set_apps(machine, false));
    simulation.run(secs(30));
    assert!((0..3).all(|machine| verdict(&simulation, machine) == Some(&JobVerdict::NoCandidate)));
    (0..3).for_each(|machine| simulation.set_apps(machine, true));
    until_chosen(&mut simulation, &[0, 1, 2], 30);
    simulation.partition(&[vec![0], vec![1], vec![2]]);
    simulation.run(secs(10));
    assert!((0..3).all(|machine| verdict(&simulation, machine) == Some(&JobVerdict::NoLeader)));
}

#[test]
fn an_unknown_application_is_refused() {
    let mut simulation = nodes(1, 3);
    let error = simulation.with_node(0, |node, now| node.ask_chosen(now, &"wwww".parse().unwrap())).unwrap_err();
    assert_eq!(error.to_string(), "no server has an application wwww; the applications are: www");
}

#[test]
fn two_servers_are_never_chosen_in_any_storm() {
    storms(8, |seed| {
        let count = 2 + (seed % 4) as usize;
        let mut simulation =
            with_jobs(settled(seed, System::Picored, perhaps_with_backups(seed, without_holds()), count));
        let mut troubles = Troubles::default();
        for _ in 0..30 {
            match simulation.rng().random_range(0..8) {
                0..4 => troubles.storm(&mut simulation),
                4 | 5 => troubles.stir_applications(&mut simulation),
                _ => troubles.mend(&mut simulation),
            }
            let pause = simulation.rng().random_range(0..25_000);
            simulation.run(Duration::from_millis(pause));
        }
        troubles.mend(&mut simulation);
        simulation.run(secs(60));
        until_chosen(&mut simulation, &Vec::from_iter(0..count), 120);
    });
}

#[test]
fn two_servers_that_may_act_alone_are_not_both_chosen_while_their_sites_answer() {
    storms(6, |seed| {
        let layout = [Layout::Equal, Layout::Backup, Layout::Single][(seed % 3) as usize];
        let mut simulation = with_jobs(pair(seed, layout, seed % 2 == 0));
        let failing = simulation.rng().random_range(0..2);
        for _ in 0..12 {
            let machine = simulation.rng().random_range(0..2);
            match simulation.rng().random_range(0..8) {
                0..3 => drop(simulation.cut_links([(0, 1)])),
                3 | 4 => simulation.mend_all(),
                // A server asks only for a site that it knows as healthy. So one stays healthy, and a start finds the link whole.
                5 => simulation.set_apps(failing, !simulation.apps_answer(failing)),
                _ if !simulation.runs(machine) => {
                    simulation.mend_all();
                    simulation.start(machine);
                    simulation.run(secs(30));
                }
                6 => simulation.power_off(machine),
                _ => simulation.end_daemon_only(machine, true),
            }
            let pause = simulation.rng().random_range(0..90_000);
            simulation.run(Duration::from_millis(pause));
        }

        simulation.mend_all();
        for machine in 0..2 {
            simulation.set_apps(machine, true);
            if !simulation.runs(machine) {
                simulation.start(machine);
            }
        }
        simulation.run(secs(60));
        until_chosen(&mut simulation, &[0, 1], 120);
    });
}
