//! A turn does not drain a server that has never served, and still drains one that may have.

use std::time::Duration;

use picored_sim::Command;

use crate::net::{Net, names, node_name, seeds, www};
use crate::turns::{site, start};

/// How long resolvers keep an answer, in milliseconds.
const CACHE_TIME: u64 = 300_000;
/// How long a server needs to join and get its turn.
const PROMPT: u64 = 15_000;

/// Three servers that have just deployed `v1`. The wait is set by the record's TTL or by `drain_wait`.
fn deployed(seed: u64, has_drain_wait: bool) -> Net {
    let net = site(seed, |template| {
        template.turns.drain.wait = has_drain_wait.then_some(Duration::from_millis(CACHE_TIME));
        if !has_drain_wait {
            template.handlers[0].config.insert("ttl".into(), (CACHE_TIME / 1000).to_string());
        }
    });
    let mut net = start(net, 3, |_, _| {});
    net.deploy("v1");
    net.run(CACHE_TIME);
    net.finish("v1", 3);
    net
}

/// How long it takes until the next deploy starts.
fn wait_for_work(net: &mut Net) -> u64 {
    let since = net.ms();
    let before = net.turns.started.len();
    net.run_until("it deploys", 2 * CACHE_TIME, |net| net.turns.started.len() > before);
    net.ms() - since
}

#[test]
fn server_from_the_join_script_deploys_at_once_and_then_enters_dns() {
    for seed in seeds(3) {
        for has_drain_wait in [false, true] {
            let mut net = deployed(seed, has_drain_wait);
            for machine in [3, 4] {
                net.add_newcomer();
                let waited = wait_for_work(&mut net);
                assert!(waited < PROMPT, "{waited} ms");

                net.finish("v1", machine + 1);
                assert_eq!(net.record(), names(0..=machine));
            }
        }
    }
}

#[test]
fn server_without_memory_counts_from_the_last_change_of_the_record() {
    for seed in seeds(3) {
        for (quiet, expected) in [(CACHE_TIME, 0), (200_000, 100_000)] {
            let mut net = deployed(seed, false);
            net.run(quiet);

            net.start(3);
            let waited = wait_for_work(&mut net);
            assert!(waited.abs_diff(expected) < PROMPT, "{waited} ms");
        }
    }
}

#[test]
fn second_turn_of_a_new_server_drains_it() {
    let mut net = deployed(1, false);
    net.add_newcomer();
    wait_for_work(&mut net);
    net.finish("v1", 4);

    net.run_in_turn(3, Command::Restart);
    assert!(wait_for_work(&mut net) >= CACHE_TIME);
}

#[test]
fn server_that_has_just_lost_its_disk_is_drained() {
    for has_left_dns in [false, true] {
        let mut net = deployed(1, false);
        net.run(CACHE_TIME);
        if has_left_dns {
            net.maintain(2, true, None).unwrap();
            net.run_until("it is out", 5000, |net| net.record() == names(0..2));
        }

        net.kill(2);
        net.lose_disk(2);
        net.start(2);
        assert!(wait_for_work(&mut net) >= CACHE_TIME);
    }
}

#[test]
fn new_server_that_was_in_dns_by_hand_is_drained() {
    let mut net = deployed(1, false);
    net.add_newcomer();
    net.kill(3);
    net.overwrite_record(&www(), 0..4);
    net.run(2 * CACHE_TIME);
    assert!(net.record().contains(&node_name(3).to_string()));

    net.start(3);
    assert!(wait_for_work(&mut net) >= CACHE_TIME);
}
