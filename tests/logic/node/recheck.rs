//! A change that the provider loses, or carries out late, is noticed soon.

use std::time::Duration;

use picored_core::config::Source;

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

#[test]
fn long_timeout_does_not_delay_the_repair_after_a_takeover() {
    let mut net = Net::new(1);
    net.configure(|it| {
        it.handlers[0].source = Source::Builtin("dns-cloudflare".into());
        it.handlers[0].timeout = Duration::from_secs(30);
    });
    net.settle(3);
    net.run(100_000);

    let dead = net.writer().unwrap();
    let others = names((0..3).filter(|machine| *machine != dead));
    net.kill(dead);
    net.run_until("the dead one is out", 30_000, |net| net.record() == others);
    net.run(3000);

    for within in [14_000, 21_000] {
        net.overwrite_record(&www(), 0..3);
        net.run_until("the late write is undone", within, |net| net.record() == others);
    }
}
