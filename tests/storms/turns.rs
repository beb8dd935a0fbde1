//! Storms on a site whose servers take turns for deploys, commands and reboots.

use std::time::Duration;

use picored_core::config::App;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::event::EventKind;
use picored_core::types::status::{TurnPhase, TurnStatus};
use picored_sim::{Calls, Command, DiskState, Mood, Simulation, System, Template, node_name};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::known::storms;
use crate::mixed::release;
use crate::setting::{perhaps_with_backups, secs, settled, with_observers, without_holds};
use crate::troubles::{Troubles, await_calm, is_right, publishes, were_judged};

/// How long all turns may take after healing, with the longest hold by `flap` and the longest pause between drains.
const MAX_RECOVERY: Duration = secs(2400);
/// The commands, each as often as it is to be drawn.
const COMMANDS: [Command; 10] = {
    use Command::{Break, Fail, Reboot, Reset, Restart, SkipReboot};
    [Restart, Restart, Restart, Restart, Reboot, Reboot, Reset, Fail, Break, SkipReboot]
};

/// Makes the deploy a rolling action. Turns are short, so that a storm has many of them.
pub(crate) fn with_turns(template: Template) -> Template {
    let mut template = Template { has_operator_key: false, ..template.with_all_handlers() };
    let turns = &mut template.turns;
    turns.rolling.insert("deploy".parse().unwrap());
    (turns.healthy_for, turns.recover_within, turns.reboot_within) = (secs(5), secs(30), secs(90));
    turns.drain.wait = Some(secs(2));
    template
}

fn template(seed: u64) -> Template {
    let mut rng = StdRng::seed_from_u64(seed.rotate_left(8));
    let mut template = if rng.random() { with_observers() } else { Template::website() };
    if rng.random() {
        template.governor = without_holds().governor;
    }
    let mut template = with_turns(perhaps_with_backups(seed, template));
    // Long enough for the previous server to fail meanwhile.
    if rng.random_ratio(1, 3) {
        template.turns.drain.wait = Some(secs(25));
    }
    if rng.random_ratio(1, 3) {
        template.apps.push(App { name: "blog".parse().unwrap(), ..template.apps[0].clone() });
        // DNS gets both applications, and the chat one, because a second one opens its server's incident again.
        template.handlers[1].apps = std::mem::take(&mut template.handlers[0].apps);
    }
    template
}

/// The turns that a running node shows.
fn turns_on(simulation: &Simulation, machine: usize) -> Vec<TurnStatus> {
    simulation.node(machine).map(|node| node.status().turns).unwrap_or_default()
}

/// Types `picored maintenance off` on each server that shows its own turn as failed.
fn free_failed_turns(simulation: &mut Simulation) {
    for machine in 0..simulation.len() {
        let is_own = |turn: &TurnStatus| turn.node == node_name(machine).as_str() && turn.phase == TurnPhase::Failed;
        if simulation.goes_on(machine) && turns_on(simulation, machine).iter().any(is_own) {
            simulation.maintain(machine, &MaintenanceOrder { on: false, ..Default::default() }).unwrap();
        }
    }
}

/// What operators and timers do, and the faults that only turns meet.
#[derive(Default)]
struct Operator {
    releases: u32,
    has_forgotten: bool,
}

impl Operator {
    fn deploy(&mut self, simulation: &mut Simulation, machine: usize, is_bad: bool) {
        self.releases += 1;
        let text = format!("v{}", self.releases).parse().unwrap();
        let releases = match simulation.rng().random_range(0..3) {
            0 => &mut simulation.turns.bad_releases,
            1 => &mut simulation.turns.fragile_releases,
            _ => &mut simulation.turns.crashing_releases,
        };
        releases.extend(is_bad.then(|| Clone::clone(&text)));
        simulation.set_value(machine, &release(), Some(text)).ok();
    }

    fn stir(&mut self, simulation: &mut Simulation) {
        let count = simulation.len();
        let (machine, is_rare) = (simulation.rng().random_range(0..count), simulation.rng().random_ratio(1, 4));
        let command = *COMMANDS.choose(simulation.rng()).unwrap();
        let caller = simulation.turns.callers.iter().position(|it| it.machine == machine && it.exit.is_none());
        match (simulation.rng().random_range(0..20), caller) {
            (0..3, _) if simulation.goes_on(machine) => self.deploy(simulation, machine, is_rare),
            (3 | 4, _) => _ = simulation.run_in_turn(machine, command),
            (5, _) => (0..count).for_each(|machine| _ = simulation.run_in_turn(machine, command)),
            (6, Some(caller)) => simulation.kill_caller(caller),
            (7, Some(caller)) => simulation.interrupt_caller(caller),
            (8, _) if is_rare => simulation.set_disk(machine, DiskState::Full),
            (9, _) if is_rare => simulation.set_disk(machine, DiskState::Stalled),
            (8 | 9, _) => (0..count).for_each(|machine| simulation.set_disk(machine, DiskState::Working)),
            (10, _) => simulation.handlers.failing_actions = is_rare.then_some(machine).into_iter().collect(),
            (11, _) if simulation.goes_on(machine) => {
                simulation.power_off(machine);
                simulation.start(machine);
            }
            (12, _) if simulation.goes_on(machine) => _ = simulation.set_value(machine, &release(), None),
            (13, _) if simulation.goes_on(machine) => {
                let handler = "deploy".parse().unwrap();
                _ = simulation.with_node(machine, |node, now| node.run_now(now, &handler, EventKind::Reconcile, None));
            }
            (14, _) => simulation.moods = if is_rare { Vec::new() } else { Mood::ALL.to_vec() },
            (15, _) => _ = simulation.checks.failing.insert((machine, "blog".parse().unwrap())),
            (16, _) => self.forget_one(simulation),
            (17, _) => {
                // As an action or a command that upgrades picored does.
                if let Some((last, _)) = simulation.turns.started.last().cloned().filter(|it| simulation.goes_on(it.0))
                {
                    simulation.stop_for_restart(last);
                    simulation.start(last);
                }
            }
            _ => free_failed_turns(simulation),
        }
    }

    /// Tells the leader to forget a server that is off. More than one might return as a cluster of their own.
    fn forget_one(&mut self, simulation: &mut Simulation) {
        let gone = (0..simulation.len()).find(|machine| !simulation.runs(*machine) && !self.has_forgotten);
        if let Some((leader, gone)) = simulation.leader().filter(|leader| simulation.goes_on(*leader)).zip(gone) {
            self.has_forgotten = simulation.forget(leader, gone).is_ok();
        }
    }

    /// Ends the faults and the commands that wait, and deploys a good release once the nodes share their values.
    fn mend(&mut self, simulation: &mut Simulation) {
        (0..simulation.len()).for_each(|machine| simulation.set_disk(machine, DiskState::Working));
        simulation.handlers.failing_actions.clear();
        simulation.moods.clear();
        simulation.checks.failing.clear();
        for caller in 0..simulation.turns.callers.len() {
            if simulation.turns.callers[caller].exit.is_none() {
                simulation.interrupt_caller(caller);
            }
        }
        simulation.run(secs(100));
        self.deploy(simulation, 0, false);
    }
}

/// The holders of failed turns, each with its reason. The remedy may differ: a node that was away knows no release to go back to.
fn failures(turns: &[TurnStatus]) -> Vec<(&String, &Option<String>)> {
    let failed = turns.iter().filter(|it| it.phase == TurnPhase::Failed);
    failed.map(|it| (&it.node, &it.failure)).collect()
}

/// Lets the turns go on. A failed one is freed only when all nodes show the same holders.
fn finish_turns(simulation: &mut Simulation, job: &str) {
    let (end, all) = (simulation.elapsed() + MAX_RECOVERY, Vec::from_iter(0..simulation.len()));
    while simulation.elapsed() < end {
        simulation.run(secs(10));
        let turns: Vec<_> = all.iter().map(|machine| turns_on(simulation, *machine)).collect();
        let has_deployed = |machine: &usize| simulation.turns.started.contains(&(*machine, job.into()));
        if turns.iter().all(Vec::is_empty) && all.iter().all(has_deployed) && is_right(simulation, &all) {
            return;
        }
        if turns.iter().all(|it| failures(it) == failures(&turns[0])) {
            free_failed_turns(simulation);
        }
    }
}

/// Runs one storm. Returns the simulation after it has healed.
fn storm(seed: u64, template: Template, count: usize) -> Simulation {
    let mut simulation = settled(seed, System::Picored, template, count);
    let (mut troubles, mut operator) = (Troubles::default(), Operator::default());
    simulation.turns.calls = if simulation.rng().random_ratio(1, 3) { Calls::Always } else { Calls::OnChange };
    operator.deploy(&mut simulation, 0, false);
    // Turns keep a crashing release from most servers, so some sites have one from the start.
    if simulation.rng().random_ratio(1, 5) {
        simulation.turns.crashing_releases.insert("v1".parse().unwrap());
        (0..count).for_each(|machine| simulation.start_crashing(machine));
    }
    for _ in 0..simulation.rng().random_range(20..45) {
        match simulation.rng().random_range(0..12) {
            0..3 => troubles.storm(&mut simulation),
            3 => troubles.stir_applications(&mut simulation),
            // Turns need a cluster that mostly works.
            4 | 5 => troubles.mend(&mut simulation),
            _ => operator.stir(&mut simulation),
        }
        // After the longest pauses the faults have settled, and the records are judged.
        let max_pause =
            *[2000, 2000, 2000, 30_000, 30_000, 30_000, 30_000, 30_000, 180_000].choose(simulation.rng()).unwrap();
        let pause = simulation.rng().random_range(0..max_pause);
        simulation.run(Duration::from_millis(pause));
    }
    troubles.mend(&mut simulation);
    operator.mend(&mut simulation);
    finish_turns(&mut simulation, &format!("v{}", operator.releases));
    // A release that crashes now and then begins a stay.
    await_calm(&mut simulation);
    simulation.run(secs(60));
    simulation.judge_healed();
    publishes(&mut simulation, &Vec::from_iter(0..count), 0);
    simulation
}

#[test]
fn servers_go_one_at_a_time_in_any_storm() {
    storms(6, |seed| {
        let count = 2 + (seed % 4) as usize;
        were_judged(storm(seed, template(seed), count).turns.started.len() as u64);
    });
}

#[test]
fn a_share_goes_together_in_any_storm() {
    storms(3, |seed| {
        let (mut template, count) = (template(seed), 4 + (seed % 3) as usize);
        template.turns.together_ratio = if seed % 2 == 0 { 0.5 } else { 1.0 };
        were_judged(storm(seed, template, count).turns.started.len() as u64);
    });
}
