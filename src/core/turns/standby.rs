//! A node that a turn holds back, while no work runs there, is a standby. It serves when the site needs it.
//!
//! The node decides this itself, and reports `up` instead of `maintenance`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Facts, Turns, policy};
use crate::cluster::known::Known;
use crate::config::App;
use crate::protocol::node_state::AppState;
use crate::types::ablation::Safeguard;
use crate::types::name::{AppName, NodeName};
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

/// A standby goes on serving for this long after the others have recovered. They may have done so only because it shares
/// their load, so the time doubles whenever it is needed again.
const FIRST_STAY: Duration = Duration::from_secs(60);
const MAX_STAY: Duration = Duration::from_secs(3600);

/// How the reported state of an application differs from its health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restriction {
    /// It is in maintenance, whatever its checks say.
    Out,
    /// It is in maintenance instead of up.
    Standby,
    /// It is unknown instead of up, which neither adds nor removes it.
    Undecided,
}

impl Restriction {
    pub(super) fn apply(self, health: AppState) -> AppState {
        match (self, health) {
            (Self::Out, _) | (Self::Standby, AppState::Up) => AppState::Maintenance,
            (Self::Undecided, AppState::Up) => AppState::Unknown,
            _ => health,
        }
    }
}

pub(super) type Restrictions = BTreeMap<AppName, Restriction>;

/// For each application that has needed this standby: when it last did, and for how long it stays after that.
pub(super) type Stays = BTreeMap<AppName, (Instant, Duration)>;

impl Turns {
    /// The restriction on applications that do not need this node, and whether it may serve those that do.
    fn restriction(&self) -> Option<(Restriction, bool)> {
        match self.own.as_ref().map(|own| (own.turn, own.ended.is_some())) {
            Some((turn, _)) if matches!(turn.phase, TurnPhase::Draining | TurnPhase::Working) => {
                Some((Restriction::Out, false))
            }
            // An application that is still starting is no outage.
            Some((turn, _)) if turn.phase == TurnPhase::Recovering => Some((Restriction::Out, true)),
            Some((turn, true)) if matches!(turn.phase, TurnPhase::Failed | TurnPhase::Claiming) => {
                Some((if turn.has_failed { Restriction::Standby } else { Restriction::Out }, true))
            }
            Some((turn, _)) if turn.phase == TurnPhase::Returning => None,
            _ => self.arrival.restriction().map(|it| (it, it == Restriction::Standby)),
        }
    }

    /// The restrictions at the start, before anything is known about the site.
    pub(super) fn first_restrictions(&self, known: &Known) -> Restrictions {
        known.settings.apps.iter().filter_map(|app| Some((app.name.clone(), self.restriction()?.0))).collect()
    }

    pub(super) fn update_restrictions(&mut self, known: &Known, facts: &Facts<'_>) -> Restrictions {
        let mut restrictions = self.first_restrictions(known);
        if !self.restriction().is_some_and(|(_, may_serve)| may_serve && known.safeguards.has(Safeguard::TurnStandby)) {
            self.stays.clear();
            return restrictions;
        }
        let now = known.seen.at;
        let is_up = |app: &&App| facts.apps.get(&app.name).is_some_and(|it| it.state == AppState::Up);
        for app in known.settings.apps.iter().filter(is_up) {
            let before = self.stays.get(&app.name).copied();
            let is_serving = before.is_some_and(|(needed, stay)| now.since(needed) < stay);
            // Without a leader this node may only be cut off, so nothing changes.
            let is_needed = if facts.leader.is_some() { self.is_needed(known, facts, app) } else { is_serving };
            if is_needed {
                let stay =
                    before.map_or(FIRST_STAY, |(_, stay)| if is_serving { stay } else { MAX_STAY.min(stay * 2) });
                self.stays.insert(app.name.clone(), (now, stay));
            }
            if is_needed || is_serving {
                restrictions.remove(&app.name);
            }
        }
        restrictions
    }

    /// Whether too few regular servers of `app` are healthy, or they cannot carry its load.
    fn is_needed(&self, known: &Known, facts: &Facts<'_>, app: &App) -> bool {
        let is_regular = |name: &NodeName| !known.work(name).is_some_and(|report| report.is_held_back);
        let others = || policy::others_with(known, &app.name).filter(|(name, _)| is_regular(name));
        let servers = policy::other_servers(known, facts, &known.settings.name, &app.name);
        others().filter(|(_, it)| it.up).count() < usize::from(app.selection.min_up).min(servers).max(1)
            || facts.governor.has_shared_failure(&app.name)
                && (self.stays.contains_key(&app.name) || others().any(|(_, it)| policy::fails(it)))
    }

    /// Whether this node serves only as a last resort.
    pub(super) fn is_held_back(&self) -> bool {
        self.restriction().is_some_and(|(_, may_serve)| may_serve)
    }
}

/// A bit for each application that is healthy, and in maintenance only because it is not needed.
pub(super) fn standby_bits(known: &Known, facts: &Facts<'_>, restrictions: &Restrictions) -> u64 {
    let is_standby = |app: &AppName| {
        restrictions.get(app) == Some(&Restriction::Standby)
            && !known.maintained.contains_key(app)
            && facts.apps.get(app).is_some_and(|it| it.is_healthy())
    };
    known.settings.apps.iter().zip(0..u64::BITS).map(|(app, bit)| u64::from(is_standby(&app.name)) << bit).sum()
}
