//! One handler of this daemon: the version that runs, the one before, and their entry in `picored.lock`.
//!
//! A version is written into the lock before it runs. This happens on the driver's thread, so that no other version can
//! take over in between. The file is small and changes only with an upgrade. Part of the driver's `handlers`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::config::{Handler, Source};
use picored_core::dispatcher::is_failover_handler;
use picored_core::dispatcher::versions::Takeover;
use picored_core::node::{Input, Invocation};
use picored_core::permissions::lock::{Consent, Locked, Pin};
use picored_core::types::digest::Digest;
use picored_core::types::status::{LockStatus, PinStatus, RolledBackStatus};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::versions::{self, Found};
use super::{Report, approval, watch};
use crate::admin::{HandlerChange, Provenance, Refusal};
use crate::handler::Loaded;
use crate::handler::want_status;
use crate::storage::state_dir::Components;

pub(super) struct Slot {
    pub(super) config: Handler,
    pub(super) components: Components,
    /// The version that new runs use. None until one is loaded.
    pub(super) current: Option<Arc<Loaded>>,
    /// The version before, if another took over since the start.
    pub(super) previous: Option<Arc<Loaded>>,
    /// What its file held when it was last looked at.
    pub(super) source: Option<Digest>,
    pub(super) is_loading: bool,
    /// An upgrade or a rollback is under way.
    pub(super) is_changing: bool,
    /// Whether that change is the daemon's own reaction to new contents of the file.
    pub(super) is_reading_file: bool,
    /// An upgrade or a rollback has ended since a reload started.
    pub(super) is_changed: bool,
    /// Runs that wait for the first version, and since when. The ledger starts one a scope.
    pub(super) waiting: Vec<(Invocation, Instant)>,
    /// Watches the file, until this is dropped.
    watcher: JoinSet<()>,
}

impl Slot {
    pub(super) fn new(state_dir: &Path, config: Handler) -> Self {
        Self {
            components: Components::new(state_dir.to_owned(), config.name.clone()),
            current: None,
            previous: None,
            source: None,
            is_loading: false,
            is_changing: false,
            is_reading_file: false,
            is_changed: false,
            waiting: Vec::new(),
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
    fn locked(&self) -> io::Result<Locked> {
        versions::locked_now(&self.components, &self.config)
    }

    /// Whether the handler maintains DNS records or a floating address, as far as that is known before it is loaded.
    pub(super) fn is_failover(&self) -> bool {
        is_failover_handler(&self.config) || self.locked().is_ok_and(|it| it.pinned.is_some_and(|pin| pin.is_failover))
    }

    /// The rights of what runs.
    fn own(&self) -> Option<Pin> {
        self.current.as_ref().map(|loaded| versions::pin(loaded, Provenance::default()))
    }

    /// Runs the version that the config names. Returns whether its file holds another one now.
    pub(super) fn begin(&mut self, found: Found) -> io::Result<bool> {
        let Found { loaded, mut pin, source, consent } = found;
        let mut locked = self.locked()?;
        if let Some(new) = pin.clone().filter(|_| locked.is_lost) {
            let (name, version) = (&self.config.name, new.sha256);
            let reason = format!(
                "picored.lock is damaged, which said what may run: look at `picored handler list`, then say `picored handler \
                 approve {name} {version}`"
            );
            locked.held = Some(new);
            self.components.lock(locked)?;
            return Err(io::Error::other(reason));
        }
        if !approval::admit(&mut locked, &loaded, &mut pin, false) {
            let (name, version) = (&self.config.name, loaded.digest());
            self.components.lock(locked)?;
            return Err(io::Error::other(format!(
                "its grants need approval: read them in `picored handler list`, then run `picored handler approve {name} \
                 {version}`"
            )));
        }
        let digest = |pin: &Option<Pin>| pin.as_ref().map(|pin| pin.sha256);
        let is_known = digest(&locked.pinned) == digest(&pin);
        if !is_known {
            if consent == Consent::None {
                let (handler, version, source) = (&self.config.name, loaded.digest().short(), &self.config.source);
                let text = "the component of the earlier source runs on; `picored handler sync` installs the new one";
                tracing::warn!(target: "picored::handler", %handler, version, %source, "{text}");
            } else if locked.pinned.is_none() {
                locked.source_sha256 = source;
                let (handler, version, source) = (&self.config.name, loaded.digest().short(), &self.config.source);
                tracing::info!(target: "picored::handler", %handler, version, %source, "pinned");
            }
            (locked.pinned, locked.before, locked.replaced) = (pin, None, None);
        }
        if let Source::Builtin(_) = self.config.source
            && locked.pinned.is_none()
        {
            // If the config names a file later, that may have no more rights.
            locked.replaced = Some(versions::pin(&loaded, Provenance::default()));
        }
        let is_pinned = locked.pinned.is_some();
        let is_news = is_pinned && source.is_some_and(|now| locked.is_news(&now));
        let known = if is_pinned { locked.source_sha256 } else { source };
        match self.components.lock(locked) {
            Err(error) if is_known => {
                let text = "the lock cannot be written: the next start decides again about this component";
                tracing::warn!(target: "picored::handler", handler = %self.config.name, %error, "{text}");
            }
            locked => locked?,
        }
        (self.current, self.previous, self.source) = (Some(loaded), None, known);
        Ok(is_news)
    }

    /// Runs `found` from now on, or lets it wait for approval.
    pub(super) fn take_over(&mut self, found: Found, takeover: Takeover) -> Result<HandlerChange, Refusal> {
        let Found { loaded, mut pin, source, consent } = found;
        let failed = |error: io::Error| {
            let reason = format!("the lock cannot be written, so the old version stays: {error}");
            Refusal::new(StatusCode::INSUFFICIENT_STORAGE, reason)
        };
        let (own, mut locked) = (self.own(), self.locked().map_err(failed)?);
        let ran = locked.pinned.clone().or(own.clone());
        let both = pin.as_ref().zip(ran.as_ref()).filter(|_| takeover != Takeover::Rollback);
        let older = both.filter(|(new, old)| new.is_older_than(old));
        let downgrade = older.map(|(new, old)| [old.version.clone(), new.version.clone()]);
        let is_approval = consent == Consent::Full && takeover != Takeover::Rollback;
        let is_admitted = approval::admit(&mut locked, &loaded, &mut pin, is_approval);
        let takes_over = match pin {
            _ if !is_admitted => {
                locked.source_sha256 = source.or(locked.source_sha256);
                false
            }
            _ if takeover == Takeover::Rollback => {
                locked.go_back(false);
                true
            }
            _ if consent == Consent::NoDowngrade && downgrade.is_some() => false,
            // A watched file, or the built-in component.
            None => {
                locked.unpin();
                true
            }
            Some(pin) => {
                if consent != Consent::None {
                    // An operator's decision is newer than the file.
                    locked.source_sha256 = source.or(locked.source_sha256);
                }
                locked.offer(pin, consent, own.as_ref())
            }
        };
        let held = if takes_over || consent == Consent::NoDowngrade && downgrade.is_some() {
            None
        } else {
            locked.held_status(own.as_ref(), |kind, value| want_status(kind, value, &self.config))
        };
        self.components.lock(locked).map_err(failed)?;
        self.source = source.or(self.source);
        let (version, before) = (loaded.digest(), self.current.as_ref().map(|loaded| loaded.digest()));
        if takes_over && before != Some(version) {
            let old = self.current.replace(loaded);
            self.previous = old.filter(|_| takeover != Takeover::Rollback);
        }
        let runs = if takes_over { Some(version) } else { before.or(ran.map(|ran| ran.sha256)) };
        Ok(HandlerChange {
            handler: self.config.name.to_string(),
            version: runs.map(|runs| runs.to_string()).unwrap_or_default(),
            before: before.map(|before| before.to_string()),
            downgrade,
            held,
        })
    }

    /// Runs the version before again, as the new one has failed. Returns whether there is one.
    pub(super) fn go_back(&mut self) -> bool {
        let Some(before) = self.previous.take() else { return false };
        let noted = self.locked().and_then(|mut locked| {
            locked.go_back(true);
            self.components.lock(locked)
        });
        if let Err(error) = noted {
            let text = "the failed version cannot be taken out of the lock: it would run again after a restart";
            tracing::error!(target: "picored::handler", handler = %self.config.name, %error, "{text}");
        }
        self.current = Some(before);
        true
    }

    /// The input that tells the node about the lock.
    pub(super) fn lock_status(&self) -> Input {
        let locked = self.locked().unwrap_or_else(|error| {
            tracing::error!(target: "picored::handler", handler = %self.config.name, %error, "the lock cannot be read");
            Locked::new(&self.config)
        });
        let held =
            locked.held_status(self.own().as_ref(), |kind, value| want_status(kind, value, &self.config)).map(Box::new);
        let semver = self.current.as_ref().map(|loaded| loaded.description().version.clone());
        let lock = Box::new(LockStatus {
            semver: semver.filter(|version| !version.is_empty()),
            differs_from_config: locked.differs_from(&self.config.source),
            rolled_back: locked
                .rolled_back
                .map(|it| RolledBackStatus { version: it.sha256.to_string(), has_failed: it.has_failed }),
        });
        let pinned = locked.pinned.map(|Pin { reference, signer, .. }| Box::new(PinStatus { reference, signer }));
        Input::HandlerLock { handler: self.config.name.clone(), pinned, held, lock }
    }
}
