//! Rehearses the removal of a server before a new version of a DNS handler takes over.
//!
//! On a quiet day a DNS handler only reads, so its probation never reaches the code that a failover needs. After an
//! ordinary dry run, the handler therefore runs again with one server left out. That run sends nothing, not even reads:
//! its state is made up, and some APIs write on a `GET`. Called by the driver, for upgrades and rollouts.

use std::sync::Arc;

use picored_core::config::Access;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::snapshot::Snapshot;

use crate::handler::egress::replay::{Finding, Replay};
use crate::handler::egress::stub::Mode;
use crate::handler::runtime::script_error::ScriptError;
use crate::handler::{Loaded, Recorded};

/// A dry run, and the removal that was rehearsed with its answers.
#[derive(Debug)]
pub struct Rehearsed {
    /// How the dry run has ended.
    pub end: RunEnd,
    /// What it did or would have done.
    pub recorded: Recorded,
    /// How far the removal got.
    pub removal: Finding,
}

impl Rehearsed {
    /// Whether the version has crashed or was denied in the removal.
    pub const fn has_failed(&self) -> bool {
        matches!(self.removal, Finding::Failed(_))
    }

    /// Why this version must not replace the `old` one.
    pub fn regression_from(&self, old: &Self) -> Option<String> {
        let (Finding::Failed(reason), Finding::Passed) = (&self.removal, &old.removal) else { return None };
        Some(format!("the new version failed to remove a server in a rehearsal: {reason}"))
    }
}

impl Loaded {
    /// Whether it publishes through a provider, and `snapshot` has a server that could leave.
    pub fn can_rehearse(&self, snapshot: &Snapshot) -> bool {
        self.without_one_server(snapshot).is_some()
    }

    /// Makes an ordinary dry run, and then rehearses a removal if it [can](Self::can_rehearse).
    pub async fn rehearse(self: &Arc<Self>, mut event: Event, snapshot: Arc<Snapshot>) -> Rehearsed {
        let Some(smaller) = self.without_one_server(&snapshot) else {
            let (end, recorded) = self.dry_run(event, snapshot).await;
            return Rehearsed { end, recorded, removal: Finding::Unknown };
        };

        // A DNS handler ignores the events of all applications but the one in its setting `app`.
        let section = Arc::new(self.handler().clone());
        let setting = section.config.get("app").map(String::as_str);
        if let Some(own) = snapshot.apps.keys().find(|app| Some(app.as_str()) == setting) {
            event.app = event.app.and(Some(own.clone()));
        }

        let (end, mut report) = self.run_in(Mode::DryRun, section.clone(), event.clone(), 1, snapshot).await;
        let replay = Arc::new(Replay::new(std::mem::take(&mut report.trace), matches!(end, RunEnd::Done { .. })));

        let (second_end, second) =
            self.run_in(Mode::Replay(replay.clone()), section, event, 1, Arc::new(smaller)).await;
        let removal = replay.conclude(judge(&second_end, second.trace.script_error)).clone();
        Rehearsed { end, recorded: report.into(), removal }
    }

    /// `snapshot` without the last server of each application that has several.
    fn without_one_server(&self, snapshot: &Snapshot) -> Option<Snapshot> {
        if !self.is_publisher() || self.description().is_notifier || self.handler().has_access(Access::Machine) {
            return None;
        }

        let mut smaller = snapshot.clone();
        for set in smaller.apps.values_mut() {
            let Some(last) = set.endpoints.last().map(|endpoint| endpoint.member.clone()) else { continue };
            if set.endpoints.iter().any(|endpoint| endpoint.member != last) {
                set.endpoints.retain(|endpoint| endpoint.member != last);
                set.revision.push('0');
            }
        }

        smaller.revision.push('0');
        (smaller.apps != snapshot.apps).then_some(smaller)
    }
}

/// The finding for a run that has ended before its first write.
fn judge(end: &RunEnd, error: ScriptError) -> Finding {
    use StopReason::{Cpu, Limit, Memory, Stack, Trap};

    match end {
        RunEnd::Done { .. } => Finding::Passed,
        RunEnd::Stopped(Trap | Stack | Memory | Cpu | Limit, reason) => Finding::Failed(reason.clone()),
        _ if error != ScriptError::None => Finding::Failed(end.text().to_owned()),
        _ => Finding::Unknown,
    }
}
