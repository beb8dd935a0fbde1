//! `forget` and `leave` hold through a restart of all servers, although `seeds` and `expect` still include the old server.

use picored_core::config::Seed;
use picored_core::node::Input;

use crate::net::{Net, address, names, seeds};

/// A config for `count` servers, which nobody edits afterwards.
fn unstarted(seed: u64, count: usize) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| (template.seeds, template.expect) = (count, count));
    net
}

fn site(seed: u64, count: usize) -> Net {
    let mut net = unstarted(seed, count);
    net.settle(count);
    net
}

/// The `lost` machines die, and web1 is told to forget them.
fn lose(net: &mut Net, lost: &[usize]) {
    lost.iter().for_each(|machine| net.power_off(*machine));
    net.run(40_000);
    lost.iter().for_each(|machine| net.forget(0, *machine).unwrap());
    net.run(10_000);
}

/// Cuts the power of all machines, and starts these.
fn restart(net: &mut Net, machines: &[usize]) {
    let running = Vec::from_iter(net.running());
    running.into_iter().for_each(|machine| net.power_off(machine));
    machines.iter().for_each(|machine| net.start(*machine));
}

/// Asserts that the running servers soon have a leader, count `size` servers, and warn about no seed if all of them run.
#[track_caller]
fn assert_complete(net: &mut Net, size: usize) {
    net.run_until("there is a leader", 9000, |net| net.running().any(|it| net.node(it).leads(net.now().at)));
    net.run(300_000);

    for machine in net.running() {
        let status = net.node(machine).status();
        assert_eq!((status.known_size, status.quorum), (size, true), "on {machine}");

        let misses_seed = status.problems.iter().any(|it| it.kind.as_str() == "seed");
        assert!(!misses_seed || net.running().count() < size, "{:?}", status.problems);
    }
}

/// Asserts that web1 counts `size` servers, and has no majority.
#[track_caller]
fn assert_waits_for(net: &Net, size: usize) {
    let status = net.node(0).status();
    assert_eq!((status.known_size, status.quorum), (size, false));
}

#[test]
fn replaced_server_is_not_missed_after_a_restart_of_all() {
    for seed in seeds(3) {
        for is_forgotten_first in [true, false] {
            let mut net = site(seed, 3);
            net.power_off(2);
            if is_forgotten_first {
                lose(&mut net, &[2]);
            }
            net.start(3);
            net.run(40_000);
            lose(&mut net, &[2]);

            // Any two of them are a majority.
            for machines in [&[0, 1, 3][..], &[0, 1], &[0, 3], &[1, 3]] {
                restart(&mut net, machines);
                net.run(15_000);
                assert_complete(&mut net, 3);
                assert_eq!(net.record(), names(machines.iter().copied()));
            }
        }
    }
}

#[test]
fn remaining_servers_have_a_majority_after_each_restart() {
    for seed in seeds(2) {
        for (count, remaining) in [(2, 1), (3, 1), (3, 2), (5, 2)] {
            let mut net = site(seed, count);
            lose(&mut net, &Vec::from_iter(remaining..count));

            for _ in 0..2 {
                restart(&mut net, &Vec::from_iter(0..remaining));
                assert_complete(&mut net, remaining);
            }
        }
    }
}

#[test]
fn server_that_has_left_is_not_missed_either() {
    let mut net = site(1, 3);
    net.leave(2);
    net.run(10_000);

    restart(&mut net, &[0, 1]);
    assert_complete(&mut net, 2);
}

#[test]
fn server_that_is_forgotten_before_anyone_has_seen_it_stays_forgotten() {
    let mut net = site(1, 3);
    restart(&mut net, &[0, 1]);
    lose(&mut net, &[2]);

    restart(&mut net, &[0, 1]);
    assert_complete(&mut net, 2);
}

#[test]
fn deleted_host_name_of_a_forgotten_server_does_not_count() {
    let name = || "web2.example.org".to_owned();
    let start = |net: &mut Net, addresses| {
        net.start_with(0, |settings| settings.seeds = vec![Seed::Name(name(), 7946)]);
        net.run(100);
        net.tell(0, Input::Resolved { name: name(), port: 7946, addresses });
    };
    let mut net = unstarted(1, 2);
    start(&mut net, vec![address(1)]);
    net.start(1);
    net.run(40_000);
    lose(&mut net, &[1]);

    start(&mut net, Vec::new());
    assert_complete(&mut net, 1);

    // The name leads to another server now.
    start(&mut net, vec![address(7)]);
    net.run(30_000);
    assert_waits_for(&net, 2);
}

#[test]
fn server_at_the_forgotten_address_counts_again() {
    for (has_new_name, expect) in [(false, 1), (true, 1), (true, 3)] {
        let mut net = unstarted(1, 3);
        net.configure(|template| template.expect = expect);
        net.settle(3);
        lose(&mut net, &[1, 2]);
        restart(&mut net, &[0]);
        assert_complete(&mut net, 1);

        if has_new_name {
            net.start_with(3, |settings| settings.advertise = address(2));
        } else {
            net.start(2);
        }
        net.run(60_000);

        // It counts even if the list of members was not written.
        net.disk_mut(0).remembered.truncate(1);
        restart(&mut net, &[0]);
        net.run(60_000);
        assert_waits_for(&net, 2);
    }
}

#[test]
fn server_that_has_lost_its_members_goes_by_its_config() {
    let mut net = site(1, 3);
    lose(&mut net, &[1, 2]);

    net.disk_mut(0).remembered.clear();
    restart(&mut net, &[0]);
    net.run(60_000);
    assert_waits_for(&net, 3);
}

#[test]
fn cluster_that_was_never_complete_still_expects_the_rest() {
    let mut net = unstarted(1, 3);
    net.configure(|template| template.expect = 5);
    net.settle(3);
    lose(&mut net, &[2]);

    restart(&mut net, &[0, 1]);
    net.run(60_000);
    assert_waits_for(&net, 5);
}

/// The other two would elect a second leader.
#[test]
fn last_server_of_a_shutdown_does_not_lead_alone_because_of_an_earlier_replacement() {
    let mut net = unstarted(1, 3);
    net.configure(|template| (template.leave_on_stop, template.seeds) = (true, 1));
    net.settle(3);
    for (old, new) in [(1, 3), (2, 4)] {
        net.power_off(old);
        net.run_until("it is down", 30_000, |net| net.sees(0, old).as_deref() == Some("down"));
        net.forget(0, old).unwrap();
        net.start(new);
        net.run(40_000);
    }

    for machine in [3, 4] {
        net.leave(machine);
        net.run(20_000);
    }
    restart(&mut net, &[0]);
    net.run(60_000);
    assert_waits_for(&net, 3);
}
