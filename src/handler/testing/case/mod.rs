//! Runs one test case: the real component in the real sandbox, with the case's replies instead of the network.
//!
//! Nothing is sent and nothing waits. `compare` finds the differences, and `fields` checks whether the cases would notice
//! a changed response. `replay` judges recorded failures. Called by `picored handler test` and by the tests of the stock handlers.

mod fields;
mod replay;

use std::sync::Arc;

use crate::handler::case::Case;
use crate::handler::compare::{self, Difference};
use crate::handler::egress::stub::Mode;
use crate::handler::run::loaded::Loaded;

/// The result of one case.
#[derive(Debug, Default)]
pub struct Verdict {
    /// Where the run differs from the case, calls first because the others often follow from them. Empty if it passed.
    pub differences: Vec<Difference>,
    /// What the replay of a recorded failure had to assume, the signed requests, and the run's warning.
    pub notes: Vec<String>,
    /// What the handler logged and printed.
    pub log: Vec<String>,
}

impl Loaded {
    /// The differences of [`Loaded::judge`].
    pub async fn test(self: &Arc<Self>, case: &Case) -> Vec<Difference> {
        self.judge(case).await.differences
    }

    /// Runs `case`. The handler's own config, grants and data are not used.
    pub async fn judge(self: &Arc<Self>, case: &Case) -> Verdict {
        let wants = self.wants_in(case);
        let wants: Vec<_> = wants.iter().map(|want| (want.kind.as_str(), want.value.as_str())).collect();
        let section = Arc::new(case.section(self.handler(), &wants));
        let mode = Mode::Case(Arc::new(case.clone()));
        let (end, report) = self.run_in(mode, section, case.event(), case.attempt, Arc::new(case.snapshot())).await;
        tracing::info!(target: "picored::guest", "ended as {}", compare::whole(&end));
        let differences = [report.call_differences, compare::outcome(case, &end), report.state_differences].concat();
        let mut verdict = Verdict { differences, notes: report.replayed.unrecorded.clone(), log: report.log };
        verdict.notes.extend(report.signed);
        verdict.notes.extend(end.attribute("warning").map(|warning| format!("the run warns: {warning}")));
        if let (Some(recorded), None) = (&case.recorded_failure, &case.end) {
            match replay::judge(recorded, &end, &report.replayed) {
                Ok(_) if case.failed_component == Some(self.digest()) => {
                    verdict.differences.push(replay::unchanged(&end));
                }
                Ok(note) => verdict.notes.extend(note),
                Err(difference) => verdict.differences.push(difference),
            }
        }
        verdict
    }
}
