//! Notices about turns. One that succeeds has none, and one that fails is the only incident of its server.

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
    known.turn(server).is_some_and(|turn| match cause {
        _ if turn.phase == TurnPhase::Waiting => cause == Cause::Maintenance,
        _ if !turn.phase.is_open() || turn.phase == TurnPhase::Claiming => false,
        Cause::Unreachable => turn.work == TurnWork::Reboot,
        _ => true,
    })
}

impl Assessment<'_> {
    /// The next notice about the turns of the servers that `concerns` accepts.
    pub(super) fn turn(&self, turns: &TurnNews, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let is_open =
            |server: &NodeName| !self.open.is_empty() && self.open.contains_key(&ShortDigest::of_turn(server));
        let mut failed = turns.holders.iter().filter(|(server, it)| it.phase == TurnPhase::Failed && concerns(server));
        let (server, state, text) = if let Some((server, status)) = failed.find(|(server, _)| !is_open(server)) {
            (server, "open", self.failed_turn(server, status))
        } else {
            let mut servers = self.known.node_states.iter().map(|state| &state.node);
            let server = servers.find(|server| is_open(server) && !turns.holders.contains_key(*server))?;
            (server, "resolved", format!("All clear: the turn of {server} has ended."))
        };
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: format!("turn/{server}"),
            state,
            attributes: vec![("cause".into(), "turn".into()), wording::message(&text)],
            changes: vec![(ShortDigest::of_turn(server), (state == "open").then(Reported::default))],
        })
    }

    fn failed_turn(&self, server: &NodeName, TurnStatus { work, failure, remedy, .. }: &TurnStatus) -> String {
        let is_waiting = |name: &&NodeName| self.known.turn(name).is_some_and(|turn| turn.phase == TurnPhase::Waiting);
        let waiting: Vec<_> = self.known.view.members().keys().filter(is_waiting).map(NodeName::as_str).collect();
        let waiting =
            if waiting.is_empty() { String::new() } else { format!(" Waiting: {}.", list(&waiting, MAX_NAMES)) };
        let [failure, remedy] = [failure, remedy].map(|text| text.as_deref().unwrap_or_default());
        format!(
            "The turn of {server} for {} has failed: {failure}. No other server gets a turn.{waiting} {remedy}",
            work.noun()
        )
    }
}
