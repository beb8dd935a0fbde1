//! The uptime history of two servers, which cannot tell a split from a death at first.

use crate::pair::{Layout, pair};
use crate::setting::secs;
use crate::uptime::{is_about, only_outage, range};

#[test]
fn a_split_of_two_servers_is_unknown_time_and_no_outage() {
    for layout in [Layout::Equal, Layout::Backup] {
        for seconds in [15, 24, 70, 280] {
            let mut simulation = pair(1, layout, true);
            simulation.run(secs(100));
            simulation.close_site_paths(true);
            simulation.cut_links([(0, 1)]);
            simulation.run(secs(seconds));
            simulation.mend_all();
            simulation.close_site_paths(false);
            simulation.run(secs(100));

            for report in [0, 1].map(|machine| simulation.uptime(machine)) {
                assert_eq!(report.outages, [], "{layout:?}, {seconds} s, {}", report.node);
                assert!(range(&report).unknown_ms > (seconds - 10) * 1000, "{layout:?}, {seconds} s: {report:#?}");
            }
        }
    }
}

#[test]
fn the_survivor_of_two_servers_records_a_real_outage() {
    for (is_offline, seconds) in [(false, 70), (true, 70), (false, 1000)] {
        let mut simulation = pair(1, Layout::Equal, true);
        simulation.run(secs(100));
        if is_offline {
            let cuts = simulation.go_offline(&[1]);
            simulation.run(secs(seconds));
            simulation.go_online(&[1], &cuts);
        } else {
            simulation.power_off(1);
            simulation.run(secs(seconds));
            simulation.start(1);
        }
        simulation.run(secs(100));

        is_about(only_outage(&simulation).length_ms, seconds);
        assert_eq!(simulation.uptime(0).unknown, []);
    }
}

#[test]
fn a_late_link_and_a_later_split_erase_no_real_outage() {
    for (has_sites_closed, link_delay) in [(false, 20), (true, 5)] {
        let mut simulation = pair(1, Layout::Equal, true);
        simulation.run(secs(100));
        let cuts = simulation.go_offline(&[1]);
        simulation.run(secs(60));

        simulation.cut_links([(0, 1)]);
        simulation.close_site_paths(has_sites_closed);
        simulation.go_online(&[1], &cuts);
        simulation.run(secs(link_delay));
        simulation.mend_all();
        simulation.close_site_paths(false);
        simulation.run(secs(12));

        simulation.cut_links([(0, 1)]);
        simulation.close_site_paths(has_sites_closed);
        simulation.run(secs(30));
        simulation.mend_all();
        simulation.close_site_paths(false);
        simulation.run(secs(100));

        is_about(only_outage(&simulation).length_ms, 62);
    }
}
