//! `picored config export`: writes the shared files to standard output, and records their versions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context;
use picored_core::config::{Config, ConfigFile, shared};

use super::bundle::{self, Bundle};
use super::content::Content;
use super::history::Store;
use super::layout::{Layout, verify_protected};
use super::own_values::addresses::addressed;
use super::review::replaced_version;
use super::role;
use super::server::Server;
use crate::admin::{Reload, client};
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::cli::handler::waiting;
use crate::storage::config_file::{self, Sources};

/// Write the files that all servers share to standard output, for `picored config import`
///
/// The export has the main config, the shared drop-ins, the files that they name in /etc/picored, and the scripts that
/// they name in /usr/local. It includes the cluster's key and your tokens, so do not save it. It leaves out local.toml,
/// other drop-ins with this server's name or addresses, /etc/picored/local, and symlinks.
///
/// The command refuses a config with errors, and files that the daemon's user could change.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ssh web1 sudo picored config export |
    ssh web2 sudo picored config import --dry-run")]
pub(super) struct Args {
    /// This server's config
    #[arg(long, value_name = "FILE", default_value = config_file::USUAL)]
    config: PathBuf,
}

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let layout = Layout::of(&args.config)?;
    let sources = Sources::read(&layout.main)?;
    let config = sources.config()?;
    let mut bundle = Bundle::new(Server::here(&config));

    let mut named = layout.shared_paths(&config, &sources.files);
    named.retain(|path| !layout.is_compiled_program(path));
    bundle::verify_size(&named)?;

    for file in &sources.files {
        let path = Path::new(&file.name);
        if layout.is_own(file) {
            output::warn(left_behind(file, &config).as_slice());
            continue;
        }
        let content = Content::read(path)?.with_context(|| format!("{} has just been deleted", file.name))?;
        bundle.add(path, content)?;
    }
    for path in named {
        if let Some(content) = layout.read_shared(&path)? {
            bundle.add(&path, content)?;
        }
    }
    for path in layout.shared_secrets(&config, &sources.files) {
        if let (false, Ok(Some(content))) = (bundle.files.contains_key(&path), Content::read(&path)) {
            bundle.outside.insert(path, content.digest());
        }
    }
    for path in bundle.files.keys() {
        verify_protected(path, &config)?;
    }

    bundle.components = components(&Daemon::of(&layout.main));
    record(&mut bundle, &layout, &config, &sources.files)?;
    bundle.print()
}

/// Adds the exported versions to this server's history, and that history to `bundle`.
pub(super) fn record(
    bundle: &mut Bundle,
    layout: &Layout,
    config: &Config,
    files: &[ConfigFile],
) -> anyhow::Result<()> {
    let store = Store::lock(layout)?;
    let mut history = store.read()?;

    history.record_deletions();
    for (path, content) in &bundle.files {
        history.record(path, Some(content.digest()));
    }

    // Before the first push, only the daemon knows which applications this server had before the edit.
    let own = role::applications(files.iter().filter(|file| layout.is_own(file)));
    let shared = role::applications(files.iter().filter(|file| !layout.is_own(file)));
    if let Some(mut running) = running_applications(config, layout) {
        running.retain(|app| shared.contains(app) || !own.contains(app));
        history.record_applications(running);
    }
    history.record_applications(shared);
    history.record_values(&addressed(files.iter().filter(|file| !layout.is_own(file))));

    store.write(&history)?;
    bundle.history = history;
    Ok(())
}

/// An edited file differs from the running component too, but the push is about to install it.
fn components(daemon: &Daemon) -> BTreeMap<String, Option<String>> {
    let mut handlers = waiting::handlers(daemon);
    if handlers.iter().any(|handler| replaced_version(handler).is_some()) {
        let changes = daemon.send(&Reload::DryRun).map(|it| it.plan.changes).unwrap_or_default();
        handlers.retain(|it| it.held.is_none() && changes.iter().all(|change| change.name.as_ref() != Some(&it.name)));
    }
    handlers.iter().map(|handler| (handler.name.clone(), replaced_version(handler).cloned())).collect()
}

fn running_applications(config: &Config, layout: &Layout) -> Option<BTreeSet<String>> {
    let members = Daemon::of(&layout.main).ask(async |socket| client::members(&socket).await).ok()?;
    let own = members.into_iter().find(|member| member.name == config.node.name.as_str())?;
    Some(own.apps.into_iter().map(|app| app.name).collect())
}

/// A warning about a file that stays here, although the operator may expect it to travel.
fn left_behind(file: &ConfigFile, config: &Config) -> Option<String> {
    let path = Path::new(&file.name);
    if path.is_symlink() {
        return Some(format!("{} stays on {}, because it is a symlink", file.name, config.node.name));
    }

    let has_section = |key: &Vec<String>| key[0] == "handler" || key.get(2).is_some_and(|key| key == "check");
    let is_surprising = !shared::is_own_by_name(file) && file.keys().iter().any(has_section);
    is_surprising.then(|| {
        format!(
            "{} stays on {}, because it has that server's name or addresses. To share the rest, move those lines to {}",
            file.name,
            config.node.name,
            shared::LOCAL_DROP_IN
        )
    })
}
