//! A node starts from what the others have published, and a newer receipt stops runs that know less.

use std::time::Duration;

use crate::net::{Net, names, node_name, seeds, wanted, www};

#[test]
fn a_restarted_node_removes_nobody_that_others_keep_published() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 7);
        (3..7).for_each(|slot| net.set_apps(slot, false));
        net.run(60_000);
        assert_eq!(net.record().len(), 4, "failed checks leave half of seven: {:?}", net.record());
        net.trace.lines.clear();
        // Each node restarts in turn, the leader first.
        let runner = net.writer().unwrap();
        for slot in [runner].into_iter().chain((0..7).filter(|slot| *slot != runner)) {
            net.kill(slot);
            net.run(500);
            net.start(slot);
            net.set_apps(slot, slot < 3);
            net.run(30_000);
            let shown: Vec<_> = net.node(slot).decided(&www()).iter().map(ToString::to_string).collect();
            assert_eq!(shown, net.record(), "every node shows what is published");
        }
        assert!(net.runs().len() > 1, "another node has taken over");
        for (at, node, run) in net.runs() {
            assert!(wanted(run).len() >= 4, "{node} removes what is held, at {at} ms: {:?}", wanted(run));
        }
    }
}

/// Otherwise a runner whose clock is behind could not announce its changes.
#[test]
fn an_unchanged_receipt_keeps_its_time_on_all_nodes() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.run(60_000);
        let held = |net: &Net| (0..3).map(|slot| net.node(slot).status().receipts).collect::<Vec<_>>();
        let (before, runs) = (held(&net), net.runs().len());
        net.run(720_000);
        assert!(net.runs().len() > runs, "it has read the DNS record again");
        assert_eq!(held(&net), before);
        assert!(before.iter().all(|receipts| *receipts == before[0] && receipts.len() == 1));
    }
}

/// The run may have written before its node died.
#[test]
fn a_member_added_by_an_unfinished_run_stays_published() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let runner = net.writer().unwrap();
        let (flapping, newcomer) = ((runner + 1) % 5, (runner + 2) % 5);
        for good in [false, true, false, true] {
            assert!(net.record().contains(&node_name(flapping).to_string()) || good);
            net.set_apps(flapping, good);
            net.run(25_000);
        }
        assert!(!net.record().contains(&node_name(flapping).to_string()), "it has to be up for longer");
        net.handlers.slow.insert(runner);
        let adds = |net: &Net| {
            net.runs().last().is_some_and(|(.., run)| wanted(run).contains(&node_name(flapping).to_string()))
        };
        net.trace.lines.clear();
        net.run_until("it is added", 120_000, adds);
        net.run(100);
        net.kill(runner);
        net.kill(newcomer);
        net.run(100);
        net.start(newcomer);
        net.run(5_000);
        let published: Vec<_> = net.node(newcomer).decided(&www());
        assert!(published.contains(&node_name(flapping)), "{published:?}");
    }
}

#[test]
fn a_newcomer_does_not_publish_members_only_reported_back() {
    for seed in seeds(6) {
        let mut net = Net::new(seed);
        for slot in 0..5 {
            let mut settings = net.settings(slot);
            settings.governor.budget_ratio = 1.0;
            net.start_as(slot, settings);
        }
        net.run(30_000);
        net.pause_for(1, Duration::from_millis(108_000));
        net.run(20_000);
        net.kill(2);
        net.run(37_000);
        assert_eq!(net.record(), names([0, 3, 4]));
        net.kill(0);
        net.run(35_000);
        net.network.conditions.loss = 0.17;
        net.run(16_000);
        let disk = net.disk_mut(0);
        (disk.remembered, disk.receipts, disk.claimed) = Default::default();
        net.start(0);
        for _ in 0..100 {
            net.run(100);
            assert!(!net.record().contains(&names([2])[0]), "{:?} at {}", net.record(), net.ms());
        }
    }
}

/// The only member that could know has stood still since before the other one left.
#[test]
fn a_newcomer_does_not_publish_members_it_has_not_heard() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 3);
        net.pause_for(1, Duration::from_millis(60_000));
        net.run(20_000);
        net.leave(2);
        net.run_until("it is taken out", 20_000, |net| net.record() == names([0]));
        net.kill(0);
        while net.ms() < 90_000 {
            net.run(1000);
        }
        let disk = net.disk_mut(0);
        (disk.remembered, disk.receipts, disk.claimed) = Default::default();
        net.start(0);
        for _ in 0..100 {
            net.run(100);
            assert!(!net.record().contains(&names([2])[0]), "{:?} at {}", net.record(), net.ms());
        }
    }
}
