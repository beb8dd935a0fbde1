//! The daemon's state for one handler: its compiled versions, its entry in `picored.lock`, and waiting runs and
//! commands.
//!
//! The lock is read and written on the driver's thread, so that nothing happens in between. The file is small and
//! changes only with an upgrade. A signed section bypasses it, so the entry is unchanged when the config's section
//! runs again.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::config::{Config, Handler, Source};
use picored_core::lifecycle::{self, Candidate, Change, Origin, Pinning, Ticket};
use picored_core::node::{Input, Invocation};
use picored_core::permissions::lock::{Locked, Pin, stated_version};
use picored_core::types::digest::Digest;
use picored_core::types::role::PUBLISHES;
use picored_core::types::status::{GainStatus, HeldStatus, LockStatus, PinStatus, RolledBackStatus};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::rollout::Signed;
use super::versions::{self, Found};
use super::{Report, watch};
use crate::admin::{ApiError, HandlerChange, Provenance, Reply, Trial, Upload};
use crate::handler::{Loaded, want_status_with};
use crate::storage::state_dir::Components;

pub(super) struct Slot {
    pub(super) config: Handler,
    pub(super) components: Components,
    /// The version that new runs use. None until one is loaded.
    pub(super) current: Option<Arc<Loaded>>,
    /// The version for a rollback, if it has run since the start.
    pub(super) kept: Option<Arc<Loaded>>,
    /// The version that the node is deciding about.
    pub(super) offered: Option<Arc<Loaded>>,
    /// What was tried with the version that was offered last, until its command is answered.
    trials: Vec<Trial>,
    /// Runs that wait for the first version, each with the start of its wait. There is at most one for each scope.
    pub(super) waiting: Vec<(Invocation, Instant)>,
    pub(super) commands: BTreeMap<Ticket, Command>,
    /// Watches the file, until this is dropped.
    watcher: JoinSet<()>,
}

/// An operator's command that has no answer yet.
pub(super) struct Command {
    /// The component that came with it.
    pub(super) upload: Option<Arc<(Upload, Provenance)>>,
    pub(super) reply: Reply<HandlerChange>,
}

impl Slot {
    pub(super) fn new(state_dir: &Path, config: Handler) -> Self {
        Self {
            components: Components::new(state_dir.to_owned(), config.name.clone()),
            current: None,
            kept: None,
            offered: None,
            trials: Vec::new(),
            waiting: Vec::new(),
            commands: BTreeMap::new(),
            watcher: JoinSet::new(),
            config,
        }
    }

    /// Watches the file that the config names now, and no earlier one.
    pub(super) fn watch(&mut self, reports: &mpsc::Sender<Report>) {
        self.watcher = JoinSet::new();
        if let Source::File(path) = &self.config.source
            && self.config.watch
        {
            self.watcher.spawn(watch::watch(path.clone(), self.config.name.clone(), reports.clone()));
        }
    }

    /// The handler's entry in the lock, if it is about the present source.
    pub(super) fn locked(&self) -> io::Result<Locked> {
        let mut locked = versions::locked_now(&self.components, &self.config)?;
        for loaded in self.current.iter().chain(&self.offered) {
            locked.record_incidents(&versions::pin(loaded, Provenance::default()));
        }
        Ok(locked)
    }

    /// The same entry for the `new` section, if that only names another file and `found` needs no approval.
    pub(super) fn locked_for_new_file(&self, new: &Handler, found: &Found) -> Option<Locked> {
        let are_files = matches!([&self.config.source, &new.source], [Source::File(_), Source::File(_)]);
        if !are_files || !self.config.differs_only_in_source(new) || self.current.is_none() || found.pin.is_none() {
            return None;
        }

        versions::check_approved(&self.components, new, found).ok()?;
        let locked = self.locked().ok().filter(|locked| locked.pinned.is_some())?;
        Some(Locked { source: new.source.to_string(), source_sha256: found.source, held: None, ..locked })
    }

    /// Refuses to approve a component that arrived before `config` required a signature of it.
    pub(super) fn check_signature(&self, config: &Config, request: &lifecycle::Request) -> Result<(), ApiError> {
        let lifecycle::Request::Approve(_, digest) = *request else { return Ok(()) };
        let held = self.locked().ok().and_then(|locked| locked.held).filter(|held| held.sha256 == digest);
        let origin = held.map(|Pin { reference, signer, .. }| PinStatus { reference, signer });
        let Handler { name, source, .. } = &self.config;
        match origin.filter(|origin| config.lacks_signature(&source.to_string(), origin)) {
            // A damaged lock does not say where a component came from, nor who signed it.
            Some(PinStatus { reference: Some(reference), .. }) => {
                let reason = format!(
                    "{} was fetched before the config required a signature: verify it with `picored handler upgrade \
                     {name} {reference}`",
                    digest.short()
                );
                Err(ApiError::new(StatusCode::CONFLICT, reason))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn upload(&self, origin: Origin) -> Option<Arc<(Upload, Provenance)>> {
        if let Origin::Upload(ticket) = origin { self.commands.get(&ticket)?.upload.clone() } else { None }
    }

    /// Stores a candidate version, and describes it for the node.
    pub(super) fn offer(&mut self, Found { loaded, pin, source, is_of_earlier_source, trials }: Found) -> Candidate {
        let (is_pinned, is_notifier) = (pin.is_some(), loaded.description().is_notifier);
        let described = versions::pin(&loaded, Provenance::default());
        let (grants, enforced) = (described.grants.clone(), described.enforced.clone());
        let mut pin = pin.unwrap_or(described);
        pin.enforced = enforced;
        let described = Some(loaded.shared_handler());
        self.offered = Some(loaded);
        self.trials = trials;
        Candidate { pin, grants, is_pinned, file: source, is_of_earlier_source, is_notifier, described }
    }

    /// Lets the offered version take over.
    pub(super) fn switch(&mut self, kept: Option<Digest>) {
        let earlier = [std::mem::replace(&mut self.current, self.offered.take()), self.kept.take()];
        self.kept = earlier.into_iter().flatten().find(|loaded| Some(loaded.digest()) == kept);
    }

    pub(super) fn store(&self, locked: Locked, pinning: Option<Pinning>) -> Result<(), String> {
        let Handler { name: handler, source, .. } = &self.config;
        let version = self.offered.as_ref().map(|loaded| loaded.digest().short());
        match pinning {
            Some(Pinning::FirstUse) => tracing::info!(target: "picored::handler", %handler, version, %source, "pinned"),
            Some(Pinning::EarlierSource) => {
                let text = "the component of the earlier source runs on; `picored handler sync` installs the new one";
                tracing::warn!(target: "picored::handler", %handler, version, %source, "{text}");
            }
            None => {}
        }
        self.components.lock(locked).map_err(|error| {
            let text = "the lock cannot be written: the next start goes by its old content";
            tracing::warn!(target: "picored::handler", %handler, %error, "{text}");
            error.to_string()
        })
    }

    /// If this fails, the probation goes on after a restart.
    pub(super) fn end_probation(&self) {
        if let Ok(locked @ Locked { probation: Some(_), .. }) = self.locked() {
            let _ = self.store(Locked { probation: None, ..locked }, None);
        }
    }

    pub(super) fn answer(&mut self, ticket: Ticket, result: Result<Change, lifecycle::RequestError>) {
        let Some(Command { reply, .. }) = self.commands.remove(&ticket) else { return };
        let has_switched = result.as_ref().is_ok_and(|change| change.version != change.before);
        let trials = if has_switched { std::mem::take(&mut self.trials) } else { Vec::new() };
        let change = |Change { version, before, downgrade, is_held }| HandlerChange {
            handler: self.config.name.to_string(),
            version: version.map(|version| version.to_string()).unwrap_or_default(),
            before: before.map(|before| before.to_string()),
            downgrade,
            trials,
            held: is_held.then(|| self.held(&self.locked().ok()?)).flatten(),
        };
        // The caller may be gone.
        let _ = reply.send(result.map(change).map_err(api_error));
    }

    fn held(&self, locked: &Locked) -> Option<HeldStatus> {
        let pin = locked.held.as_ref()?;
        let own = self.current.as_ref().map(|loaded| versions::pin(loaded, Provenance::default()));
        let shared = self.current.as_ref().map(|loaded| loaded.shared_output()).unwrap_or_default();
        let mut held =
            locked.held_status(own.as_ref(), |kind, value| want_status_with(&shared, kind, value, &self.config))?;
        // The role need not be a new ask: it can also come with the section, or with a grant that is derived now.
        let claims = pin.is_failover || pin.grants.iter().any(|grant| grant.starts_with("dns "));
        let right = format!("{} {}", PUBLISHES.0, PUBLISHES.1);
        if self.config.will_be_publisher_if(claims)
            && !self.current.as_ref().is_some_and(|loaded| loaded.is_publisher())
            && held.gains.iter().all(|gain| gain.right != right)
        {
            held.gains.push(GainStatus { right, ..GainStatus::default() });
        }
        Some(held)
    }

    /// The input that shows the lock in the status, or the signed section in its place. There is none while nothing
    /// runs or waits for approval.
    pub(super) fn lock_status(&self, signed: Option<&Signed>) -> Option<Input> {
        let handler = self.config.name.clone();
        let semver = self.current.as_ref().and_then(|loaded| stated_version(&loaded.description().version));
        let mut lock = Box::new(LockStatus { semver: semver.map(str::to_owned), ..LockStatus::default() });
        let (pinned, held) = if let Some(signed) = signed {
            (signed.provenance.clone().map(|Provenance { reference, signer }| PinStatus { reference, signer }), None)
        } else {
            let locked = self.locked().unwrap_or_else(|error| {
                tracing::error!(target: "picored::handler", %handler, %error, "the lock cannot be read");
                Locked::new(&self.config)
            });
            lock.differs_from_config = locked.differs_from(&self.config.source);
            lock.rolled_back = locked
                .rolled_back
                .map(|it| RolledBackStatus { version: it.sha256.to_string(), has_failed: it.has_failed });
            let held = self.held(&locked);
            (locked.pinned.map(|Pin { reference, signer, .. }| PinStatus { reference, signer }), held)
        };
        let (pinned, held) = (pinned.map(Box::new), held.map(Box::new));
        (self.current.is_some() || held.is_some()).then_some(Input::HandlerLock { handler, pinned, held, lock })
    }
}

pub(super) fn api_error(error: lifecycle::RequestError) -> ApiError {
    match error {
        lifecycle::RequestError::Conflict(reason) => ApiError::new(StatusCode::CONFLICT, reason),
        lifecycle::RequestError::Unfit(reason) => ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason),
        lifecycle::RequestError::Disk(reason) => ApiError::new(StatusCode::INSUFFICIENT_STORAGE, reason),
        lifecycle::RequestError::Fault(reason) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, reason),
    }
}
