//! Replaces a file atomically, so that neither a reader nor a crash ever finds half of it.
//!
//! The state directory has its own way, with fixed names, so that crashes leave no growing litter there.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use anyhow::Context;
use tempfile::NamedTempFile;

use super::xattrs::Xattrs;

/// The start of the name of a file that is still being written.
pub(crate) const DRAFT_PREFIX: &str = "draft-";

/// Replaces `path` by a new file, which `fill` writes. That file is created with `mode`, less the umask.
pub(crate) fn replace(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    draft(path, DRAFT_PREFIX, mode, fill)?.persist(path)?;
    Ok(())
}

/// Writes the file that is to replace `path`, under a name that begins with `prefix`.
/// It is deleted unless the caller persists it.
pub(crate) fn draft(
    path: &Path,
    prefix: &str,
    mode: u32,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<NamedTempFile> {
    let mut draft = tempfile::Builder::new()
        .prefix(prefix)
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(path.with_file_name("."))?;
    fill(draft.as_file_mut())?;
    draft.as_file().sync_all()?;
    Ok(draft)
}

/// Gives `draft` the owner, mode and ACL of the `old` file.
pub(crate) fn copy_access(old: &File, draft: &File) -> io::Result<()> {
    let before = old.metadata()?;
    fchown(draft, Some(before.uid()), Some(before.gid()))?;
    Xattrs::of(old).apply(draft)?;
    draft.set_permissions(before.permissions())
}

/// Replaces `path` by an ordinary file with these `bytes`.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    replace(path, 0o666, |file| file.write_all(bytes)).with_context(|| format!("cannot write {}", path.display()))
}
