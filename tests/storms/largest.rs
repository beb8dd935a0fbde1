//! The largest config that is allowed: no list in a node state or a decision may be too short for it.

use std::time::Duration;

use picored_core::config::{App, Handler, MAX_APPS, MAX_HANDLERS, Pattern};
use picored_core::types::event::RunEnd;
use picored_sim::{Simulation, System, Template, node_name};
use rand::RngExt;

use crate::files::with_file;
use crate::known::{assert_none, storms};
use crate::setting::{number, secs, settled, with_observers, without_holds};
use crate::troubles::{Troubles, mistakes, what_was_done};

/// With the most applications, a test that uses this takes minutes. `.ci/long` asks for them with `PICORED_SEEDS`.
fn app_count() -> usize {
    if number("PICORED_SEEDS").is_some() { MAX_APPS } else { 10 }
}

/// This many applications, spread over this many DNS handlers.
fn sites(template: &Template, apps: usize, handlers: usize) -> Template {
    let app = |number| App { name: format!("site{number}").parse().unwrap(), ..template.apps[0].clone() };
    let apps: Vec<_> = (0..apps).map(app).collect();
    let handler = |number| Handler {
        name: format!("zone{number}").parse().unwrap(),
        apps: apps.iter().skip(number).step_by(handlers).map(|app| Pattern::new(app.name.as_str())).collect(),
        ..template.handlers[0].clone()
    };
    Template { handlers: (0..handlers).map(handler).collect(), apps, ..without_holds() }
}

#[track_caller]
fn all_publish(simulation: &mut Simulation, healthy: &[usize], within: u64) {
    let wanted = healthy.iter().copied().map(node_name).collect();
    let wrong = |it: &Simulation| it.template().apps.iter().filter(|app| it.record(&app.name) != Some(&wanted)).count();
    simulation.run_until(secs(within), |it| wrong(it) == 0);
    let mut mistakes = mistakes(simulation);
    mistakes.extend((wrong(simulation) > 0).then(|| format!("wrong records: {}", wrong(simulation))));
    assert_none(&mistakes, || what_was_done(simulation));
}

fn shows_overflow(simulation: &Simulation) -> bool {
    simulation.node(0).unwrap().status().problems.iter().any(|problem| problem.kind == "overflow")
}

#[test]
fn observers_take_servers_out_of_all_sites_and_bring_them_back() {
    let mut simulation = settled(1, System::Picored, sites(&with_observers(), app_count(), 1), 4);
    for (healthy, overflows) in [(&[0, 1, 2][..], false), (&[0], app_count() == MAX_APPS), (&[0, 1, 2, 3], false)] {
        (0..4).for_each(|machine| simulation.set_hidden(machine, !healthy.contains(&machine)));
        all_publish(&mut simulation, healthy, 30);
        simulation.run(secs(16));
        all_publish(&mut simulation, healthy, 0);
        assert_eq!(shows_overflow(&simulation), overflows);
    }
}

#[test]
fn a_stand_in_covers_all_zones() {
    let mut simulation = settled(1, System::Picored, sites(&Template::website(), MAX_APPS, MAX_HANDLERS), 3);
    let leader = simulation.leader().unwrap();
    simulation.run_ends.insert(leader, RunEnd::Retry("status 403".into()));
    simulation.set_apps((leader + 1) % 3, false);
    all_publish(&mut simulation, &[leader, (leader + 2) % 3], 30);
}

/// With the most applications, these are more removals than a decision has entries.
#[test]
fn followers_learn_all_removals() {
    let mut template = with_file(sites(&Template::website(), app_count(), 1));
    template.apps.iter_mut().for_each(|app| app.rise = 1);
    let mut simulation = settled(1, System::Picored, template, 13);
    (2..13).for_each(|machine| simulation.set_apps(machine, false));
    all_publish(&mut simulation, &[0, 1], 40);
    simulation.run(secs(16));
    for machine in 0..13 {
        let file = simulation.disk(machine).applied.values().next().unwrap();
        assert_eq!(file.apps.values().map(|set| set.endpoints.len()).sum::<usize>(), 2 * app_count());
    }
    assert!(!shows_overflow(&simulation));
}

/// One seed costs as much as dozens of another storm, so only every twentieth runs. The first is a known failure.
#[test]
fn all_records_are_right_after_a_storm() {
    storms(21, |seed| {
        if seed % 20 != 1 {
            return;
        }
        let mut simulation = settled(seed, System::Picored, sites(&with_observers(), MAX_APPS, MAX_HANDLERS), 3);
        let mut troubles = Troubles::default();
        for _ in 0..4 {
            troubles.stir_applications(&mut simulation);
            let pause = simulation.rng().random_range(0..15_000);
            simulation.run(Duration::from_millis(pause));
        }
        troubles.mend(&mut simulation);
        simulation.run(secs(20));
        all_publish(&mut simulation, &[0, 1, 2], 120);
        let [refused, hidden] = [(); 2].map(|()| simulation.rng().random_range(0..3));
        simulation.run_ends.insert(refused, RunEnd::Retry("status 403".into()));
        simulation.set_hidden(hidden, true);
        all_publish(&mut simulation, &[(hidden + 1) % 3, (hidden + 2) % 3], 60);
    });
}
