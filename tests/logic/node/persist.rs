//! Which deliveries of a node outlive its process.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use picored_core::config::{Pattern, TwoNode};
use picored_core::dispatcher::ledger::MAX_ATTEMPTS;
use picored_core::node::{Invocation, ManualError, Notice, Settings};
use picored_core::types::event::{DeliveryId, EventKind, Outcome, RunEnd};
use picored_core::types::name::HandlerName;
use picored_sim::{Component, EPOCH_MS, What, published};

use crate::net::{Net, node_name, seeds, www};

fn dns() -> HandlerName {
    HandlerName::new("dns").unwrap()
}

/// A settled node that is alone, with no delivery on its disk.
fn alone(seed: u64) -> Net {
    let mut net = Net::new(seed);
    start(&mut net);
    net.run_until("its application is up", 60_000, |net| net.all_see_up(1));
    net.run(30_000);
    assert!((0..net.len()).all(|slot| net.disk(slot).deliveries.is_empty()), "deliveries that succeed are not kept");
    net
}

fn start(net: &mut Net) {
    let mut settings = net.settings(0);
    settings.seeds.clear();
    net.start_as(0, settings);
}

fn kept(net: &Net) -> Vec<(DeliveryId, Outcome, u32)> {
    let stored_deliveries = net.disk(0).deliveries.iter();
    stored_deliveries.map(|(id, stored)| (id.clone(), stored.outcome, stored.attempt)).collect()
}

fn fail(net: &mut Net) -> DeliveryId {
    net.run_ends.insert(0, RunEnd::Retry("busy".into()));
    let id = net.run_now(0, &dns(), EventKind::Reconcile).unwrap();
    net.run_until("it failed", 1000, |net| !kept(net).is_empty());
    id
}

#[test]
fn a_retry_is_on_the_disk_before_it_is_reported() {
    let mut net = alone(1);
    net.trace.lines.clear();
    let id = fail(&mut net);
    assert_eq!(kept(&net), [(id.clone(), Outcome::Retry, 2)]);
    let told = net.trace.lines.iter().rposition(|line| matches!(&line.what, What::Notice(Notice::Ended { .. })));
    let written = net.lines().position(|line| matches!(&line.what, What::Persisted(kept) if *kept == id));
    assert!(written.unwrap() < told.unwrap(), "{:?}", net.trace.lines);
    net.run_ends.clear();
    net.run(5000);
    assert_eq!(net.outcomes().last(), Some(&Outcome::Done));
    assert_eq!(kept(&net), []);
}

#[test]
fn a_retry_survives_a_crash_with_its_id_and_attempt() {
    for seed in seeds(3) {
        let mut net = alone(seed);
        let id = fail(&mut net);
        net.run_until("two more failed", 20_000, |net| kept(net)[0].2 == 4);
        let due = net.disk(0).deliveries[&id].time;
        net.kill(0);
        net.run(100 * (seed % 7));
        net.run_ends.clear();
        net.trace.lines.clear();
        start(&mut net);
        net.run(90_000);
        let runs = net.runs();
        let (at, again) = runs.iter().map(|run| (run.0, &run.2.delivery)).find(|(_, run)| run.id == id).unwrap();
        assert_eq!(again.attempt, 4);
        assert!(at >= due.0 - EPOCH_MS, "not before its time");
        assert_eq!(kept(&net), []);
    }
}

#[test]
fn a_dead_letter_survives_a_crash_and_can_be_redelivered() {
    let mut net = alone(1);
    let id = fail(&mut net);
    net.run_until("it is given up", 900_000, |net| kept(net).iter().any(|(_, outcome, _)| *outcome == Outcome::Dead));
    let dead = (id.clone(), Outcome::Dead, MAX_ATTEMPTS);
    assert!(kept(&net).contains(&dead), "{:?}", kept(&net));
    net.kill(0);
    net.run_ends.clear();
    start(&mut net);
    let early = net.redeliver(0, &id);
    assert!(matches!(early, Err(ManualError::NotReady(_))), "{early:?}");
    net.run_until("its application is up", 60_000, |net| net.all_see_up(1));
    net.run(30_000);
    assert_eq!(
        net.node(0).status().dead.iter().map(|stored| stored.id()).collect::<Vec<_>>(),
        std::slice::from_ref(&id)
    );
    net.trace.lines.clear();
    net.redeliver(0, &id).unwrap();
    assert!(kept(&net).contains(&(id.clone(), Outcome::Retry, 1)), "a crash now would not lose it");
    assert!(matches!(net.redeliver(0, &id), Err(ManualError::NotDead(_))));
    net.run(1000);
    assert_eq!((net.outcomes(), kept(&net)), (vec![Outcome::Done], vec![]));
}

#[test]
fn redelivery_on_a_former_runner_names_a_command_that_works() {
    let mut net = alone(1);
    let id = fail(&mut net);
    net.run_until("it is given up", 900_000, |net| kept(net).iter().any(|(_, outcome, _)| *outcome == Outcome::Dead));
    (1..3).for_each(|slot| net.start(slot));
    net.run(30_000);
    net.kill(0);
    net.run(30_000);
    net.run_ends.clear();
    net.start(0);
    net.run(30_000);
    let runner = net.leader();
    let command = "picored handler run dns --app www".to_owned();
    assert_eq!(net.redeliver(0, &id), Err(ManualError::HandedOver(node_name(runner), command)));
    net.run_now(runner, &dns(), EventKind::Reconcile).unwrap();
}

#[test]
fn a_retry_without_a_handler_is_cancelled() {
    let mut net = alone(1);
    let id = fail(&mut net);
    net.kill(0);
    net.trace.lines.clear();
    let mut settings = net.settings(0);
    settings.handlers[0].apps = vec![Pattern::new("other")];
    net.start_as(0, settings);
    assert_eq!((net.outcomes(), kept(&net)), (vec![Outcome::Cancelled], vec![]));
    assert!(net.node(0).status().deliveries.is_empty(), "{id}");
}

#[test]
fn a_retry_is_handed_over_to_the_new_runner() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        (0..3).for_each(|slot| {
            drop(net.run_ends.insert(slot, RunEnd::RetryAfter(Duration::from_secs(60), "busy".into())));
        });
        net.set_apps(2, false);
        let first_kept =
            |net: &Net| (0..3).find_map(|slot| Some((slot, net.disk(slot).deliveries.keys().next()?.clone())));
        net.run_until("it failed somewhere", 60_000, |net| first_kept(net).is_some());
        let (runner, id) = first_kept(&net).unwrap();
        net.kill(runner);
        net.run_ends.clear();
        // It comes back with another component, so it is not the runner.
        net.handlers.components.insert(runner, Component::Marked(9));
        net.trace.lines.clear();
        net.start(runner);
        net.run(150_000);
        let ended = net.lines().find_map(|line| match &line.what {
            What::Notice(Notice::Ended { delivery, outcome, .. })
                if line.machine == Some(runner) && delivery.id == id =>
            {
                Some(*outcome)
            }
            _ => None,
        });
        assert_eq!(ended, Some(Outcome::HandedOver));
        assert!(net.disk(runner).deliveries.is_empty());
        assert!(!net.record().is_empty() && net.node(0).status().deliveries.is_empty(), "{}", www());
    }
}

/// Only members from before the power cut know whose address the DNS record names.
#[test]
fn addresses_of_members_lost_in_a_power_cut_are_known() {
    for (seed, (size, gone)) in seeds(2).into_iter().flat_map(|seed| [(3, 2), (2, 0), (2, 1)].map(|of| (seed, of))) {
        let mut net = Net::new(seed);
        net.configure(|template| template.two_node = TwoNode::TrustSurvivor);
        net.settle(size);
        net.run(31_000);
        (0..size).for_each(|slot| net.kill(slot));
        net.run(60_000);
        net.trace.lines.clear();
        let back: Vec<_> = (0..size).filter(|slot| *slot != gone).collect();
        back.iter().for_each(|slot| net.start(*slot));
        let address = net.settings(gone).apps[0].publish[0];
        let claims = |net: &Net| {
            let runs = net.runs();
            let (at, _, run) = runs.iter().rfind(|(.., run)| !run.is_read_only).expect("they may act");
            (*at, run.snapshot.apps[&www()].claimed.contains(&address))
        };
        net.run_until("the first run", 60_000, |net| !net.runs().is_empty());
        let (before, has_claimed) = claims(&net);
        assert!(!has_claimed, "it may be about to start");
        net.run(8000);
        let (after, has_claimed) = claims(&net);
        assert!(after > before && has_claimed);
        back.iter().for_each(|slot| net.set_apps(*slot, false));
        net.run(700_000);
        let (last, has_claimed) = claims(&net);
        assert!(last >= after && has_claimed, "running servers are better, even if their checks fail");
        assert_eq!(last > after + 60_000, back.len() > 1, "only a lone server whose check fails stops writing");
        assert!(net.node(back[0]).claimed(&www()).contains(&address));
    }
}

#[test]
fn old_addresses_go_when_servers_return_with_new_ones() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 5);
        net.run(31_000);
        (0..5).for_each(|slot| net.kill(slot));
        net.run(60_000);
        net.trace.lines.clear();
        for slot in 0..4 {
            let mut settings = net.settings(slot);
            settings.apps[0].publish = vec![[198, 51, 100, slot as u8 + 1].into()];
            net.start_as(slot, settings);
        }
        net.run_until("four of five may act", 45_000, |net| !net.runs().is_empty());
        let runs = net.runs();
        let claimed = &runs[0].2.snapshot.apps[&www()].claimed;
        let is_old: Vec<_> = (0..5).map(|slot| claimed.contains(&published(slot, 0)[0])).collect();
        assert_eq!(is_old, [true, true, true, true, false], "the last one may return with its address");
    }
}

#[test]
fn single_events_are_delivered_after_the_runner_has_changed() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        let start = |net: &mut Net, slot| {
            let mut settings = net.settings(slot);
            settings.handlers[0].on = vec![EventKind::AppDown];
            net.start_as(slot, settings);
        };
        (0..3).for_each(|slot| start(&mut net, slot));
        net.run_until("all are joined and up", 30_000, |net| net.all_see_up(3));
        net.run(20_000);
        net.trace.lines.clear();
        // The leader dies. It is back before the next one, which has to deliver the event, tries again.
        let first = (0..3).find(|slot| net.node(*slot).runs_an_app()).unwrap();
        let later = RunEnd::RetryAfter(Duration::from_secs(30), "429".into());
        net.run_ends.extend((0..3).map(|slot| (slot, later.clone())));
        net.kill(first);
        net.run_until("the first try fails", 20_000, |net| !net.outcomes().is_empty());
        net.run_ends.clear();
        start(&mut net, first);
        net.run(60_000);
        assert_eq!(net.outcomes(), [Outcome::Retry, Outcome::Done]);
    }
}

#[test]
fn an_event_that_a_restarting_leader_missed_is_delivered_once() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        let single_events = |settings: &mut Settings| settings.handlers[0].on = vec![EventKind::AppDown];
        net.settle_with(5, |_, settings| single_events(settings));
        let leader = (0..5).find(|slot| net.node(*slot).runs_an_app()).unwrap();
        let failing = (leader + 1) % 5;
        net.set_apps(failing, false);
        let has_failed = |net: &Net| net.events(EventKind::AppDown).iter().any(|(node, _)| *node == failing);
        net.run_until("its own server knows", 20_000, has_failed);
        net.kill(leader);
        net.run(500);
        net.start_with(leader, single_events);
        net.run(60_000);
        assert!(net.node(leader).runs_an_app(), "it leads again");
        let runs = net.runs();
        let is_failure = |run: &Invocation| run.delivery.event.member == Some(node_name(failing));
        assert_eq!(runs.iter().filter(|(_, _, run)| is_failure(run)).count(), 1, "seed {seed}");
    }
}

#[test]
fn a_follower_delivers_no_false_events_that_it_saw_while_it_was_cut_off() {
    for (seed, offset) in seeds(2).into_iter().flat_map(|seed| [(seed, 1), (seed, 2)]) {
        let mut net = Net::new(seed);
        let on = |it: &mut Settings| it.handlers[0].on = vec![EventKind::MemberDown, EventKind::MemberUp];
        net.settle_with(3, |_, settings| on(settings));
        let leader = (0..3).find(|slot| net.node(*slot).runs_an_app()).unwrap();
        let (follower, healthy) = ((leader + offset) % 3, (leader + 2 * offset) % 3);
        net.isolate(follower);
        net.run(20_000);
        net.kill(leader);
        net.start_with(leader, on);
        net.run(20_000);
        net.mend_all();
        net.run(60_000);
        assert_eq!(net.events(EventKind::MemberDown).iter().filter(|(node, _)| *node == follower).count(), 2);
        let is_false = |run: &Invocation| run.delivery.event.member == Some(node_name(healthy));
        assert!(!net.runs().iter().any(|(_, _, run)| is_false(run)), "seed {seed}");
    }
}

#[test]
fn the_other_of_two_reports_the_death_of_the_leader_and_its_return() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        let on = |it: &mut Settings| it.handlers[0].on = vec![EventKind::MemberDown, EventKind::MemberUp];
        net.settle_with(2, |_, settings| on(settings));
        let leader = (0..2).find(|slot| net.node(*slot).runs_an_app()).unwrap();
        net.kill(leader);
        net.run(40_000);
        net.start_with(leader, on);
        net.run(60_000);
        let kinds: Vec<_> = net.runs().iter().map(|(_, _, run)| run.delivery.event.kind).collect();
        assert_eq!(kinds, [EventKind::MemberDown, EventKind::MemberUp], "seed {seed}");
    }
}

#[test]
fn events_that_wait_for_a_majority_survive_a_restart() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        let start = |net: &mut Net, slot| {
            let mut settings = net.settings(slot);
            settings.handlers[0].on = vec![EventKind::MemberDown];
            net.start_as(slot, settings);
        };
        (0..3).for_each(|slot| start(&mut net, slot));
        net.run_until("all are joined and up", 30_000, |net| net.all_see_up(3));
        net.run(20_000);
        (1..3).for_each(|slot| net.kill(slot));
        net.run(20_000);
        assert!(!net.outcomes().contains(&Outcome::Done));
        net.kill(0);
        net.trace.lines.clear();
        net.run(500);
        (0..3).for_each(|slot| start(&mut net, slot));
        net.run_until("both are delivered", 60_000, |net| net.outcomes() == [Outcome::Done; 2]);
        assert!((0..net.len()).all(|slot| net.disk(slot).deliveries.is_empty()));
    }
}

#[test]
fn unclaimed_addresses_make_room_for_new_ones() {
    let mut net = Net::new(1);
    let mut settings = net.settings(0);
    let own = settings.apps[0].publish[0];
    settings.seeds.clear();
    let mut stored = net.stored(0);
    stored.claimed.insert(www(), (0..4096_u32).map(|last| (Ipv4Addr::from((10 << 24) + last).into(), None)).collect());
    net.start_from(0, settings.advertise, settings, stored);
    net.set_apps(0, true);
    net.run(30_000);
    assert_eq!(net.disk(0).claimed[&www()], [(own, Some(node_name(0)))].into());
}

#[test]
fn simultaneous_events_are_delivered_one_by_one() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        for slot in 0..5 {
            let mut settings = net.settings(slot);
            settings.handlers[0].on = vec![EventKind::AppDown];
            (settings.apps[0].interval, settings.apps[0].fall) = (Duration::from_secs(1), 1);
            net.start_as(slot, settings);
        }
        net.run_until("all are joined and up", 30_000, |net| net.all_see_up(5));
        net.run(20_000);
        net.trace.lines.clear();
        // The runner gets no CPU until both are down.
        let runner = (0..5).find(|slot| net.node(*slot).runs_an_app()).unwrap();
        let others = (0..5).filter(|slot| *slot != runner).take(2);
        others.clone().for_each(|slot| net.set_apps(slot, false));
        net.pause_for(runner, Duration::from_millis(2500));
        net.run(20_000);
        let told = net.runs().into_iter().map(|(_, _, run)| run.delivery.event.member.clone().unwrap());
        assert_eq!(told.collect::<BTreeSet<_>>(), others.map(node_name).collect());
    }
}
