//! Judges what nodes say about the protection of an application: [`Invariant::OkIsTrue`].
//!
//! The claim is compared with experiments. Each applies one failure to its own copy of the site, and reads only the
//! DNS record and the machines.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::Mode;
use picored_core::types::name::AppName;
use picored_core::types::status::Protection;

use super::invariant::{Invariant, Violation};
use crate::{Simulation, node_name};

/// A record that is still wrong after this time has missed the failure.
const MAX_FAILOVER: Duration = Duration::from_secs(120);
/// What only observers see may also wait for the budget, if another server has just been removed.
const BUDGET_WINDOW: Duration = Duration::from_secs(300);

/// One failure of one machine.
#[derive(Clone, Copy, Debug)]
enum Failure {
    Death,
    /// Its application fails its check.
    Check,
    /// Only visitors and observers cannot reach it.
    Hidden,
}

/// Judges the claims about the first application. `site` must build the same settled site in each call.
pub fn judge_protection(site: impl Fn() -> Simulation) -> Vec<Violation> {
    let first = site();
    let app = first.template().apps[0].clone();
    let running: Vec<_> = (0..first.len()).filter(|machine| first.runs(*machine)).collect();
    let mut failures = vec![Failure::Death];
    // The application moves its primary itself. The experiment does so after a death.
    failures.extend((app.selection.mode != Mode::Primary).then_some(Failure::Check));
    failures.extend(app.observe.as_ref().filter(|_| app.selection.mode != Mode::Primary).map(|_| Failure::Hidden));
    let mut all = running.iter().flat_map(|machine| failures.iter().map(move |failure| (*machine, *failure)));
    let missed = all.find(|(machine, failure)| !survives(site(), &app.name, *machine, *failure));
    let violation = |machine: &usize| {
        let answers = first.node(*machine)?.status().protection;
        let answer = answers.into_iter().find(|it| it.app == app.name.as_str()).unwrap_or_default();
        let truth = match (answer.state, missed) {
            (Protection::Protected, None) => return None,
            (Protection::Unprotected | Protection::ByChoice | Protection::PlannedWork, Some(_)) => return None,
            (_, Some((victim, failure))) => format!("{failure:?} of {} is missed", node_name(victim)),
            (_, None) => "no failure is missed".to_owned(),
        };
        Some(Invariant::OkIsTrue.broken(format!("{} says {:?}, but {truth}", node_name(*machine), answer.text)))
    };
    running.iter().filter_map(violation).collect()
}

/// Whether the record ends up with working servers only.
fn survives(mut site: Simulation, app: &AppName, victim: usize, failure: Failure) -> bool {
    let was_serving = site.apps_answer(victim);
    match failure {
        Failure::Death => site.kill(victim),
        Failure::Check => site.set_apps(victim, false),
        Failure::Hidden => site.set_hidden(victim, true),
    }
    let others: Vec<_> = (0..site.len()).filter(|it| *it != victim && site.runs(*it) && site.has_apps(*it)).collect();
    if site.template().apps[0].selection.mode == Mode::Primary && was_serving {
        others.first().into_iter().for_each(|replica| site.set_apps(*replica, true));
    }
    let working: BTreeSet<_> = others.into_iter().filter(|it| site.apps_answer(*it)).map(node_name).collect();
    let is_right = |site: &Simulation| site.record(app).is_some_and(|it| !it.is_empty() && it.is_subset(&working));
    // A record that was right before must also stay so.
    site.run(Duration::from_secs(20));
    let budget = if matches!(failure, Failure::Hidden) { BUDGET_WINDOW } else { Duration::ZERO };
    site.run_until(MAX_FAILOVER + budget, is_right).is_some()
}
