//! Recovery runs: a change that a managed file refuses holds back only itself, and never a removal.
//!
//! While the runs of a handler fail, a server that leaves or returns causes a run whose snapshot has only [`Proven`] inputs.
//! So the handler renders the text itself, whatever the file's format. That text has nothing new, and is therefore tried
//! even if its reload has failed before. A returning server gets one such try, and a removal any number.

use std::sync::Arc;

use super::SingleScopes;
use super::proxies::listed_in;
use crate::boundary::Output;
use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::config::Handler;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::snapshot::with_revision;
use crate::dispatcher::versions::Versions;
use crate::types::delivery::ScopeKey;
use crate::types::event::RunEnd;
use crate::types::proven::Proven;
use crate::types::snapshot::Snapshot;
use crate::types::time::Instant;

/// The recovery runs of one handler.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// The handler's version when the latest run started.
    version: String,
    /// The snapshot of the recovery run in progress.
    running: Option<Arc<Snapshot>>,
    /// Whether the next run may be a recovery. While recoveries fail too, they alternate with ordinary runs.
    is_allowed: bool,
    /// Whether the last recovery has failed without adding anything. The next one then waits for the backoff.
    has_failed: bool,
}

fn version_of(versions: &Versions, handler: &Handler) -> String {
    let component = versions.version(&handler.name);
    let digests = component.into_iter().chain([handler.digest()]);
    rendezvous::short_hash(&digests.flat_map(|digest| *digest.bytes()).collect::<Vec<_>>())
}

impl SingleScopes {
    /// The snapshot for a recovery run, if one is needed.
    fn recovery_snapshot(&self, versions: &Versions, handler: &Handler) -> Option<Snapshot> {
        let book = self.books.get(&handler.name).filter(|book| book.runs.recovery.is_allowed)?;
        // A new value may be the correction, so it gets an ordinary run first.
        let current = book.watch.seen.as_ref()?;
        book.runs.started.as_ref().filter(|previous| previous.values == current.values)?;
        let proven = self.proven.get(&handler.name).filter(|it| it.version == version_of(versions, handler))?;
        let mut snapshot = proven.restrict(Snapshot::clone(current));
        snapshot.apps.values_mut().for_each(|set| set.revision = rendezvous::revision(&set.endpoints));
        // After a crash, the files may be newer than the persisted inputs.
        (book.runs.listed.is_none() || proven.has_other_servers(&snapshot)).then(|| with_revision(snapshot))
    }

    pub(super) fn is_recovery_urgent(&self, versions: &Versions, handler: &Handler) -> bool {
        let has_failed = self.books.get(&handler.name).is_some_and(|book| book.runs.recovery.has_failed);
        !has_failed && self.recovery_snapshot(versions, handler).is_some()
    }

    /// Lets a recovery run skip the backoff, which is meant for the change that has failed.
    pub(super) fn hurry_recovery(&self, scheduler: &mut Scheduler, now: Instant, handler: &Handler) {
        if self.is_recovery_urgent(&scheduler.versions, handler) {
            scheduler.ledger.skip_backoff(now, &ScopeKey { handler: handler.name.clone(), app: None });
        }
    }

    /// Returns the snapshot of the run that starts now, if it is a recovery.
    pub(super) fn start_recovery(
        &mut self,
        known: &Known,
        versions: &Versions,
        handler: &Handler,
    ) -> Option<Arc<Snapshot>> {
        if !known.mode(handler).has_recovery {
            return None;
        }
        let (version, snapshot) =
            (version_of(versions, handler), self.recovery_snapshot(versions, handler).map(Arc::new));
        let recovery = &mut self.books.get_mut(&handler.name)?.runs.recovery;
        (recovery.version, recovery.running) = (version, snapshot.clone());
        snapshot
    }

    /// Records what a run has proven. Returns the end that counts for its delivery, which fails while anything is held back.
    pub(super) fn end_recovery(
        &mut self,
        known: &Known,
        scheduler: &mut Scheduler,
        handler: &Handler,
        end: RunEnd,
    ) -> RunEnd {
        let Some(runs) = self.books.get_mut(&handler.name).map(|book| &mut book.runs) else { return end };
        let restricted = runs.recovery.running.take();
        let Some(whole) = runs.started.clone().filter(|_| !end.is_inconclusive()) else { return end };
        let before = self.proven.get(&handler.name).filter(|it| it.version == runs.recovery.version);
        if !matches!(end, RunEnd::Done { .. }) {
            runs.recovery.is_allowed = true;
            if let (Some(failed), Some(mut proven)) = (restricted, before.cloned()) {
                let has_revoked = proven.revoke_returns(&failed);
                (runs.recovery.is_allowed, runs.recovery.has_failed) = (has_revoked, !has_revoked);
                self.set_proven(known, handler, proven, &mut scheduler.out);
            }
            return match end {
                RunEnd::Permanent(text) if self.is_recovery_urgent(&scheduler.versions, handler) => RunEnd::Retry(text),
                end => end,
            };
        }
        let (written, is_stale) = (restricted.unwrap_or_else(|| whole.clone()), end.attribute("stale") == Some("true"));
        let held_back = runs.failed.as_ref().filter(|_| written != whole).map(|failed| failed.text.clone());
        (runs.recovery.is_allowed, runs.recovery.has_failed) =
            (held_back.is_some() && !is_stale, held_back.is_some() && is_stale);
        if !is_stale {
            runs.listed = Some(listed_in(&written).collect());
            let proven = Proven::after(before, runs.recovery.version.clone(), &written);
            self.set_proven(known, handler, proven, &mut scheduler.out);
        }
        held_back.map_or(end, RunEnd::Retry)
    }

    fn set_proven(&mut self, known: &Known, handler: &Handler, proven: Proven, out: &mut Outbox) {
        if self.proven.get(&handler.name) != Some(&proven) {
            self.proven.insert(handler.name.clone(), proven);
            self.proven.retain(|name, _| known.settings.handlers.iter().any(|handler| handler.name == *name));
            out.output(Output::PersistProven(self.proven.clone()));
        }
    }
}
