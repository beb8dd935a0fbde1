//! One of two servers is cancelled, and its address goes to a stranger. The other one meets drawn troubles.

use picored_sim::{Invariant, published};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::outage::record;
use crate::pair::{Layout, pair};
use crate::setting::secs;

#[test]
fn no_trouble_of_the_remaining_server_publishes_a_stranger() {
    storms(12, |seed| {
        let layout = [Layout::Equal, Layout::Backup, Layout::Single][(seed % 3) as usize];
        let mut simulation = pair(seed, layout, seed % 2 == 0);
        let cancelled = simulation.rng().random_range(0..2);
        let survivor = 1 - cancelled;
        if simulation.rng().random() {
            simulation.stop(cancelled);
        } else {
            simulation.power_off(cancelled);
        }
        simulation.run(secs(120));

        let has_own_site: bool = simulation.rng().random();
        simulation.give_to_stranger(published(cancelled, 0)[0], has_own_site.then_some(7));
        for _ in 0..10 {
            let pause = secs(simulation.rng().random_range(5..90));
            match simulation.rng().random_range(0..8) {
                0 => simulation.start(survivor),
                1 => simulation.node_mut(survivor).repeat_visits(),
                2 => {
                    let cuts = simulation.go_offline(&[survivor]);
                    simulation.run(pause);
                    simulation.go_online(&[survivor], &cuts);
                }
                _ => simulation.set_apps(survivor, !simulation.apps_answer(survivor)),
            }
            simulation.run(pause);
        }

        let violations = simulation.violations().iter().filter(|it| it.invariant == Invariant::NoStranger);
        assert_none(&Vec::from_iter(violations.map(ToString::to_string)), || simulation.trace());
        assert_eq!(record(&simulation), [survivor].into());
    });
}
