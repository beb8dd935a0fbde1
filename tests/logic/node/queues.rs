//! A handler that is not known to write the whole state gets each event, in order.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::{App, Handler, RunOn, TwoNode};
use picored_core::dispatcher::ledger::MAX_QUEUED;
use picored_core::protocol::vote::MAX_VOTERS;
use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_core::types::event::{Event, EventKind, Outcome, RunEnd};
use picored_sim::{Template, version};

use crate::net::{Net, node_name};

const APP_EVENTS: &[EventKind] = &[EventKind::AppDown, EventKind::AppUp];

/// A site with a webhook, and its leader.
fn site(on: &[EventKind], count: usize) -> (Net, usize) {
    site_with(on, count, |_| {})
}

fn site_with(on: &[EventKind], count: usize, change: fn(&mut Template)) -> (Net, usize) {
    let mut net = Net::new(1);
    net.configure(|it| {
        *it = it.clone().with_hook(on);
        it.handlers.remove(0);
        it.apps[0].rise = 1;
        change(it);
    });
    net.settle(count);
    net.handlers.received.clear();
    let leader = net.leader();
    (net, leader)
}

fn cause(event: &Event) -> Option<&str> {
    event.attributes.iter().find(|(key, _)| key == "cause").map(|(_, value)| value.as_str())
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
    // A pause that the receiver asks for leaves the queue with the leader.
    net.run_ends.insert(leader, RunEnd::RetryAfter(Duration::from_secs(600), "status 429".into()));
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
    for on in [APP_EVENTS, &EventKind::ALL] {
        let (mut net, leader) = site(on, 3);
        net.run_ends.insert(leader, RunEnd::Retry("no route".into()));
        let caused = net.toggle(1, 6);
        net.run(10_000);
        assert_eq!(net.received_about(1), caused);
        assert!(net.disk(leader).deliveries.is_empty());
    }
}

#[test]
fn failing_leader_is_reported_for_a_minute_and_longer_if_it_fails_again() {
    let (mut net, leader) = site(APP_EVENTS, 3);
    let is_reported = |net: &Net| !net.node(leader).status().handlers[0].failing.is_empty();
    net.run_ends.insert(leader, RunEnd::Retry("status 503".into()));

    net.toggle(1, 2);
    net.run(50_000);
    assert!(is_reported(&net));
    net.run(30_000);
    assert!(!is_reported(&net));

    net.run(240_000);
    net.toggle(1, 2);
    net.run(280_000);
    assert!(is_reported(&net));
    assert_eq!(net.received_about(1).len(), 4);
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

#[test]
fn waiting_events_keep_their_own_causes_on_the_next_leader() {
    let (mut net, leader) = site(&[EventKind::AppDown], 3);
    let other = (leader + 1) % 3;
    net.handlers.receiver_failures = 1.0;
    net.toggle(other, 2);
    net.set_apps(other, false);
    net.run(20_000);
    net.set_apps(other, true);
    net.run(10_000);
    net.kill(leader);
    net.handlers.receiver_failures = 0.0;
    net.run(40_000);
    let causes: Vec<_> = net.handlers.received.iter().map(cause).collect();
    assert_eq!(causes, ["maintenance", "check", "unreachable"].map(Some));
}

#[test]
fn outage_of_the_whole_network_is_no_event() {
    for change in [|_: &mut Template| {}, |it: &mut Template| it.handlers[0].run_on = RunOn::Every] {
        let (mut net, _) = site_with(APP_EVENTS, 3, change);
        for length in [9000, 15_000, 40_000] {
            net.cut([(0, 1), (0, 2), (1, 2)]);
            net.run(length);
            net.mend_all();
            net.run(30_000);
        }
        assert_eq!(net.handlers.received, []);
    }
}

#[test]
fn large_cluster_persists_newcomers_in_batches_and_omits_none() {
    let (mut net, _) = site_with(&[EventKind::MemberDown], 44, |it| it.handlers[0].run_on = RunOn::Every);
    let subjects = |net: &Net| net.disk(0).feeds.iter().map(|it| it.feed.delivered.len()).sum::<usize>();
    let mut versions = BTreeSet::from([subjects(&net)]);
    for step in 0..100 {
        if step < 8 {
            net.start(44 + step);
        }
        net.run(50);
        versions.insert(subjects(&net));
    }
    // Each member is a subject, and so is its application.
    assert_eq!((versions.first(), versions.last()), (Some(&88), Some(&104)));
    assert!(versions.len() <= 4, "{versions:?}");
}

#[test]
fn server_that_is_lost_in_a_power_cut_is_reported_once() {
    let (mut net, _) = site(&EventKind::ALL[..5], 3);
    for _ in 0..2 {
        (0..3).for_each(|machine| net.kill(machine));
        (0..2).for_each(|machine| net.start(machine));
        net.run(60_000);
    }
    assert_eq!(net.handlers.received.len(), 2);
    assert_eq!(net.received_about(2), [EventKind::MemberDown, EventKind::AppDown]);
}

#[test]
fn disks_without_feeds_tell_each_state_once_although_one_server_is_gone_and_another_has_lost_its_disk() {
    for wiped in 0..2 {
        let mut net = Net::new(1);
        net.configure(|it| *it = it.clone().with_hook(APP_EVENTS));
        net.safeguards = Safeguards::without(Safeguard::SharedFeed);
        net.settle(3);
        (0..3).for_each(|machine| net.kill(machine));
        net.lose_disk(wiped);
        net.safeguards = Safeguards::default();
        net.handlers.received.clear();
        (0..2).for_each(|machine| net.start(machine));
        net.run(60_000);
        let told = [0, 1, 2].map(|machine| net.received_about(machine));
        assert_eq!(told, [[EventKind::AppUp], [EventKind::AppUp], [EventKind::AppDown]], "wiped: {wiped}");
    }
}

#[test]
fn receiver_that_was_away_for_hours_ends_up_right_without_more_dead_letters() {
    let (mut net, _) = site(APP_EVENTS, 3);
    net.toggle(1, 1);
    net.handlers.receiver_failures = 1.0;
    net.maintain(1, false, None).unwrap();
    net.run(3_600_000);
    assert_eq!(net.outcomes().iter().filter(|it| **it == Outcome::Dead).count(), 1);
    let slow_tries = net.outcomes().iter().filter(|it| **it == Outcome::Superseded).count();
    assert!((10..20).contains(&slow_tries), "{slow_tries}");
    net.handlers.receiver_failures = 0.0;
    net.run(310_000);
    assert_eq!(net.received_about(1), APP_EVENTS);
    assert!((0..3).all(|machine| net.disk(machine).deliveries.is_empty()), "the dead letter was delivered");
}

#[test]
fn refused_event_is_not_offered_again_and_its_redelivery_is_corrected() {
    for is_still_runner in [true, false] {
        let (mut net, leader) = site(APP_EVENTS, 3);
        let other = (leader + 1) % 3;
        net.run_ends.insert(leader, RunEnd::Permanent("status 400".into()));
        net.toggle(other, 1);
        net.run_ends.clear();
        net.run(600_000);
        net.maintain(other, false, None).unwrap();
        net.run(5000);
        assert_eq!(net.received_about(other), [EventKind::AppUp]);
        if !is_still_runner {
            net.kill(leader);
            net.run(20_000);
            net.start(leader);
            net.run(20_000);
        }
        let id = net.disk(leader).deliveries.keys().next().unwrap().clone();
        net.redeliver(leader, &id).unwrap();
        net.run(10_000);
        assert_eq!(net.received_about(other), [EventKind::AppUp, EventKind::AppDown, EventKind::AppUp]);
        let ids: BTreeSet<_> = net.handlers.received.iter().map(|it| &it.id).collect();
        assert_eq!(ids.len(), net.handlers.received.len(), "a receiver may ignore the ids that it knows");
    }
}

#[test]
fn two_servers_correct_what_each_has_said_during_a_split() {
    let (mut net, _) =
        site_with(&[EventKind::MemberDown, EventKind::MemberUp], 2, |it| it.two_node = TwoNode::TrustSurvivor);
    net.cut([(0, 1)]);
    net.run(30_000);
    net.mend_all();
    net.run(60_000);
    assert_eq!([0, 1].map(|machine| net.received_about(machine)), [[EventKind::MemberDown, EventKind::MemberUp]; 2]);
}

#[test]
fn repeated_splits_repeat_no_id() {
    let (mut net, _) = site_with(APP_EVENTS, 2, |it| it.two_node = TwoNode::TrustSurvivor);
    net.close_site_paths(true);
    for _ in 0..3 {
        net.cut([(0, 1)]);
        net.run(30_000);
        net.mend_all();
        net.run(60_000);
        (0..2).for_each(|machine| drop(net.toggle(machine, 2)));
    }
    let ids: BTreeSet<_> = net.handlers.received.iter().map(|it| &it.id).collect();
    assert_eq!((ids.len(), net.handlers.received.len()), (24, 24));
}

#[test]
fn one_of_two_that_starts_alone_reports_itself_and_a_running_survivor_does_not() {
    let (mut net, _) = site_with(APP_EVENTS, 2, |it| it.two_node = TwoNode::TrustSurvivor);
    net.kill(1);
    net.run(30_000);
    assert_eq!(net.received_about(0), []);
    net.kill(0);
    net.start(1);
    net.run(90_000);
    assert_eq!([0, 1].map(|machine| net.received_about(machine)), [&APP_EVENTS[..1], APP_EVENTS]);
}

#[test]
fn new_handler_hears_only_of_later_changes() {
    let (mut net, leader) = site(&EventKind::ALL[..5], 3);
    for machine in 0..3 {
        let mut config = net.running_config(machine);
        config.handlers[0].name = "second".parse().unwrap();
        net.reconfigure(machine, config).unwrap();
    }
    net.run(20_000);
    assert_eq!(net.handlers.received, []);
    assert_eq!(net.toggle(leader, 2), net.received_about(leader));
    assert!((0..3).all(|machine| net.disk(machine).feeds.len() == 2), "those of the removed handler are gone");
}

#[test]
fn only_voters_keep_a_copy_of_the_feed_in_a_large_cluster() {
    let (mut net, _) = site(APP_EVENTS, MAX_VOTERS + 2);
    let voters = net.node(0).status().leader.unwrap().voters;
    let other = (0..net.len()).find(|machine| !voters.contains(&picored_sim::node_name(*machine).to_string())).unwrap();

    let caused = net.toggle(other, 2);
    net.run(5000);
    assert_eq!(net.received_about(other), caused);
    assert!(net.disk(other).feeds.is_empty() && !net.disk(0).feeds.is_empty());
}

/// Three servers with 12 applications and 20 webhooks, whose feeds take several slices of a pass.
fn crowded_site() -> Net {
    let mut net = Net::new(1);
    net.configure(|it| *it = it.clone().with_hook(&[EventKind::AppDown, EventKind::AppUp]));
    net.settle_with(3, |_, settings| {
        let hook = settings.handlers.pop().unwrap();
        let named = |number| Handler { name: format!("hook{number}").parse().unwrap(), ..hook.clone() };
        settings.handlers.extend((0..20).map(named));

        let app = settings.apps[0].clone();
        let named = |number| App { name: format!("site{number}").parse().unwrap(), ..app.clone() };
        settings.apps.extend((1..12).map(named));
    });
    net
}

/// A burst would overflow the sockets, and the messages of the election would be lost with it.
#[test]
fn new_leader_takes_many_feeds_over_without_a_burst_of_datagrams() {
    let mut net = crowded_site();
    net.run(10_000);
    let leader = net.leader();
    net.kill(leader);

    let sent = |net: &Net| net.running().map(|machine| net.node(machine).status().datagrams["sent"]).sum::<u64>();
    let at_start = sent(&net);
    let mut before = at_start;
    for _ in 0..1500 {
        net.run(10);
        let after = sent(&net);
        assert!(after - before < 200, "{} datagrams in 10 ms", after - before);
        before = after;
    }
    assert!(before - at_start > 4 * 12 * 20, "each feed is asked for, shown, copied and confirmed");
}

#[test]
fn many_applications_that_fail_together_give_each_handler_each_event_once() {
    let mut net = crowded_site();
    let told = |net: &Net, kind| {
        let runs = net.runs().into_iter().map(|(.., run)| &run.delivery);
        let runs = runs.filter(|it| it.event.kind == kind && it.key.handler.as_str().starts_with("hook"));
        Vec::from_iter(runs.map(|it| it.key.clone()))
    };
    assert_eq!(told(&net, EventKind::AppUp), [], "the state at the start is no event");

    for (is_up, kind) in [(false, EventKind::AppDown), (true, EventKind::AppUp)] {
        net.set_apps(1, is_up);
        net.run(40_000);
        let scopes = told(&net, kind);
        assert_eq!(scopes.len(), 12 * 20);
        assert_eq!(BTreeSet::from_iter(scopes).len(), 12 * 20);
    }
}

#[test]
fn each_of_many_feeds_gets_its_event_although_the_runner_dies() {
    let mut net = Net::new(1);
    net.configure(|it| *it = it.clone().with_hook(&[EventKind::AppDown, EventKind::AppUp]));
    net.settle_with(3, |_, settings| {
        let hook = settings.handlers.pop().unwrap();
        let named = |number| Handler { name: format!("hook{number}").parse().unwrap(), ..hook.clone() };
        settings.handlers.extend((0..20).map(named));
    });
    let leader = net.leader();
    let server = (leader + 1) % 3;
    let told = |net: &Net, kind| {
        let runs = net.runs().into_iter().map(|(.., run)| &run.delivery);
        let runs = runs.filter(|it| it.event.kind == kind && it.event.member == Some(node_name(server)));
        Vec::from_iter(runs.map(|it| it.key.handler.clone()).filter(|name| name.as_str().starts_with("hook")))
    };

    net.trace.lines.clear();
    net.set_apps(server, false);
    net.run(30_000);
    assert_eq!(told(&net, EventKind::AppDown).len(), 20);

    net.set_apps(server, true);
    net.run_until("the first of them", 30_000, |net| !told(net, EventKind::AppUp).is_empty());
    net.kill(leader);
    net.run(60_000);
    assert_eq!(BTreeSet::from_iter(told(&net, EventKind::AppUp)).len(), 20);
    assert_eq!(told(&net, EventKind::AppDown).len(), 20);
}
