//! [`Invariant::LoneFailureLeaves`], from the answers that the checks were given.
//!
//! The length of a stay is a node's opinion, so it is bounded from the outside. Each stay lasts at least a fifth of its length, and
//! so only a long history of failures can have led to a later, longer stay.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::config::{App, Mode};
use picored_core::types::name::AppName;
use picored_core::types::time::Instant;

use super::{Invariant, Oracle, Violation};
use crate::measure::Truth;
use crate::provider::Sets;

/// A fifth of each stay.
const FIFTHS: [Duration; 3] = [Duration::from_secs(60), Duration::from_secs(240), Duration::from_secs(480)];
const MARGIN: Duration = Duration::from_secs(60);
/// The others count as failing now and then for this many checks. With slow checks, that takes longer than the margin.
const REMEMBERED_CHECKS: u32 = 12;

#[derive(Default)]
pub(super) struct LoneFailures {
    /// Whether the last check of each application and machine has passed, and since when all have had that result.
    results: BTreeMap<(AppName, usize), (bool, Instant)>,
    first_failure: Option<Instant>,
}

impl LoneFailures {
    pub(super) fn on_check(&mut self, now: Instant, app: &AppName, machine: usize, is_good: bool) {
        let result = self.results.entry((app.clone(), machine)).or_insert((is_good, now));
        if result.0 != is_good {
            *result = (is_good, now);
        }
        self.first_failure = self.first_failure.or((!is_good).then_some(now));
    }

    /// The machine that alone fails every check while all run, and when it should have left.
    fn deadline(&self, truth: &Truth<'_>, app: &App) -> Option<(usize, Instant)> {
        let (mut failing, mut since) = (Vec::new(), Instant::default());
        for (number, machine) in truth.machines.iter().enumerate() {
            let (is_good, from) = self.results.get(&(app.name.clone(), number)).filter(|_| machine.is_up())?;
            since = since.max(*from).max(machine.since);
            failing.extend((!is_good).then_some(number));
        }
        let ([machine], 2..) = (&failing[..], truth.machines.len()) else { return None };
        let history = since.since(self.first_failure?);
        let earlier_stays = (0..FIFTHS.len()).rfind(|count| FIFTHS[..*count].iter().sum::<Duration>() <= history)?;
        let fifth = FIFTHS[earlier_stays];
        Some((*machine, since + fifth + MARGIN.max(app.interval * REMEMBERED_CHECKS)))
    }
}

impl Oracle {
    /// Judges the `records` just before a fault or a write.
    pub(crate) fn judge_lone_failures(&self, truth: &Truth<'_>, records: &Sets) -> Option<Violation> {
        self.template.apps.iter().filter(|app| app.selection.mode == Mode::All).find_map(|app| {
            let (machine, deadline) = self.lone.deadline(truth, app)?;
            let (name, late) = (&truth.machines[machine].name, truth.now.since(deadline));
            (!late.is_zero() && records.get(&app.name)?.contains(name))
                .then(|| Invariant::LoneFailureLeaves.broken(format!("{name} should have left {late:?} ago")))
        })
    }
}
