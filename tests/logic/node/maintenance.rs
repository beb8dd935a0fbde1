//! Maintenance puts no broken server into DNS, neither at its start nor at its end.

use std::time::Duration;

use picored_core::config::Check;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::status::TurnPhase;
use picored_sim::Command;

use crate::net::{Net, names, www};
use crate::turns::{site, start};

/// Three servers whose checks are too rare to notice a failure by chance.
fn with_rare_checks() -> Net {
    start(site(1, |it| it.apps[0].interval = Duration::from_secs(3600)), 3, |_, _| {})
}

fn switch(net: &mut Net, machine: usize, on: bool, limit: Option<Duration>) {
    picored_sim::Simulation::maintain(net, machine, &MaintenanceOrder { on, limit, ..Default::default() }).unwrap();
}

#[track_caller]
fn assert_record_stays(net: &mut Net, expected: &[String]) {
    let writes = net.report().writes;
    net.run(60_000);
    assert_eq!((&net.record()[..], net.report().writes), (expected, writes));
}

#[test]
fn maintenance_on_the_last_healthy_server_restores_no_failed_one() {
    let mut net = Net::settled(1, 3);
    for machine in 0..2 {
        net.set_apps(machine, false);
        net.run(20_000);
    }
    for on in [true, false] {
        switch(&mut net, 2, on, None);
        assert_record_stays(&mut net, &names([2]));
    }
}

#[test]
fn a_failure_during_the_work_does_not_replace_the_last_healthy_server() {
    let mut net = Net::settled(1, 3);
    (0..2).for_each(|machine| {
        net.set_errors(machine, 1.0);
        net.run(15_000);
    });
    switch(&mut net, 2, true, None);
    net.set_refusing(2, true);
    net.run(14_000);
    net.set_refusing(2, false);
    switch(&mut net, 2, false, None);
    assert_record_stays(&mut net, &names([2]));
}

#[test]
fn a_drain_hides_no_failure_and_invents_none() {
    for is_broken in [false, true] {
        let mut net = start(site(1, |it| it.turns.drain.wait = Some(Duration::from_secs(300))), 2, |_, _| {});
        net.run_in_turn(1, Command::Restart);
        net.await_phase(1, TurnPhase::Draining);
        net.set_apps(1, !is_broken);
        net.run(60_000);
        let is_said = net.handlers.chat.iter().any(|it| it.text.contains("www is down on web2: the check failed"));
        let is_shown = net.node(0).status().members[1].apps[0].check_failure.is_some();
        assert_eq!((is_said, is_shown), (is_broken, is_broken), "{:#?}", net.handlers.chat);
    }
}

#[test]
fn a_return_needs_a_check_from_after_the_maintenance() {
    for (limit, is_broken) in [(None, true), (None, false), (Some(Duration::from_secs(20)), true)] {
        let mut net = with_rare_checks();
        switch(&mut net, 2, true, limit);
        net.run(10_000);
        net.set_apps(2, !is_broken);
        if limit.is_none() {
            switch(&mut net, 2, false, None);
        }
        match is_broken {
            true => assert_record_stays(&mut net, &names(0..2)),
            false => net.run_until("it returns", 2000, |net| net.record().len() == 3),
        }
    }
}

#[test]
fn a_turn_that_is_ended_by_hand_needs_a_new_check_too() {
    let mut net = with_rare_checks();
    net.run_in_turn(2, Command::Fail);
    net.await_phase(2, TurnPhase::Failed);
    net.set_apps(2, false);
    switch(&mut net, 2, false, None);
    assert_record_stays(&mut net, &names(0..2));
}

#[test]
fn an_application_that_beats_returns_with_its_next_beat() {
    let mut net = Net::settled(1, 3);
    let mut config = net.running_config(2);
    (config.apps[0].check, config.apps[0].rise) = (Check::Ttl(Duration::from_secs(600)), 1);
    net.reconfigure(2, config).unwrap();
    switch(&mut net, 2, true, None);
    net.run(10_000);
    switch(&mut net, 2, false, None);
    assert_record_stays(&mut net, &names(0..2));
    net.with_node(2, |node, now| node.beat(now, &www(), &Ok(()))).unwrap();
    net.run_until("it returns", 2000, |net| net.record().len() == 3);
}

#[test]
fn maintenance_off_without_maintenance_keeps_the_results() {
    let mut net = with_rare_checks();
    let checks = net.checks.started[&2];
    switch(&mut net, 2, false, None);
    net.run(1000);
    assert_eq!(net.checks.started[&2], checks);
}

#[test]
fn a_retired_server_starts_in_maintenance_but_one_that_left_at_its_stop_returns() {
    for is_retired in [false, true] {
        let mut net = Net::settled(1, 3);
        if is_retired {
            net.with_node(2, |node, now| node.retire(now));
        }
        net.leave(2);
        net.run(20_000);

        net.start(2);
        net.run(120_000);
        assert_eq!(net.record().len(), if is_retired { 2 } else { 3 });

        net.maintain(2, false, None).unwrap();
        net.run_until("it is back in DNS", 30_000, |net| net.record().len() == 3);
    }
}
