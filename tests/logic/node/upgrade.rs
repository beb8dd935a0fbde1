//! Another version of a handler takes over while its node runs. If it fails, the previous one comes back.

use picored_core::node::{Input, Notice};
use picored_core::protocol::node_state::Release;
use picored_core::types::digest::Digest;
use picored_core::types::event::{EventKind, Outcome, RunEnd};
use picored_core::types::name::HandlerName;
use picored_core::types::status::{HeldStatus, ProblemKind};
use picored_sim::{DiskState, Line, What};

use crate::net::{Net, chat, names, seeds};
use crate::probation::trap;

const OLD: Digest = Digest::new([1; 32]);
const NEW: Digest = Digest::new([2; 32]);

/// A single node that has run the old version.
fn settled() -> Net {
    let mut net = Net::new(7);
    let mut settings = net.settings(0);
    settings.seeds.clear();
    net.start_as(0, settings);
    net.run_until("it has run", 60_000, |net| net.outcomes().contains(&Outcome::Done));
    // Long enough for the DNS record to be read again after the change.
    net.run(70_000);
    net.trace.lines.clear();
    net
}

fn handler(net: &Net) -> HandlerName {
    HandlerName::new(&net.node(0).status().handlers[0].name).unwrap()
}

fn upgrade(net: &mut Net, slot: usize, mark: u8) {
    let handler = handler(net);
    net.upgrade(slot, &handler, mark);
}

/// The version that runs on each machine.
fn running(net: &Net) -> Vec<Digest> {
    (0..net.len()).map(|slot| net.handlers.running(slot, &handler(net)).unwrap()).collect()
}

/// The version, the outcome of the last upgrade and its reason, as the status shows them.
fn shown(net: &Net) -> (String, String, String) {
    let handler = net.node(0).status().handlers.remove(0);
    let upgrade = handler.upgrade.unwrap();
    (handler.version.unwrap(), upgrade.outcome, upgrade.reason)
}

#[test]
fn a_new_version_reconciles_at_once_and_is_shown() {
    let mut net = settled();
    upgrade(&mut net, 0, 2);
    net.run(1000);
    assert_eq!(net.outcomes(), [Outcome::Done]);
    assert_eq!(shown(&net), (NEW.to_string(), "upgraded".into(), String::new()));
    let told =
        |line: &&Line| matches!(&line.what, What::Notice(Notice::Takeover { version: NEW, before: Some(OLD), .. }));
    assert_eq!(net.lines().filter(told).count(), 1);
}

#[test]
fn a_new_version_that_traps_is_rolled_back() {
    let mut net = settled();
    net.handlers.bad_versions = [(NEW, trap())].into();
    upgrade(&mut net, 0, 2);
    net.run(20_000);
    assert_eq!((running(&net), &net.outcomes()[..2]), (vec![OLD], &[Outcome::Retry, Outcome::Done][..]));
    let runs = net.runs();
    assert_eq!(runs[0].2.delivery.id, runs[1].2.delivery.id, "one delivery in two tries");
    // A request of a failed run may take effect late, so one more reconcile follows.
    assert_eq!((runs.len(), runs[2].2.delivery.event.kind), (3, EventKind::Reconcile));
    assert_eq!(shown(&net), (OLD.to_string(), "rolled-back".into(), "reconcile: trap: unreachable".into()));
    let told = |line: &&Line| matches!(&line.what, What::Notice(Notice::RolledBack { version: OLD, failed: NEW, .. }));
    assert_eq!(net.lines().filter(told).count(), 1);
}

#[test]
fn a_rollback_reconciles_what_the_failed_version_gave_up() {
    let mut net = settled();
    net.handlers.bad_versions = [(NEW, RunEnd::Permanent("no such zone".into()))].into();
    upgrade(&mut net, 0, 2);
    net.run(2000);
    assert_eq!((running(&net), net.outcomes()), (vec![OLD], vec![Outcome::Permanent, Outcome::Done]));
    assert_eq!(net.runs()[1].2.delivery.event.kind, EventKind::Reconcile);
}

#[test]
fn a_refused_upgrade_is_shown_and_changes_nothing() {
    let mut net = settled();
    net.set_disk(0, DiskState::Full);
    upgrade(&mut net, 0, 2);
    net.run(1000);
    let (version, outcome, reason) = shown(&net);
    assert_eq!((version, outcome.as_str()), (OLD.to_string(), "refused"));
    assert!(reason.starts_with("the lock cannot be written"), "{reason}");
    assert_eq!(net.node(0).status().handlers[0].state, "ready");
    assert_eq!(net.outcomes(), []);
}

#[test]
fn a_version_that_traps_only_on_app_down_is_rolled_back_after_a_second_upgrade_and_a_reboot() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.handlers.bad_versions = [(NEW, trap()), (Digest::new([3; 32]), trap())].into();
        net.handlers.fails_only_on = Some(EventKind::AppDown);
        for mark in [2, 3] {
            (0..3).for_each(|slot| upgrade(&mut net, slot, mark));
            net.run(30_000);
        }
        (0..3).for_each(|slot| net.start(slot));
        net.run(60_000);
        assert_eq!(running(&net), [Digest::new([3; 32]); 3]);
        net.set_apps(2, false);
        net.run_until("all are back", 30_000, |net| running(net) == [OLD; 3] && net.record() == names(0..2));
    }
}

#[test]
fn an_idle_reconcile_does_not_make_a_version_that_traps_a_way_back() {
    let mut net = settled();
    net.handlers.bad_versions = [(OLD, trap()), (NEW, trap())].into();
    net.handlers.fails_only_on = Some(EventKind::AppDown);
    net.set_apps(0, false);
    net.run(700_000);
    assert_eq!(net.outcomes().last(), Some(&Outcome::Done));
    net.handlers.fails_only_on = None;
    upgrade(&mut net, 0, 2);
    net.run(5000);
    assert_eq!(running(&net), [NEW]);
}

#[test]
fn retries_count_only_if_they_outlast_an_outage() {
    for (seconds, version) in [(60, NEW), (240, OLD)] {
        let mut net = Net::settled(1, 3);
        (0..3).for_each(|slot| upgrade(&mut net, slot, 2));
        net.run(5000);
        net.set_apps(2, false);
        net.run_ends = (0..3).map(|slot| (slot, RunEnd::Retry("status 503".into()))).collect();
        net.run_until("a run has failed", 30_000, |net| net.outcomes().contains(&Outcome::Retry));
        net.run(seconds * 1000);
        net.run_ends.clear();
        net.run(90_000);
        assert_eq!((running(&net), net.record()), (vec![version; 3], names(0..2)));
    }
}

#[test]
fn a_failing_version_stays_with_an_incident_if_the_one_before_was_failing() {
    let mut net = Net::new(1);
    (0..3).for_each(|slot| net.start_with(slot, |settings| settings.handlers.push(chat())));
    net.run(50_000);
    net.handlers.bad_versions = [(OLD, RunEnd::Permanent("status 410".into()))].into();
    net.set_apps(2, false);
    net.run(30_000);
    (0..3).for_each(|slot| net.upgrade(slot, &"dns".parse().unwrap(), 2));
    net.run(60_000);
    net.handlers.chat.clear();
    net.handlers.bad_versions.insert(NEW, trap());
    net.set_apps(2, true);
    net.run(120_000);
    assert!((0..3).all(|slot| net.handlers.running(slot, &"dns".parse().unwrap()) == Some(NEW)));
    assert!(net.handlers.chat.iter().any(|message| message.text.contains("unreachable")), "{:?}", net.handlers.chat);
    let has_problem = |net: &Net, slot| net.node(slot).status().problems.iter().any(|it| it.kind == "version");
    assert!((0..3).all(|slot| has_problem(&net, slot)));
    net.handlers.bad_versions.remove(&NEW);
    net.run_until("it is over", 120_000, |net| (0..3).all(|slot| !has_problem(net, slot)));
}

#[test]
fn a_pending_approval_is_reported_once_and_shown() {
    let mut net = settled();
    let handler = handler(&net);
    let held = |version: &str| Some(Box::new(HeldStatus { version: version.into(), ..HeldStatus::default() }));
    for (held, told) in [(None, 0), (held("a"), 1), (held("a"), 1), (held("b"), 2), (None, 2), (held("b"), 3)] {
        net.tell(
            0,
            Input::HandlerLock {
                handler: handler.clone(),
                pinned: Some(Box::default()),
                held: held.clone(),
                lock: Box::default(),
            },
        );
        let notices = net.lines().filter(|line| matches!(line.what, What::Notice(Notice::UpgradeHeld { .. })));
        assert_eq!(notices.count(), told, "{held:?}");
        let shown = net.node(0).status().handlers.remove(0);
        assert_eq!((shown.held.map(Box::new), shown.pin.as_str()), (held, "pinned"));
    }
    net.tell(0, Input::HandlerLock { handler, pinned: None, held: None, lock: Box::default() });
    assert_eq!(net.node(0).status().handlers[0].pin, "builtin");
}

#[test]
fn a_version_that_the_operator_restores_stays() {
    let mut net = settled();
    upgrade(&mut net, 0, 2);
    net.run(1000);
    let handler = handler(&net);
    net.roll_back(0, &handler);
    net.run(1000);
    assert_eq!(net.outcomes(), [Outcome::Done, Outcome::Done]);
    assert_eq!(shown(&net), (OLD.to_string(), "rolled-back".into(), String::new()));
}

/// Five nodes, and a new version that always traps.
fn with_broken_version(seed: u64) -> Net {
    let mut net = Net::settled(seed, 5);
    net.handlers.bad_versions = [(NEW, trap())].into();
    net
}

#[test]
fn all_nodes_follow_a_rollback_after_upgrades_one_by_one() {
    for seed in seeds(2) {
        for pause_ms in [0, 3000, 60_000] {
            let mut net = with_broken_version(seed);
            for slot in 0..5 {
                upgrade(&mut net, slot, 2);
                net.run(pause_ms);
            }
            net.run_until("all are back", 120_000, |net| running(net) == [OLD; 5]);
            net.set_apps(3, false);
            net.run_until("the old version removes it", 15_000, |net| net.record().len() == 4);
        }
    }
}

#[test]
fn a_rejected_version_is_not_in_charge_although_most_nodes_cannot_go_back() {
    for seed in seeds(2) {
        let mut net = with_broken_version(seed);
        let on_trial = net.writer().unwrap();
        for slot in (0..5).filter(|slot| *slot != on_trial) {
            // These have no version to go back to.
            let handler = handler(&net);
            net.reload_version(slot, &handler, 2);
        }
        upgrade(&mut net, on_trial, 2);
        net.run_until("it is back", 600_000, |net| running(net)[on_trial] == OLD);
        net.set_apps((on_trial + 1) % 5, false);
        net.run_until("the old version removes it", 15_000, |net| net.record().len() == 4);
        let status = net.node(on_trial).status().handlers.remove(0);
        assert_eq!(status.state, "ready");
        assert_eq!(status.mismatches.iter().filter(|it| it.has_failed).count(), 4);
    }
}

#[test]
fn a_rejected_version_can_be_installed_again() {
    let mut net = with_broken_version(1);
    (0..5).for_each(|slot| upgrade(&mut net, slot, 2));
    net.run_until("all are back", 120_000, |net| running(net) == [OLD; 5]);
    net.run(10_000);
    net.handlers.bad_versions.clear();
    for slot in 0..5 {
        upgrade(&mut net, slot, 2);
        net.run(5000);
    }
    assert_eq!(running(&net), [NEW; 5]);
    assert_eq!(net.node(0).status().handlers[0].mismatches, []);
}

#[test]
fn a_node_on_which_both_versions_fail_does_not_keep_others_from_running() {
    let mut net = Net::settled(1, 3);
    let unlucky = net.writer().unwrap();
    for slot in (0..3).filter(|slot| *slot != unlucky) {
        let handler = handler(&net);
        net.reload_version(slot, &handler, 2);
    }
    net.run_ends.insert(unlucky, RunEnd::Permanent("this address is not allowed".into()));
    upgrade(&mut net, unlucky, 2);
    net.run_until("it is back", 1_200_000, |net| running(net)[unlucky] == OLD);
    net.set_apps((unlucky + 1) % 3, false);
    net.run_until("the new version removes it", 15_000, |net| net.record().len() == 2);
}

#[test]
fn node_counts_as_just_started_for_ten_seconds() {
    let mut net = Net::settled(1, 3);
    (0..3).for_each(|machine| net.tell(machine, picored_core::node::Input::Leave));
    net.run(5000);

    net.start(0);
    net.run(9000);
    assert!(net.node(0).status().just_started);
    net.run(3000);
    assert!(!net.node(0).status().just_started);
}

#[test]
fn unsupported_release_stays_in_dns_with_a_warning_until_it_is_forgotten() {
    let warnings = |net: &Net| {
        let problems = net.node(0).status().problems.into_iter().filter(|it| it.kind == ProblemKind::OldServer);
        Vec::from_iter(problems.map(|it| it.text))
    };
    let report_release = |net: &mut Net, minor| {
        let now = net.now().at;
        net.node_mut(2).fake_release(now, Release { major: 0, minor, patch: 0 });
        net.run(60_000);
    };
    let mut net = Net::settled(1, 3);

    report_release(&mut net, 12);
    assert_eq!(warnings(&net), [""; 0]);

    report_release(&mut net, 11);
    let expected = ["web3 runs picored 0.11.0, which is too old to run beside this release"];
    assert_eq!(warnings(&net), expected);
    assert_eq!(net.record().len(), 3);

    net.stop(2);
    net.run_until("web3 has ended", 300_000, |net| !net.is_running(2));
    assert_eq!(warnings(&net), expected);

    net.forget(0, 2).unwrap();
    assert_eq!(warnings(&net), [""; 0]);
}
