//! Read access for the recorder of the uptime history, which lives outside of the node.

use std::collections::BTreeMap;

use super::Node;
use crate::cluster::known::Known;
use crate::dispatcher::shares::Shares;
use crate::types::name::AppName;
use crate::types::status::TurnPhase;

impl Node {
    pub(crate) const fn known(&self) -> &Known {
        &self.known
    }

    pub(crate) fn shares(&self) -> BTreeMap<AppName, Shares> {
        self.dispatcher.shares(&self.known)
    }

    pub(crate) fn follows_primary(&self, app: &AppName) -> bool {
        self.publisher.governor().follows_primary(app)
    }

    /// The members whose turns count as failed, if any member is away in its turn.
    pub(crate) fn overdue_turns(&self) -> Vec<String> {
        if self.known.view.members().iter().all(|(name, it)| it.state.is_active() || self.known.turn(name).is_none()) {
            return Vec::new();
        }
        self.turn_status().0.into_iter().filter(|it| it.phase == TurnPhase::Failed).map(|it| it.node).collect()
    }
}
