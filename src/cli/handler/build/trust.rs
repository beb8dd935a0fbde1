//! Asks before the first build of a folder, because a build runs the folder's own commands outside the sandbox.
//!
//! The answers are empty files in the user's cache, where no download can bring one along. Without a cache, picored
//! asks each time. Called by `build` and `new`.

use std::fs;
use std::io::{self, IsTerminal};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::ensure;
use picored_core::types::digest::Digest;
use picored_core::types::text::printable;

use super::super::cluster::confirm;
use super::Project;
use crate::cli::common::output;
use crate::storage::user_cache::UserCache;

/// Fails if a user at a terminal has neither created nor built the project, and does not agree now.
pub(super) fn require(project: &Project) -> anyhow::Result<()> {
    if !io::stdin().is_terminal() || marker(&project.folder).is_ok_and(|marker| marker.exists()) {
        return Ok(());
    }

    output::note(&format!(
        "You have not built {} before.\nIts build runs `{}`.\n\
         That is outside the sandbox, so the folder's author can do all that you can.\n",
        printable(&project.folder.to_string_lossy()),
        project.command_line()
    ));
    ensure!(
        confirm("Do you trust this folder?")?,
        "nothing was built. To keep to the sandbox, name the handler's .js or .wasm file instead of its folder"
    );
    Ok(())
}

/// Records that this user has created or built the project in `folder`. A failure only costs another question.
pub(in crate::cli::handler) fn remember(folder: &Path) {
    if let Ok(marker) = marker(folder) {
        _ = fs::write(marker, "");
    }
}

/// The file that stands for `folder`. The path is not enough: the next download may be unpacked under the same name.
fn marker(folder: &Path) -> io::Result<PathBuf> {
    let path = folder.canonicalize()?;
    let metadata = fs::metadata(&path)?;
    // An inode's number is used again, so its time counts too, where the file system has one.
    let created = metadata.created().unwrap_or(UNIX_EPOCH).duration_since(UNIX_EPOCH).unwrap_or_default();
    let identity = format!("{} {} {}", metadata.ino(), created.as_nanos(), path.display());

    let directory = UserCache::open()?.projects_dir();
    fs::create_dir_all(&directory)?;
    Ok(directory.join(Digest::of(identity.as_bytes()).to_string()))
}
