//! Ends the incidents whose subject no longer exists: an incident closes unless something keeps it open.
//!
//! A pager folds each new failure into an open alert, so an alert that never ends silences all later ones. But a false all-clear
//! is worse. So a subject must be gone from every server, including the dead ones, and the notice never says "All clear".

use std::time::Duration;

use super::assess::{Assessment, Notice, Wait};
use super::subject::Subject;
use super::wording;
use crate::protocol::node_state::ShortDigest;
use crate::types::ablation::Safeguard;
use crate::types::name::{HandlerName, NodeName};

/// How long a subject must stay away. A node that has just started needs a moment to hear of the others' runs.
const LASTING: Duration = Duration::from_secs(10);

impl Assessment<'_> {
    /// The next notice about an open subject for which no kind has had a finding. Must be called after all kinds.
    pub(super) fn vanished(&mut self) -> Option<Notice> {
        let mut due = Vec::new();
        for subject in Vec::from_iter(self.subjects.difference(&self.found).cloned()) {
            if let Some(reason) = self.absence(&subject)
                && self.knows_all_configs()
                && self.waited(Wait::Vanished(subject.clone())) >= LASTING
            {
                due.push((subject, reason));
            }
        }

        let (first, reason) = due.first()?.clone();
        due.retain(|(subject, other)| subject.incident() == first.incident() && *other == reason);
        let mut change = self.change(due.into_iter().map(|(subject, _)| (subject, None)).collect());
        let Some(remaining) = change.remaining.first() else {
            return Some(change.notice(&format!("Update: {reason}, so this incident is closed.")));
        };

        let remaining = self.item(remaining).unwrap_or_default();
        // The rest may be planned work, which has paged nobody.
        change.cause = Some(wording::RISK);
        Some(change.notice(&format!("Update: {reason}. Still open: {remaining}.")))
    }

    /// After a power cut, the only server with a failing handler may be the last one to return.
    fn knows_all_configs(&self) -> bool {
        let known = self.cx.known;
        if !known.safeguards.has(Safeguard::UnseenConfigs) {
            return true;
        }

        let are_described = known.view.current().all(|(_, member)| member.handlers.is_some());
        are_described && self.cx.facts.unseen.is_empty() && !known.awaits_returns
    }

    /// Why `subject` has no finding. `None` if it may still exist.
    fn absence(&self, subject: &Subject) -> Option<String> {
        let known = self.cx.known;
        if let Some(server) = subject.server() {
            let Some(member) = known.view.members().get(server).filter(|member| member.presence.is_member()) else {
                return self.has_left(subject, server).then(|| format!("{server} is no longer in the cluster"));
            };
            // Only a running server can have changed its config.
            if !member.presence.is_running() {
                return None;
            }
            if let Some(app) = subject.app().filter(|app| !member.apps.contains_key(*app)) {
                return Some(format!("{app} is no longer configured on {server}"));
            }
        }

        match (subject, subject.app()) {
            (_, Some(app)) if known.view.claims(app).is_empty() => Some(format!("no server has {app} any more")),
            (_, Some(app)) if !self.handler.sees(app) => {
                Some(format!("the handler {} no longer reports on {app}", self.handler.name))
            }
            (Subject::Updates((handler, app)), _) => {
                let name = self.names.get(&subject.digest(&self.handler.name)).and_then(|it| it.handler.as_ref());
                self.handler_absence(*handler, name, app.as_str())
            }
            (Subject::Takeover(name), _) => {
                self.handler_absence(ShortDigest::of_name(name), Some(name), "any application that is reported here")
            }
            (Subject::Served, _) => {
                Some("picored no longer maintains the name that resolved to a removed address".into())
            }
            // `assess` ends the incident of a server that still has its application.
            (Subject::Server(..), _) => None,
            _ => Some(format!("the handler {} no longer reports on `{}`", self.handler.name, subject.incident())),
        }
    }

    /// Whether `subject` ends because its `server` is no member.
    fn has_left(&self, subject: &Subject, server: &NodeName) -> bool {
        let known = self.cx.known;
        if known.node_states.get(server).is_some() || known.view.members().contains_key(server) {
            // `departures` ends the server's own incident, once it is out of DNS.
            return known.has_lost_its_vote(server) && !matches!(subject, Subject::Server(..));
        }
        self.records.iter().chain(self.without_records).all(|it| it.has(known, server) != Some(true))
    }

    /// Why this node sees no runs of a handler for `apps`, unless another server may still make them.
    fn handler_absence(&self, digest: ShortDigest, name: Option<&HandlerName>, apps: &str) -> Option<String> {
        let known = self.cx.known;
        let handler = name.map_or_else(|| format!("a handler of {apps}"), |name| format!("the handler {name}"));
        if known.is_handler_removed(digest) {
            return Some(format!("{handler} is no longer configured"));
        }

        // The role of a handler is not certain until its component is loaded.
        let own = known.node_states.get(&known.settings.name)?.handler(digest).filter(|it| it.component.is_some())?;
        let members = known.view.members().values().filter(|member| member.presence.is_member());
        let mut sections = members.flat_map(|member| member.handlers.iter().flatten()).filter(|it| it.name == digest);
        sections.all(|it| it.config == own.config).then(|| format!("{handler} no longer publishes {apps}"))
    }
}
