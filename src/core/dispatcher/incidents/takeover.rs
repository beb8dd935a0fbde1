//! Notices about servers that could not take a publisher over. All servers share one incident for each handler.

use super::assess::{Assessment, Notice};
use super::compare::Finding;
use super::subject::Subject;
use super::wording::MAX_NAMES;
use crate::config::Handler;
use crate::dispatcher::candidates::refused;
use crate::types::text::list;

impl Assessment<'_> {
    /// The next notice about failed verifications.
    pub(super) fn takeover(&mut self, handler: &Handler) -> Option<Notice> {
        let (known, name) = (self.cx.known, &handler.name);
        if !known.view.apps().any(|app| handler.sees(app) && self.handler.sees(app)) {
            return None;
        }

        let servers: Vec<_> = refused(known, name).collect();
        let finding = match servers[..] {
            [] if self.cx.facts.unseen.is_empty() => Finding::WORKING,
            [] => Finding::Unknown,
            _ => Finding::FAILING,
        };
        let change = self.compare([(Subject::Takeover(name.clone()), finding)])?;

        Some(change.notice(&match servers.first() {
            Some(first) => format!(
                "The next failover may fail: the handler {name} cannot read from its provider on {}. Run `picored status` \
                 on {first} to see why.",
                list(&servers, MAX_NAMES)
            ),
            None => format!("All clear: no server reports failed dry runs of the handler {name}."),
        }))
    }
}
