//! The leader's comparison of fresh checks, in the cases that storms do not draw: beats and lost requests.

use std::time::Duration;

use picored_core::config::Check;

use crate::net::{Net, names, seeds, wanted, www};

fn leader(net: &Net) -> usize {
    (0..net.len()).find(|slot| net.node(*slot).leads(net.now().at)).expect("one leads")
}

/// Each of three nodes beats every 15 s if `is_alive`, 5 s after the one before.
fn beat_for(net: &mut Net, seconds: usize, is_alive: impl Fn(usize) -> bool) {
    for slot in (0..3).cycle().take(seconds / 5) {
        let now = net.now();
        if is_alive(slot) {
            net.node_mut(slot).beat(now, &www(), &Ok(())).unwrap();
            net.flush(slot);
        }
        net.run(5000);
    }
}

#[test]
fn beats_that_stop_everywhere_remove_nobody() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        for slot in 0..3 {
            net.start_with(slot, |settings| {
                (settings.apps[0].check, settings.apps[0].rise) = (Check::Ttl(Duration::from_secs(40)), 1);
            });
        }
        beat_for(&mut net, 60, |_| true);
        net.trace.lines.clear();
        beat_for(&mut net, 90, |_| false);
        beat_for(&mut net, 60, |_| true);
        assert!(!net.runs().is_empty());
        assert!(net.runs().iter().all(|(.., run)| run.snapshot.apps[&www()].endpoints.len() == 3));
        beat_for(&mut net, 45, |slot| slot != 1);
        assert_eq!(net.record(), names([0, 2]), "one that stops alone leaves");
    }
}

#[test]
fn a_failed_server_leaves_although_the_leader_cannot_ask_it() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let (leader, failed) = (leader(&net), (leader(&net) + 1) % 3);
        net.cut([(leader.min(failed), leader.max(failed))]);
        net.set_apps(failed, false);
        net.run_until("it is out", 25_000, |net| net.record() == names((0..3).filter(|slot| *slot != failed)));
    }
}

#[test]
fn requested_checks_do_not_shorten_the_time_for_a_restart() {
    let mut net = Net::new(1);
    for slot in 0..2 {
        net.start_with(slot, |settings| {
            settings.apps[0].retry_interval = Some(Duration::from_secs(slot as u64 * 19 + 1));
        });
    }
    net.run(60_000);
    (0..2).for_each(|slot| net.set_apps(slot, false));
    net.run(35_000);
    let states: Vec<_> = net.node(0).status().members.into_iter().map(|it| it.apps[0].state.to_string()).collect();
    assert_eq!((states, net.record().len()), (vec!["down".to_owned(), "up".to_owned()], 2));
}

#[test]
fn a_failed_server_leaves_although_the_others_fail_every_second_check() {
    let mut net = Net::settled(1, 2);
    net.checks.flapping.insert(1);
    net.set_apps(0, false);
    net.run_until("it is out", 80_000, |net| net.record() == names([1]));
}

#[test]
fn a_restarted_server_that_has_not_beaten_yet_counts_as_healthy() {
    let mut net = Net::new(1);
    let start = |net: &mut Net, slot| {
        net.start_with(slot, |it| (it.apps[0].check, it.apps[0].rise) = (Check::Ttl(Duration::from_secs(300)), 1));
    };
    (0..3).for_each(|slot| start(&mut net, slot));
    beat_for(&mut net, 30, |_| true);
    for slot in 0..2 {
        start(&mut net, slot);
        net.run(15_000);
    }
    for _ in 0..3 {
        net.with_node(2, |node, now| node.beat(now, &www(), &Err("broken".into()))).unwrap();
    }
    net.run_until("it is out", 35_000, |net| net.record() == names(0..2));
}

#[test]
fn servers_that_reboot_during_a_shared_failure_return_to_the_record() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.checks.failing = (0..3).map(|slot| (slot, www())).collect();
        net.run(30_000);
        for slot in 0..3 {
            net.stop(slot);
            net.run(20_000);
            assert_eq!(net.record(), names((0..3).filter(|other| *other != slot)));
            net.start(slot);
            net.run_until("it is back", 40_000, |net| net.record() == names(0..3));
            net.run(10_000);
        }
    }
}

#[test]
fn a_server_that_stays_broken_does_not_return_at_every_stall() {
    let mut net = Net::settled(1, 3);
    net.set_apps(0, false);
    net.run_until("it is out", 20_000, |net| net.record() == names(1..3));
    let has_returned = [(); 4].map(|()| {
        net.trace.lines.clear();
        (1..3).for_each(|slot| net.set_apps(slot, false));
        net.run(15_000);
        (1..3).for_each(|slot| net.set_apps(slot, true));
        net.run(30_000);
        net.runs().iter().any(|(.., run)| wanted(run).len() == 3)
    });
    assert_eq!(has_returned, [true, true, false, false], "only within a minute of its removal");
}
