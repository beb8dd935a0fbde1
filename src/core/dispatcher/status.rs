//! Builds the status of the handlers and their deliveries.

use std::sync::Arc;

use super::Dispatcher;
use super::candidates::{failing_status, has_rejected_component};
use super::records::dry_run_text;
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::Pending;
use crate::protocol::node_state::{LocalHealth, ShortDigest};
use crate::types::name::{HandlerName, NodeName};
use crate::types::role::RoleStatus;
use crate::types::status::{DeliveryStatus, HandlerStatus, MismatchStatus, ProblemKind, ProblemStatus, state};
use crate::types::stored_delivery::{LastEnd, StoredDelivery};
use crate::types::time::Now;

/// The remedy for a role that no operator has decided.
const DECIDE: &str = "If it sends visitors to servers, add `publishes = true` to its section on every server. Otherwise \
                      add `publishes = false`.";

impl Dispatcher {
    /// `differing_keys` compares the sections of a handler on two nodes.
    pub(crate) fn handler_status(
        &self,
        known: &Known,
        differing_keys: fn(&Known, &Handler, [&NodeName; 2]) -> Option<Vec<String>>,
    ) -> Vec<HandlerStatus> {
        let handlers = known.settings.handlers.iter().map(|handler| {
            let (book, activity) =
                (self.scheduler.versions.book(&handler.name), self.scheduler.activity(&handler.name));
            let mismatches = self.scheduler.runners.mismatches(&handler.name);
            let keys = |odd: &NodeName| {
                let (tag, mismatches) = (ShortDigest::of_name(&handler.name), mismatches?);
                let mut members = known.view.members().iter();
                let (usual, _) =
                    members.find(|(name, it)| it.handler(tag).is_some() && !mismatches.contains_key(*name))?;
                differing_keys(known, handler, [odd, usual])
            };
            HandlerStatus {
                name: handler.name.to_string(),
                source: handler.source.to_string(),
                state: book.map_or(state::Handler::Starting, |book| {
                    // The reason why it cannot be loaded matters more.
                    let is_odd = book.lifecycle.version().is_some()
                        && mismatches.is_some_and(|it| it.contains_key(&known.settings.name));
                    if is_odd { state::Handler::ConfigMismatch } else { book.lifecycle.state().into() }
                }),
                run_on: handler.run_on.as_str().into(),
                notifier: known.mode(handler).is_notifier,
                role: self.role_status(known, handler),
                mismatches: mismatches
                    .into_iter()
                    .flatten()
                    .map(|(node, differs)| MismatchStatus {
                        node: node.to_string(),
                        differs: differs.as_str().into(),
                        keys: keys(node).unwrap_or_default(),
                        has_failed: has_rejected_component(known, &handler.name, node),
                    })
                    .collect(),
                failing: failing_status(known, handler),
                missing: book.map_or_else(Vec::new, |book| book.missing.clone()),
                version: book.and_then(|book| book.lifecycle.version()).map(|version| version.to_string()),
                watched: handler.watch,
                pin: book.map_or("", |book| book.pin(handler)).to_owned(),
                pinned: book.and_then(|book| book.pinned.as_deref().cloned()),
                held: book.and_then(|book| book.held.as_deref().cloned()),
                lock: book.map(|book| book.lock.clone()).unwrap_or_default(),
                // The shell knows where a section comes from.
                signed: None,
                upgrade: book.and_then(|book| book.upgrade.clone()),
                pending: self.scheduler.ledger.pending(&handler.name),
                dead: self.scheduler.ledger.dead().iter().filter(|letter| letter.handler == handler.name).count(),
                dead_dropped: activity.map_or(0, |it| it.dead_dropped),
                outcomes: activity
                    .into_iter()
                    .flat_map(|it| &it.outcomes)
                    .map(|(outcome, count)| ((*outcome).to_owned(), *count))
                    .collect(),
                succeeded: activity
                    .into_iter()
                    .flat_map(|it| &it.succeeded)
                    .map(|(scope, time)| (scope.clone(), time.rfc3339()))
                    .collect(),
                last: activity.and_then(|it| it.last.clone()),
            }
        });
        handlers.collect()
    }

    fn role_status(&self, known: &Known, handler: &Handler) -> RoleStatus {
        let mode = known.mode(handler);
        let is_undecided = !mode.has_role && handler.publishes.is_none();
        RoleStatus {
            publishes: mode.publishes,
            reports_ignored: is_undecided && self.records.has_ignored_report(&handler.name),
            queues_events: mode.queues_events,
            dry_run: handler.dry_run,
            verified: self.verifiers.reached(&handler.name).map(|time| time.rfc3339()),
            unmarked_reads: None,
        }
    }

    /// The problems and notes about the roles of this node's handlers.
    pub(crate) fn role_problems(&self, known: &Known) -> Vec<ProblemStatus> {
        let mut found = Vec::new();
        for handler @ Handler { name, .. } in &known.settings.handlers {
            if self.role_status(known, handler).reports_ignored {
                let text = format!(
                    "{name} reports records or unusable servers, but is no publisher, so no drain waits for it"
                );
                found.push(ProblemKind::Grants.about(name, text, DECIDE));
            }
            if known.relies_on_earned_role(handler) {
                let text = format!("{name} is a publisher only because of its reports to an earlier release");
                found.push(ProblemKind::Role.about(name, text, DECIDE));
            }
            if handler.dry_run {
                let text = format!("{name} writes nothing, because it has `dry_run = true`{}", self.dry_results(name));
                let remedy = "To let it write, remove that line. Then push the config: see `picored help push`.";
                found.push(ProblemKind::DryRun.about(name, text, remedy));
            }
            found.extend(self.verifiers.problems(known, handler));
        }
        found
    }

    /// What the last dry runs of a handler would have written.
    fn dry_results(&self, handler: &HandlerName) -> String {
        let last = self.scheduler.activity(handler).and_then(|it| it.last.as_ref());
        let last = || last.map(|it| format!(". It {}", dry_run_text(&it.outcome, &it.text)));
        Some(self.records.dry_results(handler)).filter(|it| !it.is_empty()).or_else(last).unwrap_or_default()
    }

    /// The worst state among this node's files and actions.
    pub(crate) fn local_health(&self, known: &Known) -> LocalHealth {
        self.single.local_health(known, &self.scheduler.runners)
    }

    /// The handlers with that state, and a reason.
    pub(crate) fn fault_text(&self, known: &Known) -> Option<String> {
        self.single.fault_text(known, &self.scheduler.runners)
    }

    /// The failed scopes, verdicts on components, failed verifications and refused connections for this node's state.
    pub(crate) fn failing_tags(&self, known: &Known) -> Vec<ShortDigest> {
        let mut tags = self.scheduler.runners.failing_tags();
        tags.extend(self.scheduler.versions.rejected_tags().chain(self.verifiers.refusal_tags(known)));
        tags.extend(self.scheduler.versions.proof_tags(known));
        tags.extend(self.scheduler.refuses(known).map(ShortDigest::of_refusing));
        tags.extend(self.scheduler.runners.standings());
        tags
    }

    /// The deliveries that run or wait.
    pub(crate) fn delivery_status(&self, known: &Known) -> Vec<DeliveryStatus> {
        self.scheduler.ledger.all_pending().map(|pending| Self::one_delivery_status(known, &pending)).collect()
    }

    pub(crate) fn dead_letters(&self) -> &[Arc<StoredDelivery>] {
        self.scheduler.ledger.dead()
    }

    fn one_delivery_status(known: &Known, pending: &Pending<'_>) -> DeliveryStatus {
        let Now { at, wall } = known.seen;
        let (delivery, state, time) = match *pending {
            Pending::Running(delivery) => (delivery, state::Delivery::Running, wall.before(at.since(delivery.since))),
            Pending::Waiting(delivery, due) => {
                (delivery, state::Delivery::Waiting, wall.after(due.since(at)).before(at.since(due)))
            }
        };
        DeliveryStatus {
            delivery: delivery.id.to_string(),
            handler: delivery.key.handler.to_string(),
            scope: delivery.key.scope().to_owned(),
            event: delivery.event.kind.to_string(),
            event_id: delivery.event.id.clone(),
            member: delivery.event.member.as_ref().map(ToString::to_string),
            state,
            attempt: delivery.attempt,
            time: time.rfc3339(),
            last: delivery.last.as_deref().filter(|last| **last != LastEnd::none()).cloned(),
        }
    }
}
