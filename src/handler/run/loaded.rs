//! A loaded handler: its config, its description, its code, and its script if it has one.
//!
//! An idle handler costs only its config, its open files and its `wasi:keyvalue` data.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use picored_core::config::{Handler, Source};
use picored_core::permissions::lock;
use picored_core::permissions::wants::{self, Named, Want, WantStatus};
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, Origin, RunEnd, StopReason};
use picored_core::types::role::ProviderLocation;
use picored_core::types::snapshot::Snapshot;
use picored_core::types::status::MissingAsk;
use wasmtime::component::Component;

use crate::handler::case::{Case, Exchange};
use crate::handler::compile::cache::Compiled;
use crate::handler::compile::error::LoadError;
use crate::handler::compile::queue::Priority;
use crate::handler::compile::script;
use crate::handler::compile::source::{Contents, ScriptText, Wasm};
use crate::handler::egress::Egress;
use crate::handler::egress::fence::{Fence, Right};
use crate::handler::egress::silence::Silence;
use crate::handler::egress::stub::Mode;
use crate::handler::guest::capabilities::keyvalue::Stored;
use crate::handler::guest::capabilities::{Authority, want_status};
use crate::handler::guest::link;
use crate::handler::guest::plain;
use crate::handler::guest::report::{Recorded, Report};
use crate::handler::run::call::{Guest, Stop, contained};
use crate::handler::run::code::{self, Code, Pre};
use crate::handler::run::description::section::{self, Described};
use crate::handler::run::description::{Description, accept, describe};
use crate::handler::run::dry_run;
use crate::handler::run::health::Health;
use crate::handler::run::invoke::{Callee, invoke};
use crate::handler::run::script::{INTERFACE, Script, is_engine};
use crate::handler::run::shared::Shared;
use crate::handler::text::{SHORT, clean};
use crate::net::lookup::Lookups;
use crate::sys::threads::run_blocking;

/// A handler that can be run.
pub struct Loaded {
    host: Arc<Shared>,
    handler: Arc<Handler>,
    program: Program,
    code: Arc<Code>,
    lookups: Arc<Lookups>,
    /// Whether its last live run has failed.
    has_failed: AtomicBool,
    keyvalue: Arc<Stored>,
    description: Description,
    is_plain: bool,
    /// Whether the node counts it as a publisher, once it has taken over.
    role: Mutex<Option<bool>>,
    /// Where the connections of its last run with any have led.
    pub(crate) location: Mutex<ProviderLocation>,
    pub(crate) health: Health,
}

/// What the handler's source held when it was loaded.
struct Program {
    digest: Digest,
    wasm: Wasm,
    script: Option<Script>,
}

impl Program {
    /// Reads the handler's source, which is `origin` or a copy of it. Blocks on disk I/O.
    /// Also returns the description that counts if it is a plain program.
    fn read(host: &Shared, handler: &Handler, origin: &Source) -> Result<(Self, Described), LoadError> {
        let Contents { digest, wasm, script, descriptions } = Contents::read(&handler.source)?;
        let said = section::parse(&descriptions)
            .map_err(|why| LoadError::DescriptionSection { source_text: handler.source.to_string(), why })?;
        let keep = |ScriptText { name, text }| {
            let name = match name {
                Some(name) => name,
                None => script::check_extension(origin)
                    .map(|()| script::name(origin, &handler.name))
                    .map_err(|why| LoadError::Unrecognized { source_text: handler.source.to_string(), why })?,
            };
            Ok(Script::keep(&host.cache, name, text))
        };
        Ok((Self { digest: Digest::new(digest), wasm, script: script.map(keep).transpose()? }, said))
    }
}

impl Loaded {
    pub(crate) async fn load(
        host: Arc<Shared>,
        handler: &Handler,
        origin: &Source,
        before: Option<Arc<Self>>,
        priority: Priority,
    ) -> Result<Arc<Self>, LoadError> {
        let handler = Arc::new(handler.clone());
        let (shared, section, origin) = (host.clone(), handler.clone(), origin.clone());
        let (program, Described { said, args }) =
            run_blocking(move || Program::read(&shared, &section, &origin)).await.unwrap_or_else(|fault| {
                Err(LoadError::Read { source_text: handler.source.to_string(), error: std::io::Error::other(fault) })
            })?;
        let code = Code::of(&host, &handler, &program.wasm, priority).await?;
        let compiled = code.map(&handler, &program.wasm, priority).await?;
        let imports = match &compiled {
            Compiled::Component(component) => {
                check_exports(&host, &handler, component, program.script.is_some())?;
                imports(&host, component)
            }
            Compiled::Module(_) => Vec::new(),
        };
        let (pre, newer) = code::link(&host, &handler, &compiled)?;
        if !newer.is_empty() {
            let newer = clean(&newer, SHORT);
            tracing::warn!(target: "picored::handler::loaded",
                handler = handler.name.as_str(),
                "built for a newer picored: runs that call {newer} fail until this one is updated"
            );
        }
        let mut description = match &pre {
            Pre::Contract(_) if !handler.args.is_empty() => {
                return Err(LoadError::Arguments { source_text: handler.source.to_string() });
            }
            Pre::Contract(pre) => {
                describe(
                    &host,
                    &handler,
                    Guest { pre, script: program.script.as_ref() },
                    code.instance_bytes(),
                    imports,
                )
                .await?
            }
            Pre::Plain(_) => {
                let imports = imports.into_iter().chain(section::INTERFACES.map(String::from));
                Description { args, ..accept(&host, &handler, &said, imports.collect())? }
            }
        };
        if let Some(reviewed) = handler.derived.reviewed {
            (description.defaults.is_failover, description.is_notifier) = (reviewed.writes, reviewed.incidents);
        }
        let is_plain = matches!(pre, Pre::Plain(_));
        drop((pre, compiled));
        code::trim(&host);
        let described = handler.described(&description.wants, description.defaults);
        let mut handler =
            described.map_err(|errors| LoadError::Section { source_text: handler.source.to_string(), errors })?;
        handler.adopt_events(description.event_wants());
        let handler = Arc::new(handler);
        // Both belong to the handler, not to its version: runs of the previous version may still use them.
        let (keyvalue, lookups) = match before {
            Some(before) => (before.keyvalue.clone(), before.lookups.clone()),
            None => (host.stored(&handler.name), Arc::default()),
        };
        Ok(Arc::new(Self {
            host,
            handler,
            program,
            code,
            lookups,
            has_failed: AtomicBool::new(false),
            location: Mutex::default(),
            keyvalue,
            description,
            is_plain,
            role: Mutex::default(),
            health: Health::default(),
        }))
    }

    /// The result of the component's `describe`.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// The handler's config, with the defaults and grants that follow from the description.
    pub fn handler(&self) -> &Handler {
        &self.handler
    }

    /// The same, for keeping.
    pub fn shared_handler(&self) -> Arc<Handler> {
        self.handler.clone()
    }

    /// The SHA-256 of its component or script file.
    pub fn digest(&self) -> Digest {
        self.program.digest
    }

    /// Whether it is a script on an engine.
    pub fn is_script(&self) -> bool {
        self.program.script.is_some()
    }

    /// Whether it is a plain WASI program.
    pub const fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Makes all further runs follow the node, which also knows whether the role was approved or earned.
    pub fn set_publisher(&self, is_publisher: bool) {
        *self.role.lock().unwrap_or_else(PoisonError::into_inner) = Some(is_publisher);
    }

    /// Whether its runs are those of a publisher.
    pub fn is_publisher(&self) -> bool {
        let role = *self.role.lock().unwrap_or_else(PoisonError::into_inner);
        role.unwrap_or_else(|| self.handler.is_publisher())
    }

    /// Whether its code is mapped right now.
    pub fn is_mapped(&self) -> bool {
        self.code.is_mapped()
    }

    /// Unmaps the code unless a run is using it. This also happens after an idle period; the next run maps it again.
    pub fn unmap(&self) {
        self.code.unmap();
    }

    /// Runs the handler once, and returns an outcome whatever the guest does. `attempt` counts from 1. Dropping the
    /// future cancels the run and discards its writes.
    pub async fn run(self: &Arc<Self>, event: Event, attempt: u32, snapshot: Arc<Snapshot>) -> RunEnd {
        self.run_in(
            Mode::Live { rolling: Default::default(), is_recovery: false, is_connect_only: false },
            self.handler.clone(),
            event,
            attempt,
            snapshot,
        )
        .await
        .0
    }

    /// Shows what a run would write: reads are sent, writes and actions are recorded, and nothing is stored. A dry run may overlap
    /// a live one.
    pub async fn dry_run(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> (RunEnd, Recorded) {
        let (end, report) = self.run_in(Mode::DryRun, self.handler.clone(), event, 1, snapshot).await;
        (end, report.into())
    }

    /// Like [`Self::run`], but the run ends as fenced once it has connected, and sends nothing.
    pub async fn connect_only(
        self: &Arc<Self>,
        event: Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
    ) -> (RunEnd, Recorded) {
        let mode = Mode::Live { rolling: Default::default(), is_recovery: false, is_connect_only: true };
        let (end, report) = self.run_in(mode, self.handler.clone(), event, attempt, snapshot).await;
        (end, report.into())
    }

    /// Runs a notifier once with a test message. That changes nothing in the cluster, so it needs no leader.
    pub async fn test_notice(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> RunEnd {
        match self.run_in(Mode::TestNotice, self.handler.clone(), event, 1, snapshot).await.0 {
            RunEnd::Done { text, .. } if self.handler.dry_run => {
                RunEnd::Permanent(format!("it has `dry_run = true`, and {text}"))
            }
            end => end,
        }
    }

    pub(crate) async fn run_in(
        self: &Arc<Self>,
        mode: Mode,
        section: Arc<Handler>,
        event: Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
    ) -> (RunEnd, Report) {
        let event = self.as_delivered(event, &mode);
        let (mode, mut section, is_rehearsal) = dry_run::restrict(mode, section);
        if self.is_publisher() != self.handler.is_publisher() {
            Arc::make_mut(&mut section).publishes = Some(self.is_publisher());
        }
        let is_live = matches!(mode, Mode::Live { .. });
        let silence = if is_live { self.allowed_silence() } else { Silence::default() };
        let this = self.clone();
        let run = contained(async move {
            let Self { host, handler, program, code, lookups, keyvalue, .. } = &*this;
            let using = code.using(handler, &program.wasm).await;
            let using = using.map_err(|error| Stop::new(StopReason::Load, error.to_string()))?;
            let right = if event.origin.needs_leader() { host.right.clone() } else { Arc::new(Right::forever()) };
            let fence = Fence::of_run(&section, right);
            let egress = Egress::new(mode, fence, host.secrets(), lookups.clone(), silence);
            let share = host.memory.share(&section, code.instance_bytes(), egress.clone());
            let authority = Authority { section: section.clone(), snapshot, stored: keyvalue };
            let run = host.new_run(&handler.name, Some(authority), egress.clone(), share);
            let args = this.args(&section);
            let callee = Callee { pre: &using.pre, script: program.script.as_ref(), args: &args };
            let (end, report) = invoke(&host.ticker, callee, run, &section, &event, attempt).await;
            if let Some(location) = egress.location() {
                *this.location.lock().unwrap_or_else(PoisonError::into_inner) = location;
            }
            Ok((end, Report { contact: egress.contact(), ..report }))
        });
        let (end, report) = run.await.unwrap_or_else(|stop| (stop.into(), Report::default()));
        if is_live {
            self.has_failed.store(!matches!(end, RunEnd::Done { .. }), Ordering::Relaxed);
        }
        (if is_rehearsal { dry_run::reword(end, &report) } else { end }, report)
    }

    /// Makes a test incident of a notifier's event that is made up, or that an operator has sent by hand.
    ///
    /// A notifier may rely on the attributes `incident` and `message`. Without them, a correct script would be reported as crashing,
    /// or would open a ticket with the key `undefined`. The built-in notifiers have their own texts for such events.
    pub(crate) fn as_delivered(&self, mut event: Event, mode: &Mode) -> Event {
        let is_made_up = match mode {
            Mode::Preflight(_) => true,
            Mode::Case(_) => false,
            _ => event.origin == Origin::Manual,
        };
        let is_own_notifier = self.description.is_notifier && !matches!(self.handler.source, Source::Builtin(_));
        let has_incident = event.attributes.iter().any(|(key, _)| key == "incident");
        if !is_made_up || !is_own_notifier || has_incident {
            return event;
        }

        event.attributes.extend(["incident", "incident-state"].map(|key| (key.to_owned(), "test".to_owned())));
        if !event.attributes.iter().any(|(key, _)| key == "message") {
            let message = "Test: this is a test message from picored. No action is needed.";
            event.attributes.push(("message".to_owned(), message.to_owned()));
        }
        event
    }

    /// The arguments of a plain program: those of `section`, or else those in its description.
    fn args<'a>(&'a self, section: &'a Handler) -> Vec<&'a str> {
        if section.args.is_empty() {
            return self.description.args.iter().map(String::as_str).collect();
        }
        section.args.texts().collect()
    }

    /// After a failure the stand-ins have had their chance, so the next run waits for a provider that is only very slow.
    fn allowed_silence(&self) -> Silence {
        let has_long_default = self.handler.is_stock_dns() && self.handler.derived.has_default_timeout;
        if has_long_default && !self.has_failed.load(Ordering::Relaxed) {
            Silence::at_most(self.host.limits.http.silence)
        } else {
            Silence::default()
        }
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
        let required = self.description.wants.iter().filter(|want| want.need(&self.handler) == wants::Need::Required);
        required.filter_map(missing).collect()
    }

    /// The actions whose output the config in force shares.
    pub(crate) fn shared_output(&self) -> wants::SharedOutput {
        self.host.managed().map(|managed| wants::SharedOutput::among(&managed.actions)).unwrap_or_default()
    }

    /// What a test case grants: the handler's wants. A script or program without any gets what the case expects of it.
    pub(crate) fn wants_in(&self, case: &Case) -> Cow<'_, [Want]> {
        if !(self.is_script() || self.is_plain) || !self.description.wants.is_empty() {
            return Cow::from(&self.description.wants);
        }
        let want = |kind: &str, value: String| Want::new(kind, &value, "");
        let origin = |Exchange { method, target, .. }: &Exchange| {
            want("http", format!("{} {}://{}/", method.as_str(), target.scheme(), target.authority()))
        };
        let local = [Named::File, Named::Action].map(|named| want(named.as_str(), "*".to_owned()));
        case.http.iter().map(origin).chain(local).collect()
    }
}

/// Checks that the component is a handler or a program, and that it has a script exactly if it is an engine.
fn check_exports(host: &Shared, handler: &Handler, component: &Component, has_script: bool) -> Result<(), LoadError> {
    let source_text = handler.source.to_string();
    let wanted = match (is_engine(component), has_script) {
        (_, false) if plain::is_command(component) => return Ok(()),
        _ if !link::is_handler(component) => link::GUEST,
        (false, true) => INTERFACE,
        (true, false) => {
            let why = "it is a script engine, but its last section is not a script: build it again with `picored handler \
                       build`, and add nothing to the result";
            return Err(LoadError::Script { source_text, why: why.to_owned() });
        }
        _ => return Ok(()),
    };
    let kind = component.component_type();
    let exports: Vec<_> = kind.exports(&host.engine).map(|(name, _)| name.to_owned()).collect();
    let advice = if wanted == link::GUEST { link::advice(&exports) } else { "" };
    let exports = if exports.is_empty() { "nothing".into() } else { clean(&exports.join(", "), SHORT) + advice };
    Err(LoadError::NotAHandler { source_text, wanted, exports })
}

fn imports(host: &Shared, component: &Component) -> Vec<String> {
    let kind = component.component_type();
    kind.imports(&host.engine).filter_map(|(name, _)| lock::significant_import(name)).map(str::to_owned).collect()
}
