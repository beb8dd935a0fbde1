//! What one of two servers knows about the other while that one is silent or stopped.

use super::Known;
use crate::config::TwoNode;
use crate::types::name::{AppName, NodeName};

impl Known {
    /// Whether the config lets one of two servers act without the other.
    pub(crate) fn may_act_alone(&self) -> bool {
        self.settings.two_node == TwoNode::TrustSurvivor || self.settings.witness.is_some()
    }

    /// The member that has handed its vote over at a stop, if no other one counts. Of several, it is the last to stop.
    pub(crate) fn find_stopped_peer(&self) -> Option<&NodeName> {
        let others = self.view.current().filter(|(name, _)| **name != self.settings.name);
        if others.clone().any(|(_, member)| member.presence.has_vote()) {
            return None;
        }

        let stopped_at = |name: &&NodeName| self.membership.verdict(name).map_or(self.seen.at, |verdict| verdict.since);
        others.map(|(name, _)| name).max_by_key(stopped_at)
    }

    /// The other one of two servers, while it is silent or stopped.
    pub(crate) fn missing_peer(&self) -> Option<&NodeName> {
        self.absent.as_ref().or(self.stopped_peer.as_ref())
    }

    /// The [absent](Self::absent) member, once it is more than a suspect.
    pub(crate) fn lost_peer(&self) -> Option<&NodeName> {
        self.absent.as_ref().filter(|other| !self.is_running(other))
    }

    /// Whether `member` is silent, while `app` still answers at its published address.
    pub(crate) fn site_answers(&self, app: &AppName, member: &NodeName) -> bool {
        self.answering.contains(app) && self.absent.as_ref() == Some(member)
    }

    /// The same for a member that was stopped.
    pub(crate) fn stopped_site_answers(&self, app: &AppName, member: &NodeName) -> bool {
        self.answering.contains(app) && self.stopped_peer.as_ref() == Some(member)
    }
}
