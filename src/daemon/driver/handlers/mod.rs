//! The handlers of this daemon: which version of each runs, which runs wait for a version, and how a new one takes
//! over.
//!
//! A run keeps the version that it started with. A new version takes over between two runs, and all later runs use it.
//! Components are read, compiled and tried in tasks (`versions`), which end in a [`Report`]. The core decides whether a
//! version has failed, and which one must wait for an operator.

mod signed;

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use picored_core::config::{Handler, Source};
use picored_core::dispatcher::versions::Takeover;
use picored_core::node::{Input, Invocation};
use picored_core::permissions::lock::Consent;
use picored_core::types::digest::Digest;
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::name::HandlerName;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::Report;
use super::deliveries::Word;
use super::deployment::Slot;
use super::rollout::Sections;
use super::runs::Runs;
use super::versions::{self, Found};
use crate::admin::{HandlerChange, Provenance, Refusal, Reply, Upload};
use crate::handler::{Host, Loaded};
use crate::storage::state_dir::StateDir;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::notices;

/// All handlers of the config and of signed orders.
pub(super) struct Handlers {
    host: Host,
    state_dir: PathBuf,
    slots: BTreeMap<HandlerName, Slot>,
    sections: Sections,
    /// Handlers that the start has not loaded yet.
    to_load: VecDeque<HandlerName>,
    is_started: bool,
    /// Orders that wait until the daemon has loaded their handler, or tried its new file.
    deferred: BTreeMap<HandlerName, (Order, Reply<HandlerChange>)>,
    metrics: Metrics,
    reports: mpsc::Sender<Report>,
    pub(super) runs: Runs,
}

/// An operator's order about a handler's versions.
pub(super) enum Order {
    /// Run this component, which comes from there.
    Upgrade(Upload, Provenance, Consent),
    /// Run the component that waits for approval, if it is this one.
    Approve(Digest),
    /// Run the version before.
    Rollback,
}

/// The state of a handler when a reload starts.
pub(super) struct Standing {
    pub(super) config: Handler,
    pub(super) current: Option<Arc<Loaded>>,
    /// What its file held when it was last looked at.
    pub(super) source: Option<Digest>,
}

impl Handlers {
    pub(super) fn new(
        host: Host,
        state: &StateDir,
        (own, sections): (&[Handler], Sections),
        metrics: Metrics,
        reports: mpsc::Sender<Report>,
    ) -> Self {
        if let Err(error) = state.retain_components(own) {
            tracing::error!(target: "picored::handler", %error, "the lock cannot be used: handlers that it pins do not run");
        }
        let state_dir = state.path().to_owned();
        let slot = |config: Handler| (config.name.clone(), Slot::new(&state_dir, config));
        let slots: BTreeMap<_, _> = sections.apply_to(own).into_iter().map(slot).collect();
        // Compiling a large component takes many seconds, and must not delay a failover or its notice.
        let mut to_load: Vec<_> = slots.values().collect();
        to_load.sort_by_cached_key(|it| (!it.is_failover(), !matches!(it.config.source, Source::Builtin(_))));
        let to_load = to_load.into_iter().map(|slot| slot.config.name.clone()).collect();
        let runs = Runs::new(state, metrics.clone(), reports.clone());
        Self {
            host,
            state_dir,
            slots,
            sections,
            to_load,
            is_started: false,
            deferred: BTreeMap::new(),
            metrics,
            reports,
            runs,
        }
    }

    /// Loads the handlers one after the other, failover handlers and then stock handlers first, and watches their files.
    pub(super) fn start(&mut self) {
        for slot in self.slots.values_mut() {
            slot.watch(&self.reports);
        }
        self.load_next();
    }

    fn load_next(&mut self) {
        while let Some(name) = self.to_load.pop_front() {
            if self.slots.get(&name).is_some_and(|slot| slot.current.is_none() && !slot.is_loading) {
                return self.load(&name);
            }
        }
        if !std::mem::replace(&mut self.is_started, true) {
            // Memory that only the start needed is given back, with or without handlers.
            crate::sys::memory::release();
        }
    }

    /// The host that loads them.
    pub(super) fn host(&self) -> &Host {
        &self.host
    }

    /// What each handler has now, for a reload to build on.
    pub(super) fn standing(&mut self) -> BTreeMap<HandlerName, Standing> {
        let standing = |(name, slot): (&HandlerName, &mut Slot)| {
            slot.is_changed = false;
            let (config, current, source) = (slot.config.clone(), slot.current.clone(), slot.source);
            (name.clone(), Standing { config, current, source })
        };
        self.slots.iter_mut().map(standing).collect()
    }

    /// The handler among `names` whose upgrade or rollback is under way, or has ended since [`Self::standing`] was
    /// called. A reload that was prepared meanwhile does not fit it.
    pub(super) fn changing<'n>(&self, mut names: impl Iterator<Item = &'n str>) -> Option<&'n str> {
        let is_changing = |name: &str| self.slots.get(name).is_some_and(|slot| slot.is_changing || slot.is_changed);
        names.find(|name| is_changing(name) || self.deferred.contains_key(*name))
    }

    /// Whether a component may be about to be pinned.
    pub(super) fn is_busy(&self) -> bool {
        self.slots.values().any(|slot| slot.is_loading || slot.is_changing)
    }

    /// Uses the handlers of another config from now on. `prepared` has the versions of new and changed ones, or why
    /// there is none yet. Returns inputs for the node.
    pub(super) fn replace(
        &mut self,
        handlers: &[Handler],
        mut found: BTreeMap<HandlerName, Result<Found, String>>,
    ) -> Vec<Input> {
        let is_gone = |name: &HandlerName| !handlers.iter().any(|handler| handler.name == *name);
        let gone: Vec<_> = self.slots.keys().filter(|name| is_gone(name)).cloned().collect();
        for name in gone {
            self.start_waiting(&name, Some("the handler was taken out of the config".into()));
            if let Some(slot) = self.slots.remove(&name)
                && let Err(error) = slot.components.forget()
            {
                tracing::warn!(target: "picored::handler", handler = %name, %error, "the next start takes it out of the lock");
            }
        }
        let mut news = Vec::new();
        for handler in handlers {
            let Some(found) = found.remove(&handler.name) else { continue };
            let name = handler.name.clone();
            let new = || Slot::new(&self.state_dir, handler.clone());
            let slot = self.slots.entry(name.clone()).or_insert_with(new);
            if slot.config == *handler && slot.current.is_some() && self.sections.get(&name).is_none() {
                // Other bytes alone, in a watched file, are an upgrade like any other, with a trial and a way back.
                let found = found.map(Some).map_err(|reason| Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, reason));
                news.extend(self.finish(name, Takeover::Upgrade, found, None));
                continue;
            }
            slot.config = handler.clone();
            slot.watch(&self.reports);
            news.extend(self.begin(&name, found));
        }
        news
    }

    /// What runs now, if anything could be loaded yet.
    pub(super) fn current(&self, name: &HandlerName) -> Option<Arc<Loaded>> {
        self.slots.get(name)?.current.clone()
    }

    /// The input that tells the node about a handler's lock.
    pub(super) fn lock_status(&self, name: &HandlerName) -> Option<Input> {
        self.signed_status(name).or_else(|| self.slots.get(name).map(Slot::lock_status))
    }

    /// Lets another component take over a handler. Returns an input for the node.
    pub(super) fn change(&mut self, name: HandlerName, order: Order, reply: Reply<HandlerChange>) -> Option<Input> {
        if let Err(refusal) = self.may_change(&name, &order) {
            answer(Some(reply), Err(refusal));
            return None;
        }
        let slot = self.slots.get_mut(&name)?;
        // The new version's rights are compared with those of the running one, so that must be known first.
        let is_queued = slot.current.is_none() && self.to_load.contains(&name);
        if is_queued || slot.is_loading || slot.is_reading_file {
            if is_queued {
                self.load(&name);
            }
            self.deferred.insert(name, (order, reply));
            return None;
        }
        slot.is_changing = true;
        let (host, components, config) = (self.host.clone(), slot.components.clone(), slot.config.clone());
        let before = slot.current.clone();
        match (order, slot.previous.clone()) {
            (Order::Upgrade(component, provenance, consent), _) => {
                let found = versions::of_upload(host, components, config, before, (component, provenance, consent));
                self.prepare(name, Takeover::Upgrade, Some(reply), async { found.await.map(Some) });
            }
            (Order::Approve(version), _) => {
                let found = versions::of_held(host, components, config, before, version);
                self.prepare(name, Takeover::Upgrade, Some(reply), async { found.await.map(Some) });
            }
            (Order::Rollback, Some(loaded)) => {
                let found = Found { loaded, pin: None, source: None, consent: Consent::Full };
                return self.finish(name, Takeover::Rollback, Ok(Some(found)), Some(reply));
            }
            (Order::Rollback, None) => {
                let found = versions::of_before(host, components, config, before);
                self.prepare(name, Takeover::Rollback, Some(reply), async { found.await.map(Some) });
            }
        }
        None
    }

    fn resume_deferred(&mut self, name: &HandlerName) {
        if let Some((order, reply)) = self.deferred.remove(name)
            && let Some(input) = self.change(name.clone(), order, reply)
        {
            self.report(async { Report::Node(input) });
        }
    }

    fn may_change(&self, name: &HandlerName, order: &Order) -> Result<(), Refusal> {
        let conflict = |reason: String| Err(Refusal::new(StatusCode::CONFLICT, reason));
        self.check_unsigned(name)?;
        match self.slots.get(name) {
            None => {
                let reason =
                    format!("this server has no handler {name}; if its config has one now, run `picored reload`");
                Err(Refusal::new(StatusCode::NOT_FOUND, reason))
            }
            Some(slot) if (slot.is_changing && !slot.is_reading_file) || self.deferred.contains_key(name) => {
                conflict(format!("another upgrade or rollback of {name} is under way: wait for its end"))
            }
            Some(slot) if slot.config.watch && matches!(order, Order::Upgrade(..)) => {
                let source = &slot.config.source;
                conflict(format!("{name} runs what {source} holds, which is watched: put the component there"))
            }
            Some(_) => Ok(()),
        }
    }

    /// Starts a run with the version of this moment, or as soon as there is one.
    pub(super) fn invoke(&mut self, run: Invocation) -> Option<Word> {
        let slot = self.slots.get_mut(&run.delivery.key.handler)?;
        if let Some(version) = &slot.current {
            return Some(self.runs.start(version, run, Instant::now()));
        }
        let name = run.delivery.key.handler.clone();
        slot.waiting.push((run, Instant::now()));
        self.load(&name);
        None
    }

    /// The core finds that the version which took over last has failed.
    pub(super) fn roll_back(&mut self, name: &HandlerName) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.is_changed |= slot.go_back();
        }
    }

    /// Handles the result of a task. Returns inputs for the node.
    pub(super) fn take(&mut self, report: Report) -> Option<Input> {
        match report {
            Report::Node(input) => Some(input),
            Report::Loaded { config, order, found } => self.loaded(&config, order, found),
            Report::Prepared { handler, takeover, found, reply } => {
                let input = self.finish(handler.clone(), takeover, found, reply);
                self.resume_deferred(&handler);
                input
            }
            Report::FileChanged { handler, taken } => {
                let slot = self.slots.get(&handler).filter(|slot| slot.config.watch)?;
                // The operator can ask again.
                let _ = taken.send(!slot.is_changing);
                self.look(&handler);
                None
            }
        }
    }

    /// Looks at a handler's file, which holds another component. If the file is watched, that one takes over. Otherwise
    /// it waits for approval.
    pub(super) fn look(&mut self, name: &HandlerName) {
        let Some(slot) = self.slots.get_mut(name) else { return };
        if !std::mem::replace(&mut slot.is_changing, true) {
            slot.is_reading_file = true;
            let (components, config, current) = (slot.components.clone(), slot.config.clone(), slot.current.clone());
            let found = versions::of_file(self.host.clone(), components, config, current, slot.source);
            self.prepare(name.clone(), Takeover::Upgrade, None, found);
        }
    }

    /// Loads a handler, unless it is loaded or being loaded.
    pub(super) fn load(&mut self, name: &HandlerName) {
        let Some(slot) = self.slots.get_mut(name).filter(|slot| slot.current.is_none()) else { return };
        self.to_load.retain(|other| other != name);
        if !std::mem::replace(&mut slot.is_loading, true) {
            let (host, components, config) = (self.host.clone(), slot.components.clone(), slot.config.clone());
            let (config, signed) = (Box::new(config), self.sections.get(name).cloned().map(Box::new));
            self.report(async move {
                let found = match &signed {
                    Some(signed) => signed.load(&host, None).await,
                    None => versions::of_config(&host, &components, &config, None).await,
                };
                Report::Loaded { config, order: signed.map(|signed| signed.sequence), found }
            });
        }
    }

    fn loaded(&mut self, config: &Handler, order: Option<u64>, found: Result<Found, String>) -> Option<Input> {
        let slot = self.slots.get_mut(&config.name);
        let is_of_now = slot.is_some_and(|slot| {
            slot.is_loading = false;
            slot.config == *config && self.sections.get(&config.name).map(|signed| signed.sequence) == order
        });
        let input = if !is_of_now {
            // A reload or a rollout came first: a version that was prepared with the old rights does not run after it.
            self.load(&config.name);
            None
        } else if self.current(&config.name).is_some() {
            None
        } else {
            self.begin(&config.name, found)
        };
        self.resume_deferred(&config.name);
        if self.slots.values().all(|slot| !slot.is_loading) {
            self.load_next();
        }
        input
    }

    /// Runs the version that a handler has by its config, if there is one.
    fn begin(&mut self, name: &HandlerName, found: Result<Found, String>) -> Option<Input> {
        let slot = self.slots.get_mut(name)?;
        let version = found.as_ref().map(|found| found.loaded.digest()).ok();
        let begun = found.and_then(|found| match self.sections.get(name) {
            None => slot.begin(found).map_err(|error| format!("is not pinned: {error}")),
            Some(_) => {
                (slot.current, slot.previous, slot.source) = (Some(found.loaded), None, None);
                Ok(false)
            }
        });
        match (begun, version) {
            (Ok(is_news), Some(version)) => {
                self.start_waiting(name, None);
                if is_news {
                    self.look(name);
                }
                Some(Input::HandlerReady { handler: name.clone(), version, takeover: Takeover::Load })
            }
            (begun, _) => {
                let reason = begun.err().unwrap_or_default();
                tracing::error!(target: "picored::handler", handler = %name, %reason, "a handler is not ready");
                slot.current = None;
                let status = slot.lock_status();
                if let Input::HandlerLock { held: Some(_), .. } = &status {
                    // It waits for an operator.
                    report(&self.reports, async { Report::Node(status) });
                }
                self.start_waiting(name, Some(reason.clone()));
                Some(Input::HandlerState { handler: name.clone(), state: reason })
            }
        }
    }

    /// What waited for a version has one, or has `failed`.
    fn start_waiting(&mut self, name: &HandlerName, failed: Option<String>) {
        let Some(slot) = self.slots.get_mut(name) else { return };
        for (run, since) in std::mem::take(&mut slot.waiting) {
            match (&slot.current, &failed) {
                (Some(version), _) => {
                    if let Word::Started(delivery, waited, version) = self.runs.start(version, run, since) {
                        notices::started(&delivery, waited, Some(version));
                    }
                }
                (None, reason) => {
                    let end = RunEnd::Stopped(StopReason::Load, reason.clone().unwrap_or_default());
                    let waited = run.queued + since.elapsed();
                    notices::started(&run.delivery, waited, None);
                    self.metrics.run_began(name.as_str(), waited);
                    self.metrics.run_ended(name.as_str(), Duration::ZERO);
                    let input = Input::RunDone { id: run.delivery.id, end, took: Duration::ZERO, version: None };
                    report(&self.reports, async { Report::Node(input) });
                }
            }
        }
    }

    fn prepare(
        &self,
        handler: HandlerName,
        takeover: Takeover,
        reply: Option<Reply<HandlerChange>>,
        found: impl Future<Output = Result<Option<Found>, Refusal>> + Send + 'static,
    ) {
        let found = Box::pin(found);
        self.report(async move { Report::Prepared { handler, takeover, found: found.await, reply } });
    }

    /// What was prepared takes over, or the old version stays.
    fn finish(
        &mut self,
        name: HandlerName,
        takeover: Takeover,
        found: Result<Option<Found>, Refusal>,
        reply: Option<Reply<HandlerChange>>,
    ) -> Option<Input> {
        // An order may have taken over while this version was being prepared.
        let found = self.check_unsigned(&name).and(found);
        let slot = self.slots.get_mut(&name)?;
        (slot.is_changing, slot.is_reading_file, slot.is_changed) = (false, false, true);
        let ran = slot.current.as_ref().map(|loaded| loaded.digest());
        let done = found.and_then(|found| found.map(|found| slot.take_over(found, takeover)).transpose());
        slot.components.tidy();
        match done {
            Ok(None) => None,
            Ok(Some(change)) => {
                let runs = slot.current.as_ref().map(|loaded| loaded.digest());
                let status = slot.lock_status();
                self.start_waiting(&name, None);
                answer(reply, Ok(change));
                match runs.filter(|_| runs != ran) {
                    Some(version) => Some(Input::HandlerReady { handler: name, version, takeover }),
                    None => Some(status),
                }
            }
            Err(refusal) => {
                let reason = refusal.reason.clone();
                answer(reply, Err(refusal));
                // A failed rollback is answered, but no new component was refused.
                (takeover == Takeover::Upgrade).then_some(Input::UpgradeRefused { handler: name, reason })
            }
        }
    }

    fn report(&self, task: impl Future<Output = Report> + Send + 'static) {
        report(&self.reports, task);
    }
}

/// Starts a task whose end is a report.
pub(super) fn report(
    reports: &mpsc::Sender<Report>,
    task: impl Future<Output = Report> + Send + 'static,
) -> AbortHandle {
    let reports = reports.clone();
    // A future that is awaited by value is stored twice, which costs memory on the stack.
    let task = Box::pin(task);
    let task = tokio::spawn(async move {
        // This fails only after the driver has ended.
        let _ = reports.send(task.await).await;
    });
    task.abort_handle()
}

/// The caller may be gone.
fn answer(reply: Option<Reply<HandlerChange>>, answer: Result<HandlerChange, Refusal>) {
    if let Some(reply) = reply {
        let _ = reply.send(answer);
    }
}

#[cfg(test)]
mod tests;
