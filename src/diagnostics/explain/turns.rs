//! Turns in words: who has one, who waits, and what to do about one that has failed.

use std::collections::BTreeMap;

use picored_core::types::status::{ProblemKind, ProblemStatus, Status, TurnPhase, TurnStatus, TurnWork};
use picored_core::types::text::list;

/// A list names this many servers.
const MAX_NAMES: usize = 5;

/// One line for each holder, and one for each reason to wait.
pub(crate) fn lines(status: &Status) -> Vec<String> {
    let (waiting, holders): (Vec<_>, Vec<_>) = status.turns.iter().partition(|turn| turn.phase == TurnPhase::Waiting);
    let mut reasons: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for turn in waiting {
        reasons.entry(&turn.text).or_default().push(&turn.node);
    }
    let holders = holders.into_iter().map(|turn| match turn.phase {
        // The text already names the work.
        TurnPhase::Working => format!("{}: {}", turn.node, turn.text),
        _ => format!("{}: {} (for {})", turn.node, turn.text, turn.work.noun()),
    });
    holders.chain(reasons.into_iter().map(|(text, nodes)| format!("{}: {text}", list(&nodes, MAX_NAMES)))).collect()
}

/// Whether the failed turn of this server already reports the failure of `handler`.
pub(super) fn reports_failure_of(status: &Status, handler: &str) -> bool {
    let own = status.turns.iter().find(|it| it.node == status.node && it.work == TurnWork::Action);
    own.and_then(|it| it.failure.as_ref()).is_some_and(|failure| failure.split(": ").nth(1) == Some(handler))
}

/// The turns that have failed or are stuck, each with its remedy.
pub(super) fn findings(status: &Status) -> Vec<ProblemStatus> {
    let waiting: Vec<_> = status.turns.iter().filter(|it| it.phase == TurnPhase::Waiting).map(|it| &it.node).collect();
    let effect = match waiting.len() {
        0 => "No other server gets a turn".to_owned(),
        count => format!("{} {} for it", list(&waiting, MAX_NAMES), if count == 1 { "waits" } else { "wait" }),
    };
    let finding = |turn: &TurnStatus| {
        let TurnStatus { node, work, failure, remedy, .. } = turn;
        let failure = failure.as_ref()?;
        let text = match turn.failed_deploy() {
            Some((release, reason)) => format!("the deploy of {release} has failed on {node}: {reason}. {effect}"),
            None => format!("the turn of {node} for {} has failed: {failure}. {effect}", work.noun()),
        };
        Some(ProblemKind::Turn.about(node, text, remedy.clone().unwrap_or_else(|| "A repair is under way.".into())))
    };
    let stuck = status.turns.iter().filter_map(|TurnStatus { node, work, stuck, remedy, .. }| {
        let text = format!("the turn of {node} for {} is stuck: {node} {}", work.noun(), stuck.as_ref()?);
        Some(ProblemKind::TurnStuck.about(node, text, remedy.clone().unwrap_or_default()))
    });
    status
        .turns
        .iter()
        .filter_map(finding)
        .chain(stuck.take(MAX_NAMES))
        .chain(super::deploys::findings(status))
        .collect()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn failed_turn_names_its_holder_reason_queue_and_remedy() {
        let waiting = |node: &str| TurnStatus {
            node: node.into(),
            work: TurnWork::Action,
            phase: TurnPhase::Waiting,
            text: "waits".into(),
            failure: None,
            failed_release: None,
            stuck: None,
            remedy: None,
        };
        let (failure, remedy) = (Some("exit status 1".into()), Some("Repair it.".into()));
        let holder =
            TurnStatus { phase: TurnPhase::Failed, text: "is down".into(), failure, remedy, ..waiting("web1") };
        let status = Status { turns: vec![holder, waiting("web2"), waiting("web3")], ..Status::default() };
        let text = "the turn of web1 for a deploy has failed: exit status 1. web2 and web3 wait for it";
        assert_eq!(findings(&status), [ProblemKind::Turn.about("web1", text, "Repair it.")]);
        assert_eq!(lines(&status), ["web1: is down (for a deploy)", "web2 and web3: waits"]);

        let mut status = Status { node: "web1".into(), ..status };
        status.turns[0].failed_release = Some("release v3".into());
        status.turns[0].failure = Some("release v3: deploy: action `deploy`: failed: disk full".into());
        let text = "the deploy of release v3 has failed on web1: the action `deploy` failed (disk full).";
        assert!(findings(&status)[0].text.starts_with(text));
        assert!(reports_failure_of(&status, "deploy") && !reports_failure_of(&status, "dns"));
    }
}
