//! Whether a member may have a turn now. The member asks this before it claims one, and the leader before it grants it.

use std::fmt;

use super::own::Work;
use super::{Facts, Turns, watch};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::cluster::view::MemberApp;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::turn::MAX_TURNS;
use crate::types::ablation::Safeguard;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{TurnPhase, TurnWork};

/// Why a member has to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    NoLeader,
    /// The turn of this member has failed.
    Failed(NodeName),
    /// This member has got worse since it did the same work.
    Worse(NodeName),
    /// This member has a turn, and there is no room for another.
    Busy(NodeName),
    /// Too few voters would be left.
    Majority,
    /// The application has fewer than this number of other healthy servers.
    Uncovered(AppName, usize),
    /// It is the primary of the application, and only a switchover can replace it.
    Primary(AppName),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => write!(f, "waits for a majority of the servers"),
            Self::Failed(member) => write!(f, "waits because the turn of {member} has failed"),
            Self::Worse(member) => write!(f, "waits until {member} recovers, which failed after the same work"),
            Self::Busy(member) => write!(f, "waits for the turn of {member} to end"),
            Self::Majority => write!(f, "waits until a majority of the servers would be left without it"),
            Self::Uncovered(app, 1) => write!(f, "waits until {app} is healthy on another server"),
            Self::Uncovered(app, count) => write!(f, "waits until {app} is healthy on {count} other servers"),
            Self::Primary(app) => {
                write!(f, "waits until it is no longer the primary of {app}: switch over to a replica")
            }
        }
    }
}

/// The other running members that have `app`.
pub(super) fn others_with<'a>(
    known: &'a Known,
    app: &'a AppName,
) -> impl Iterator<Item = (&'a NodeName, &'a MemberApp)> {
    known.running_others().filter_map(move |(name, member)| Some((name, member.apps.get(app)?)))
}

/// Whether its own checks or those of its observers fail.
pub(super) fn fails(app: &MemberApp) -> bool {
    app.state == AppState::Down || app.observed.is_some()
}

/// How many servers besides `member` have `app`, healthy or not.
pub(super) fn other_servers(known: &Known, facts: &Facts<'_>, member: &NodeName, app: &AppName) -> usize {
    if !known.safeguards.has(Safeguard::TurnCover) {
        return 0;
    }

    let mut count =
        known.view.current().filter(|(name, other)| *name != member && other.apps.contains_key(app)).count();

    let Some(claims) = known.claims.get(app) else { return count };
    for name in facts.unseen.iter() {
        if claims.iter().any(|(_, owner)| owner.as_ref() == Some(name)) {
            count += 1;
        }
    }
    count
}

/// The applications that `member` may be serving, according to its node state.
pub(super) fn serving<'a>(known: &'a Known, member: &NodeName) -> Vec<&'a AppName> {
    let apps = known.view.members().get(member).into_iter().flat_map(|it| &it.apps);
    apps.filter(|(_, app)| matches!(app.state, AppState::Up | AppState::Unknown)).map(|(name, _)| name).collect()
}

/// Whether a running member has done `job` well, and is healthy with all applications that work on `member`. A server
/// without them, such as a proxy or a broken one, says nothing about a release.
fn is_proven(known: &Known, member: &NodeName, job: ShortDigest) -> bool {
    let apps = || {
        known
            .node_states
            .get(member)
            .into_iter()
            .flat_map(|state| &state.apps)
            .filter(|app| app.state != AppState::Down)
    };
    known.node_states.iter().any(|state| {
        state.turn.is_some_and(|turn| turn.phase == TurnPhase::Done && turn.job == job)
            && known.view.presence(&state.node).is_some_and(Presence::answers)
            && apps().all(|app| state.app(&app.name).is_some_and(|it| it.state == AppState::Up))
    })
}

impl Turns {
    /// Why `member` cannot begin a turn or a repair, if it serves `apps`.
    pub(super) fn obstacle(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        (member, is_repair): (&NodeName, bool),
        (work, job): Work,
        apps: &[&AppName],
    ) -> Option<Obstacle> {
        self.stop(known, facts, (member, is_repair), job)
            .or_else(|| self.rival(known, member, job).filter(|_| !is_repair))
            .or_else(|| self.danger(known, facts, member, work, apps))
    }

    /// The reason to stop the work of `member` after its claim. Failed turns do not stop each other's repairs, but those go
    /// one at a time: the first by name, unless another is at work already.
    pub(super) fn stop(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        (member, is_repair): (&NodeName, bool),
        job: ShortDigest,
    ) -> Option<Obstacle> {
        let mut rivals = self.registry.iter().filter(|(holder, _)| *holder != member);
        let rival = if is_repair {
            let busy = rivals.find(|(holder, record)| match record.phase(known, holder) {
                TurnPhase::Failed => false,
                TurnPhase::Claiming => record.turn.has_failed && *holder < member,
                TurnPhase::Draining => {
                    *holder < member || known.turn(member).is_none_or(|it| it.phase != TurnPhase::Draining)
                }
                _ => true,
            });
            busy.map(|(holder, _)| Obstacle::Busy(holder.clone()))
        } else {
            rivals.find(|(_, record)| record.has_failed(known)).map(|(holder, _)| Obstacle::Failed(holder.clone()))
        };
        rival.or_else(|| watch::worse(known, facts, member, job).filter(|_| !is_repair).cloned().map(Obstacle::Worse))
    }

    /// Several turns may be open only for one job, and after a member has done that job well.
    fn rival(&self, known: &Known, member: &NodeName, job: ShortDigest) -> Option<Obstacle> {
        let mut rivals = self.registry.iter().filter(|(holder, _)| *holder != member);
        let (first, _) = rivals.clone().next()?;

        let size = known.view.current().count();
        let limit = ((size as f64 * known.settings.turns.together_ratio) as usize).min(MAX_TURNS);
        let has_room = rivals.clone().count() < limit
            && rivals.all(|(_, rival)| rival.turn.job == job)
            && is_proven(known, member, job);
        if has_room { None } else { Some(Obstacle::Busy(first.clone())) }
    }

    /// Why the site or the majority might not survive without `member` and the other holders.
    pub(super) fn danger(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        member: &NodeName,
        work: TurnWork,
        apps: &[&AppName],
    ) -> Option<Obstacle> {
        if facts.leader.is_none() {
            return Some(Obstacle::NoLeader);
        }
        // An action leaves the daemon and its vote in place. Of two servers, the one that stops hands its vote over.
        let (voters, left) =
            (facts.voters.len(), facts.voters.iter().filter(|it| self.stays(known, member, it)).count());
        let needed = if voters <= 2 { voters.saturating_sub(1) } else { voters / 2 + 1 };
        if facts.is_one_of_two || work != TurnWork::Action && left < needed {
            return Some(Obstacle::Majority);
        }
        apps.iter().find_map(|app| {
            if facts.governor.follows_primary(app) && other_servers(known, facts, member, app) > 0 {
                return Some(Obstacle::Primary((*app).clone()));
            }
            let selection = known.node_states.get(member).and_then(|state| state.app(app)?.selection.as_deref());
            let needed = selection.map_or(1, |it| usize::from(it.min_up)).min(other_servers(known, facts, member, app));
            (self.healthy_others(known, member, app) < needed).then(|| Obstacle::Uncovered((*app).clone(), needed))
        })
    }

    /// Whether `other` can be relied on while `member` is away.
    fn stays(&self, known: &Known, member: &NodeName, other: &NodeName) -> bool {
        other != member
            && known.view.presence(other).is_some_and(Presence::answers)
            && self.registry.get(other).is_none()
            && !known.is_stopping(other)
    }

    /// How many servers would serve `app` while `member` is away.
    pub(super) fn healthy_others(&self, known: &Known, member: &NodeName, app: &AppName) -> usize {
        let members = known.view.members().iter();
        let healthy = members.filter(|(_, it)| {
            it.apps.get(app).is_some_and(|app| app.up && app.state == AppState::Up && !app.is_untested)
        });
        healthy.filter(|(other, _)| self.stays(known, member, other)).count()
    }
}
