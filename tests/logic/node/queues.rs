//! A handler that is not known to write the whole state gets each event, in order.

use std::time::Duration;

use picored_core::dispatcher::ledger::MAX_QUEUED;
use picored_core::types::event::{EventKind, Outcome, RunEnd};
use picored_sim::version;

use crate::net::Net;

const APP_EVENTS: &[EventKind] = &[EventKind::AppDown, EventKind::AppUp];

/// A site with a webhook, and its leader.
fn site(on: &[EventKind], count: usize) -> (Net, usize) {
    let mut net = Net::new(1);
    net.configure(|it| {
        *it = it.clone().with_hook(on);
        it.handlers.remove(0);
        it.apps[0].rise = 1;
    });
    net.settle(count);
    net.handlers.received.clear();
    let leader = net.leader();
    (net, leader)
}

impl Net {
    /// Causes `app-down` and `app-up` in turns, and returns their kinds.
    fn toggle(&mut self, machine: usize, count: usize) -> Vec<EventKind> {
        for number in 0..count {
            self.maintain(machine, number % 2 == 0, None).unwrap();
            self.run(1000);
        }
        APP_EVENTS.iter().copied().cycle().take(count).collect()
    }

    fn received_about(&self, machine: usize) -> Vec<EventKind> {
        let events = self.handlers.received.iter().filter(|it| it.member == Some(picored_sim::node_name(machine)));
        events.map(|it| it.kind).collect()
    }
}

#[test]
fn events_wait_in_order_while_the_receiver_fails() {
    for on in [APP_EVENTS, &EventKind::ALL] {
        let (mut net, _) = site(on, 3);
        net.handlers.receiver_failures = 1.0;
        let caused = net.toggle(1, 10);
        net.handlers.receiver_failures = 0.0;
        net.run(40_000);
        assert_eq!(net.received_about(1), caused);
        assert!((0..3).all(|machine| net.disk(machine).deliveries.is_empty()));
    }
}

#[test]
fn next_leader_continues_the_queue_and_the_old_one_repeats_nothing() {
    let (mut net, leader) = site(APP_EVENTS, 3);
    let other = (leader + 1) % 3;
    let mut caused = net.toggle(other, 2);
    net.run_ends.insert(leader, RunEnd::Retry("status 503".into()));
    caused.extend(net.toggle(other, 100));
    net.kill(leader);
    net.run(30_000);
    assert_eq!(net.received_about(other), caused);
    net.run_ends.clear();
    net.start(leader);
    net.run(40_000);
    assert_eq!(net.received_about(other), caused);
    assert!(net.disk(leader).deliveries.is_empty());
}

#[test]
fn followers_that_have_restarted_continue_the_queue() {
    let (mut net, leader) = site(APP_EVENTS, 3);
    let followers = [1, 2].map(|step| (leader + step) % 3);
    net.handlers.receiver_failures = 1.0;
    let caused = net.toggle(followers[0], 6);
    for follower in followers {
        net.stop_for_restart(follower);
        net.start(follower);
        net.run(10_000);
    }
    net.kill(leader);
    net.handlers.receiver_failures = 0.0;
    net.run(30_000);
    assert_eq!(net.received_about(followers[0]), caused);
    net.start(leader);
    net.run(40_000);
    assert_eq!(net.received_about(followers[0]), caused);
}

#[test]
fn stand_in_delivers_what_the_leader_cannot() {
    let (mut net, leader) = site(&EventKind::ALL, 3);
    net.run_ends.insert(leader, RunEnd::Retry("no route".into()));
    let caused = net.toggle(1, 6);
    net.run(10_000);
    assert_eq!(net.received_about(1), caused);
    assert!(net.disk(leader).deliveries.is_empty());
}

#[test]
fn events_that_a_broken_version_refused_arrive_after_its_rollback() {
    let (mut net, leader) = site(APP_EVENTS, 3);
    let mut caused = net.toggle(1, 2);
    net.handlers.bad_versions.insert(version(2), RunEnd::Permanent("status 400".into()));
    (0..3).for_each(|machine| net.upgrade(machine, &"hook".parse().unwrap(), 2));
    net.handlers.slow.insert(leader);
    caused.extend(net.toggle(1, 6));
    net.handlers.slow.clear();
    net.run(30_000);
    assert!(net.outcomes().contains(&Outcome::Permanent));
    assert_eq!(net.received_about(1), caused);
}

#[test]
fn removal_of_the_handler_leaves_dead_letters_that_can_be_redelivered() {
    let (mut net, leader) = site(APP_EVENTS, 3);
    net.handlers.receiver_failures = 1.0;
    let (caused, config) = (net.toggle(1, 4), net.running_config(leader));
    for machine in 0..3 {
        let mut without = net.running_config(machine);
        without.handlers.clear();
        net.reconfigure(machine, without).unwrap();
    }
    net.run(5000);
    net.handlers.receiver_failures = 0.0;
    net.reconfigure(leader, config).unwrap();
    for (id, letter) in net.disk(leader).deliveries.clone() {
        assert_eq!(letter.outcome, Outcome::Dead);
        net.redeliver(leader, &id).unwrap();
    }
    net.run(5000);
    assert_eq!(net.received_about(1), caused);
}

#[test]
fn full_queue_makes_dead_letters() {
    let (mut net, leader) = site(APP_EVENTS, 2);
    net.run_ends.insert(leader, RunEnd::RetryAfter(Duration::from_secs(600), "status 429".into()));
    net.toggle(leader, 2);
    for number in 0..MAX_QUEUED {
        net.maintain(leader, number % 2 == 0, None).unwrap();
        // The return needs a check.
        net.run(20);
    }
    let status = net.node(leader).status();
    assert_eq!((status.handlers[0].pending, status.dead.len()), (MAX_QUEUED, 2));
    assert!(status.dead[0].last.text.contains("queue is full"));
}

#[test]
fn request_for_an_immediate_retry_is_slowed_down() {
    let (mut net, leader) = site(APP_EVENTS, 2);
    net.run_ends.insert(leader, RunEnd::RetryAfter(Duration::ZERO, "again".into()));
    net.toggle(leader, 10);
    assert_eq!(net.outcomes(), [Outcome::Retry; 4]);
}

#[test]
fn leader_that_was_cut_off_reports_no_other_server_as_down() {
    let (mut net, leader) = site(&EventKind::ALL, 3);
    let followers = [1, 2].map(|step| (leader + step) % 3);
    net.cut(followers.map(|follower| (leader, follower)));
    net.run(20_000);
    net.mend_all();
    net.run(40_000);
    assert_eq!(followers.map(|follower| net.received_about(follower)), [[], []]);
    assert_eq!(net.received_about(leader).len(), 4);
}

#[test]
fn last_survivor_reports_the_outage_of_the_others_when_they_are_back() {
    for step in 0..3 {
        let (mut net, leader) = site(APP_EVENTS, 3);
        let others = [1, 2].map(|other| (leader + step + other) % 3);
        others.iter().for_each(|other| net.kill(*other));
        net.run(30_000);
        others.iter().for_each(|other| net.start(*other));
        net.run(40_000);
        assert_eq!(others.map(|other| net.received_about(other)), [APP_EVENTS; 2], "survivor {step}");
    }
}

#[test]
fn one_former_runner_delivers_what_the_leader_has_missed() {
    let (mut net, first) = site(APP_EVENTS, 3);
    let subject = (first + 1) % 3;
    net.handlers.receiver_failures = 1.0;
    let mut caused = net.toggle(subject, 2);
    net.kill(first);
    net.run(10_000);
    caused.extend(net.toggle(subject, 6));
    net.start(first);
    net.run(8000);
    let second = net.leader();
    net.stop_for_restart(second);
    net.start(second);
    net.run(5000);
    assert_eq!(net.leader(), first);
    net.handlers.receiver_failures = 0.0;
    net.run(60_000);
    assert_eq!(net.received_about(subject), caused);
}
