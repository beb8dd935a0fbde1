//! A follower tells its handlers of a death only after it has heard the leader. These tests time that wait.

use picored_core::config::RunOn;
use picored_core::node::Notice;
use picored_core::types::event::EventKind;
use picored_sim::What;

use crate::net::{Net, at_ms, seeds};

/// A site whose servers each run a webhook for `member-down`.
fn site(seed: u64, count: usize) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| {
        *template = template.clone().with_hook(&[EventKind::MemberDown]);
        template.handlers.remove(0);
        template.handlers[0].run_on = RunOn::Every;
    });
    net.settle(count);
    net
}

/// The longest time from a server's verdict until the start of its handler, in milliseconds.
fn longest_wait(net: &Net) -> u64 {
    let runs = net.runs();
    let mut longest = 0;
    for line in net.lines() {
        if !matches!(&line.what, What::Notice(Notice::Event(event)) if event.kind == EventKind::MemberDown) {
            continue;
        }

        let (started, ..) = runs.iter().find(|(_, machine, _)| Some(*machine) == line.machine).unwrap();
        longest = longest.max(started - at_ms(line));
    }
    longest
}

#[test]
fn every_follower_starts_its_handler_soon_after_its_verdict() {
    // Of 40 servers, some have no vote, so the leader never asks them.
    for count in [15, 40] {
        for seed in seeds(2) {
            let mut net = site(seed, count);
            let victim = (net.leader() + 1) % count;
            net.trace.lines.clear();

            net.kill(victim);
            net.run_until("all have run it", 60_000, |net| net.runs().len() == count - 1);

            let wait = longest_wait(&net);
            assert!(wait <= 500, "{count} servers, seed {seed}: {wait} ms");
        }
    }
}

#[test]
fn followers_are_quiet_again_after_a_death() {
    let mut net = site(1, 15);
    let before = datagrams_in_a_minute(&mut net);
    let victim = (net.leader() + 1) % 15;

    net.kill(victim);
    net.run(20_000);

    let after = datagrams_in_a_minute(&mut net);
    assert!(after <= before, "{before}, then {after}");
}

fn datagrams_in_a_minute(net: &mut Net) -> u64 {
    let start = net.network.packets().offered;
    net.run(60_000);
    net.network.packets().offered - start
}
