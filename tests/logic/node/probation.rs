//! A signed version is judged on all nodes, which go back or keep it together.

use picored_core::boundary::rollout::Probation;
use picored_core::config::RunOn;
use picored_core::types::digest::Digest;
use picored_core::types::event::{EventKind, Outcome, RunEnd, StopReason};
use picored_core::types::status::Phase;
use picored_sim::{Component, Order};

use crate::net::{Net, chat, names, seeds};
use crate::rollouts::{ALL, order};

pub(crate) fn trap() -> RunEnd {
    RunEnd::Stopped(StopReason::Trap, "unreachable".into())
}

fn retry() -> RunEnd {
    RunEnd::Retry("status 503".into())
}

fn on_probation(mut net: Net) -> Net {
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);
    net.run(5000);
    net
}

#[test]
fn version_that_traps_only_on_app_down_is_rolled_back_everywhere_with_one_message() {
    for seed in seeds(1) {
        let mut net = Net::new(seed);
        net.settle_with_orders(|settings| settings.handlers.push(chat()));
        net.handlers.bad_versions = [(Digest::new([2; 32]), trap())].into();
        net.handlers.fails_only_on = Some(EventKind::AppDown);
        let mut net = on_probation(net);
        net.set_apps(2, false);
        net.run_until("all have gone back", 30_000, |net| net.marks() == [1; 5]);
        net.run(60_000);
        assert_eq!(net.record(), names([0, 1, 3, 4]));
        let messages: Vec<_> = net.handlers.chat.iter().filter(|it| it.text.contains("rolled back")).collect();
        assert!(messages.len() == 1 && messages[0].text.contains("unreachable"), "{:?}", net.handlers.chat);
    }
}

#[test]
fn retries_count_only_if_they_outlast_an_outage() {
    for (seconds, phase) in [(60, Phase::Probation), (240, Phase::RolledBack)] {
        let mut net = on_probation(Net::with_orders(1));
        net.run_ends = ALL.map(|slot| (slot, retry())).into();
        net.set_apps(2, false);
        net.run_until("a run has failed", 30_000, |net| net.outcomes().contains(&Outcome::Retry));
        net.run(seconds * 1000);
        net.run_ends.clear();
        net.run(90_000);
        assert_eq!((net.rollout(0).unwrap().phase, net.record()), (phase, names([0, 1, 3, 4])));
    }
}

#[test]
fn retries_do_not_count_if_the_version_succeeds_on_another_node() {
    for run_on in [RunOn::One, RunOn::Every] {
        let mut net = Net::new(1);
        net.settle_with_orders(match run_on {
            RunOn::One => |_| {},
            _ => |settings| settings.handlers[0].run_on = RunOn::Every,
        });
        let mut net = on_probation(net);
        net.run_ends = [(net.writer().unwrap(), retry())].into();
        net.set_apps(2, false);
        net.run(700_000);
        assert_eq!((net.rollout(0).unwrap().phase, net.record()), (Phase::Probation, names([0, 1, 3, 4])));
    }
}

#[test]
fn nodes_never_go_back_to_a_version_that_was_failing_even_after_a_reboot() {
    let mut net = Net::with_orders(1);
    net.handlers.bad_versions = [(Digest::new([1; 32]), RunEnd::Permanent("status 410".into()))].into();
    net.set_apps(2, false);
    net.run(30_000);
    let mut net = on_probation(net);
    ALL.into_iter().for_each(|slot| net.start(slot));
    net.run(60_000);
    net.handlers.bad_versions.insert(Digest::new([2; 32]), trap());
    net.set_apps(3, false);
    net.run(60_000);
    assert_eq!((net.marks(), net.rollout(0).unwrap().phase), (vec![2; 5], Phase::Probation));
    assert!(net.node(0).status().problems.iter().any(|problem| problem.kind == "version"));
}

#[test]
fn nodes_never_go_back_to_having_no_handler_where_one_ran() {
    let mut net = Net::with_orders(1);
    net.handlers.bad_versions = [(Digest::new([2; 32]), trap())].into();
    let order = Order { probation: Probation::FirstRun, ..order(10, [2, 1]) };
    net.rollouts.sign(&order);
    net.submit(0, &order).unwrap();
    net.run(60_000);
    assert_eq!((net.marks(), net.rollout(0).unwrap().phase), (vec![2; 5], Phase::Probation));
}

#[test]
fn first_version_that_fails_stays_needs_attention_and_loses_no_event() {
    for end in [retry(), RunEnd::Permanent("status 401".into())] {
        let mut net = Net::new(1);
        // No node has run a version before.
        net.handlers.components = ALL.map(|slot| (slot, Component::Hanging)).into();
        net.settle_with_orders(|settings| {
            let hook = &mut settings.handlers[0];
            (hook.on, hook.publishes) = (vec![EventKind::AppDown], Some(false));
        });
        let order = Order { probation: Probation::FirstRun, ..order(10, [2, 1]) };
        net.rollouts.sign(&order);
        net.submit(0, &order).unwrap();
        net.settles(0, Phase::Probation, 5000);
        let is_reported = |net: &Net| {
            ALL.into_iter().any(|slot| net.node(slot).status().problems.iter().any(|it| it.kind == "version"))
        };
        assert!(!is_reported(&net));

        net.handlers.bad_versions = [(Digest::new([2; 32]), end.clone())].into();
        net.set_apps(2, false);
        net.run(240_000);
        assert_eq!((net.marks(), net.rollout(0).unwrap().phase), (vec![2; 5], Phase::Probation));
        assert!(is_reported(&net));
        let has_dead_letter = ALL.into_iter().any(|slot| !net.node(slot).status().dead.is_empty());
        assert_eq!(has_dead_letter, end != retry());

        net.handlers.bad_versions.clear();
        if has_dead_letter {
            net.set_apps(3, false);
        }
        net.settles(0, Phase::Confirmed, 400_000);
        net.run(5000);
        assert!(!is_reported(&net));
    }
}

#[test]
fn handler_that_runs_on_every_node_has_to_succeed_on_each() {
    for (end, phase) in [(None, Phase::Confirmed), (Some(retry()), Phase::Probation)] {
        let mut net = Net::new(1);
        net.settle_with_orders(|settings| settings.handlers[0].run_on = RunOn::Every);
        net.run_ends = end.into_iter().map(|end| (4, end)).collect();
        let order = Order { probation: Probation::FirstRun, ..order(10, [2, 1]) };
        net.rollouts.sign(&order);
        net.submit(0, &order).unwrap();
        net.run(60_000);
        let status = net.rollout(0).unwrap();
        assert_eq!((status.phase, status.has_succeeded), (phase, phase == Phase::Confirmed));
    }
}

#[test]
fn node_that_is_cut_off_decides_nothing() {
    let mut net = Net::new(1);
    net.settle_with_orders(|settings| settings.governor.flap_hold = std::time::Duration::ZERO);
    let mut net = on_probation(net);
    let leader = net.writer().unwrap();
    let other = (leader + 1) % 5;
    // Its verdict is that the version is proven, and nobody hears of that.
    for round in 0..9 {
        net.set_apps(other, round % 2 == 1);
        net.run(30_000);
    }
    net.trace.lines.clear();
    net.set_apps(other, true);
    net.run_until("the tenth run has begun", 30_000, |net| !net.runs().is_empty());
    net.isolate(leader);
    net.run(1000);
    net.handlers.bad_versions = [(Digest::new([2; 32]), trap())].into();
    net.settles(other, Phase::RolledBack, 60_000);
    assert!(net.rollout(leader).is_some_and(|it| it.phase == Phase::Probation && it.lacks_majority));
    net.mend_all();
    net.run(60_000);
    assert_eq!(net.marks(), [1; 5]);
}

#[test]
fn event_that_the_failed_version_gave_up_is_delivered_to_the_old_one() {
    for seed in seeds(1) {
        let mut net = Net::new(seed);
        net.settle_with_orders(|settings| settings.handlers[0].on = vec![EventKind::AppDown]);
        net.handlers.bad_versions = [(Digest::new([2; 32]), RunEnd::Permanent("no such field".into()))].into();
        net.roll_out(0, 10, [2, 1]);
        net.settles(0, Phase::Probation, 5000);
        net.set_apps(2, false);
        net.settles(0, Phase::RolledBack, 30_000);
        net.run(5000);
        assert_eq!(net.record(), names([0, 1, 3, 4]));
        // A stand-in that has tried it too keeps its own dead letter.
        assert_eq!(net.node(net.writer().unwrap()).status().dead, []);
    }
}

#[test]
fn proven_version_is_confirmed_and_stays() {
    let mut net = Net::new(1);
    net.settle_with_orders(|settings| settings.governor.flap_hold = std::time::Duration::ZERO);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);
    for round in 0..10 {
        net.set_apps(2, round % 2 == 1);
        net.run(30_000);
    }
    net.settles(0, Phase::Confirmed, 5000);
    net.handlers.bad_versions = [(Digest::new([2; 32]), RunEnd::Permanent("status 401".into()))].into();
    net.set_apps(3, false);
    net.run(60_000);
    assert_eq!(net.marks(), [2; 5]);
}
