//! Failed turns: they never expire, all servers report them, and only an operator frees them.

use picored_core::membership::FORGET_AFTER;
use picored_core::types::status::TurnPhase;
use picored_sim::Command;

use crate::net::{Net, names, node_name, seeds};
use crate::turns::settled;

/// Five servers. The last one has not come back from a reboot.
fn with_lost_holder(seed: u64) -> Net {
    let mut net = settled(seed, 5);
    net.run_in_turn(4, Command::Halt);
    net.run(30_000);
    net.deploy("v1");
    net.run(610_000);
    assert_blocked(&mut net, 0..4);
    net
}

/// Asserts that nothing else has started, and that these machines say why.
#[track_caller]
fn assert_blocked(net: &mut Net, machines: impl IntoIterator<Item = usize>) {
    assert_eq!(net.turns.started.len(), 1);
    for machine in machines {
        let turn = net.turns_on(machine).remove(0);
        assert_eq!((turn.node, turn.phase), (node_name(4).to_string(), TurnPhase::Failed), "on {machine}");
        assert_eq!(turn.failure.unwrap(), "the server has not come back from its reboot");
        assert!(turn.remedy.unwrap().contains("picored forget web5"));
    }
}

fn turn_messages(net: &Net) -> Vec<&str> {
    net.chat().into_iter().filter(|text| text.contains("turn of") || text.contains("deploy of")).collect()
}

#[test]
fn a_lost_holder_blocks_the_others_through_an_election_a_split_and_a_restart_of_all() {
    for seed in seeds(1) {
        let mut net = with_lost_holder(seed);
        let [message] = net.chat()[..] else { panic!("{:?}", net.chat()) };
        assert!(message.contains("Waiting: web1, web2, web3 and web4."), "{message}");

        let leader = net.leader();
        net.kill(leader);
        net.run(30_000);
        assert_ne!(net.leader(), leader);
        net.start(leader);
        net.run(30_000);
        assert_blocked(&mut net, 0..4);

        net.partition(&[vec![0, 1], vec![2, 3]]);
        net.run(60_000);
        net.mend_all();
        net.run(60_000);
        assert_blocked(&mut net, 0..4);

        (0..4).for_each(|machine| net.power_off(machine));
        net.lose_disk(3);
        (0..4).for_each(|machine| net.start(machine));
        net.run(60_000);
        assert_blocked(&mut net, 0..4);
        assert_eq!(net.record(), names(0..4));

        net.forget(2, 4).unwrap();
        net.finish("v1", 4);
        assert_eq!(turn_messages(&net)[1..], ["All clear: the turn of web5 has ended."]);
    }
}

#[test]
fn automatic_forgetting_frees_no_turn() {
    let mut net = with_lost_holder(1);
    // Time passes at no cost while all stand still.
    (0..4).for_each(|machine| net.pause_for(machine, FORGET_AFTER));
    net.run(FORGET_AFTER.as_millis() as u64 + 120_000);
    assert_eq!(net.node(0).status().members[4].shown_state(), "forgotten");
    assert_blocked(&mut net, 0..4);
    net.forget(0, 4).unwrap();
    net.finish("v1", 4);
}

#[test]
fn a_holder_that_returns_late_lets_the_others_go_on() {
    let mut net = with_lost_holder(1);
    net.start(4);
    net.finish("v1", 5);
    assert_eq!((net.record(), turn_messages(&net).len()), (names(0..5), 2));
}

#[test]
fn a_server_that_dies_while_it_claims_is_shown_everywhere() {
    for delay in [0, 1, 2, 5] {
        let mut net = settled(1, 5);
        net.run_in_turn(4, Command::Restart);
        net.await_phase(4, TurnPhase::Claiming);
        net.run(delay);
        net.kill(4);
        net.deploy("v1");
        net.run(200_000);
        let shown: Vec<_> = (0..4).map(|machine| net.phase(machine, 4)).collect();
        assert_eq!(shown, [Some(TurnPhase::Failed); 4]);
        net.start(4);
        net.finish("v1", 5);
    }
}

#[test]
fn each_failure_of_a_command_keeps_the_turn_and_names_its_reason() {
    type Fault = fn(&mut Net);
    let cases: [(Command, Fault, &str); 5] = [
        (Command::Fail, |_| {}, "exit status 1"),
        (Command::Break, |_| {}, "www is not healthy after 2m: timed out"),
        (Command::SkipReboot, |net| net.start(1), "the server has not rebooted within 10m"),
        (Command::Restart, |net| net.kill_caller(0), "`picored maintenance run` ended without a result"),
        (Command::Restart, |net| net.power_off(1), "the server rebooted during the command"),
    ];
    for (command, fault, reason) in cases {
        let mut net = settled(1, 3);
        let caller = net.run_in_turn(1, command);
        net.run_until("it starts", 20_000, |net| !net.turns.started.is_empty());
        fault(&mut net);
        if !net.is_running(1) {
            net.start(1);
        }
        net.run(if command == Command::SkipReboot { 620_000 } else { 140_000 });
        assert_eq!([0, 1, 2].map(|it| net.turns_on(it).remove(0).failure.unwrap()), [reason; 3]);
        assert_eq!((net.record(), net.chat().len()), (names([0, 2]), 1), "{:?}", net.chat());
        if matches!(command, Command::Fail | Command::Break) {
            assert_eq!(net.exit(caller), Some(Err(reason)));
        }
        net.assert_waits(0, "waits because the turn of web2 has failed");
        let before = net.reached("Restart").len();
        net.run_in_turn(1, Command::Restart);
        net.finish("Restart", before + 2);
        assert_eq!(net.reached("Restart")[before..], [1, 0]);
    }
}

#[test]
fn maintenance_off_frees_a_failed_turn_from_any_server() {
    for typed_on in [1, 2] {
        let mut net = settled(1, 3);
        net.run_in_turn(1, Command::Fail);
        net.await_phase(1, TurnPhase::Failed);
        net.run(100);
        (0..3).for_each(|machine| net.power_off(machine));
        (0..3).for_each(|machine| net.start(machine));
        net.assert_waits(0, "waits because the turn of web2 has failed");
        if typed_on == 1 {
            net.maintain(1, false, None).unwrap();
        } else {
            net.end_maintenance_of(typed_on, 1).unwrap();
        }
        net.finish("Restart", 1);
        assert_eq!(net.record(), names(0..3));
        assert!(net.remote_maintenance.iter().all(Result::is_ok));
    }
}

#[test]
fn maintenance_off_does_not_end_a_turn_at_work() {
    let mut net = settled(1, 3);
    let caller = net.run_in_turn(1, Command::Restart);
    net.run_until("it starts", 20_000, |net| !net.turns.started.is_empty());
    net.maintain(1, false, None).unwrap();
    net.run(2000);
    assert_eq!((net.phase(0, 1), net.record()), (Some(TurnPhase::Working), names([0, 2])));
    net.finish("Restart", 1);
    assert_eq!(net.exit(caller), Some(Ok(())));
}

#[test]
fn leave_frees_no_failed_turn_but_forget_does() {
    let mut net = settled(1, 4);
    net.run_in_turn(3, Command::Fail);
    net.await_phase(3, TurnPhase::Failed);
    net.leave(3);
    net.run(20_000);
    net.assert_waits(0, "waits because the turn of web4 has failed");
    net.forget(1, 3).unwrap();
    net.finish("Restart", 1);
}
