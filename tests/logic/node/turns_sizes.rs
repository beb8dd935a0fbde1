//! Turns in clusters of every size and shape.

use std::time::Duration;

use picored_core::config::{Mode, TwoNode};
use picored_core::types::status::TurnPhase;
use picored_sim::{Command, Template};

use crate::net::{Net, names};
use crate::turns::{settled, site, start};

fn configured(count: usize, change: impl FnOnce(&mut Template)) -> Net {
    start(site(1, change), count, |_, _| {})
}

/// Deploys to all `count` servers, while DNS always has at least `min` of them.
#[track_caller]
fn deploy_with(net: &mut Net, count: usize, min: usize) {
    net.deploy("v1");
    net.run_until("all have started", 600_000, |net| {
        assert!(net.record().len() >= min, "{:?}", net.record());
        net.turns.started.len() == count
    });
    net.finish("v1", count);
}

/// Deploys to all `count` servers. Returns how many others were past their drain whenever one started.
fn company(net: &mut Net, count: usize) -> Vec<usize> {
    net.deploy("v1");
    let is_busy = |net: &Net, it: usize| matches!(net.own_phase(it), Some(TurnPhase::Working | TurnPhase::Recovering));
    let mut company = Vec::new();
    for started in 0..count {
        net.run_until("the next one starts", 100_000, |net| net.turns.started.len() > started);
        company.push((0..count).filter(|machine| is_busy(net, *machine)).count() - 1);
    }
    net.finish("v1", count);
    company
}

#[test]
fn a_single_server_works_in_place() {
    let mut net = configured(1, |it| it.seeds = 0);
    deploy_with(&mut net, 1, 1);
    let caller = net.run_in_turn(0, Command::Restart);
    net.finish("Restart", 1);
    net.run_in_turn(0, Command::Reboot);
    net.run(60_000);
    net.finish("Reboot", 1);
    assert_eq!((net.exit(caller), net.record(), net.chat()), (Some(Ok(())), names([0]), vec![]));
}

#[test]
fn two_servers_deploy_and_reboot_in_turn() {
    for two_node in [TwoNode::Hold, TwoNode::TrustSurvivor] {
        let mut net = configured(2, |it| it.two_node = two_node);
        deploy_with(&mut net, 2, 1);
        for command in [Command::Reboot, Command::Reset] {
            (0..2).for_each(|machine| _ = net.run_in_turn(machine, command));
            net.run(200_000);
            net.finish(&format!("{command:?}"), 2);
        }
        assert_eq!((net.record(), net.chat()), (names(0..2), vec![]), "{two_node:?}");
    }
}

#[test]
fn one_of_two_servers_gets_no_turn_while_the_other_is_silent() {
    for two_node in [TwoNode::Hold, TwoNode::TrustSurvivor] {
        let mut net = configured(2, |it| it.two_node = two_node);
        net.isolate(0);
        (0..2).for_each(|machine| _ = net.run_in_turn(machine, Command::Restart));
        net.run(120_000);
        assert_eq!(net.turns.started, []);
        net.mend_all();
        net.finish("Restart", 2);
    }
}

#[test]
fn one_of_two_servers_gets_no_turn_while_the_other_is_stopped() {
    let mut net = settled(1, 2);
    net.stop(1);
    net.run(20_000);
    net.assert_waits(0, "waits until www is healthy on another server");
    net.start(1);
    net.finish("Restart", 1);
}

#[test]
fn the_single_mode_moves_the_record_before_the_work() {
    let mut net = configured(3, |it| it.apps[0].selection.mode = Mode::Single);
    deploy_with(&mut net, 3, 1);
    assert_eq!(net.record().len(), 1);
}

#[test]
fn a_standby_covers_and_ends_its_own_turn_on_standby() {
    let mut net = configured(3, |it| it.priorities = vec![1, 2, 2]);
    deploy_with(&mut net, 3, 1);
    net.run_until("the first one serves alone", 400_000, |net| net.record() == names([0]));
}

#[test]
fn min_up_other_servers_must_be_healthy() {
    let mut net = configured(3, |it| (it.priorities, it.apps[0].selection.min_up) = (vec![1, 1, 2], 2));
    deploy_with(&mut net, 3, 2);
    net.set_apps(2, false);
    net.run(30_000);
    net.assert_waits(0, "waits until www is healthy on 2 other servers");
    net.set_apps(2, true);
    net.finish("Restart", 1);
}

#[test]
fn a_server_without_applications_or_with_its_own_needs_no_cover() {
    let mut net = start(site(1, |_| {}), 3, |machine, settings| settings.apps.truncate(usize::from(machine == 0)));
    deploy_with(&mut net, 3, 1);
    (0..3).for_each(|machine| _ = net.run_in_turn(machine, Command::Restart));
    net.finish("Restart", 3);
    assert_eq!(net.chat(), [""; 0]);
}

#[test]
fn a_share_goes_together_after_the_first_has_succeeded_alone() {
    let company = company(&mut configured(8, |it| it.turns.together_ratio = 0.4), 8);
    assert_eq!((&company[..2], company.iter().max()), (&[0, 0][..], Some(&2)), "{company:?}");
}

#[test]
fn a_share_never_takes_the_last_healthy_server() {
    let mut net = configured(4, |it| (it.turns.together_ratio, it.apps[0].selection.min_up) = (1.0, 2));
    assert_eq!(company(&mut net, 4).into_iter().max(), Some(1));
}

#[test]
fn a_server_without_the_application_proves_no_release() {
    let site = site(1, |it| (it.turns.together_ratio, it.turns.recover_within) = (1.0, Duration::from_secs(30)));
    let mut net = start(site, 5, |machine, settings| settings.apps.truncate(usize::from(machine > 0)));
    net.deploy_bad("v1");
    net.run(150_000);
    assert!(matches!(net.reached("v1")[..], [0, _]), "{:?}", net.reached("v1"));
}

#[test]
fn different_commands_never_go_together() {
    let mut net = configured(6, |it| it.turns.together_ratio = 0.5);
    (0..6).for_each(|machine| _ = net.run_in_turn(machine, [Command::Restart, Command::Reset][machine % 2]));
    net.run_until("all have started", 600_000, |net| {
        let is_busy = |it: &usize| !net.is_running(*it) || net.own_phase(*it) == Some(TurnPhase::Working);
        let kinds: Vec<_> = (0..6).filter(is_busy).map(|machine| machine % 2).collect();
        assert!(kinds.windows(2).all(|pair| pair[0] == pair[1]));
        net.turns.started.len() == 6
    });
    net.run(60_000);
    net.finish("Reset", 3);
}
