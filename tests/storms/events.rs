//! Storms on a site with a webhook whose receiver is slow and fails, and with tokens that the DNS provider refuses.

use std::time::Duration;

use picored_core::config::{Handler, RunOn, TwoNode};
use picored_core::types::event::{EventKind, RunEnd, StopReason};
use picored_sim::{Invariant, Simulation, System, Template, version};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::setting::{secs, seeds, settled, without_holds};
use crate::troubles::{Troubles, nothing_is_wrong, publishes, were_judged, what_was_done};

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

fn storm_and_pause(simulation: &mut Simulation, troubles: &mut Troubles) {
    troubles.storm(simulation);
    let pause = simulation.rng().random_range(0..12_000);
    simulation.run(Duration::from_millis(pause));
}

/// A site with the handler `hook`.
fn site(seed: u64) -> Template {
    let on: &[_] = if seed.is_multiple_of(2) { &EventKind::ALL } else { &[EventKind::AppDown, EventKind::AppUp] };
    without_holds().with_hook(on)
}

/// Waits for the slowest retry, and then for anything that would undo it.
fn await_last_events(simulation: &mut Simulation) {
    simulation.run(secs(20));
    simulation.run_until(secs(400), Simulation::are_last_events_true);
    simulation.run(secs(20));
}

#[test]
fn a_reinstalled_server_and_one_that_was_cut_off_do_not_lose_the_last_events() {
    for seed in seeds(12) {
        let mut simulation = settled(seed, System::Picored, without_holds().with_hook(&EventKind::ALL), 3);
        let cuts = simulation.cut_off(1);
        simulation.run(secs(30));

        simulation.kill(0);
        simulation.lose_disk(0);
        simulation.run(secs(8));

        // Only web3 has the feed, and its answer comes last.
        simulation.set_slow(2, Duration::from_millis(100));
        simulation.mend(&cuts);
        simulation.start(0);
        await_last_events(&mut simulation);

        simulation.judge_events();
        nothing_is_wrong(&simulation);
    }
}

#[test]
fn no_storm_misleads_a_receiver() {
    let mut received = 0;
    storms(6, |seed| {
        let (count, mut template) = (3 + (seed % 3) as usize, site(seed));
        if seed % 5 == 4 {
            template.handlers[1].run_on = RunOn::Every;
        }
        let mut simulation = settled(seed, System::Picored, template, count);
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
        await_last_events(&mut simulation);
        simulation.judge_healed();
        publishes(&mut simulation, &all, 0);
        // More faults, after which a server or its application may stay down.
        (0..4).for_each(|_| storm_and_pause(&mut simulation, &mut troubles));
        let healthy = troubles.end(&mut simulation);
        publishes(&mut simulation, &healthy, 400);
        await_last_events(&mut simulation);
        simulation.judge_events();
        received += simulation.handlers.received.len() as u64;
        nothing_is_wrong(&simulation);
    });
    were_judged(received);
}

/// A fault of a machine, the network, an application or the receiver.
fn stir(simulation: &mut Simulation, troubles: &mut Troubles) {
    let count = simulation.len();
    let (machine, is_on) = (simulation.rng().random_range(0..count), simulation.rng().random());
    match simulation.rng().random_range(0..4) {
        0 => simulation.handlers.receiver_failures = if is_on { 1.0 } else { 0.0 },
        1 => simulation.set_apps(machine, is_on),
        _ => {}
    }
    storm_and_pause(simulation, troubles);
}

/// Repairs the receiver, and asserts that the last events are true.
fn ends_true(simulation: &mut Simulation) {
    simulation.handlers.receiver_failures = 0.0;
    await_last_events(simulation);
    simulation.judge_events();
    let wrong = simulation.violations().iter().filter(|it| it.invariant == Invariant::LastEventIsTrue);
    assert_none(&Vec::from_iter(wrong.map(ToString::to_string)), || what_was_done(simulation));
}

/// Each of the two may send events during a split, so their order is not promised. Only its own disk has what it sent then.
#[test]
fn two_servers_that_act_alone_end_with_true_events() {
    storms(6, |seed| {
        let template = Template { two_node: TwoNode::TrustSurvivor, ..site(seed) };
        let (mut simulation, mut troubles) =
            (settled(seed, System::Picored, template, 2), Troubles::without_disk_loss());
        (0..12).for_each(|_| stir(&mut simulation, &mut troubles));
        troubles.end(&mut simulation);
        ends_true(&mut simulation);
    });
}

/// These feeds take two slices of a pass, so faults also come in the middle of one. A seed is costly, so every tenth runs.
#[test]
fn many_webhooks_end_with_true_events() {
    storms(1, |seed| {
        if seed % 10 != 1 {
            return;
        }
        let mut template = site(seed / 10);
        let hook = template.handlers[1].clone();
        let named = |number| Handler { name: format!("hook{number}").parse().unwrap(), ..hook.clone() };
        template.handlers.extend((1..24).map(named));

        let mut simulation = settled(seed, System::Picored, template, 3);
        let mut troubles = Troubles::default();
        (0..12).for_each(|_| stir(&mut simulation, &mut troubles));
        troubles.end(&mut simulation);
        ends_true(&mut simulation);
    });
}
