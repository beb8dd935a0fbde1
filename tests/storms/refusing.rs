//! Servers that refuse connections while their site fails, under all faults of the network, the machines and the provider.

use std::time::Duration;

use picored_core::config::{App, Mode};
use picored_core::protocol::message::MaintenanceOrder;
use picored_sim::{Invariant, Mood, Simulation, System, Template};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::setting::{number, perhaps_with_backups, secs, settled, with_observers};
use crate::troubles::{Troubles, what_was_done};

fn refusing(simulation: &Simulation) -> Vec<usize> {
    (0..simulation.len()).filter(|machine| simulation.refuses_connections(*machine)).collect()
}

/// The record of the second site has only one server at a time.
fn with_second_site(mut template: Template) -> Template {
    let mut shop = App { name: "shop".parse().unwrap(), ..template.apps[0].clone() };
    shop.selection.mode = Mode::Single;

    template.apps.push(shop);
    template.handlers[0].apps.clear();
    template
}

fn stir(simulation: &mut Simulation, troubles: &mut Troubles) {
    let machines = simulation.len();
    let machine = simulation.rng().random_range(0..machines);
    let is_on = simulation.rng().random();

    match simulation.rng().random_range(0..13) {
        0..3 => troubles.storm(simulation),
        3 => troubles.stir_applications(simulation),
        4 => simulation.moods = if is_on { Mood::ALL.to_vec() } else { Vec::new() },
        5 if simulation.goes_on(machine) => {
            let order = MaintenanceOrder { on: true, limit: Some(secs(60)), ..Default::default() };
            simulation.maintain(machine, &order).unwrap();
        }
        6 => simulation.handlers.is_provider_down = is_on,
        7 if simulation.goes_on(machine) => {
            simulation.stop_for_restart(machine);
            simulation.run(secs(1));
            simulation.start(machine);
        }
        _ => simulation.set_apps(machine, !simulation.apps_answer(machine)),
    }
}

#[test]
fn no_storm_makes_a_refusal_harmful_or_lasting() {
    let mut refusals = 0;
    storms(12, |seed| {
        let count = 3 + (seed % 3) as usize;
        let template = if seed.is_multiple_of(2) { with_observers() } else { Template::website() };
        let template = if seed % 5 == 4 { with_second_site(template) } else { template };
        let mut simulation = settled(seed, System::Picored, perhaps_with_backups(seed, template).with_refusal(), count);

        let mut troubles = Troubles::default();
        for _ in 0..30 {
            stir(&mut simulation, &mut troubles);
            let longest = if simulation.rng().random_ratio(1, 8) { 900_000 } else { 30_000 };
            let pause = simulation.rng().random_range(0..longest);
            simulation.run(Duration::from_millis(pause));
            refusals += refusing(&simulation).len();
        }

        simulation.moods.clear();
        simulation.handlers.is_provider_down = false;
        troubles.mend(&mut simulation);
        (0..count).for_each(|machine| simulation.set_apps(machine, true));
        simulation.run(secs(30));

        let harmful = simulation.violations().iter().filter(|it| it.invariant == Invariant::HarmlessRefusal);
        let mut wrong: Vec<_> = harmful.map(ToString::to_string).collect();
        wrong.extend(refusing(&simulation).iter().map(|machine| format!("machine {machine} still refuses")));
        assert_none(&wrong, || what_was_done(&simulation));
    });

    assert!(refusals > 0 || number("PICORED_SEED").is_some(), "no storm has caused a refusal");
}
