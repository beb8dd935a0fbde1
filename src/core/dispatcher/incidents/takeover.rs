//! Notices about servers that could not take a publisher over. All servers share one incident for each handler.

use super::assess::{Assessment, Notice};
use super::wording::{self, MAX_NAMES};
use crate::dispatcher::candidates::refused;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::text::list;

impl Assessment<'_> {
    /// The next notice about failed verifications.
    pub(super) fn takeover(&self) -> Option<Notice> {
        let known = self.cx.known;
        let is_shared =
            |handler: &&crate::config::Handler| known.view.apps().any(|it| handler.sees(it) && self.handler.sees(it));
        known.settings.handlers.iter().filter(is_shared).find_map(|handler| {
            let (name, key) = (&handler.name, ShortDigest::of_refusal(&handler.name));
            let servers: Vec<_> = refused(known, name).collect();
            let (state, text, change) = match (servers.first(), self.open.contains_key(&key)) {
                (Some(first), false) => {
                    let text = format!(
                        "The next failover may fail: the handler {name} cannot read from its provider on {}. Run `picored \
                         status` on {first} to see why.",
                        list(&servers, MAX_NAMES)
                    );
                    ("open", text, Some(Reported::default()))
                }
                (None, true) if self.cx.facts.unseen.is_empty() => {
                    ("resolved", format!("All clear: no server reports failed dry runs of the handler {name}."), None)
                }
                _ => return None,
            };
            Some(Notice {
                kind: EventKind::Reconcile,
                app: None,
                server: None,
                incident: format!("takeover/{name}"),
                state,
                attributes: vec![("cause".into(), "takeover".into()), wording::message(&text)],
                changes: vec![(key, change)],
            })
        })
    }
}
