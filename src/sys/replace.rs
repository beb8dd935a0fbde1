//! Replaces a file atomically, so that neither a reader nor a crash ever finds half of it.
//!
//! The state directory has its own way, with fixed names, so that crashes leave no growing litter there.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;

/// The start of the name of a file that is still being written.
pub(crate) const DRAFT_PREFIX: &str = "draft-";

/// Replaces `path` by a new file, which `fill` writes. That file is created with `mode`, less the umask.
pub(crate) fn replace(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let mut draft = tempfile::Builder::new()
        .prefix(DRAFT_PREFIX)
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(path.with_file_name("."))?;
    fill(draft.as_file_mut())?;
    draft.as_file().sync_all()?;
    draft.persist(path)?;
    Ok(())
}

/// Replaces `path` by an ordinary file with these `bytes`.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    replace(path, 0o666, |file| file.write_all(bytes)).with_context(|| format!("cannot write {}", path.display()))
}
