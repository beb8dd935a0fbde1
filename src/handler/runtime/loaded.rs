//! A handler that is ready: its code in the cache, mapped while it is busy and dropped after a while of quiet.
//!
//! Idle, a handler costs its config, an open file and what it keeps in `wasi:keyvalue`; any number can be installed.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use picored_core::config::Handler;
use picored_core::permissions::lock;
use picored_core::permissions::policy::Grant;
use picored_core::permissions::wants::{self, WantStatus};
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::snapshot::Snapshot;
use picored_core::types::status::{MissingAsk, RecordedRequest};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tracing::Level;
use wasmtime::component::Component;

use crate::handler::capabilities::http::{Gate, Reach, Stub};
use crate::handler::capabilities::keyvalue::Kept;
use crate::handler::egress::fence::Fence;
use crate::handler::load::cache::{Cache, Entry};
use crate::handler::load::description::{Description, Want, describe};
use crate::handler::load::link;
use crate::handler::load::source::Wasm;
use crate::handler::runtime::bindings::exports::picored::handler::guest;
use crate::handler::runtime::bindings::{Sandbox, SandboxPre};
use crate::handler::runtime::run::{Bounds, Stop, call, contained};
use crate::handler::runtime::store::{Authority, State, new_store};
use crate::handler::runtime::text::{SHORT, clean, clean_attributes};
use crate::handler::testing::dry_run::DryRun;
use crate::handler::{LoadError, Shared};

/// The longest text with which a run may end, in bytes. Its beginning is shown.
const MAX_OUTCOME_BYTES: usize = 64 << 10;

/// A handler that can be run.
pub struct Loaded {
    host: Arc<Shared>,
    handler: Handler,
    wasm: Wasm,
    config: Arc<BTreeMap<String, String>>,
    grants: Arc<[Grant]>,
    lookups: Arc<Semaphore>,
    keyvalue: Arc<Kept>,
    code: Mutex<Code>,
    description: Description,
}

/// What one run has to go by, beside its event and the cluster.
pub(crate) struct Setting {
    pub(crate) config: Arc<BTreeMap<String, String>>,
    pub(crate) grants: Arc<[Grant]>,
    pub(crate) keyvalue: Arc<Kept>,
    pub(crate) stub: Option<Arc<dyn Stub>>,
}

/// The handler's code, and how much it is used.
struct Code {
    entry: Entry,
    mapped: Option<SandboxPre<State>>,
    running: usize,
    /// How often it was used.
    uses: u64,
    /// A task waits for it to be quiet.
    watched: bool,
}

impl Loaded {
    pub(crate) async fn load(
        host: Arc<Shared>,
        handler: &Handler,
        before: Option<Arc<Self>>,
    ) -> Result<Arc<Self>, LoadError> {
        let source = handler.source.clone();
        let wasm = apart(move || Wasm::look(&source)).await.unwrap_or_else(|fault| {
            Err(LoadError::Read { source_text: handler.source.to_string(), error: std::io::Error::other(fault) })
        })?;
        let mut entry = entry(&host, handler, &wasm).await?;
        let mapped = match entry.map(&host.cache, &host.engine) {
            Ok(component) => component,
            // Good by its MAC, and yet of no use to this engine: compiled again, once.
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
        // They are the handler's, whatever its version: runs of the one before may still use them.
        let (keyvalue, lookups) = match before {
            Some(before) => (before.keyvalue.clone(), before.lookups.clone()),
            None => (host.kept(&handler.name), Arc::new(Semaphore::new(host.limits.http.lookups))),
        };
        Ok(Arc::new(Self {
            host,
            lookups,
            handler: handler.clone(),
            wasm,
            config: Arc::new(handler.config.clone()),
            grants: handler.http.clone().into(),
            keyvalue,
            code: Mutex::new(Code { entry, mapped: None, running: 0, uses: 0, watched: false }),
            description,
        }))
    }

    /// What the component says of itself.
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

    /// Unmaps the code, unless a run uses it. It happens by itself after a while of quiet; the next run maps it again.
    pub fn unmap(&self) {
        let mut code = self.code();
        if code.running == 0 && code.mapped.take().is_some() {
            self.host.mapped.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Runs the handler once: one event in, one end out, whatever the guest does. `attempt` counts from 1. Dropped, the
    /// run is over and nothing of it is kept.
    pub async fn run(self: &Arc<Self>, event: Event, attempt: u32, snapshot: Arc<Snapshot>) -> RunEnd {
        self.run_in(self.setting(), event, attempt, snapshot).await
    }

    /// Runs the handler to see what it would write: what reads is sent, what writes is recorded in its stead, and
    /// nothing is kept. It may be done beside a run.
    pub async fn dry_run(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> (RunEnd, Vec<RecordedRequest>) {
        let dry = Arc::new(DryRun::default());
        let keyvalue = Kept::apart(self.keyvalue.entries());
        let setting = Setting { keyvalue, stub: Some(dry.clone()), ..self.setting() };
        let end = self.run_in(setting, event, 1, snapshot).await;
        (end, dry.take())
    }

    /// The handler's own.
    fn setting(&self) -> Setting {
        let (config, grants) = (self.config.clone(), self.grants.clone());
        Setting { config, grants, keyvalue: self.keyvalue.clone(), stub: None }
    }

    pub(crate) async fn run_in(
        self: &Arc<Self>,
        setting: Setting,
        event: Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
    ) -> RunEnd {
        let this = self.clone();
        let run = contained(async move { this.deliver(setting, &event, attempt, snapshot).await });
        run.await.unwrap_or_else(|Stop { reason, text }| RunEnd::Stopped(reason, text))
    }

    /// What the component needs and its section of the config does not grant.
    pub fn missing(&self) -> Vec<MissingAsk> {
        let missing = |want: &Want| match wants::standing(&want.kind, &want.value, &self.handler) {
            WantStatus::Missing(remedy) => {
                let value = wants::filled(&want.value, &self.handler.config);
                Some(MissingAsk { ask: format!("{} {value}", want.kind), remedy })
            }
            _ => None,
        };
        self.description.wants.iter().filter(|want| !want.is_optional()).filter_map(missing).collect()
    }

    async fn deliver(
        self: &Arc<Self>,
        setting: Setting,
        event: &Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
    ) -> Result<RunEnd, Stop> {
        let using = self.using().await.map_err(|why| Stop::new(StopReason::Load, why))?;
        let (limits, secrets) = (&self.host.limits, self.host.secrets());
        let grants = setting.grants.iter().map(|grant| grant.for_config(&setting.config)).collect();
        let authority = Authority {
            handler: self.handler.name.clone(),
            snapshot: Some(snapshot),
            config: setting.config,
            keyvalue: setting.keyvalue.view(limits.keyvalue_bytes),
            secrets: secrets.clone(),
            gate: Gate::new(
                self.host.metrics.of_handler(self.handler.name.as_str()),
                Reach { grants, secrets: secrets.clone() },
                limits.http.clone(),
                self.host.tls(),
                self.lookups.clone(),
                Fence::new(self.handler.timeout, self.host.right.clone()),
                setting.stub,
            ),
        };
        let mut store = new_store(&self.host.engine, limits, authority);
        let event = guest::Event {
            id: event.id.clone(),
            kind: event.kind.to_string(),
            app: event.app.as_ref().map(ToString::to_string),
            member: event.member.as_ref().map(ToString::to_string),
            time: event.time.rfc3339(),
            attempt,
            payload: Vec::new(),
            attributes: Vec::new(),
        };
        let bounds = Bounds { wall: self.handler.timeout, cpu: limits.cpu };
        let handle = async |store: &mut wasmtime::Store<State>, instance: &Sandbox| {
            instance.picored_handler_guest().call_handle(store, &event).await
        };
        let ended = call(&using.pre, &mut store, &self.host.ticker, bounds, handle).await;
        let state = store.into_data();
        write_output(&state);
        if let Some(reason) = state.authority.gate.denied() {
            tracing::warn!(target: "picored::handler", handler = %self.handler.name, reason, "a call was refused");
        }
        let fence = state.authority.gate.fence();
        let is_late = matches!(&ended, Err(stop) if stop.reason == StopReason::Timeout);
        let stood_still = fence.stood_still().filter(|_| is_late);
        if let Some(reason) = fence.struck().or(stood_still) {
            return Err(Stop::new(StopReason::Fenced, reason));
        }
        let ended = ended.map_err(|stop| match stop.reason {
            StopReason::Timeout => {
                let text = "if the provider is slow, raise `timeout` in this [[handler]]";
                Stop::new(StopReason::Timeout, format!("{}: {text}", stop.text))
            }
            _ => stop,
        })?;
        let said = match &ended {
            Ok(outcome) => outcome.text.len(),
            Err(guest::Failure::RetryAfter(delay)) => delay.reason.len(),
            Err(guest::Failure::Retry(reason) | guest::Failure::Permanent(reason)) => reason.len(),
        };
        if said > MAX_OUTCOME_BYTES {
            // To look for secrets in it would take the daemon's time, not the run's.
            let reason = format!("ended with a text of {said} bytes; the limit is {MAX_OUTCOME_BYTES}");
            return Err(Stop::new(StopReason::Limit, reason));
        }
        let line = |text: &str| clean(&secrets.scrub(text), SHORT);
        // Handlers cut long reasons short, and what would allow a refused call stands at the end of one.
        let denied = state.authority.gate.denied().map(str::to_owned);
        let reason = |text: &str| match &denied {
            Some(advice) if text.ends_with('…') => format!("{}; {advice}", line(text)),
            _ => line(text),
        };
        Ok(match ended {
            Ok(outcome) => {
                setting.keyvalue.commit(state.authority.keyvalue).await;
                let attributes = clean_attributes(&outcome.attributes, line);
                RunEnd::Done { changed: outcome.changed, text: line(&outcome.text), attributes }
            }
            Err(guest::Failure::Retry(text)) => RunEnd::Retry(reason(&text)),
            Err(guest::Failure::RetryAfter(delay)) => {
                RunEnd::RetryAfter(Duration::from_millis(delay.milliseconds.into()), line(&delay.reason))
            }
            Err(guest::Failure::Permanent(text)) => RunEnd::Permanent(reason(&text)),
        })
    }

    /// The mapped code, kept while the answer lives. If the cache's file went bad it is compiled again, once.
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

    /// Unmaps the code once it is quiet. One such task a handler at most.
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

/// A run's hold on the code.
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

/// The component's code from the cache, or made now.
async fn entry(host: &Arc<Shared>, handler: &Handler, wasm: &Wasm) -> Result<Entry, LoadError> {
    let (shared, digest) = (host.clone(), wasm.digest);
    let found = apart(move || shared.cache.find(&digest)).await.map_err(|fault| code_error(handler, fault))?;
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
    let kept = apart(move || shared.cache.keep(&digest, code)).await.map_err(failed)?;
    kept.map_err(|error| failed(error.to_string()))
}

fn code_error(handler: &Handler, why: String) -> LoadError {
    LoadError::Code { source_text: handler.source.to_string(), why }
}

/// Sees that it is a handler at all.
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

/// Finds all that it imports and exports. Answers also with what it imports that only a newer picored has.
fn link(host: &Shared, handler: &Handler, component: &Component) -> Result<(SandboxPre<State>, String), LoadError> {
    let misfit = |why: String| LoadError::Misfit { source_text: handler.source.to_string(), why: clean(&why, SHORT) };
    let link::Linked { pre, newer } = link::link(&host.linker, component).map_err(misfit)?;
    let pre = SandboxPre::new(pre).map_err(|error| misfit(format!("{error:#}")))?;
    Ok((pre, newer))
}

/// What the guest wrote to stdout and stderr: for its author, who asks for debug lines.
fn write_output(state: &State) {
    for (stream, tail) in [("stdout", &state.stdout), ("stderr", &state.stderr)] {
        let text = tail.text(&state.authority.secrets);
        if !text.is_empty() {
            state.write_line(Level::DEBUG, stream, &text);
        }
    }
}

/// Runs `work`, which reads files, beside the daemon's thread.
async fn apart<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|fault| fault.to_string())
}

/// Gives back what is not needed, once no handler's code is mapped: after a burst that is most of what is left.
fn trim(host: &Shared) {
    if host.mapped.load(Ordering::Relaxed) == 0 {
        crate::sys::memory::release();
    }
}
