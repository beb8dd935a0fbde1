//! `picored handler add`: fetches the component that a handler's section names in a registry, shows it, and sends it to
//! the node, which fetches nothing itself.

use std::process::ExitCode;

use anyhow::{Context, bail};
use picored_core::config::{Handler, Reference, RunOn, Source};
use picored_core::types::name::HandlerName;

use super::cluster::{ClusterArgs, SectionArgs};
use super::component::{Component, parse};
use super::{inspect, running, section, upgrade};
use crate::cli::common::client::Daemon;
use crate::cli::common::{output, reads};
use crate::handler::Description;
use crate::terminal::Screen;

/// Fetch a handler's component from a registry, and run it on this server
///
/// The command fetches REFERENCE, or else the component that the handler's `source` names. If [[registry]] in the
/// config requires a signature, a component without that signature is refused. You then see what the component asks
/// for, and what the config grants. The component never gets more than the config grants.
///
/// If the config has no section for this handler yet, the command installs nothing. Instead, it prints a section on
/// standard output that grants exactly what the component asks for. Read that section, complete it, and add it to the
/// config.
///
/// With --cluster, all servers get the handler, and you need not edit any config. The command builds the narrowest
/// possible section from what the component asks for and from your flags. It shows you that section, and asks before it
/// signs the order.
///
/// The exit code is 1 if the server does not run the component afterwards.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler add dns
  picored handler add dns oci://ghcr.io/acme/dns:1.0
  picored handler add hook oci://ghcr.io/acme/hook:1.0 --cluster \\
    --ssh root@web1 --set url=https://ops.example.org/hook")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    /// The component: oci://REGISTRY/REPOSITORY:TAG, or a file
    reference: Option<String>,
    #[command(flatten)]
    daemon: Daemon,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    flags: SectionArgs,
    /// Confirm that the component's GET requests only read, so that each server verifies its token with them
    #[arg(long, requires = "signed", conflicts_with = "section")]
    mark_reads: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let Args { name, reference, daemon, cluster, flags, mark_reads } = args;
    if cluster.is_set() {
        return cluster.open(name, daemon)?.add(reference.as_deref(), flags, *mark_reads);
    }
    let config = daemon.config()?.with_context(|| {
        format!("there is no config at {}: name it with --config", crate::storage::config_file::USUAL)
    })?;
    let known = config.handlers.iter().find(|handler| handler.name == *name);
    let source = match (reference, known) {
        (Some(reference), _) => match parse(reference)? {
            // The daemon reads the section, and its working directory is different.
            Source::File(path) => Source::File(std::path::absolute(path)?),
            source => source,
        },
        (None, Some(Handler { source: source @ Source::Oci(_), .. })) => source.clone(),
        (None, Some(Handler { source, .. })) => {
            bail!("the component of {name} comes from {source}: there is nothing to fetch")
        }
        (None, None) => {
            bail!("the config has no handler {name}: add the component's reference to this command, oci://...")
        }
    };
    // Without a section in the config, the component is only shown and replaces nothing.
    let demanded = known.map(|_| upgrade::demanded(&config, name, daemon)).transpose()?.flatten();
    let component = Component::get(source, Some(&config), demanded.as_ref())?;
    if let Some(Source::Oci(pinned)) = known.map(|handler| &handler.source)
        && let Some(Ok(fetched)) = component.provenance().reference.as_ref().map(|it| it.parse::<Reference>())
        && let Some(digest) = fetched.digest()
        && fetched == pinned.pinned(*digest)
        && !pinned.names(&fetched)
    {
        bail!(
            "the config pins {name} to {pinned}, but the tag now names {fetched}: read what that asks for, then change `source`"
        )
    }
    let Some(handler) = known else {
        let (report, described) = inspect::look(&inspect::nothing_granted(), &component, None)?;
        let description = described.map_err(anyhow::Error::msg)?;
        let section = section::granting(name, component.shown(), &description, &config);
        if daemon.json {
            output::print_json(&serde_json::json!({ "handler": name.as_str(), "section": section }))?;
        } else {
            output::note(&(report.view().render(Screen::stderr().layout()) + "\n"));
            output::print(&section)?;
        }
        let then = if matches!(parse(component.shown())?, Source::Oci(_)) {
            format!(", then `picored handler add {name}`")
        } else {
            String::new()
        };
        bail!("the config has no handler {name}: add the section above to it, then run `picored reload`{then}")
    };
    if daemon.json {
        return upgrade::send(name, &component, daemon);
    }

    let approved = running::locked(&config, handler).with_approvals(handler.clone());
    let (report, described) = inspect::look(&approved, &component, Some(&config.shared_output()))?;
    output::show(&report.view())?;
    let description = described.map_err(anyhow::Error::msg)?;

    let code = upgrade::send(name, &component, daemon)?;
    if let Some(lines) = unmarked_reads(&approved, &description) {
        // An approval counts only for the grants that it has shown.
        output::print(if code == ExitCode::SUCCESS { "\n" } else { "\nAfter the approval, one step is left.\n" })?;
        output::show(&reads::view(name.as_str(), &lines, false))?;
    }
    Ok(code)
}

/// The lines that the section lacks, if another server may have to take the handler over.
fn unmarked_reads(handler: &Handler, description: &Description) -> Option<String> {
    let section = handler.described(&description.wants, description.defaults).ok()?;
    let is_publisher = !description.is_notifier && section.is_publisher_if(description.defaults.is_failover);
    section.lines_to_mark_reads().filter(|_| is_publisher && section.run_on == RunOn::One)
}
