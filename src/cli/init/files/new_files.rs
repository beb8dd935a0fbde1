//! Writes the new files: all of them, or none. A file that is there already stays as it is.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::Context;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use crate::cli::common::folder::make_folder_of;

/// The files and directories that this run has created. They are removed unless [`Self::keep`] is called.
#[derive(Debug, Default)]
pub(crate) struct NewFiles {
    made: Vec<PathBuf>,
    /// The group of the service's user, which may read the files.
    group: Option<u32>,
}

impl NewFiles {
    /// Files for this group, if there is one.
    pub(crate) fn of_group(group: Option<u32>) -> Self {
        Self { made: Vec::new(), group }
    }

    /// Makes the folder for this file, if there is none.
    pub(crate) fn folder_of(&mut self, file: &Path) -> anyhow::Result<()> {
        let missing: Vec<_> =
            file.ancestors().skip(1).take_while(|folder| is_free(folder)).map(Path::to_owned).collect();
        let made = make_folder_of(file);
        self.made.extend(missing.into_iter().rev());
        made
    }

    /// Makes a file that is closed to other users than the owner and the service.
    pub(crate) fn secret(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        self.write(path, text, if self.group.is_some() { 0o640 } else { 0o600 })
    }

    /// Makes a drop-in, and its folder if there is none.
    pub(crate) fn drop_in(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        self.folder_of(path)?;
        self.write(path, text, 0o640)?;

        // With a strict umask, the daemon could not list its drop-ins.
        let Some((group, folder)) = self.group.zip(path.parent()) else { return Ok(()) };
        grant(folder, group, 0o050).with_context(|| format!("cannot open {} to the service", folder.display()))
    }

    /// Makes a file with this mode.
    pub(crate) fn write(&mut self, path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
        let mut write = || -> io::Result<()> {
            let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
            // Record it only after creating it, so that an existing file is never removed.
            self.made.push(path.to_owned());
            if mode & 0o007 == 0 && self.group.is_some() {
                fchown(&file, None, self.group)?;
                // The umask may have taken away the group's right.
                file.set_permissions(Permissions::from_mode(mode))?;
            }
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }

    /// Keeps the files, once all are written.
    pub(crate) fn keep(mut self) {
        self.made.clear();
    }
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        for path in self.made.drain(..).rev() {
            let removed = if path.is_dir() { fs::remove_dir(&path) } else { fs::remove_file(&path) };
            if removed.is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
                let _ = writeln!(io::stderr(), "{} is left behind", path.display());
            }
        }
    }
}

/// Whether this user may make a file in the folder of `path`. For a clear error before the first question.
pub(crate) fn check_folder(path: &Path) -> anyhow::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let advice = match accessat(CWD, folder, Access::WRITE_OK | Access::EXEC_OK, AtFlags::EACCESS) {
        Ok(()) => return Ok(()),
        Err(Errno::ACCESS) => "run this with sudo, or name another file with --out".to_owned(),
        Err(error) => io::Error::from(error).to_string(),
    };
    anyhow::bail!("cannot write {}: {advice}", path.display())
}

/// Whether the path does not exist, not even as a dangling symlink.
pub(crate) fn is_free(path: &Path) -> bool {
    !path.as_os_str().is_empty()
        && fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Lets a group read an existing file, without changing the access of other users.
pub(crate) fn open_to_group(path: &Path, group: u32) -> io::Result<()> {
    grant(path, group, if fs::metadata(path)?.is_dir() { 0o010 } else { 0o040 })
}

fn grant(path: &Path, group: u32, right: u32) -> io::Result<()> {
    let found = fs::metadata(path)?;
    let has = |bits: u32| found.mode() & bits == bits;
    let is_open = has(right >> 3) || (found.gid() == group && has(right));
    if is_open {
        return Ok(());
    }
    std::os::unix::fs::chown(path, None, Some(group))?;
    fs::set_permissions(path, Permissions::from_mode(found.mode() & 0o7777 | right))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_new_files_stay_or_none_and_old_ones_always() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("old"), "old").unwrap();
        for keeps in [false, true] {
            let mut files = NewFiles::default();
            files.folder_of(&at("a/b/key")).unwrap();
            files.secret(&at("a/b/key"), "secret").unwrap();
            assert!(files.write(&at("old"), "new", 0o644).is_err());
            if keeps {
                files.keep();
            } else {
                drop(files);
            }
            assert_eq!((at("a").exists(), fs::read_to_string(at("old")).unwrap()), (keeps, "old".into()));
        }
    }

    #[test]
    fn a_group_gets_the_right_to_read_and_no_other_user() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key");
        fs::write(&file, "secret").unwrap();
        let group = fs::metadata(&file).unwrap().gid();
        for (before, after) in [(0o600, 0o640), (0o640, 0o640), (0o400, 0o440)] {
            fs::set_permissions(&file, Permissions::from_mode(before)).unwrap();
            open_to_group(&file, group).unwrap();
            assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, after);
        }
    }
}
