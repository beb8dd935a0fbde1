//! The compiled code of a component: mapped from the cache while runs use it, and unmapped when it is idle.
//!
//! All handlers with the same component share one [`Code`], so a script engine is compiled, verified and mapped once for
//! all its scripts. A `Code` holds its cache entry open, and keeps working if the entry is deleted. Called by `loaded`.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use picored_core::config::Handler;
use tokio::time::Instant;

use crate::handler::bindings::SandboxPre;
use crate::handler::compile::cache::{Cache, Compiled, Entry};
use crate::handler::compile::engine::Layout;
use crate::handler::compile::error::LoadError;
use crate::handler::compile::process::{CompileError, compile};
use crate::handler::compile::queue::{Permit, Priority};
use crate::handler::compile::source::Wasm;
use crate::handler::guest::link::{self, Linked};
use crate::handler::guest::plain::{self, Command};
use crate::handler::guest::store::State;
use crate::handler::run::shared::Shared;
use crate::handler::text::{SHORT, clean};
use crate::sys::threads::run_blocking;

/// Linked code, by the way in which it gets an event.
#[derive(Clone)]
pub(crate) enum Pre {
    Contract(SandboxPre<State>),
    Plain(Command),
}

/// The code that loaded handlers use, by the digest of its component.
#[derive(Default)]
pub(crate) struct Codes(Mutex<BTreeMap<[u8; 32], Weak<Code>>>);

impl Codes {
    fn live(&self) -> MutexGuard<'_, BTreeMap<[u8; 32], Weak<Code>>> {
        let mut codes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        codes.retain(|_, code| code.strong_count() > 0);
        codes
    }

    fn get(&self, digest: &[u8; 32]) -> Option<Arc<Code>> {
        self.live().get(digest)?.upgrade()
    }
}

/// The code of one component.
pub(crate) struct Code {
    host: Arc<Shared>,
    usage: Mutex<Usage>,
}

struct Usage {
    entry: Entry,
    mapped: Option<Pre>,
    running: usize,
    /// How often it was used.
    uses: u64,
    /// Whether a task is waiting to unmap it.
    watched: bool,
}

impl Code {
    /// The code of `wasm`: that of another handler, or from the cache, or compiled now.
    pub(crate) async fn of(
        host: &Arc<Shared>,
        handler: &Handler,
        wasm: &Wasm,
        priority: Priority,
    ) -> Result<Arc<Self>, LoadError> {
        let (shared, digest) = (host.clone(), wasm.digest);
        if let Some(code) = host.codes.get(&digest) {
            return Ok(code);
        }
        let cached =
            run_blocking(move || shared.cache.find(&digest)).await.map_err(|fault| code_error(handler, fault))?;
        if let Some(entry) = cached {
            return Ok(Self::share(host, digest, entry));
        }
        let mut permit = host.compilations.acquire(&handler.name, priority).await;
        // Another handler may have compiled it while this one waited.
        match host.codes.get(&digest) {
            Some(code) => Ok(code),
            None => Ok(Self::share(host, digest, compiled(host, &mut permit, handler, wasm).await?)),
        }
    }

    /// Registers the code in `entry`, unless a concurrent load was first.
    fn share(host: &Arc<Shared>, digest: [u8; 32], entry: Entry) -> Arc<Self> {
        let mut codes = host.codes.live();
        codes.get(&digest).and_then(Weak::upgrade).unwrap_or_else(|| {
            let usage = Mutex::new(Usage { entry, mapped: None, running: 0, uses: 0, watched: false });
            let code = Arc::new(Self { host: host.clone(), usage });
            codes.insert(digest, Arc::downgrade(&code));
            code
        })
    }

    /// Maps the code for the caller alone. An entry that is corrupt, or that this engine cannot use, is recompiled once.
    pub(crate) async fn map(&self, handler: &Handler, wasm: &Wasm, priority: Priority) -> Result<Compiled, LoadError> {
        let map = || self.checked_usage().entry.map(&self.host.cache, &self.host.engine, wasm.encoding);
        if let Ok(mapped) = map() {
            return Ok(mapped);
        }
        let mut permit = self.host.compilations.acquire(&handler.name, priority).await;
        // Another run may have replaced the entry while this one waited.
        match map() {
            Ok(mapped) => return Ok(mapped),
            Err(why) => self.host.cache.remove(&wasm.digest, &why),
        }
        let entry = compiled(&self.host, &mut permit, handler, wasm).await?;
        self.usage().entry = entry;
        map().map_err(|why| code_error(handler, why))
    }

    /// Keeps the code mapped and linked until the result is dropped.
    pub(crate) async fn using(self: &Arc<Self>, handler: &Handler, wasm: &Wasm) -> Result<Using, LoadError> {
        let mapped = self.checked_usage().mapped.clone();
        let pre = match mapped {
            Some(pre) => pre,
            None => link(&self.host, handler, &self.map(handler, wasm, Priority::blocking(handler)).await?)?.0,
        };
        let mut usage = self.usage();
        if usage.mapped.is_none() {
            self.host.mapped.fetch_add(1, Ordering::Relaxed);
        }
        usage.running += 1;
        usage.uses += 1;
        Ok(Using { pre: usage.mapped.get_or_insert(pre).clone(), code: self.clone() })
    }

    /// What the instances of one run take of the host, besides their memories and tables.
    pub(crate) fn instance_bytes(&self) -> usize {
        self.usage().entry.instance_bytes
    }

    pub(crate) fn is_mapped(&self) -> bool {
        self.usage().mapped.is_some()
    }

    /// Unmaps the code unless a run is using it.
    pub(crate) fn unmap(&self) {
        let mut usage = self.usage();
        if usage.running == 0 && usage.mapped.take().is_some() {
            self.host.mapped.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like `usage`, but forgets the mapping of a file that has changed: running damaged code would crash the daemon.
    fn checked_usage(&self) -> MutexGuard<'_, Usage> {
        let mut usage = self.usage();
        if usage.entry.has_changed() && usage.mapped.take().is_some() {
            self.host.mapped.fetch_sub(1, Ordering::Relaxed);
        }
        usage
    }

    /// Unmaps the code once it is idle. Each `Code` has at most one such task.
    async fn watch(this: Weak<Self>, quiet: Duration) {
        let mut seen = None;
        loop {
            tokio::time::sleep(quiet).await;
            let Some(this) = this.upgrade() else { return };
            let mut usage = this.usage();
            if usage.running == 0 && seen == Some(usage.uses) {
                usage.watched = false;
                drop(usage);
                this.unmap();
                trim(&this.host);
                return;
            }
            seen = Some(usage.uses);
        }
    }
}

impl Drop for Code {
    fn drop(&mut self) {
        if self.is_mapped() {
            self.host.mapped.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Keeps the code mapped during a run.
pub(crate) struct Using {
    pub(crate) pre: Pre,
    code: Arc<Code>,
}

impl Drop for Using {
    fn drop(&mut self) {
        let mut usage = self.code.usage();
        usage.running -= 1;
        crate::sys::memory::release_throttled();
        if !std::mem::replace(&mut usage.watched, true) {
            tokio::spawn(Code::watch(Arc::downgrade(&self.code), self.code.host.limits.quiet));
        }
    }
}

/// Compiles the component into the cache. A preempted compilation starts again.
async fn compiled(
    host: &Arc<Shared>,
    permit: &mut Permit<'_>,
    handler: &Handler,
    wasm: &Wasm,
) -> Result<Entry, LoadError> {
    host.backoff.check(Instant::now(), &wasm.digest).map_err(|error| compile_error(handler, error))?;

    let failed = |error| code_error(handler, error);
    let (code, started) = loop {
        let code = Cache::draft().map_err(|error| failed(error.to_string()))?;
        let output = code.try_clone().map_err(|error| failed(error.to_string()))?;
        let started = Instant::now();
        tokio::select! {
            result = compile(&host.compiler, Layout::of(&host.engine), wasm, output, permit.is_background()) => {
                host.backoff.record(Instant::now(), wasm.digest, &result);
                result.map_err(|error| compile_error(handler, error))?;
                break (code, started);
            }
            () = permit.preempted() => {}
        }
        permit.requeue(&handler.name).await;
    };
    tracing::info!(target: "picored::handler::loaded", handler = handler.name.as_str(), seconds = started.elapsed().as_secs_f64(), "handler compiled");
    let (shared, digest) = (host.clone(), wasm.digest);
    let in_use: Vec<_> = host.codes.live().keys().copied().collect();
    let kept = run_blocking(move || shared.cache.keep(&digest, code, &in_use)).await.map_err(failed)?;
    kept.map_err(|error| failed(error.to_string()))
}

fn compile_error(handler: &Handler, error: CompileError) -> LoadError {
    let source_text = handler.source.to_string();
    match error {
        CompileError::Unfit(why) => LoadError::Misfit { source_text, why: clean(&why, SHORT) },
        error => LoadError::Compile { source_text, error },
    }
}

fn code_error(handler: &Handler, why: String) -> LoadError {
    LoadError::Code { source_text: handler.source.to_string(), why }
}

/// Resolves the imports and exports. Also returns the imported functions that only a newer picored has.
pub(crate) fn link(host: &Shared, handler: &Handler, compiled: &Compiled) -> Result<(Pre, String), LoadError> {
    let linked = match compiled {
        Compiled::Module(module) => Command::of_module(module).map(|command| (Pre::Plain(command), String::new())),
        Compiled::Component(component) if plain::is_command(component) => {
            Command::of_component(&host.linker, component).map(|(command, newer)| (Pre::Plain(command), newer))
        }
        Compiled::Component(component) => link::link(&host.linker, component)
            .map_err(wasmtime::Error::msg)
            .and_then(|Linked { pre, newer }| Ok((Pre::Contract(SandboxPre::new(pre)?), newer))),
    };
    linked.map_err(|error| LoadError::Misfit {
        source_text: handler.source.to_string(),
        why: clean(&format!("{error:#}"), SHORT),
    })
}

/// Returns free memory to the system once no code is mapped.
pub(crate) fn trim(host: &Shared) {
    if host.mapped.load(Ordering::Relaxed) == 0 {
        crate::sys::memory::release();
    }
}
