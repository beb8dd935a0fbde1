//! What a drill has shown of each application, for the daemon: the steps that have passed, and the first fault.
//!
//! A passed step ends what an earlier drill has found in it. So it counts only for the applications that it has really tested.

use picored_core::types::drill::DrillStep;
use picored_core::types::name::AppName;
use picored_core::types::status::DrillResult;
use picored_core::types::visit::Reply;

use super::visitor::Seen;

/// A fault that belongs to one application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A server gives its visitors an error.
    ServerError,
    /// A server answers differently, which may be deliberate.
    Difference,
    /// The site redirects to a name that stays on this server, which may be deliberate too.
    FixedName,
    /// The check passes while visitors get an error.
    BlindCheck,
}

impl Fault {
    /// What it means that a server gives `seen` instead of the usual answer.
    pub(super) fn shown_by(seen: &Seen) -> Option<Self> {
        match (seen, seen.status()) {
            // A firewall or a rate limit may treat this server differently from visitors.
            (Seen::Nothing(Reply::NoRoute | Reply::Silent(_)), _) | (_, Some(429)) => None,
            (Seen::Nothing(Reply::Untrusted { .. }), _) | (_, Some(404 | 500..)) => Some(Self::ServerError),
            _ => Some(Self::Difference),
        }
    }
}

#[derive(Clone)]
pub(super) struct Finding {
    /// `None` if it concerns all applications.
    app: Option<AppName>,
    pub(super) step: DrillStep,
    pub(super) result: DrillResult,
    pub(super) reason: String,
}

#[derive(Default)]
pub(super) struct Evidence {
    passed: Vec<(AppName, DrillStep)>,
    findings: Vec<Finding>,
    /// The applications for which this server is not in DNS.
    pub(super) on_standby: Vec<AppName>,
}

impl Evidence {
    pub(super) fn pass(&mut self, app: &AppName, step: DrillStep) {
        self.passed.push((app.clone(), step));
    }

    /// Records that `step` has failed for all applications.
    pub(super) fn fail(&mut self, step: DrillStep, reason: &str) {
        self.findings.push(Finding { app: None, step, result: DrillResult::Failed, reason: reason.to_owned() });
    }

    pub(super) fn add_fault(&mut self, app: AppName, fault: Fault, reason: &str) {
        let (step, result) = match fault {
            Fault::ServerError => (DrillStep::Look, DrillResult::Failed),
            Fault::Difference | Fault::FixedName => (DrillStep::Look, DrillResult::Refused),
            Fault::BlindCheck => (DrillStep::Check, DrillResult::Failed),
        };
        self.findings.push(Finding { app: Some(app), step, result, reason: reason.to_owned() });
    }

    /// The first finding about `app`. A drill that passes its step also repeats the later ones.
    pub(super) fn finding(&self, app: &AppName) -> Option<Finding> {
        let mut finding = self.findings.iter().find(|it| it.app.as_ref().is_none_or(|it| it == app))?.clone();

        // The drill of a backup changes no record, so it could never pass these steps.
        if self.on_standby.contains(app) && matches!(finding.step, DrillStep::Remove | DrillStep::Dns) {
            finding.step = DrillStep::Return;
        }
        Some(finding)
    }

    pub(super) fn passed(&self, app: &AppName) -> Vec<DrillStep> {
        let mut steps = Vec::from_iter(self.passed.iter().filter(|(of, _)| of == app).map(|(_, step)| *step));
        if self.findings.is_empty() && steps.contains(&DrillStep::Stop) {
            steps.push(DrillStep::Full);
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::browse::Page;

    fn apps() -> [AppName; 2] {
        ["www", "blog"].map(|name| name.parse().unwrap())
    }

    #[test]
    fn only_an_answer_that_no_firewall_gives_is_an_error() {
        let page = |status| Seen::Page(Page { status, place: "/".into(), title: String::new() });
        for (seen, expected) in [
            (page(502), Some(Fault::ServerError)),
            (Seen::Nothing(Reply::Untrusted { reason: String::new(), is_expired: true }), Some(Fault::ServerError)),
            (page(200), Some(Fault::Difference)),
            (page(403), Some(Fault::Difference)),
            (Seen::Nothing(Reply::Failed(String::new())), Some(Fault::Difference)),
            (page(429), None),
            (Seen::Nothing(Reply::Silent(String::new())), None),
        ] {
            assert_eq!(Fault::shown_by(&seen), expected, "{seen:?}");
        }
    }

    #[test]
    fn fault_of_one_application_is_not_blamed_on_another() {
        let ([www, blog], mut evidence) = (apps(), Evidence::default());
        evidence.add_fault(www.clone(), Fault::BlindCheck, "");
        assert!(evidence.finding(&blog).is_none());

        evidence.fail(DrillStep::Start, "");
        assert_eq!([www, blog].map(|app| evidence.finding(&app).unwrap().step), [DrillStep::Check, DrillStep::Start]);
    }

    #[test]
    fn failure_of_a_backup_is_in_a_step_that_it_can_pass() {
        let [www, blog] = apps();
        let mut evidence = Evidence { on_standby: vec![blog.clone()], ..Evidence::default() };
        evidence.fail(DrillStep::Dns, "");
        assert_eq!([www, blog].map(|app| evidence.finding(&app).unwrap().step), [DrillStep::Dns, DrillStep::Return]);
    }

    #[test]
    fn drill_is_full_if_it_stops_the_application_and_nothing_fails() {
        let ([www, blog], mut evidence) = (apps(), Evidence::default());
        evidence.pass(&www, DrillStep::Stop);
        assert_eq!(evidence.passed(&www), [DrillStep::Stop, DrillStep::Full]);
        assert_eq!(evidence.passed(&blog), []);

        evidence.fail(DrillStep::Return, "");
        assert_eq!(evidence.passed(&www), [DrillStep::Stop]);
    }
}
