//! Storms on a site that uses all features at once. [`picored_sim::Invariant`] lists what must hold.

use std::time::Duration;

use picored_core::boundary::rollout::Probation;
use picored_core::config::AddressSource;
use picored_core::node::Node;
use picored_core::protocol::keys::{ClusterKey, Keyring};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::protocol::rollout::Version;
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::name::{HandlerName, ValueKey};
use picored_sim::{DiskState, Mood, Order, Simulation, System, Template, published, version};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::known::storms;
use crate::setting::{perhaps_with_backups, secs, settled, with_observers, without_holds};
use crate::troubles::{Troubles, is_right, publishes, were_judged};

/// How long a record may take to be right after healing: the longest hold by `flap`, the budget, and the checks.
const MAX_RECOVERY: Duration = secs(600 + 300 + 60);
/// How long everything else gets after that: the longest maintenance, and the retry of a refused order.
pub(crate) const AFTERMATH: Duration = secs(330);

pub(crate) fn dns() -> HandlerName {
    "dns".parse().unwrap()
}

pub(crate) fn release() -> ValueKey {
    "release".parse().unwrap()
}

/// Publishes the addresses of an interface, in both families.
pub(crate) fn with_interface(mut template: Template) -> Template {
    let source = AddressSource { interface: Some("eth0".into()), family: None, allows_private: true };
    (template.apps[0].publish, template.apps[0].publish_from) = (Vec::new(), vec![source]);
    template
}

/// The keys after this many of the three steps of a rotation.
pub(crate) fn keys_after(steps: usize) -> Keyring {
    let [old, new] = [Template::website().key, ClusterKey::new([8; 32])];
    match steps {
        0 => old.into(),
        1 => Keyring::pair(old, new).unwrap(),
        2 => Keyring::pair(new, old).unwrap(),
        _ => new.into(),
    }
}

fn template(seed: u64) -> Template {
    let mut rng = StdRng::seed_from_u64(seed.rotate_left(8));
    let mut template = if rng.random() { with_observers() } else { Template::website() };
    if rng.random() {
        template.governor = without_holds().governor;
    }
    match rng.random_range(0..3) {
        0 => template = with_interface(template),
        1 => template.apps[0].publish = published(0, 0).into(),
        _ => {}
    }
    Template::with_all_handlers(perhaps_with_backups(seed, template))
}

/// What an operator does with the features, and the faults that only they meet.
struct Features {
    /// How many values and orders there were.
    changes: u8,
    /// How many steps of the key rotation each machine has taken.
    key_steps: Vec<usize>,
    /// How many values and orders a node has accepted.
    accepted: u64,
}

impl Features {
    fn stir(&mut self, simulation: &mut Simulation) {
        let machine = simulation.rng().random_range(0..self.key_steps.len());
        let (is_on, number) = (simulation.rng().random(), simulation.rng().random_range(0..120));
        let is_reached = simulation.goes_on(machine);
        match simulation.rng().random_range(0..14) {
            0..3 if is_reached => {
                self.changes += 1;
                let text = (number > 10).then(|| format!("v{}", self.changes).parse().unwrap());
                self.accepted += u64::from(simulation.set_value(machine, &release(), text).is_ok());
            }
            3..6 if is_reached => self.roll_out(simulation, machine, number),
            6 if is_reached => {
                let order = MaintenanceOrder { on: true, limit: Some(secs(number + 1)), ..Default::default() };
                simulation.maintain(machine, &order).unwrap();
            }
            7 => simulation.renumber(machine),
            8 => simulation.checks.broken = if is_on { [published(machine, 0)[1]].into() } else { [].into() },
            9 => self.rotate_keys(simulation, machine),
            10 => simulation.set_disk(machine, if is_on { DiskState::Full } else { DiskState::Working }),
            11 => {
                simulation.handlers.failing_actions = is_on.then_some(machine).into_iter().collect();
            }
            12 => simulation.handlers.chat_end = is_on.then(|| RunEnd::Retry("status 503".into())),
            13 => simulation.moods = if is_on { Mood::ALL.to_vec() } else { Vec::new() },
            _ => {}
        }
    }

    /// Orders a new version, which falls back to the last one that worked on `machine`, or to none. Every third one fails.
    fn roll_out(&mut self, simulation: &mut Simulation, machine: usize, number: u64) {
        self.changes += 1;
        let (mark, running) = (self.changes + 1, simulation.handlers.running(machine, &dns()).unwrap());
        let failure = match number % 6 {
            0 => Some(RunEnd::Stopped(StopReason::Trap, "unreachable".into())),
            1 => Some(RunEnd::Retry("status 400".into())),
            _ => None,
        };
        simulation.handlers.bad_versions.extend(failure.map(|end| (version(mark), end)));
        let node = simulation.node(machine).unwrap();
        let applied = node
            .orders()
            .applied
            .remove(&dns())
            .filter(|_| node.lifecycle(&dns()).unwrap().passes_fallback_on(simulation.now_on(machine).at));
        let inherited = applied.map(|applied| simulation.rollouts.mark(Version { is_fallback: true, ..applied }));
        let (sequence, marks) = (self.changes.into(), [mark, inherited.unwrap_or(running.bytes()[0])]);
        let probation = if number % 6 == 2 { Probation::None } else { Probation::Full };
        let order = Order { handler: dns(), sequence, marks, probation };
        simulation.rollouts.sign(&order);
        self.accepted += u64::from(simulation.submit(machine, &order).is_ok());
    }

    /// Takes the next step on the machines from `first` on. A step starts when all have taken the one before.
    fn rotate_keys(&mut self, simulation: &mut Simulation, first: usize) {
        // A paused node would take its keys only later.
        let is_paused = |machine: usize| simulation.runs(machine) && !simulation.goes_on(machine);
        let next = self.key_steps.iter().min().unwrap() + 1;
        let machines: Vec<_> = (first..self.key_steps.len()).filter(|machine| !is_paused(*machine)).collect();
        for machine in machines {
            self.key_steps[machine] = next;
            simulation.replace_keys(machine, keys_after(next));
        }
    }

    fn mend(&self, simulation: &mut Simulation) {
        (0..self.key_steps.len()).for_each(|machine| simulation.set_disk(machine, DiskState::Working));
        simulation.checks.broken.clear();
        simulation.handlers.failing_actions.clear();
        simulation.handlers.bad_versions.clear();
        simulation.handlers.chat_end = None;
        simulation.moods.clear();
    }
}

fn has_given_up_deploy(simulation: &Simulation, machine: usize) -> bool {
    simulation.node(machine).map(Node::status).is_some_and(|status| {
        !status.faults.is_empty() && status.handlers.iter().any(|it| it.name == "deploy" && it.dead > 0)
    })
}

#[test]
fn all_features_keep_their_invariants() {
    let (mut judged, mut accepted, mut messages) = (0, 0, 0);
    storms(8, |seed| {
        let count = 3 + (seed % 3) as usize;
        let mut simulation = settled(seed, System::Picored, template(seed), count);
        let mut troubles = Troubles::default();
        let mut features = Features { changes: 0, key_steps: vec![0; count], accepted: 0 };
        for _ in 0..simulation.rng().random_range(15..40) {
            match simulation.rng().random_range(0..10) {
                0..3 => troubles.storm(&mut simulation),
                3 => troubles.stir_applications(&mut simulation),
                _ => features.stir(&mut simulation),
            }
            let max_pause = if simulation.rng().random() { 2000 } else { 20_000 };
            let pause = simulation.rng().random_range(0..max_pause);
            simulation.run(Duration::from_millis(pause));
        }
        features.mend(&mut simulation);
        troubles.mend(&mut simulation);
        let all: Vec<_> = (0..count).collect();
        simulation.run_until(MAX_RECOVERY, |simulation| is_right(simulation, &all));
        simulation.run(AFTERMATH);
        // A deploy that was given up is an open incident until there is a new value.
        if let Some(machine) = all.iter().find(|machine| has_given_up_deploy(&simulation, **machine)) {
            simulation.set_value(*machine, &release(), Some("repair".parse().unwrap())).unwrap();
            simulation.run(AFTERMATH);
        }
        simulation.judge_healed();
        judged += simulation.report().removals.judged;
        accepted += features.accepted;
        messages += simulation.handlers.chat.len() as u64;
        publishes(&mut simulation, &all, 0);
    });
    [judged, accepted, messages].into_iter().for_each(were_judged);
}
