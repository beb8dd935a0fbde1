//! Notices about removed addresses that are still served. All names share one incident, because one wrong delegation
//! usually affects them all.

use super::assess::{Assessment, Notice};
use super::wording;
use crate::dispatcher::records::{Served, Watched};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::name::HandlerName;

/// The subject of this incident in the list of `notifier`.
pub(super) fn subject(notifier: &HandlerName) -> ShortDigest {
    ShortDigest::of_scope(notifier, "still served")
}

impl Assessment<'_> {
    /// The next notice about what this node's resolver serves.
    pub(super) fn still_served(&self, served: &Served) -> Option<Notice> {
        let mut names = served.names.iter().filter(|watched| self.handler.sees(&watched.app));
        let is_open = !self.open.is_empty() && self.open.contains_key(&subject(&self.handler.name));
        let text = if is_open {
            let sentences = names.map(Watched::all_clear).collect::<Option<Vec<_>>>()?;
            let has_records = self.records.iter().any(|records| self.handler.sees(&records.scope.1));
            match sentences.is_empty() {
                false => sentences.join(" "),
                true if has_records => return None,
                true => "Update: picored no longer maintains the name that resolved to a removed address.".into(),
            }
        } else {
            let problem = names.find_map(Watched::problem)?;
            format!(
                "Failover may have no effect: on {}, {}. {}",
                self.cx.known.settings.name, problem.text, problem.remedy
            )
        };
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: "served".into(),
            state: if is_open { "resolved" } else { "open" },
            attributes: vec![("cause".into(), "served".into()), wording::message(&text)],
            changes: vec![(subject(&self.handler.name), (!is_open).then(Reported::default))],
        })
    }
}
