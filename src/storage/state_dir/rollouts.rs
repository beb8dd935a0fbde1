//! Persists rollouts: the list of orders in `rollouts`, and the orders and their components in `signed/`.
//!
//! Each file there is named by its SHA-256, and gets that name only when it is complete and on the disk. Nothing here
//! checks a signature. Part of the state directory.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use picored_core::boundary::rollout::Store;
use picored_core::types::digest::Digest;

use super::{StateDir, files};
use crate::sys::hash::sha256;

const FOLDER: &str = "signed";
/// The extension of a file that is being fetched.
const PARTIAL: &str = "part";

impl StateDir {
    /// Reads the orders persisted by [`Self::persist_orders`].
    pub fn orders(&self) -> Store {
        self.read_json(&files::ROLLOUTS)
    }

    /// Persists the orders. The write happens in the background and needs a tokio runtime: see [`Self::written`].
    pub fn persist_orders(&self, store: &Store) {
        self.write_json(&files::ROLLOUTS, store);
    }
}

/// Signed orders and their components, by digest. All methods but the first two block.
#[derive(Clone, Debug)]
pub struct SignedFiles {
    folder: PathBuf,
}

impl SignedFiles {
    /// Returns a handle for this state directory.
    pub fn new(state_dir: &Path) -> Self {
        Self { folder: state_dir.join(FOLDER) }
    }

    /// The path of a file, whether or not it exists.
    pub fn path(&self, file: &Digest) -> PathBuf {
        self.folder.join(file.to_string())
    }

    /// The size of a file, and at most `length` of its bytes from `offset` on.
    pub fn read(&self, file: &Digest, offset: u64, length: usize) -> io::Result<(u64, Vec<u8>)> {
        let file = File::open(self.path(file))?;
        let size = file.metadata()?.len();
        let mut bytes = vec![0; usize::try_from(size.saturating_sub(offset)).map_or(length, |rest| rest.min(length))];
        file.read_exact_at(&mut bytes, offset)?;
        Ok((size, bytes))
    }

    /// Writes a part of a file that is being fetched. At offset 0 the file starts again.
    pub fn write_part(&self, file: &Digest, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.open_partial(file, offset == 0)?.write_all_at(bytes, offset)
    }

    /// Completes a file after its last part. Returns false, and discards it, if it has another digest.
    pub fn complete(&self, file: &Digest) -> io::Result<bool> {
        let partial = self.path(file).with_extension(PARTIAL);
        let written = File::open(&partial)?;
        if sha256(&written, io::sink())? != *file {
            return fs::remove_file(partial).map(|()| false);
        }
        written.sync_all()?;
        fs::rename(partial, self.path(file))?;
        // The directory may be new as well.
        self.folder.ancestors().take(2).try_for_each(|folder| File::open(folder)?.sync_all())?;
        Ok(true)
    }

    /// Stores the bytes of `from` after `offset` as `file`. Returns false if they have another digest.
    pub fn import(&self, file: &Digest, from: &Path, offset: u64) -> io::Result<bool> {
        let mut from = File::open(from)?;
        from.seek(SeekFrom::Start(offset))?;
        io::copy(&mut from, &mut self.open_partial(file, true)?)?;
        self.complete(file)
    }

    /// Stores a small file, and returns its digest.
    pub fn add(&self, bytes: &[u8]) -> io::Result<Digest> {
        let file = Digest::of(bytes);
        self.write_part(&file, 0, bytes)?;
        self.complete(&file)?.then_some(file).ok_or_else(|| io::Error::other("the disk returns other bytes"))
    }

    /// All files, complete or not.
    pub fn list(&self) -> BTreeSet<Digest> {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.path().file_stem()?.to_str()?.parse().ok()).collect()
    }

    /// Removes a file, complete or not. If that fails, it stays in the list.
    pub fn remove(&self, file: &Digest) {
        for path in [self.path(file), self.path(file).with_extension(PARTIAL)] {
            let _ = fs::remove_file(path);
        }
    }

    fn open_partial(&self, file: &Digest, truncate: bool) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let path = self.path(file).with_extension(PARTIAL);
        OpenOptions::new().write(true).create(true).truncate(truncate).mode(0o600).open(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_gets_its_name_only_with_the_right_content() {
        let dir = tempfile::tempdir().unwrap();
        let (files, file) = (SignedFiles::new(dir.path()), Digest::of(b"one two"));
        for (end, is_right) in [(&b"twelve"[..], false), (b"two", true)] {
            files.write_part(&file, 0, b"one ").unwrap();
            files.write_part(&file, 4, end).unwrap();
            assert!(files.read(&file, 0, 9).is_err(), "it is not complete yet");
            assert_eq!(files.complete(&file).unwrap(), is_right);
        }
        assert_eq!(files.read(&file, 4, 9).unwrap(), (7, b"two".to_vec()));
        assert_eq!(files.read(&file, 70, 9).unwrap(), (7, Vec::new()));

        let (other, fetched) = (files.add(b"other").unwrap(), Digest::of(b"fetched"));
        files.write_part(&fetched, 0, b"fetch").unwrap();
        assert_eq!(files.list(), [file, other, fetched].into());
        [file, fetched].iter().for_each(|file| files.remove(file));
        assert_eq!(files.list(), [other].into());
    }
}
