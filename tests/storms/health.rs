//! Failures, deaths, maintenance and stops in any order, on a site with a status page and a handler with `only-failures`.

use picored_core::config::{Handler, RunOn};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::event::EventKind;
use picored_sim::{Invariant, Simulation, System, Template};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::setting::{secs, settled, without_holds};
use crate::troubles::{Troubles, what_was_done};

/// A site whose page has no regular `reconcile` to correct it. The page is a managed file, or is sent by the leader.
pub(crate) fn site(run_on: RunOn, is_file: bool) -> Template {
    let mut template = without_holds().with_hook(&EventKind::ALL);
    let hook = template.handlers.last_mut().unwrap();

    let mut page = Handler { name: "page".parse().unwrap(), reconcile_every: secs(86_400), ..hook.clone() };
    page.config.insert("reads".into(), "instances".into());
    if is_file {
        page = Handler { run_on: RunOn::Every, files: vec!["page".parse().unwrap()], ..page.without_grants() };
    }

    (hook.run_on, hook.derived.only_failures) = (run_on, true);
    template.handlers.push(page);
    template
}

fn drawn_site(seed: u64) -> Simulation {
    let run_on = [RunOn::One, RunOn::Every, RunOn::Subject][(seed % 3) as usize];
    settled(seed, System::Picored, site(run_on, seed.is_multiple_of(2)), 3)
}

/// Changes one thing, and leaves a majority.
fn change(simulation: &mut Simulation) {
    let (machine, on) = (simulation.rng().random_range(0..3), simulation.rng().random());
    let are_all_running = (0..3).all(|it| simulation.runs(it));

    match simulation.rng().random_range(0..6) {
        0 | 1 => simulation.set_apps(machine, !simulation.apps_answer(machine)),
        _ if !simulation.runs(machine) => simulation.start(machine),
        2 if are_all_running => simulation.kill(machine),
        3 if are_all_running => simulation.stop(machine),
        _ => drop(simulation.maintain(machine, &MaintenanceOrder { on, ..Default::default() }).unwrap()),
    }
}

fn assert_holds(simulation: &mut Simulation, invariants: &[Invariant]) {
    simulation.judge_health();
    let wrong = simulation.violations().iter().filter(|it| invariants.contains(&it.invariant));
    assert_none(&Vec::from_iter(wrong.map(ToString::to_string)), || what_was_done(simulation));
}

#[test]
fn handlers_know_the_health_after_each_change() {
    storms(12, |seed| {
        let mut simulation = drawn_site(seed);
        for _ in 0..25 {
            simulation.handlers.is_page_down = simulation.rng().random();
            change(&mut simulation);
            simulation.run(secs(10));
            simulation.handlers.is_page_down = false;
            simulation.run(secs(35));
            assert_holds(&mut simulation, &Invariant::ALL);
        }
    });
}

/// In a storm, a healthy server may be cut off, and an event may come after its failure has ended. So only the end is judged.
#[test]
fn handlers_know_the_health_after_a_storm() {
    storms(6, |seed| {
        let (mut simulation, mut troubles) = (drawn_site(seed), Troubles::without_disk_loss());
        for _ in 0..20 {
            troubles.storm(&mut simulation);
            let pause = simulation.rng().random_range(0..12);
            simulation.run(secs(pause));
        }

        troubles.mend(&mut simulation);
        simulation.run(secs(180));
        change(&mut simulation);
        simulation.run(secs(60));
        assert_holds(&mut simulation, &[Invariant::HealthIsTrue, Invariant::LastEventIsTrue]);
    });
}
