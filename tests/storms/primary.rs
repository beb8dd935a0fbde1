//! The primary mode in drawn configs, while the role moves at random and machines and links fail.
//!
//! The oracle checks at each run that one server is published, and that no replica is added.

use picored_core::config::Mode;
use picored_sim::{Mood, Simulation, System, Template};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{secs, settled, with_backups};
use crate::troubles::{Troubles, nothing_is_wrong, publishes, were_judged};

/// Lets only the check of `primary` pass.
fn promote(simulation: &mut Simulation, primary: Option<usize>) {
    (0..simulation.len()).for_each(|machine| simulation.set_apps(machine, Some(machine) == primary));
}

#[test]
fn no_storm_adds_a_replica_and_the_record_ends_at_the_primary() {
    let mut judged = 0;
    storms(6, |seed| {
        // The gates keep their defaults, because none may delay a switchover.
        let (count, mut template) = (3 + (seed % 4) as usize, with_backups(seed, Template::website()));
        (template.apps[0].selection.mode, template.apps[0].selection.min_up) = (Mode::Primary, 1);
        let (mut simulation, mut troubles) = (settled(seed, System::Picored, template, count), Troubles::default());
        simulation.moods = if simulation.rng().random() { Mood::ALL.to_vec() } else { Vec::new() };
        for _ in 0..simulation.rng().random_range(3..12) {
            let machine = simulation.rng().random_range(0..count);
            match simulation.rng().random_range(0..5) {
                0 => promote(&mut simulation, None),
                1 => simulation.set_apps(machine, true),
                2 => {}
                _ => promote(&mut simulation, Some(machine)),
            }
            troubles.stir(&mut simulation);
            let pause = simulation.rng().random_range(1..60);
            simulation.run(secs(pause));
            nothing_is_wrong(&simulation);
        }
        troubles.mend(&mut simulation);
        let primary = simulation.rng().random_range(0..count);
        promote(&mut simulation, Some(primary));
        simulation.moods.clear();
        simulation.settle(secs(60)).expect("they meet again");
        simulation.run(secs(30));
        publishes(&mut simulation, &[primary], 0);
        judged += simulation.report().removals.judged;
    });
    were_judged(judged);
}
