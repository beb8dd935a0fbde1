//! The only working server fails before a new one has been tested.

use picored_sim::Disk;

use super::new_address::prepared;
use super::{silent, v4};
use crate::net::{Net, names, www};
use crate::survivor::said;

type Step = fn(&mut Net);

const FAILURES: [(&str, Step, Step); 3] = [
    ("its application fails", |net| net.set_apps(0, false), |net| net.set_apps(0, true)),
    ("it dies", |net| net.kill(0), |net| net.start(0)),
    ("it is shut down", |net| net.stop(0), |net| net.start(0)),
];
/// Milliseconds after web2's first start.
const MOMENTS: [u64; 3] = [500, 2000, 6000];

/// web1 has the visitors, and web2 has just started. So has web1's daemon, unless `is_established`.
fn with_newcomer(is_established: bool, firewalls: Step) -> Net {
    let mut net = prepared(1, 2, |_| {});
    firewalls(&mut net);
    net.start(0);
    if is_established {
        net.run(60_000);
    } else {
        net.overwrite_record(&www(), [0]);
    }
    net.start(1);
    net
}

fn open_all(_: &mut Net) {}

fn close_web2(net: &mut Net) {
    net.checks.broken.insert(v4(1));
}

fn admit_only_a_cdn(net: &mut Net) {
    net.visits.paths.extend([((0, v4(1)), silent()), ((1, v4(0)), silent())]);
}

fn cases() -> impl Iterator<Item = (bool, u64)> {
    [true, false].into_iter().flat_map(|is_established| MOMENTS.map(|moment| (is_established, moment)))
}

#[test]
fn server_behind_a_closed_port_leaves_when_the_working_one_is_back() {
    for (is_established, moment) in cases() {
        for (failure, fail, recover) in FAILURES {
            for outage in [8000, 120_000] {
                let mut net = with_newcomer(is_established, close_web2);
                net.run(moment);
                fail(&mut net);
                net.run(outage);

                recover(&mut net);
                net.run(45_000);
                assert_eq!(net.record(), names([0]), "{is_established}: {failure} at {moment} for {outage}");
            }
        }
    }
}

#[test]
fn working_server_takes_over_and_stays() {
    for (is_established, moment) in cases() {
        for (failure, fail, recover) in FAILURES {
            for firewalls in [open_all, admit_only_a_cdn] {
                let mut net = with_newcomer(is_established, firewalls);
                net.run(moment);
                fail(&mut net);
                let case = format!("{is_established}: {failure} at {moment}");
                net.run_until(&case, 45_000, |net| net.record() == names([1]));

                recover(&mut net);
                for _ in 0..45 {
                    net.run(1000);
                    assert!(net.record().contains(&"web2".to_owned()), "{case}");
                }
                assert_eq!(net.record(), names(0..2), "{case}");
            }
        }
    }
}

#[test]
fn site_that_outlives_its_daemon_keeps_its_visitors() {
    for (is_established, moment) in cases() {
        for is_crash in [false, true] {
            let mut net = with_newcomer(is_established, close_web2);
            net.run(moment);
            net.end_daemon_only(0, is_crash);
            for _ in 0..120 {
                net.run(1000);
                assert_eq!(net.record(), names([0]), "{is_established}: at {moment}, crash: {is_crash}");
            }
        }
    }
}

#[test]
fn name_gets_its_first_record_although_one_daemon_has_ended() {
    for moment in MOMENTS {
        for is_crash in [false, true] {
            let mut net = prepared(1, 2, |_| {});
            (0..2).for_each(|machine| net.start(machine));
            net.run(moment);
            net.end_daemon_only(0, is_crash);
            net.run_until(&format!("at {moment}, crash: {is_crash}"), 30_000, |net| !net.record().is_empty());
        }
    }
}

#[test]
fn server_that_is_shutting_down_does_not_enter_the_first_record() {
    for moment in [2000, 3000] {
        let mut net = prepared(1, 2, |_| {});
        (0..2).for_each(|machine| net.start(machine));
        net.run(moment);
        net.end_daemon_only(0, false);
        net.run(2000);
        net.set_apps(0, false);

        net.run_until("a first record", 30_000, |net| !net.record().is_empty());
        assert_eq!(net.record(), names([1]), "at {moment}");
    }
}

#[test]
fn chat_hears_that_the_first_record_has_a_server_whose_daemon_is_stopped() {
    let mut net = prepared(1, 2, |_| {});
    (0..2).for_each(|machine| net.start(machine));
    net.run(3000);
    net.end_daemon_only(0, false);
    net.run(60_000);

    assert_eq!(net.record(), names([0]));
    assert_eq!((net.chat().len(), said(&net, "Update: web1 is back in DNS")), (2, 1), "{:#?}", net.chat());
}

#[test]
fn notice_before_the_first_record_does_not_blame_a_check_that_passes() {
    let mut net = with_newcomer(false, admit_only_a_cdn);
    net.run(6000);
    net.stop(0);
    net.run(30_000);

    assert_eq!(said(&net, "while it is testing new servers"), 1, "{:#?}", net.chat());
    assert_eq!(said(&net, "until the check passes"), 0);
}

/// Its firewall admits only a CDN, so it would fail a test.
#[test]
fn published_server_that_has_lost_its_disk_stays() {
    let mut net = prepared(1, 2, |_| {});
    net.configure(|template| template.seeds = 2);
    (0..2).for_each(|machine| net.start(machine));
    net.run(60_000);
    close_web2(&mut net);

    net.kill(1);
    *net.disk_mut(1) = Disk::default();
    net.start(1);
    for _ in 0..120 {
        net.run(1000);
        assert_eq!(net.record(), names(0..2));
    }
}
