//! The leader's comparison of fresh checks, in the cases that the simulator does not draw: beats, lost requests, and
//! members of an earlier release.

use std::time::Duration;

use super::net::{Net, names, node_name, seeds, www};
use crate::config::Check;
use crate::protocol::node_state::{NodeState, Release};

fn leader(net: &Net) -> usize {
    (0..net.slots.len()).find(|slot| net.node(*slot).leads(net.now().at)).expect("one leads")
}

/// Each of three nodes beats every 15 s if `is_alive`, 5 s after the one before.
fn beat_for(net: &mut Net, seconds: usize, is_alive: impl Fn(usize) -> bool) {
    for slot in (0..3).cycle().take(seconds / 5) {
        let now = net.now();
        if is_alive(slot) {
            net.slots[slot].node.as_mut().unwrap().beat(now, &www(), &Ok(())).unwrap();
            net.drain(slot);
        }
        net.run(5000);
    }
}

#[test]
fn beats_that_stop_everywhere_remove_nobody() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        for slot in 0..3 {
            net.start_with(slot, |settings| {
                (settings.apps[0].check, settings.apps[0].rise) = (Check::Ttl(Duration::from_secs(40)), 1);
            });
        }
        beat_for(&mut net, 60, |_| true);
        net.trace.clear();
        beat_for(&mut net, 90, |_| false);
        beat_for(&mut net, 60, |_| true);
        assert!(!net.runs().is_empty());
        assert!(net.runs().iter().all(|(.., run)| run.snapshot.apps[&www()].endpoints.len() == 3));
        beat_for(&mut net, 45, |slot| slot != 1);
        assert_eq!(net.record, names([0, 2]), "one that stops alone leaves");
    }
}

#[test]
fn a_failed_server_leaves_although_the_leader_cannot_ask_it() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        let (leader, failed) = (leader(&net), (leader(&net) + 1) % 3);
        net.cut = [(leader.min(failed), leader.max(failed))].into();
        net.set_app(failed, false);
        net.run_until("it is out", 25_000, |net| net.record == names((0..3).filter(|slot| *slot != failed)));
    }
}

#[test]
fn a_server_of_an_earlier_release_is_not_asked() {
    let mut net = Net::settled(1, 3);
    let (leader, failed) = (leader(&net), (leader(&net) + 1) % 3);
    // Its check passes, so it would stay if it were asked.
    let known = &mut net.slots[leader].node.as_mut().unwrap().known;
    let mut record = known.node_states.get(&node_name(failed)).unwrap().clone();
    record.apps[0].state = crate::protocol::node_state::AppState::Down;
    let release = Release { major: 0, minor: 2, patch: 0 };
    known.merge_state(NodeState { release, sequence: record.sequence + 1, ..record });
    net.run_until("it is out", 1500, |net| net.record.len() == 2);
}

#[test]
fn requested_checks_do_not_shorten_the_time_for_a_restart() {
    let mut net = Net::new(1);
    for slot in 0..2 {
        net.start_with(slot, |settings| {
            settings.apps[0].retry_interval = Some(Duration::from_secs(slot as u64 * 19 + 1))
        });
    }
    net.run(60_000);
    (0..2).for_each(|slot| net.set_app(slot, false));
    net.run(35_000);
    let states: Vec<_> = net.node(0).status().members.into_iter().map(|it| it.apps[0].state.clone()).collect();
    assert_eq!((states, net.record.len()), (vec!["down".to_owned(), "up".to_owned()], 2));
}
