//! Another version of a handler takes over while its node runs. If it fails, the previous one comes back.

use super::net::{Line, Net, What};
use super::{Input, Notice};
use crate::dispatcher::versions::Takeover;
use crate::types::digest::Digest;
use crate::types::event::{EventKind, Outcome, RunEnd, StopReason};
use crate::types::name::HandlerName;
use crate::types::status::HeldStatus;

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
    net.trace.clear();
    net
}

fn handler(net: &Net) -> HandlerName {
    HandlerName::new(&net.node(0).status().handlers[0].name).unwrap()
}

fn take_over(net: &mut Net, version: Digest, takeover: Takeover) {
    net.versions.entry(0).or_default().insert(0, version);
    let handler = handler(net);
    net.handle(0, Input::HandlerReady { handler, version, takeover });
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
    assert_eq!(net.trace.iter().filter(told).count(), 1);
}

#[test]
fn a_new_version_that_fails_three_times_is_rolled_back() {
    let mut net = settled();
    net.bad_version = Some((NEW, RunEnd::Stopped(StopReason::Trap, "unreachable".into())));
    take_over(&mut net, NEW, Takeover::Upgrade);
    net.run_until("the old one is back", 60_000, |net| net.versions[&0] == [OLD]);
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
    assert_eq!(net.trace.iter().filter(told).count(), 1);
}

#[test]
fn a_rollback_reconciles_what_the_failed_version_gave_up() {
    let mut net = settled();
    net.bad_version = Some((NEW, RunEnd::Permanent("no such zone".into())));
    take_over(&mut net, NEW, Takeover::Upgrade);
    for good in [false, true] {
        net.run(20_000);
        assert_eq!(net.versions[&0], [NEW, OLD]);
        net.set_app(0, good);
    }
    net.run_until("the old one is back", 20_000, |net| net.versions[&0] == [OLD]);
    net.run(1000);
    assert_eq!(net.outcomes(), [Outcome::Permanent, Outcome::Permanent, Outcome::Permanent, Outcome::Done]);
    assert_eq!(net.runs()[3].2.delivery.event.kind, EventKind::Reconcile);
}

#[test]
fn a_refused_upgrade_is_shown_and_changes_nothing() {
    let mut net = settled();
    let handler = handler(&net);
    net.handle(0, Input::UpgradeRefused { handler, reason: "it is empty".into() });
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
        net.handle(
            0,
            Input::HandlerLock { handler: handler.clone(), pinned: Some(Box::default()), held: held.clone() },
        );
        let notices = net.trace.iter().filter(|line| matches!(line.what, What::Notice(Notice::UpgradeHeld { .. })));
        assert_eq!(notices.count(), told, "{held:?}");
        let shown = net.node(0).status().handlers.remove(0);
        assert_eq!((shown.held.map(Box::new), shown.pin.as_str()), (held, "pinned"));
    }
    net.handle(0, Input::HandlerLock { handler, pinned: None, held: None });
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
