//! Detects changes of a file without reading it. Used for watched handlers, secrets and entries of the cache.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A file's identity, size, mtime and ctime. Only the kernel sets the ctime, so it reveals a write even if the mtime
/// was set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Stamp {
    /// The stamp of the file at `path`, if there is one.
    pub(crate) fn at(path: &Path) -> Option<Self> {
        path.metadata().ok().map(|found| Self::of(&found))
    }

    /// The stamp of a file with this metadata.
    pub(crate) fn of(found: &Metadata) -> Self {
        Self {
            device: found.dev(),
            inode: found.ino(),
            size: found.size(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: (found.ctime(), found.ctime_nsec()),
        }
    }

    /// A stamp for tests, in which only the size matters.
    #[cfg(test)]
    pub(crate) fn of_size(size: u64) -> Self {
        Self { device: 1, inode: 1, size, modified: (0, 0), changed: (0, 0) }
    }
}
