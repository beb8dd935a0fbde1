//! The handlers of this daemon, and the tasks of their life cycles: compile a version, write the lock, switch, answer.
//!
//! The node decides which version runs. A run keeps the version that it started with.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use picored_core::config::{Derived, EventsFrom, Handler};
use picored_core::lifecycle::{self, Authority, Event, Origin, Request, Takeover, Task, Ticket};
use picored_core::node::{ActionResults, Input, Invocation};
use picored_core::permissions::lock::Locked;
use picored_core::types::event::{self, RunEnd, StopReason};
use picored_core::types::name::HandlerName;
use picored_core::types::role::Verification;
use picored_core::types::snapshot::Snapshot;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::deliveries::LogEvent;
use super::rehearsal::Rehearsal;
use super::rollout::Sections;
use super::runs::Runs;
use super::slot::{Command, Slot, api_error};
use super::versions::{self, Found};
use super::{Driver, Report};
use crate::admin::{ApiError, HandlerChange, Provenance, Reply, Upload};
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
    last_ticket: Ticket,
    metrics: Metrics,
    reports: mpsc::Sender<Report>,
    pub(super) runs: Runs,
}

/// Whether the description of `version` may decline the event of a run that began before it was loaded. The node must then look
/// at that event again. Otherwise a script that resets failed servers could get a maintenance, at the moment of its approval.
fn may_decline(version: &Loaded, run: &Invocation) -> bool {
    let derived = &version.handler().derived;
    run.delivery.is_of_feed() && (derived.only_failures || derived.events_from == EventsFrom::Description)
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
        let runs = Runs::new(state, metrics.clone(), reports.clone());
        runs.failures.retain(slots.keys().cloned().collect());
        Self { host, state_dir, slots, sections, last_ticket: 0, metrics, reports, runs }
    }

    /// The host that loads and runs the handlers.
    pub(super) const fn host(&self) -> &Host {
        &self.host
    }

    pub(super) const fn sections(&self) -> &Sections {
        &self.sections
    }

    /// The sections in force.
    pub(super) fn configs(&self) -> impl Iterator<Item = &Handler> {
        self.slots.values().map(|slot| &slot.config)
    }

    /// What runs now, if anything could be loaded yet.
    pub(super) fn current(&self, name: &HandlerName) -> Option<Arc<Loaded>> {
        self.slots.get(name)?.current.clone()
    }

    fn authority(&self, slot: &Slot) -> Authority {
        match self.sections.get(&slot.config.name) {
            Some(_) => Authority::Order,
            None => Authority::Lock(slot.locked().map_err(|error| error.to_string())),
        }
    }

    /// Starts to compile the version at `origin`.
    fn prepare(&self, slot: &Slot, number: u64, origin: Origin, rehearsal: Option<Box<Rehearsal>>) {
        let (host, components) = (self.host.clone(), slot.components.clone());
        let config = versions::with_approvals(&components, slot.config.clone());
        let (handler, running) = (config.name.clone(), slot.current.clone());
        let (signed, upload) = (self.sections.get(&handler).cloned().map(Box::new), slot.upload(origin));
        report(&self.reports, async move {
            let found = match (origin, signed, upload) {
                (Origin::File(known), ..) => versions::of_file(host, components, config, running, known).await,
                (Origin::Held(held), ..) => versions::of_held(host, components, config, running, held).await.map(Some),
                (Origin::Before | Origin::Earlier | Origin::Kept, ..) => {
                    versions::of_previous(host, components, config, running, origin).await.map(Some)
                }
                (.., Some(upload)) => versions::of_upload(host, components, config, running, upload).await.map(Some),
                (_, Some(signed), _) => {
                    signed.load(&host, None).await.map(Some).map_err(lifecycle::RequestError::Unfit)
                }
                _ => {
                    let found = versions::of_config(&host, &components, &config, None).await;
                    found.map(Some).map_err(lifecycle::RequestError::Unfit)
                }
            };

            let found = match (found, rehearsal) {
                (Ok(Some(found)), Some(rehearsal)) => Box::pin(rehearsal.check(found)).await.map(Some),
                (found, _) => found,
            };
            Report::Prepared { handler, number, found }
        });
    }

    /// Starts the runs that were waiting for a version, or fails them if none could be loaded.
    fn start_waiting(&mut self, name: &HandlerName, reason: &str) {
        let Some(slot) = self.slots.get_mut(name) else { return };
        for (run, since) in std::mem::take(&mut slot.waiting) {
            if let Some(version) = slot.current.as_ref().filter(|version| !may_decline(version, &run)) {
                if let LogEvent::Started(delivery, waited, version) = self.runs.start(version, run, since) {
                    notices::started(&delivery, waited, Some(version));
                }
                continue;
            }

            let reason = if slot.current.is_some() { "it was still being loaded" } else { reason };
            let end = RunEnd::Stopped(StopReason::Load, reason.to_owned());
            let waited = run.queued + since.elapsed();
            notices::started(&run.delivery, waited, None);
            self.metrics.run_began(name.as_str(), waited);
            self.metrics.run_ended(name.as_str(), Duration::ZERO);
            let input = Input::RunDone {
                id: run.delivery.id,
                end,
                took: Duration::ZERO,
                version: None,
                is_crash: false,
                contact: Default::default(),
                has_read_health: false,
                has_met_outage: false,
                actions: ActionResults::default(),
            };
            report(&self.reports, async { Report::Node(input) });
        }
    }

    /// Removes a handler with its storage and its recording, and ends the runs and commands that wait for it.
    fn remove(&mut self, name: &HandlerName, reason: &str) -> Option<Slot> {
        self.start_waiting(name, reason);
        let mut slot = self.slots.remove(name)?;
        self.host.delete_storage(name);
        self.runs.failures.retain(self.slots.keys().cloned().collect());
        for Command { reply, .. } in std::mem::take(&mut slot.commands).into_values() {
            let _ = reply.send(Err(ApiError::new(StatusCode::CONFLICT, reason)));
        }
        Some(slot)
    }
}

impl Driver {
    /// Starts watching the handlers' files, and tells the node to load the handlers.
    pub(super) fn start_handlers(&mut self) {
        for slot in self.handlers.slots.values_mut() {
            slot.watch(&self.reports.0);
            // Such handlers are loaded first, and only their last description says so.
            if slot.locked().is_ok_and(|locked| locked.pinned.is_some_and(|pin| pin.is_failover)) {
                let derived = Derived { is_failover: true, ..slot.config.derived.clone() };
                self.node.apply_description(&Handler { derived, ..slot.config.clone() });
            }
        }
        self.tell(Input::LoadHandlers);
        self.release_memory_if_idle();
    }

    /// Whether a component may be about to be pinned.
    pub(super) fn is_changing_versions(&self) -> bool {
        self.handlers.slots.keys().filter_map(|name| self.node.lifecycle(name)).any(lifecycle::Lifecycle::is_busy)
    }

    /// Returns memory to the system after the start or a compilation.
    fn release_memory_if_idle(&self) {
        if !self.is_changing_versions() {
            crate::sys::memory::release();
        }
    }

    pub(super) fn request_version(&mut self, name: HandlerName, request: Request) {
        self.tell(Input::Version(name, Box::new(Event::Request(request))));
    }

    /// Passes an operator's command on, with the component that came with it.
    pub(super) fn command_version(
        &mut self,
        name: HandlerName,
        request: impl FnOnce(Ticket) -> Request,
        upload: Option<(Upload, Provenance)>,
        reply: Reply<HandlerChange>,
    ) {
        let Handlers { slots, sections, last_ticket, .. } = &mut self.handlers;
        let Some(slot) = slots.get_mut(&name) else {
            let reason = format!("this server has no handler {name}; if its config has one now, run `picored reload`");
            let removed = sections.overrides(&name).then(|| api_error(lifecycle::RequestError::signed(&name)));
            return drop(reply.send(Err(removed.unwrap_or_else(|| ApiError::new(StatusCode::NOT_FOUND, reason)))));
        };
        *last_ticket += 1;
        let request = request(*last_ticket);
        if let Err(error) = slot.check_signature(self.reload.config(), &request) {
            return drop(reply.send(Err(error)));
        }
        slot.commands.insert(*last_ticket, Command { upload: upload.map(Arc::new), reply });
        self.handlers.host.retry_compilations();
        self.request_version(name, request);
    }

    pub(super) fn on_prepared(
        &mut self,
        name: HandlerName,
        number: u64,
        found: Result<Option<Found>, lifecycle::RequestError>,
    ) {
        let Some(slot) = self.handlers.slots.get_mut(&name) else { return };
        let found = found.map(|found| found.map(|found| slot.offer(found)));
        let authority = self.handlers.authority(&self.handlers.slots[&name]);
        self.tell(Input::Version(name, Box::new(Event::Prepared { number, found, authority })));
    }

    /// Gives a handler the section that the node has just got, and the version for it.
    fn replace_handler(&mut self, config: Handler, found: Result<Found, String>, takeover: Takeover) {
        let (Handlers { slots, state_dir, .. }, name) = (&mut self.handlers, config.name.clone());
        let slot = slots.entry(name.clone()).or_insert_with(|| Slot::new(state_dir, config.clone()));
        if takeover != Takeover::Upgrade {
            slot.config = config;
            slot.watch(&self.reports.0);
        }
        let found = found.map(|found| slot.offer(found));
        let authority = self.handlers.authority(&self.handlers.slots[&name]);
        self.tell(Input::Version(name, Box::new(Event::Replaced { takeover, found, authority })));
    }

    fn replace_file(&mut self, config: Handler, found: Found, locked: Locked) {
        let name = config.name.clone();
        let Some(slot) = self.handlers.slots.get_mut(&name) else { return };
        slot.config = config;
        let candidate = slot.offer(found);
        self.tell(Input::Version(name, Box::new(Event::NewFile { candidate, locked })));
    }

    /// Applies a reload. `found` has the version of each new or changed handler, or the reason why it has none yet. The
    /// signed components of the handlers in `withdrawn` stop at once.
    pub(super) fn reload_handlers(
        &mut self,
        (handlers, sections): (&[Handler], Sections),
        mut found: BTreeMap<HandlerName, Result<Found, String>>,
        withdrawn: &BTreeSet<HandlerName>,
    ) {
        let before = std::mem::replace(&mut self.handlers.sections, sections);
        let gone = self.handlers.slots.keys().filter(|name| handlers.iter().all(|handler| handler.name != **name));
        for name in gone.cloned().collect::<Vec<_>>() {
            if let Some(slot) = self.handlers.remove(&name, "the handler was taken out of the config")
                && let Err(error) = slot.components.forget()
            {
                tracing::warn!(target: "picored::handler", handler = %name, %error, "the next start takes it out of the lock");
            }
        }
        for handler @ Handler { name, .. } in handlers {
            let is_withdrawn = withdrawn.contains(name) && before.get(name).is_some();
            let slot = self.handlers.slots.get(name).filter(|_| before.get(name).is_none());
            let has_only_new_bytes = slot.is_some_and(|slot| slot.config == *handler && slot.current.is_some());
            match found.remove(name) {
                Some(Ok(found))
                    if self.handlers.sections.get(name).is_none()
                        && let Some(locked) = slot.and_then(|slot| slot.locked_for_new_file(handler, &found)) =>
                {
                    self.replace_file(handler.clone(), found, locked);
                }
                Some(found) if has_only_new_bytes => self.replace_handler(handler.clone(), found, Takeover::Upgrade),
                Some(found) => self.replace_handler(handler.clone(), found, Takeover::Load),
                None if is_withdrawn => {
                    let stopped = Err("its signed order no longer applies here".into());
                    self.replace_handler(handler.clone(), stopped, Takeover::Load);
                    self.request_version(name.clone(), Request::Load);
                }
                None => {}
            }
        }
        self.tell(Input::LoadHandlers);
    }

    /// Applies a signed order: `next` takes over, or the handler is removed.
    pub(super) fn switch_handler(
        &mut self,
        sections: Sections,
        name: &HandlerName,
        next: Option<(Handler, Result<Found, String>)>,
        takeover: Takeover,
    ) {
        self.handlers.sections = sections;
        match next {
            Some((config, found)) => self.replace_handler(config, found, takeover),
            None => drop(self.handlers.remove(name, "the handler was removed")),
        }
        self.tell(Input::LoadHandlers);
    }

    /// Starts a run with the current version, or queues it until a version is loaded.
    pub(super) fn invoke(&mut self, run: Invocation) -> Option<LogEvent> {
        let name = run.delivery.key.handler.clone();
        let slot = self.handlers.slots.get_mut(&name)?;
        if let Some(version) = &slot.current {
            return Some(self.handlers.runs.start(version, run, Instant::now()));
        }
        slot.waiting.push((run, Instant::now()));
        self.request_version(name, Request::Load);
        None
    }

    /// Lets the runs of a handler that uses its storage wait in the node's queue, where that costs none of their `timeout`.
    pub(super) fn serialize_storage_user(&mut self, name: &HandlerName) {
        if self.handlers.host.has_used_storage(name) {
            self.node.run_serially(name);
        }
    }

    /// Tells the running version of a handler whether the node counts it as a publisher.
    pub(super) fn apply_role(&self, name: &HandlerName) {
        self.handlers.current(name).iter().for_each(|loaded| loaded.set_publisher(self.node.is_publisher(name)));
    }

    /// Tells the node how a handler reaches its provider, if it is loaded.
    pub(super) fn read_access(&mut self, name: HandlerName) {
        if let Some(loaded) = self.handlers.current(&name) {
            self.tell(Input::Access(name, self.handlers.host.access(&loaded)));
        }
    }

    pub(super) fn verify(&self, name: HandlerName, events: Vec<event::Event>, snapshot: Arc<Snapshot>) {
        let loaded = self.handlers.current(&name);
        report(&self.reports.0, async move {
            let result = match loaded {
                Some(loaded) => loaded.verify(events, snapshot).await,
                None => Verification::Inconclusive,
            };
            if let Verification::Failed(reason) = &result {
                tracing::info!(target: "picored::handler", handler = %name, reason, "a dry run has failed");
            }
            Report::Node(Input::Verified(name, result))
        });
    }

    pub(super) fn do_version_task(&mut self, name: HandlerName, task: Task) {
        let Some(slot) = self.handlers.slots.get_mut(&name) else { return };
        match task {
            Task::Prepare { number, origin } => match slot.kept.clone().filter(|_| origin == Origin::Kept) {
                Some(kept) => self.on_prepared(name, number, Ok(Some(Found::unpinned(kept)))),
                None => {
                    let rehearsal = Rehearsal::plan(slot, origin, self.reload.config(), |section| {
                        self.node.trial(self.clock.now(), section, false)
                    });
                    self.handlers.prepare(&self.handlers.slots[&name], number, origin, rehearsal);
                }
            },
            Task::Store(locked, pinning) => {
                let stored = slot.store(*locked, pinning);
                self.tell(Input::Version(name, Box::new(Event::Stored(stored))));
            }
            Task::EndProbation => slot.end_probation(),
            Task::Switch { kept } => {
                slot.switch(kept);
                let missing = slot.current.as_ref().map(|loaded| loaded.missing()).unwrap_or_default();
                for ask in &missing {
                    tracing::warn!(target: "picored::handler", handler = %name, ask = ask.ask, remedy = ask.remedy, "is not granted");
                }
                self.apply_role(&name);
                self.handlers.start_waiting(&name, "");
                self.handlers.current(&name).iter().for_each(|loaded| self.start_preflight(loaded));
                self.read_access(name.clone());
                self.tell(Input::HandlerAsks { handler: name, missing });
            }
            Task::Stop(reason) => {
                tracing::error!(target: "picored::handler", handler = %name, %reason, "a handler is not ready");
                (slot.current, slot.kept) = (None, None);
                self.handlers.start_waiting(&name, &reason);
            }
            Task::Answer(ticket, result) => slot.answer(ticket, result),
            Task::Release { tidy } => {
                slot.offered = None;
                if tidy {
                    slot.components.tidy();
                }
                if let Some(status) = slot.lock_status(self.handlers.sections.get(&name)) {
                    self.tell(status);
                }
                self.release_memory_if_idle();
            }
        }
    }
}

/// Spawns `task`, and sends its result to the driver.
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
