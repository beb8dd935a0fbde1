//! Runs the handlers that read `instances` when a health changes.
//!
//! Events mark only the changes between up and down. When a failing server dies or enters maintenance, there may be no
//! event, and a status page would stay wrong until the next regular `reconcile`. Handlers that have never called
//! `instances` get no additional runs.

use std::collections::BTreeMap;

use super::Scheduler;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::instances::{apps, instances, is_held_here};
use crate::protocol::wire::short_hash;
use crate::types::ablation::Safeguard;
use crate::types::delivery::ScopeKey;
use crate::types::instance::Cause;
use crate::types::name::{AppName, HandlerName};

/// What one handler knows about the health.
#[derive(Debug, Default)]
pub(super) struct HealthWatch {
    /// Whether a run on this node has called `instances`.
    has_read: bool,
    /// For each scope, the [`digest`] when its latest run was started or queued.
    offered: BTreeMap<Option<AppName>, u64>,
}

impl Scheduler {
    pub(super) fn reads_health(&self, handler: &Handler) -> bool {
        handler.derived.wants_instances || self.activity(&handler.name).is_some_and(|it| it.health.has_read)
    }

    /// Records that a run has called `instances`. The health may have changed during that run.
    pub(crate) fn record_health_read(&mut self, cx: Context<'_>, handler: &HandlerName) {
        if let Some(activity) = self.activity.get_mut(handler) {
            activity.health.has_read = true;
        }
        self.offer_health(cx);
    }

    /// Records that a run of this scope gets the present health. Returns whether the previous run got another.
    pub(crate) fn record_health(&mut self, cx: Context<'_>, handler: &Handler, key: &ScopeKey) -> bool {
        let Some(activity) = self.activity.get_mut(&handler.name) else { return false };
        let present = digest(cx, handler, key);

        activity.health.offered.insert(key.app.clone(), present) != Some(present)
    }

    /// Queues a `reconcile` in each scope that has not been offered the present health. A waiting event absorbs it.
    pub(crate) fn offer_health(&mut self, cx: Context<'_>) {
        if !cx.known.safeguards.has(Safeguard::HealthRuns) {
            return;
        }

        for handler in &cx.known.settings.handlers {
            if !self.reads_health(handler) {
                continue;
            }

            let keys: Vec<_> = self.runners.own().filter(|key| key.handler == handler.name).cloned().collect();
            for key in keys {
                if self.record_health(cx, handler, &key) {
                    self.reconcile_scope(cx, &key);
                }
            }
        }
    }
}

/// A hash of the health in a scope. It omits the reasons, because one that quotes a time would cause a run for each check.
fn digest(cx: Context<'_>, handler: &Handler, key: &ScopeKey) -> u64 {
    let mut text = String::new();
    for app in apps(cx.known) {
        if !handler.sees(app) || key.app.as_ref().is_some_and(|own| own != app) {
            continue;
        }

        for instance in instances(cx, app) {
            text.extend([app.as_str(), " ", instance.member.as_str(), " ", instance.health.as_str(), "\n"]);

            // A repaired server stays failing until its observers agree, and must stop refusing connections before that.
            // A hold and its release change no health either.
            if instance.member == cx.known.settings.name && cx.known.mode(handler).changes_machine {
                let is_held = instance.cause.is_some() && is_held_here(cx.known, app);
                text.extend(instance.cause.map(Cause::as_str));
                text.extend(is_held.then_some(" held"));
            }
        }
    }

    short_hash(text.as_bytes())
}
