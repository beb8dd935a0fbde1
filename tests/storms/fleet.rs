//! A group whose servers are killed and replaced, with the manual's config for autoscaling.

use std::panic::catch_unwind;

use picored_core::types::ablation::Safeguards;
use picored_core::types::event::EventKind;
use picored_sim::{Simulation, System, Template, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::known::storms;
use crate::setting::{secs, seeds, seeds_with_variants, settle, without_holds};
use crate::troubles::{explained, is_right, nothing_is_wrong, publishes};

struct Fleet {
    simulation: Simulation,
    /// The machines that exist, whether they are on or off.
    machines: Vec<usize>,
}

impl Fleet {
    fn new(seed: u64, count: usize, template: Template, safeguards: Safeguards) -> Self {
        let seed_name = Some("fleet.example.net".into());
        let template = Template { expect: 3, seed_name, leave_on_stop: true, ..template };
        let mut simulation = Simulation::new(seed, System::Picored, template, count);
        simulation.safeguards = safeguards;

        Self { simulation: settle(simulation, count), machines: (0..count).collect() }
    }

    fn draw(&mut self, count: usize) -> Vec<usize> {
        self.machines.shuffle(self.simulation.rng());
        self.machines[..count].to_vec()
    }

    fn terminate_one(&mut self) {
        let machine = self.draw(1)[0];
        self.simulation.terminate(machine);
        self.machines.retain(|it| *it != machine);
    }

    fn add_one(&mut self) {
        self.machines.push(self.simulation.add());
    }

    fn off(&self) -> Vec<usize> {
        self.machines.iter().copied().filter(|it| !self.simulation.runs(*it)).collect()
    }

    /// Separates `side` from all others, instead of any earlier split.
    fn split(&mut self, side: &[usize]) {
        let rest = self.machines.iter().copied().filter(|it| !side.contains(it)).collect();
        self.simulation.mend_all();
        self.simulation.partition(&[side.to_vec(), rest]);
    }

    /// Begins or ends one fault. `side` is cut off from the other machines.
    fn stir(&mut self, side: &mut Vec<usize>) {
        let count = self.simulation.rng().random_range(1..=2);
        let drawn = self.draw(count);

        match self.simulation.rng().random_range(0..12) {
            0..=3 => drawn.into_iter().for_each(|machine| self.simulation.power_off(machine)),
            4 => self.machines.iter().for_each(|machine| self.simulation.power_off(*machine)),
            5 => drawn.into_iter().for_each(|machine| self.simulation.start(machine)),
            6 | 7 => *side = drawn,
            8 => self.off().into_iter().for_each(|machine| self.simulation.start(machine)),
            _ => {
                side.extend(self.off());
                self.off().into_iter().for_each(|machine| self.simulation.start(machine));
            }
        }
    }

    /// Replaces one machine amid other faults, and then ends those.
    fn replace_in_trouble(&mut self) {
        let steps = self.simulation.rng().random_range(4..8);
        let [death, birth] = [(); 2].map(|()| self.simulation.rng().random_range(0..steps));
        let mut side = Vec::new();

        for step in 0..steps {
            self.stir(&mut side);
            if step == death {
                self.terminate_one();
            }
            if step == birth {
                self.add_one();
                side.extend(self.simulation.rng().random_bool(0.3).then(|| self.simulation.len() - 1));
            }

            self.split(&side);
            let pause = self.simulation.rng().random_range(1..50);
            self.simulation.run(secs(pause));
        }

        self.simulation.mend_all();
        self.off().into_iter().for_each(|machine| self.simulation.start(machine));
        self.simulation.run(secs(90));
    }

    /// Only an operator can forget a machine that has not returned from a restart of all others.
    fn forget_unseen(&mut self) {
        let machine = self.machines[0];
        let unseen = self.simulation.node(machine).unwrap().status().unseen;

        for gone in (0..self.simulation.len()).filter(|it| unseen.contains(&node_name(*it).to_string())) {
            self.simulation.forget(machine, gone).unwrap();
        }
        self.simulation.run(secs(10));
    }
}

/// The simulation itself asserts that there is one leader at most. Its oracle does not judge the removals here, because it
/// cannot tell which machines were forgotten behind a cut.
fn storm(seed: u64, safeguards: Safeguards) {
    let mut fleet = Fleet::new(seed, [5, 7, 4, 5][seed as usize % 4], without_holds(), safeguards);

    for _ in 0..2 {
        fleet.replace_in_trouble();

        let Fleet { simulation, machines } = &fleet;
        assert!(is_right(simulation, machines), "{}", explained(simulation, machines));
        assert_eq!(simulation.report().empty_records, 0);
        fleet.forget_unseen();
    }
}

/// Whether the storm of this seed elects two leaders.
pub(crate) fn elects_two(seed: u64, safeguards: Safeguards) -> bool {
    let panic = catch_unwind(|| storm(seed, safeguards)).err();
    panic.is_some_and(|it| it.downcast_ref::<String>().is_some_and(|text| text.ends_with("] lead")))
}

#[test]
fn no_storm_with_replacements_elects_two_leaders() {
    storms(12, |seed| storm(seed, Safeguards::default()));
}

#[test]
fn the_record_the_files_and_the_receivers_follow_each_replacement() {
    for seed in seeds_with_variants(2, 2) {
        let template = Template::website().with_all_handlers().with_hook(&EventKind::ALL);
        let mut fleet = Fleet::new(seed, [5, 3][seed as usize % 2], template, Safeguards::default());

        for _ in 0..8 {
            fleet.terminate_one();
            publishes(&mut fleet.simulation, &fleet.machines, 20);

            fleet.add_one();
            publishes(&mut fleet.simulation, &fleet.machines, 20);
            fleet.simulation.run(secs(25));
        }

        fleet.simulation.run(secs(60));
        fleet.simulation.judge_healed();
        nothing_is_wrong(&fleet.simulation);
    }
}

#[test]
fn newcomer_inherits_only_the_youngest_departed_servers() {
    let mut fleet = Fleet::new(1, 3, without_holds(), Safeguards::default());
    for _ in 0..20 {
        fleet.terminate_one();
        fleet.add_one();
        publishes(&mut fleet.simulation, &fleet.machines, 20);
        fleet.simulation.run(secs(25));
    }

    fleet.add_one();
    fleet.simulation.run(secs(90));
    let newcomer = fleet.simulation.node(fleet.simulation.len() - 1).unwrap();
    assert_eq!(newcomer.status().members.len(), fleet.machines.len() + 16);

    // The first of them was only cut off.
    let oldest = (0..).find(|it| !fleet.machines.contains(it)).unwrap();
    fleet.simulation.start(oldest);
    fleet.machines.push(oldest);
    publishes(&mut fleet.simulation, &fleet.machines, 60);
}

/// The simulation asserts that there is one leader at most.
#[test]
fn forgotten_servers_win_no_vote_from_one_that_restarts_on_their_side() {
    for seed in seeds(4) {
        let mut fleet = Fleet::new(seed, 5, without_holds(), Safeguards::default());
        fleet.split(&[3, 4]);
        fleet.simulation.run(secs(60));

        fleet.split(&[2, 3, 4]);
        for _ in 0..2 {
            fleet.simulation.start(2);
            fleet.simulation.run(secs(90));
            assert!(is_right(&fleet.simulation, &[0, 1]));
        }

        fleet.simulation.mend_all();
        fleet.simulation.run(secs(60));
        assert!(is_right(&fleet.simulation, &fleet.machines));
    }
}
