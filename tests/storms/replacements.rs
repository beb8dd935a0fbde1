//! Servers are replaced while the config stays as it was: `seeds` and `expect` still describe the first three.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_sim::{Simulation, System, Template, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::known::storms;
use crate::mixed::release;
use crate::setting::{secs, settled};
use crate::troubles::{nothing_is_wrong, publishes, what_was_done};
use crate::turns::with_turns;

const COUNT: usize = 3;
/// How long resolvers keep an answer.
const CACHE_TIME: Duration = secs(60);

fn pause(simulation: &mut Simulation, max: u64) {
    let pause = simulation.rng().random_range(0..max);
    simulation.run(Duration::from_millis(pause));
}

/// The simulation also asserts that there is one leader at most.
#[test]
fn no_restart_brings_a_forgotten_server_back_into_the_count() {
    storms(6, |seed| {
        let template = Template { seeds: COUNT, expect: COUNT, ..Template::website() };
        let mut simulation = settled(seed, System::Picored, template, COUNT);
        let mut members = Vec::from_iter(0..COUNT);

        for _ in 0..simulation.rng().random_range(1..=2) {
            members.shuffle(simulation.rng());
            let old = members.pop().unwrap();
            simulation.power_off(old);
            publishes(&mut simulation, &members, 60);
            simulation.run(secs(20));
            simulation.forget(members[0], old).unwrap();
            pause(&mut simulation, 20_000);

            // The old server may have been only switched off.
            if simulation.rng().random_ratio(1, 4) {
                simulation.start(old);
                members.push(old);
            } else {
                members.push(simulation.add_newcomer());
            }
            publishes(&mut simulation, &members, 120);
            simulation.run(secs(10));
        }

        for _ in 0..3 {
            members.iter().for_each(|machine| simulation.power_off(*machine));
            members.shuffle(simulation.rng());
            let cuts = simulation.cut_off(members[2]);
            for machine in &members {
                simulation.start(*machine);
                pause(&mut simulation, 5000);
            }
            publishes(&mut simulation, &members[..2], 60);

            simulation.run(secs(20));
            simulation.mend(&cuts);
            publishes(&mut simulation, &members, 120);
        }
        nothing_is_wrong(&simulation);
    });
}

/// Runs until the next deploy starts, and records when the provider last had each machine.
fn await_deploy(simulation: &mut Simulation, last_in_dns: &mut BTreeMap<usize, Duration>) {
    let app = simulation.template().apps[0].name.clone();
    let before = simulation.turns.started.len();

    let has_started = simulation.run_until(secs(300), |simulation| {
        let record = simulation.record(&app).unwrap();
        for machine in (0..simulation.len()).filter(|machine| record.contains(&node_name(*machine))) {
            last_in_dns.insert(machine, simulation.elapsed());
        }
        simulation.turns.started.len() > before
    });
    assert!(has_started.is_some(), "no deploy has started\n{}", what_was_done(simulation));
}

#[test]
fn no_first_deploy_meets_a_visitor_or_waits_for_one_who_does_not_exist() {
    storms(6, |seed| {
        let mut template = with_turns(Template::website());
        template.turns.drain.wait = Some(CACHE_TIME);
        let mut simulation = settled(seed, System::Picored, template, COUNT);
        simulation.set_value(0, &release(), "v1".parse().ok()).unwrap();
        simulation.run(secs(400));

        let mut last_in_dns = BTreeMap::new();
        for _ in 0..4 {
            let is_new = simulation.rng().random();
            let machine = if is_new {
                simulation.add_newcomer()
            } else {
                let machine = simulation.rng().random_range(0..COUNT);
                last_in_dns.insert(machine, simulation.elapsed());
                if simulation.rng().random() {
                    simulation.stop(machine);
                } else {
                    simulation.kill(machine);
                }
                pause(&mut simulation, 90_000);
                simulation.kill(machine);
                simulation.lose_disk(machine);
                simulation.start(machine);
                machine
            };

            let since = simulation.elapsed();
            await_deploy(&mut simulation, &mut last_in_dns);
            let now = simulation.elapsed();
            let story = || what_was_done(&simulation);
            match last_in_dns.get(&machine).filter(|_| !is_new) {
                Some(last) => assert!(now - *last >= CACHE_TIME, "the deploy has met visitors\n{}", story()),
                None => assert!(now - since < CACHE_TIME / 2, "the new server was drained\n{}", story()),
            }

            let all = Vec::from_iter(0..simulation.len());
            publishes(&mut simulation, &all, 300);
            simulation.run(secs(10));
            pause(&mut simulation, 90_000);
        }
        nothing_is_wrong(&simulation);
    });
}
