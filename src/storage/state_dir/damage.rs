//! Handles damaged files in the state directory: moves them aside and logs what was lost.
//!
//! The daemon starts without them. An operator finds the old content beside the new file, as `NAME.damaged`.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// All of the daemon's state files, each with the consequence of losing it.
pub(super) const FILES: [(&str, &str); 17] = [
    (
        "generation",
        "the clock decides on this server's generation. If peers refuse this server, its clock is behind: set it right and \
         start again",
    ),
    ("node.key", "handlers are compiled again, and the journal cannot be read without it"),
    ("journal", "retries, dead letters and what handlers keep are lost"),
    ("history", "`picored events --since` shows nothing from before this start"),
    ("members", "the server looks for its cluster at the seeds alone"),
    ("maintenance", "no application here is in maintenance any more: see `picored maintenance on`"),
    ("maintenance-notes", "maintenance goes on without its note"),
    ("holds", "nothing is held here any more: see `picored hold`"),
    (
        "claimed",
        "if a server does not come back, nobody may know that its address was published: see `picored why`, and take it \
         out of the record by hand",
    ),
    ("receipts", "what was published last is learned from the other servers"),
    ("file-inputs", "a server that leaves cannot be taken out of a managed file until its handler has succeeded again"),
    ("incidents", "the open incidents are learned from the other servers, or else reported again"),
    (
        "feeds",
        "what handlers have been told is learned from the other servers, or else they hear the present state again",
    ),
    ("values", "the cluster-wide values are fetched from the other servers, if one of them has them"),
    ("turns", "this server has no turn any more, and learns those of other servers from them"),
    ("rollouts", "the config's handlers run until the signed orders are fetched from the other servers"),
    (
        "picored.lock",
        "the components of handlers are pinned again as at their first use; what came from registries has \
     to be installed again",
    ),
];

/// Logs what is lost with the file of this name, and why.
pub(super) fn report(dir: &Path, name: &str, reason: &str, copy: Option<&Path>) {
    let lost = FILES.iter().find(|(file, _)| *file == name).map_or("", |(_, lost)| lost);
    debug_assert!(!lost.is_empty(), "{name} is not in FILES");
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
