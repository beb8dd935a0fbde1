//! The daemon ends on the only server whose site works.

use picored_core::config::{App, Mode};
use picored_core::types::visit::Reply;
use picored_sim::{Simulation, published};

use crate::net::{Net, names};
use crate::survivor::{assert_no_writes, site};

/// Breaks the site on all servers but one.
fn break_all_but(net: &mut Net, working: usize) {
    net.run(70_000);
    for machine in (0..net.len()).filter(|machine| *machine != working) {
        net.set_apps(machine, false);
        net.run(70_000);
    }
    assert_eq!(net.record(), names([working]));
    net.trace.lines.clear();
}

fn servers(count: usize, mode: Mode) -> Net {
    let mut net = site(2, count, &[], mode, count == 2);
    break_all_but(&mut net, 0);
    net
}

#[test]
fn server_stays_alone_until_its_site_is_off() {
    for (count, is_crash) in [(2, false), (2, true), (3, false), (3, true), (5, true)] {
        let mut net = servers(count, Mode::All);
        net.end_daemon_only(0, is_crash);
        net.run(400_000);
        assert_no_writes(&net);
        for machine in 1..count {
            assert_eq!(net.node(machine).status().holds[0].reason, "site-answers");
        }

        net.power_off(0);
        net.run_until("the others replace it", 20_000, |net| net.record() == names(1..count));
    }
}

#[test]
fn node_without_the_application_follows_the_visits_of_the_others() {
    let mut net = Net::new(1);
    net.start_with(0, |settings| settings.apps.clear());
    net.start(1);
    net.start(2);
    break_all_but(&mut net, 1);

    net.end_daemon_only(1, true);
    net.run(60_000);
    assert_eq!(net.leader(), 0);
    assert_no_writes(&net);

    net.power_off(1);
    net.run_until("the other server replaces it", 20_000, |net| net.record() == names([2]));
}

#[test]
fn server_stays_through_a_restart_of_the_others_until_its_site_is_off() {
    for is_crash in [false, true] {
        let mut net = servers(3, Mode::All);
        net.end_daemon_only(0, is_crash);
        for machine in [1, 2] {
            net.run(60_000);
            net.stop_for_restart(machine);
            Simulation::start(&mut net, machine);
        }

        net.run(120_000);
        assert_eq!(net.record(), names([0]), "{}", net.trace());

        net.power_off(0);
        net.run_until("the others replace it", 20_000, |net| net.record() == names([1, 2]));
    }
}

#[test]
fn server_that_cannot_be_visited_stays_beside_the_failing_ones() {
    for (count, is_crash) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut net = Net::new(1);
        net.set_witness(count == 2);
        for visitor in 1..count {
            net.visits.paths.insert((visitor, published(0, 0)[0]), Reply::Silent("timed out".into()));
        }
        net.settle(count);
        break_all_but(&mut net, 0);

        net.end_daemon_only(0, is_crash);
        net.run(400_000);
        assert_eq!(net.record(), names(0..count), "{count} {is_crash}");
    }
}

#[test]
fn server_leaves_when_another_is_healthy_and_is_not_added_back() {
    let mut net = servers(3, Mode::All);
    net.end_daemon_only(0, false);
    net.run(60_000);

    for is_healthy in [true, false] {
        net.set_apps(1, is_healthy);
        net.run(90_000);
        assert_eq!(net.record(), names([1]));
    }
}

#[test]
fn server_leaves_when_a_stranger_answers_in_its_place() {
    let mut net = servers(3, Mode::All);
    net.end_daemon_only(0, true);
    net.run(60_000);

    net.visits.digests.insert(published(0, 0)[0], Some(7));
    net.run_until("the others replace it", 20_000, |net| net.record() == names([1, 2]));
}

#[test]
fn server_does_not_stay_against_an_order_or_a_failed_check_or_in_the_single_mode() {
    type Step = fn(&mut Net);
    let nothing: Step = |_| {};
    let cases: [(Mode, Step, Step); 4] = [
        (Mode::Single, nothing, nothing),
        (Mode::All, |net| drop(net.maintain(0, true, None).unwrap()), nothing),
        (Mode::All, |net| net.set_apps(0, false), |net| net.set_apps(0, true)),
        (Mode::All, nothing, |net| net.forget(1, 0).unwrap()),
    ];

    for (index, (mode, before, after)) in cases.into_iter().enumerate() {
        let mut net = servers(3, mode);
        net.visits.replies.insert(published(0, 0)[0], Reply::Status(200));
        before(&mut net);
        net.run(30_000);

        net.end_daemon_only(0, false);
        net.run(30_000);
        after(&mut net);
        net.run(30_000);
        assert!(!net.record().contains(&"web1".to_owned()), "case {index}");
    }
}

#[test]
fn visits_reach_the_leader_however_many_checks_fail() {
    let mut net = Net::new(1);
    net.configure(|template| {
        for number in 0..12 {
            template.apps.push(App { name: format!("site{number}").parse().unwrap(), ..template.apps[0].clone() });
        }
    });
    net.start_with(0, |settings| settings.apps.clear());
    net.start(1);
    net.start(2);
    break_all_but(&mut net, 1);

    net.end_daemon_only(1, true);
    net.run(60_000);
    assert_eq!(net.leader(), 0);
    assert_no_writes(&net);
}
