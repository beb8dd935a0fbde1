//! Visitors are never worse off than with a fixed record: overload, and errors on all servers. Failures that are not
//! shared must still remove their servers.

use std::time::Duration;

use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_sim::{Simulation, System, Template, What};
use rand::RngExt;

use crate::known::storms;
use crate::outage::{drawn_checks, record, record_becomes, with_checks_of_init};
use crate::setting::{number, secs, seeds_with_variants, settled};
use crate::troubles::{nothing_is_wrong, publishes, what_was_done};

/// A site with a chat and visitors, and a machine for each capacity. It has next to no load.
fn site(seed: u64, template: Template, ttl: u64, capacities: &[f64]) -> Simulation {
    let mut template = template.with_all_handlers();
    template.handlers.truncate(2);
    template.handlers[0].config.insert("ttl".into(), ttl.to_string());
    let mut simulation = settled(seed, System::Picored, template, capacities.len());
    simulation.admit_visitors();
    simulation.set_demand(0.1);
    capacities.iter().enumerate().for_each(|(machine, capacity)| simulation.set_capacity(machine, *capacity));
    simulation
}

/// Three servers that can serve a demand of 3, with the checks of `init` or the default ones.
fn three(seed: u64, ttl: u64) -> Simulation {
    let template = if seed.is_multiple_of(2) { with_checks_of_init(Template::website()) } else { Template::website() };
    site(seed, template, ttl, &[1.0, 0.9, 1.1])
}

fn messages(simulation: &Simulation) -> Vec<&str> {
    simulation.handlers.chat.iter().map(|message| message.text.as_str()).collect()
}

fn shared_incidents(simulation: &Simulation) -> usize {
    messages(simulation).iter().filter(|text| text.contains("share a failure")).count()
}

fn story(simulation: &Simulation) -> String {
    format!("{:#?}\n{}", messages(simulation), what_was_done(simulation))
}

/// A site whose weakest server is overloaded, at the start of its stay.
fn staying(seed: u64) -> Simulation {
    let mut simulation = three(seed, 10);
    simulation.set_demand(2.85);
    let took = simulation.run_until(secs(180), |it| shared_incidents(it) == 1 && record(it).len() == 3);
    assert!(took.is_some(), "{}", story(&simulation));
    simulation
}

#[track_caller]
fn record_stays(simulation: &mut Simulation, seconds: u64) {
    let before = record(simulation);
    assert_eq!(simulation.run_until(secs(seconds), |it| record(it) != before), None, "{}", story(simulation));
}

#[test]
fn the_model_counts_the_ttl_and_the_capacity() {
    let mut simulation = three(1, 60);
    simulation.set_demand(1.0);
    simulation.kill(1);
    let detection = simulation.run_until(secs(20), |it| record(it).len() == 2).unwrap();
    simulation.run(secs(120) - detection);
    let served = simulation.judge_visits().unwrap();
    let lost = (detection.as_secs_f64() + 30.0) / 120.0 / 3.0;
    assert!((served.fixed - 2.0 / 3.0).abs() < 0.002 && (served.picored + lost - 1.0).abs() < 0.002, "{served:?}");
    simulation.set_demand(21.0);
    simulation.run(secs(2));
    assert!((simulation.judge_visits().unwrap().picored - 0.1).abs() < 0.002);
}

#[test]
fn an_overload_is_one_incident_and_costs_few_visits() {
    for seed in seeds_with_variants(4, 4) {
        let ttl = [10, 60][(seed / 2 % 2) as usize];
        let mut simulation = three(seed, ttl);
        simulation.set_demand(3.3);
        simulation.run(secs(300.max(10 * ttl)));
        simulation.judge_visits();
        simulation.set_demand(1.0);
        simulation.run(secs(300));
        simulation.judge_healed();
        publishes(&mut simulation, &[0, 1, 2], 0);
        // Each server may be reported before the failure is known to be shared.
        assert!(shared_incidents(&simulation) == 1 && messages(&simulation).len() <= 10, "{}", story(&simulation));
    }
}

#[test]
fn errors_on_all_servers_cause_few_writes_and_messages() {
    storms(6, |seed| {
        let mut simulation = three(seed, 10);
        let before = simulation.report().writes;
        (0..3).for_each(|machine| simulation.set_errors(machine, 0.5));
        simulation.run(secs(300));
        (0..3).for_each(|machine| simulation.set_errors(machine, 0.0));
        record_becomes(&mut simulation, &[0, 1, 2], 12);
        let during = messages(&simulation).len();
        // Checks count as intermittent over their last twelve, and the all-clear comes up to five minutes after that.
        simulation.run(secs(12 * 10 + 300));
        simulation.judge_healed();
        nothing_is_wrong(&simulation);
        let (writes, sent) = (simulation.report().writes - before, messages(&simulation).len());
        // If the first checks fail on all servers, each is reported, and gets an all-clear beside the shared one.
        assert!(
            writes <= 6 && (1..=6).contains(&during) && sent <= 8,
            "{writes} writes, {sent} messages\n{}",
            story(&simulation)
        );
    });
}

#[test]
fn the_weakest_server_is_tested_after_a_fifth_of_each_stay_and_only_then_is_an_overload_claimed() {
    let mut simulation = staying(2);
    for (length, claims) in [(300, 0), (1200, 1), (2400, 1)] {
        assert_eq!(messages(&simulation).iter().filter(|it| it.contains("overload")).count(), claims);
        record_stays(&mut simulation, length / 5 - 30);
        record_becomes(&mut simulation, &[0, 2], 110);
        record_becomes(&mut simulation, &[0, 1, 2], 40);
        simulation.run(secs(15));
    }
    assert_eq!(shared_incidents(&simulation), 1, "{}", story(&simulation));
}

#[test]
fn a_new_leader_continues_the_stay() {
    for seed in seeds_with_variants(2, 2) {
        let mut simulation = staying(seed);
        simulation.set_demand(3.6);
        simulation.run(secs(60));
        let (leader, sent) = (simulation.leader().unwrap(), messages(&simulation).len());
        simulation.stop_for_restart(leader);
        simulation.run(secs(1));
        simulation.start(leader);
        record_stays(&mut simulation, 150);
        assert_eq!(messages(&simulation).len(), sent, "{}", story(&simulation));
    }
}

#[test]
fn a_dead_or_refusing_server_leaves_during_a_stay_and_is_reported() {
    for seed in seeds_with_variants(8, 8) {
        let mut simulation = staying(seed);
        // In half of the cases no server is healthy.
        simulation.set_demand(if seed & 2 == 0 { 2.85 } else { 6.0 });
        simulation.run(secs(40));
        if seed & 4 == 0 {
            simulation.kill(2);
        } else {
            simulation.set_refusing(2, true);
        }
        record_becomes(&mut simulation, &[0, 1], 12);
        record_stays(&mut simulation, 60);
        assert!(messages(&simulation).iter().any(|it| it.contains("web3 is out of DNS")), "{}", story(&simulation));
    }
}

#[test]
fn a_server_that_breaks_during_a_stay_is_named_at_once_and_leaves_after_a_minute() {
    let mut simulation = three(2, 10);
    for (errors, seconds) in [(1.0, 2), (0.0, 4), (1.0, 2), (0.0, 20)] {
        (0..3).for_each(|machine| simulation.set_errors(machine, errors));
        simulation.run(secs(seconds));
    }
    assert_eq!(shared_incidents(&simulation), 1, "{}", story(&simulation));
    let sent = messages(&simulation).len();
    simulation.set_apps(2, false);
    simulation.run(secs(8));
    assert!(messages(&simulation)[sent..].iter().any(|it| it.contains("down on web3")), "{}", story(&simulation));
    record_becomes(&mut simulation, &[0, 1], 60);
    record_stays(&mut simulation, 90);
    assert!(messages(&simulation).iter().any(|it| it.contains("web3 is out of DNS")), "{}", story(&simulation));
}

#[test]
fn two_servers_that_break_while_the_third_is_out_leave_once_its_return_has_changed_nothing() {
    let mut simulation = three(2, 10);
    simulation.set_apps(0, false);
    record_becomes(&mut simulation, &[1, 2], 10);
    (0..3).for_each(|machine| simulation.set_apps(machine, machine == 0));
    record_becomes(&mut simulation, &[0], 85);
    record_stays(&mut simulation, 400);
}

#[test]
fn a_stay_ends_a_minute_after_the_overload() {
    let mut simulation = staying(2);
    simulation.set_demand(1.0);
    for (wait, expected) in [(30, &["shared"][..]), (50, &[])] {
        simulation.run(secs(wait));
        for machine in 0..3 {
            let problems = simulation.node(machine).unwrap().status().problems;
            assert_eq!(Vec::from_iter(problems.iter().map(|problem| problem.kind.as_str())), expected);
        }
    }
    simulation.set_apps(2, false);
    record_becomes(&mut simulation, &[0, 1], 8);
}

#[test]
fn a_stay_does_not_return_a_server_that_fails_without_visitors() {
    for seed in seeds_with_variants(4, 2) {
        let mut simulation = three(seed, 10);
        simulation.set_apps(0, false);
        simulation.run(secs(90));
        simulation.set_demand(1.95);
        let returned = simulation.run_until(secs(400), |it| record(it).contains(&0));
        assert_eq!((returned, shared_incidents(&simulation)), (None, 1), "{}", story(&simulation));
    }
}

#[test]
fn failures_of_single_servers_start_no_stay() {
    for seed in seeds_with_variants(8, 8) {
        let mut simulation = three(seed, 60);
        match seed / 2 % 4 {
            0 => simulation.set_errors(0, 0.5),
            1 => (0..2).for_each(|machine| simulation.set_errors(machine, 0.5)),
            2 => (0..3).for_each(|machine| simulation.set_errors(machine, 0.05)),
            // Somebody restarts one after the other.
            _ => (0..3).for_each(|machine| {
                simulation.set_errors(machine, 1.0);
                simulation.run_until(secs(30), |it| !record(it).contains(&machine)).unwrap();
                simulation.set_errors(machine, 0.0);
                record_becomes(&mut simulation, &[0, 1, 2], 15);
            }),
        }
        simulation.run(secs(600));
        let is_stay = |what: &What| matches!(what, What::Notice(Notice::Held { reason: Gate::Shared, .. }));
        let has_stayed = simulation.lines().any(|line| is_stay(&line.what));
        assert!(!has_stayed && shared_incidents(&simulation) == 0, "{}", story(&simulation));
    }
}

/// Draws a dependency that fails for the servers one after the other, a server that then stays broken, and a light load.
#[test]
fn no_storm_without_overload_keeps_a_server_that_fails_alone() {
    let mut stays = 0;
    storms(12, |seed| {
        let count = [2, 3, 3, 4, 5][(seed % 5) as usize];
        let mut simulation = site(seed, drawn_checks(seed), [20, 60][(seed / 5 % 2) as usize], &vec![1.0; count]);
        for machine in 0..count {
            let capacity = simulation.rng().random_range(0.2..2.0);
            simulation.set_capacity(machine, capacity);
        }
        let broken = simulation.rng().random_range(0..count);
        for _ in 0..simulation.rng().random_range(1..=3) {
            let (length, spread) =
                (simulation.rng().random_range(2000..30_000), simulation.rng().random_range(1..15_000));
            let mut changes = Vec::new();
            for machine in 0..count {
                let [down, up] = [0, length].map(|time| time + simulation.rng().random_range(0..spread));
                changes.extend([(down, machine, 1.0), (up.max(down + 1), machine, 0.0)]);
            }
            changes.sort_by_key(|(time, ..)| *time);
            let mut now = 0;
            for (time, machine, errors) in changes {
                simulation.run(Duration::from_millis(time - std::mem::replace(&mut now, time)));
                simulation.set_errors(machine, errors);
            }
            let pause = simulation.rng().random_range(0..15);
            simulation.run(secs(pause));
        }
        simulation.set_errors(broken, 1.0);
        simulation.run(secs(600));
        let is_named = |text: &&str| text.contains(&format!("www is down on web{}", broken + 1));
        assert!(messages(&simulation).iter().any(is_named), "{}", story(&simulation));
        stays += shared_incidents(&simulation);
        simulation.set_errors(broken, 0.0);
        publishes(&mut simulation, &Vec::from_iter(0..count), 700);
    });
    assert!(stays > 0 || number("PICORED_SEED").is_some(), "no storm has begun a stay");
}

/// Draws a load, errors everywhere, and a fault of one server that begins and ends at any time.
#[test]
#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
fn no_storm_with_load_serves_fewer_visits_than_a_fixed_record() {
    let mut gains = Vec::new();
    storms(12, |seed| {
        let (count, ttl) = ([2, 3, 3, 3, 4, 5, 7][(seed % 7) as usize], [30, 60, 60, 60, 120][(seed % 5) as usize]);
        let mut template = drawn_checks(seed);
        let backups = usize::from(seed % 11 < 2);
        template.priorities = (0..count).map(|machine| 1 + u8::from(machine >= count - backups)).collect();
        let mut simulation = site(seed, template, ttl, &vec![1.0; count]);
        let (demand, errors) = (simulation.rng().random_range(0.5..1.5), simulation.rng().random_range(-1.0..0.7));
        for machine in 0..count {
            let capacity = simulation.rng().random_range(0.7..1.3);
            simulation.set_capacity(machine, capacity);
            simulation.set_errors(machine, f64::max(errors, 0.0));
        }
        simulation.set_demand(demand * (count - backups) as f64);
        let (victim, fault) = (simulation.rng().random_range(0..count), simulation.rng().random_range(0..6));
        let mut times = [(); 2].map(|()| simulation.rng().random_range(0..=10 * ttl));
        times.sort_unstable();
        for (wait, begins) in [(times[0], true), (times[1] - times[0], false)] {
            simulation.run(secs(wait));
            match fault {
                0 if begins => simulation.kill(victim),
                0 => simulation.start(victim),
                1 => simulation.set_apps(victim, !begins),
                2 => simulation.set_refusing(victim, begins),
                _ => {}
            }
        }
        simulation.run(secs(10 * ttl - times[1]));
        gains.extend(simulation.judge_visits().map(|it| (it.picored - it.fixed) * 100.0));
        simulation.set_demand(0.1);
        (0..count).for_each(|machine| simulation.set_errors(machine, 0.0));
        simulation.run(secs(60));
        publishes(&mut simulation, &Vec::from_iter(0..count), 700);
        let is_over = |it: &Simulation| {
            let is_end = |text: &&&str| text.contains("shared failure of") || text.contains("out again");
            let said = |words: &str| messages(it).iter().filter(|text| text.contains(words)).count();
            let is_steady = said("too seldom in a row") == said("pass steadily again") + said("fail by turns");
            is_steady && messages(it).iter().filter(is_end).count() == shared_incidents(it)
        };
        for _ in 0..60 {
            if !is_over(&simulation) {
                simulation.run(secs(10));
            }
        }
        simulation.run(secs(35));
        simulation.judge_healed();
        nothing_is_wrong(&simulation);
    });
    let [net, losses] =
        [f64::INFINITY, 0.0].map(|most| gains.iter().map(|it| it.min(most)).sum::<f64>() / gains.len() as f64);
    let worst = gains.iter().copied().fold(f64::INFINITY, f64::min);
    println!("points against a fixed record: mean {net:+.3}, mean of the losses alone {losses:+.3}, worst {worst:+.2}");
}
