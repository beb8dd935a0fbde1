//! A record from before picored, at a site whose checks have never passed.

use picored_core::config::Handler;
use picored_core::node::Settings;
use picored_core::types::event::RunEnd;
use rand::RngExt;

use crate::net::{Net, names, seeds, www};

fn never_healthy(seed: u64, count: usize, record: &[usize], change: impl Fn(usize, &mut Settings)) -> Net {
    let mut net = Net::new(seed);
    net.set_witness(count == 2);
    for machine in 0..count {
        net.start_with(machine, |settings| change(machine, settings));
        net.set_apps(machine, false);
    }
    net.overwrite_record(&www(), record.iter().copied());

    net.run(60_000);
    assert!(net.runs().is_empty(), "no handler runs while all servers do");
    net
}

#[test]
fn server_that_is_off_leaves_and_no_failing_one_joins_a_running_one() {
    for seed in seeds(16) {
        let count = 2 + seed as usize % 3;
        let mut net = never_healthy(seed, count, &[], |_, _| {});
        let record: Vec<_> = (0..count).filter(|_| net.rng().random_bool(0.7)).collect();
        net.overwrite_record(&www(), record.clone());

        let off = net.rng().random_range(0..count);
        let is_planned = net.rng().random_bool(0.3);
        if is_planned {
            net.stop(off);
        } else {
            net.power_off(off);
        }
        net.run(40_000);

        let mut expected = if record == [off] { (0..count).collect() } else { record.clone() };
        expected.retain(|machine| *machine != off);
        assert_eq!(net.record(), names(expected), "seed {seed}: {record:?} without {off}, planned: {is_planned}");
    }
}

#[test]
fn record_without_the_dead_server_is_only_read() {
    for record in [&[][..], &[0]] {
        let mut net = never_healthy(1, 3, record, |_, _| {});
        net.power_off(2);
        net.run(400_000);

        let runs = net.runs();
        assert!((1..5).contains(&runs.len()) && runs.iter().all(|(.., run)| run.is_read_only), "{}", runs.len());
        assert!(net.node(0).status().receipts.is_empty());
    }
}

#[test]
fn record_with_a_part_of_a_servers_addresses_stays() {
    let mut net = never_healthy(1, 3, &[0, 1, 2], |_, _| {});
    net.start_with(1, |settings| settings.apps[0].publish.push("2001:db8::2".parse().unwrap()));
    net.set_apps(1, false);
    net.run(60_000);
    let before = net.addresses(&www());

    net.power_off(2);
    net.run(60_000);
    assert_eq!(net.addresses(&www()), before);
}

#[test]
fn backup_replaces_a_dead_primary() {
    let mut net =
        never_healthy(1, 2, &[0], |machine, settings| settings.apps[0].selection.priority = machine as u8 + 1);
    net.power_off(0);
    net.run(40_000);
    assert_eq!(net.record(), names([1]));
}

#[test]
fn broken_link_removes_nobody() {
    let mut net = never_healthy(1, 3, &[0, 1, 2], |_, _| {});
    net.cut_links([(0, 2)]);
    net.run(60_000);
    assert_eq!(net.record(), names(0..3));
}

#[test]
fn record_that_cannot_be_read_or_differs_between_its_names_stays() {
    let address = |machine| picored_sim::published(machine, 0)[0].to_string();
    let attributes = vec![
        ("dns-record".into(), "a.example.org".into()),
        ("dns-foreign".into(), address(0)),
        ("dns-foreign".into(), address(2)),
        ("dns-record".into(), "b.example.org".into()),
        ("dns-foreign".into(), address(1)),
        ("dns-foreign".into(), address(2)),
    ];

    for end in [RunEnd::Retry("status 500".into()), RunEnd::Done { changed: false, text: String::new(), attributes }] {
        let mut net = never_healthy(1, 3, &[0, 1, 2], |_, _| {});
        net.run_ends = (0..3).map(|machine| (machine, end.clone())).collect();
        net.power_off(2);
        net.run(60_000);

        let runs = net.runs();
        assert!(!runs.is_empty() && runs.iter().all(|(.., run)| run.is_read_only), "{end:?}");
    }
}

#[test]
fn record_stays_if_the_leader_cannot_read_that_of_another_handler() {
    let mut net = never_healthy(1, 3, &[0, 1, 2], |machine, settings| {
        if machine == 1 {
            settings.handlers.push(Handler { name: "other".parse().unwrap(), ..settings.handlers[0].clone() });
        }
    });
    assert_eq!(net.leader(), 0);

    net.power_off(2);
    net.run(60_000);
    assert_eq!(net.record(), names(0..3));
}

#[test]
fn stored_update_does_not_run_while_nothing_has_been_up_since_the_restart() {
    let mut net = Net::for_one_server();
    net.handlers.is_provider_down = true;
    net.start(0);
    net.run(30_000);
    assert!(!net.runs().is_empty());

    net.kill(0);
    net.trace.lines.clear();
    net.handlers.is_provider_down = false;
    net.start(0);
    net.set_apps(0, false);
    net.run(120_000);
    assert!(net.runs().is_empty(), "the handler would see no application");
    assert!(!net.outcomes().is_empty(), "the stored update has ended");

    net.set_apps(0, true);
    net.run_until("it is published", 30_000, |net| net.record() == names([0]));
}
