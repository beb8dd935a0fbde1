//! Notices about turns. A successful turn has none, and a failed or stuck turn is its server's only incident.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::condition::Cause;
use super::subject::Subject;
use super::wording::MAX_NAMES;
use crate::boundary::effect::TurnNews;
use crate::cluster::known::Known;
use crate::types::name::NodeName;
use crate::types::status::{TurnPhase, TurnStatus, TurnWork};
use crate::types::text::list;

/// Whether the turn of `server` accounts for this failure. A server that dies during other work than a reboot is news.
pub(super) fn is_part_of_turn(known: &Known, server: &NodeName, cause: Cause<'_>) -> bool {
    let is_held_back = known.work(server).is_some_and(|report| report.is_held_back);
    is_held_back && cause == Cause::Maintenance
        || known.turn(server).is_some_and(|turn| match cause {
            _ if turn.phase == TurnPhase::Waiting => cause == Cause::Maintenance,
            _ if !turn.phase.is_open() || turn.phase == TurnPhase::Claiming && !is_held_back => false,
            Cause::Unreachable => turn.work == TurnWork::Reboot,
            Cause::Check(_) => turn.phase != TurnPhase::Draining,
            _ => true,
        })
}

impl Assessment<'_> {
    /// The next notice about the turns of the servers that `concerns` accepts.
    pub(super) fn turns(&mut self, turns: &TurnNews, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let mut holders: Vec<_> = turns.holders.iter().filter(|(server, _)| concerns(server)).collect();
        holders.sort_by_key(|(_, status)| status.phase != TurnPhase::Failed);
        // Servers in one queue are stuck for the same reason.
        let is_explained = turns.holders.keys().any(|server| self.is_open(&Subject::Turn(server.clone())));
        let held =
            holders.into_iter().map(|(server, it)| self.held_turn(server, it, is_explained)).fold(None, Option::or);

        let others = self.cx.known.node_states.iter().filter(|state| !turns.holders.contains_key(&state.node));
        others.map(|state| self.ended_turn(&state.node)).fold(held, Option::or)
    }

    fn held_turn(&mut self, server: &NodeName, status: &TurnStatus, is_explained: bool) -> Option<Notice> {
        let finding = match status.phase {
            TurnPhase::Failed => Finding::FAILING,
            _ if status.stuck.is_some() && !is_explained => Finding::Failing(Grade::Minor, Duration::ZERO),
            _ => Finding::Unknown,
        };
        let mut change = self.compare([(Subject::Turn(server.clone()), finding)])?;

        if status.phase == TurnPhase::Failed {
            // A receiver may have ignored that the turn was stuck.
            change.state = "open";
            return Some(change.notice(&self.failed_turn(server, status)));
        }

        change.cause = Some("turn-stuck");
        let [reason, remedy] = [&status.stuck, &status.remedy].map(|text| text.as_deref().unwrap_or_default());
        let work = status.work.noun();
        Some(change.notice(&format!("The turn of {server} for {work} is stuck: {server} {reason}. {remedy}")))
    }

    fn ended_turn(&mut self, server: &NodeName) -> Option<Notice> {
        let subject = Subject::Turn(server.clone());
        let end = if self.reported_grade(&subject)? == Grade::Minor { "is no longer stuck" } else { "has ended" };
        Some(self.compare([(subject, Finding::WORKING)])?.notice(&format!("All clear: the turn of {server} {end}.")))
    }

    fn failed_turn(&self, server: &NodeName, status: &TurnStatus) -> String {
        let TurnStatus { work, failure, remedy, .. } = status;
        let is_waiting =
            |name: &&NodeName| self.cx.known.turn(name).is_some_and(|turn| turn.phase == TurnPhase::Waiting);
        let waiting: Vec<_> = self.cx.known.view.members().keys().filter(is_waiting).map(NodeName::as_str).collect();
        let waiting =
            if waiting.is_empty() { String::new() } else { format!(" Waiting: {}.", list(&waiting, MAX_NAMES)) };
        let [failure, remedy] = [failure, remedy].map(|text| text.as_deref().unwrap_or_default());
        let problem = match status.failed_deploy() {
            Some((release, reason)) => format!("The deploy of {release} has failed on {server}: {reason}"),
            None => format!("The turn of {server} for {} has failed: {failure}", work.noun()),
        };
        format!("{problem}. No other server gets a turn.{waiting} {remedy}")
    }
}
