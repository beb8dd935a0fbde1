//! The leader upholds what observers took out, so that losing an observer reverses no verdict.
//!
//! A majority of the observers starts a verdict. It ends when that majority is gone and an observer reaches the
//! application, unless the verdict was reached against that observer. An operator's hold on the server ends it too.

use super::Publisher;
use crate::cluster::known::{Known, Tally};
use crate::protocol::node_state::NodeState;
use crate::protocol::verdicts::Verdicts;
use crate::protocol::vote::Out;
use crate::types::name::NodeName;
use crate::types::time::Now;

impl Publisher {
    /// The entries of a decision for each verdict that stands.
    pub(super) fn verdicts(&self, known: &Known, time: Now) -> Vec<Vec<Out>> {
        let mut entries = Vec::new();
        for tally in known.tallies() {
            let has_majority = tally.majority().is_some();
            let since = match known.verdicts.since(tally.tag) {
                _ if known.view.holders(tally.member.as_str()).next().is_some() => continue,
                Some(since) if has_majority || !tally.observers.iter().any(|it| has_reached(known, &tally, it)) => {
                    since
                }
                None if has_majority && self.is_taken_out(known, &tally) => time.wall.0 / 1000,
                _ => continue,
            };
            let dissents = |name: &&NodeName| match tally.observers.iter().find(|it| it.node == **name) {
                Some(observer) if observer.sees_down.contains(&tally.tag) => false,
                Some(_) if has_majority => true,
                _ => known.verdicts.has_dissenter(tally.tag, name),
            };
            entries.push(Verdicts::entries(tally.tag, since, known.view.members().keys().filter(dissents)).collect());
        }
        entries
    }

    /// Whether it is the observers who keep the member or the family out, and not its own check.
    fn is_taken_out(&self, known: &Known, tally: &Tally<'_>) -> bool {
        let Some(app) = known.view.members().get(tally.member).and_then(|it| it.apps.get(tally.app)) else {
            return false;
        };
        match tally.family {
            Some(_) => app.up,
            None => app.observed.is_some() && self.governor.published(tally.app).all(|it| it != tally.member),
        }
    }
}

/// Whether `observer` ends the verdict. The watchers of ports only withdraw their report.
fn has_reached(known: &Known, tally: &Tally<'_>, observer: &NodeState) -> bool {
    if tally.is_of_port {
        return !observer.sees_down.contains(&tally.tag);
    }

    known.verdicts.recovery_tag(tally.tag, &observer.node).is_some_and(|tag| observer.sees_down.contains(&tag))
}
