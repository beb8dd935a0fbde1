//! Runs one test case: the real component in the real sandbox, with the case's replies instead of the network.
//!
//! Nothing is sent and nothing waits. `compare` finds the differences, and `fields` checks whether the cases would notice
//! a changed response. Called by `picored handler test` and by the tests of the stock handlers.

pub(crate) mod compare;
mod fields;

use std::sync::Arc;

use picored_core::config::Handler;
use picored_core::config::case::Case;

pub use self::compare::Difference;

use crate::handler::Loaded;
use crate::handler::egress::stub::Mode;

impl Loaded {
    /// Runs `case` and returns the differences, calls first because the others often follow from them. The handler's
    /// own config, grants and data are not used.
    pub async fn test(self: &Arc<Self>, case: &Case) -> Vec<Difference> {
        let section = Arc::new(Handler { config: case.config.clone(), ..self.handler().clone() });
        let mode = Mode::Case(Arc::new(case.clone()));
        let (end, report) = self.run_in(mode, section, case.event(), 1, Arc::new(case.snapshot())).await;
        [report.call_differences, compare::outcome(case, &end), report.state_differences].concat()
    }
}
