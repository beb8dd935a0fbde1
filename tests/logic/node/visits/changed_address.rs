//! A server gets another address, while its config still has the old one. The others hear it, but it does not hear them.

use std::net::IpAddr;

use picored_core::config::Mode;
use picored_core::types::visit::Reply;
use picored_sim::{published, run_with_problems};
use rand::RngExt;

use crate::net::{Net, address, seeds_with_variants};
use crate::survivor::{said, site};

/// Gives the leader or another server a new address, at a drawn time. Returns that server.
fn change_address(net: &mut Net, is_leader: bool, with_reboot: bool) -> usize {
    let wait = net.rng().random_range(10_000..60_000);
    net.run(wait);
    let machine = (net.leader() + usize::from(!is_leader)) % net.len();
    if with_reboot {
        net.stop(machine);
        net.run(30_000);
        net.start(machine);
    }

    net.translate_address(machine, IpAddr::from([203, 0, 113, 22]));
    net.visits.replies.insert(published(machine, 0)[0], Reply::Silent("timed out".into()));
    machine
}

fn restore_address(net: &mut Net, machine: usize) {
    net.translate_address(machine, address(machine).ip());
    net.visits.replies.clear();
}

#[test]
fn one_of_two_is_reported_once_within_two_minutes_and_cleared_after_the_repair() {
    for seed in seeds_with_variants(4, 2) {
        for (is_leader, with_reboot) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut net = site(seed, 2, &[1, 1 + (seed % 2) as u8], Mode::All, true);
            let machine = change_address(&mut net, is_leader, with_reboot);
            let heard = |net: &Net| ["cannot connect to", "site again"].map(|words| said(net, words));

            net.run(120_000);
            for _ in 0..200 {
                assert_eq!(heard(&net), [1, 0], "{seed} {is_leader} {with_reboot}: {:?}", net.handlers.chat);
                assert_ne!(net.node(1 - machine).status().problems, [], "a suspicion does not end the warning");
                net.run(1000);
            }

            restore_address(&mut net, machine);
            net.run(90_000);
            assert_eq!(heard(&net), [1, 1]);
        }
    }
}

#[test]
fn one_of_three_is_reported_once_by_name() {
    for seed in seeds_with_variants(4, 4) {
        let mut net = site(seed, 3, &[], Mode::All, false);
        let machine = change_address(&mut net, seed % 2 == 1, seed % 4 > 1);
        run_with_problems(&mut net, 900, &[]);

        let alert = format!("(web{}), whose check passes", machine + 1);
        let heard = [&alert, "cannot connect to", "a test visit fails"].map(|words| said(&net, words));
        assert_eq!(heard, [1, 1, 0], "{seed}: {:?}", net.handlers.chat);
    }
}

#[test]
fn link_that_keeps_failing_for_moments_is_no_changed_address() {
    for seed in seeds_with_variants(4, 2) {
        let mut net = site(seed, 2, &[], Mode::All, true);
        for _ in 0..10 {
            let machine = change_address(&mut net, seed.is_multiple_of(2), false);
            let length = net.rng().random_range(1000..25_000);
            net.run(length);
            restore_address(&mut net, machine);
            net.run(15_000);
        }
        assert_eq!(said(&net, "cannot connect to"), 0);
    }
}
