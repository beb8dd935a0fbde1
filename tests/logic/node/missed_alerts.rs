//! A server that fails and recovers while the chat is down gets one closing message.

use picored_core::types::event::RunEnd;

use crate::incidents::Change;
use crate::net::{Net, node_name};

const UNCHANGED: Change = |_, _| {};
const NONE: [&str; 0] = [];

fn break_chat(net: &mut Net) {
    net.handlers.chat_end = Some(RunEnd::Retry("status 503".into()));
}

fn die_for_a_minute(net: &mut Net, machine: usize) {
    net.kill(machine);
    net.run(60_000);
    net.start_with_chat(machine, UNCHANGED);
    net.run(60_000);
}

#[track_caller]
fn assert_one_closing_message(net: &mut Net, servers: &str) {
    net.handlers.chat_end = None;
    net.run(90_000);
    assert!(net.handlers.chat.iter().all(|message| !message.pages()));

    let start = format!("Missed alert: {servers} failed while no message could be sent, and recovered.");
    let messages = net.messages(0);
    assert!(matches!(&messages[..], [it] if it.starts_with(&start)), "{messages:?}");
    assert_eq!(net.messages(500), NONE);
    net.assert_no_mistakes();
}

#[test]
fn death_of_any_server_is_told_afterwards() {
    let ends = [RunEnd::Retry("status 503".into()), RunEnd::Permanent("status 404".into())];
    for (machine, end) in (0..3).zip(ends.iter().cycle()) {
        let mut net = Net::with_chat(1, UNCHANGED);
        net.handlers.chat_end = Some(end.clone());
        die_for_a_minute(&mut net, machine);
        assert_one_closing_message(&mut net, node_name(machine).as_str());
    }
}

#[test]
fn death_of_one_of_two_servers_is_told_afterwards() {
    for machine in 0..2 {
        let mut net = Net::new(1);
        net.set_witness(true);
        (0..2).for_each(|machine| net.start_with_chat(machine, UNCHANGED));
        net.run(50_000);

        break_chat(&mut net);
        die_for_a_minute(&mut net, machine);
        assert_one_closing_message(&mut net, node_name(machine).as_str());
    }
}

#[test]
fn several_failures_share_the_message_which_outlasts_a_restart_of_all_servers() {
    let mut net = Net::with_chat(1, UNCHANGED);
    break_chat(&mut net);
    die_for_a_minute(&mut net, 1);
    die_for_a_minute(&mut net, 2);

    (0..3).for_each(|machine| net.kill(machine));
    (0..3).for_each(|machine| net.start_with_chat(machine, UNCHANGED));
    net.run(60_000);
    assert_one_closing_message(&mut net, "web2 and web3");
}

#[test]
fn alert_that_is_only_late_keeps_its_id_and_is_not_called_missed() {
    let mut net = Net::with_chat(1, UNCHANGED);
    break_chat(&mut net);
    net.kill(2);
    net.run(60_000);
    net.handlers.chat_end = None;
    assert_eq!(net.messages(90).len(), 1);

    let runs = net.runs();
    let mut ids: Vec<_> = runs.iter().map(|(.., run)| &run.delivery.event.id).collect();
    ids.retain(|id| id.starts_with("incident/"));
    assert!(ids.len() > 2 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");

    net.start_with_chat(2, UNCHANGED);
    let messages = net.messages(400);
    assert!(matches!(&messages[..], [it] if it.starts_with("All clear: www is up on web3")), "{messages:?}");
}

#[test]
fn planned_work_and_a_failure_within_notify_after_are_not_missed() {
    let mut net =
        Net::with_chat(1, |_, settings| settings.handlers[1].notify_after = std::time::Duration::from_secs(300));
    break_chat(&mut net);
    net.maintain(1, true, None).unwrap();
    net.set_apps(2, false);
    net.run(60_000);
    net.maintain(1, false, None).unwrap();
    net.set_apps(2, true);
    net.run(60_000);

    net.handlers.chat_end = None;
    assert_eq!(net.messages(400), NONE);
}

#[test]
fn server_that_was_offline_does_not_blame_the_other() {
    for machine in 0..2 {
        let mut net = crate::survivor::equal(1);
        let cuts = net.go_offline(&[machine]);
        net.run(120_000);
        net.go_online(&[machine], &cuts);

        let messages = net.messages(400);
        assert!(messages.iter().all(|it| !it.starts_with("Missed alert")), "{messages:?}");
    }
}
