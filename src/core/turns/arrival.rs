//! A node that has missed a deploy while it was off stays out of DNS until it has caught up.
//!
//! It has missed one if the values of its rolling handlers change as it joins, or if it owed an action when it ended. It
//! serves with its old release after all if the deploy has stopped, or if no other server is healthy.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Turns, policy};
use crate::cluster::known::Known;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::turn::StoredTurns;
use crate::types::name::AppName;

/// The applications that must not report `up`, each with the state to report instead.
pub(super) type Withheld = BTreeMap<AppName, AppState>;

#[derive(Debug)]
pub(super) enum Arrival {
    /// The node compares the values from its disk with those of the cluster, until it has a leader.
    Comparing {
        /// The job of the values on the disk, once it is known.
        job: Option<ShortDigest>,
        is_behind: bool,
        /// Whether it has the values of a first member. Before that its applications are `unknown`, which neither adds
        /// nor removes them.
        has_values: bool,
    },
    /// These applications wait for the node's turn.
    Behind(BTreeSet<AppName>),
    Over,
}

impl Arrival {
    pub(super) fn new(known: &Known, stored: &StoredTurns) -> Self {
        let settings = &known.settings;
        let has_rolling = settings.handlers.iter().any(|handler| settings.turns.is_rolling(handler));
        // A quick restart changes nothing: the node is still published, or still stays out.
        if has_rolling && (settings.restart_note.is_none() || stored.is_withheld) && stored.own.is_none() {
            Self::Comparing { job: None, is_behind: stored.is_behind, has_values: false }
        } else {
            Self::Over
        }
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self, Self::Over)
    }

    pub(super) const fn is_behind(&self) -> bool {
        matches!(self, Self::Comparing { is_behind: true, .. } | Self::Behind(_))
    }

    pub(super) fn withheld(&self, known: &Known) -> Withheld {
        match self {
            Self::Comparing { has_values: false, .. } => {
                known.settings.apps.iter().map(|app| (app.name.clone(), AppState::Unknown)).collect()
            }
            Self::Behind(apps) => apps.iter().map(|app| (app.clone(), AppState::Maintenance)).collect(),
            Self::Comparing { .. } | Self::Over => Withheld::new(),
        }
    }
}

impl Turns {
    pub(super) fn advance_arrival(&mut self, known: &Known, facts: &Facts<'_>) {
        if let Arrival::Comparing { job, is_behind, has_values } = &mut self.arrival {
            *is_behind |= *job.get_or_insert(facts.rolling.job) != facts.rolling.job;
            if !known.is_joined() || !facts.are_values_settled {
                return;
            }
            *has_values = true;
            if *is_behind {
                self.arrival = Arrival::Behind(known.settings.apps.iter().map(|app| app.name.clone()).collect());
            } else if facts.leader.is_some() {
                self.arrival = Arrival::Over;
            }
        }
        if let Arrival::Behind(apps) = &self.arrival {
            let own = &known.settings.name;
            let has_caught_up = facts.rolling.is_settled && !facts.rolling.is_wanted;
            let is_covered = |app: &&AppName| self.healthy_others(known, own, app) > 0;
            let apps: BTreeSet<_> = apps.iter().filter(is_covered).cloned().collect();
            let has_stopped = self.failed_rival(known, own).is_some() || policy::old_release(known).is_some();
            let is_over = has_caught_up || apps.is_empty() || has_stopped;
            self.arrival = if is_over { Arrival::Over } else { Arrival::Behind(apps) };
        }
    }
}
