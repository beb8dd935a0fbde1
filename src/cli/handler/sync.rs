//! `picored handler sync`: makes each handler run the component that the config names.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use picored_core::config::diff::Kind;
use picored_core::config::{Config, Defaults, Handler, Source};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;
use picored_core::types::status::HandlerStatus;
use picored_core::types::text::printable;
use serde::Serialize;

use super::component::Component;
use super::script_text::HIDDEN_SCRIPT;
use super::upgrade;
use crate::admin::{Approve, Describe, HandlerChange, Provenance, Reload, client};
use crate::cli::common::client::Daemon;
use crate::cli::common::output;

/// Make each handler run the component that the config names
///
/// This command is meant for configuration management. First the daemon reloads its config. Then the command looks for
/// handlers that run another component than their `source` names. It fetches, verifies and installs the right
/// component, as `picored handler upgrade` does.
///
/// A second call changes nothing, and needs no registry. The command leaves a handler alone if it has a signed section
/// or `watch = true`.
///
/// The last line of the output is `changed` or `unchanged`. The exit code is 1 if a handler still differs from the
/// config.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler sync
  picored handler sync --json | jq .changed")]
pub(super) struct Args {
    /// Also run components that ask for more than the ones that they replace. The config's grants still limit them
    #[arg(long)]
    approve: bool,
    /// Also install components that were rolled back
    #[arg(long)]
    retry: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    daemon: Daemon,
}

#[derive(Serialize)]
struct Report {
    changed: bool,
    reloaded: bool,
    handlers: Vec<Synced>,
}

#[derive(Serialize)]
struct Synced {
    handler: String,
    changed: bool,
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Which components a sync installs.
struct Options<'a> {
    daemon: &'a Daemon,
    dry_run: bool,
    retry: bool,
    approve: bool,
    /// The only handlers to look at, each with the one component that it may get.
    only: Option<&'a BTreeMap<HandlerName, String>>,
}

/// A component that `picored config import` would install or approve.
pub(in crate::cli) struct Candidate {
    pub(in crate::cli) handler: HandlerName,
    pub(in crate::cli) digest: Digest,
    /// All that its section would grant to it.
    pub(in crate::cli) grants: Vec<String>,
    /// The component that runs now.
    pub(in crate::cli) replaces: Option<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let Args { approve, retry, dry_run, daemon } = args;
    let report = sync_all(&Options { daemon, dry_run: *dry_run, retry: *retry, approve: *approve, only: None })?;
    if daemon.json {
        output::print_json(&report)?;
    } else {
        output::print(&(report.lines(*dry_run) + if report.changed { "changed\n" } else { "unchanged\n" }))?;
    }
    Ok(if report.handlers.iter().all(|it| it.error.is_none()) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Reloads the daemon, and installs and approves exactly these `components`, which are SHA-256 sums.
pub(in crate::cli) fn reload_with(daemon: &Daemon, components: &BTreeMap<HandlerName, String>) -> anyhow::Result<()> {
    let report = sync_all(&Options { daemon, dry_run: false, retry: true, approve: true, only: Some(components) })?;
    match report.handlers.into_iter().find_map(|synced| Some((synced.handler, synced.error?))) {
        Some((handler, error)) => bail!("handler {handler}: {error}"),
        None => Ok(()),
    }
}

/// The daemon's handlers, once it has tried to load each.
pub(in crate::cli) fn loaded_handlers(daemon: &Daemon) -> anyhow::Result<Vec<HandlerStatus>> {
    upgrade::loaded_handlers(daemon, |_| true)
}

/// The component that `handler` of `config` needs installed or approved. `is_changed` says that its section or its file is
/// about to change.
///
/// A component that an operator has put in by `handler upgrade` or `handler rollback` stays, unless the handler is changed.
/// Otherwise a push of a new TTL would undo that.
pub(in crate::cli) fn candidate(
    daemon: &Daemon,
    config: &Config,
    handler: &Handler,
    status: Option<&HandlerStatus>,
    is_changed: bool,
) -> anyhow::Result<Option<Candidate>> {
    let unknown = HandlerStatus::default();
    let status = status.unwrap_or(&unknown);
    let is_waiting = status.version.is_none() || status.held.is_some();
    let is_left_alone = handler.watch || status.signed.is_some() || matches!(handler.source, Source::Builtin(_));
    if is_left_alone || !(is_changed || is_waiting) {
        return Ok(None);
    }

    // A tag is not looked up again, so a changed setting brings no other code.
    let is_running = is_current(&handler.source, status);
    if is_running && (handler.derived.deferred.is_none() || matches!(handler.source, Source::Oci(_))) {
        return Ok(None);
    }
    let component = Component::get(handler.source.clone(), Some(config), None)?;
    let was_rolled_back = upgrade::was_rolled_back(status, &component)?;
    if was_rolled_back && !is_changed {
        return Ok(None);
    }

    let name = &handler.name;
    let bytes = component.read()?;
    let command = Describe { handler: name.clone() };
    let described = daemon.ask(async |socket| client::upload(&socket, &command, bytes).await);
    let described =
        handler.described(&described.with_context(|| format!("handler {name}"))?.wants, Defaults::default());
    let grants = described.map_err(|errors| anyhow!("handler {name}: {errors}"))?.gained_grants(None);
    Ok(Some(Candidate { handler: name.clone(), digest: component.digest()?, grants, replaces: status.version.clone() }))
}

fn sync_all(options: &Options<'_>) -> anyhow::Result<Report> {
    let Options { dry_run, daemon, only, .. } = options;
    let config = daemon.config()?.with_context(|| {
        format!("there is no config at {}: name it with --config", crate::storage::config_file::USUAL)
    })?;
    let mut report = Report { changed: false, reloaded: false, handlers: Vec::new() };
    // A reload would take a new file without announcing a downgrade, or refuse one that asks for more. So these come first.
    let before = loaded_handlers(daemon)?;
    let selected = config.handlers.iter().filter(|handler| only.is_none_or(|only| only.contains_key(&handler.name)));
    let (files, others): (Vec<_>, Vec<_>) = selected.partition(|handler| {
        matches!(handler.source, Source::File(_)) && find(&before, handler).is_some_and(has_component)
    });
    report.handlers.extend(files.into_iter().map(|handler| sync(options, &config, handler, find(&before, handler))));
    let reload = daemon
        .send(&if *dry_run { Reload::DryRun } else { Reload::Apply })
        .inspect_err(|_| output::note(&report.lines(*dry_run)))?;
    if reload.plan.needs_restart() {
        bail!("only a restart can apply a change of {}: restart picored", reload.plan.restart.join(", "));
    }
    let prefix = only.map(|_| format!("{}: ", config.node.name)).unwrap_or_default();
    output::warn(&Vec::from_iter(reload.warnings.iter().map(|warning| format!("{prefix}{warning}"))));
    let after = loaded_handlers(daemon)?;
    let rollouts = daemon.ask(async |socket| client::status(&socket).await)?.status.rollouts;
    let is_removed_by_order = |handler: &Handler| {
        find(&after, handler).is_none() && rollouts.iter().any(|rollout| rollout.handler == handler.name.as_str())
    };
    let others = others.into_iter().filter(|handler| !is_removed_by_order(handler));
    report.handlers.extend(others.map(|handler| sync(options, &config, handler, find(&after, handler))));
    report.reloaded = reload.plan.changes.iter().any(|change| change.change != Kind::Held);
    report.changed = report.reloaded || report.handlers.iter().any(|synced| synced.changed);
    Ok(report)
}

fn find<'a>(handlers: &'a [HandlerStatus], handler: &Handler) -> Option<&'a HandlerStatus> {
    handlers.iter().find(|status| status.name == handler.name.as_str())
}

/// Whether the handler runs something that an upload can replace.
fn has_component(status: &HandlerStatus) -> bool {
    status.version.is_some() && !status.watched
}

fn sync(args: &Options<'_>, config: &Config, handler: &Handler, status: Option<&HandlerStatus>) -> Synced {
    let version = status.and_then(|status| status.version.clone());
    let mut synced = Synced { handler: handler.name.to_string(), changed: false, version, error: None };
    match install(args, config, handler, &status.cloned().unwrap_or_default()) {
        Ok(None) => {}
        Ok(Some(version)) => (synced.changed, synced.version) = (true, Some(version)),
        Err(error) => synced.error = Some(format!("{error:#}")),
    }
    synced
}

/// Installs the component that `handler` names, and returns its digest; `None` if it runs already.
fn install(
    args: &Options<'_>,
    config: &Config,
    handler: &Handler,
    status: &HandlerStatus,
) -> anyhow::Result<Option<String>> {
    let (Handler { name, source, .. }, daemon) = (handler, args.daemon);
    let is_unverified = status.pinned.as_ref().is_some_and(|pin| config.lacks_signature(&status.source, pin));
    if handler.watch || status.signed.is_some() || is_current(source, status) && !is_unverified {
        return Ok(None);
    }
    let (component, bytes, provenance) = if let Source::Builtin(builtin) = source {
        let provenance = Provenance { reference: Some(source.to_string()), signer: None };
        (Component::get(source.clone(), None, None)?, crate::handler::builtin(builtin)?.to_vec(), provenance)
    } else {
        // The operator chose the source in the config, so only the signature rules for that source apply.
        let component = Component::get(source.clone(), Some(config), None)?;
        let (bytes, provenance) = (component.read()?, component.provenance().clone());
        (component, bytes, provenance)
    };
    // A registry's tag may have moved since the operator has read the grants.
    let digest = component.digest()?.to_string();
    if args.only.is_some_and(|only| only[name] != digest) {
        bail!("{source} has another component than was expected");
    }
    if !args.retry && upgrade::was_rolled_back(status, &component)? {
        bail!("{source} was rolled back: change `source`, or try it again with --retry");
    }
    if !handler.args.is_empty() && !crate::handler::anatomy(component.source())?.args.is_empty() {
        output::warn(&[format!("{name}: {HIDDEN_SCRIPT}")]);
    }
    if args.dry_run {
        return Ok(Some(digest));
    }

    let change = match upgrade::install(name, bytes, &provenance, daemon)? {
        HandlerChange { held: Some(held), .. } if args.approve => {
            daemon.send(&Approve { handler: name.clone(), version: held.version })?
        }
        HandlerChange { held: Some(held), .. } => bail!("{}or use --approve", super::held("", name.as_str(), &held)),
        change => change,
    };
    for trial in change.trials.iter().filter(|trial| trial.passed != Some(true)) {
        output::note(&format!("note: {name}: {}\n", printable(&trial.text)));
    }
    Ok(Some(change.version))
}

/// Whether the handler runs what `source` names, or will after the reload. A tag is not looked up again.
fn is_current(source: &Source, status: &HandlerStatus) -> bool {
    match source {
        Source::Builtin(_) => status.pinned.is_none() || status.source != source.to_string(),
        Source::File(_) => crate::handler::digest(source).is_ok_and(|it| Some(it.to_string()) == status.version),
        Source::Oci(wanted) => {
            let fetched = status.pinned.as_ref().and_then(|pinned| pinned.reference.as_ref()?.parse().ok());
            status.version.is_some() && fetched.is_some_and(|fetched| wanted.names(&fetched))
        }
    }
}

impl Report {
    fn lines(&self, dry_run: bool) -> String {
        let mut text = String::new();
        if self.reloaded {
            text += if dry_run { "the config would be reloaded\n" } else { "the config was reloaded\n" };
        }
        for Synced { handler, changed, version, error } in &self.handlers {
            let version = version.as_deref().unwrap_or_default();
            match error {
                Some(error) => {
                    let lines: Vec<_> = error.lines().map(printable).collect();
                    text += &format!("{handler} differs from the config: {}\n", lines.join("\n"));
                }
                None if *changed && dry_run => text += &format!("{handler} would run {version}\n"),
                None if *changed => text += &format!("{handler} now runs {version}\n"),
                None => {}
            }
        }
        text
    }
}
