//! Chooses the owner, group and mode of each file that a server receives.
//!
//! Those of the source are not enough. Its daemon may read a token through an ACL, or through a group that the receiver lacks,
//! and the receiver would then not start. Or only a directory protects the token there, and here every user could read it.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::bail;
use picored_core::config::Config;

use super::content::{Access, Directories};
use super::daemon_user::{self, DaemonUser};
use super::layout::Layout;
use super::named;
use crate::sys::shell::shell_word;

const READ: u32 = 0o4;
const EXECUTE: u32 = 0o1;
const EXECUTABLE: u32 = 0o111;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// The rules for a server that goes from one config to another.
pub(super) struct AccessRules<'a> {
    layout: &'a Layout,
    /// The directories as the source has them.
    directories: &'a Directories,
    daemon: Option<DaemonUser>,
    has_dynamic_user: bool,
    secrets: BTreeSet<PathBuf>,
    /// The named files without which the daemon does not start.
    required: BTreeSet<PathBuf>,
    /// Those of them that it has not needed so far.
    newly_required: BTreeSet<PathBuf>,
    check_programs: BTreeSet<PathBuf>,
    /// Those programs, their arguments, and the other files of checks.
    check_files: BTreeSet<PathBuf>,
}

impl<'a> AccessRules<'a> {
    pub(super) fn new(
        layout: &'a Layout,
        directories: &'a Directories,
        before: &Config,
        after: &Config,
    ) -> anyhow::Result<Self> {
        let mut secrets = named::secrets(after);
        secrets.extend(after.cluster.key_file.clone());
        let required = named::read_by_daemon(after);
        let check_files = after.apps.iter().flat_map(|app| named::of_check(&app.check)).map(Path::to_owned).collect();

        Ok(Self {
            layout,
            directories,
            daemon: DaemonUser::find(before, &layout.main)?,
            has_dynamic_user: daemon_user::is_dynamic(before),
            secrets,
            newly_required: &required - &named::read_by_daemon(before),
            required,
            check_programs: &named::programs(after) & &check_files,
            check_files,
        })
    }

    /// For a file that has `theirs` on the source, and `old` here.
    ///
    /// An old file keeps its owner and mode, which let this server's daemon read it, unless it is open to more users or lacks
    /// the right to run. Otherwise a new token could land in a file that every user can read.
    pub(super) fn of_file(&self, path: &Path, theirs: &Access, old: Option<&Access>) -> Access {
        let Some(old) = old else { return self.of_new_file(path, theirs) };

        // The group of an action's secret may be the daemon's, and the operator may just have closed it on the source.
        let is_of_action = self.secrets.contains(path) && !self.required.contains(path);
        let has_other_readers =
            is_of_action && old.mode & GROUP != 0 && (theirs.mode & GROUP == 0 || old.group != theirs.group);
        let is_wider = has_other_readers || old.mode & !self.with_protection(path, theirs).mode & OTHERS != 0;
        let cannot_run = theirs.mode & !old.mode & EXECUTABLE != 0;
        let is_unreadable = self.newly_required.contains(path) && self.is_denied(path);
        if is_wider || cannot_run || is_unreadable { self.of_new_file(path, theirs) } else { old.clone() }
    }

    pub(super) fn of_new_file(&self, path: &Path, theirs: &Access) -> Access {
        if self.secrets.contains(path) {
            return self.of_secret(path, theirs);
        }

        let access = self.with_protection(path, theirs);
        match (&self.daemon, self.rights_of_daemon(path, theirs)) {
            (Some(daemon), Some(rights)) => daemon.granted(&access, rights),
            _ => access,
        }
    }

    fn of_secret(&self, path: &Path, theirs: &Access) -> Access {
        let is_for_daemon = self.required.contains(path);
        if is_for_daemon && self.has_dynamic_user {
            return theirs.clone();
        }
        if is_for_daemon && let Some(daemon) = &self.daemon {
            return Access { mode: 0o640, owner: Some("root".to_owned()), group: Some(daemon.group.clone()) };
        }

        // An action's secret must stay outside the daemon, so its group gains nothing from a directory that is more open here.
        let admits_group = |closed: &Access| closed.group == theirs.group && closed.mode & EXECUTE << 3 != 0;
        let removed = if self.closed_directories(path).all(admits_group) { OTHERS } else { GROUP | OTHERS };
        Access { mode: theirs.mode & !removed, ..theirs.clone() }
    }

    fn rights_of_daemon(&self, path: &Path, theirs: &Access) -> Option<u32> {
        if self.check_programs.contains(path) {
            return Some(READ | EXECUTE);
        }
        if self.layout.is_config(path) || self.required.contains(path) {
            return Some(READ);
        }

        // A check may pass a file to sudo that only root reads. An ACL shows in the group's bits.
        let of_group = theirs.mode >> 3 & (READ | EXECUTE);
        (self.check_files.contains(path) && of_group != 0).then_some(of_group)
    }

    /// `theirs`, limited to the users that can reach the file on the source, if every user could reach it here.
    fn with_protection(&self, path: &Path, theirs: &Access) -> Access {
        let Some(closed) = self.closed_directories(path).next() else { return theirs.clone() };
        if path.ancestors().skip(1).any(|directory| self.is_closed_here(directory)) {
            return theirs.clone();
        }

        let of_members = if closed.group == theirs.group { theirs.mode >> 3 } else { theirs.mode };
        let of_group = if closed.mode & EXECUTE << 3 == 0 { 0 } else { of_members & (READ | EXECUTE) };
        Access { mode: theirs.mode & 0o700 | of_group << 3, owner: theirs.owner.clone(), group: closed.group.clone() }
    }

    /// The directories above `path` that other users cannot enter on the source, from the innermost.
    fn closed_directories(&self, path: &Path) -> impl Iterator<Item = &Access> {
        let above = path.ancestors().skip(1).filter_map(|directory| self.directories.get(directory));
        above.filter(|access| access.mode & EXECUTE == 0)
    }

    fn is_closed_here(&self, directory: &Path) -> bool {
        let present = directory.metadata().ok().map(|found| found.mode());
        let mode = present.or_else(|| self.directories.get(directory).map(|access| access.mode));
        mode.is_some_and(|mode| mode & EXECUTE == 0)
    }

    /// The directories as they are created if they are missing. The daemon can enter those that lead to one of its `files`.
    pub(super) fn of_directories<'p>(&self, files: impl Iterator<Item = (&'p Path, &'p Access)>) -> Directories {
        let mut directories = self.directories.clone();
        let Some(daemon) = &self.daemon else { return directories };

        for (path, _) in files.filter(|(path, access)| self.rights_of_daemon(path, access).is_some()) {
            // The daemon lists the directory of the drop-ins.
            let rights = if self.layout.is_config(path) { READ | EXECUTE } else { EXECUTE };
            for directory in path.ancestors().skip(1) {
                directories.entry(directory.to_owned()).and_modify(|access| *access = daemon.granted(access, rights));
            }
        }
        directories
    }

    /// Fails if the daemon could not read a file that it newly needs. A running daemon tests that itself, but a stopped one
    /// would only find out at its next start. The files for which `is_written` holds get the right access anyway.
    pub(super) fn verify_readable(&self, is_written: impl Fn(&Path) -> bool) -> anyhow::Result<()> {
        let Some(daemon) = &self.daemon else { return Ok(()) };

        for path in self.newly_required.iter().filter(|path| path.is_absolute()) {
            let steps: Vec<_> = path.ancestors().skip(usize::from(is_written(path))).collect();
            let Some(obstacle) = steps.into_iter().rev().find(|step| daemon.is_denied(step)) else { continue };

            let word = shell_word(obstacle);
            let rights = if obstacle.is_dir() { "g+x" } else { "g+r" };
            bail!(
                "picored would not start, because its user could not read {}: run `chgrp {} {word} && chmod {rights} {word}`",
                path.display(),
                daemon.group
            );
        }
        Ok(())
    }

    fn is_denied(&self, path: &Path) -> bool {
        self.daemon.as_ref().is_some_and(|daemon| daemon.is_denied(path))
    }
}
