//! Notices about files and actions that fail. All servers share one incident, because one mistake usually hits them all.

use std::time::Duration;

use super::assess::{Assessment, Notice, Wait};
use super::wording::{self, MAX_NAMES};
use crate::protocol::node_state::{LocalHealth, ShortDigest};
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::name::NodeName;
use crate::types::text::list;

/// How long a notice waits for other servers that fail or recover for the same reason.
const GATHER: Duration = Duration::from_secs(3);

impl Assessment<'_> {
    /// The next notice about the files and actions of the servers that `concerns` accepts.
    pub(super) fn local_work(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let (mut new, mut over, mut open) = (Vec::new(), Vec::new(), Vec::new());
        for (server, member) in known.view.members().iter().filter(|(server, _)| concerns(server)) {
            let before = (!self.open.is_empty()).then(|| self.open.get(&ShortDigest::of_fault(server))).flatten();
            let state = known.node_states.get(server).filter(|_| member.state.is_active());
            match (state.map(|state| state.local_health), before) {
                // A warning is reported again if it turns into a failure.
                (Some(health @ (LocalHealth::Warning | LocalHealth::Failing)), before)
                    if before.is_none_or(|before| before.is_planned && health == LocalHealth::Failing) =>
                {
                    new.push((server, health));
                    open.extend(before.map(|_| server));
                }
                (Some(LocalHealth::Working), Some(_)) => over.push(server),
                (None, Some(_)) if member.is_gone() => over.push(server),
                (_, Some(_)) => open.push(server),
                (_, None) => {}
            }
        }
        // A server that has not been seen since this node started has not recovered either.
        let unseen = self.cx.facts.unseen.iter().map(|(server, _)| server);
        open.extend(unseen.filter(|it| !self.open.is_empty() && self.open.contains_key(&ShortDigest::of_fault(it))));
        if new.is_empty() && over.is_empty() || self.waited(Wait::LocalWork) < GATHER {
            return None;
        }
        let names = |servers: &[&NodeName]| list(&servers.iter().map(|it| it.as_str()).collect::<Vec<_>>(), MAX_NAMES);
        let (state, text, changes) = if let Some((first, health)) = new.iter().rev().max_by_key(|(_, health)| *health) {
            let servers: Vec<_> = new.iter().map(|(server, _)| *server).collect();
            let problem = if *health == LocalHealth::Failing { "fails" } else { "needs attention" };
            let reason = known.fault(first).unwrap_or_default();
            let text = format!("A file or action {problem} on {}. {first} reports: {reason}", names(&servers));
            let reported = |health| Reported { is_planned: health == LocalHealth::Warning, ..Reported::default() };
            let changes = new.iter().map(|(server, health)| (ShortDigest::of_fault(server), Some(reported(*health))));
            (if open.is_empty() && over.is_empty() { "open" } else { "update" }, text, changes.collect())
        } else {
            let works = format!("files and actions no longer fail on {}.", names(&over));
            let changes = over.iter().map(|server| (ShortDigest::of_fault(server), None)).collect();
            match &open[..] {
                [] => ("resolved", format!("All clear: {works}"), changes),
                _ => ("update", format!("Update: {works} They have not recovered on {}.", names(&open)), changes),
            }
        };
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: "local".into(),
            state,
            attributes: vec![("cause".into(), "local".into()), wording::message(&text)],
            changes,
        })
    }
}
