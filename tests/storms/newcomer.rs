//! A server that `join-script` has set up publishes nothing before its first join, and never waits again afterwards.

use picored_core::config::{Mode, TcpCheck, TwoNode};
use picored_sim::{Simulation, System, Template, node_name};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{draw_api_in_storms, secs};
use crate::troubles::is_right;

const FIRST: usize = 0;
const NEW: usize = 1;

/// The first of two servers, which has published itself. The second one will be its backup.
fn first_server(seed: u64) -> Simulation {
    let mut template = Template::website();
    (template.seeds, template.expect, template.priorities) = (1, 2, vec![1, 2]);
    if seed.is_multiple_of(2) {
        template.witness = Some(TcpCheck::new("192.0.2.1", 443));
    } else {
        template.two_node = TwoNode::TrustSurvivor;
    }
    if seed.is_multiple_of(3) {
        template.apps[0].selection.mode = Mode::Single;
    }

    let mut simulation = Simulation::new(seed, System::Picored, template, 2);
    simulation.add();
    simulation.run(secs(60));
    assert!(is_right(&simulation, &[FIRST]), "{}", simulation.trace());
    draw_api_in_storms(&mut simulation);
    simulation
}

/// Whether the provider's record has the new server at any moment of the next `seconds`.
fn enters_dns(simulation: &mut Simulation, seconds: u64) -> bool {
    let app = simulation.template().apps[0].name.clone();
    let has_it = |simulation: &Simulation| simulation.record(&app).is_some_and(|it| it.contains(&node_name(NEW)));
    simulation.run_until(secs(seconds), has_it).is_some()
}

#[test]
fn no_storm_of_two_servers_publishes_a_backup_that_joins() {
    storms(12, |seed| {
        let mut simulation = first_server(seed);
        simulation.add_newcomer();
        let closed_port = simulation.cut_links([(FIRST, NEW)]);

        for _ in 0..simulation.rng().random_range(2..8) {
            let pause = simulation.rng().random_range(1..120);
            assert!(!enters_dns(&mut simulation, pause), "{}", simulation.trace());

            let machine = simulation.rng().random_range(FIRST..=NEW);
            match simulation.rng().random_range(0..3) {
                0 => simulation.stop_for_restart(machine),
                1 => simulation.kill(machine),
                _ => simulation.power_off(machine),
            }
            simulation.start(machine);
        }

        simulation.mend(&closed_port);
        assert!(!enters_dns(&mut simulation, 120), "{}", simulation.trace());
        assert!(simulation.all_see_each_other());

        // From now on the backup takes over, also if it starts alone, and whatever it remembers.
        simulation.power_off(FIRST);
        simulation.power_off(NEW);
        if simulation.rng().random() {
            simulation.lose_disk(NEW);
        }
        simulation.start(NEW);
        assert!(enters_dns(&mut simulation, 120), "{}", simulation.trace());
    });
}

#[test]
fn without_the_mark_a_backup_behind_a_closed_port_publishes_itself() {
    let mut simulation = first_server(2);
    simulation.add();
    simulation.cut_links([(FIRST, NEW)]);

    assert!(enters_dns(&mut simulation, 120));
}

#[test]
fn two_newcomers_are_no_majority_without_the_first_server() {
    let mut template = Template::website();
    (template.seeds, template.expect) = (3, 3);
    let mut simulation = Simulation::new(1, System::Picored, template, 3);
    simulation.add();
    let newcomers = [simulation.add_newcomer(), simulation.add_newcomer()];

    let closed_port = simulation.cut_links(newcomers.map(|machine| (FIRST, machine)));
    assert!(!enters_dns(&mut simulation, 120));

    simulation.mend(&closed_port);
    simulation.run(secs(60));
    assert!(is_right(&simulation, &[0, 1, 2]), "{}", simulation.trace());
}

#[test]
fn newcomer_without_seeds_goes_on_alone() {
    let mut simulation = first_server(2);
    simulation.power_off(FIRST);
    simulation.add_newcomer();
    assert!(!enters_dns(&mut simulation, 120));

    // The advice of `picored status`.
    let mut config = simulation.running_config(NEW);
    config.seeds.clear();
    simulation.reconfigure(NEW, config).unwrap();
    assert!(enters_dns(&mut simulation, 120));
}
