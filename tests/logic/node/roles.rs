//! Only a publisher has a say in DNS and drains, and neither a report nor an upgrade makes a handler one.

use picored_core::config::Handler;
use picored_core::types::event::RunEnd;
use picored_core::types::role::StoredRole;
use picored_sim::version;

use crate::net::{Net, www};

fn report() -> RunEnd {
    let attributes = [("dns-record", "a.example.org"), ("dns-ttl", "3600"), ("unusable-member", "web9")];
    RunEnd::Done {
        changed: false,
        text: String::new(),
        attributes: attributes.map(|(k, v)| (k.into(), v.into())).into(),
    }
}

/// A site whose handler has no hint of its role in the config. The versions with these marks report records.
fn site(reporting: &[u8], change: fn(&mut Handler)) -> Net {
    let mut net = Net::new(1);
    net.configure(|it| {
        it.handlers[0].config.clear();
        change(&mut it.handlers[0]);
    });
    net.handlers.bad_versions.extend(reporting.iter().map(|mark| (version(*mark), report())));
    net.settle(3);
    net
}

/// The same, on whose servers the handler has earned the role under an earlier release.
fn site_with_earned_role(reporting: &[u8], change: fn(&mut Handler)) -> Net {
    let mut net = site(reporting, change);
    for machine in 0..3 {
        net.kill(machine);
        let role = StoredRole { has_reported: true, ..StoredRole::default() };
        net.disk_mut(machine).roles.insert("dns".parse().unwrap(), role);
        net.start(machine);
    }
    net.run(320_000);
    net
}

fn upgrade_and_restart(net: &mut Net) {
    (0..3).for_each(|machine| net.upgrade(machine, &"dns".parse().unwrap(), 2));
    net.run(5000);
    (0..3).for_each(|machine| net.kill(machine));
    net.settle(3);
}

#[track_caller]
fn assert_publishes(net: &Net, expected: bool) {
    for status in (0..net.len()).map(|machine| net.node(machine).status()) {
        assert!(status.handlers.iter().all(|it| it.role.publishes == expected), "{status:?}");
        assert_eq!([!status.dns.is_empty(), !status.receipts.is_empty()], [expected; 2], "{status:?}");
    }
}

fn is_ignored(net: &Net) -> bool {
    (0..3).any(|machine| net.node(machine).status().handlers[0].role.reports_ignored)
}

fn has_note(net: &Net, machine: usize) -> bool {
    net.node(machine).status().notes.iter().any(|it| it.kind == "role" && it.remedy.contains("publishes = true"))
}

#[test]
fn new_handler_cannot_earn_the_role_by_its_reports() {
    let net = site(&[1], |_| {});
    assert_publishes(&net, false);
    assert!(is_ignored(&net) && !has_note(&net, 0) && net.node(0).passed_over(&www()).is_empty());
}

#[test]
fn earned_role_outlasts_an_upgrade_and_has_a_note_until_the_section_decides() {
    let mut net = site_with_earned_role(&[1, 2], |_| {});
    upgrade_and_restart(&mut net);
    assert_publishes(&net, true);
    assert!(!is_ignored(&net) && (0..3).all(|machine| has_note(&net, machine)));
    for machine in 0..3 {
        let mut config = net.running_config(machine);
        config.handlers[0].publishes = Some(true);
        net.reconfigure(machine, config).unwrap();
        assert!(!has_note(&net, machine));
    }
}

#[test]
fn earned_role_needs_a_grant_that_writes() {
    let net = site_with_earned_role(&[], |handler| handler.http.clear());
    assert_publishes(&net, false);
    assert!(!has_note(&net, 0));
}

#[test]
fn upgrade_gains_the_role_only_from_its_section() {
    let mut net = site(&[2], |_| {});
    upgrade_and_restart(&mut net);
    // This node lacks the handler, and learns its role from the others.
    net.start_with(3, |settings| settings.handlers.clear());
    net.run(20_000);
    assert_publishes(&net, false);
    assert!(is_ignored(&net) && net.node(0).passed_over(&www()).is_empty());
    for machine in 0..3 {
        let mut config = net.running_config(machine);
        config.handlers[0].publishes = Some(true);
        net.reconfigure(machine, config).unwrap();
    }
    net.run(10_000);
    assert_publishes(&net, true);
    assert!(!is_ignored(&net));
}

#[test]
fn section_can_deny_the_role() {
    let net = site(&[1], |handler| handler.publishes = Some(false));
    assert_publishes(&net, false);
    assert!(!is_ignored(&net));
}

#[test]
fn only_a_publisher_fails_as_an_update() {
    let changes: [(fn(&mut Handler), _); 2] = [(|_| {}, 0), (|it| it.publishes = Some(true), 1)];
    for (change, expected) in changes {
        let mut net = site(&[], change);
        net.run_ends = (0..3).map(|machine| (machine, RunEnd::Retry("status 503".into()))).collect();
        net.maintain(1, true, None).unwrap();
        net.run(20_000);
        let status = net.node(1).status();
        assert_eq!(status.failed_updates.len(), expected);
        assert_eq!(status.may_be_published_here(|_| true).is_some(), expected == 1);
    }
}
