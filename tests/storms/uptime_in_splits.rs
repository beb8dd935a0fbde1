//! The uptime history of three servers, of which one is cut off from the others and may still have visitors.

use picored_sim::Simulation;

use crate::setting::{secs, seeds};
use crate::uptime::{is_about, loss_matches, only_outage, range, range_has_the_truth, reported_loss, site, site_with};

fn split(simulation: &mut Simulation, machine: usize, seconds: u64) {
    let cuts = simulation.cut_off(machine);
    simulation.run(secs(seconds));
    simulation.mend(&cuts);
    simulation.run(secs(100));
}

fn lose_uplink(simulation: &mut Simulation, seconds: u64) {
    let cuts = simulation.go_offline(&[2]);
    simulation.run(secs(seconds));
    simulation.go_online(&[2], &cuts);
    simulation.run(secs(100));
}

#[test]
fn a_split_that_costs_no_visit_is_not_reported_as_a_loss() {
    for seed in seeds(3) {
        for (machine, seconds) in [(0, 45), (1, 45), (2, 45), (2, 280)] {
            let mut simulation = site_with(seed, |_| {});
            split(&mut simulation, machine, seconds);

            assert!(simulation.lost_visits() < 0.001);
            range_has_the_truth(&simulation, "a split");

            let report = simulation.uptime((machine + 1) % 3);
            assert_eq!(reported_loss(&report), 0.0);
            // A third of the visits go to that server, and they fade within one TTL after its removal.
            is_about(range(&report).unknown_ms, 11);
            assert_eq!(report.outages[0].text, "the server was unreachable (visitors may have reached it)");
            is_about(report.outages[0].length_ms, seconds);
            is_about(report.outages[0].dns_after_ms.unwrap(), 5);
        }
    }
}

#[test]
fn a_failed_uplink_is_no_split() {
    // The alert about the majority is first tried within these times.
    for seconds in (30..48).chain([200]) {
        let mut simulation = site_with(seconds, |_| {});
        lose_uplink(&mut simulation, seconds);

        let report = simulation.uptime(0);
        assert_eq!(range(&report).unknown_ms, 0, "{seconds} s");
        assert!(reported_loss(&report) > 5.0, "{seconds} s");
    }
}

#[test]
fn a_vpn_that_returns_after_the_uplink_hides_no_loss() {
    let mut simulation = site();
    let cuts = simulation.go_offline(&[2]);
    simulation.run(secs(90));
    simulation.go_online(&[2], &cuts);
    split(&mut simulation, 2, 120);

    loss_matches(&simulation);
}

#[test]
fn splits_hide_no_loss_before_or_after_them() {
    let mut simulation = site();
    lose_uplink(&mut simulation, 70);
    split(&mut simulation, 2, 70);
    simulation.run(secs(600));
    lose_uplink(&mut simulation, 70);
    simulation.run(secs(600));

    // The new process counts its splits from zero.
    simulation.power_off(2);
    simulation.run(secs(70));
    simulation.start(2);
    simulation.run(secs(100));

    loss_matches(&simulation);
}

#[test]
fn a_split_hides_no_failed_check() {
    for failing in [1, 2] {
        let mut simulation = site();
        simulation.cut_off(2);
        simulation.set_apps(failing, false);
        simulation.run(secs(90));
        simulation.set_apps(failing, true);
        simulation.mend_all();
        simulation.run(secs(100));

        loss_matches(&simulation);
    }
}

#[test]
fn the_split_of_a_server_without_visitors_leaves_the_site_known() {
    let mut simulation = site_with(1, |it| it.priorities = vec![2, 1, 3]);
    split(&mut simulation, 2, 70);

    is_about(only_outage(&simulation).length_ms, 70);
    assert_eq!(range(&simulation.uptime(0)).unknown_ms, 0);
}

#[test]
fn an_outage_that_lasts_is_on_disk_after_five_minutes() {
    let mut simulation = site();
    simulation.power_off(2);
    simulation.run(secs(60));
    assert!(
        simulation.disk(0).uptime.iter().map(|it| it.length).sum::<u64>() > 55_000,
        "the time before it need not wait"
    );

    simulation.run(secs(250));
    simulation.power_off(0);

    assert!(only_outage(&simulation).length_ms > 250_000);
}
