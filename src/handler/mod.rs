//! The handler host: loads components, runs them one event at a time, and denies everything that is not granted.
//!
//! | module | job |
//! |---|---|
//! | `load` | source, compilation in a child process, code cache, linking, scripts, `describe` |
//! | `runtime` | one run: a fresh store, its limits, its outcome; the budgets that runs share |
//! | `capabilities` | what a guest can import, one module each |
//! | `plain` | WASI programs without the contract: their standard streams, translated into calls of the capabilities |
//! | `egress` | the fence, address filter, secrets and stubbing for calls to the outside |
//! | `recording` | a real run as a test case, without secrets |
//! | `testing` | test cases, the preflight of a config, and the rehearsal of a removal |
//! | `action_secrets` | secrets for the environment of an action |
//!
//! The driver calls [`Host::load`] for each handler of the config and [`Loaded::run`] for each delivery. Nothing here
//! decides what is delivered when, and a guest can neither crash nor block the daemon.

mod action_secrets;
mod capabilities;
mod egress;
pub mod load;
mod plain;
mod recording;
mod rehearsal;
mod runtime;
mod testing;

use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use picored_core::config::{Handler, Source};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;
use wasmtime::Engine;
use wasmtime::component::Linker;

pub(crate) use self::action_secrets::read_action_secrets;
pub use self::capabilities::http::limits::HttpLimits;
#[cfg(any(test, fuzzing))]
pub(crate) use self::capabilities::http::properties as request_properties;
pub use self::capabilities::local::Managed;
pub(crate) use self::capabilities::want_status_with;
pub use self::capabilities::{Recorded, want_status};
pub use self::egress::replay::Finding;
pub use self::egress::secrets::{MAX_SECRET_BYTES, MIN_SECRET_BYTES, SecretError, Secrets};
pub use self::egress::stub::Rolling;
pub use self::load::compile::CompileError;
pub use self::load::description::{Description, Usual};
pub use self::load::inspect::{Anatomy, ScriptAnatomy, anatomy};
pub use self::load::script::{NotAScript, is_script, pack as pack_script};
pub use self::load::shortage::Shortage;
pub(crate) use self::load::source::builtin;
pub use self::plain::description::with_description;
pub(crate) use self::plain::description::{check_description, with_arguments};
pub use self::recording::Recording;
pub use self::runtime::limits::{Limits, MAX_COMPONENT_BYTES};
pub use self::runtime::loaded::Loaded;
pub use self::runtime::memory::MemoryWait;
pub use self::testing::case::{Difference, Verdict};
pub use self::testing::preflight::Defect;
pub use self::testing::removal::Rehearsed;
pub use picored_core::permissions::wants::Want;

use self::capabilities::keyvalue::{Stored, Stores};
use self::egress::fence::Right;
use self::load::backoff::Backoff;
use self::load::cache::Cache;
use self::load::code::Codes;
use self::load::engine::{Backtraces, Ticker};
use self::load::queue::{Priority, Queue};
use self::load::source::Contents;
use self::runtime::log_rate::LogRates;
use self::runtime::memory::MemoryBudget;
use self::runtime::store::State;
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
    /// The compiler, normally this binary. `PROGRAM compile-component` must call [`load::compile::child_main`].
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

/// Why a handler is not ready. The texts name the place and, where there is one, the remedy.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// No handler of that name is in the binary.
    #[error("there is no builtin handler {name:?}; there are: {known}")]
    UnknownBuiltin {
        /// The name asked for.
        name: String,
        /// The names that exist.
        known: String,
    },
    /// The component is in a registry, and the daemon never fetches.
    #[error("not here yet: have it fetched by `picored handler add NAME`")]
    NotHere,
    /// The file cannot be read.
    #[error("cannot read {source_text}: {error}")]
    Read {
        /// The source, as the config writes it.
        source_text: String,
        /// The cause.
        error: std::io::Error,
    },
    /// The file is larger than [`MAX_COMPONENT_BYTES`].
    #[error("{source_text} is larger than {} MiB", MAX_COMPONENT_BYTES >> 20)]
    TooLarge {
        /// The source, as the config writes it.
        source_text: String,
    },
    /// The file is neither WebAssembly nor JavaScript.
    #[error("{source_text} is neither a component nor a script: {why}")]
    Unrecognized {
        /// The source, as the config writes it.
        source_text: String,
        /// What it is.
        why: NotAScript,
    },
    /// A script has a syntax error, or its top-level code fails.
    #[error("{source_text} does not load: {why}")]
    Script {
        /// The source, as the config writes it.
        source_text: String,
        /// The engine's message, with the file and line.
        why: String,
    },
    /// The file is WebAssembly of another kind.
    #[error("{source_text} is not a component: {why}")]
    NotAComponent {
        /// The source, as the config writes it.
        source_text: String,
        /// What it is.
        why: &'static str,
    },
    /// It cannot be compiled.
    #[error("{source_text} cannot be compiled: {error}")]
    Compile {
        /// The source, as the config writes it.
        source_text: String,
        /// The cause.
        error: CompileError,
    },
    /// The compiled code cannot be kept or mapped.
    #[error("cannot use the compiled code of {source_text}: {why}")]
    Code {
        /// The source, as the config writes it.
        source_text: String,
        /// The cause.
        why: String,
    },
    /// A component, but no handler.
    #[error("{source_text} is not a handler: it does not export {wanted}; it exports {exports}")]
    NotAHandler {
        /// The source, as the config writes it.
        source_text: String,
        /// The interface that a handler exports.
        wanted: &'static str,
        /// What it exports.
        exports: String,
    },
    /// It imports something that this host lacks, or with other types.
    #[error("{source_text} does not fit this host: {why}")]
    Misfit {
        /// The source, as the config writes it.
        source_text: String,
        /// The mismatch.
        why: String,
    },
    /// A short section does not fit its description.
    #[error("{source_text} does not fit its section in the config\n{errors}")]
    Section {
        /// The source, as the config writes it.
        source_text: String,
        /// The section's mistakes.
        errors: picored_core::config::ConfigErrors,
    },
    /// The section has arguments, which it cannot read.
    #[error("{source_text} is not a plain program, so it cannot read `args`: put its settings into [handler.config]")]
    Arguments {
        /// The source, as the config writes it.
        source_text: String,
    },
    /// The description of a plain program is malformed.
    #[error("{source_text} has an invalid section `picored:description`: {why}")]
    DescriptionSection {
        /// The source, as the config writes it.
        source_text: String,
        /// The mistake.
        why: String,
    },
    /// Its `describe` fails.
    #[error("{source_text} cannot describe itself ({reason}): {why}")]
    Describe {
        /// The source, as the config writes it.
        source_text: String,
        /// Why the call was stopped.
        reason: picored_core::types::event::StopReason,
        /// The cause.
        why: String,
    },
}

/// Runs handlers. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    shared: Arc<Shared>,
    /// Whether replacements of running versions are compiled in the background.
    uses_background: bool,
}

/// What all handlers of a host share.
pub(crate) struct Shared {
    engine: Engine,
    linker: Linker<State>,
    ticker: Ticker,
    cache: Cache,
    /// The code of the loaded handlers.
    codes: Codes,
    compiler: PathBuf,
    compilations: Queue,
    backoff: Backoff,
    limits: Limits,
    memory: Arc<MemoryBudget>,
    log_rates: Arc<LogRates>,
    metrics: Metrics,
    /// The secrets of the current config. A run keeps the ones that it started with.
    secrets: Mutex<Arc<Secrets>>,
    /// Likewise for TLS.
    tls: Mutex<Arc<Tls>>,
    /// Likewise for files and actions, if the config has any.
    managed: Mutex<Option<Arc<Managed>>>,
    /// How many components have their code mapped.
    mapped: AtomicUsize,
    /// Until when runs may send anything.
    right: Arc<Right>,
    /// The handlers' key-value data, if it is persisted.
    stores: Mutex<Option<Stores>>,
}

impl Shared {
    /// This handler's key-value data; empty if nothing is persisted.
    fn stored(&self, handler: &HandlerName) -> Arc<Stored> {
        let mut stores = self.stores.lock().unwrap_or_else(PoisonError::into_inner);
        stores.as_mut().map(|stores| stores.of(handler)).unwrap_or_default()
    }

    fn secrets(&self) -> Arc<Secrets> {
        self.secrets.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn managed(&self) -> Option<Arc<Managed>> {
        self.managed.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn tls(&self) -> Arc<Tls> {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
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
        let engine = crate::handler::load::engine::engine(backtraces).map_err(wrong)?;
        let linker = crate::handler::runtime::store::linker(&engine).map_err(wrong)?;
        let ticker = Ticker::start(&engine).map_err(|error| HostError::Engine(error.to_string()))?;
        let HostConfig { cache_dir, compiler, node_key, limits, metrics, secrets } = config;
        let cache = Cache::open(&cache_dir, &node_key, crate::handler::load::engine::settings_digest(&engine));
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

    /// The handlers' TLS configuration, which the rest of the daemon shares.
    pub fn tls(&self) -> Arc<Tls> {
        self.shared.tls()
    }

    /// Replaces the TLS configuration for runs that start from now on.
    pub fn replace_tls(&self, tls: Arc<Tls>) {
        *self.shared.tls.lock().unwrap_or_else(PoisonError::into_inner) = tls;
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
