//! `picored chosen` on two servers that reach each other's site, but not each other's daemon.

use std::time::Duration;

use picored_core::config::Mode;
use picored_core::node::JobVerdict;
use picored_sim::Invariant;

use crate::net::{Net, node_name, seeds_with_variants};
use crate::survivor::{equal, site};

fn with_jobs(mut net: Net) -> Net {
    net.schedule_jobs(Duration::from_secs(1));
    net.run(15_000);
    net
}

fn verdict(net: &Net, machine: usize) -> &JobVerdict {
    &net.jobs.verdicts[&machine].1
}

/// Waits until `chosen` has the job and the other server says that it cannot reach that one. That must last.
#[track_caller]
fn agree_on(net: &mut Net, chosen: usize) {
    let silent = JobVerdict::Silent(node_name(chosen));
    let is_agreed = |net: &Net| *verdict(net, chosen) == JobVerdict::Chosen && *verdict(net, 1 - chosen) == silent;
    net.run_until("both choose the same server", 90_000, is_agreed);
    net.run(120_000);
    assert!(is_agreed(net), "{:?}", net.jobs.verdicts);
    assert_never_twice(net);
}

#[track_caller]
fn assert_never_twice(net: &Net) {
    let twice = net.violations().iter().find(|it| it.invariant == Invariant::OneChosen);
    assert_eq!(twice, None);
}

#[track_caller]
fn takes_over(net: &mut Net, machine: usize) {
    net.run_until("the other one is chosen", 45_000, |net| *verdict(net, machine) == JobVerdict::Chosen);
    assert_never_twice(net);
}

#[test]
fn both_choose_the_same_server_whichever_led_or_had_the_job() {
    for seed in seeds_with_variants(4, 2) {
        for (has_moved, restarted) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
            let mut net = with_jobs(equal(seed));
            // The other one leads afterwards.
            net.stop(restarted);
            net.run(20_000);
            net.start(restarted);
            net.run(60_000);
            let holder = usize::from(has_moved);
            net.set_apps(1 - holder, false);
            takes_over(&mut net, holder);
            net.set_apps(1 - holder, true);
            net.run(120_000);

            net.cut([(0, 1)]);
            agree_on(&mut net, 0);

            net.power_off(0);
            takes_over(&mut net, 1);
        }
    }
}

#[test]
fn the_published_server_keeps_the_job_although_its_name_comes_second() {
    for mode in [Mode::All, Mode::Single] {
        let mut net = with_jobs(site(1, 2, &[2, 1], mode, true));
        net.cut([(0, 1)]);
        agree_on(&mut net, 1);
    }
}

#[test]
fn a_server_that_restarts_in_the_split_still_agrees() {
    for (priorities, chosen) in [([1, 1], 0), ([2, 1], 1)] {
        for restarted in 0..2 {
            let mut net = with_jobs(site(1, 2, &priorities, Mode::All, true));
            net.cut([(0, 1)]);
            agree_on(&mut net, chosen);

            net.kill(restarted);
            net.start(restarted);
            net.jobs.verdicts.insert(restarted, (Default::default(), JobVerdict::NoLeader));
            agree_on(&mut net, chosen);
        }
    }
}

#[test]
fn the_job_follows_a_failure_and_a_recovery_in_the_split() {
    let mut net = with_jobs(equal(2));
    net.cut([(0, 1)]);
    agree_on(&mut net, 0);

    net.set_apps(0, false);
    takes_over(&mut net, 1);
    net.run(120_000);

    net.set_apps(0, true);
    agree_on(&mut net, 0);
}

#[test]
fn a_server_that_failed_before_the_split_leaves_the_job_to_the_other_after_its_recovery() {
    let mut net = with_jobs(equal(2));
    net.set_apps(0, false);
    takes_over(&mut net, 1);

    net.cut([(0, 1)]);
    net.run(30_000);
    net.set_apps(0, true);
    agree_on(&mut net, 1);
}

#[test]
fn a_server_whose_daemon_has_stopped_or_crashed_is_no_candidate() {
    for is_crash in [false, true] {
        let mut net = with_jobs(equal(2));
        net.end_daemon_only(0, is_crash);
        takes_over(&mut net, 1);
        net.run(120_000);
        assert_eq!(*verdict(&net, 1), JobVerdict::Chosen);
    }
}

#[test]
fn a_crash_during_the_split_shows_when_the_link_is_back() {
    let mut net = with_jobs(equal(2));
    net.cut([(0, 1)]);
    agree_on(&mut net, 0);

    net.end_daemon_only(0, true);
    net.run(60_000);
    assert_eq!(*verdict(&net, 1), JobVerdict::Silent(node_name(0)));

    net.mend_all();
    takes_over(&mut net, 1);
}
