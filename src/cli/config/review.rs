//! Finds out whether a plan can work, and what it needs from the daemon, before any file is replaced.
//!
//! The new files are tested under other paths, in a directory that only root can read. No command or check of the export is
//! run, and no secret is sent anywhere. A new component only describes itself, in the daemon's sandbox.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use picored_core::config::diff::{self, Subject};
use picored_core::config::{Config, ConfigFile, SecretSource, shared};
use picored_core::types::status::{HandlerStatus, Status};

use super::bundle::Bundle;
use super::content::{self, Change};
use super::named;
use super::plan::Plan;
use crate::admin::Reload;
use crate::admin::client::{self, ClientError};
use crate::apply;
use crate::cli::common::client::Daemon;
use crate::cli::common::named_files;
use crate::cli::handler::sync::{self, Candidate};
use crate::handler::read_action_secrets;
use crate::storage::config_file::Sources;
use crate::storage::state_dir::cluster_keys;

/// What an import needs from the daemon.
pub(super) struct Review {
    /// The daemon's status, unless it is stopped.
    pub(super) status: Option<Status>,
    /// The differences from the config that the daemon runs, which include edits that were not reloaded.
    pub(super) reload: diff::Plan,
    /// The components that would be installed or approved.
    pub(super) components: Vec<Candidate>,
    /// The handlers that will still run another component than on the source.
    pub(super) other_versions: Vec<String>,
    /// The managed files and actions that the new config would leave unusable here.
    pub(super) warnings: Vec<String>,
}

impl Review {
    /// `overwrite` allows a key file that has nothing in common with the present one.
    pub(super) fn new(
        plan: &Plan,
        bundle: &Bundle,
        daemon: &Daemon,
        staging: PathBuf,
        overwrite: bool,
    ) -> anyhow::Result<Self> {
        let staging = Staging::new(staging, plan)?;
        let staged = staging.config(plan).map_err(|error| staging.unstaged(&error))?;
        let has_new_keys = has_new_keys(plan, &staged, overwrite).map_err(|error| staging.unstaged(&error))?;

        let warnings = staging.new_warnings(plan, &staged);

        let mut reload = diff::diff(&plan.before, &plan.after, &Default::default());
        let Some((status, handlers)) = ask(daemon)? else {
            return Ok(Self { status: None, reload, components: Vec::new(), other_versions: Vec::new(), warnings });
        };

        match daemon.send(&Reload::DryRun) {
            Ok(pending) => {
                reload.restart.extend(pending.plan.restart);
                reload.changes.extend(pending.plan.changes);
            }
            Err(error) if plan.changes.is_empty() => return Err(error),
            // The new files may be the cure.
            Err(_) => {}
        }
        reload.restart.sort();
        reload.restart.dedup();
        refuse_unsafe_restart(&reload, has_new_keys)?;

        let components =
            components(daemon, plan, &staged, &handlers, &reload).map_err(|error| staging.unstaged(&error))?;
        let other_versions = other_versions(bundle, &handlers, &components, &reload);
        Ok(Self { status: Some(status), reload, components, other_versions, warnings })
    }

    /// The keys that change in this application or handler, if it changes at all.
    pub(super) fn changed_keys(&self, what: Subject, name: &str) -> Option<Vec<&str>> {
        changed_keys(&self.reload, what, name)
    }
}

fn changed_keys<'p>(reload: &'p diff::Plan, what: Subject, name: &str) -> Option<Vec<&'p str>> {
    let changes: Vec<_> =
        reload.changes.iter().filter(|it| it.what == what && it.name.as_deref() == Some(name)).collect();
    (!changes.is_empty()).then(|| changes.iter().flat_map(|change| &change.keys).map(String::as_str).collect())
}

fn ask(daemon: &Daemon) -> anyhow::Result<Option<(Status, Vec<HandlerStatus>)>> {
    let status = daemon.ask(async |socket| match client::status(&socket).await {
        Err(ClientError::Missing(_) | ClientError::NobodyListens(_)) => Ok(None),
        answer => answer.map(|node| Some(node.status)),
    })?;
    status.map(|status| Ok((status, sync::loaded_handlers(daemon)?))).transpose()
}

/// A reload refuses keys that would cut the server off, but a restart applies them unchecked.
fn refuse_unsafe_restart(reload: &diff::Plan, has_new_keys: bool) -> anyhow::Result<()> {
    ensure!(
        reload.restart.iter().all(|key| key != "cluster.name"),
        "a new name for the cluster needs an edit and a restart on each server"
    );

    let is_of_keys =
        |change: &diff::Change| change.what == Subject::Cluster && change.keys.iter().any(|key| key == "keys");
    ensure!(
        !reload.needs_restart() || !(has_new_keys || reload.changes.iter().any(is_of_keys)),
        "{} needs a restart, which is not safe with a changed cluster key: push one of the two changes first",
        reload.restart.join(", ")
    );
    Ok(())
}

fn has_new_keys(plan: &Plan, staged: &Config, overwrite: bool) -> anyhow::Result<bool> {
    let new = cluster_keys(staged.cluster.key_file.as_deref())?.fingerprints();
    let Ok(old) = cluster_keys(plan.before.cluster.key_file.as_deref()) else { return Ok(true) };
    ensure!(
        overwrite || new.can_talk_to(old.fingerprints()),
        "the new cluster key would cut this server off from those that still have the old one. Rotate it in three pushes: see \
         `picored help rare-tasks.rotate-the-cluster-key`. If this server has missed a step, return to that step on the \
         source. If it was down during a whole rotation, add --overwrite"
    );
    Ok(new != old.fingerprints())
}

fn components(
    daemon: &Daemon,
    plan: &Plan,
    staged: &Config,
    running: &[HandlerStatus],
    reload: &diff::Plan,
) -> anyhow::Result<Vec<Candidate>> {
    let mut components = Vec::new();
    for (handler, written) in staged.handlers.iter().zip(&plan.after.handlers) {
        let status = running.iter().find(|status| status.name == handler.name.as_str());
        let is_changed = changed_keys(reload, Subject::Handler, handler.name.as_str()).is_some();
        let has_new_file = handler.source != written.source;
        components.extend(sync::candidate(daemon, staged, handler, status, is_changed || has_new_file)?);
    }
    Ok(components)
}

/// `handler upgrade` and `handler rollback` change a handler without touching a file, so no push makes the servers agree.
fn other_versions(bundle: &Bundle, running: &[HandlerStatus], new: &[Candidate], reload: &diff::Plan) -> Vec<String> {
    let is_changing = |name: &str| {
        new.iter().any(|it| it.handler.as_str() == name) || changed_keys(reload, Subject::Handler, name).is_some()
    };
    let differs = |status: &&HandlerStatus| {
        let own = replaced_version(status);
        let theirs = bundle.components.get(&status.name);
        theirs.is_some_and(|theirs| theirs.as_ref() != own && *theirs != status.version) && !is_changing(&status.name)
    };
    running.iter().filter(differs).map(|status| status.name.clone()).collect()
}

/// The component that a handler runs in place of the one that its config names.
pub(super) fn replaced_version(status: &HandlerStatus) -> Option<&String> {
    status.version.as_ref().filter(|_| status.lock.differs_from_config && status.signed.is_none())
}

/// Copies of the new named files, which are deleted with this value.
struct Staging {
    directory: PathBuf,
    /// The real paths of the copies.
    paths: Vec<PathBuf>,
}

impl Staging {
    fn new(directory: PathBuf, plan: &Plan) -> anyhow::Result<Self> {
        // An import that was killed has left its copies.
        let _ = fs::remove_dir_all(&directory);
        let mut staging = Self { directory, paths: Vec::new() };

        let is_config = |path: &Path| plan.files.iter().any(|file| Path::new(&file.name) == path);
        let mut copies = Vec::new();
        for change in plan.changes.iter().filter(|change| change.new.is_some() && !is_config(&change.path)) {
            copies.push(Change { path: staging.place_of(&change.path), ..change.clone() });
            staging.paths.push(change.path.clone());
        }
        content::write(&copies, &BTreeMap::new())?;
        Ok(staging)
    }

    fn place_of(&self, path: &Path) -> PathBuf {
        format!("{}{}", self.directory.display(), path.display()).into()
    }

    /// The new config with the paths of the copies.
    ///
    /// # Errors
    /// If a file that it names is missing or unusable.
    fn config(&self, plan: &Plan) -> anyhow::Result<Config> {
        let config = Sources::of(plan.files.iter().map(|file| self.redirected(file)).collect()).config()?;

        let known = named::programs(&plan.before);
        let missing = named::programs(&config).into_iter().filter(|path| !path.exists() && !known.contains(path));
        let mut problems: Vec<_> =
            missing.map(|path| format!("the program {} is missing: install it", path.display())).collect();

        // Only the daemon has its environment and its credentials. Its reload tests those secrets.
        if config.secrets.values().all(|source| matches!(source, SecretSource::File(_))) {
            problems.extend(named_files::problems(&config, &mut Vec::new()));
        }
        if !problems.is_empty() {
            bail!("the new config cannot be used on this server\n{}", problems.join("\n"));
        }
        Ok(config)
    }

    fn new_warnings(&self, plan: &Plan, staged: &Config) -> Vec<String> {
        let main = Path::new(&plan.files[0].name);
        let daemon = plan.before.node.state_dir.metadata().map_or(0, |state| state.uid());
        let inspect = |config| apply::inspect(main, config, daemon, read_action_secrets);

        let known = inspect(&plan.before);
        let warnings = inspect(staged).into_iter().map(|it| it.replace(&*self.directory.to_string_lossy(), ""));
        // Another user cannot reach the copy of a script, although it will reach the real one.
        let is_of_copy = |warning: &String| self.paths.iter().any(|path| warning.contains(&*path.to_string_lossy()));
        warnings.filter(|warning| !known.contains(warning) && !is_of_copy(warning)).collect()
    }

    fn redirected(&self, file: &ConfigFile) -> ConfigFile {
        shared::with_paths(file, |named| self.paths.iter().find(|path| *path == named).map(|path| self.place_of(path)))
    }

    /// `error` with the real paths.
    fn unstaged(&self, error: &anyhow::Error) -> anyhow::Error {
        anyhow::anyhow!(format!("{error:#}").replace(&*self.directory.to_string_lossy(), ""))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}
