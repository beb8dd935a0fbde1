//! Which failures stop the work, and which are not its fault.

use std::time::Duration;

use picored_core::config::App;
use picored_core::types::status::TurnPhase;
use picored_core::types::value_status::ResultState::{Blocked, Failed};
use picored_sim::{Command, Template};

use crate::net::{Net, names, seeds, seeds_with_variants};
use crate::turns::{deployed, settled, site, start};

/// Three servers whose drains take the TTL of 60 s.
fn with_long_drains(seed: u64) -> Net {
    start(site(seed, |it| it.turns.drain.wait = None), 3, |_, _| {})
}

fn add_blog(template: &mut Template, interval: u64) {
    let (name, interval) = ("blog".parse().unwrap(), Duration::from_secs(interval));
    // A second application opens its server's incident again, which the oracle takes for a repetition.
    template.handlers[1].apps = template.handlers[0].apps.clone();
    template.apps.push(App { name, interval, ..template.apps[0].clone() });
}

/// Deploys `v1` until the turn of the first server is over, and returns that server.
fn deploy_to_first(net: &mut Net) -> usize {
    net.deploy("v1");
    net.run_until("the first one starts", 90_000, |net| !net.turns.started.is_empty());
    let first = net.reached("v1")[0];
    net.run_until("its turn ends", 60_000, |net| net.own_phase(first).is_none());
    first
}

/// Lets the applications of `machine` fail until it is out of DNS, and recover.
fn crash(net: &mut Net, machine: usize) {
    net.set_apps(machine, false);
    net.run(25_000);
    net.set_apps(machine, true);
    net.run(20_000);
}

#[test]
fn a_release_that_fails_under_traffic_reaches_one_server() {
    for seed in seeds(2) {
        let mut net = with_long_drains(seed);
        net.turns.fragile_releases.insert("v1".parse().unwrap());
        let first = deploy_to_first(&mut net);
        net.results(0);
        net.run(900_000);
        assert_eq!((net.reached("v1"), net.record().len()), (vec![first], 2));
        assert_eq!(net.results(0), [0, 1, 2].map(|it| if it == first { Failed } else { Blocked }));
        net.deploy("v2");
        net.finish("v2", 3);
    }
}

#[test]
fn one_short_failure_delays_the_work_and_a_second_one_stops_it() {
    for (crashes, reached) in [(1, 3), (2, 1)] {
        let mut net = with_long_drains(1);
        let first = deploy_to_first(&mut net);
        (0..crashes).for_each(|_| crash(&mut net, first));
        net.run(400_000);
        assert_eq!(
            (net.reached("v1").len(), net.own_phase(first)),
            (reached, (crashes == 2).then_some(TurnPhase::Failed))
        );
    }
}

#[test]
fn a_server_that_dies_after_the_work_stops_it_until_it_is_back() {
    let mut net = with_long_drains(1);
    let first = deploy_to_first(&mut net);
    net.power_off(first);
    net.run(300_000);
    assert_eq!(net.reached("v1"), [first]);
    assert!(net.chat().iter().any(|text| text.contains("failed after the same work")), "{:?}", net.chat());
    net.start(first);
    net.finish("v1", 3);
}

#[test]
fn a_failure_after_the_last_turn_is_an_ordinary_outage() {
    let mut net = deployed(1);
    net.set_apps(1, false);
    net.run(200_000);
    net.set_apps(1, true);
    net.run(30_000);
    assert_eq!((net.turns_on(0), net.record()), (vec![], names(0..3)));
}

#[test]
fn a_release_that_only_observers_see_fail_fails_its_turn() {
    let mut net = site(1, |_| {});
    net.set_observers(2);
    let mut net = start(net, 3, |_, _| {});
    net.deploy("v1");
    net.run_until("the first one starts", 30_000, |net| !net.turns.started.is_empty());
    let first = net.reached("v1")[0];
    net.set_hidden(first, true);
    net.run(300_000);
    assert_eq!((net.reached("v1"), net.own_phase(first)), (vec![first], Some(TurnPhase::Failed)));
}

#[test]
fn a_broken_server_goes_first_and_proves_nothing() {
    let mut net = start(site(1, |it| it.turns.together_ratio = 1.0), 5, |_, _| {});
    net.set_apps(3, false);
    net.run(30_000);
    net.deploy_bad("v1");
    net.run(300_000);
    assert!(matches!(net.reached("v1")[..], [3, _]), "{:?}", net.reached("v1"));
    assert_eq!(net.own_phase(3).filter(|phase| phase.is_open()), None);
}

#[test]
fn a_deploy_waits_out_an_outage_of_all_servers_unless_it_was_ordered_in_it() {
    let mut net = with_long_drains(1);
    net.deploy_bad("v1");
    net.run(10_000);
    (0..3).for_each(|machine| net.set_apps(machine, false));
    net.run(400_000);
    assert_eq!(net.turns.started, []);
    net.deploy("v2");
    net.finish("v2", 3);
}

#[test]
fn a_repair_must_restore_what_the_failed_work_broke() {
    let mut net = settled(1, 3);
    for release in ["v1", "v2"] {
        net.deploy_bad(release);
        net.run(200_000);
    }
    assert_eq!(net.reached("v2"), net.reached("v1"));
    assert_eq!(net.own_phase(net.reached("v2")[0]), Some(TurnPhase::Failed));
}

#[test]
fn a_rare_check_is_brought_forward_and_judges_the_work() {
    for is_broken in [false, true] {
        let mut net = start(site(1, |it| add_blog(it, 3600)), 3, |_, _| {});
        let caller = net.run_in_turn(0, Command::Restart);
        net.run_until("it starts", 20_000, |net| !net.turns.started.is_empty());
        net.checks.failing.extend(is_broken.then(|| (0, "blog".parse().unwrap())));
        net.run(if is_broken { 130_000 } else { 30_000 });
        assert_eq!(net.exit(caller).map(|exit| exit.is_err()), Some(is_broken));
    }
}

#[test]
fn a_rollback_from_a_crashing_release_finishes_and_a_bad_release_still_stops() {
    for seed in seeds(2) {
        let mut net = with_long_drains(seed);
        net.deploy("v1");
        net.finish("v1", 3);
        (0..3).for_each(|machine| net.start_crashing(machine));
        net.run(60_000);
        net.deploy("v0");
        net.run_until("all have gone back", 600_000, |net| net.reached("v0").len() == 3);
        net.finish("v0", 3);
        net.deploy_bad("v2");
        net.run(600_000);
        assert_eq!((net.reached("v2").len(), net.record().len()), (1, 2));
    }
}

#[test]
fn no_rollback_begins_on_the_last_healthy_server() {
    let mut net = with_long_drains(1);
    net.deploy("v0");
    net.run_until("one is out", 30_000, |net| net.record().len() == 2);
    let last = (0..3).find(|it| net.own_phase(*it) == Some(TurnPhase::Draining)).unwrap();
    net.turns.bad_releases.insert("v0".parse().unwrap());
    (0..3).filter(|it| *it != last).for_each(|machine| net.set_apps(machine, false));
    net.run(400_000);
    assert!(!net.reached("v0").contains(&last));
    assert_eq!(net.record(), names([last]));
}

/// The days are left out. One night has an outage of all servers, which begins at another point of the turns for each seed.
#[test]
fn thirty_nights_of_harmless_upgrades_need_no_operator() {
    for seed in seeds_with_variants(2, 2) {
        let change = |it: &mut Template| {
            it.turns = Default::default();
            add_blog(it, 5);
        };
        let mut net = start(site(seed, change), 3, |_, _| {});
        net.checks.failing.extend((0..[3, 1][seed as usize % 2]).map(|machine| (machine, "blog".parse().unwrap())));
        // If an application is down everywhere, only a command that was started after that gets a turn.
        net.run(60_000);
        (0..3).for_each(|machine| net.set_errors(machine, 0.05));
        for night in 0..30 {
            let command = if night % 7 == 0 { Command::Reboot } else { Command::Restart };
            let callers = [0, 1, 2].map(|machine| net.run_in_turn(machine, command));
            if night == 10 {
                net.run(seed * 71_000 % 300_000);
                (0..3).for_each(|machine| net.set_apps(machine, false));
                net.run(400_000);
                (0..3).for_each(|machine| net.set_apps(machine, true));
            }
            let job = format!("{command:?}");
            let count = if command == Command::Reboot { night / 7 + 1 } else { night - night / 7 };
            net.finish(&job, 3 * count);
            assert_eq!(callers.map(|caller| net.exit(caller)), [Some(Ok(())); 3], "night {night}");
            net.trace.lines.clear();
        }
        assert_eq!(net.chat().into_iter().find(|text| text.contains("turn of")), None);
    }
}
