//! Operators edit, reload and push configs and tokens while servers and links fail. The warning `drift` must end up true.

use picored_core::types::status::ProblemKind;
use picored_sim::{Files, Invariant, Simulation, System, Template};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::setting::{number, secs, settle};
use crate::troubles::{Troubles, what_was_done};

/// Gives all machines the same files, and lets them compare those.
pub(crate) fn install(simulation: &mut Simulation) {
    for machine in 0..simulation.len() {
        simulation.edit_files(machine, |_| {});
        simulation.reload_files(machine);
    }
    simulation.run(secs(10));
}

/// The files after the operator's edit with this number.
fn edit(files: &mut Files, number: u32, is_token: bool) {
    if is_token {
        files.token = format!("the token with the number {number}");
    } else {
        files.shared = Files::default().shared.replace("fall = 3", &format!("fall = 3\nport = {}", 8000 + number));
    }
}

/// One edit, which misses some machines or is not reloaded there if the operator `is_careless`.
fn change(simulation: &mut Simulation, number: u32, is_token: bool, is_careless: bool) {
    for machine in 0..simulation.len() {
        if is_careless && simulation.rng().random_ratio(1, 4) {
            continue;
        }

        simulation.edit_files(machine, |files| edit(files, number, is_token));
        if !is_careless || simulation.rng().random_ratio(5, 6) {
            simulation.reload_files(machine);
        }
        let pause = simulation.rng().random_range(0..10);
        simulation.run(secs(pause));
    }
}

fn judge(simulation: &mut Simulation) {
    simulation.run(secs(180));
    simulation.judge_healed();
    let wrong = simulation.violations().iter().filter(|it| it.invariant == Invariant::DriftIsTrue);
    assert_none(&Vec::from_iter(wrong.map(ToString::to_string)), || what_was_done(simulation));
}

#[test]
fn warning_names_the_servers_that_differ_after_any_storm() {
    let mut warnings = 0;
    storms(12, |seed| {
        let count = 3 + (seed % 3) as usize;
        let mut simulation = Simulation::new(seed, System::Picored, Template::website(), count);
        // The last server is a tiebreaker in half of the seeds, and the first has its own token in the others.
        simulation.without_apps.extend(seed.is_multiple_of(2).then_some(count - 1));
        let mut simulation = settle(simulation, count);
        if !seed.is_multiple_of(2) {
            simulation.edit_files(0, |files| files.local = "secrets.token.file = \"/etc/picored/local/token\"".into());
        }
        install(&mut simulation);

        let mut troubles = Troubles::default();
        for number in 0..12 {
            troubles.storm(&mut simulation);
            let is_token = simulation.rng().random();
            change(&mut simulation, number, is_token, true);
        }
        troubles.mend(&mut simulation);
        judge(&mut simulation);
        let problems = simulation.node(0).into_iter().flat_map(|node| node.status().problems);
        warnings += problems.filter(|problem| problem.kind == ProblemKind::Drift).count();

        change(&mut simulation, 100, true, false);
        change(&mut simulation, 100, false, false);
        judge(&mut simulation);
    });
    assert!(warnings > 0 || number("PICORED_SEED").is_some(), "no storm has left a server behind");
}
