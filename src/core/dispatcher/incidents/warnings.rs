//! Notices about warnings that last. All servers share one incident for each kind, and it is never critical.
//!
//! Each node gossips the kinds that it has now (`node/warnings.rs`). Every node with a notifier times them, so a new runner does
//! not start the wait again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use super::{Incidents, wording};
use crate::boundary::effect::AddressState;
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::{Handler, Source};
use crate::dispatcher::facts::Context;
use crate::types::name::NodeName;
use crate::types::status::{Warning, Warnings};
use crate::types::time::{Instant, Wall};

/// How long a warning must last, and how long it must be over. A restarted daemon finds its warnings again within this time.
const LASTING: Duration = Duration::from_secs(600);
/// Only its sender knows of the incident `address`. After this time it becomes a warning too, so that reminders list it.
const RECENT_LOSS: Duration = Duration::from_secs(24 * 3600);

const NO_SEEDS: &str = "all seeds are gone, so a new server with this config cannot join";

/// What this node gossips, and when it looks at its problems again.
#[derive(Debug, Default)]
pub(crate) struct OwnWarnings {
    pub(crate) current: Warnings,
    pub(crate) next_review: Instant,
}

/// The warnings of all servers. A server that is down keeps its last ones, because nobody knows whether they are over.
#[derive(Debug, Default)]
pub(super) struct WarningTimes {
    since: BTreeMap<(Warning, NodeName), Instant>,
    /// The warnings that have ended within [`LASTING`].
    ended: BTreeMap<(Warning, NodeName), Instant>,
    /// When this node last missed a server that it had not seen since its start.
    last_unseen: Instant,
    /// Whether a port was closed at the last look, which may be long ago.
    had_closed_port: bool,
}

impl WarningTimes {
    pub(super) fn track(&mut self, cx: Context<'_>) {
        let known = cx.known;
        let now = cx.now.at;
        if !cx.facts.unseen.is_empty() {
            self.last_unseen = now;
        }

        let mut before = std::mem::take(&mut self.since);
        // A closed port has its own incident, and must not be reported again ten minutes later. Its watchers gossip the
        // warning all the same.
        let has_closed_port = known.closed_ports().iter().any(|port| known.passes_check(&port.server, &port.app));
        if has_closed_port || self.had_closed_port {
            before.retain(|(warning, _), _| *warning != Warning::UNREACHABLE_ADDRESS);
        }
        self.had_closed_port = has_closed_port;

        for state in known.node_states.iter().filter(|state| !state.warnings.is_empty()) {
            if !known.view.presence(&state.node).is_some_and(Presence::is_member) {
                continue;
            }

            for warning in Warning::all().filter(|warning| state.warnings.contains(*warning)) {
                let key = (warning, state.node.clone());
                let since = match before.remove(&key) {
                    Some(since) if known.is_running(&state.node) => since,
                    _ => now,
                };
                self.since.insert(key, since);
            }
        }

        self.ended.extend(before.into_keys().map(|key| (key, now)));
        self.ended.retain(|_, end| now.since(*end) < LASTING);
    }

    /// The servers that have `warning`, and since when.
    pub(super) fn servers(&self, warning: Warning) -> impl Iterator<Item = (&NodeName, Instant)> {
        self.since.iter().filter(move |((kind, _), _)| *kind == warning).map(|((_, server), since)| (server, *since))
    }
}

impl Incidents {
    /// Records whether the running component of `handler` has the attribute `warnings`.
    pub(crate) fn apply_description(&mut self, handler: &Handler) {
        if handler.derived.wants_warnings {
            self.subscribers.insert(handler.name.clone());
        } else {
            self.subscribers.remove(&handler.name);
        }
    }

    /// Whether `handler` gets warnings and reminders. It must ask for them, because it may open a ticket for each incident.
    pub(super) fn wants_warnings(&self, handler: &Handler) -> bool {
        matches!(&handler.source, Source::Builtin(name) if name == "notify") || self.subscribers.contains(&handler.name)
    }

    /// Whether `incident` is a risk that reaches no other service than that of `handler`. A pager shows a risk to nobody, unless
    /// it is told this.
    pub(super) fn is_only_service(&self, known: &Known, handler: &Handler, incident: &str) -> bool {
        let is_warning = incident.starts_with("warning/");
        if !is_warning && incident != Subject::Protection.incident() {
            return false;
        }

        let hears = |other: &Handler| {
            let mode = known.mode(other);
            // A handler for some applications hears nothing about the others.
            let sees_as_much = known.view.apps().all(|app| other.sees(app) || !handler.sees(app));
            mode.is_notifier
                && !mode.is_for_subject
                && !other.dry_run
                && sees_as_much
                && (!is_warning || self.wants_warnings(other))
        };
        let is_same_service = |other: &Handler| {
            other.source == handler.source && other.config.get("service") == handler.config.get("service")
        };
        known.settings.handlers.iter().all(|other| is_same_service(other) || !hears(other))
    }

    /// Whether this node has lately found a reason for the incident `address`.
    pub(crate) fn reports_lost_address(&self, known: &Known, now: Wall) -> bool {
        let Some((since, news)) = &self.addresses else { return false };
        !known.handlers.notifiers.is_empty()
            && now.since(*since) < RECENT_LOSS
            && news.iter().any(|(_, state)| matches!(state, AddressState::Lost { .. }))
    }
}

impl Assessment<'_> {
    /// Whether the handler gets this kind of warning, or reminders.
    pub(super) fn wants(&self, kind: &str) -> bool {
        self.wants_warnings && !self.handler.notify_ignore.contains(&kind)
    }

    /// The sentence that says how to silence `kind`.
    pub(super) fn silencing_advice(&self, kind: &str) -> String {
        let mut kinds = self.handler.notify_ignore.clone();
        kinds.push(kind);
        format!(
            "To silence this, set `notify_ignore = {kinds:?}` for the handler {} on all servers.",
            self.handler.name
        )
    }

    /// The next notice about the warnings of the servers that `concerns` accepts.
    pub(super) fn lasting_warnings(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        if self.open.is_empty() && self.warnings.since.is_empty() {
            return None;
        }
        Warning::all().find_map(|warning| self.lasting_warning(warning, &concerns))
    }

    fn lasting_warning(&mut self, warning: Warning, concerns: &impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let (known, now, name) = (self.cx.known, self.cx.now.at, warning.name());

        let mut servers: Vec<_> = self.warnings.servers(warning).filter(|(server, _)| concerns(server)).collect();
        let is_over = servers.is_empty() && self.has_stayed_away(warning, concerns);
        servers.retain(|(server, _)| known.is_running(server));
        servers.sort_by_key(|(_, since)| *since);
        let has_lasted = servers.first().is_some_and(|(_, since)| now.since(*since) >= LASTING);

        let servers: Vec<_> = servers.into_iter().map(|(server, _)| server).collect();
        let has_no_seeds = |it: &&NodeName| known.node_states.get(it).is_some_and(|it| it.warnings.has_no_seeds());
        let seedless: Vec<_> = servers.iter().copied().filter(has_no_seeds).collect();
        let is_urgent = warning == Warning::SEED && !seedless.is_empty();

        let (finding, text) = if !self.wants(name) {
            (Finding::WORKING, format!("Update: the warning `{name}` is now silenced."))
        } else if is_urgent {
            (Finding::Failing(Grade::Severe, Duration::ZERO), self.warning_text(warning, NO_SEEDS, &seedless))
        } else if has_lasted {
            (Finding::FAILING, self.warning_text(warning, warning.sentence(), &servers))
        } else if is_over {
            (Finding::WORKING, format!("All clear: no server has the warning `{name}` any more."))
        } else {
            (Finding::Unknown, String::new())
        };
        Some(self.compare([(Subject::Warning(warning), finding)])?.notice(&text))
    }

    /// Whether this node can tell that no server has had `warning` lately.
    fn has_stayed_away(&self, warning: Warning, concerns: &impl Fn(&NodeName) -> bool) -> bool {
        self.cx.now.at.since(self.cx.known.started.max(self.warnings.last_unseen)) >= LASTING
            && !self.warnings.ended.keys().any(|(kind, server)| *kind == warning && concerns(server))
    }

    fn warning_text(&self, warning: Warning, sentence: &str, servers: &[&NodeName]) -> String {
        let mut sorted = servers.to_vec();
        sorted.sort_unstable();
        format!(
            "Warning from {}: {sentence}. Run `picored status` on {} for details. {}",
            wording::servers(&sorted),
            servers[0],
            self.silencing_advice(warning.name())
        )
    }
}
