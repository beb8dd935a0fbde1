//! Tries a version before an operator's upgrade or approval lets it take over on this server: a script gets a preflight,
//! and a DNS handler rehearses a removal. The operator gets both results, but only the rehearsal can refuse.
//!
//! A rehearsal begins with a dry run, which sends reads with the section's secrets. So a version that still needs
//! approval is rehearsed only when it gets that. Part of the driver; a rollout has its own trial.

use std::sync::Arc;
use std::time::Duration;

use picored_core::config::{Config, Handler};
use picored_core::lifecycle::{Origin, Refusal};
use picored_core::permissions::lock::{Consent, Locked, Pin};
use picored_core::types::event::Event;
use picored_core::types::snapshot::Snapshot;

use super::slot::Slot;
use super::versions::{self, Found};
use crate::admin::{Provenance, Trial};
use crate::diagnostics::config_lint;
use crate::handler::{Defect, Loaded};

/// Enough for six runs of an interpreter on a busy server. The operator and any rollback wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What a new version is compared with.
pub(super) struct Rehearsal {
    config: Handler,
    running: Arc<Loaded>,
    locked: Locked,
    is_approval: bool,
    event: Event,
    snapshot: Arc<Snapshot>,
    /// The made-up events of a preflight.
    scenes: Vec<(Event, Arc<Snapshot>)>,
}

impl Rehearsal {
    /// The rehearsal for the version at `origin`, if it gets one. `input` makes the input of a dry run for a section.
    pub(super) fn plan(
        slot: &Slot,
        origin: Origin,
        config: &Config,
        input: impl FnOnce(&Handler) -> (Event, Arc<Snapshot>),
    ) -> Option<Box<Self>> {
        if !matches!(origin, Origin::Upload(_) | Origin::Held(_)) {
            return None;
        }

        let running = slot.current.clone()?;
        let (event, snapshot) = input(running.handler());
        let scenes = config_lint::scenes(config, running.handler());

        let (config, locked) = (slot.config.clone(), slot.locked().ok()?);
        Some(Box::new(Self {
            config,
            running,
            locked,
            is_approval: matches!(origin, Origin::Held(_)),
            event,
            snapshot,
            scenes,
        }))
    }

    /// Adds the results to `found`, or refuses it if it fails where the running version does not.
    pub(super) async fn check(&self, mut found: Found) -> Result<Found, Refusal> {
        if found.loaded.digest() == self.running.digest() || !self.is_approved(&found) {
            return Ok(found);
        }

        if found.loaded.needs_preflight() && !self.scenes.is_empty() {
            found.trials.push(self.preflight(&found.loaded).await);
        }
        if self.running.needs_rehearsal() {
            let rehearsed = tokio::time::timeout(TIMEOUT, self.rehearse(&found.loaded)).await;
            found.trials.push(rehearsed.unwrap_or_else(|_| Ok(inconclusive("it took more than a minute")))?);
        }
        Ok(found)
    }

    async fn preflight(&self, new: &Arc<Loaded>) -> Trial {
        let (passed, text) = match new.try_scenes(&self.scenes).await {
            (Some(Defect { event, reason, .. }), _) => {
                (Some(false), format!("the new version crashed on a made-up {event}: {reason}"))
            }
            (None, true) => (Some(true), "made-up events showed no programming error up to its first call".into()),
            (None, false) => (None, "the trial with made-up events took too long, and could not tell".into()),
        };
        Trial { kind: "preflight".into(), passed, text }
    }

    async fn rehearse(&self, new: &Arc<Loaded>) -> Result<Trial, Refusal> {
        if !new.needs_rehearsal() {
            return Ok(inconclusive("it does not say that it publishes"));
        }
        if !new.can_rehearse(&self.snapshot) {
            return Ok(inconclusive("no second server could take the visitors"));
        }

        let new = new.rehearse(self.event.clone(), self.snapshot.clone()).await;
        if new.is_suspect() {
            let old = self.running.rehearse(self.event.clone(), self.snapshot.clone()).await;
            if let Some(reason) = new.regression_from(&old) {
                return Err(Refusal::Unfit(format!("the old version still runs, because {reason}")));
            }
        }

        if let Some(reason) = new.doubt() {
            return Ok(inconclusive(&reason));
        }
        let text = "the rehearsal of a removal passed, up to its first write".into();
        Ok(Trial { kind: "rehearsal".into(), passed: Some(true), text })
    }

    /// Whether the lock lets `found` take over without a further approval.
    fn is_approved(&self, found: &Found) -> bool {
        // Only the built-in component has no pin.
        let Some(Pin { reference, signer, .. }) = found.pin.clone() else { return true };
        let new = versions::pin(&found.loaded, Provenance { reference, signer });
        let has_grants = self.locked.approves(&self.config, &new);
        if self.is_approval {
            return has_grants || self.locked.has_shown(&new);
        }

        let own = versions::pin(&self.running, Provenance::default());
        let is_accepted = self.locked.clone().offer(new, Consent::SameRights, Some(&own));
        has_grants && is_accepted
    }
}

fn inconclusive(reason: &str) -> Trial {
    let text = format!("the rehearsal could not tell whether the new version removes a server: {reason}");
    Trial { kind: "rehearsal".into(), passed: None, text }
}
