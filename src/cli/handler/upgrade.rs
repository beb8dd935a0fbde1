//! `picored handler upgrade`: replaces the component of a handler on a running node.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use picored_core::config::{Config, Handler, Reference, Signers, Source};
use picored_core::types::name::HandlerName;
use picored_core::types::status::{HandlerStatus, PinStatus};

use super::cluster::{ClusterArgs, SectionArgs};
use super::component::{Component, parse};
use super::script_text;
use super::verify::minisign_keys;
use crate::admin::client::{self};
use crate::admin::{HandlerChange, Provenance, ReadBase, Upgrade};
use crate::cli::common::client::Daemon;
use crate::cli::common::interrupts::unless_interrupted;
use crate::cli::common::output;
use crate::handler::anatomy;

/// How often a daemon that has just started is asked whether its handlers are loaded.
const POLL: Duration = Duration::from_millis(200);

/// A rehearsal ends at the first write, and a probation can pass without any.
pub(super) const SUGGEST_DRILL: &str = "to test a real failover once all servers run it: picored drill\n";

/// Replace the component of a handler while the daemon runs
///
/// The daemon first checks and compiles the new component, and a DNS handler rehearses a removal. If that fails, the old
/// component keeps running, and you see the reason. Otherwise the new component takes over between two runs. It is then
/// on probation: if it fails, the previous version comes back.
///
/// A script is also tried with made-up events. The command prints the result, but a crash there does not stop the
/// upgrade.
///
/// If the new component imports more or asks for more than the old one, it waits for `picored handler approve`.
///
/// A component from a registry must have the signature that [[registry]] in the config requires. If you replace such a
/// component with a file, the file must be signed too. Put its minisign signature beside it, as FILE.minisig.
///
/// With --cluster, all servers change together, and all go back if the new version fails. The handler's section stays
/// as it is, except for what your flags change. Leave out the component to change only the section.
///
/// The exit code is 1 if the new component does not run, or does not run yet.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler upgrade dns ./dns-powerdns.wasm
  picored handler upgrade dns oci://ghcr.io/acme/dns:1.1
  picored handler upgrade hook --cluster --ssh root@web1 --set channel=night")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    /// The component: a file, or oci://REGISTRY/REPOSITORY:TAG
    #[arg(value_name = "FILE|REFERENCE", required_unless_present = "signed")]
    source: Option<String>,
    #[command(flatten)]
    daemon: Daemon,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    flags: SectionArgs,
}

pub(super) fn run(Args { name, source, daemon, cluster, flags }: &Args) -> anyhow::Result<ExitCode> {
    let Some(source) = source.as_ref().filter(|_| !cluster.is_set()) else {
        return cluster.open(name, daemon)?.upgrade(source.as_deref(), flags);
    };
    let (config, source) = (daemon.config()?, parse(source)?);
    let demanded = match &config {
        Some(config) => demanded(config, name, daemon)?,
        None if matches!(source, Source::Oci(_)) || may_demand(&running(name, daemon)?) => {
            bail!("the server's config says which signature is required: name the config with --config")
        }
        None => None,
    };
    let component = Component::get(source, config.as_ref(), demanded.as_ref())?;
    send(name, &component, daemon)
}

/// The handler's status on the running node. If the node lacks the handler, the upload reports that.
fn running(name: &HandlerName, daemon: &Daemon) -> anyhow::Result<HandlerStatus> {
    Ok(loaded_handlers(daemon, |handler| handler.name == name.as_str())?.pop().unwrap_or_default())
}

/// The selected handlers, once the daemon has tried to load each. Compilations have a time limit.
pub(super) fn loaded_handlers(
    daemon: &Daemon,
    is_selected: impl Fn(&HandlerStatus) -> bool,
) -> anyhow::Result<Vec<HandlerStatus>> {
    daemon.ask(async |socket| {
        loop {
            let mut handlers = client::handlers(&socket).await?;
            handlers.retain(&is_selected);
            if handlers.iter().all(|handler| !handler.state.is_empty()) {
                return Ok(handlers);
            }
            tokio::time::sleep(POLL).await;
        }
    })
}

/// The origins of the handler's component: its source, and the reference that was installed over it.
fn origins(handler: &HandlerStatus) -> impl Iterator<Item = &String> {
    let installed = handler.pinned.as_ref().and_then(|pinned| pinned.reference.as_ref());
    std::iter::once(&handler.source).chain(installed)
}

/// Whether the handler runs a file that had to be signed because it replaced a component from a registry.
fn is_signed_file(handler: &HandlerStatus) -> bool {
    handler.pinned.as_ref().is_some_and(|PinStatus { reference, signer }| {
        signer.is_some() && reference.as_ref().is_some_and(|origin| origin.starts_with("file:"))
    })
}

/// Whether a config may require a signature of the handler's next component.
fn may_demand(handler: &HandlerStatus) -> bool {
    is_signed_file(handler) || origins(handler).any(|origin| origin.starts_with("oci:"))
}

/// The signers that a replacement needs, which are those required of the component that it replaces.
pub(super) fn demanded(config: &Config, name: &HandlerName, daemon: &Daemon) -> anyhow::Result<Option<Signers>> {
    let running = running(name, daemon)?;
    let own = config.handlers.iter().find(|handler| handler.name == *name).map(|handler| handler.source.to_string());
    let demand = |origin: &String| {
        let reference: Reference = origin.parse().ok()?;
        config.registry(&reference).require
    };
    Ok(match own.iter().chain(origins(&running)).find_map(demand) {
        // Which registry it was for is not known any more.
        None if is_signed_file(&running) => minisign_keys(Some(config)).ok(),
        demanded => demanded,
    })
}

/// Uploads the component, and prints the result.
pub(super) fn send(name: &HandlerName, component: &Component, daemon: &Daemon) -> anyhow::Result<ExitCode> {
    let bytes = component.read()?;
    if was_rolled_back(&running(name, daemon)?, component)? {
        output::warn(&[format!("{} was rolled back before, and is installed again", component.shown())]);
    }
    warn_about_args(name, component, daemon);
    show_change(name, &install(name, bytes, component.provenance(), daemon)?, daemon)
}

/// Prints the result of an upgrade or an approval.
pub(super) fn show_change(name: &HandlerName, change: &HandlerChange, daemon: &Daemon) -> anyhow::Result<ExitCode> {
    let code = super::show(change, daemon.json)?;
    let is_replaced = change.before.as_ref().is_some_and(|before| *before != change.version);
    if is_replaced && !daemon.json && running(name, daemon).is_ok_and(|it| it.role.publishes && it.run_on == "one") {
        output::print(SUGGEST_DRILL)?;
    }
    Ok(code)
}

/// Warns if the handler's section has `args`, which take the place of a script in `component`.
fn warn_about_args(name: &HandlerName, component: &Component, daemon: &Daemon) {
    // If the daemon does not answer or the file is unfit, the upload says so.
    let section = daemon.send(&ReadBase { handler: name.clone() }).ok().and_then(|base| base.section);
    if section.is_some_and(|text| Handler::parse_section(&text).is_ok_and(|section| !section.args.is_empty())) {
        let has_script = anatomy(component.source()).is_ok_and(|found| !found.args.is_empty());
        output::warn(&script_text::warnings_about_args(component.provenance().signer.is_some(), has_script));
    }
}

/// Whether the node has rolled this component back.
pub(super) fn was_rolled_back(handler: &HandlerStatus, component: &Component) -> anyhow::Result<bool> {
    let Some(rolled_back) = &handler.lock.rolled_back else { return Ok(false) };
    Ok(rolled_back.version == component.digest()?.to_string())
}

/// Uploads a component. A downgrade is announced before it happens.
pub(super) fn install(
    name: &HandlerName,
    bytes: Vec<u8>,
    provenance: &Provenance,
    daemon: &Daemon,
) -> anyhow::Result<HandlerChange> {
    let socket = daemon.socket()?;
    let upload = |no_downgrade| {
        let command = Upgrade { handler: name.clone(), provenance: provenance.clone(), no_downgrade };
        unless_interrupted(async { Ok(client::upload(&socket, &command, bytes.clone()).await) })
    };
    match upload(true)? {
        Ok(HandlerChange { downgrade: Some([old, new]), .. }) => {
            output::warn(&[format!("{name} is about to be downgraded from {old} to {new}")]);
        }
        change => return Ok(change?),
    }
    Ok(upload(false)??)
}
