//! Handles damaged files in the state directory: moves them aside and logs what was lost.
//!
//! The daemon starts without them. An operator finds the old content beside the new file, as `NAME.damaged`.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::files;

/// Logs what is lost with the file of this name, and why.
pub(super) fn report(dir: &Path, name: &str, reason: &str, copy: Option<&Path>) {
    let lost = files::ALL.iter().find(|file| file.name == name).map_or("", |file| file.loss);
    debug_assert!(!lost.is_empty(), "{name} is not in the table of files");
    let (file, copy) = (dir.join(name), copy.map(|copy| copy.display().to_string()));
    tracing::error!(
        target: "picored::store", file = %file.display(), reason, copy, lost, "a file of the state_dir cannot be used"
    );
}

/// Puts the file aside, and reports what is lost.
pub(super) fn give_up(dir: &Path, name: &str, reason: &str) {
    let copy = put_aside(&dir.join(name)).ok();
    report(dir, name, reason, copy.as_deref());
}

/// Renames the file to `NAME.damaged`, which replaces an older one.
pub(super) fn put_aside(path: &Path) -> io::Result<PathBuf> {
    let mut aside = path.as_os_str().to_owned();
    aside.push(".damaged");
    let aside = PathBuf::from(aside);
    fs::rename(path, &aside).or_else(|error| {
        // A rename cannot replace a file with a directory, a directory with a file, or a non-empty directory.
        if fs::symlink_metadata(&aside).is_err() {
            return Err(error);
        }
        remove(&aside)?;
        fs::rename(path, &aside)
    })?;
    Ok(aside)
}

/// Removes a file, or a directory recursively.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path)?.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    }
}

/// Returns why the file is not readable and writable, if so. If this user owns it, its permissions are corrected.
pub(super) fn unusable(path: &Path) -> Option<String> {
    let found = match fs::metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => return Some(error.to_string()),
    };
    if !found.is_file() {
        return Some("it is not a regular file".into());
    }
    if found.mode() & 0o777 != 0o600 && found.uid() == rustix::process::geteuid().as_raw() {
        // If this fails, the reason shows when the file is opened.
        let _ = fs::set_permissions(path, PermissionsExt::from_mode(0o600));
    }
    match OpenOptions::new().read(true).write(true).open(path) {
        Ok(_) => None,
        // It can still be read.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => None,
        Err(error) => Some(format!("{error}; it belongs to user id {}", found.uid())),
    }
}
