//! Tries a version before an operator's upgrade or approval lets it take over on this server: a script gets a preflight,
//! and a DNS handler rehearses a removal. The operator gets both results, but only the rehearsal can refuse.
//!
//! A rehearsal begins with a dry run, which sends reads with the section's secrets. So a version that still needs
//! approval is rehearsed only when it gets that. A reload that names a new source rehearses too.
//! Part of the driver; a rollout has its own trial.

use std::sync::Arc;
use std::time::Duration;

use picored_core::config::{Config, Handler};
use picored_core::lifecycle::{Origin, RequestError};
use picored_core::permissions::lock::{Consent, Locked, Pin};
use picored_core::types::event::Event;
use picored_core::types::snapshot::Snapshot;

use super::slot::Slot;
use super::versions::{self, Found};
use crate::admin::{Provenance, Trial};
use crate::diagnostics::config_lint;
use crate::handler::{Defect, Loaded};
use crate::storage::state_dir::Components;

/// Enough for six runs of an interpreter on a busy server. The operator and any rollback wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The trials of an operator's upgrade or approval.
pub(super) struct Rehearsal {
    config: Handler,
    baseline: Baseline,
    locked: Locked,
    is_approval: bool,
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
        let (baseline, is_approval) = (Baseline { running, event, snapshot }, matches!(origin, Origin::Held(_)));
        Some(Box::new(Self { config, baseline, locked, is_approval, scenes }))
    }

    /// Adds the results to `found`, or refuses it if it fails where the running version does not.
    pub(super) async fn check(&self, mut found: Found) -> Result<Found, RequestError> {
        if found.loaded.digest() == self.baseline.running.digest() || !self.is_approved(&found) {
            return Ok(found);
        }

        if found.loaded.needs_preflight() && !self.scenes.is_empty() {
            found.trials.push(self.preflight(&found.loaded).await);
        }
        if self.baseline.running.needs_rehearsal() {
            found.trials.push(self.baseline.rehearse(&found.loaded).await.map_err(RequestError::Unfit)?);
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

    /// Whether the lock lets `found` take over without a further approval.
    fn is_approved(&self, found: &Found) -> bool {
        // Only the built-in component has no pin.
        let Some(Pin { reference, signer, .. }) = found.pin.clone() else { return true };
        let new = versions::pin(&found.loaded, Provenance { reference, signer });
        let has_grants = self.locked.approves(&self.config, &new);
        if self.is_approval {
            return has_grants || self.locked.has_shown(&new);
        }

        let own = versions::pin(&self.baseline.running, Provenance::default());
        let is_accepted = self.locked.clone().offer(new, Consent::SameRights, Some(&own));
        has_grants && is_accepted
    }
}

/// What a new version of a DNS handler is compared with: the running one, and the input of its dry run.
pub(super) struct Baseline {
    pub(super) running: Arc<Loaded>,
    pub(super) event: Event,
    pub(super) snapshot: Arc<Snapshot>,
}

impl Baseline {
    /// Rehearses a removal. The error says why `new` must not take over.
    pub(super) async fn rehearse(&self, new: &Arc<Loaded>) -> Result<Trial, String> {
        let compared = tokio::time::timeout(TIMEOUT, self.compare(new)).await;
        compared.unwrap_or_else(|_| Ok(inconclusive("it took more than a minute")))
    }

    /// Rehearses `found` if a reload changes the source of its section. Returns a warning if that has not passed.
    pub(super) async fn rehearse_new_source(
        &self,
        [old, new]: [&Handler; 2],
        has_same_secrets: bool,
        found: &Found,
        components: &Components,
    ) -> Result<Option<String>, String> {
        let is_new = old.source != new.source && found.loaded.digest() != self.running.digest();
        if !is_new || versions::check_approved(components, new, found).is_err() {
            return Ok(None);
        }

        // Until the reload is applied, runs have the old secrets. A move to another provider would send it the old token.
        let trial = match old.differs_only_in_source(new) && has_same_secrets {
            true => self.rehearse(&found.loaded).await?,
            false => inconclusive("other settings have changed together with the source"),
        };
        Ok(trial.passed.is_none().then(|| format!("handler {}: {}", new.name, trial.text)))
    }

    async fn compare(&self, new: &Arc<Loaded>) -> Result<Trial, String> {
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
                return Err(format!("the old version still runs, because {reason}"));
            }
        }

        if let Some(reason) = new.doubt() {
            return Ok(inconclusive(&reason));
        }
        let text = "the rehearsal of a removal passed, up to its first write".into();
        Ok(Trial { kind: "rehearsal".into(), passed: Some(true), text })
    }
}

fn inconclusive(reason: &str) -> Trial {
    let text = format!("the rehearsal could not tell whether the new version removes a server: {reason}");
    Trial { kind: "rehearsal".into(), passed: None, text }
}
