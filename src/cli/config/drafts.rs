//! Deletes the drafts that a killed import has left beside the real files. Among them may be a token that was never installed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::bundle::Bundle;
use super::layout::Layout;

/// The start of a draft's name. It is so long that neither an operator's `draft-backup` nor the draft of another command has it.
pub(super) const PREFIX: &str = "draft-picored-import-";

/// No other import may run meanwhile.
pub(super) fn remove(layout: &Layout, bundle: &Bundle) -> anyhow::Result<()> {
    // The killed import may have had a script that the source has deleted since.
    let local = layout.local_drop_in();
    let files = bundle.files.keys().chain(bundle.history.paths()).chain([&layout.main, &local]);
    let mut directories: BTreeSet<_> = files.filter_map(|path| path.parent()).map(Path::to_owned).collect();
    directories.insert(layout.history());
    add_tree(layout.folder(), &mut directories);

    let entries = directories.iter().filter_map(|directory| directory.read_dir().ok()).flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())) {
        let path = entry.path();
        fs::remove_file(&path).with_context(|| format!("cannot delete the leftover {}", path.display()))?;
    }
    Ok(())
}

/// Adds `directory` and all below it, without following symlinks.
fn add_tree(directory: PathBuf, directories: &mut BTreeSet<PathBuf>) {
    for entry in directory.read_dir().into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            add_tree(entry.path(), directories);
        }
    }
    directories.insert(directory);
}
