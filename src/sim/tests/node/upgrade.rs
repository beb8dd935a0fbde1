//! Another version of a handler takes over while its node runs. If it fails, the previous one comes back.

use picored_core::dispatcher::versions::Takeover;
use picored_core::node::{Input, Notice};
use picored_core::types::digest::Digest;
use picored_core::types::event::{EventKind, Outcome, RunEnd, StopReason};
use picored_core::types::name::HandlerName;
use picored_core::types::status::HeldStatus;
use picored_sim::{Component, Line, What};

use crate::net::{Net, seeds};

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

/// The version that runs on a machine, then those before it.
fn versions(net: &Net, slot: usize) -> &[Digest] {
    &net.handlers.versions[&(slot, handler(net))]
}

fn take_over(net: &mut Net, version: Digest, takeover: Takeover) {
    let handler = handler(net);
    net.take_over(0, handler, version, takeover);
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
    take_over(&mut net, NEW, Takeover::Upgrade);
    net.run(1000);
    assert_eq!(net.outcomes(), [Outcome::Done]);
    assert_eq!(shown(&net), (NEW.to_string(), "upgraded".into(), String::new()));
    let told =
        |line: &&Line| matches!(&line.what, What::Notice(Notice::Takeover { version: NEW, before: Some(OLD), .. }));
    assert_eq!(net.lines().filter(told).count(), 1);
}

#[test]
fn a_new_version_that_fails_three_times_is_rolled_back() {
    let mut net = settled();
    net.handlers.bad_versions = [(NEW, RunEnd::Stopped(StopReason::Trap, "unreachable".into()))].into();
    take_over(&mut net, NEW, Takeover::Upgrade);
    net.run_until("the old one is back", 60_000, |net| versions(net, 0) == [OLD]);
    net.run(20_000);
    assert_eq!(net.outcomes()[..4], [Outcome::Retry, Outcome::Retry, Outcome::Retry, Outcome::Done]);
    let runs = net.runs();
    assert!(runs[..4].iter().all(|(_, _, run)| run.delivery.id == runs[0].2.delivery.id), "one delivery in four tries");
    // A request of a failed run may take effect late, so one more reconcile follows.
    assert_eq!((runs.len(), runs[4].2.delivery.event.kind), (5, EventKind::Reconcile));
    assert_eq!(shown(&net), (OLD.to_string(), "rolled-back".into(), "trap: unreachable".into()));
    let told = |line: &&Line| {
        matches!(&line.what, What::Notice(Notice::RolledBack { version: OLD, failed: NEW, reason, .. })
            if reason == "trap: unreachable")
    };
    assert_eq!(net.lines().filter(told).count(), 1);
}

#[test]
fn a_rollback_reconciles_what_the_failed_version_gave_up() {
    let mut net = settled();
    net.handlers.bad_versions = [(NEW, RunEnd::Permanent("no such zone".into()))].into();
    take_over(&mut net, NEW, Takeover::Upgrade);
    for good in [false, true] {
        net.run(20_000);
        assert_eq!(versions(&net, 0), [NEW, OLD]);
        net.set_apps(0, good);
    }
    net.run_until("the old one is back", 20_000, |net| versions(net, 0) == [OLD]);
    net.run(1000);
    assert_eq!(net.outcomes(), [Outcome::Permanent, Outcome::Permanent, Outcome::Permanent, Outcome::Done]);
    assert_eq!(net.runs()[3].2.delivery.event.kind, EventKind::Reconcile);
}

#[test]
fn a_refused_upgrade_is_shown_and_changes_nothing() {
    let mut net = settled();
    let handler = handler(&net);
    net.tell(0, Input::UpgradeRefused { handler, reason: "it is empty".into() });
    net.run(1000);
    assert_eq!(shown(&net), (OLD.to_string(), "refused".into(), "it is empty".into()));
    assert_eq!(net.node(0).status().handlers[0].state, "ready");
    assert_eq!(net.outcomes(), []);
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
    take_over(&mut net, NEW, Takeover::Upgrade);
    net.run(1000);
    take_over(&mut net, OLD, Takeover::Rollback);
    net.run(1000);
    assert_eq!(net.outcomes(), [Outcome::Done, Outcome::Done]);
    assert_eq!(shown(&net), (OLD.to_string(), "rolled-back".into(), String::new()));
}

fn upgrade(net: &mut Net, slot: usize) {
    net.handlers.components.insert(slot, Component::Marked(2));
    let handler = handler(net);
    net.load(slot, handler);
}

fn running(net: &Net) -> Vec<Digest> {
    (0..net.len()).map(|slot| versions(net, slot)[0]).collect()
}

/// Five nodes, and a new version that always traps.
fn with_broken_version(seed: u64) -> Net {
    let mut net = Net::settled(seed, 5);
    net.handlers.bad_versions = [(NEW, RunEnd::Stopped(StopReason::Trap, "unreachable".into()))].into();
    net
}

#[test]
fn all_nodes_follow_a_rollback_after_upgrades_one_by_one() {
    for seed in seeds(2) {
        for pause_ms in [0, 3000, 60_000] {
            let mut net = with_broken_version(seed);
            for slot in 0..5 {
                upgrade(&mut net, slot);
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
            // As after a restart, these have no version to go back to.
            let handler = handler(&net);
            net.handlers.versions.remove(&(slot, handler.clone()));
            net.take_over(slot, handler, NEW, Takeover::Load);
        }
        upgrade(&mut net, on_trial);
        net.run_until("it is back", 600_000, |net| versions(net, on_trial) == [OLD]);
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
    (0..5).for_each(|slot| upgrade(&mut net, slot));
    net.run_until("all are back", 120_000, |net| running(net) == [OLD; 5]);
    net.run(10_000);
    net.handlers.bad_versions.clear();
    for slot in 0..5 {
        upgrade(&mut net, slot);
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
        net.handlers.versions.remove(&(slot, handler.clone()));
        net.take_over(slot, handler, NEW, Takeover::Load);
    }
    net.run_ends.insert(unlucky, RunEnd::Retry("no route to the provider".into()));
    upgrade(&mut net, unlucky);
    net.run_until("it is back", 1_200_000, |net| versions(net, unlucky) == [OLD]);
    net.set_apps((unlucky + 1) % 3, false);
    net.run_until("the new version removes it", 15_000, |net| net.record().len() == 2);
}
