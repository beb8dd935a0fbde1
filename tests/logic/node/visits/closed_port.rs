//! A port that closes among three servers or more: its one alert, and the troubles that must raise none.

use std::time::Duration;

use picored_core::config::App;
use picored_core::types::status::ProblemKind::UnreachableAddress;
use picored_sim::run_with_problems;

use super::{NONE, assert_never_warned, dual_stack, refused, run, showing, silent, v4, v6};
use crate::net::{Net, chat, names};
use crate::survivor::said;
use crate::turns::site;

fn servers(count: usize) -> Net {
    let mut net = run(site(1, |_| {}), count, 70);
    net.visits.has_timeouts = true;
    net
}

/// The incident and the state of each message about a port.
pub(super) fn alerts(net: &Net) -> Vec<String> {
    let messages =
        net.handlers.chat.iter().filter(|it| it.incident.starts_with("port/") || it.incident.starts_with("address/"));
    messages.map(|it| format!("{} {}", it.incident, it.state)).collect()
}

/// The same without the messages that say that the server has left DNS, or is back.
fn without_updates(net: &Net) -> Vec<String> {
    alerts(net).into_iter().filter(|it| !it.ends_with(" update")).collect()
}

pub(crate) fn accept_closed_ports(net: &mut Net) {
    for machine in 0..net.len() {
        let mut config = net.running_config(machine);
        for handler in config.handlers.iter_mut().filter(|handler| handler.name == chat().name) {
            handler.notify_ignore = vec!["unreachable-address"];
        }
        net.reconfigure(machine, config).unwrap();
    }
}

fn is_protected(net: &Net, machine: usize) -> bool {
    net.node(machine).status().protection[0].state == "protected"
}

#[test]
fn closed_port_is_one_alert_and_a_warning_on_every_server_until_it_opens() {
    for (count, closed) in [(3, 0), (5, 4)] {
        let mut net = servers(count);
        net.checks.broken.insert(v4(closed));
        run_with_problems(&mut net, 110, &[]);
        assert_eq!(alerts(&net), [format!("port/web{} open", closed + 1)]);
        assert_eq!(
            (showing(&net, &UnreachableAddress).len(), net.record()),
            (count, names((0..count).filter(|it| *it != closed)))
        );
        assert!((0..count).all(|machine| !is_protected(&net, machine)));

        run_with_problems(&mut net, 800, &[]);
        net.checks.broken.clear();
        run_with_problems(&mut net, 45, &[]);
        assert_eq!((said(&net, "accepts connections again"), net.handlers.chat.len()), (1, 2), "{:#?}", net.chat());
        assert_eq!(showing(&net, &UnreachableAddress), NONE);
        assert!((0..count).all(|machine| is_protected(&net, machine)));
    }
}

#[test]
fn two_closed_ports_of_three_have_an_alert_each() {
    let mut net = servers(3);
    net.checks.broken = [v4(1), v4(2)].into();
    net.run(110_000);

    let mut alerts = alerts(&net);
    alerts.sort();
    assert_eq!(alerts, ["port/web2 open", "port/web3 open"]);
}

#[test]
fn port_that_is_closed_for_ipv6_after_a_reboot_is_reported() {
    let mut net = run(site(1, dual_stack), 3, 70);
    net.power_off(2);
    net.run(60_000);

    net.checks.broken.insert(v6(2));
    net.start(2);
    net.run(120_000);
    assert_eq!(said(&net, &format!("connect to www at [{}]:80 (web3)", v6(2))), 1, "{:#?}", net.chat());
}

#[test]
fn alert_outlasts_maintenance_and_the_death_of_its_sender() {
    let mut net = servers(3);
    assert_eq!(net.leader(), 0);
    net.checks.broken.insert(v4(2));
    net.run(110_000);

    net.maintain(2, true, None).unwrap();
    net.kill(0);
    net.run(200_000);
    assert_eq!(alerts(&net), ["port/web3 open"]);

    net.checks.broken.clear();
    net.maintain(2, false, None).unwrap();
    net.run(70_000);
    assert_eq!((alerts(&net).len(), said(&net, "accepts connections again")), (2, 1));
}

#[test]
fn reboot_that_leaves_the_port_closed_gets_no_all_clear() {
    let mut net = servers(3);
    net.checks.broken.insert(v4(2));
    net.run(110_000);

    net.power_off(2);
    net.run(60_000);
    net.start(2);
    net.run(120_000);
    assert_eq!((said(&net, "All clear"), said(&net, "was closed when")), (0, 1), "{:#?}", net.chat());
}

#[test]
fn reload_restart_or_reboot_of_the_watchers_neither_prevents_nor_ends_the_alert() {
    let interruptions: [fn(&mut Net, usize); 3] = [
        |net, machine| net.node_mut(machine).repeat_visits(),
        |net, machine| {
            net.stop_for_restart(machine);
            net.start(machine);
        },
        |net, machine| {
            net.power_off(machine);
            net.run(200_000);
            net.start(machine);
        },
    ];

    for (count, incident) in [(2, "address/web1"), (3, "port/web2")] {
        for interrupt in interruptions {
            let mut net = servers(count);
            net.visits.paths.extend([0, 2].map(|watcher| ((watcher, v4(1)), refused())));

            for _ in 0..2 {
                for machine in 0..count {
                    net.run(10_000);
                    interrupt(&mut net, machine);
                }
                net.run(300_000);
                assert_eq!(without_updates(&net), [format!("{incident} open")], "{:#?}", net.chat());
                assert!(alerts(&net).len() <= 2, "at most one update: {:#?}", net.chat());
            }

            net.visits.paths.clear();
            net.run(60_000);
            assert_eq!(without_updates(&net)[1..], [format!("{incident} resolved")]);
        }
    }
}

#[test]
fn port_that_was_never_open_is_reported_only_if_another_one_is() {
    for (closed, expected) in [(2..3, &["port/web3 open"][..]), (0..3, &[])] {
        let mut net = site(1, |_| {});
        net.checks.broken.extend(closed.map(v4));
        assert_eq!(alerts(&run(net, 3, 400)), expected);
    }
}

#[test]
fn port_that_was_repaired_while_a_watcher_was_off_is_not_reported_again() {
    let mut net = servers(3);
    net.checks.broken.insert(v4(2));
    net.run(110_000);

    net.power_off(1);
    net.checks.broken.clear();
    net.run(400_000);
    net.visits.takes = Duration::from_secs(8);
    net.start(1);
    net.run(100_000);
    assert_eq!(alerts(&net), ["port/web3 open", "port/web3 resolved"]);
}

#[test]
fn acceptance_or_removal_of_the_server_ends_the_alert_without_an_all_clear() {
    for is_removed in [false, true] {
        let mut net = servers(3);
        net.checks.broken.insert(v4(2));
        net.run(110_000);
        assert_eq!(said(&net, r#"set `notify_ignore = ["unreachable-address"]`"#), 1);

        if is_removed {
            net.leave(2);
        } else {
            accept_closed_ports(&mut net);
        }
        net.run(200_000);
        assert_eq!(alerts(&net), ["port/web3 open", "port/web3 resolved"]);
        assert_eq!(said(&net, "accepts connections again"), 0);
    }
}

#[test]
fn port_that_closes_on_all_servers_is_one_alert_until_it_opens_or_is_accepted() {
    for (count, is_accepted) in [(3, false), (3, true), (6, false)] {
        let mut net = servers(count);
        net.checks.broken.extend((0..count).map(v4));
        net.run(180_000);
        assert_eq!(said(&net, "closed on all other healthy servers too"), 1);

        for machine in 0..count {
            net.stop_for_restart(machine);
            net.start(machine);
            net.run(100_000);
        }
        assert_eq!(alerts(&net), ["port/web1 open"]);

        if is_accepted {
            accept_closed_ports(&mut net);
        } else {
            net.checks.broken.clear();
        }
        net.run(200_000);
        assert_eq!(alerts(&net), ["port/web1 open", "port/web1 resolved"]);
        assert_eq!(showing(&net, &UnreachableAddress), NONE);
    }
}

#[test]
fn watchers_that_reach_no_site_raise_no_alarm_even_in_maintenance() {
    for (blocked, reply) in [(1, silent()), (1, refused()), (2, silent()), (2, refused())] {
        let mut net = servers(3);
        for from in 0..blocked {
            net.visits.paths.extend((0..3).filter(|to| *to != from).map(|to| ((from, v4(to)), reply.clone())));
        }
        net.run(200_000);
        assert!(!is_protected(&net, 0));

        net.maintain(1, true, None).unwrap();
        net.run(200_000);
        assert_eq!(alerts(&net), [""; 0]);
        assert_never_warned(&net);
    }
}

#[test]
fn port_that_closes_for_a_restart_or_for_work_on_its_server_raises_no_alarm() {
    let mut net = servers(3);
    for _ in 0..5 {
        net.checks.broken.insert(v4(2));
        net.run(30_000);
        net.checks.broken.clear();
        net.run(17_000);
    }

    net.maintain(2, true, None).unwrap();
    net.checks.broken.insert(v4(2));
    net.run(200_000);
    net.checks.broken.clear();
    net.maintain(2, false, None).unwrap();

    net.deploy("v1");
    net.finish("v1", 3);
    assert_eq!(alerts(&net), [""; 0]);
    assert_never_warned(&net);
}

#[test]
fn each_server_makes_four_connections_a_minute_however_many_servers_and_sites_there_are() {
    let with_two_sites = site(1, |template| {
        template.apps.push(App { name: "shop".parse().unwrap(), ..template.apps[0].clone() });
    });
    for mut net in [servers(3), servers(6), run(with_two_sites, 3, 70)] {
        // Further servers are watched only while these are away.
        for is_on in [true, false] {
            (1..net.len() / 2).for_each(|machine| drop(net.maintain(machine, is_on, None).unwrap()));
            net.run(70_000);
        }

        let before = net.visits.connections;
        net.run(300_000);
        let each = (net.visits.connections - before) / net.len();
        assert!((17..=21).contains(&each), "{each} with {} servers", net.len());
    }
}
