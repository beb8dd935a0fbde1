//! A failed reload holds back only what the service has never loaded. The simulated reload fails once and then accepts
//! anything, so it stands for a failure by chance as well as for a text that has killed the service.

use std::time::Duration;

use picored_core::node::Output;
use picored_sim::{Invariant, Simulation, System, Template, node_name};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::mixed::release;
use crate::setting::{secs, settled, without_holds};
use crate::troubles::{Troubles, publishes, were_judged, what_was_done};

/// A site with a DNS record, and a file that also has the value `release`.
pub(crate) fn with_file(template: Template) -> Template {
    let mut template = template.with_all_handlers();
    template.handlers.retain(|it| !["chat", "deploy"].contains(&it.name.as_str()));
    template.handlers.last_mut().unwrap().values = vec![release()];
    template
}

fn site(seed: u64, count: usize) -> Simulation {
    settled(seed, System::Picored, with_file(without_holds()), count)
}

/// The servers in the file of the first machine, and whether it has the value.
fn file(simulation: &Simulation) -> (Vec<usize>, bool) {
    let file = simulation.disk(0).applied.values().next().unwrap();
    let has =
        |machine: &usize| file.apps.values().flat_map(|set| &set.endpoints).any(|it| it.member == node_name(*machine));
    ((0..simulation.len()).filter(has).collect(), !file.values.is_empty())
}

/// Asserts that the file follows the DNS record within seconds, and lacks the value.
#[track_caller]
fn follows(simulation: &mut Simulation, healthy: &[usize], in_file: &[usize]) {
    publishes(simulation, healthy, 40);
    simulation.run(secs(4));
    assert_eq!(file(simulation), (in_file.to_vec(), false), "{}", what_was_done(simulation));
}

fn is_reported(simulation: &Simulation) -> bool {
    !simulation.node(0).unwrap().status().faults.is_empty()
}

fn set_fatal_value(simulation: &mut Simulation) {
    simulation.handlers.failing_reloads.insert(0);
    simulation.set_value(0, &release(), Some("fatal".parse().unwrap())).unwrap();
    simulation.run(secs(10));
}

#[test]
fn a_server_leaves_and_returns_although_each_reload_fails_once() {
    let mut simulation = site(1, 3);
    for (is_up, healthy) in [(false, &[0, 1][..]), (true, &[0, 1, 2])] {
        simulation.handlers.failing_reloads.insert(0);
        simulation.set_apps(2, is_up);
        follows(&mut simulation, healthy, healthy);
        simulation.run(secs(10));
        assert!(simulation.handlers.failing_reloads.is_empty() && !is_reported(&simulation));
    }
}

#[test]
fn a_returning_server_that_fails_two_reloads_is_held_back() {
    let mut simulation = site(1, 3);
    simulation.set_apps(2, false);
    follows(&mut simulation, &[0, 1], &[0, 1]);
    simulation.set_apps(2, true);
    for _ in 0..2 {
        simulation.handlers.failing_reloads.insert(0);
        simulation.run_until(secs(30), |it| it.handlers.failing_reloads.is_empty()).unwrap();
    }
    simulation.set_apps(1, false);
    follows(&mut simulation, &[0, 2], &[0]);
    assert!(is_reported(&simulation));
}

#[test]
fn a_new_server_whose_reload_failed_holds_back_only_itself() {
    let mut simulation = site(1, 3);
    simulation.handlers.failing_reloads.insert(0);
    simulation.add();
    // Until the retries are used up.
    simulation.run(secs(400));
    simulation.kill(1);
    follows(&mut simulation, &[0, 2, 3], &[0, 2]);
    simulation.run(secs(400));
    assert_eq!((file(&simulation).0, is_reported(&simulation)), (vec![0, 2], true));
}

#[test]
fn a_backup_replaces_the_only_server_although_the_reload_fails_once() {
    let template = Template { priorities: vec![3, 1, 2], ..without_holds() };
    let mut simulation = settled(1, System::Picored, with_file(template), 3);
    simulation.handlers.failing_reloads.insert(0);
    simulation.kill(1);
    follows(&mut simulation, &[0, 2], &[2]);
}

#[test]
fn a_refused_value_blocks_no_removal_after_a_restart_unless_the_inputs_are_lost() {
    for is_lost in [false, true] {
        let mut simulation = Simulation::new(1, System::Picored, with_file(without_holds()), 3);
        if is_lost {
            simulation.bug =
                Some(|output| if matches!(output, Output::PersistProven(_)) { Vec::new() } else { vec![output] });
        }
        let mut simulation = crate::setting::settle(simulation, 3);
        set_fatal_value(&mut simulation);
        simulation.stop_for_restart(0);
        simulation.start(0);
        simulation.run(secs(20));
        simulation.set_apps(2, false);
        follows(&mut simulation, &[0, 1], if is_lost { &[0, 1, 2] } else { &[0, 1] });
        simulation.set_value(0, &release(), Some("corrected".parse().unwrap())).unwrap();
        simulation.run(secs(5));
        assert_eq!((file(&simulation), is_reported(&simulation)), ((vec![0, 1], true), false));
    }
}

#[test]
fn a_removal_follows_a_restart_at_any_try_of_a_refused_value() {
    for seconds in (180..260).step_by(10) {
        let mut simulation = site(1, 3);
        set_fatal_value(&mut simulation);
        simulation.run(secs(seconds));
        simulation.kill(0);
        simulation.set_apps(2, false);
        simulation.run(secs(30));
        simulation.start(0);
        follows(&mut simulation, &[0, 1], &[0, 1]);
    }
}

#[test]
fn files_are_current_without_an_operator_after_any_storm() {
    let mut failed_reloads = 0;
    storms(8, |seed| {
        let count = 3 + (seed % 3) as usize;
        // To a server without its disk every line is new, and a new line that fails waits for an operator.
        let (mut simulation, mut troubles) = (site(seed, count), Troubles::without_disk_loss());
        let fails_at: Vec<_> = (0..count).map(|_| simulation.rng().random_range(0..15)).collect();
        let has_fatal_value = seed % 2 == 0;
        if has_fatal_value {
            set_fatal_value(&mut simulation);
        }
        for step in 0..20 {
            let due = (usize::from(has_fatal_value)..count).filter(|machine| fails_at[*machine] == step);
            simulation.handlers.failing_reloads.extend(due);
            troubles.stir_applications(&mut simulation);
            let pause = simulation.rng().random_range(0..20_000);
            simulation.run(Duration::from_millis(pause));
        }
        troubles.end(&mut simulation);
        simulation.run(secs(180));
        simulation.judge_healed();
        failed_reloads += (count - simulation.handlers.failing_reloads.len()) as u64;
        assert!(!file(&simulation).1, "the fatal value was written");
        let violations = simulation.violations().iter().filter(|it| it.invariant == Invariant::CurrentFiles);
        assert_none(&violations.map(ToString::to_string).collect::<Vec<_>>(), || what_was_done(&simulation));
    });
    were_judged(failed_reloads);
}
