//! A change that the provider loses, or carries out late, is noticed soon.

use crate::net::{Net, names, www};

#[test]
fn a_lost_or_late_write_is_noticed_within_about_a_minute() {
    for late in [5_000, 60_000] {
        let mut net = Net::settled(1, 4);
        net.run(400_000);
        net.kill(2);
        net.run_until("the dead one is out", 20_000, |net| net.record() == names([0, 1, 3]));
        net.run(late);
        net.overwrite_record(&www(), 0..4);
        net.run(70_000 - late);
        assert_eq!(net.record(), names([0, 1, 3]), "{late}");
    }
}

#[test]
fn a_provider_that_loses_changes_is_asked_less_often() {
    let mut net = Net::settled(1, 3);
    net.run(400_000);
    net.kill(2);
    net.run(10_000);
    let before = net.runs().len();
    for _ in 0..3600 {
        net.overwrite_record(&www(), 0..3);
        net.run(1000);
    }
    // Twelve of these runs are regular ones.
    let runs = net.runs().len() - before;
    assert!((12..=18).contains(&runs), "{runs}");
}
