//! Turns that make no progress become problems, and an operator can end each.

use picored_core::types::event::RunEnd;
use picored_core::types::status::TurnPhase;
use picored_sim::{Command, DiskState};

use crate::net::{Net, names};
use crate::turns::{settled, site, start};

/// Asserts that another server and one message in the chat have this reason.
#[track_caller]
fn assert_stuck(net: &Net, reason: &str) {
    let turns = net.turns_on(1);
    assert!(
        turns.iter().any(|it| it.stuck.as_ref().is_some_and(|it| it.contains(reason)) && it.remedy.is_some()),
        "{turns:?}"
    );
    let messages: Vec<_> = net.chat().into_iter().filter(|text| text.contains("is stuck")).collect();
    assert!(matches!(messages[..], [message] if message.contains(reason)), "{:?}", net.chat());
}

/// Ends the turn of the first server from another one, and asserts that the next turn works.
#[track_caller]
fn assert_off_ends_it(net: &mut Net) {
    let before = net.reached("Restart").len();
    net.end_maintenance_of(1, 0).unwrap();
    net.run_in_turn(1, Command::Restart);
    net.finish("Restart", before + 1);
    assert_eq!(net.record(), names(0..3));
}

#[test]
fn a_hanging_command_is_reported_after_half_an_hour() {
    let mut net = settled(1, 3);
    net.run_in_turn(0, Command::Hang);
    net.run(1_790_000);
    assert_eq!(net.chat(), [""; 0]);
    net.run(60_000);
    assert_stuck(&net, "no progress for over 30m: it runs a command");
    assert_off_ends_it(&mut net);
}

#[test]
fn a_turn_whose_end_the_disk_refuses_is_reported() {
    let mut net = settled(1, 3);
    net.run_in_turn(0, Command::Restart);
    net.run_until("it starts", 20_000, |net| !net.turns.started.is_empty());
    net.set_disk(0, DiskState::Full);
    net.run(60_000);
    assert_stuck(&net, "state directory cannot be written");
    assert_off_ends_it(&mut net);
}

#[test]
fn a_turn_that_starts_over_and_over_is_reported() {
    let mut net = settled(1, 3);
    (0..3).for_each(|machine| _ = net.run_ends.insert(machine, RunEnd::Retry("status 503".into())));
    net.run_in_turn(0, Command::Restart);
    net.run(300_000);
    assert_stuck(&net, "could not leave DNS");
    net.run_ends.clear();
    net.finish("Restart", 1);
}

#[test]
fn a_queue_that_stands_still_is_reported_once() {
    let mut net = settled(1, 3);
    net.kill(2);
    net.run(20_000);
    (0..2).for_each(|machine| _ = net.run_in_turn(machine, Command::Restart));
    net.run(1_850_000);
    assert_stuck(&net, "a majority of the servers would be left");
    net.start(2);
    net.finish("Restart", 2);
    assert_eq!(net.chat().into_iter().filter(|text| text.contains("turn of")).count(), 2, "{:?}", net.chat());
}

#[test]
fn a_long_queue_that_moves_is_no_problem() {
    let slow = site(1, |it| it.turns.drain.wait = Some(std::time::Duration::from_secs(1900)));
    let mut net = start(slow, 2, |_, settings| settings.two_node = picored_core::config::TwoNode::Hold);
    net.deploy("v1");
    net.run(3_800_000);
    net.finish("v1", 2);
    assert_eq!(net.chat(), [""; 0]);
}

#[test]
fn maintenance_off_ends_a_reboot_that_has_not_begun_and_a_recovery() {
    for (command, phase) in [(Command::SkipReboot, TurnPhase::Working), (Command::Restart, TurnPhase::Recovering)] {
        let mut net = settled(1, 3);
        net.run_in_turn(0, command);
        net.await_phase(0, phase);
        net.run(6000);
        net.end_maintenance_of(1, 0).unwrap();
        net.run(2000);
        assert_eq!(net.turns_on(2), []);
    }
}

#[test]
fn maintenance_off_ends_a_failed_turn_whose_repair_waits() {
    let mut net = settled(1, 3);
    net.run_in_turn(0, Command::Fail);
    net.await_phase(0, TurnPhase::Failed);
    net.kill(2);
    net.run(20_000);
    net.assert_waits(0, "waits until a majority of the servers would be left without it");
    net.end_maintenance_of(1, 0).unwrap();
    net.run(10_000);
    assert_eq!(net.record(), names(0..2));
}
