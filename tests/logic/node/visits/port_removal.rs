//! A port that closes among three servers or more takes its server out of DNS, unless that could cost visitors anything.

use picored_core::config::{Mode, Selection};
use picored_core::types::status::ProblemKind::UnreachableAddress;
use picored_sim::{Firewall, Template};

use super::closed_port::{accept_closed_ports, alerts};
use super::{dual_stack, found, run, silent, v4, v6};
use crate::net::{Net, names, seeds, wanted, www};
use crate::survivor::said;
use crate::turns::site;

fn servers(seed: u64, count: usize, change: impl FnOnce(&mut Template)) -> Net {
    let mut net = run(site(seed, change), count, 70);
    net.visits.has_timeouts = true;
    net.trace.lines.clear();
    net
}

/// Three servers, after web3 has left DNS for its firewall.
fn without_third(firewall: Firewall) -> Net {
    let mut net = servers(1, 3, |_| {});
    net.set_firewall(2, firewall);
    // Later failures are not taken for an overload that the removal has caused.
    net.run(400_000);
    assert_eq!(net.record(), names([0, 1]));

    net.trace.lines.clear();
    net
}

/// Asserts that each run of the DNS handler has published exactly these machines, and that the record has them.
#[track_caller]
fn assert_record_was_always(net: &Net, machines: impl IntoIterator<Item = usize>) {
    let expected = names(machines);
    for (_, _, run) in net.runs().into_iter().filter(|(.., run)| run.delivery.key.handler.as_str() == "dns") {
        assert_eq!(wanted(run), expected);
    }
    assert_eq!(net.record(), expected);
}

#[test]
fn closed_port_leaves_within_three_minutes_and_returns_within_two() {
    for seed in seeds(2) {
        for (count, closed) in [(3, 0), (3, 2), (5, 3)] {
            let mut net = servers(seed, count, |_| {});
            let others = || (0..count).filter(|machine| *machine != closed);
            net.set_firewall(closed, Firewall::Closed);
            net.run_until("it is out", 180_000, |net| net.record() == names(others()));

            net.trace.lines.clear();
            net.run(600_000);
            assert_record_was_always(&net, others());
            let last = net.handlers.chat.last().unwrap();
            assert!(last.text.contains("is out of DNS until the port opens"), "{:#?}", net.chat());
            assert!(found(&net, closed, &UnreachableAddress).unwrap().remedy.contains("is out of DNS"));

            net.set_firewall(closed, Firewall::Open);
            net.run_until("it is back", 120_000, |net| net.record() == names(0..count));
            net.run(120_000);
            assert!(net.handlers.chat.iter().all(|it| it.incident.starts_with("port/")), "{:#?}", net.chat());
            assert!(net.handlers.chat.last().unwrap().text.starts_with("All clear"));
            assert_eq!((said(&net, "does not keep"), net.report().removals.wrong), (0, 0), "{:#?}", net.chat());
        }
    }
}

#[test]
fn one_watcher_removes_nobody() {
    let mut net = servers(1, 3, |_| {});
    net.visits.paths.insert((0, v4(2)), silent());
    net.run(600_000);

    assert_record_was_always(&net, 0..3);
    assert_eq!(said(&net, "picored does not keep web3 out of DNS"), 1);
}

#[test]
fn server_stays_out_while_its_watchers_restart_or_reboot() {
    let mut net = without_third(Firewall::Closed);
    for machine in 0..3 {
        net.stop_for_restart(machine);
        net.start(machine);
        net.run(30_000);
    }
    assert_record_was_always(&net, [0, 1]);

    net.power_off(0);
    net.run(120_000);
    assert_eq!(net.record(), names([1]));
}

#[test]
fn server_stays_out_while_a_watcher_is_stopped_and_started() {
    for (machine, pause) in [(0, 1000), (1, 1000), (1, 30_000), (2, 1000)] {
        let mut net = without_third(Firewall::Closed);
        net.stop(machine);
        net.run_until("it has ended", 60_000, |net| !net.is_running(machine));
        net.run(pause);
        net.start(machine);
        net.run(60_000);

        let runs = net.runs().into_iter().filter(|(.., run)| run.delivery.key.handler.as_str() == "dns");
        assert!(!runs.flat_map(|(.., run)| wanted(run)).any(|it| it == "web3"), "{machine} for {pause} ms");
        assert_eq!(net.record(), names([0, 1]));
    }
}

#[test]
fn banned_peers_never_cost_the_last_working_server() {
    let failures: [fn(&mut Net); 3] = [
        |net| (0..2).for_each(|machine| net.set_apps(machine, false)),
        |net| {
            net.kill(0);
            net.set_apps(1, false);
        },
        |net| (0..2).for_each(|machine| drop(net.maintain(machine, true, None).unwrap())),
    ];
    for fail in failures {
        let mut net = without_third(Firewall::BansPeers);
        fail(&mut net);
        net.run_until("web3 serves", 40_000, |net| net.record() == names([2]));

        net.run(60_000);
        assert_eq!(said(&net, "picored does not keep web3 out of DNS"), 1, "{:#?}", net.chat());
    }
}

#[test]
fn server_returns_if_the_only_other_one_that_runs_has_a_closed_port() {
    for dies_first in [false, true] {
        let mut net = without_third(Firewall::BansPeers);
        if dies_first {
            net.kill(0);
        }
        net.set_firewall(1, Firewall::Closed);
        if !dies_first {
            net.run(150_000);
            net.kill(0);
        }
        net.run_until("web3 serves", 150_000, |net| net.record().contains(&"web3".to_owned()));
    }
}

#[test]
fn server_returns_before_the_death_of_its_last_watcher_could_strand_the_record() {
    let mut net = without_third(Firewall::BansPeers);
    net.kill(0);
    net.run(net.template().turns.reboot_within.as_millis() as u64 + 30_000);
    assert_eq!(net.record(), names([1, 2]));
}

#[test]
fn servers_that_move_behind_a_cdn_all_end_in_dns() {
    for (count, pause) in [(3, 0), (3, 20_000), (3, 60_000), (3, 400_000), (5, 400_000)] {
        let mut net = servers(1, count, |_| {});
        for machine in 0..count {
            net.set_firewall(machine, Firewall::BansPeers);
            net.run(pause);
        }
        net.run(240_000);
        assert_eq!(net.record(), names(0..count), "{count} servers, {pause} ms");
        if pause == 0 {
            assert_record_was_always(&net, 0..count);
            assert_eq!(alerts(&net), ["port/web1 open"]);
        }
    }
}

#[test]
fn visitors_never_move_to_a_backup_for_a_closed_port() {
    let layouts = [(vec![1, 2, 2], 1, Mode::All), (vec![1, 1, 2], 2, Mode::All), (vec![1, 1, 1], 1, Mode::Single)];
    for (priorities, min_up, mode) in layouts {
        let mut net = servers(1, 3, |template| {
            template.priorities = priorities;
            template.apps[0].selection = Selection { min_up, mode, ..Selection::default() };
        });
        let before = Vec::from_iter((0..3).filter(|it| net.record().contains(&names([*it])[0])));

        net.set_firewall(before[0], Firewall::BansPeers);
        net.run(400_000);
        assert_record_was_always(&net, before);
        assert_eq!(alerts(&net).len(), 1);
    }
}

#[test]
fn one_of_two_equal_servers_leaves_although_there_is_a_backup() {
    let mut net = servers(1, 3, |template| template.priorities = vec![1, 1, 2]);
    net.set_firewall(0, Firewall::Closed);
    net.run(180_000);
    assert_eq!(net.record(), names([1]));
}

#[test]
fn acceptance_or_a_hold_brings_the_server_back_or_keeps_it() {
    let mut net = without_third(Firewall::BansPeers);
    accept_closed_ports(&mut net);
    net.run(20_000);
    assert_eq!(net.record(), names(0..3));

    net.trace.lines.clear();
    net.set_firewall(1, Firewall::BansPeers);
    net.run(400_000);
    assert_record_was_always(&net, 0..3);

    let mut net = servers(1, 3, |_| {});
    let now = net.now();
    net.node_mut(0).hold(now, &"web3".parse().unwrap(), None).unwrap();
    net.set_firewall(2, Firewall::BansPeers);
    net.run(400_000);
    assert_record_was_always(&net, 0..3);
}

#[test]
fn site_without_alerts_keeps_the_server_out_through_restarts_and_reloads_until_the_port_is_accepted() {
    let mut net = Net::new(1);
    net.settle(3);
    net.run(60_000);
    net.set_firewall(2, Firewall::Closed);
    net.run(180_000);
    for machine in 0..3 {
        net.stop_for_restart(machine);
        net.start(machine);
        net.run(60_000);
    }
    (0..3).for_each(|machine| net.node_mut(machine).repeat_visits());
    net.run(120_000);
    assert_eq!(net.record(), names([0, 1]));

    (0..3).for_each(|machine| net.node_mut(machine).accept_closed_ports());
    net.run(20_000);
    assert_eq!(net.record(), names(0..3));
}

#[test]
fn port_that_only_an_earlier_release_has_seen_open_removes_nobody() {
    let mut net = servers(1, 3, |_| {});
    (0..3).for_each(|machine| net.stop_for_restart(machine));
    for machine in 0..3 {
        net.disk_mut(machine).ports.iter_mut().for_each(|port| port.was_open = false);
    }

    net.set_firewall(2, Firewall::BansPeers);
    (0..3).for_each(|machine| net.start(machine));
    net.run(400_000);
    assert_eq!((net.record(), alerts(&net)), (names(0..3), vec!["port/web3 open".to_owned()]));
}

#[test]
fn second_closed_port_brings_the_first_server_back() {
    for count in [3, 5] {
        let mut net = servers(1, count, |_| {});
        net.set_firewall(2, Firewall::BansPeers);
        net.run(400_000);
        assert_eq!(net.record().len(), count - 1);

        net.set_firewall(0, Firewall::Closed);
        net.run(180_000);
        net.trace.lines.clear();
        net.run(600_000);
        assert_record_was_always(&net, 0..count);

        net.set_firewall(2, Firewall::Open);
        net.run_until("only web1 is out", 600_000, |net| net.record() == names(1..count));
    }
}

#[test]
fn closed_family_leaves_alone_unless_it_is_the_last_of_its_kind() {
    for closed in [vec![v4(2)], vec![v6(2)], vec![v4(2), v6(2)]] {
        let mut net = servers(1, 3, dual_stack);
        net.checks.broken.extend(&closed);
        net.run(240_000);

        let missing = (0..3).flat_map(|it| [v4(it), v6(it)]).filter(|it| !net.addresses(&www()).contains(it));
        assert_eq!(Vec::from_iter(missing), closed);
    }

    let mut net = site(1, dual_stack);
    (0..2).for_each(|machine| net.start_with(machine, |settings| settings.apps[0].publish = vec![v6(machine)]));
    net.start(2);
    net.run(70_000);
    net.checks.broken.extend([v4(2), v6(2)]);
    net.run(400_000);
    assert!(net.addresses(&www()).contains(&v4(2)));
}
