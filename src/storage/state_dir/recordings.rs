//! `recordings/NAME.toml`: the last failed run of each handler, as a case file.
//!
//! Recordings are disposable. They are bounded in size and number, and never take the last free space of the disk.

use std::fs;
use std::io;
use std::path::PathBuf;

use picored_core::types::name::HandlerName;
use rustix::fs::statvfs;

use super::{StateDir, make_folder, read_at_most, replace};

/// The maximum size of one recording.
const MAX_BYTES: u64 = 8 << 20;
/// The maximum number of recordings; the newest are kept. Those of removed handlers count too.
const MAX_FILES: usize = 32;
/// A recording leaves this much of the disk to the journal and to compiled code.
const RESERVED_BYTES: u64 = 64 << 20;

/// The directory of recordings. Its methods block on the disk, and only one may run at a time.
#[derive(Clone, Debug)]
pub struct Recordings(PathBuf);

impl StateDir {
    /// The recordings. Their directory is created with the first one.
    pub fn recordings(&self) -> Recordings {
        Recordings(self.path.join("recordings"))
    }
}

impl Recordings {
    /// Replaces the recording of `handler`. If that fails, the older one is removed, because it is not the last failure.
    pub fn write(&self, handler: &HandlerName, case: &str) -> io::Result<()> {
        let name = file_name(handler);
        let written = self.check_room(case.len() as u64).and_then(|()| replace(&self.0, &name, case.as_bytes()));
        if written.is_err() {
            _ = fs::remove_file(self.0.join(name));
        }
        written.and_then(|()| self.evict())
    }

    /// The recording of `handler`, if there is one.
    pub fn read(&self, handler: &HandlerName) -> io::Result<Option<String>> {
        match read_at_most(&self.0.join(file_name(handler)), MAX_BYTES) {
            Ok(bytes) => String::from_utf8(bytes).map(Some).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Deletes the recordings of all other handlers. They have the settings that those handlers had.
    pub fn retain(&self, handlers: &[HandlerName]) -> io::Result<()> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let is_kept = |entry: &fs::DirEntry| handlers.iter().any(|handler| entry.file_name() == *file_name(handler));
        entries.flatten().filter(|entry| !is_kept(entry)).try_for_each(|entry| fs::remove_file(entry.path()))
    }

    fn check_room(&self, bytes: u64) -> io::Result<()> {
        if bytes > MAX_BYTES {
            return Err(io::Error::other(format!("it is larger than {} MiB", MAX_BYTES >> 20)));
        }
        make_folder(&self.0)?;
        let disk = statvfs(&self.0)?;
        // Some file systems have no fixed size, and report 0.
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < bytes + RESERVED_BYTES {
            return Err(io::Error::other(format!("the disk has less than {} MiB free", RESERVED_BYTES >> 20)));
        }
        Ok(())
    }

    fn evict(&self) -> io::Result<()> {
        let dated = |entry: fs::DirEntry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()));
        let mut files: Vec<_> = fs::read_dir(&self.0)?.flatten().filter_map(dated).collect();
        files.sort();
        files.iter().rev().skip(MAX_FILES).try_for_each(|(_, path)| fs::remove_file(path))
    }
}

fn file_name(handler: &HandlerName) -> String {
    format!("{handler}.toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_and_number_are_bounded_and_no_outdated_recording_stays() {
        let folder = tempfile::tempdir().unwrap();
        let recordings = Recordings(folder.path().join("recordings"));
        let name = |number: usize| HandlerName::new(&format!("h{number:02}")).unwrap();
        assert_eq!(recordings.read(&name(0)).unwrap(), None);
        (0..=MAX_FILES).for_each(|number| recordings.write(&name(number), "case").unwrap());
        assert_eq!(fs::read_dir(&recordings.0).unwrap().count(), MAX_FILES);

        let last = name(MAX_FILES);
        assert_eq!(recordings.read(&last).unwrap().as_deref(), Some("case"));
        recordings.write(&last, &"x".repeat(MAX_BYTES as usize + 1)).unwrap_err();
        assert_eq!(recordings.read(&last).unwrap(), None);
    }
}
