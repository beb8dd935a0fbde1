//! Notices about the switches of two servers that cannot reach each other. Each reports its own, as part of the other's incident.

use super::assess::{self, Assessment, Notice, Wait};
use super::subject::Subject;
use super::wording;
use crate::config::Mode;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::name::AppName;

/// The notice's attribute `cause`.
const CAUSE: &str = "split";

pub(super) fn is_switch(attributes: &[(String, String)]) -> bool {
    attributes.iter().any(|(key, value)| key == "cause" && value == CAUSE)
}

impl Assessment<'_> {
    /// The notice that this node has taken `app` back from the missing server.
    pub(super) fn switch(&mut self, app: &AppName) -> Option<Notice> {
        let (known, own) = (self.cx.known, &self.cx.known.settings.name);
        let other = known.absent.as_ref().filter(|_| self.handler.sees(app))?;
        let key = assess::subject(other, Some(app));
        let before = self.open.get(&key).copied();
        // The notice that opens the incident is about to be sent.
        if before.is_none() && self.waiting.contains_key(&Wait::Server(other.clone())) {
            return None;
        }

        let has_one_active = self.cx.facts.governor.policy(app).is_some_and(|policy| policy.mode != Mode::All);
        let has_paged = before.is_some_and(|it| !it.is_planned);
        if !has_one_active && !has_paged && self.may_defer(&Subject::Server(other.clone(), Some(app.clone()))) {
            return None;
        }

        // An update pages too, even if the other server has resolved the incident meanwhile. So it needs an all-clear.
        let reported = Reported { is_planned: false, ..before.unwrap_or_default() };
        let records: Vec<_> = self.records.iter().filter(|it| it.scope.1 == *app && it.has_receipts).collect();
        let contents =
            if records.is_empty() { String::new() } else { format!(": {}", wording::contents(known, &records)) };
        let text = format!(
            "Update: {own} has switched {app} back{contents}. {other} had changed it, so it was running then, and they cannot \
             reach each other. Visitors may have used both."
        );
        Some(Notice {
            kind: EventKind::Reconcile,
            app: Some(app.clone()),
            server: None,
            incident: format!("server/{other}"),
            state: "update",
            attributes: vec![("cause".into(), CAUSE.into()), wording::message(&text)],
            changes: vec![(key, Some(reported))],
        })
    }
}
