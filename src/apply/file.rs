//! Changes a managed file: back up, replace, check, reload, and roll back on failure.
//!
//! The backup is also the only record that recovery needs. It is durable before the file changes, and is removed once
//! the service has loaded the file that is on disk. So a backup that exists means that a reload is owed, and a file that
//! differs from its backup may be unchecked. A text that failed its reload is recorded as a [`Rejection`], and only a
//! recovery run may try it again. Called by `server`, which has matched the text against the shapes.

use picored_core::config::{Config, ManagedFile};
use picored_core::permissions::shape::MAX_FILE_LEN;
use picored_core::types::name::FileName;
use picored_core::types::rejection::Rejection;

use super::account::{self, find_gid, find_uid, find_user};
use super::block::{Damaged, Markers};
use super::command::Runnable;
use super::directory::{Directory, Version};
use super::lock::Lock;
use super::trust::{self, Trust, WRITABLE_BY_OTHERS};
use super::{Error, ErrorKind};
use crate::sys::accounts::User;
use crate::sys::shell::shell_word;

/// A managed file whose directory and commands are safe to use.
pub(super) struct Target<'c> {
    config: &'c ManagedFile,
    /// The user that sent the request.
    caller: u32,
    user: Option<User>,
    directory: Directory,
    names: Names,
    markers: Option<Markers>,
    check: Option<Runnable<'c>>,
    reload: Option<Runnable<'c>>,
}

/// The file and its companions. Their leading dot hides them from `include dir/*`, and their suffix from `*.conf`.
#[derive(Debug)]
struct Names {
    file: String,
    temporary: String,
    backup: String,
    /// An empty file that stands in for the backup if the file did not exist.
    absent: String,
    rejected: String,
}

/// The last state of a file that the service accepted. `None` means that the file did not exist.
struct Backup(Option<Version>);

/// The step of a change that failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Write,
    Check,
    Reload,
}

/// Makes every owed reload. Interrupted writes come first, because the check of another file may read them.
pub(super) fn recover(config: &Config, caller: u32, lock: &Lock) -> Result<(), Error> {
    let mut targets: Vec<_> = config.files.iter().map(|(name, file)| Target::open(name, file, caller)).collect();
    targets.sort_by_cached_key(|target| !target.as_ref().is_ok_and(Target::is_interrupted));
    let errors = targets.into_iter().filter_map(|target| target.and_then(|target| target.recover(lock)).err());
    errors.reduce(|first, next| Error::new(first.kind, format!("{first}\n{next}"))).map_or(Ok(()), Err)
}

/// Completes the interrupted writes of all files except `name`, whose check or reload could read an unchecked text.
pub(super) fn settle_others(config: &Config, name: &FileName, caller: u32, lock: &Lock) {
    let others = config.files.iter().filter(|(other, _)| *other != name);
    for target in others.flat_map(|(name, file)| Target::open(name, file, caller)).filter(Target::is_interrupted) {
        // A failure belongs to that file, whose handler repeats its unanswered request.
        let _ = target.recover(lock);
    }
}

/// The file's `check` and `reload`. The check reads a file that `user` controls, so it runs as that user.
pub(super) fn commands(config: &ManagedFile) -> [Option<Result<Runnable<'_>, Error>>; 2] {
    [(&config.check, config.user.as_deref()), (&config.reload, None)]
        .map(|(command, user)| Some(Runnable::verify(command.as_ref()?, user, config.timeout)))
}

impl<'c> Target<'c> {
    pub(super) fn open(name: &FileName, config: &'c ManagedFile, caller: u32) -> Result<Self, Error> {
        let target = Self::without_commands(name, config, caller)?;
        let [check, reload] = commands(config).map(Option::transpose);
        Ok(Self { check: check?, reload: reload?, ..target })
    }

    /// Looks for reasons why a write would fail whatever its text, apart from the commands. Changes nothing.
    pub(super) fn inspect(name: &FileName, config: &'c ManagedFile, caller: u32) -> Result<(), Error> {
        let target = Self::without_commands(name, config, caller)?;
        target.render(target.current()?.as_ref(), String::new())?;
        target.directory.verify_writable(&target.names.file)
    }

    fn without_commands(name: &FileName, config: &'c ManagedFile, caller: u32) -> Result<Self, Error> {
        let (Some(parent), Some(file)) = (config.path.parent(), config.path.file_name()) else {
            return Err(Error::denied(format!("{} names no file: correct the path", config.path.display())));
        };
        let file = file.to_string_lossy().into_owned();
        let companion = |suffix: &str| format!(".{file}.{name}.picored-{suffix}");
        let user = config.user.as_deref().map(find_user).transpose()?;
        if user.as_ref().is_some_and(|user| user.uid == caller) && !Trust::own().includes(caller) {
            return Err(Error::denied(format!(
                "`user` must not be the daemon's user, who could bypass the shapes: remove it, and give {} to root",
                parent.display()
            )));
        }
        let [temporary, backup, absent, rejected] = ["new", "old", "none", "rejected"].map(companion);
        Ok(Self {
            config,
            caller,
            directory: Directory::open(parent, user.as_ref())?,
            user,
            names: Names { file, temporary, backup, absent, rejected },
            markers: config.block.as_deref().map(|comment| Markers::new(comment, name.as_str())),
            check: None,
            reload: None,
        })
    }

    /// Returns the managed text, which is empty if there is none.
    pub(super) fn read(&self) -> Result<String, Error> {
        let current = self.current()?;
        let text = self.managed_text(current.as_ref())?.unwrap_or_default();
        if text.len() > MAX_FILE_LEN + 1 {
            let path = self.config.path.display();
            return Err(Error::failed(format!("cannot show {path}: its text exceeds {} KiB", MAX_FILE_LEN >> 10)));
        }
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    /// Gives the file this text. Returns false if the text is unchanged and no reload was owed.
    pub(super) fn put(&self, text: String, is_recovery: bool, lock: &Lock) -> Result<bool, Error> {
        self.directory.discard(&self.names.temporary);
        let current = self.current()?;
        let new = self.render(current.as_ref(), text)?;
        let is_changed = current.as_ref().is_none_or(|current| current.bytes != new.bytes);
        let write = || if current.as_ref() == Some(&new) { Ok(()) } else { self.write(&self.names.file, &new) };
        let has_commands = self.check.is_some() || self.reload.is_some();
        let backup = self.backup()?;
        let accepted = backup.as_ref().map_or(&current, |Backup(old)| old);
        let standing = if is_recovery { self.rejection()? } else { None };
        if !is_recovery && let Some(rejection) = self.repeated_rejection(accepted.as_ref(), Some(&new))? {
            // A crash may have left the rejected text on disk. A failure to undo that is reported by the next change.
            let _ = self.recover(lock);
            return Err(self.not_retried(&rejection));
        }
        let (backup, was_owed) = match backup {
            Some(backup) => (backup, true),
            None if is_changed && has_commands => (self.back_up(current.clone())?, false),
            // An unchanged text may still need another owner or mode.
            None => return write().map(|()| is_changed),
        };
        let outcome = write().map_err(|error| (Step::Write, error)).and_then(|()| self.activate(lock));
        self.conclude(outcome, &backup, was_owed, standing, lock).map(|()| true)
    }

    fn recover(&self, lock: &Lock) -> Result<(), Error> {
        self.directory.discard(&self.names.temporary);
        let Some(backup) = self.backup()? else { return Ok(()) };
        // No command may see a file that has become unsafe.
        let current = self.current()?;
        let outcome = match self.repeated_rejection(backup.0.as_ref(), current.as_ref())? {
            Some(rejection) => Err((Step::Reload, Error::failed(rejection.reason))),
            None => self.activate(lock),
        };
        // The interrupted write may have come from a recovery run.
        let standing = if outcome.is_ok() { self.rejection()? } else { None };
        self.conclude(outcome, &backup, true, standing, lock)
    }

    fn rejection(&self) -> Result<Option<Rejection>, Error> {
        let record = self.directory.read(&self.names.rejected)?.filter(|_| self.reload.is_some());
        Ok(record.and_then(|record| Rejection::decode(&record.bytes)))
    }

    /// The recorded rejection, if going from `accepted` to `new` would repeat it.
    fn repeated_rejection(
        &self,
        accepted: Option<&Version>,
        new: Option<&Version>,
    ) -> Result<Option<Rejection>, Error> {
        let Some(rejection) = self.rejection()? else {
            return Ok(None);
        };
        let (accepted, new) = (self.lossy_text(accepted)?, self.lossy_text(new)?);
        Ok(rejection.is_repeated(&accepted, &new).then_some(rejection))
    }

    fn not_retried(&self, Rejection { reason, .. }: &Rejection) -> Error {
        Error::failed(format!(
            "the reload of {} failed with this change, so it is not tried again: make sure that the service runs, and \
             correct the text, or delete {} to allow another try. The failure was: {reason}",
            self.config.path.display(),
            self.config.path.with_file_name(&self.names.rejected).display()
        ))
    }

    /// The managed text on disk, if it differs from the backup's.
    fn changed_text(&self, Backup(old): &Backup) -> Option<String> {
        let text = self.lossy_text(self.directory.read(&self.names.file).ok()?.as_ref()).ok()?;
        (text != self.lossy_text(old.as_ref()).ok()?).then_some(text)
    }

    fn lossy_text(&self, version: Option<&Version>) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(self.managed_text(version)?.unwrap_or_default()).into_owned())
    }

    /// Checks the file that is on disk, and reloads the service.
    fn activate(&self, lock: &Lock) -> Result<(), (Step, Error)> {
        if let Some(check) = &self.check {
            check.run(&[], lock).map_err(|error| match error.kind {
                ErrorKind::Timeout => (Step::Check, error),
                _ => (Step::Check, Error::new(ErrorKind::Check, error)),
            })?;
        }
        self.reload(lock).map_err(|error| (Step::Reload, error))
    }

    fn reload(&self, lock: &Lock) -> Result<(), Error> {
        self.reload.as_ref().map_or(Ok(()), |reload| reload.run(&[], lock).map(drop))
    }

    /// Commits a change that succeeded, or rolls it back. The backup stays if the service may not have the file on disk.
    /// A `standing` rejection outlasts the change, except for the lines that the service has now loaded.
    fn conclude(
        &self,
        outcome: Result<(), (Step, Error)>,
        backup: &Backup,
        was_owed: bool,
        standing: Option<Rejection>,
        lock: &Lock,
    ) -> Result<(), Error> {
        let changed_text = self.changed_text(backup);
        let Err((step, error)) = outcome else {
            if let Some(text) = changed_text {
                let accepted = self.lossy_text(backup.0.as_ref())?;
                match standing.and_then(|rejection| rejection.after_recovery(&accepted, &text)) {
                    Some(rest) => self.write(&self.names.rejected, &Version::private(rest.encode()))?,
                    None => self.directory.remove(&self.names.rejected)?,
                }
            }
            return self.remove_backup();
        };
        let rejection = changed_text
            .filter(|_| step == Step::Reload && standing.is_none())
            .map(|text| Rejection { reason: error.reason.clone(), text });
        if let Some(rejection) = &rejection {
            // The old file must be restored even if the disk is full.
            let _ = self.write(&self.names.rejected, &Version::private(rejection.encode()));
        }
        let failure = format!("the {} of {} failed", step.as_str(), self.config.path.display());
        if let Err(second) = self.restore(backup) {
            return Err(error.context(&format!("{failure}, and the old file could not be restored ({second})")));
        }
        let reloaded = match step {
            Step::Reload => self.reload(lock),
            // The service may have loaded the text of an interrupted write.
            Step::Write | Step::Check if was_owed => self.activate(lock).map_err(|(_, error)| error),
            Step::Write | Step::Check => Ok(()),
        };
        if rejection.is_some() && reloaded.is_err() {
            // The service refuses the old text too, so the cause lies elsewhere.
            self.directory.discard(&self.names.rejected);
        }
        let rollback = if backup.0.is_some() { "the old file was restored" } else { "the new file was removed" };
        Err(error.context(&match reloaded.and_then(|()| self.remove_backup()) {
            Ok(()) => format!("{failure}, so {rollback}"),
            Err(_) => format!("{failure}, so {rollback}, but the service could not be reloaded after that either"),
        }))
    }

    /// Reads the file, and refuses it if users that the config does not name can write to it.
    fn current(&self) -> Result<Option<Version>, Error> {
        let current = self.directory.read(&self.names.file)?;
        if let Some(version) = &current {
            if version.mode & WRITABLE_BY_OTHERS & !self.config.mode.unwrap_or(0) != 0 {
                return Err(trust::writable_refused(&self.config.path, version.mode));
            }
            self.verify_writers(version)?;
        }
        Ok(current)
    }

    /// A less privileged caller that could write the file itself would bypass the shapes.
    fn verify_writers(&self, version: &Version) -> Result<(), Error> {
        if Trust::own().includes(self.caller) {
            return Ok(());
        }
        let path = self.config.path.display();
        let word = shell_word(&self.config.path);
        if version.uid == Some(self.caller) {
            return Err(Error::denied(format!(
                "{path} must not belong to the daemon's user: run `chown root {word}`, and name no such `owner` in \
                 the config"
            )));
        }
        let groups = account::user_with_id(self.caller).as_ref().map(account::groups_of).transpose()?;
        let own_gid = self.user.as_ref().map_or(rustix::process::getegid().as_raw(), |user| user.gid);
        let gid = version.gid.or_else(|| self.directory.inherited_gid()).unwrap_or(own_gid);
        if version.lets_write(gid, self.caller, &groups.unwrap_or_default()) {
            return Err(Error::denied(format!(
                "the daemon's user could write to {path} through its group or ACL, and bypass the shapes: run \
                 `chmod g-w {word}`, and let the group only read in `mode`"
            )));
        }
        Ok(())
    }

    /// A `user` can only create files of its own, and must be able to restore the current one.
    fn verify_user(&self, current: Option<&Version>, new: &Version) -> Result<(), Error> {
        let Some(User { name, uid, .. }) = &self.user else { return Ok(()) };
        let is_foreign = |version: &Version| {
            version.uid.is_some_and(|owner| owner != *uid)
                || version.gid.is_some_and(|gid| !self.directory.allows_gid(gid))
        };
        if !current.is_some_and(is_foreign) && !is_foreign(new) {
            return Ok(());
        }
        let path = self.config.path.display();
        let word = shell_word(&self.config.path);
        Err(Error::denied(format!(
            "{path} is written as {name}, so it must belong to that user and one of its groups: run `chown {name}: {word}`, \
             and name no other `group` in the config"
        )))
    }

    /// Builds the version that has `text`, and the owner and mode from the config or else from the current file.
    fn render(&self, current: Option<&Version>, mut text: String) -> Result<Version, Error> {
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        let mut new = current.cloned().unwrap_or_default();
        new.bytes = match &self.markers {
            None => text.into_bytes(),
            Some(markers) => {
                markers.set(&new.bytes, Some(text.as_bytes())).map_err(|damaged| self.damaged(&damaged))?
            }
        };
        new.uid = self.config.owner.as_deref().map(find_uid).transpose()?.or(new.uid);
        new.gid = self.config.group.as_deref().map(find_gid).transpose()?.or(new.gid);
        new.mode = self.config.mode.unwrap_or(new.mode);
        self.verify_writers(&new)?;
        self.verify_user(current, &new)?;
        Ok(new)
    }

    /// The whole file, or its block.
    fn managed_text<'v>(&self, version: Option<&'v Version>) -> Result<Option<&'v [u8]>, Error> {
        match (version, &self.markers) {
            (Some(version), Some(markers)) => markers.get(&version.bytes).map_err(|damaged| self.damaged(&damaged)),
            _ => Ok(version.map(|version| version.bytes.as_slice())),
        }
    }

    /// Whether a write was neither committed nor rolled back.
    fn is_interrupted(&self) -> bool {
        let Ok(Some(Backup(old))) = self.backup() else { return false };
        self.current().is_ok_and(|current| self.managed_text(current.as_ref()) != self.managed_text(old.as_ref()))
    }

    fn backup(&self) -> Result<Option<Backup>, Error> {
        Ok(match self.directory.read(&self.names.backup)? {
            Some(old) => Some(Backup(Some(old))),
            None => self.directory.read(&self.names.absent)?.map(|_| Backup(None)),
        })
    }

    fn back_up(&self, current: Option<Version>) -> Result<Backup, Error> {
        match &current {
            None => self.write(&self.names.absent, &Version::default())?,
            Some(_) if self.directory.link(&self.names.file, &self.names.backup).is_ok() => {}
            // Mount points and some file systems allow no hard link.
            Some(version) => self.write(&self.names.backup, version)?,
        }
        Ok(Backup(current))
    }

    fn remove_backup(&self) -> Result<(), Error> {
        self.directory.remove(&self.names.backup)?;
        self.directory.remove(&self.names.absent)
    }

    /// Puts the old file back. If the text outside the block has changed since, only the block is put back.
    fn restore(&self, Backup(old): &Backup) -> Result<(), Error> {
        let current = self.directory.read(&self.names.file)?;
        if current == *old {
            return Ok(());
        }
        if let (Some(markers), Some(mut current)) = (&self.markers, current) {
            let old_bytes = old.as_ref().map_or(&[][..], |old| &old.bytes);
            let as_written = markers.set(old_bytes, self.managed_text(Some(&current))?);
            if as_written.as_ref() != Ok(&current.bytes) {
                let restored = markers.set(&current.bytes, self.managed_text(old.as_ref())?);
                current.bytes = restored.map_err(|damaged| self.damaged(&damaged))?;
                return self.write(&self.names.file, &current);
            }
        }
        match old {
            Some(old) => self.write(&self.names.file, old),
            None => self.directory.remove(&self.names.file),
        }
    }

    fn write(&self, name: &str, version: &Version) -> Result<(), Error> {
        self.directory.replace(name, &self.names.temporary, version)
    }

    fn damaged(&self, damaged: &Damaged) -> Error {
        Error::failed(format!("{}: {damaged}", self.config.path.display()))
    }
}

impl Step {
    fn as_str(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Check => "check",
            Self::Reload => "reload",
        }
    }
}
