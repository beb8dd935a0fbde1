//! A cluster is upgraded to a later release and goes back, one server at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::types::name::AppName;
use picored_sim::node_name;
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::setting::{nodes, secs, seeds};

#[test]
fn an_upgrade_and_the_way_back_change_nothing_in_dns() {
    const COUNT: usize = 5;
    let www = AppName::new("www").unwrap();
    let all: BTreeSet<_> = (0..COUNT).map(node_name).collect();
    for seed in seeds(5) {
        let mut simulation = nodes(seed, COUNT);
        let loss = simulation.rng().random_range(0.0..0.2);
        simulation.set_loss(loss);
        for is_way_back in [false, true] {
            let mut order: Vec<_> = (0..COUNT).collect();
            order.shuffle(simulation.rng());
            for machine in order {
                simulation.kill(machine);
                if is_way_back {
                    simulation.of_tomorrow.remove(&machine);
                } else {
                    simulation.of_tomorrow.insert(machine);
                }
                let away = simulation.rng().random_range(100..2000);
                simulation.run(Duration::from_millis(away));
                simulation.start(machine);
                for _ in 0..20 {
                    simulation.run(secs(1));
                    assert_eq!(simulation.record(&www), Some(&all), "{}", simulation.trace());
                }
            }
        }
        assert_eq!(simulation.false_downs(), 0);
    }
}
