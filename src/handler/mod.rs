//! The handler host: loads components, runs them one event at a time, and denies everything that is not granted.
//!
//! | layer, from the top | job |
//! |---|---|
//! | this file, `access`, `action_secrets` | [`Host`], and what else the rest of the program asks of the sandbox |
//! | `testing`, `recording` | test cases, preflights and the rehearsal of a removal; a real run as a test case |
//! | `run` | loads a handler, asks for its description, calls it within its limits, and classifies the end |
//! | `compile` | from a source to cached machine code, in a child process |
//! | `guest` | all that a guest is given: the store, the linker, the capabilities, and the streams of a plain program |
//! | `egress`, `memory` | all that leaves the machine, with the fence, secrets and stubs; the memory budget of all runs |
//! | `bindings`, `compare`, `limits`, `text` | the contract's types, differences from a test case, limits, and clean text |
//! | `case` | the format of test cases, and the grants of one |
//!
//! The driver calls [`Host::load`] for each handler of the config and [`Loaded::run`] for each delivery. Nothing here
//! decides what is delivered when, and a guest can neither crash nor block the daemon.

mod access;
mod action_secrets;
mod bindings;
pub mod case;
mod compare;
pub mod compile;
mod egress;
mod guest;
mod limits;
mod memory;
mod recording;
mod run;
mod testing;
mod text;

use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use picored_core::config::{Handler, Source};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;

pub(crate) use self::action_secrets::read_action_secrets;
pub use self::compare::Difference;
pub use self::compile::error::LoadError;
pub use self::compile::process::CompileError;
pub use self::compile::script::{NotAScript, is_script, pack as pack_script};
pub use self::compile::shortage::Shortage;
pub(crate) use self::compile::source::builtin;
#[cfg(any(test, fuzzing))]
pub(crate) use self::egress::http::properties as request_properties;
pub use self::egress::replay::Finding;
pub use self::egress::secrets::{MAX_SECRET_BYTES, MIN_SECRET_BYTES, SecretError, Secrets};
pub use self::egress::stub::Rolling;
pub use self::guest::capabilities::local::Managed;
pub use self::guest::capabilities::want_status;
pub(crate) use self::guest::capabilities::want_status_with;
pub use self::guest::report::Recorded;
pub use self::limits::{HttpLimits, Limits, MAX_COMPONENT_BYTES};
pub use self::memory::MemoryWait;
pub use self::recording::Recording;
pub use self::run::description::section::with_description;
pub(crate) use self::run::description::section::{check_description, with_arguments};
pub use self::run::description::{Description, Usual};
pub use self::run::health::Defect;
pub use self::run::inspect::{Anatomy, ScriptAnatomy, anatomy};
pub use self::run::loaded::Loaded;
#[cfg(any(test, fuzzing))]
pub(crate) use self::run::properties as file_properties;
pub use self::testing::case::Verdict;
pub use self::testing::removal::Rehearsed;
pub use picored_core::permissions::wants::Want;

use self::compile::backoff::Backoff;
use self::compile::cache::Cache;
use self::compile::engine::{Backtraces, Ticker};
use self::compile::queue::{Priority, Queue};
use self::compile::source::Contents;
use self::egress::fence::Right;
use self::guest::capabilities::keyvalue::Stores;
use self::memory::MemoryBudget;
use self::run::code::Codes;
use self::run::shared::Shared;
use crate::net::tls::Tls;
use crate::storage::journal::{Journal, Values};
use crate::telemetry::metrics::Metrics;

/// Checks that a source exists, is readable, and looks like a component or a script, without compiling it. For
/// `picored check`; [`Host::load`] repeats these checks.
pub fn look(source: &Source) -> Result<(), LoadError> {
    Contents::read(source).map(drop)
}

/// The SHA-256 of the component or script that a source holds. Reads all of it.
pub fn digest(source: &Source) -> Result<Digest, LoadError> {
    Contents::read(source).map(|contents| Digest::new(contents.digest))
}

/// The settings of a [`Host`].
#[derive(Clone, Debug)]
pub struct HostConfig {
    /// The private directory for compiled code. It is created if missing.
    pub cache_dir: PathBuf,
    /// The compiler, normally this binary. `PROGRAM compile-component` must call [`compile::process::child_main`].
    pub compiler: PathBuf,
    /// The secret that authenticates the cache. A different key invalidates all entries.
    pub node_key: [u8; 32],
    /// What a run may use.
    pub limits: Limits,
    /// Counts failed and denied calls.
    pub metrics: Metrics,
    /// Secrets to inject into requests and redact from output.
    pub secrets: Arc<Secrets>,
}

/// Why the host cannot start.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The engine did not start.
    #[error("cannot start the Wasm engine: {0}")]
    Engine(String),
}

/// Runs handlers. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    shared: Arc<Shared>,
    /// Whether replacements of running versions are compiled in the background.
    uses_background: bool,
}

impl Host {
    /// Starts the engine and opens the cache.
    pub fn new(config: HostConfig) -> Result<Self, HostError> {
        Self::start(config, Backtraces::Off)
    }

    /// Like [`Host::new`], for the author of a handler: a guest that traps has its stack in the run's log.
    pub fn with_backtraces(config: HostConfig) -> Result<Self, HostError> {
        Self::start(config, Backtraces::On)
    }

    fn start(config: HostConfig, backtraces: Backtraces) -> Result<Self, HostError> {
        let wrong = |error: wasmtime::Error| HostError::Engine(format!("{error:#}"));
        let engine = compile::engine::engine(backtraces).map_err(wrong)?;
        let linker = guest::store::linker(&engine).map_err(wrong)?;
        let ticker = Ticker::start(&engine).map_err(|error| HostError::Engine(error.to_string()))?;
        let HostConfig { cache_dir, compiler, node_key, limits, metrics, secrets } = config;
        let cache = Cache::open(&cache_dir, &node_key, compile::engine::settings_digest(&engine));
        let (tls, mapped) = (Mutex::default(), AtomicUsize::new(0));
        Ok(Self {
            shared: Arc::new(Shared {
                engine,
                linker,
                ticker,
                cache,
                codes: Codes::default(),
                compiler,
                compilations: Queue::default(),
                backoff: Backoff::default(),
                memory: MemoryBudget::new(&limits),
                log_rates: Arc::default(),
                limits,
                metrics,
                secrets: Mutex::new(secrets),
                tls,
                managed: Mutex::default(),
                mapped,
                right: Arc::new(Right::forever()),
                stores: Mutex::default(),
            }),
            uses_background: true,
        })
    }

    /// The same host, but it compiles nothing in the background. For a caller whose replacements delay another handler's
    /// first version.
    pub fn in_foreground(&self) -> Self {
        Self { shared: self.shared.clone(), uses_background: false }
    }

    /// The handler whose component is being compiled. Other compilations wait for it.
    pub fn compiling(&self) -> Option<HandlerName> {
        self.shared.compilations.running()
    }

    /// Ends the pauses of the components whose compilation has run out of memory or CPU time.
    pub fn retry_compilations(&self) {
        self.shared.backoff.clear();
    }

    /// The handlers that have a run which waits for memory.
    pub fn memory_waits(&self) -> Vec<MemoryWait> {
        self.shared.memory.waiting()
    }

    /// Persists the handlers' key-value data in `journal`, which held `values` when it was opened. Call it in a tokio
    /// runtime, before any handler is loaded. Data of handlers other than `handlers` is deleted.
    pub fn persist_state(&self, journal: Journal, values: &Values, handlers: &[Handler]) {
        let stores = Stores::new(journal, values, handlers.iter().map(|handler| &handler.name));
        *self.shared.stores.lock().unwrap_or_else(PoisonError::into_inner) = Some(stores);
    }

    /// Whether a run of `handler` has opened its storage.
    pub fn has_used_storage(&self, handler: &HandlerName) -> bool {
        self.shared.stored(handler).is_used()
    }

    /// Deletes the storage of a removed handler, so that the next one of that name does not inherit it.
    pub fn delete_storage(&self, handler: &HandlerName) {
        if let Some(stores) = &mut *self.shared.stores.lock().unwrap_or_else(PoisonError::into_inner) {
            stores.delete(handler);
        }
    }

    /// The handlers' TLS configuration, which the rest of the daemon shares.
    pub fn tls(&self) -> Arc<Tls> {
        self.shared.tls()
    }

    /// Replaces the TLS configuration for runs that start from now on.
    pub fn replace_tls(&self, tls: Arc<Tls>) {
        *self.shared.tls.lock().unwrap_or_else(PoisonError::into_inner) = tls;
    }

    /// The secrets in force.
    pub(crate) fn secrets(&self) -> Arc<Secrets> {
        self.shared.secrets()
    }

    /// Replaces the secrets for runs that start from now on.
    pub fn replace_secrets(&self, secrets: Arc<Secrets>) {
        secrets.inherit_tokens(&self.shared.secrets());
        *self.shared.secrets.lock().unwrap_or_else(PoisonError::into_inner) = secrets;
    }

    /// Replaces the files and actions for runs that start from now on. Before the first call there are none.
    pub fn replace_managed(&self, managed: Option<Arc<Managed>>) {
        *self.shared.managed.lock().unwrap_or_else(PoisonError::into_inner) = managed;
    }

    /// Returns an error for each secret whose file cannot be read any more. Runs use its last value.
    pub fn unreadable_secrets(&self) -> Vec<SecretError> {
        self.shared.secrets().unreadable()
    }

    /// Lets runs send until this uptime. Before the first call there is no limit.
    pub fn may_act_until(&self, until: Duration) {
        self.shared.right.extend(until);
    }

    /// Reads, compiles if necessary, maps and links a component, and calls its `describe` with nothing granted. Takes
    /// milliseconds with a cache entry and seconds without. Needs a tokio runtime with I/O and time.
    pub async fn load(&self, handler: &Handler) -> Result<Arc<Loaded>, LoadError> {
        self.load_after(handler, None).await
    }

    /// Like [`Host::load`], for a version that replaces `before` and inherits its `wasi:keyvalue` data. A
    /// replacement is compiled in the background, because `before` runs meanwhile.
    pub async fn load_after(&self, handler: &Handler, before: Option<Arc<Loaded>>) -> Result<Arc<Loaded>, LoadError> {
        self.load_copy(handler, &handler.source, before).await
    }

    /// Like [`Host::load_after`], for a handler whose source is a copy of `origin`. A script's errors name `origin`.
    pub async fn load_copy(
        &self,
        handler: &Handler,
        origin: &Source,
        before: Option<Arc<Loaded>>,
    ) -> Result<Arc<Loaded>, LoadError> {
        let is_background = before.is_some() && self.uses_background;
        let priority = if is_background { Priority::Background } else { Priority::blocking(handler) };
        Loaded::load(self.shared.clone(), handler, origin, before, priority).await
    }
}
