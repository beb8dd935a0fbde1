//! Rehearses a removal before an operator's upgrade or approval replaces a DNS handler on this server.
//!
//! A rehearsal begins with a dry run, which sends reads with the section's secrets. So a version that still needs
//! approval is rehearsed only when it gets that. Part of the driver; a rollout has its own trial.

use std::sync::Arc;
use std::time::Duration;

use picored_core::config::Handler;
use picored_core::lifecycle::{Origin, Refusal};
use picored_core::permissions::lock::{Consent, Locked, Pin};
use picored_core::types::event::Event;
use picored_core::types::snapshot::Snapshot;

use super::slot::Slot;
use super::versions::{self, Found};
use crate::admin::Provenance;
use crate::handler::Loaded;

/// Enough for four runs of an interpreter on a busy server. The operator and any rollback wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What a new version is compared with.
pub(super) struct Rehearsal {
    config: Handler,
    running: Arc<Loaded>,
    locked: Locked,
    is_approval: bool,
    event: Event,
    snapshot: Arc<Snapshot>,
}

impl Rehearsal {
    /// The rehearsal for the version at `origin`, if it gets one. `input` makes the input of a dry run for a section.
    pub(super) fn plan(
        slot: &Slot,
        origin: Origin,
        input: impl FnOnce(&Handler) -> (Event, Arc<Snapshot>),
    ) -> Option<Box<Self>> {
        if !matches!(origin, Origin::Upload(_) | Origin::Held(_)) {
            return None;
        }

        let running = slot.current.clone()?;
        let (event, snapshot) = input(running.handler());
        if !running.can_rehearse(&snapshot) {
            return None;
        }

        let (config, locked) = (slot.config.clone(), slot.locked().ok()?);
        Some(Box::new(Self {
            config,
            running,
            locked,
            is_approval: matches!(origin, Origin::Held(_)),
            event,
            snapshot,
        }))
    }

    /// Refuses `found` if it fails where the running version does not.
    pub(super) async fn check(&self, found: &Found) -> Result<(), Refusal> {
        if found.loaded.digest() == self.running.digest() || !self.is_approved(found) {
            return Ok(());
        }

        match tokio::time::timeout(TIMEOUT, self.regression(&found.loaded)).await {
            Ok(Some(reason)) => Err(Refusal::Unfit(reason)),
            Ok(None) => Ok(()),
            Err(_) => {
                let handler = &self.config.name;
                tracing::warn!(target: "picored::handler", %handler, "the rehearsal took too long, and refuses nothing");
                Ok(())
            }
        }
    }

    async fn regression(&self, new: &Arc<Loaded>) -> Option<String> {
        let new = new.rehearse(self.event.clone(), self.snapshot.clone()).await;
        if !new.has_failed() {
            return None;
        }

        new.regression_from(&self.running.rehearse(self.event.clone(), self.snapshot.clone()).await)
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
