//! Rolling actions: good and bad releases, and servers that were off.

use picored_core::node::Notice;
use picored_core::types::status::{TurnPhase, TurnWork};
use picored_core::types::value_status::ResultState::{Blocked, Done, Failed, Pending};
use picored_sim::Command;

use crate::net::{Net, names, node_name, seeds};
use crate::turns::{deployed, settled, site, start};

/// Lets time pass until `v2` has reached `machine`, which must not be in DNS before.
#[track_caller]
fn stays_out_until_deployed(net: &mut Net, machine: usize) {
    net.run_until("it has the release", 200_000, |net| {
        assert!(!net.record().contains(&node_name(machine).to_string()), "it is published with the old release");
        net.reached("v2").contains(&machine)
    });
}

#[test]
fn a_deploy_goes_server_by_server_and_shows_its_progress() {
    let mut net = settled(1, 3);
    net.deploy("v1");
    let mut shown = Vec::new();
    while shown.last() != Some(&3) {
        let results = net.results(0);
        let done: Vec<_> = (0..3).filter(|machine| results[*machine] == Done).collect();
        assert!(results.iter().all(|it| matches!(it, Done | Pending)) && net.ms() < 200_000, "{results:?}");
        assert!(names(done.clone()).iter().all(|name| net.record().contains(name)) && net.record().len() >= 2);
        assert!(done.iter().all(|machine| net.reached("v1").contains(machine)));
        shown.push(done.len());
    }
    shown.dedup();
    assert_eq!((shown, net.chat()), (vec![0, 1, 2, 3], vec![]));
    net.finish("v1", 3);
}

#[test]
fn a_bad_release_stops_at_one_server_and_a_new_one_repairs_that_first() {
    for seed in seeds(3) {
        let mut net = deployed(seed);
        net.deploy_bad("v2");
        net.run(600_000);
        let [broken] = net.reached("v2")[..] else { panic!("{:?}", net.reached("v2")) };
        let (name, others) = (node_name(broken), (0..3).filter(|it| *it != broken));
        assert_eq!(net.record(), names(others.clone()));
        let [message] = net.chat()[..] else { panic!("{:?}", net.chat()) };
        let reason = "release v2: www is not healthy after 2m: timed out";
        assert!(
            message.starts_with(&format!(
                "The deploy of release v2 has failed on {name}: www is not healthy after 2m: timed out."
            )),
            "{message}"
        );
        for machine in 0..3 {
            let turns = net.turns_on(machine);
            assert_eq!((turns[0].node.as_str(), turns[0].failure.as_deref()), (name.as_str(), Some(reason)));
            assert!(turns[0].remedy.as_ref().unwrap().contains(&format!("picored maintenance off --server {name}")));
            assert!(turns[0].remedy.as_ref().unwrap().starts_with("Go back with `picored set release v1`"));
            let waiting: Vec<_> = turns[1..].iter().map(|it| it.text.clone()).collect();
            assert_eq!(waiting, vec![format!("waits because the turn of {name} has failed"); 2]);
            assert_eq!(net.results(machine), [0, 1, 2].map(|it| if it == broken { Failed } else { Blocked }));
        }
        net.deploy("v3");
        for _ in 0..200 {
            let results = net.results(1);
            assert!(results.iter().all(|it| matches!(it, Done | Pending)), "the old failure counts: {results:?}");
        }
        net.finish("v3", 3);
        assert_eq!((net.reached("v3")[0], net.reached("v2").len()), (broken, 1));
        assert_eq!(net.chat()[1..], [format!("All clear: the turn of {name} has ended.")]);
    }
}

#[test]
fn a_failing_action_gets_one_try_and_one_message() {
    let mut net = deployed(1);
    net.handlers.failing_actions = (0..3).collect();
    net.deploy("v2");
    net.run(700_000);
    let [failed] = net.reached("v2")[..] else { panic!("{:?}", net.reached("v2")) };
    let [message] = net.chat()[..] else { panic!("{:?}", net.chat()) };
    assert!(message.contains("has failed on web1: deploy: exit status 1"), "{message}");
    assert_eq!((net.results(0)[failed], net.record().len()), (Failed, 2));
    net.handlers.failing_actions.clear();
    net.deploy("v3");
    net.finish("v3", 3);
    assert_eq!((net.reached("v3")[0], net.chat().len()), (failed, 2));
}

#[test]
fn only_work_of_the_same_kind_repairs_a_failed_turn() {
    let mut net = settled(1, 3);
    net.deploy_bad("v1");
    net.run(160_000);
    let broken = net.reached("v1")[0];
    let caller = net.assert_waits(broken, "waits because its own turn for a deploy has failed");
    net.interrupt_caller(caller);
    net.deploy("v2");
    net.finish("v2", 3);

    net.run_in_turn(1, Command::Fail);
    net.await_phase(1, TurnPhase::Failed);
    net.deploy("v3");
    net.run(60_000);
    assert_eq!((net.results(0), net.turns_on(2)[0].work), (vec![Blocked; 3], TurnWork::Command));
    net.run_in_turn(1, Command::Restart);
    net.finish("v3", 3);
}

#[test]
fn a_server_that_waits_skips_a_replaced_release() {
    let mut net = settled(1, 3);
    net.deploy("v1");
    net.run_until("the first one starts", 20_000, |net| !net.turns.started.is_empty());
    net.deploy("v2");
    net.finish("v2", 3);
    assert_eq!(net.reached("v1").len(), 1);
}

#[test]
fn a_server_that_was_off_enters_dns_only_with_the_new_release() {
    for seed in seeds(3) {
        let mut net = deployed(seed);
        net.power_off(2);
        net.run(20_000);
        net.deploy("v2");
        net.finish("v2", 2);
        net.start(2);
        stays_out_until_deployed(&mut net, 2);
        net.finish("v2", 3);
        assert_eq!(net.record(), names(0..3));
    }
}

#[test]
fn a_restart_does_not_let_a_server_in_that_is_behind() {
    for is_quick in [false, true] {
        let mut net = deployed(1);
        net.power_off(2);
        net.run(20_000);
        net.deploy("v2");
        net.run_until("the first one starts", 20_000, |net| !net.reached("v2").is_empty());
        net.start(2);
        net.await_phase(2, TurnPhase::Waiting);
        net.run(100);
        if is_quick {
            net.stop_for_restart(2);
        }
        net.start(2);
        stays_out_until_deployed(&mut net, 2);
        net.finish("v2", 3);
    }
}

#[test]
fn a_server_that_was_off_serves_the_old_release_if_the_deploy_has_stopped() {
    let mut net = deployed(1);
    net.power_off(2);
    net.run(20_000);
    net.deploy_bad("v2");
    net.run(160_000);
    net.start(2);
    net.run(20_000);
    assert_eq!((net.record().len(), net.reached("v2").len(), net.phase(0, 2)), (2, 1, Some(TurnPhase::Waiting)));
}

#[test]
fn a_server_that_was_off_serves_the_old_release_if_no_other_is_healthy() {
    let mut net = deployed(1);
    net.power_off(2);
    net.run(20_000);
    net.deploy("v2");
    net.finish("v2", 2);
    // Sooner, the others would seem to fail under its load.
    net.run(120_000);
    (0..2).for_each(|machine| net.set_apps(machine, false));
    net.run(30_000);
    net.start(2);
    net.run(60_000);
    assert_eq!((net.record(), net.reached("v2").len()), (names([2]), 2));
    (0..2).for_each(|machine| net.set_apps(machine, true));
    net.finish("v2", 3);
}

#[test]
fn a_plain_restart_removes_no_healthy_server() {
    let mut net = deployed(1);
    let (writes, since) = (net.report().writes, net.notices().count());
    for machine in 0..3 {
        net.stop_for_restart(machine);
        net.start(machine);
        net.run(20_000);
        net.start(machine);
        net.run(20_000);
    }
    (0..3).for_each(|machine| net.kill(machine));
    (0..3).for_each(|machine| net.start(machine));
    net.run(60_000);
    assert_eq!((net.report().writes, net.record(), net.chat()), (writes, names(0..3), vec![]));
    assert!(!net.notices().skip(since).any(|(_, notice)| matches!(notice, Notice::Turn { .. })));
}

#[test]
fn an_idle_cluster_sends_no_more_because_of_turns() {
    let sent = |net: &mut Net| {
        // Servers are watched for ten minutes after their turns.
        net.run(720_000);
        let before = (net.report().packets, net.network.traffic.frames);
        net.run(600_000);
        let after = net.report().packets;
        [after.offered - before.0.offered, after.bytes - before.0.bytes, net.network.traffic.frames - before.1]
    };
    let mut plain = start(site(1, |it| it.turns.rolling.clear()), 3, |_, _| {});
    let mut rolling = start(site(1, |it| it.turns.together_ratio = 0.7), 3, |_, _| {});
    for has_deployed in [false, true] {
        if has_deployed {
            plain.deploy("v1");
            rolling.deploy("v1");
            rolling.finish("v1", 3);
        }
        let (plain, rolling) = (sent(&mut plain), sent(&mut rolling));
        // Timers have jitter, so the period may have one more exchange of each node.
        assert!(
            rolling.iter().zip(plain).all(|(it, plain)| *it <= plain + (plain / 100).max(6)),
            "{rolling:?}, {plain:?}"
        );
    }
    assert_eq!([0, 1, 2].map(|machine| rolling.own_phase(machine)), [None; 3]);
}

#[test]
fn a_server_that_stops_withdraws_from_the_queue_once() {
    let mut net = deployed(1);
    net.deploy("v2");
    net.run(3000);
    let machine = (0..3).find(|machine| net.own_phase(*machine) == Some(TurnPhase::Waiting)).unwrap();
    let phases = |net: &Net| {
        let own = net.notices().filter(|(other, _)| *other == machine);
        Vec::from_iter(own.filter_map(|(_, it)| if let Notice::Turn { phase, .. } = it { Some(*phase) } else { None }))
    };
    let before = phases(&net).len();
    net.stop(machine);
    net.run(10_000);
    assert_eq!(phases(&net)[before..], [None]);
}
