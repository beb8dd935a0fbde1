//! Notices about turns. A successful turn has none, and a failed or stuck turn is its server's only incident.

use super::assess::{Assessment, Notice};
use super::condition::Cause;
use super::wording::{self, MAX_NAMES};
use crate::cluster::known::Known;
use crate::node::effect::TurnNews;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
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
    pub(super) fn turn(&self, turns: &TurnNews, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let reported = |server: &NodeName| self.open.get(&ShortDigest::of_turn(server));
        let is_open = |server: &NodeName| !self.open.is_empty() && reported(server).is_some();
        let concerned = || turns.holders.iter().filter(|(server, _)| concerns(server));
        // A stuck turn is reported as planned work, so that its failure is news.
        let failed = concerned()
            .find(|(server, it)| it.phase == TurnPhase::Failed && reported(server).is_none_or(|it| it.is_planned));
        // Servers in one queue are stuck for the same reason.
        let stuck = concerned().find_map(|(server, it)| Some((server, it, it.stuck.as_ref()?)));
        let stuck = stuck.filter(|_| !turns.holders.keys().any(is_open));
        let (server, state, text) = if let Some((server, status)) = failed {
            (server, "open", self.failed_turn(server, status))
        } else if let Some((server, TurnStatus { work, remedy, .. }, reason)) = stuck {
            let remedy = remedy.as_deref().unwrap_or_default();
            (server, "open", format!("The turn of {server} for {} is stuck: {server} {reason}. {remedy}", work.noun()))
        } else {
            let mut servers = self.cx.known.node_states.iter().map(|state| &state.node);
            let server = servers.find(|server| is_open(server) && !turns.holders.contains_key(*server))?;
            let end = if reported(server)?.is_planned { "is no longer stuck" } else { "has ended" };
            (server, "resolved", format!("All clear: the turn of {server} {end}."))
        };
        let cause = if failed.is_none() && stuck.is_some() { "turn-stuck" } else { "turn" };
        let report = Reported { is_planned: failed.is_none(), ..Reported::default() };
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: format!("turn/{server}"),
            state,
            attributes: vec![("cause".into(), cause.into()), wording::message(&text)],
            changes: vec![(ShortDigest::of_turn(server), (state == "open").then_some(report))],
        })
    }

    fn failed_turn(&self, server: &NodeName, TurnStatus { work, failure, remedy, .. }: &TurnStatus) -> String {
        let is_waiting =
            |name: &&NodeName| self.cx.known.turn(name).is_some_and(|turn| turn.phase == TurnPhase::Waiting);
        let waiting: Vec<_> = self.cx.known.view.members().keys().filter(is_waiting).map(NodeName::as_str).collect();
        let waiting =
            if waiting.is_empty() { String::new() } else { format!(" Waiting: {}.", list(&waiting, MAX_NAMES)) };
        let [failure, remedy] = [failure, remedy].map(|text| text.as_deref().unwrap_or_default());
        format!(
            "The turn of {server} for {} has failed: {failure}. No other server gets a turn.{waiting} {remedy}",
            work.noun()
        )
    }
}
