//! Only some servers can write the DNS record: the others have no handler, or the provider refuses them.

use picored_core::types::event::RunEnd;
use picored_sim::{Simulation, System};
use rand::RngExt;

use crate::setting::{perhaps_with_backups, secs, seeds, settle, without_holds};
use crate::troubles::{Troubles, nothing_is_wrong, publishes, regain_votes};

/// The longest pause of a node whose runs have failed, with the time for an election and for the checks.
const NEXT_TRY: u64 = 60 + 30;

#[test]
fn one_server_that_can_write_keeps_the_record_right() {
    for seed in seeds(10) {
        let count = 3 + (seed % 3) as usize;
        let mut simulation = Simulation::new(seed, System::Picored, perhaps_with_backups(seed, without_holds()), count);
        let writer = simulation.rng().random_range(0..count);
        for machine in (0..count).filter(|machine| *machine != writer) {
            match simulation.rng().random_range(0..3) {
                0 => simulation.run_ends.extend([(machine, RunEnd::Retry("403".into()))]),
                1 => simulation.without_handlers.extend([machine]),
                _ => {}
            }
        }
        let (mut simulation, mut troubles) = (settle(simulation, count), Troubles::default());
        for _ in 0..simulation.rng().random_range(2..8) {
            troubles.stir(&mut simulation);
            let pause = simulation.rng().random_range(1..30);
            simulation.run(secs(pause));
            nothing_is_wrong(&simulation);
        }
        troubles.mend(&mut simulation);
        simulation.settle(secs(60)).expect("they meet again");
        publishes(&mut simulation, &Vec::from_iter(0..count), NEXT_TRY);
        regain_votes(&mut simulation);
        let dead = (writer + simulation.rng().random_range(1..count)) % count;
        simulation.kill(dead);
        publishes(&mut simulation, &(0..count).filter(|machine| *machine != dead).collect::<Vec<_>>(), NEXT_TRY);
    }
}
