//! Whether the disk of the state directory can take writes.

use rustix::fs::{StatVfsMountFlags, statvfs};

use super::StateDir;

/// With less free space the disk counts as full: compiling one handler needs about this much.
const MIN_FREE_BYTES: u64 = 1 << 20;

impl StateDir {
    /// What is wrong with the disk, such as `is full`. If nothing is, writes that failed earlier are tried again.
    pub fn disk_problem(&self) -> Option<String> {
        let disk = match statvfs(&self.path) {
            Ok(disk) => disk,
            Err(error) => return Some(format!("cannot be used ({error})")),
        };
        // Some file systems have no fixed size, or no fixed number of files, and report 0.
        let lacks_space = disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < MIN_FREE_BYTES;
        if disk.f_flag.contains(StatVfsMountFlags::RDONLY) {
            Some("is read-only".into())
        } else if lacks_space || disk.f_files > 0 && disk.f_favail == 0 {
            Some("is full".into())
        } else {
            self.writer.retry();
            None
        }
    }
}
