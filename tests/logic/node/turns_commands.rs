//! `picored maintenance run`: commands and reboots that succeed, and callers that go away.

use std::time::Duration;

use picored_core::config::{Handler, RunOn, Source};
use picored_core::types::event::RunEnd;
use picored_core::types::status::TurnPhase;
use picored_sim::{Command, DiskState};

use crate::net::{Net, chat, names, seeds};
use crate::turns::{settled, site, start};

#[test]
fn three_commands_at_once_run_one_after_another() {
    for seed in seeds(3) {
        let mut net = settled(seed, 3);
        let callers = [0, 1, 2].map(|machine| net.run_in_turn(machine, Command::Restart));
        net.run_until("all have ended", 120_000, |net| {
            assert!(net.record().len() >= 2);
            net.turns.callers.iter().all(|caller| caller.exit.is_some())
        });
        assert_eq!((callers.map(|caller| net.exit(caller)), net.record()), ([Some(Ok(())); 3], names(0..3)));
        net.finish("Restart", 3);
    }
}

#[test]
fn a_command_waits_for_the_ttl_and_ends_after_healthy_for() {
    let mut net = start(site(1, |it| it.turns = Default::default()), 3, |_, _| {});
    let caller = net.run_in_turn(1, Command::Restart);
    net.run_until("it is out", 5000, |net| net.record() == names([0, 2]));
    let out = net.ms();
    net.run_until("the command starts", 80_000, |net| !net.turns.started.is_empty());
    let started = net.ms();
    net.run_until("it is back", 50_000, |net| net.record() == names(0..3));
    assert!(started - out >= 60_000 && net.ms() - started >= 34_000, "{out} {started} {}", net.ms());
    assert_eq!(net.exit(caller), None);
    net.run(2000);
    assert_eq!(net.exit(caller), Some(Ok(())));
}

#[test]
fn successful_turns_send_no_notice_and_do_not_count_for_flap() {
    for (command, observers) in [(Command::Restart, 2), (Command::Reboot, 0), (Command::Reset, 0), (Command::Reset, 2)]
    {
        let mut net = site(1, |_| {});
        net.set_observers(observers);
        let mut net = start(net, 3, |_, _| {});
        // The leader goes too, and three failures of one server would hold it out.
        let machines = [0, 1, 2, 2, 2];
        for (count, machine) in machines.into_iter().enumerate() {
            let began = net.ms();
            net.run_in_turn(machine, command);
            net.run_until("its work starts", 20_000, |net| net.turns.started.len() > count);
            net.finish(&format!("{command:?}"), count + 1);
            assert!(net.ms() - began < 90_000, "{command:?} took {} ms", net.ms() - began);
            assert_eq!(net.record(), names(0..3));
        }
        net.run(30_000);
        assert_eq!(net.chat(), [""; 0], "{command:?}");
        // A first failure has no delay.
        net.set_apps(2, false);
        net.run_until("it is out", 30_000, |net| net.record().len() == 2);
        net.set_apps(2, true);
        net.run_until("it is back", 13_000, |net| net.record().len() == 3);
    }
}

#[test]
fn a_caller_that_ends_before_its_command_leaves_nothing_behind() {
    for phase in [TurnPhase::Waiting, TurnPhase::Claiming, TurnPhase::Draining, TurnPhase::Working] {
        for end in [|net: &mut Net| net.interrupt_caller(0), |net: &mut Net| net.kill_caller(0)] {
            let mut net = settled(1, 3);
            net.run_in_turn(1, Command::Restart);
            net.await_phase(1, phase);
            end(&mut net);
            net.run(8000);
            assert_eq!((net.record(), net.chat()), (names(0..3), vec![]), "{phase:?}");
            assert!((0..3).all(|it| net.turns_on(it).is_empty() && net.disk(it).turns == Default::default()));
            net.finish("Restart", 0);
        }
    }
}

#[test]
fn a_command_outlasts_a_restart_or_a_pause_of_the_daemon() {
    for is_pause in [false, true] {
        let mut net = settled(1, 3);
        let caller = net.run_in_turn(1, Command::Restart);
        net.run_until("it starts", 20_000, |net| !net.turns.started.is_empty());
        if is_pause {
            net.pause_for(1, Duration::from_secs(45));
        } else {
            net.start(1);
        }
        net.run(50_000);
        net.finish("Restart", 1);
        assert_eq!(net.exit(caller), Some(Ok(())));
    }
}

#[test]
fn a_turn_ends_although_the_gossip_about_its_return_was_lost() {
    let mut net = settled(1, 3);
    let holder = (net.leader() + 1) % 3;
    net.run_in_turn(holder, Command::Restart);
    net.await_phase(holder, TurnPhase::Recovering);
    net.bar_datagrams(Some(holder));
    net.run_until("it is published again", 90_000, |net| net.record().len() == 3);
    net.run(20_000);
    net.bar_datagrams(None);
    net.finish("Restart", 1);
}

#[test]
fn two_commands_on_one_server_run_one_after_another() {
    let mut net = settled(1, 3);
    let callers = [1, 1].map(|machine| net.run_in_turn(machine, Command::Restart));
    net.finish("Restart", 2);
    assert_eq!(callers.map(|caller| net.exit(caller)), [Some(Ok(())); 2]);
}

#[test]
fn a_command_waits_for_a_spare_vote_but_a_deploy_does_not() {
    let mut net = settled(1, 3);
    net.kill(2);
    net.run(20_000);
    net.assert_waits(0, "waits until a majority of the servers would be left without it");
    net.deploy("v2");
    net.run(90_000);
    assert_eq!((net.reached("v2").len(), net.reached("Restart")), (2, vec![]));
    net.start(2);
    net.finish("Restart", 1);
}

#[test]
fn the_last_healthy_server_waits_and_a_broken_one_goes_first() {
    let mut net = settled(1, 3);
    (1..3).for_each(|machine| net.set_apps(machine, false));
    net.run(30_000);
    net.assert_waits(0, "waits until www is healthy on another server");
    net.run_in_turn(2, Command::Restart);
    net.run_until("the repair starts", 20_000, |net| net.reached("Restart") == [2]);
    net.set_apps(2, true);
    net.finish("Restart", 2);
}

#[test]
fn a_drain_is_given_up_when_the_other_servers_fail() {
    let mut net = start(site(1, |it| it.turns.drain.wait = None), 3, |_, _| {});
    net.run_in_turn(0, Command::Restart);
    net.run_until("it is out", 5000, |net| net.record() == names(1..3));
    (1..3).for_each(|machine| net.set_apps(machine, false));
    net.run(90_000);
    assert_eq!((net.reached("Restart"), net.record()), (vec![], names([0])));
}

#[test]
fn a_server_that_recovers_as_the_only_one_before_its_work_gives_the_turn_back() {
    let mut net = settled(1, 3);
    (0..3).for_each(|machine| net.set_apps(machine, false));
    net.run(30_000);
    net.run_in_turn(1, Command::Restart);
    net.await_phase(1, TurnPhase::Draining);
    // The work cannot start until the disk has the turn.
    net.set_disk(1, DiskState::Stalled);
    net.set_apps(1, true);
    net.run(20_000);
    net.set_disk(1, DiskState::Working);
    net.run(30_000);
    assert_eq!((net.reached("Restart"), net.record()), (vec![], names([1])));
}

#[test]
fn a_server_with_a_full_disk_does_not_block_the_others() {
    for phase in [TurnPhase::Waiting, TurnPhase::Draining] {
        let mut net = settled(1, 3);
        let caller = net.run_in_turn(0, Command::Restart);
        net.await_phase(0, phase);
        net.run(100);
        net.set_disk(0, DiskState::Full);
        net.run_in_turn(1, Command::Restart);
        net.run(120_000);
        assert_eq!((net.reached("Restart"), net.record()), (vec![1], names(0..3)));
        assert_eq!(net.turns.callers[caller].shown, "waits until its state directory can be written");
        net.set_disk(0, DiskState::Working);
        net.finish("Restart", 2);
    }
}

#[test]
fn a_command_waits_until_the_proxy_has_written_its_file() {
    let mut net = start(site(1, |_| {}), 4, |machine, settings| {
        if machine == 3 {
            let (name, source) = ("backends".parse().unwrap(), Source::Builtin("template".into()));
            let files = vec!["backends".parse().unwrap()];
            settings.handlers = vec![Handler { name, source, files, run_on: RunOn::Every, ..chat().without_grants() }];
            settings.apps.clear();
        }
    });
    net.run_ends.insert(3, RunEnd::Retry("reload failed".into()));
    let caller = net.run_in_turn(0, Command::Restart);
    net.run(20_000);
    assert_eq!(net.turns.callers[caller].shown, "waits until its addresses are withdrawn");
    net.run(20_000);
    assert_eq!((net.reached("Restart"), net.record()), (vec![], names(0..3)), "it serves until the next attempt");
    net.run_ends.clear();
    net.run_until("the command starts", 200_000, |net| !net.turns.started.is_empty());
    let file = net.disk(3).applied.values().next().unwrap();
    assert_eq!(file.apps.values().map(|set| set.endpoints.len()).sum::<usize>(), 2);
    net.finish("Restart", 1);
}

/// Starts a command that has to wait for a record whose TTL was an hour until just now.
fn wait_for_an_earlier_ttl() -> (Net, usize) {
    let hour = site(1, |it| {
        it.turns.drain.wait = None;
        it.handlers[0].config.insert("ttl".into(), "3600".into());
    });
    let mut net = start(hour, 3, |_, _| {});
    for machine in 0..3 {
        let mut config = net.running_config(machine);
        config.handlers[0].config.insert("ttl".into(), "60".into());
        net.reconfigure(machine, config).unwrap();
    }
    net.run(60_000);
    let caller = net.run_in_turn(0, Command::Restart);
    net.run(20_000);
    (net, caller)
}

fn set_drain_wait(net: &mut Net, seconds: Option<u64>) {
    let mut config = net.running_config(0);
    config.turns.drain.wait = seconds.map(std::time::Duration::from_secs);
    net.reconfigure(0, config).unwrap();
}

#[test]
fn a_long_drain_names_its_cause_and_its_remedy_and_counts_down() {
    let (mut net, caller) = wait_for_an_earlier_ttl();
    let shown = net.turns.callers[caller].shown.clone();
    assert!(shown.contains("an earlier, longer TTL") && shown.contains("`drain_wait`"), "{shown}");
    assert_eq!(net.turns_on(0)[0].text, shown);
    let minutes = |net: &Net| {
        let text = net.turns.callers[caller].shown.strip_prefix("waits about ").unwrap();
        text.split_once('m').unwrap().0.parse::<u64>().unwrap()
    };
    let first = minutes(&net);
    net.run(600_000);
    assert_eq!(minutes(&net), first - 10);
    net.run((first - 11) * 60_000);
    assert_eq!(net.turns.started, []);
    net.run_until("it starts", 120_000, |net| !net.turns.started.is_empty());
}

#[test]
fn an_ordinary_drain_blames_no_earlier_ttl() {
    let mut net = start(site(1, |it| it.turns.drain.wait = None), 3, |_, _| {});
    let caller = net.run_in_turn(0, Command::Restart);
    net.run(30_000);
    let shown = &net.turns.callers[caller].shown;
    assert!(shown.ends_with("s for DNS caches to expire: the TTL plus the provider's lag is 1m"), "{shown}");
}

#[test]
fn a_drain_just_after_a_start_blames_an_older_write() {
    let mut net = site(1, |_| {});
    (0..3).for_each(|machine| net.start_with(machine, |_| {}));
    net.run_until("all are published", 40_000, |net| net.record() == names(0..3));

    let caller = net.run_in_turn(0, Command::Restart);
    net.run_until("it drains", 40_000, |net| net.turns.callers[caller].shown.contains("to expire: "));
    net.run(2000);
    let shown = &net.turns.callers[caller].shown;
    assert!(shown.contains("to expire: an older write may still reach the DNS provider, and "), "{shown}");
}

#[test]
fn a_reload_of_drain_wait_changes_a_drain_that_has_begun() {
    let (mut net, _) = wait_for_an_earlier_ttl();
    set_drain_wait(&mut net, Some(600));
    net.run(300_000);
    // The earlier TTL counts again in full.
    set_drain_wait(&mut net, None);
    net.run(2_700_000);
    assert_eq!(net.turns.started, []);
    set_drain_wait(&mut net, Some(600));
    net.run_until("it starts", 2000, |net| !net.turns.started.is_empty());
}

/// The run that adds web3 times out, and another server takes over at once. So web3 never sees itself in the record.
#[test]
fn a_drain_waits_for_the_late_write_of_the_run_that_was_adding_the_server() {
    for seed in seeds(3) {
        let mut net = settled(seed, 3);
        net.maintain(2, true, None).unwrap();
        net.run(100_000);

        net.next_write_takes = Some(Duration::from_secs(14));
        net.maintain(2, false, None).unwrap();
        net.run_until("it is being added", 5000, |net| net.next_write_takes.is_none());
        net.run(1000);

        net.run_in_turn(2, Command::Restart);
        net.finish("Restart", 1);
    }
}
