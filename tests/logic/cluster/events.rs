//! Storms on a site with a webhook whose receiver is slow and fails, and with tokens that the DNS provider refuses.

use std::time::Duration;

use picored_core::types::event::{EventKind, RunEnd, StopReason};
use picored_sim::{Simulation, System, version};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{secs, settled, without_holds};
use crate::troubles::{Troubles, publishes, were_judged};

/// The version that all machines get in the end. Those with odd marks before it fail.
const LAST_MARK: u8 = 200;

fn upgrade(simulation: &mut Simulation, mark: u8) {
    for machine in 0..simulation.len() {
        if simulation.goes_on(machine) {
            simulation.upgrade(machine, &"hook".parse().unwrap(), mark);
            simulation.run(Duration::from_millis(300));
        }
    }
}

fn reload(simulation: &mut Simulation, machine: usize) {
    let mut new = simulation.running_config(machine);
    new.handlers[1].timeout += Duration::from_millis(1);
    // A node that is leaving refuses it.
    let _ = simulation.reconfigure(machine, new);
}

#[test]
fn no_storm_loses_an_event() {
    let mut received = 0;
    storms(6, |seed| {
        let count = 3 + (seed % 3) as usize;
        // Only a handler with `reconcile` has stand-ins.
        let on: &[_] = if seed % 2 == 0 { &EventKind::ALL } else { &[EventKind::AppDown, EventKind::AppUp] };
        let mut simulation = settled(seed, System::Picored, without_holds().with_hook(on), count);
        simulation.handlers.receiver_failures = 0.33;
        simulation.handlers.tokens = (0..count).map(|machine| (machine, machine as u32 % 2)).collect();
        simulation.handlers.revoked.insert(1);
        let mut troubles = Troubles::default();
        for mark in 2..simulation.rng().random_range(15..40) {
            let (machine, is_on) = (simulation.rng().random_range(0..count), simulation.rng().random());
            match simulation.rng().random_range(0..13) {
                0..3 => troubles.storm(&mut simulation),
                3 | 4 => simulation.handlers.receiver_failures = if is_on { 1.0 } else { 0.33 },
                5 => {
                    let trap = RunEnd::Stopped(StopReason::Trap, "unreachable".into());
                    let end = if is_on { trap } else { RunEnd::Permanent("status 400".into()) };
                    simulation.handlers.bad_versions.extend((mark % 2 == 1).then_some((version(mark), end)));
                    upgrade(&mut simulation, mark);
                }
                7 => drop(simulation.handlers.tokens.insert(machine, is_on.into())),
                6 if simulation.goes_on(machine) => reload(&mut simulation, machine),
                _ => simulation.set_apps(machine, !simulation.apps_answer(machine)),
            }
            let pause = simulation.rng().random_range(0..12_000);
            simulation.run(Duration::from_millis(pause));
        }
        simulation.handlers.receiver_failures = 0.0;
        simulation.handlers.tokens.values_mut().for_each(|token| *token = 2);
        troubles.mend(&mut simulation);
        simulation.run(secs(60));
        upgrade(&mut simulation, LAST_MARK);
        let all: Vec<_> = (0..count).collect();
        publishes(&mut simulation, &all, 400);
        simulation.run(secs(40));
        simulation.judge_healed();
        received += simulation.handlers.received.len() as u64;
        publishes(&mut simulation, &all, 0);
    });
    were_judged(received);
}
