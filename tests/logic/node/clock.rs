//! Setting the clock neither ends nor extends what an operator orders for a time.

use std::time::Duration;

use picored_core::types::name::HoldName;

use crate::net::{Net, names};

const HOUR_MS: i64 = 3_600_000;
const LIMIT: Duration = Duration::from_secs(600);

#[test]
fn maintenance_lasts_its_real_time_when_the_clock_is_set() {
    for set in [HOUR_MS, -HOUR_MS] {
        let mut net = Net::settled(1, 3);
        net.maintain(1, true, Some(LIMIT)).unwrap();
        net.run(100_000);
        net.shift_clocks(set);
        net.run(480_000);
        assert_eq!(net.record(), names([0, 2]), "{set}: it has not ended yet");
        net.run(40_000);
        assert_eq!(net.record(), names([0, 1, 2]), "{set}: it has ended");
    }
}

#[test]
fn maintenance_ordered_after_a_clock_change_lasts_its_full_time() {
    for set in [HOUR_MS, -HOUR_MS] {
        let mut net = Net::settled(1, 3);
        net.shift_clocks(set);
        let until = net.maintain(1, true, Some(LIMIT)).unwrap().apps[0].1.until;
        assert_eq!(until, Some(net.now().wall.after(LIMIT)));
        net.run(580_000);
        assert_eq!(net.record(), names([0, 2]), "{set}");
        net.run(40_000);
        assert_eq!(net.record(), names([0, 1, 2]), "{set}");
    }
}

#[test]
fn a_hold_lasts_its_real_time_when_the_clock_is_set() {
    let mut net = Net::settled(1, 3);
    let (now, name) = (net.now(), HoldName::new("www").unwrap());
    net.node_mut(0).hold(now, &name, Some(LIMIT)).unwrap();
    net.flush(0);
    net.shift_clocks(HOUR_MS);
    net.run(61_000);
    assert_eq!(net.disk(0).held[0].1, Some(now.wall.after(LIMIT + Duration::from_secs(3600))));
    assert_eq!(net.node(0).status().operator_holds.len(), 1);
    net.run(541_000);
    assert_eq!(net.node(0).status().operator_holds, []);
}

#[test]
fn after_a_reboot_the_clock_decides_when_maintenance_ends() {
    let mut net = Net::settled(1, 3);
    net.maintain(1, true, Some(LIMIT)).unwrap();
    net.run(100_000);
    net.power_off(1);
    // The machine's clock is an hour behind at first.
    net.shift_clocks(-HOUR_MS);
    net.start(1);
    net.run(60_000);
    net.shift_clocks(HOUR_MS);
    net.run(400_000);
    assert_eq!(net.record(), names([0, 2]));
    net.run(100_000);
    assert_eq!(net.record(), names([0, 1, 2]));
}
