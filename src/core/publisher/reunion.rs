//! In the modes `single` and `primary`, two servers that could not reach each other may each have chosen itself. When they meet
//! again, the one that is in the record stays, whichever of them leads. Otherwise visitors would move once more, and for good.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::governor::Governor;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// By then the two have exchanged their receipts, and agreed on a leader.
const SETTLES_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Reunion {
    is_apart: bool,
    until: Instant,
}

impl Reunion {
    pub(super) fn update(&mut self, known: &Known, now: Instant) {
        let is_apart = known.lost_peer().is_some();
        if std::mem::replace(&mut self.is_apart, is_apart) && !is_apart {
            self.until = now + SETTLES_WITHIN.max(known.failover_time());
        }
    }

    /// Chooses the healthy member that the handlers last found in the record. Returns whether its health is still unknown.
    pub(super) fn keep_recorded(
        &self,
        known: &Known,
        now: Instant,
        governor: &mut Governor,
        (app, claims): (&AppName, &BTreeMap<NodeName, AppHealth>),
    ) -> bool {
        let receipts = || known.published_last().map(|(receipt, _)| receipt).filter(|it| it.app == *app);
        if self.is_apart || now >= self.until || receipts().next().is_none() || receipts().any(|it| it.is_fallback()) {
            return false;
        }
        let recorded = claims.iter().find(|(member, _)| receipts().all(|it| it.has_published(member)));
        match recorded.map(|(member, claim)| (member, claim.standing)) {
            Some((member, _)) if governor.is_published(app, member) => false,
            Some((member, AppCondition::Up)) => {
                governor.adopt_exactly(app, claims, |it| it == member, false);
                false
            }
            Some((_, standing)) => standing == AppCondition::Unknown,
            None => true,
        }
    }
}
