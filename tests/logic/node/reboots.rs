//! A stop takes the addresses out and keeps the vote.

use picored_core::config::Profile;

use picored_sim::published;

use crate::net::{Net, address, names, node_name, seeds_with_variants, www};

fn leaders(net: &Net) -> Vec<usize> {
    let leads = |slot: &usize| net.is_running(*slot) && net.node(*slot).leads(net.now().at);
    (0..net.len()).filter(leads).collect()
}

fn stop(net: &mut Net, slots: &[usize]) {
    slots.iter().for_each(|slot| net.stop(*slot));
    net.run_until("they have ended", 6000, |net| slots.iter().all(|slot| net.has_left(*slot)));
}

fn split(net: &mut Net, one: &[usize], other: &[usize]) {
    net.cut(one.iter().flat_map(|a| other.iter().map(move |b| (*a.min(b), *a.max(b)))));
}

/// Checks `holds` ten times a second.
fn watch(net: &mut Net, seconds: u64, holds: impl Fn(&Net)) {
    for _ in 0..seconds * 10 {
        net.run(100);
        holds(net);
    }
}

#[test]
fn each_stop_takes_the_address_out_within_two_seconds() {
    for profile in [Profile::Lan, Profile::Wan] {
        for [first, second, last] in [[0, 1, 2], [1, 0, 2], [1, 2, 0]] {
            let mut net = Net::new(1);
            (0..3).for_each(|slot| net.start_with(slot, |settings| settings.profile = profile));
            net.run(120_000);
            for (slot, left) in [(first, 2), (second, 1)] {
                net.stop(slot);
                net.run_until("it is out, and has ended", 2000, |net| net.record().len() == left && net.has_left(slot));
                net.run(5000);
            }
            assert_eq!(net.record(), names([last]));
        }
    }
}

#[test]
fn servers_that_stop_together_leave_dns_and_keep_their_votes() {
    for seed in seeds_with_variants(6, 3) {
        let mut net = Net::settled(seed, 3);
        let last = (seed % 3) as usize;
        let two: Vec<_> = (0..3).filter(|slot| *slot != last).collect();
        stop(&mut net, &two);
        assert_eq!(net.record(), names([last]));
        net.run(10_000);
        let status = net.node(last).status();
        assert_eq!((status.quorum, status.known_size, status.missing_votes), (false, 3, names(two.clone())));

        split(&mut net, &[last], &two);
        two.iter().for_each(|slot| net.start(*slot));
        watch(&mut net, 40, |net| assert!(!leaders(net).contains(&last)));
        assert_eq!(net.record(), names(two));
    }
}

#[test]
fn the_survivor_of_two_acts_alone_after_a_stop() {
    for (stopping, survivor) in [(0, 1), (1, 0)] {
        let mut net = Net::settled(1, 2);
        stop(&mut net, &[stopping]);
        net.run(10_000);
        assert_eq!((leaders(&net), &net.record()), (vec![survivor], &names([survivor])));
        split(&mut net, &[0], &[1]);
        net.start(stopping);
        watch(&mut net, 40, |net| assert_eq!(leaders(net), [survivor]));
    }
}

#[test]
fn forgetting_stopped_servers_restores_the_majority() {
    let mut net = Net::settled(1, 3);
    stop(&mut net, &[1, 2]);
    net.run(10_000);
    assert_eq!(leaders(&net), [0; 0]);
    for slot in [1, 2] {
        let now = net.now();
        net.node_mut(0).forget(now, &node_name(slot)).unwrap();
        net.flush(0);
    }
    assert_eq!(net.disk(0).remembered, [(node_name(0), address(0))]);
    net.run_until("it leads alone", 10_000, |net| leaders(net) == [0]);
}

#[test]
fn a_vote_ends_an_hour_after_the_stop_and_does_not_return_with_the_server() {
    let mut net = Net::settled(1, 5);
    stop(&mut net, &[3, 4]);
    net.run(3_590_000);
    assert_eq!(net.node(2).status().missing_votes, names([3, 4]));
    net.run(20_000);
    assert_eq!((net.node(2).status().known_size, net.disk(2).remembered.len()), (3, 3));

    // These three would be a majority of the five that two of them remember.
    stop(&mut net, &[2]);
    split(&mut net, &[0, 1], &[2, 3, 4]);
    (2..5).for_each(|slot| net.start(slot));
    watch(&mut net, 90, |net| assert!(leaders(net).iter().all(|slot| *slot < 2)));
    net.mend_all();
    net.run_until("all are back", 60_000, |net| net.record() == names(0..5));
}

#[test]
fn a_leave_is_on_the_disk_at_once_and_a_stop_changes_nothing_there() {
    let mut net = Net::settled(1, 4);
    stop(&mut net, &[2]);
    net.leave(3);
    net.run(200);
    let kept: Vec<_> = (0..3).map(|slot| (node_name(slot), address(slot))).collect();
    assert_eq!([&net.disk(0).remembered, &net.disk(1).remembered], [&kept; 2]);
}

#[test]
fn a_server_that_does_not_return_from_a_power_cut_leaves_in_the_usual_time() {
    let mut net = Net::settled(1, 3);
    (0..3).for_each(|slot| net.kill(slot));
    (0..2).for_each(|slot| net.start(slot));
    net.run_until("there is a leader", 30_000, |net| !leaders(net).is_empty());
    let is_removed = |net: &Net| {
        net.runs().last().is_some_and(|(.., run)| run.snapshot.apps[&www()].claimed.contains(&published(2, 0)[0]))
    };
    net.trace.lines.clear();
    watch(&mut net, 4, |net| assert!(!is_removed(net), "it may be a little late"));
    net.run_until("its address is removed", 4000, is_removed);
}

#[test]
fn after_a_power_cut_an_unchecked_server_is_where_it_was() {
    for was_in in [true, false] {
        let mut net = Net::settled(1, 3);
        net.set_apps(2, was_in);
        net.run(30_000);
        (0..3).for_each(|slot| net.kill(slot));
        (0..2).for_each(|slot| net.start(slot));
        net.run_until("there is a leader", 30_000, |net| !leaders(net).is_empty());
        net.run(1000);
        net.checks.failing = [(2, www())].into();
        net.start(2);
        let is_in = |net: &Net| net.node(leaders(net)[0]).decided(&www()).len() == 3;
        net.run_until("it is known", 2000, |net| {
            net.node(0).status().members.get(2).is_some_and(|it| !it.apps.is_empty())
        });
        net.run(300);
        assert_eq!(is_in(&net), was_in);
        net.run_until("its check has failed", 20_000, |net| !is_in(net));
    }
}

#[test]
fn a_new_leader_makes_the_recheck_of_the_old_one() {
    let mut net = Net::settled(1, 3);
    net.run(70_000);
    let old = leaders(&net)[0];
    net.kill(old);
    net.start(old);
    net.run(40_000);
    // The provider carries out a request of the old leader.
    net.overwrite_record(&www(), [0]);
    net.run_until("it is corrected", 40_000, |net| net.record() == names(0..3));
}

#[test]
fn a_stopped_server_outlasts_its_vote_and_a_restart_of_another_until_it_is_forgotten() {
    let mut net = Net::settled(1, 4);
    stop(&mut net, &[3]);
    net.run(3_700_000);
    net.kill(0);
    net.start(0);
    net.run(20_000);
    for slot in 0..3 {
        let status = net.node(slot).status();
        assert_eq!((status.known_size, status.members[3].shown_state()), (3, "stopped"), "{slot}");
    }
    assert_eq!(net.node(1).long_gone(net.now().at + picored_core::membership::FORGET_AFTER), [node_name(3)]);
    net.forget(0, 3).unwrap();
    net.run(5000);
    assert_eq!(net.node(1).status().members[3].shown_state(), "forgotten");
}
