//! Turns the node's notices into log lines, so that the fields that programs read are defined in one place.
//!
//! Targets, messages and field names are a stable interface for log collectors. Each message equals the kind that
//! `picored events` shows for the same notice. Only the driver calls this.

use std::path::Path;
use std::time::Duration;

use picored_core::config::diff::{Change, Plan};
use picored_core::lifecycle::Takeover;
use picored_core::node::Notice;
use picored_core::protocol::node_state::AppState;
use picored_core::types::delivery::Delivery;
use picored_core::types::digest::Digest;
use picored_core::types::event::{Outcome, RunEnd};
use picored_core::types::status::{Evidence, HeldStatus, Phase, ProblemStatus, Status, TurnPhase, name_taken};

/// Converts to milliseconds for display, with microsecond precision.
pub(crate) fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

/// Logs the start of a run. `version` is `None` if no version could be loaded.
pub(crate) fn started(delivery: &Delivery, queued: Duration, version: Option<Digest>) {
    tracing::info!(
        target: "picored::delivery",
        handler = %delivery.key.handler,
        delivery = %delivery.id,
        scope = delivery.key.scope(),
        event = %delivery.event.kind,
        event_id = %delivery.event.id,
        attempt = delivery.attempt,
        version = version.map(|version| version.short()),
        queued_ms = milliseconds(queued),
        "started"
    );
}

/// Logs the result of a reload: one line per change, or one line saying why nothing changed.
pub(crate) fn reloaded(path: &Path, done: Result<&Plan, &str>) {
    let config = path.display();
    match done {
        Ok(plan) => {
            for Change { what, name, change, keys } in &plan.changes {
                let (what, name, keys) = (what.as_str(), name.as_deref(), keys.join(", "));
                tracing::info!(target: "picored::config", what, name, keys, "{}", change.as_str());
            }
            let changes = plan.changes.len();
            tracing::info!(target: "picored::config", %config, changes, "reloaded");
        }
        Err(reason) => {
            tracing::error!(target: "picored::config", %config, reason, "not reloaded: the config in force stays");
        }
    }
}

/// Logs one line for a notice.
pub(crate) fn log(notice: &Notice) {
    match notice {
        Notice::Joined { members } => tracing::info!(target: "picored::node", members, "joined"),
        Notice::Event(event) => {
            let (app, member) = (event.app.as_ref().map(|name| name.as_str()), event.member.as_ref());
            let member = member.map(|name| name.as_str());
            tracing::info!(target: "picored::event", id = %event.id, app, member, "{}", event.kind);
        }
        Notice::Verdict { member, evidence } => {
            let Evidence { verdict, suspected_ms, .. } = &**evidence;
            let (by, text) = (accusers(evidence), evidence.to_string());
            tracing::warn!(target: "picored::event", %member, suspected_by = by, suspected_ms, verdict = verdict.as_deref(), text, "verdict");
        }
        Notice::Refuted { member, evidence } => {
            let (by, suspected_ms, text) = (accusers(evidence), evidence.suspected_ms, evidence.to_string());
            tracing::info!(target: "picored::gossip", %member, suspected_by = by, suspected_ms, text, "refuted");
        }
        Notice::Health { app, state: AppState::Down, reason } => {
            tracing::warn!(target: "picored::health", app = %app, state = "down", reason = %reason, "checked");
        }
        Notice::Health { app, state, .. } => {
            tracing::info!(target: "picored::health", app = %app, state = state.as_str(), "checked");
        }
        Notice::Ended { delivery, outcome, end, took } => ended(delivery, *outcome, end.as_ref(), *took),
        Notice::Takeover { handler, takeover, version, before } => {
            let (version, before) = (version.short(), before.map(|before| before.short()));
            let done = if *takeover == Takeover::Rollback { "rolled-back" } else { "upgraded" };
            tracing::info!(target: "picored::handler", %handler, version, before, "{done}");
        }
        Notice::RolledBack { handler, version, failed, reason } => {
            let (version, before) = (version.short(), failed.short());
            let text = "the new version failed, so the old one runs again";
            tracing::error!(target: "picored::handler", %handler, version, before, reason, text, "rolled-back");
        }
        Notice::Rollout { handler, sequence, phase: phase @ (Phase::Refused | Phase::RolledBack), reason } => {
            let (state, text) = (phase.as_str(), phase.explanation());
            tracing::error!(target: "picored::rollout", %handler, sequence, state, reason, text, "rollout");
        }
        Notice::Rollout { handler, sequence, phase, .. } => {
            let (state, text) = (phase.as_str(), phase.explanation());
            tracing::info!(target: "picored::rollout", %handler, sequence, state, text, "rollout");
        }
        Notice::UpgradeRefused { handler, reason } => {
            let text = "the new version cannot be used, so the old one keeps running";
            tracing::error!(target: "picored::handler", %handler, reason, text, "upgrade-refused");
        }
        Notice::UpgradeHeld { handler, held } => {
            let HeldStatus { version, reason, gains, .. } = &**held;
            let remedy = held.approval(handler.as_str());
            let gains = gains.iter().map(|gain| gain.right.as_str()).collect::<Vec<_>>().join(", ");
            let text = "a new component waits for approval; the old one keeps running";
            let version = version.get(..12);
            tracing::warn!(target: "picored::handler", %handler, version, reason, gains, remedy, text, "upgrade-held");
        }
        Notice::Mismatch { handler, node, differs: Some(differs) } => {
            let (differs, text) = (differs.as_str(), "it differs from most servers', so it does not run there");
            tracing::warn!(target: "picored::handler", %handler, member = %node, differs, text, "config-mismatch");
        }
        Notice::Mismatch { handler, node, differs: None } => {
            tracing::info!(target: "picored::handler", %handler, member = %node, "config-agreed");
        }
        Notice::Value { key, text, node } => {
            let (value, member) = (text.as_ref().map(|it| it.as_str()), node.as_ref().map(|it| it.as_str()));
            let kind = if value.is_some() { "value-set" } else { "value-unset" };
            tracing::info!(target: "picored::event", %key, value, member, "{kind}");
        }
        Notice::Leader(Some(leader)) => {
            let (member, text) = (&leader.name, leader.to_string());
            tracing::info!(target: "picored::node", member, text, "leader");
        }
        Notice::Leader(None) => {
            let text = "no majority of the servers is there: nothing changes in DNS";
            tracing::warn!(target: "picored::node", text, "no-leader");
        }
        Notice::Degraded { member, recovered: false } => {
            let text = "it answers over TCP only: no UDP packet gets through";
            tracing::warn!(target: "picored::gossip", member = %member, text, "degraded");
        }
        Notice::Degraded { member, recovered: true } => {
            tracing::info!(target: "picored::gossip", member = %member, "recovered");
        }
        Notice::Observed { app, member, state: AppState::Down, reason } => {
            let text = "this server observes it and cannot reach it";
            tracing::warn!(target: "picored::health", %app, member = %member, reason, text, "observed-down");
        }
        Notice::Observed { app, member, .. } => {
            tracing::info!(target: "picored::health", %app, member = %member, "observed-up");
        }
        Notice::Witness { state: AppState::Down, reason } => {
            let text = "the witness does not answer: a server that dies now stays in DNS";
            tracing::warn!(target: "picored::governor", reason, text, "witness-down");
        }
        Notice::Witness { .. } => tracing::info!(target: "picored::governor", "witness-up"),
        Notice::Turn { phase: Some(TurnPhase::Failed), failure } => {
            let text = "this server stays out of DNS, and no other one gets a turn: see `picored status`";
            tracing::error!(target: "picored::node", state = "failed", reason = failure, text, "turn");
        }
        Notice::Turn { phase, .. } => {
            tracing::info!(target: "picored::node", state = phase.map_or("over", TurnPhase::as_str), "turn");
        }
        Notice::Drained { is_out: true, wait } => {
            let text = "its addresses are out of DNS; it stops when resolvers have forgotten them";
            tracing::info!(target: "picored::node", wait_ms = wait.as_millis() as u64, text, "drained");
        }
        Notice::Drained { is_out: false, wait } => {
            let text = "its addresses may still be in DNS, because no other server is healthy or a handler fails; it leaves anyway";
            tracing::warn!(target: "picored::node", wait_ms = wait.as_millis() as u64, text, "drained");
        }
        Notice::LeaveCancelled { app } => {
            let text = "it returns to service, because no other server is healthy any more";
            tracing::warn!(target: "picored::node", app = %app, text, "leave-cancelled");
        }
        Notice::Held { app, member, reason, standing } => {
            let (text, cause) = (reason.explanation(), standing.explanation());
            tracing::warn!(target: "picored::governor", app = %app, member = %member, reason = %reason, cause, text, "held");
        }
        Notice::Released { app, member, reason, is_published } => {
            tracing::info!(
                target: "picored::governor", app = %app, member = %member, reason = %reason, published = is_published,
                "released"
            );
        }
        Notice::Fallback { app, is_active: true } => {
            let text = "no server is healthy, so the fallback is published";
            tracing::warn!(target: "picored::governor", app = %app, text, "fallback");
        }
        Notice::Fallback { app, is_active: false } => {
            tracing::info!(target: "picored::governor", app = %app, "fallback-over");
        }
        Notice::Problem { problem, is_over: false } => {
            let ProblemStatus { kind, text, remedy, .. } = &**problem;
            tracing::warn!(target: "picored::node", what = kind.as_str(), text, remedy, "problem");
        }
        Notice::Problem { problem, is_over: true } => {
            let ProblemStatus { kind, text, since, .. } = &**problem;
            tracing::info!(target: "picored::node", what = kind.as_str(), text, since, "problem-over");
        }
        Notice::Refused { refusal, from, count } => {
            let (reason, text) = (refusal.as_str(), format!("messages refused: {refusal}"));
            tracing::warn!(target: "picored::gossip", reason, %from, count, text, "refused");
        }
        Notice::CutOff { lost, left } => {
            let text = "most servers stopped answering at once, so this server may be cut off";
            tracing::warn!(target: "picored::node", lost, left, text, "cut-off");
        }
        Notice::Address(change) => tracing::info!(target: "picored::node", text = %change, "address"),
        Notice::Reunited { members } => tracing::info!(target: "picored::node", members, "reunited"),
        Notice::Rejoined { generation } => {
            let text = "the others had declared this server dead; it has joined again";
            tracing::warn!(target: "picored::node", generation, text, "rejoined");
        }
        Notice::Renewed { generation, status } => {
            let (told_by, text) = (&status.told_by, status.to_string());
            tracing::warn!(target: "picored::node", generation, told_by, text, "renewed");
        }
        Notice::NameClaimed(claim) => {
            let (holder, claimant, text) = (&claim.holder, &claim.claimant, claim.to_string());
            tracing::error!(target: "picored::node", holder, claimant, text, "name-claimed");
        }
        Notice::NameTaken { holder, own, joined, .. } => {
            let text = name_taken(holder, own);
            tracing::error!(target: "picored::node", %holder, claimant = %own, joined, text, "name-taken");
        }
    }
}

fn accusers(evidence: &Evidence) -> String {
    evidence.accusers.iter().map(|accuser| accuser.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn ended(delivery: &Delivery, outcome: Outcome, end: Option<&RunEnd>, took: Duration) {
    let changed = matches!(end, Some(RunEnd::Done { changed: true, .. }));
    let warning = end.and_then(|end| end.attribute("warning"));
    macro_rules! line {
        ($level:ident) => {
            tracing::$level!(
                target: "picored::delivery",
                handler = %delivery.key.handler,
                delivery = %delivery.id,
                scope = delivery.key.scope(),
                event = %delivery.event.kind,
                event_id = %delivery.event.id,
                attempt = delivery.attempt,
                outcome = outcome.as_str(),
                ended_as = end.map(RunEnd::word),
                changed,
                text = end.map(RunEnd::text),
                warning,
                run_ms = milliseconds(took),
                "ended"
            )
        };
    }
    match outcome {
        Outcome::Done if warning.is_some() => line!(warn),
        Outcome::Done | Outcome::Superseded | Outcome::HandedOver | Outcome::Cancelled => line!(info),
        Outcome::Waiting => line!(info),
        Outcome::Retry => line!(warn),
        Outcome::Dead | Outcome::Permanent => line!(error),
    }
}

/// Returns the error that terminates the process, if this notice is fatal.
pub(crate) fn fatal(notice: &Notice, status: impl FnOnce() -> Status) -> Option<anyhow::Error> {
    let Notice::NameTaken { holder, own, ends: true, .. } = notice else { return None };
    Some(anyhow::anyhow!("the server {:?} cannot be in the cluster: {}", status().node, name_taken(holder, own)))
}

#[cfg(test)]
mod tests {
    use std::fmt;
    use std::sync::{Arc, Mutex};

    use picored_core::protocol::envelope::OpenError;
    use picored_core::types::name::HandlerName;
    use picored_core::types::time::Wall;
    use tracing::field::{Field, Visit};
    use tracing::{Dispatch, Event, Metadata, Subscriber, span};

    use super::*;
    use crate::telemetry::events::{Events, Happening};

    /// The message that was logged last.
    #[derive(Clone, Default)]
    struct Message(Arc<Mutex<String>>);

    impl Visit for Message {
        fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
            if field.name() == "message" {
                *self.0.lock().unwrap() = format!("{value:?}");
            }
        }
    }

    impl Subscriber for Message {
        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }
        fn event(&self, event: &Event<'_>) {
            event.record(&mut self.clone());
        }
        fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
            span::Id::from_u64(1)
        }
        fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
        fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
        fn enter(&self, _: &span::Id) {}
        fn exit(&self, _: &span::Id) {}
    }

    #[test]
    fn log_messages_match_event_kinds() {
        let (handler, from) = (HandlerName::new("dns").unwrap(), "192.0.2.1:7946".parse().unwrap());
        let (message, events) = (Message::default(), Events::default());
        let (dispatch, mut reader) = (Dispatch::new(message.clone()), events.reader());
        for notice in [
            Notice::UpgradeRefused { handler: handler.clone(), reason: "it is empty".into() },
            Notice::UpgradeHeld { handler, held: Box::default() },
            Notice::Refused { refusal: OpenError::Replay, from, count: 1 },
            Notice::Rejoined { generation: 2 },
            Notice::Leader(Some(Box::default())),
            Notice::Leader(None),
            Notice::Problem { problem: Box::default(), is_over: false },
            Notice::Problem { problem: Box::default(), is_over: true },
            Notice::Renewed { generation: 2, status: Box::default() },
            Notice::NameClaimed(Box::default()),
            Notice::NameTaken { holder: from, own: from, joined: true, ends: false },
        ] {
            tracing::dispatcher::with_default(&dispatch, || log(&notice));
            events.note(&notice, Wall(0));
            let happening: Happening = serde_json::from_str(&reader.lines()).unwrap();
            assert_eq!(*message.0.lock().unwrap(), happening.kind);
        }
    }
}
