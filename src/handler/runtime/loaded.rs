//! A loaded handler. Its compiled code is mapped from the cache while it is busy, and unmapped when it is idle.
//!
//! An idle handler costs only its config, an open file and its `wasi:keyvalue` data.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use picored_core::config::Handler;
use picored_core::permissions::lock;
use picored_core::permissions::wants::{self, WantStatus};
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::snapshot::Snapshot;
use picored_core::types::status::MissingAsk;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use wasmtime::component::Component;

use crate::handler::capabilities::keyvalue::Stored;
use crate::handler::capabilities::{Authority, Recorded, Report, Run, want_status};
use crate::handler::egress::fence::Fence;
use crate::handler::egress::stub::Mode;
use crate::handler::egress::{Egress, MAX_LOOKUPS};
use crate::handler::load::cache::{Cache, Entry};
use crate::handler::load::description::{Description, Want, describe};
use crate::handler::load::link;
use crate::handler::load::source::Wasm;
use crate::handler::runtime::bindings::SandboxPre;
use crate::handler::runtime::invoke::invoke;
use crate::handler::runtime::run::{Stop, contained};
use crate::handler::runtime::store::State;
use crate::handler::runtime::text::{SHORT, clean};
use crate::handler::{LoadError, Shared};

/// A handler that can be run.
pub struct Loaded {
    host: Arc<Shared>,
    handler: Arc<Handler>,
    wasm: Wasm,
    lookups: Arc<Semaphore>,
    keyvalue: Arc<Stored>,
    code: Mutex<Code>,
    description: Description,
}

/// The handler's code, and how much it is used.
struct Code {
    entry: Entry,
    mapped: Option<SandboxPre<State>>,
    running: usize,
    /// How often it was used.
    uses: u64,
    /// Whether a task is waiting to unmap it.
    watched: bool,
}

impl Loaded {
    pub(crate) async fn load(
        host: Arc<Shared>,
        handler: &Handler,
        before: Option<Arc<Self>>,
    ) -> Result<Arc<Self>, LoadError> {
        let source = handler.source.clone();
        let wasm = blocking(move || Wasm::look(&source)).await.unwrap_or_else(|fault| {
            Err(LoadError::Read { source_text: handler.source.to_string(), error: std::io::Error::other(fault) })
        })?;
        let mut entry = entry(&host, handler, &wasm).await?;
        let mapped = match entry.map(&host.cache, &host.engine) {
            Ok(component) => component,
            // The MAC is valid, but this engine cannot use the code: recompile once.
            Err(why) => {
                host.cache.remove(&wasm.digest, &why);
                entry = compiled(&host, handler, &wasm).await?;
                entry.map(&host.cache, &host.engine).map_err(|why| code_error(handler, why))?
            }
        };
        check_exports(&host, handler, &mapped)?;
        let (pre, newer) = link(&host, handler, &mapped)?;
        if !newer.is_empty() {
            let newer = clean(&newer, SHORT);
            tracing::warn!(target: "picored::handler::loaded",
                handler = handler.name.as_str(),
                "built for a newer picored: runs that call {newer} fail until this one is updated"
            );
        }
        let description = describe(&host, handler, &pre, imports(&host, &mapped)).await?;
        drop((pre, mapped));
        trim(&host);
        // Both belong to the handler, not to its version: runs of the previous version may still use them.
        let (keyvalue, lookups) = match before {
            Some(before) => (before.keyvalue.clone(), before.lookups.clone()),
            None => (host.stored(&handler.name), Arc::new(Semaphore::new(MAX_LOOKUPS))),
        };
        Ok(Arc::new(Self {
            host,
            lookups,
            handler: Arc::new(handler.clone()),
            wasm,
            keyvalue,
            code: Mutex::new(Code { entry, mapped: None, running: 0, uses: 0, watched: false }),
            description,
        }))
    }

    /// The result of the component's `describe`.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// The handler's config.
    pub fn handler(&self) -> &Handler {
        &self.handler
    }

    /// The component's SHA-256.
    pub fn digest(&self) -> Digest {
        Digest::new(self.wasm.digest)
    }

    /// Whether its code is mapped right now.
    pub fn is_mapped(&self) -> bool {
        self.code().mapped.is_some()
    }

    /// Unmaps the code unless a run is using it. This also happens after an idle period; the next run maps it again.
    pub fn unmap(&self) {
        let mut code = self.code();
        if code.running == 0 && code.mapped.take().is_some() {
            self.host.mapped.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Runs the handler once, and returns an outcome whatever the guest does. `attempt` counts from 1. Dropping the
    /// future cancels the run and discards its writes.
    pub async fn run(self: &Arc<Self>, event: Event, attempt: u32, snapshot: Arc<Snapshot>) -> RunEnd {
        self.run_in(Mode::Live, self.handler.clone(), event, attempt, snapshot).await.0
    }

    /// Shows what a run would write: reads are sent, writes and actions are recorded, and nothing is stored. A dry run may overlap
    /// a live one.
    pub async fn dry_run(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> (RunEnd, Recorded) {
        let (end, report) = self.run_in(Mode::DryRun, self.handler.clone(), event, 1, snapshot).await;
        (end, Recorded { requests: report.requests, calls: report.calls })
    }

    /// Runs a notifier once with a test message. That changes nothing in the cluster, so it needs no leader.
    pub async fn test_notice(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> RunEnd {
        self.run_in(Mode::TestNotice, self.handler.clone(), event, 1, snapshot).await.0
    }

    pub(crate) async fn run_in(
        self: &Arc<Self>,
        mode: Mode,
        section: Arc<Handler>,
        event: Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
    ) -> (RunEnd, Report) {
        let this = self.clone();
        let run = contained(async move {
            let using = this.using().await.map_err(|why| Stop::new(StopReason::Load, why))?;
            let Self { host, handler, lookups, keyvalue, description, .. } = &*this;
            let fence = Fence::of_run(handler, host.right.clone());
            let run = Run {
                host,
                handler: &handler.name,
                authority: Some(Authority { section, wants: &description.wants, snapshot, stored: keyvalue }),
                egress: Egress::new(mode, fence, host.secrets(), lookups.clone()),
            };
            Ok(invoke(&using.pre, run, handler.timeout, &event, attempt).await)
        });
        run.await.unwrap_or_else(|stop| (stop.into(), Report::default()))
    }

    /// What the component needs and its section of the config does not grant.
    pub fn missing(&self) -> Vec<MissingAsk> {
        let missing = |want: &Want| match want_status(&want.kind, &want.value, &self.handler) {
            WantStatus::Missing(remedy) => {
                let value = wants::filled(&want.value, &self.handler.config);
                Some(MissingAsk { ask: format!("{} {value}", want.kind), remedy })
            }
            _ => None,
        };
        self.description.wants.iter().filter(|want| !want.is_optional()).filter_map(missing).collect()
    }

    /// Maps the code until the result is dropped. A corrupt cache entry is recompiled once.
    async fn using(self: &Arc<Self>) -> Result<Using, String> {
        let why = match self.map() {
            Ok(using) => return Ok(using),
            Err(why) => why,
        };
        self.host.cache.remove(&self.wasm.digest, &why);
        let entry = compiled(&self.host, &self.handler, &self.wasm).await.map_err(|error| error.to_string())?;
        self.code().entry = entry;
        self.map()
    }

    fn map(self: &Arc<Self>) -> Result<Using, String> {
        let mut code = self.code();
        let pre = match code.mapped.clone() {
            Some(pre) => pre,
            None => {
                let component = code.entry.map(&self.host.cache, &self.host.engine)?;
                let (pre, _) = link(&self.host, &self.handler, &component).map_err(|error| error.to_string())?;
                self.host.mapped.fetch_add(1, Ordering::Relaxed);
                code.mapped.insert(pre).clone()
            }
        };
        code.running += 1;
        code.uses += 1;
        Ok(Using { pre, loaded: self.clone() })
    }

    fn code(&self) -> MutexGuard<'_, Code> {
        self.code.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Unmaps the code once it is idle. A handler has at most one such task.
    async fn watch(this: Weak<Self>, quiet: Duration) {
        let mut seen = None;
        loop {
            tokio::time::sleep(quiet).await;
            let Some(this) = this.upgrade() else { return };
            let mut code = this.code();
            if code.running == 0 && seen == Some(code.uses) {
                code.watched = false;
                drop(code);
                this.unmap();
                trim(&this.host);
                return;
            }
            seen = Some(code.uses);
        }
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        if self.code().mapped.is_some() {
            self.host.mapped.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Keeps the code mapped during a run.
struct Using {
    pre: SandboxPre<State>,
    loaded: Arc<Loaded>,
}

impl Drop for Using {
    fn drop(&mut self) {
        let mut code = self.loaded.code();
        code.running -= 1;
        crate::sys::memory::release_if_high();
        if !std::mem::replace(&mut code.watched, true) {
            let quiet = self.loaded.host.limits.quiet;
            tokio::spawn(Loaded::watch(Arc::downgrade(&self.loaded), quiet));
        }
    }
}

/// The component's cache entry, compiled now if there is none.
async fn entry(host: &Arc<Shared>, handler: &Handler, wasm: &Wasm) -> Result<Entry, LoadError> {
    let (shared, digest) = (host.clone(), wasm.digest);
    let found = blocking(move || shared.cache.find(&digest)).await.map_err(|fault| code_error(handler, fault))?;
    match found {
        Some(entry) => Ok(entry),
        None => compiled(host, handler, wasm).await,
    }
}

/// Compiles the component into the cache.
async fn compiled(host: &Arc<Shared>, handler: &Handler, wasm: &Wasm) -> Result<Entry, LoadError> {
    let _turn = host.compiling.lock().await;
    let failed = |error| code_error(handler, error);
    let code = Cache::draft().map_err(|error| failed(error.to_string()))?;
    let output = code.try_clone().map_err(|error| failed(error.to_string()))?;
    let started = Instant::now();
    crate::handler::load::compile::compile(&host.compiler, wasm, output)
        .await
        .map_err(|error| LoadError::Compile { source_text: handler.source.to_string(), error })?;
    tracing::info!(target: "picored::handler::loaded", handler = handler.name.as_str(), seconds = started.elapsed().as_secs_f64(), "handler compiled");
    let (shared, digest) = (host.clone(), wasm.digest);
    let kept = blocking(move || shared.cache.keep(&digest, code)).await.map_err(failed)?;
    kept.map_err(|error| failed(error.to_string()))
}

fn code_error(handler: &Handler, why: String) -> LoadError {
    LoadError::Code { source_text: handler.source.to_string(), why }
}

/// Checks that the component exports the guest interface.
fn check_exports(host: &Shared, handler: &Handler, component: &Component) -> Result<(), LoadError> {
    if link::is_handler(component) {
        return Ok(());
    }
    let kind = component.component_type();
    let exports: Vec<_> = kind.exports(&host.engine).map(|(name, _)| name.to_owned()).collect();
    let advice = link::advice(&exports);
    let exports = if exports.is_empty() { "nothing".into() } else { clean(&exports.join(", "), SHORT) + advice };
    Err(LoadError::NotAHandler { source_text: handler.source.to_string(), wanted: link::GUEST, exports })
}

fn imports(host: &Shared, component: &Component) -> Vec<String> {
    let kind = component.component_type();
    kind.imports(&host.engine).filter_map(|(name, _)| lock::significant_import(name)).map(str::to_owned).collect()
}

/// Resolves the imports and exports. Also returns the imported functions that only a newer picored has.
fn link(host: &Shared, handler: &Handler, component: &Component) -> Result<(SandboxPre<State>, String), LoadError> {
    let misfit = |why: String| LoadError::Misfit { source_text: handler.source.to_string(), why: clean(&why, SHORT) };
    let link::Linked { pre, newer } = link::link(&host.linker, component).map_err(misfit)?;
    let pre = SandboxPre::new(pre).map_err(|error| misfit(format!("{error:#}")))?;
    Ok((pre, newer))
}

/// Runs `work`, which reads files, on a blocking thread.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|fault| fault.to_string())
}

/// Returns free memory to the system once no handler's code is mapped.
fn trim(host: &Shared) {
    if host.mapped.load(Ordering::Relaxed) == 0 {
        crate::sys::memory::release();
    }
}
