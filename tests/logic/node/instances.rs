//! What handlers read with `instances`, and which events they get with `only-failures`.

use std::time::Duration;

use picored_core::config::{App, Mode, Pattern, RunOn};
use picored_core::types::event::{EventKind, RunEnd};
use picored_core::types::instance::Health::{Failing, Healthy, Maintenance, Stopped, Unknown, Unreachable};
use picored_core::types::instance::{Health, Instance};
use picored_sim::{Template, node_name};

use crate::net::{Net, wanted, www};
use crate::tags::tags;

/// Three servers whose only handler is a webhook, and one of the followers.
fn site(change: impl FnOnce(&mut Template)) -> (Net, usize) {
    let mut net = Net::new(1);
    net.configure(|it| {
        *it = it.clone().with_hook(&EventKind::ALL);
        it.handlers.remove(0);
        it.handlers[0].reconcile_every = Duration::from_secs(86_400);
        change(it);
    });
    net.settle(3);
    net.handlers.received.clear();

    let follower = (net.leader() + 1) % 3;
    (net, follower)
}

fn read_instances(template: &mut Template) {
    template.handlers[0].config.insert("reads".into(), "instances".into());
}

fn only_failures(template: &mut Template) {
    template.handlers[0].derived.only_failures = true;
}

/// The instances of `www` in the latest run.
fn last_read(net: &Net) -> Vec<Instance> {
    net.runs().last().unwrap().2.snapshot.instances[&www()].clone()
}

fn healths(net: &Net) -> Vec<(Health, bool)> {
    last_read(net).iter().map(|it| (it.health, it.is_published)).collect()
}

fn events(net: &Net) -> Vec<EventKind> {
    net.handlers.received.iter().map(|it| it.kind).filter(|kind| *kind != EventKind::Reconcile).collect()
}

#[test]
fn total_outage_shows_although_all_servers_stay_published() {
    let (mut net, _) = site(read_instances);
    (0..3).for_each(|machine| net.set_apps(machine, false));
    net.run(40_000);

    assert_eq!(healths(&net), [(Failing, true); 3]);
    assert!(last_read(&net).iter().all(|it| it.reason.is_some()));
}

#[test]
fn since_begins_again_with_each_health() {
    let (mut net, server) = site(read_instances);
    for health in [Failing, Unreachable, Healthy, Maintenance, Stopped] {
        let changed = net.now().wall;
        net.set_apps(server, health != Failing);
        match health {
            Unreachable => net.kill(server),
            Healthy => net.start(server),
            Maintenance => drop(net.maintain(server, true, None)),
            Stopped => net.stop(server),
            _ => {}
        }
        net.run(60_000);

        let read = last_read(&net);
        assert_eq!(read[server].health, health);
        assert!((changed..changed.after(Duration::from_secs(30))).contains(&read[server].since), "{health:?}");
        assert!(read[net.leader()].since < changed);
    }
}

#[test]
fn only_a_handler_that_reads_instances_runs_for_a_change_without_an_event() {
    for (change, runs) in [(read_instances as fn(&mut Template), 1), (|_| {}, 0)] {
        let (mut net, server) = site(change);
        net.set_apps(server, false);
        net.run(120_000);

        let before = net.runs().len();
        net.maintain(server, true, None).unwrap();
        net.run(30_000);
        assert_eq!(net.runs().len() - before, runs);
    }
}

#[test]
fn application_without_addresses_has_instances_within_the_grants() {
    let (mut net, server) =
        site(|it| (it.handlers[0].apps, it.handlers[0].tags) = (vec![Pattern::new("db")], vec![Pattern::new("zone")]));
    let mut config = net.running_config(server);
    let handler = config.handlers[0].clone();
    let tags_of_db = tags(&[("zone", "a"), ("rack", "7")]);
    config.apps.push(App {
        name: "db".parse().unwrap(),
        publish: Vec::new(),
        tags: tags_of_db,
        ..config.apps[0].clone()
    });
    net.reconfigure(server, config).unwrap();
    net.run(30_000);

    let leader = net.leader();
    let snapshot = net.with_node(leader, |node, now| node.snapshot_for(now, &handler));
    let [instance] = &snapshot.instances["db"][..] else { panic!("{snapshot:?}") };
    assert_eq!((&instance.member, instance.health, instance.is_published), (&node_name(server), Healthy, false));
    assert_eq!(instance.tags, tags(&[("zone", "a")]));
    assert_eq!((snapshot.instances.len(), snapshot.apps.len()), (1, 0));
}

#[test]
fn server_that_stays_off_after_a_power_cut_is_unreachable() {
    let (mut net, _) = site(read_instances);
    (0..3).for_each(|machine| net.kill(machine));
    (0..2).for_each(|machine| net.start(machine));
    net.run(200_000);

    assert_eq!(healths(&net), [(Healthy, true), (Healthy, true), (Unreachable, false)]);
}

#[test]
fn replica_is_not_failing_but_a_broken_primary_is() {
    let (mut net, _) = site(|it| {
        read_instances(it);
        it.apps[0].selection.mode = Mode::Primary;
    });
    (1..3).for_each(|machine| net.set_apps(machine, false));
    net.run(60_000);
    assert_eq!(healths(&net), [(Healthy, true), (Unknown, false), (Unknown, false)]);

    net.set_apps(0, false);
    net.run(60_000);
    assert_eq!(healths(&net)[0], (Failing, true));
}

#[test]
fn planned_work_is_no_event_and_a_failure_that_outlasts_it_is() {
    for (run_on, receivers) in [(RunOn::One, 1), (RunOn::Subject, 1), (RunOn::Every, 3)] {
        let (mut net, server) = site(|it| {
            only_failures(it);
            it.handlers[0].run_on = run_on;
        });
        net.stop(server);
        net.run(30_000);
        net.start(server);
        net.run(30_000);
        net.maintain(server, true, None).unwrap();
        net.set_apps(server, false);
        net.run(60_000);
        assert_eq!(events(&net), [], "{run_on:?}");

        let ended = net.now().wall;
        net.maintain(server, false, None).unwrap();
        net.run(60_000);
        assert_eq!(events(&net), vec![EventKind::AppDown; receivers], "{run_on:?}");

        let event = net.handlers.received.iter().find(|it| it.kind == EventKind::AppDown).unwrap();
        assert!(event.time >= ended && event.attributes.contains(&("cause".into(), "check".into())), "{event:?}");
    }
}

#[test]
fn stopped_server_is_an_event_once_a_reboot_would_be_over() {
    let (mut net, server) = site(only_failures);
    net.stop(server);
    net.run(590_000);
    assert_eq!(events(&net), []);

    net.run(40_000);
    assert_eq!(events(&net), [EventKind::MemberLeft, EventKind::AppDown]);
    let event = net.handlers.received.iter().find(|it| it.kind == EventKind::AppDown).unwrap();
    assert!(event.attributes.contains(&("cause".into(), "stop".into())), "{event:?}");

    net.start(server);
    net.run(60_000);
    assert_eq!(events(&net)[2..], [EventKind::MemberUp, EventKind::AppUp]);
}

#[test]
fn server_that_has_left_or_was_stopped_in_maintenance_is_no_event() {
    for has_left in [true, false] {
        let (mut net, server) = site(only_failures);
        if has_left {
            net.leave(server);
        } else {
            net.maintain(server, true, Some(Duration::from_secs(3600))).unwrap();
            net.run(5000);
            net.stop(server);
        }
        net.run(900_000);
        assert_eq!(events(&net), [], "{has_left}");
    }
}

#[test]
fn death_in_maintenance_is_a_failure_once_the_maintenance_has_run_out() {
    let (mut net, server) = site(only_failures);
    net.maintain(server, true, Some(Duration::from_secs(120))).unwrap();
    net.run(5000);
    net.kill(server);
    net.run(100_000);
    assert_eq!(events(&net), []);

    net.run(30_000);
    assert_eq!(events(&net), [EventKind::MemberDown, EventKind::AppDown]);
}

#[test]
fn publisher_hears_of_maintenance_despite_the_attribute() {
    let (mut net, server) = site(|it| {
        only_failures(it);
        (it.handlers[0].publishes, it.handlers[0].on) = (Some(true), vec![EventKind::AppDown]);
    });
    net.maintain(server, true, None).unwrap();
    net.run(5000);

    assert_eq!(wanted(net.runs().last().unwrap().2).len(), 2);
}

#[test]
fn app_down_lacks_the_failed_server_on_a_stand_in_and_on_every_server() {
    for run_on in [RunOn::One, RunOn::Every] {
        let (mut net, server) = site(|it| {
            (it.handlers[0].run_on, it.handlers[0].on) = (run_on, vec![EventKind::AppDown, EventKind::AppUp]);
        });
        let leader = net.leader();
        net.run_ends.insert(leader, RunEnd::Retry("status 503".into()));
        for on in [true, false] {
            net.maintain(server, on, None).unwrap();
            net.run(10_000);
        }

        let before = net.runs().len();
        net.set_apps(server, false);
        net.run(25_000);
        let runs: Vec<_> = net.runs().split_off(before).into_iter().filter(|(_, node, _)| *node != leader).collect();
        assert!(!runs.is_empty() && runs.iter().all(|(.., run)| wanted(run).len() == 2), "{run_on:?}");
    }
}

#[test]
fn success_that_has_met_an_outage_is_repeated_with_growing_pauses_until_it_is_complete() {
    let (mut net, server) = site(read_instances);
    net.set_apps(server, false);
    net.run(600_000);
    net.handlers.is_page_down = true;
    let before = net.runs().len();
    net.maintain(server, true, None).unwrap();
    net.run(20_000);
    net.handlers.is_page_down = false;
    net.run(90_000);

    let times: Vec<_> = net.runs()[before..].iter().map(|(at, ..)| *at).collect();
    assert_eq!(Vec::from_iter(times.windows(2).map(|pair| (pair[1] - pair[0]) / 1000)), [5, 10, 20]);
}

#[test]
fn dead_server_that_returns_broken_never_looks_repaired() {
    let (mut net, server) = site(read_instances);
    net.kill(server);
    net.run(30_000);

    let before = net.runs().len();
    net.start(server);
    net.set_apps(server, false);
    net.run(30_000);
    assert_eq!(last_read(&net)[server].health, Failing);
    assert!(net.runs()[before..].iter().all(|(.., run)| run.snapshot.instances[&www()][server].health.is_failure()));
}
