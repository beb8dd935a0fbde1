//! Notices about the switches of two servers that cannot reach each other. Each reports its own, as part of the other's incident.

use super::assess::{Assessment, Notice};
use super::wording;
use crate::types::event::EventKind;
use crate::types::name::AppName;

impl Assessment<'_> {
    /// The notice that this node has taken `app` back from the missing server.
    pub(super) fn switch(&self, app: &AppName) -> Option<Notice> {
        let (known, own) = (self.cx.known, &self.cx.known.settings.name);
        let other = known.absent.as_ref().filter(|_| self.handler.sees(app))?;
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
            attributes: vec![("cause".into(), "split".into()), wording::message(&text)],
            changes: Vec::new(),
        })
    }
}
