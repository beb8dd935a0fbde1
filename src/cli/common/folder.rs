//! The folders that verbs create.

use std::fs::{DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use anyhow::Context;
use tempfile::TempDir;

/// Creates the folder for `file` if it is missing.
pub(in crate::cli) fn make_folder_of(file: &Path) -> anyhow::Result<()> {
    let Some(folder) = file.parent().filter(|folder| !folder.as_os_str().is_empty()) else { return Ok(()) };
    let made = DirBuilder::new().recursive(true).mode(0o755).create(folder);
    made.with_context(|| format!("cannot make the folder {}", folder.display()))
}

/// A temporary folder that only this user can open; removed when dropped.
pub(in crate::cli) fn temporary_folder() -> anyhow::Result<TempDir> {
    let made = tempfile::Builder::new().prefix("picored-").permissions(Permissions::from_mode(0o700)).tempdir();
    made.context("cannot create a temporary folder: set TMPDIR to a folder that you can write to")
}
