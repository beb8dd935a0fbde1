//! One application of another member, as one observer sees it. Its IPv4 and IPv6 addresses are probed separately.
//!
//! The application is unreachable if no family answers. One family alone is reported only after the other has answered
//! since, so that a server that fails as a whole never looks like one with broken IPv6, whichever probe ends first.

use rand::rngs::StdRng;

use crate::config::App;
use crate::local::health::Health;
use crate::protocol::node_state::AppState;
use crate::protocol::restart::Checked;
use crate::types::address::Family;
use crate::types::failure::Failure;
use crate::types::time::Instant;

/// The checks of one family.
#[derive(Debug)]
pub(super) struct Probe {
    family: Family,
    /// The request, and the addresses to try.
    pub(super) app: App,
    pub(super) health: Health,
    /// Whether the application was reached once over this family.
    was_up: bool,
    /// Whether the other family has answered since this one went down.
    fails_alone: bool,
}

#[derive(Debug, Default)]
pub(super) struct Sight {
    /// One for each family that the application publishes, IPv4 first.
    pub(super) probes: Vec<Probe>,
    /// Whether the application was reached once.
    was_up: bool,
}

impl Sight {
    /// Probes the addresses of `app` from now on, and returns the probes that this ends. At a new address nothing is known
    /// yet, except what was `recalled` from before a restart. If another observer has `reported` the application or one
    /// family, it has reached it once, and this one need not do so itself.
    pub(super) fn aim(
        &mut self,
        now: Instant,
        app: &App,
        recalled: &[Checked],
        reported: impl Fn(Option<Family>) -> bool,
    ) -> Vec<Probe> {
        let mut before = std::mem::take(&mut self.probes);
        let mut is_kept = false;
        for family in Family::ALL {
            let publish: Vec<_> = app.publish.iter().copied().filter(|it| Family::of(*it) == family).collect();
            if publish.is_empty() {
                continue;
            }
            let app = App { publish, ..app.clone() };
            let kept = before.extract_if(.., |probe| probe.app == app).next();
            is_kept |= kept.is_some();
            self.probes.push(kept.unwrap_or_else(|| {
                let resumed = recalled.iter().find_map(|checked| Health::resumed(now, &app, checked));
                let was_up =
                    resumed.as_ref().is_some_and(|it| it.state() != AppState::Unknown) || reported(Some(family));
                let health = resumed.unwrap_or_else(|| Health::new(now, &app.check));
                let fails_alone = recalled_verdict(recalled) == Some(Some(family)) && health.state() == AppState::Down;
                Probe { family, app, health, was_up, fails_alone }
            }));
        }
        self.was_up = if is_kept { self.was_up } else { self.probes.iter().any(|it| it.was_up) || reported(None) };
        before
    }

    /// Records the result of the check `number`. Returns the new state and its reason, if a family's state has changed.
    pub(super) fn finish_check(
        &mut self,
        now: Instant,
        number: u64,
        result: &Result<(), Failure>,
        rng: &mut StdRng,
    ) -> Option<(AppState, String)> {
        let is_dual = self.probes.len() > 1;
        let probe = self.probes.iter_mut().find(|probe| probe.health.running() == Some(number))?;
        let with_family = |why| if is_dual { format!("over {}: {why}", probe.family) } else { why };
        let result = result.clone().map_err(|failure| failure.map_text(with_family));
        let has_changed = probe.health.finish_check(now, number, &probe.app, &result, rng);
        let (family, state, reason) = (probe.family, probe.health.state(), probe.health.reason().to_owned());
        probe.was_up |= state == AppState::Up;
        probe.fails_alone &= state == AppState::Down;
        self.was_up |= probe.was_up;
        for other in self.probes.iter_mut().filter(|other| other.family != family) {
            other.fails_alone |= result.is_ok() && other.health.state() == AppState::Down;
            if has_changed {
                other.health.hurry(now);
            }
        }
        has_changed.then(|| (state, if state == AppState::Down { reason } else { String::new() }))
    }

    /// Whether the application was reached once, and is not reached any more.
    pub(super) fn is_down(&self) -> bool {
        self.was_up && !self.probes.is_empty() && self.probes.iter().all(|it| it.health.state() == AppState::Down)
    }

    /// The family that was reached once, and has failed while the other worked.
    pub(super) fn failed_family(&self) -> Option<Family> {
        self.probes.iter().find(|probe| probe.was_up && probe.fails_alone).map(|probe| probe.family)
    }

    /// Whether the application is reached over this family, or over any.
    pub(super) fn is_reached(&self, family: Option<Family>) -> bool {
        self.probes
            .iter()
            .any(|it| family.is_none_or(|family| family == it.family) && it.health.state() == AppState::Up)
    }

    /// The checks that explain a report.
    pub(super) fn failure(&self) -> Option<&Health> {
        let probe = self.probes.iter().find(|probe| self.is_down() || self.failed_family() == Some(probe.family));
        probe.map(|probe| &probe.health)
    }

    /// The results for a restart, in the order of the probes. A family that was never reached has no verdict.
    pub(super) fn checked(&self) -> Vec<Checked> {
        let checked = self.probes.iter().filter(|_| self.was_up).map(|probe| {
            let checked = probe.health.checked(&probe.app);
            let counts = probe.was_up || (self.is_down() && self.probes.iter().all(|it| !it.was_up));
            Checked { is_up: checked.is_up.filter(|_| counts), ..checked }
        });
        checked.collect()
    }
}

/// What the results of [`Sight::checked`] report as down: `Some(None)` is the whole application.
pub(super) fn recalled_verdict(recalled: &[Checked]) -> Option<Option<Family>> {
    let down = recalled.iter().position(|checked| checked.is_up == Some(false))?;
    Some(Family::ALL.get(down).copied().filter(|_| recalled.iter().any(|checked| checked.is_up == Some(true))))
}
