//! A node that has missed a deploy while it was off is a standby until it has caught up, unless that deploy has failed.
//!
//! It has missed one if the values of its rolling handlers change as it joins, or if its machine went down while it waited
//! for its turn. A restart of the daemon alone changes nothing.

use super::own::Own;
use super::standby::Restriction;
use super::{Facts, Turns, queue, releases};
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::turn::StoredTurns;
use crate::types::status::{TurnPhase, TurnWork};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// The node compares the values from its disk with those of the cluster, until it has a leader.
    Comparing {
        /// The job of the values on the disk, once it is known.
        job: Option<ShortDigest>,
        is_behind: bool,
        /// Whether it has the values of a first member.
        has_values: bool,
    },
    Behind,
    Over,
}

impl Arrival {
    pub(super) fn new(known: &Known, stored: &StoredTurns) -> Self {
        let settings = &known.settings;
        let has_rolling = settings.handlers.iter().any(|handler| settings.turns.is_rolling(handler));
        let has_rebooted = stored.waiting_boot.as_ref() != Some(&settings.machine_boot);
        // A quick restart changes nothing: the node is still published, or still stays out.
        if has_rolling && (known.restart_note.is_none() || stored.is_withheld) && stored.own.is_none() {
            let is_behind = stored.is_withheld || stored.is_behind && has_rebooted;
            Self::Comparing { job: None, is_behind, has_values: false }
        } else {
            Self::Over
        }
    }

    pub(super) const fn is_behind(&self) -> bool {
        matches!(self, Self::Comparing { is_behind: true, .. } | Self::Behind)
    }

    pub(super) const fn end(&mut self) {
        *self = Self::Over;
    }

    pub(super) const fn restriction(&self) -> Option<Restriction> {
        match self {
            Self::Comparing { has_values: false, .. } => Some(Restriction::Undecided),
            Self::Behind => Some(Restriction::Standby),
            Self::Comparing { .. } | Self::Over => None,
        }
    }
}

impl Turns {
    pub(super) fn advance_arrival(&mut self, known: &Known, facts: &Facts<'_>) {
        let rolling = &facts.rolling;
        if let Arrival::Comparing { job, is_behind, has_values } = &mut self.arrival {
            *is_behind |= *job.get_or_insert(rolling.job) != rolling.job;
            if !known.is_joined() || !facts.are_values_settled {
                return;
            }
            *has_values = true;
            if *is_behind {
                self.arrival = Arrival::Behind;
            } else if facts.leader.is_some() {
                self.arrival = Arrival::Over;
            }
        }
        if self.arrival == Arrival::Behind {
            let is_in_turn = self.own.as_ref().is_some_and(|own| own.is_action() && own.turn.phase.is_open());
            let is_done = rolling.is_settled && !rolling.is_wanted && rolling.failure.is_none();
            // An unset value changes the job, but leaves nothing to deploy.
            let has_nothing_to_deploy = !rolling.deployed.is_empty() && self.releases.is_current(facts);
            // The next release may have been set during its turn. It has not missed that one, and waits for it in DNS like the others.
            let has_had_turn =
                self.own.as_ref().is_some_and(|own| own.is_action() && own.turn.phase == TurnPhase::Done);
            let has_caught_up = (is_done || has_nothing_to_deploy) && !is_in_turn || has_had_turn;
            let mut failed = self.registry.iter().filter(|(_, record)| record.has_failed(known));
            let has_failed = failed.any(|(_, record)| {
                let is_lost_newcomer = record.absent_since.is_some() && releases::is_rolled_out(known, facts);
                record.turn.work == TurnWork::Action && !is_lost_newcomer
            });
            if has_caught_up || has_failed {
                self.arrival = Arrival::Over;
            }
        }
    }

    /// Whether `own` only brings this node to the release that the others have, so that its failure is no reason to stop them.
    pub(super) fn is_catching_up(&self, known: &Known, facts: &Facts<'_>, own: &Own) -> bool {
        self.arrival == Arrival::Behind
            && own.is_action()
            // If the values have changed since, the release that has broken this node is not the one that the others have.
            && own.turn.job == facts.rolling.job
            && !facts.rolling.is_wanted
            && !queue::is_pending(known, own.turn.job)
            && releases::is_deployed_elsewhere(known, facts)
    }
}
