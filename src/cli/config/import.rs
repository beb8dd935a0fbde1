//! `picored config import`: makes this server's shared files those of an export, and puts them into force.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use picored_core::types::name::AppName;

use super::access::AccessRules;
use super::bundle::Bundle;
use super::history::{History, Store};
use super::layout::Layout;
use super::plan::{Permissions, Plan};
use super::review::Review;
use super::role::Role;
use super::{activate, drafts, handlers, publishers, report};
use crate::cli::common::client::Daemon;
use crate::cli::common::interrupts::Interrupts;
use crate::cli::common::output;
use crate::cli::common::runtime::runtime;
use crate::cli::common::service::has_service;
use crate::storage::config_file;

/// Apply the output of `picored config export` on this server
///
/// The command reads the export from standard input, replaces the files that differ, and reloads the daemon. If a change
/// needs a restart, it restarts the service and waits for the join. The server keeps its own name, addresses, seeds, tags
/// and priorities, which the command saves in local.toml where necessary.
///
/// Before the reload, the daemon tries each changed check. Afterwards, each changed DNS handler makes a dry run. If one of
/// them worked before and fails now, or if the reload or the restart fails, the old files are restored, and the exit
/// code is 1. Once the export has arrived, the command finishes even if the connection is lost.
///
/// With --dry-run, the last line is `plan: ID`, or `plan: none` if there is nothing to do. A handler's new component is
/// installed and approved only if you pass that ID to --plan.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ssh web1 sudo picored config export |
    ssh web2 sudo picored config import")]
pub(super) struct Args {
    /// Only show the differences, and test whether the new config is valid here
    #[arg(long)]
    dry_run: bool,
    /// Change nothing unless the changes are those of the dry run that printed this ID
    #[arg(long, value_name = "ID", conflicts_with = "dry_run")]
    plan: Option<String>,
    /// Also replace files that were edited on this server, secrets that the source has never had, and a cluster key that has
    /// missed a rotation
    #[arg(long)]
    overwrite: bool,
    /// Add this application although the two servers had different ones before your edit; may be repeated
    #[arg(long, value_name = "APP")]
    add: Vec<AppName>,
    /// This server's config
    #[arg(long, value_name = "FILE", default_value = config_file::USUAL)]
    config: PathBuf,
}

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let layout = Layout::of(&args.config)?;
    let bundle = Bundle::read()?;
    let store = Store::lock(&layout)?;
    let mut history = store.read()?;
    drafts::remove(&layout, &bundle)?;

    let daemon = Daemon::of(&layout.main);
    let plan = Plan::new(&bundle, &layout, &history, &Permissions { overwrite: args.overwrite, added: &args.add })?;
    let review = Review::new(&plan, &bundle, &daemon, store.staging(), args.overwrite)?;
    match &review.status {
        Some(status) => publishers::refuse_abandoned(&plan, status)?,
        None => AccessRules::new(&layout, &bundle.directories, &plan.before, &plan.after)?
            .verify_readable(|path| plan.changes(path))?,
    }

    let id = report::plan_id(&bundle, &plan, &review);
    if args.dry_run {
        activate::try_present_checks(&plan, &review, &layout, &daemon)?;
        return output::print(&format!("{}plan: {id}\n", report::text(&plan, &review, &layout)));
    }

    match &args.plan {
        Some(reviewed) => ensure!(
            *reviewed == id || id == report::EMPTY_PLAN,
            "nothing was changed, because this server has changed since the dry run: push again"
        ),
        None => {
            ensure!(
                review.components.is_empty(),
                "nothing was changed, because a handler has a new component. Read its grants with --dry-run, and then add \
                 --plan with the ID of that run"
            );
            output::print(&report::text(&plan, &review, &layout))?;
        }
    }

    // From here on, a signal would leave files that nobody has tested.
    let _interrupts = runtime()?.block_on(async { Interrupts::new() })?;
    // The daemon reads some files only at a reload, and cannot tell beforehand that they have changed.
    let is_applied = id == report::EMPTY_PLAN && history.applied == Some(bundle.digest());
    let mut summary = match is_applied {
        true => "up to date".to_owned(),
        false => activate::run(&plan, &review, &layout, &daemon)?,
    };

    let mut exceptions: Vec<_> = plan.left_out.iter().map(|path| path.display().to_string()).collect();
    exceptions.extend(plan.old_handlers.iter().map(|name| format!("the handler {name}")));
    if !exceptions.is_empty() {
        summary += &format!(", except for {}", exceptions.join(", "));
    }
    if !review.other_versions.is_empty() {
        let handlers = review.other_versions.join(", ");
        summary += &format!(", but {handlers} runs another component than on {}", bundle.source.name);
    }

    record(&mut history, &bundle, &plan);
    store.write(&history).context("the new config is in force, but is not recorded")?;

    let mut line = String::new();
    output::add_line(&mut line, &format!("{}: {summary}", plan.after.node.name));
    output::print(&line)?;

    let is_source = plan.after.node.name.as_str() == bundle.source.name;
    let awaits_restart = review.reload.needs_restart() && !has_service(&layout.main);
    if is_source && review.status.is_some() && !awaits_restart {
        handlers::verify_in_force(&layout, &plan.files, &daemon)?;
    }
    Ok(())
}

fn record(history: &mut History, bundle: &Bundle, plan: &Plan) {
    for path in &plan.synced {
        history.inherit(&bundle.history, path);
    }
    // A server with other applications must not pass for one that once had the source's.
    if plan.role == Role::Same {
        history.inherit_content(&bundle.history);
    }
    history.applied = Some(bundle.digest());
}
