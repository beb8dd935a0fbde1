//! No phase of a turn is silent for ever. A node whose turn makes no progress says so in its node state, and all nodes
//! report that as a problem.

use std::time::Duration;

use super::own::Own;
use super::policy::Obstacle;
use super::{Facts, Turns};
use crate::cluster::known::Known;
use crate::config::Spoken;
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

/// A wait, a command or a return to DNS is a problem after this time.
const MAX_SILENCE: Duration = Duration::from_secs(1800);
/// The same for the end of a turn that the disk has not accepted.
const MAX_DISK_WAIT: Duration = Duration::from_secs(10);
/// The same for drains that were given up.
const MAX_DRAINS: u32 = 3;

/// The steps that count as progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Preparing,
    Working,
    Returning,
    Persisting,
}

#[derive(Debug, Default)]
pub(super) struct Stuck {
    /// The stage, and when the turn last made progress or had a good reason to wait.
    stage: Option<(Stage, Instant)>,
    /// What the node is stuck at, to follow its name in a sentence. Another node's turn does not end it.
    pub(super) reason: Option<String>,
}

impl Stuck {
    pub(super) const fn is_reported(&self) -> bool {
        self.reason.is_some()
    }
}

impl Turns {
    fn stage(&self) -> Option<Stage> {
        match self.own.as_ref().map(|own| (own.turn.phase, own.is_started)) {
            None | Some((TurnPhase::Done, _)) => {
                self.own_turn().filter(|it| it.phase.is_open()).map(|_| Stage::Persisting)
            }
            // A failed turn is a problem already.
            Some((TurnPhase::Failed, _)) => None,
            Some((TurnPhase::Recovering | TurnPhase::Returning, _)) => Some(Stage::Returning),
            Some((_, true)) => Some(Stage::Working),
            Some((_, false)) => Some(Stage::Preparing),
        }
    }

    pub(super) fn advance_stuck(&mut self, known: &Known, facts: &Facts<'_>) {
        let (now, stage) = (known.seen.at, self.stage());
        if self.stuck.stage.map(|(before, _)| before) != stage {
            self.stuck = Stuck { stage: stage.map(|stage| (stage, now)), reason: None };
        }
        let Some((stage, since)) = self.stuck.stage else { return };
        let Some(own) = self.own.as_ref().filter(|_| stage != Stage::Persisting) else {
            let reason = || "cannot end its turn, because its state directory cannot be written".to_owned();
            self.stuck.reason = (now.since(since) >= MAX_DISK_WAIT).then(reason);
            return;
        };
        let Some(limit) = self.patience(known, facts, own) else {
            self.stuck.stage = Some((stage, now));
            return;
        };
        if stage == Stage::Preparing && own.drain.failures >= MAX_DRAINS {
            self.stuck.reason = Some(format!("keeps giving its turn back: {}", own.drain.failure));
        } else if own.turn.phase == TurnPhase::Waiting && own.steady_since == Some(now) && self.stuck.is_reported() {
            // The obstacle has just gone.
            self.stuck = Stuck::default();
        } else if now.since(since) >= limit {
            let activity = self.own_activity(known, facts, own.is_action());
            self.stuck.reason = Some(format!("has made no progress for over {}: it {activity}", Spoken(limit)));
        }
    }

    /// For how long `own` may stay as it is. `None` if that ends by itself, or is another node's problem.
    fn patience(&self, known: &Known, facts: &Facts<'_>, own: &Own) -> Option<Duration> {
        let rules = &known.settings.turns;
        match own.turn.phase {
            TurnPhase::Draining => None,
            TurnPhase::Waiting => match self.own_obstacle(known, facts, own, own.work()) {
                Some(Obstacle::Busy(_) | Obstacle::Failed(_)) => None,
                // A member that runs fails its own turn in this time.
                Some(Obstacle::Worse(member)) if !known.view.members()[&member].presence.is_running() => {
                    Some(rules.recover_within)
                }
                _ => Some(MAX_SILENCE),
            },
            TurnPhase::Recovering | TurnPhase::Returning => {
                Some(MAX_SILENCE.max(2 * (rules.recover_within + rules.healthy_for)))
            }
            _ => Some(MAX_SILENCE.max(rules.reboot_within)),
        }
    }
}
