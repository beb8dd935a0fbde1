//! The retries of an action whose failure is over.

use picored_core::config::{Handler, RunOn};
use picored_core::types::event::{EventKind, Outcome, RunEnd};

use crate::net::Net;

/// Three servers whose leader fails to run an action for the failure of a follower. Returns both.
fn failing_action(on: &[EventKind]) -> (Net, usize, usize) {
    let mut net = Net::new(1);
    net.settle_with(3, |_, settings| {
        settings.handlers[0] = Handler {
            name: "promote".parse().unwrap(),
            run_on: RunOn::One,
            on: on.to_vec(),
            actions: vec!["promote".parse().unwrap()],
            ..settings.handlers[0].clone().without_grants()
        };
    });
    let leader = net.leader();
    let primary = (leader + 1) % 3;

    net.run_ends.insert(leader, RunEnd::Retry("exited with 1".into()));
    net.set_apps(primary, false);
    net.run_until("three tries", 60_000, |net| tries(net) >= 3);
    (net, leader, primary)
}

fn tries(net: &Net) -> usize {
    net.runs().iter().filter(|(.., run)| run.delivery.event.kind == EventKind::AppDown).count()
}

/// Lets the primary recover, and then the action work. Returns how often it is tried from then on.
fn tries_after_recovery(net: &mut Net, primary: usize) -> usize {
    net.set_apps(primary, true);
    net.run_until("all see the recovery", 60_000, |net| net.all_see_up(3));
    net.run(100);

    let before = tries(net);
    net.run_ends.clear();
    net.run(120_000);
    tries(net) - before
}

#[test]
fn action_is_given_up_when_its_failure_is_over_and_an_operator_can_still_run_it() {
    let (mut net, leader, primary) = failing_action(&[EventKind::AppDown]);
    assert_eq!(tries_after_recovery(&mut net, primary), 0);
    assert!(net.outcomes().contains(&Outcome::Dead));

    let letter = net.node(leader).status().dead[0].clone();
    assert!(letter.last.text.contains("is up by now"), "{letter:?}");
    let before = tries(&net);
    net.redeliver(leader, &letter.id()).unwrap();
    net.run(30_000);
    assert_eq!((tries(&net), net.node(leader).status().dead.len()), (before + 1, 0));
}

#[test]
fn restart_does_not_revive_the_action() {
    let (mut net, leader, primary) = failing_action(&[EventKind::AppDown]);
    net.kill(leader);
    net.set_apps(primary, true);
    let before = tries(&net);

    net.run_ends.clear();
    net.run(3000);
    net.start(leader);
    net.run(120_000);
    assert_eq!(tries(&net), before);
}

#[test]
fn action_is_retried_while_the_failure_lasts() {
    let (mut net, ..) = failing_action(&[EventKind::AppDown]);
    net.run_ends.clear();
    net.run(60_000);

    assert_eq!(net.outcomes().last(), Some(&Outcome::Done));
    assert!(!net.outcomes().contains(&Outcome::Dead));
}

#[test]
fn handler_that_hears_of_the_recovery_gets_its_retry() {
    let (mut net, _, primary) = failing_action(&[EventKind::AppDown, EventKind::AppUp]);
    assert_eq!(tries_after_recovery(&mut net, primary), 1);
}
