//! Success and failure belong to the work: what earns a turn, what repairs one, and what each server reports.

use picored_core::types::event::{EventKind, Outcome};
use picored_core::types::status::{DeployStatus, TurnPhase};
use picored_sim::{Calls, Command};

use crate::net::{Net, names, seeds};
use crate::turns::{deployed, release, settled, site, start};

fn run_handler(net: &mut Net, machine: usize) {
    net.with_node(machine, |node, now| node.run_now(now, &"deploy".parse().unwrap(), EventKind::Reconcile, None))
        .unwrap();
}

fn deploy_status(net: &Net, machine: usize) -> DeployStatus {
    net.node(machine).status().deploys.remove(0)
}

#[test]
fn a_script_that_always_deploys_gets_a_turn_only_for_new_work() {
    for seed in seeds(2) {
        let mut net = settled(seed, 3);
        net.turns.calls = Calls::Always;
        net.deploy("v1");
        net.finish("v1", 3);
        net.run_in_turn(1, Command::Reboot);
        net.run(700_000);
        assert_eq!(net.reached("v1").len(), 3, "neither a turn nor a timed reconcile is new work");
        run_handler(&mut net, 2);
        net.finish("v1", 4);
        net.deploy("v1");
        net.finish("v1", 7);
        net.kill(2);
        net.finish("v1", 9);
    }
}

#[test]
fn a_handler_that_wants_another_turn_after_each_one_fails() {
    let mut net = settled(1, 3);
    net.turns.calls = Calls::AlwaysDifferent;
    net.deploy("v1");
    net.run(600_000);
    assert!(net.reached("v1").len() <= 9, "{:?}", net.reached("v1"));
    assert!(net.chat()[0].contains("calls the action again with other arguments"), "{:?}", net.chat());
}

#[test]
fn an_action_that_restarts_the_daemon_gets_two_tries() {
    for restarts in [1, 2] {
        let mut net = settled(1, 3);
        net.deploy("v1");
        for count in 1..=restarts {
            net.run_until("it starts", 60_000, |net| net.turns.started.len() == count);
            let machine = net.reached("v1")[0];
            net.stop_for_restart(machine);
            net.start(machine);
        }
        net.run(200_000);
        let expected = if restarts == 1 { (4, 0) } else { (2, 1) };
        assert_eq!((net.reached("v1").len(), net.chat().len()), expected, "{:?}", net.chat());
    }
}

#[test]
fn a_failure_outlasts_a_restart_a_restore_and_a_reinstall() {
    for loss in ["none", "restore", "reinstall"] {
        let mut net = deployed(1);
        let snapshots = [0, 1, 2].map(|machine| net.disk(machine).turns.clone());
        net.handlers.failing_actions = (0..3).collect();
        net.deploy("v2");
        net.run(60_000);
        let failed = net.reached("v2")[0];
        net.power_off(failed);
        match loss {
            "restore" => net.disk_mut(failed).turns = snapshots[failed].clone(),
            "reinstall" => net.lose_disk(failed),
            _ => {}
        }
        net.start(failed);
        net.run(120_000);
        assert_eq!((net.reached("v2"), net.own_phase(failed)), (vec![failed], Some(TurnPhase::Failed)), "{loss}");
        net.handlers.failing_actions.clear();
        run_handler(&mut net, failed);
        net.finish("v2", 4);
    }
}

#[test]
fn a_server_that_was_off_does_not_revive_a_failure_that_has_ended() {
    let mut net = settled(1, 5);
    net.run_in_turn(0, Command::Fail);
    net.run(30_000);
    net.power_off(4);
    net.run(20_000);
    net.maintain(0, false, None).unwrap();
    net.run(5000);
    net.start(0);
    net.run(20_000);
    net.start(4);
    net.run(60_000);
    assert_eq!((net.turns_on(4), net.record()), (vec![], names(0..5)));
}

#[test]
fn a_command_that_waited_before_the_failure_is_no_repair() {
    let mut net = settled(1, 3);
    net.run_in_turn(0, Command::Fail);
    net.run_until("it starts", 20_000, |net| !net.turns.started.is_empty());
    let earlier = net.run_in_turn(0, Command::Restart);
    net.run(60_000);
    net.start(0);
    net.run(60_000);
    assert_eq!((net.reached("Restart"), net.own_phase(0)), (vec![], Some(TurnPhase::Failed)));
    let later = net.run_in_turn(0, Command::Restart);
    net.finish("Restart", 2);
    assert!(net.turns.callers[later].started < net.turns.callers[earlier].started);
}

#[test]
fn unset_stops_a_deploy_and_the_difference_is_reported() {
    let mut net = deployed(1);
    assert!(net.outcomes().contains(&Outcome::Waiting) && !net.outcomes().contains(&Outcome::Retry));
    net.deploy("v2");
    net.run_until("the first one starts", 30_000, |net| !net.reached("v2").is_empty());
    net.set_value(0, &release(), None).unwrap();
    net.finish("v2", 1);
    let status = deploy_status(&net, 1);
    assert_eq!(status.servers.values().flatten().filter(|release| *release == "v2").count(), 1);
    assert_eq!(
        (status.under_way, status.differing_apps, status.previous),
        (false, vec!["www".into()], Some("v1".into()))
    );
}

#[test]
fn a_deploy_and_a_server_that_catches_up_are_never_reported_as_a_difference() {
    let mut net = deployed(1);
    net.power_off(2);
    net.run(20_000);
    net.deploy("v2");
    for step in 0..1500 {
        if step == 800 {
            net.start(2);
        }
        net.run(100);
        let all = (0..3).filter(|it| net.is_running(*it)).flat_map(|it| net.node(it).status().deploys);
        assert_eq!(Vec::from_iter(all.filter(|it| !it.under_way && !it.differing_apps.is_empty())), []);
    }
    assert!(deploy_status(&net, 0).servers.values().map(Option::as_deref).eq([Some("v2"); 3]));
}

#[test]
fn a_server_without_the_handler_differs_unless_it_lacks_the_application_too() {
    let mut net = start(site(1, |_| {}), 4, |machine, settings| {
        settings.handlers.retain(|handler| machine < 2 || handler.actions.is_empty());
        settings.apps.truncate(usize::from(machine < 3));
    });
    assert_eq!(net.node(3).status().deploys, []);
    net.deploy("v1");
    net.finish("v1", 2);
    let status = deploy_status(&net, 3);
    assert_eq!((status.without_handler, status.differing_apps), (names([2]), vec!["www".into()]));
}

#[test]
fn a_server_that_fails_to_catch_up_stays_out_and_blocks_nobody() {
    let mut net = deployed(1);
    net.handlers.failing_actions.insert(3);
    net.start(3);
    net.run(90_000);
    assert_eq!((net.reached("v1").len(), net.record()), (4, names(0..3)));
    assert!(net.chat().iter().any(|text| text.contains("exit status 1")), "{:?}", net.chat());
    net.run_in_turn(0, Command::Restart);
    net.finish("Restart", 1);
    net.handlers.failing_actions.clear();
    run_handler(&mut net, 3);
    net.finish("v1", 5);
    assert_eq!(net.record(), names(0..4));
}
