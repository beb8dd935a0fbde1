//! Reloads the config of a running daemon: reads it, compares it, loads its handlers, and only then applies it.
//!
//! Everything that can fail or takes time happens in a task beside the loop. If it fails, the old config stays in
//! force. Otherwise the new one is applied between two inputs. One reload runs at a time. Requests that arrive
//! meanwhile share the next one, which reads the file after the last of them.
//!
//! What is compared and loaded are the handlers as they run, with signed sections in place of the config's own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::boundary::rollout::Store;
use picored_core::config::diff::{Kind, Plan, diff};
use picored_core::config::shared::Comparison;
use picored_core::config::{Config, Handler, Source};
use picored_core::lifecycle::{self, Lifecycle};
use picored_core::node::{Input, Reconfiguration};
use picored_core::permissions::lock::needs_pin;
use picored_core::protocol::keys::Keyring;
use picored_core::types::digest::Digest;
use picored_core::types::name::{AppName, HandlerName};
use picored_core::types::redact::without_passwords;
use tokio::task::JoinHandle;

use super::rehearsal::Baseline;
use super::rollout::{Audit, Sections};
use super::versions::{self, Found};
use super::{Driver, config_file, preview};
use crate::admin::{self, ApiError, Reloaded, Reply};
use crate::apply::Client;
use crate::checks::Prober;
use crate::diagnostics::config_lint::{self, named_files};
use crate::handler::{self, Host, Loaded, Managed, Secrets};
use crate::net::tls::Tls;
use crate::storage::state_dir::{Components, SignedFiles, cluster_keys};
use crate::telemetry::notices;

/// How many requests may wait for the next reload.
const WAITING: usize = 16;

/// A request for a reload.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) kind: admin::Reload,
    /// Where the answer goes. A signal gets none.
    pub(super) reply: Option<Reply<Reloaded>>,
}

/// The current config, and the reload in progress.
pub(super) struct Reload {
    path: PathBuf,
    config: Arc<Config>,
    comparison: Comparison,
    waiting: Vec<Request>,
    current: Option<Attempt>,
}

/// A reload that is under way, and its requests.
struct Attempt {
    task: JoinHandle<Result<Prepared, ApiError>>,
    requests: Vec<Request>,
    /// The generation of the rollouts when it started.
    rollouts: u64,
    /// The revision of each handler's life cycle then.
    revisions: BTreeMap<HandlerName, u64>,
}

/// The state of a handler at the start of a reload.
struct Standing {
    config: Handler,
    current: Option<Arc<Loaded>>,
    /// The digest of its file when that was last read.
    source: Option<Digest>,
    /// Why it has no running version, once loading one has failed.
    failure: Option<String>,
    /// Only a DNS handler has one.
    baseline: Option<Baseline>,
}

impl Standing {
    /// What a reload says about a handler that does not run. Its file may have been repaired since the failure.
    fn warning(&self) -> Option<String> {
        let name = &self.config.name;
        let failure = self.failure.as_ref()?;
        if self.source.is_none() && matches!(self.config.source, Source::File(_)) {
            return Some(format!(
                "a reload tries handler {name} again, so see `picored status`. Its last error: {failure}"
            ));
        }
        Some(format!("handler {name} cannot run: {failure}"))
    }
}

/// A config that can be applied, unless its plan forbids it.
pub(super) struct Prepared {
    plan: Plan,
    config: Config,
    comparison: Comparison,
    audit: Audit,
    prober: Prober,
    tls: Arc<Tls>,
    secrets: Arc<Secrets>,
    keys: Keyring,
    /// Versions of the handlers that are new or have changed, or why there is none yet.
    found: BTreeMap<HandlerName, Result<Found, String>>,
    /// Warnings about settings that cannot work.
    warnings: Vec<String>,
    /// The template handlers that are new or have changed, or whose file has.
    templates: Vec<Arc<Loaded>>,
}

impl Reload {
    /// `config` is the current config, which was read from `path`.
    pub(super) fn new(path: PathBuf, config: Config, comparison: Comparison) -> Self {
        Self { path, config: Arc::new(config), comparison, waiting: Vec::new(), current: None }
    }

    /// The main file of the config.
    pub(super) fn path(&self) -> &std::path::Path {
        &self.path
    }

    /// The config in force.
    pub(super) fn config(&self) -> &Config {
        &self.config
    }

    /// The digests of the config in force.
    pub(super) fn comparison(&self) -> &Comparison {
        &self.comparison
    }

    /// The current config, for a task to own.
    pub(super) fn shared_config(&self) -> Arc<Config> {
        self.config.clone()
    }

    /// Waits for the result of the reload in progress, or forever if there is none. Cancel safe.
    pub(super) async fn prepared(&mut self) -> Result<Prepared, ApiError> {
        match &mut self.current {
            Some(attempt) => (&mut attempt.task).await.unwrap_or_else(|fault| Err(internal(&fault.to_string()))),
            None => std::future::pending().await,
        }
    }
}

impl Driver {
    /// Accepts a request, and starts a reload if none is under way.
    pub(super) fn reload(&mut self, request: Request) {
        let waiting = &mut self.reload.waiting;
        waiting.retain(|other| other.reply.as_ref().is_none_or(|reply| !reply.is_closed()));
        match request.reply {
            None if waiting.iter().any(|other| other.reply.is_none()) => {}
            Some(reply) if waiting.len() >= WAITING => {
                let reason = format!("{WAITING} others wait for a reload: try again");
                let _ = reply.send(Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)));
            }
            _ => waiting.push(request),
        }
        self.begin_reload();
    }

    fn begin_reload(&mut self) {
        if self.reload.current.is_none() && !self.reload.waiting.is_empty() {
            let (path, config) = (self.reload.path.clone(), self.reload.config.clone());
            let (host, state_dir) = (self.handlers.host().clone(), self.state.path().to_owned());
            host.retry_compilations();
            let status = self.node.status();
            // This node's own applications are those of the new config.
            let others = status.members.iter().filter(|member| member.name != status.node);
            let apps = others.flat_map(|member| &member.apps).filter_map(|app| AppName::new(&app.name).ok());
            let old = (config, self.handlers.sections().clone(), self.node.orders());
            let preparing = prepare(host, state_dir, path, old, self.standing(), (apps.collect(), status.known_size));
            let (task, requests) = (tokio::spawn(preparing), std::mem::take(&mut self.reload.waiting));
            self.reload.current =
                Some(Attempt { task, requests, rollouts: self.rollouts.generation(), revisions: self.revisions() });
        }
    }

    fn standing(&mut self) -> BTreeMap<HandlerName, Standing> {
        let mut standing = BTreeMap::new();
        for config in self.handlers.configs() {
            let (name, lifecycle) = (&config.name, self.node.lifecycle(&config.name));
            let (current, source) = (self.handlers.current(name), lifecycle.and_then(Lifecycle::file));
            let failure = lifecycle.filter(|it| current.is_none() && !it.is_unloaded()).map(|it| it.state().to_owned());

            let baseline = current.clone().filter(|it| it.needs_rehearsal()).map(|running| {
                let (event, snapshot) = self.node.trial(self.clock.now(), running.handler(), false);
                Baseline { running, event, snapshot }
            });
            standing.insert(name.clone(), Standing { config: config.clone(), current, source, failure, baseline });
        }
        standing
    }

    fn revisions(&self) -> BTreeMap<HandlerName, u64> {
        let revision = |it: &Handler| Some((it.name.clone(), self.node.lifecycle(&it.name)?.revision()));
        self.handlers.configs().filter_map(revision).collect()
    }

    /// Applies the prepared config if that was requested, and answers all requests.
    pub(super) fn take_in(&mut self, prepared: Result<Prepared, ApiError>) {
        let Some(Attempt { requests, rollouts, revisions, .. }) = self.reload.current.take() else { return };
        let (mut found, now) = (prepared.iter().flat_map(|prepared| prepared.found.keys()), self.revisions());
        if rollouts != self.rollouts.generation() || found.any(|name| revisions.get(name) != now.get(name)) {
            // The config was compared with orders or versions that have changed since.
            self.reload.waiting.extend(requests);
            return self.begin_reload();
        }
        let (tries, orders): (Vec<_>, Vec<_>) =
            requests.into_iter().partition(|request| request.kind == admin::Reload::DryRun);
        let prepared = prepared.and_then(|mut prepared| {
            prepared.warnings.extend(self.plan_keys(&prepared.keys, &mut prepared.plan)?);
            let ignored = prepared.comparison.overrides.ignored_edits(&self.reload.comparison.overrides);
            prepared.warnings.extend(ignored.iter().map(ToString::to_string));
            Ok(prepared)
        });
        match &prepared {
            Ok(_) if tries.is_empty() => {}
            Ok(prepared) => self.answer_dry_runs(tries, prepared),
            Err(error) => answer(tries, &Err(error.clone())),
        }
        if !orders.is_empty() {
            let done = prepared.and_then(|prepared| self.apply(prepared));
            if done.is_ok() && orders.iter().any(|order| order.kind == admin::Reload::Forget) {
                self.prober.forget();
                self.node.accept_closed_ports();
            }
            self.retry_broken_files();
            self.report_config();
            notices::reloaded(
                &self.reload.path,
                done.as_ref().map(|done| &done.plan).map_err(|error| error.reason.as_str()),
            );
            for warning in done.iter().flat_map(|done| &done.warnings) {
                tracing::warn!(target: "picored::node", "{warning}");
            }
            answer(orders, &done);
        }
        // Delete the copies of components that were read but not used.
        if !self.is_changing_versions()
            && !self.rollouts.is_busy()
            && let Err(error) = self.state.retain_components(&self.reload.config.handlers)
        {
            tracing::warn!(target: "picored::handler", %error, "copies of components that nothing names may be left");
        }
        // The text and both configs are freed.
        crate::sys::memory::release();
        self.begin_reload();
    }

    /// A file that has never loaded has no digest with which a reload could see its repair.
    fn retry_broken_files(&mut self) {
        let is_broken = |name: &HandlerName| {
            let has_failed = self.node.lifecycle(name).is_some_and(|it| !it.is_unloaded() && it.file().is_none());
            has_failed && self.handlers.current(name).is_none()
        };
        let files = self.handlers.configs().filter(|handler| matches!(handler.source, Source::File(_)));
        let broken: Vec<_> = files.map(|handler| handler.name.clone()).filter(is_broken).collect();

        for name in broken {
            self.request_version(name, lifecycle::Request::Load);
        }
    }

    /// Answers dry runs, once the changed templates are rendered beside the loop.
    fn answer_dry_runs(&mut self, requests: Vec<Request>, prepared: &Prepared) {
        let (plan, warnings, now) = (prepared.plan.clone(), prepared.warnings.clone(), self.clock.now());
        let with_snapshot = |loaded: &Arc<Loaded>| (loaded.clone(), self.node.snapshot_for(now, loaded.handler()));
        let runs: Vec<_> = prepared.templates.iter().map(with_snapshot).collect();
        let files = prepared.config.files.clone();
        tokio::spawn(async move {
            let mut previews = Vec::new();
            for (loaded, snapshot) in runs {
                previews.push(preview::render(&loaded, snapshot, &files).await);
            }
            answer(requests, &Ok(Reloaded { applied: false, plan, warnings, previews }));
        });
    }

    fn apply(
        &mut self,
        Prepared { plan, config, comparison, audit, prober, tls, secrets, keys, found, warnings, templates: _ }: Prepared,
    ) -> Result<Reloaded, ApiError> {
        let conflict = |reason: String| ApiError::new(StatusCode::CONFLICT, format!("nothing was changed: {reason}"));
        if plan.needs_restart() {
            let keys = plan.restart.join(", ");
            return Err(conflict(format!("a running server cannot change {keys}: restart it, or undo that change")));
        }
        if plan.is_empty() && audit.trust.withdrawn.is_empty() {
            self.node.repeat_visits();
            // Files that the config names may still have changed, such as a renewed `ca_file`.
            self.prober.reload(prober, &config.apps);
            self.handlers.host().replace_tls(tls);
            self.reload.config = Arc::new(config);
            self.reload.comparison = comparison;
            if self.reload.config.operator.is_enabled() {
                // A signed section that overrides the config may have changed too, as may the reason why this node
                // refused an order.
                self.handlers.host().replace_secrets(secrets);
                self.trust_orders(audit.trust);
            }
            return Ok(Reloaded { applied: true, plan, warnings, previews: Vec::new() });
        }
        let old = with_sections(&self.reload.config, self.handlers.sections());
        let running = with_sections(&config, &audit.sections);
        let new = reconfiguration(&config, running.handlers.clone());
        self.node.reconfigure(self.clock.now(), new).map_err(|error| conflict(error.to_string()))?;
        self.apply_keys(keys);
        self.node.set_value_signers(self.clock.now(), &config);
        // A running handler keeps its config. Its next run uses the new one.
        self.prober.reload(prober, &config.apps);
        self.handlers.host().replace_secrets(secrets);
        self.handlers.host().replace_tls(tls);
        let client = Client::new(self.reload.path.clone(), self.state.path().to_owned());
        self.handlers.host().replace_managed(Managed::of(&config, client));
        self.reload_handlers((&running.handlers, audit.sections), found, &audit.trust.withdrawn);
        for handler in with_changed_targets(&old, &running) {
            self.tell(Input::HandlerTargetsChanged { handler });
        }
        let held = plan.changes.iter().filter(|change| change.change == Kind::Held);
        for handler in &running.handlers {
            if held.clone().any(|held| held.name.as_deref() == Some(handler.name.as_str())) {
                self.request_version(handler.name.clone(), lifecycle::Request::ReadFile);
            }
        }
        self.reload.config = Arc::new(config);
        self.reload.comparison = comparison;
        self.watch_interfaces();
        self.trust_orders(audit.trust);
        Ok(Reloaded { applied: true, plan, warnings, previews: Vec::new() })
    }
}

/// The part of `config` that the node needs, with these handlers.
pub(super) fn reconfiguration(config: &Config, handlers: Vec<Handler>) -> Reconfiguration {
    Reconfiguration {
        tags: config.node.tags.clone(),
        apps: config.apps.clone(),
        observed: config.observed.clone(),
        handlers,
        seeds: config.cluster.seeds.clone(),
        expect: config.cluster.expect,
        two_node: config.cluster.two_node,
        witness: config.cluster.witness.clone(),
        test_visits: config.cluster.test_visits,
        governor: config.governor,
        turns: config.turn_rules(),
    }
}

/// The config with its signed sections applied.
fn with_sections(config: &Config, sections: &Sections) -> Config {
    Config { handlers: sections.apply_to(&config.handlers), ..config.clone() }
}

/// The handlers whose own section is unchanged, but that are granted a file or an action whose section has changed.
fn with_changed_targets(old: &Config, new: &Config) -> Vec<HandlerName> {
    let has_changed_target = |handler: &&Handler| {
        handler.files.iter().any(|name| old.files.get(name) != new.files.get(name))
            || handler.actions.iter().any(|name| old.actions.get(name) != new.actions.get(name))
    };
    let unchanged = new.handlers.iter().filter(|handler| old.handlers.contains(handler));
    unchanged.filter(has_changed_target).map(|handler| handler.name.clone()).collect()
}

/// A warning for each section that was added, changed or removed while a signed order decides otherwise.
fn ignored_changes(old: &Config, new: &Config, sections: &Sections) -> BTreeSet<String> {
    let written = new.handlers.iter().filter(|it| sections.overrides(&it.name) && !old.handlers.contains(it));
    let removed = old.handlers.iter().filter(|it| sections.get(&it.name).is_some() && !new.handlers.contains(it));
    let warning = |Handler { name, .. }: &Handler| {
        format!("the change to handler {name} has no effect, because a signed order overrides its section")
    };
    written.chain(removed).map(warning).collect()
}

fn answer(requests: Vec<Request>, done: &Result<Reloaded, ApiError>) {
    for reply in requests.into_iter().filter_map(|request| request.reply) {
        // The caller may be gone.
        let _ = reply.send(done.clone());
    }
}

fn internal(fault: &str) -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, fault)
}

/// Reads the file and loads its new handlers. Changes nothing that is in force.
async fn prepare(
    host: Host,
    state_dir: PathBuf,
    path: PathBuf,
    (old_file, old_sections, orders): (Arc<Config>, Sections, Store),
    mut standing: BTreeMap<HandlerName, Standing>,
    (apps, size): (BTreeSet<AppName>, usize),
) -> Result<Prepared, ApiError> {
    let unusable = |reason: String| ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason);
    let files = SignedFiles::new(&state_dir);
    let client = Client::new(path.clone(), state_dir.clone());
    let read = tokio::task::spawn_blocking(move || {
        let (file, comparison) = config_file::read_compared(&path).map_err(|error| format!("{error:#}"))?;
        let mut audit = Audit::new(&files, &file, &orders);
        standing.retain(|name, _| !audit.trust.withdrawn.contains(name));
        audit.warnings.extend(ignored_changes(&old_file, &file, &audit.sections));
        let (old, config) = (with_sections(&old_file, &old_sections), with_sections(&file, &audit.sections));
        let all = audit.sections.beside(&file.handlers);
        let replaced = replaced(&config, &standing)?;
        let plan = diff(&old, &config, &replaced);
        let tls = Arc::new(Tls::for_handlers(&all).map_err(|errors| lines(&errors))?);
        let prober = Prober::new(&config.apps, tls.clone()).map_err(|errors| lines(&errors))?;
        let secrets = Secrets::read_for_daemon(&config, &all).map_err(|errors| lines(&errors))?;
        let prober = prober.redacting(secrets.clone());
        let keys = cluster_keys(config.cluster.key_file.as_deref()).map_err(|error| error.to_string())?;
        audit.warnings.extend(secrets.warnings().iter().map(ToString::to_string));
        audit.warnings.extend(named_files::unusable_sources(&file).iter().map(|problem| without_passwords(problem)));
        audit.warnings.extend(named_files::unusable_delegations(&file));
        Ok(((file, comparison, config, audit), plan, replaced, (prober, tls, secrets, keys), old, standing))
    });
    let read = read.await.map_err(|fault| internal(&fault.to_string()))?.map_err(unusable)?;
    let ((file, comparison, config, mut audit), plan, replaced, (prober, tls, secrets, keys), old, standing) = read;
    tls.take_over(&host.tls()).await;
    let (mut found, mut templates) = (BTreeMap::new(), Vec::new());
    let mut warnings = config_lint::of_node(&config, Some(size)).await;
    warnings.append(&mut audit.warnings);
    if config.has_files_or_actions() {
        let failed = |error| vec![format!("all files and actions would fail: {error}")];
        warnings.extend(client.inspect().await.unwrap_or_else(failed));
    }
    let is_new =
        |handler: &&Handler| !old.handlers.contains(handler) || (handler.watch && replaced.contains(&handler.name));
    // A change elsewhere, such as a renamed application, can break a handler whose own section is the same.
    for unchanged in config.handlers.iter().filter(|it| !is_new(it)).filter_map(|it| standing.get(&it.name)) {
        if let Some(loaded) = &unchanged.current {
            warnings.extend(lint(loaded, &config, &apps).await);
        }
        warnings.extend(unchanged.warning());
    }
    if !plan.needs_restart() {
        let current = |handler: &Handler| standing.get(&handler.name).and_then(|standing| standing.current.clone());
        // A reload is applied whole, so a handler without a running version also waits for the replacements in it.
        let is_blocking = config.handlers.iter().filter(is_new).any(|handler| current(handler).is_none());
        let host = if is_blocking { host.in_foreground() } else { host };
        for handler in config.handlers.iter().filter(is_new) {
            let (name, running) = (handler.name.clone(), current(handler));
            // A component in a registry may be fetched later, unless the handler runs something now.
            let may_wait = running.is_none() && matches!(handler.source, Source::Oci(_));
            let components = Components::new(state_dir.clone(), name.clone());
            let version = match audit.sections.get(&name) {
                Some(signed) => signed.load(&host, running.clone()).await,
                None => versions::of_config(&host, &components, handler, running.clone()).await,
            };
            let version = match version {
                Err(reason) if !may_wait => return Err(unusable(format!("handler {name}: {reason}"))),
                version => version,
            };
            if let Ok(version) = &version {
                if let Some(Standing { config: before, baseline: Some(baseline), .. }) = standing.get(&name) {
                    let has_same_secrets = old.secrets == config.secrets;
                    let rehearsal =
                        baseline.rehearse_new_source([before, handler], has_same_secrets, version, &components);
                    let doubt =
                        Box::pin(rehearsal).await.map_err(|reason| unusable(format!("handler {name}: {reason}")))?;
                    warnings.extend(doubt);
                }
                warnings.extend(version.warning(&name, running.as_deref()));
                warnings.extend(lint(&version.loaded, &config, &apps).await);
                templates.push(version.loaded.clone());
            }
            found.insert(name, version);
        }
        templates.extend(with_changed_targets(&old, &config).iter().filter_map(|it| standing.get(it)?.current.clone()));
        templates.retain(|loaded| config_lint::template::is_template(loaded.handler()));
    }
    Ok(Prepared { plan, config: file, comparison, audit, prober, tls, secrets, keys, found, warnings, templates })
}

/// The warnings about one handler. `apps` are the applications of the other nodes.
async fn lint(loaded: &Arc<Loaded>, config: &Config, apps: &BTreeSet<AppName>) -> Vec<String> {
    let mut warnings = config_lint::of_handler(loaded, config, Some(apps)).await;
    warnings.extend(config_lint::template::warning(loaded, config).await);
    if let Some(advice) = config_lint::role::advice(loaded.handler(), loaded.description()) {
        warnings.push(format!("handler {} {advice}", loaded.handler().name));
    }
    warnings
}

fn lines(errors: &[impl ToString]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The handlers whose source has changed since it was last read.
fn replaced(config: &Config, standing: &BTreeMap<HandlerName, Standing>) -> Result<BTreeSet<HandlerName>, String> {
    let mut replaced = BTreeSet::new();
    for handler in &config.handlers {
        let standing = standing.get(&handler.name).filter(|standing| standing.config.source == handler.source);
        let Some((standing, known)) = standing.and_then(|standing| Some((standing, standing.source?))) else {
            continue;
        };
        match handler::digest(&handler.source) {
            Ok(now) if now == known || standing.current.as_ref().is_some_and(|runs| runs.digest() == now) => {}
            Ok(_) => drop(replaced.insert(handler.name.clone())),
            // A pinned component runs without its file.
            Err(_) if needs_pin(handler) => {}
            Err(error) => return Err(format!("handler {}: {error}", handler.name)),
        }
    }
    Ok(replaced)
}
