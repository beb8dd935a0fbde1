//! A lock between `picored apply` processes that also covers the command of a killed holder.
//!
//! The kernel releases a file lock when its holder dies, but the holder's command may still run. So each command is
//! recorded in the lock file before it starts, and the next holder waits for it and enforces its timeout. Commands do
//! not inherit the lock, because their background processes would hold it forever.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use rustix::time::{ClockId, clock_gettime};

use super::Error;
use super::trust::Trust;
use crate::sys::uptime::boot_id;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time that a process has to exit after SIGKILL.
const MAX_KILL_TIME: Duration = Duration::from_secs(10);

/// An exclusive lock, released on drop.
///
/// Its file describes the latest command in three lines: the boot ID, the deadline in milliseconds on the monotonic
/// clock, and the command's `/proc/self/stat`.
#[derive(Debug)]
pub(super) struct Lock {
    file: File,
    path: PathBuf,
}

impl Lock {
    /// Waits until the previous holder and its command have ended.
    pub(super) fn acquire(directory: &Path, name: &str) -> Result<Self, Error> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(|error| Error::io("create", directory, error))?;
        if geteuid().is_root() {
            // A user who can write a lock file could choose a process for root to kill.
            Trust::own().open_directory(directory)?;
        }
        let path = directory.join(format!("{name}.lock"));
        let file = File::options().read(true).append(true).create(true).mode(0o600).open(&path);
        let file = file.and_then(|file| file.lock().map(|()| file)).map_err(|error| Error::io("lock", &path, error))?;
        let lock = Self { file, path };
        lock.wait_for_command()?;
        Ok(lock)
    }

    /// Starts the record of a command. The child completes it by calling the returned function between fork and exec,
    /// while it still shares the lock. So no command runs unrecorded, whenever this process is killed.
    pub(super) fn recorder(&self, timeout: Duration) -> Result<impl Fn() -> io::Result<()> + use<>, Error> {
        let start = || {
            self.file.set_len(0)?;
            let header = format!("{}\n{}\n", boot_id(), (now() + timeout).as_millis());
            (&self.file).write_all(header.as_bytes())?;
            self.file.try_clone()
        };
        let file = start().map_err(|error| Error::io("write", &self.path, error))?;
        Ok(move || {
            let mut stat = [0; 2048];
            let source = rustix::fs::open(c"/proc/self/stat", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
            let count = rustix::io::read(source, &mut stat)?;
            (&file).write_all(&stat[..count])
        })
    }

    /// Waits for the recorded command to exit, and kills its process group at its deadline.
    pub(super) fn wait_for_command(&self) -> Result<(), Error> {
        let mut record = Vec::new();
        let read = (&self.file).rewind().and_then(|()| (&self.file).read_to_end(&mut record));
        read.map_err(|error| Error::io("read", &self.path, error))?;
        let Some((process, deadline)) = parse_record(&String::from_utf8_lossy(&record)) else { return Ok(()) };
        let give_up = deadline.max(now()) + MAX_KILL_TIME;
        while process.is_running() {
            if now() >= give_up {
                let pid = process.pid.as_raw_nonzero();
                return Err(Error::failed(format!(
                    "process {pid} has exceeded its timeout and cannot be killed: end it"
                )));
            }
            if now() >= deadline {
                let _ = kill_process_group(process.pid, Signal::KILL);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

/// Returns the command and its deadline, unless the record is incomplete or from an earlier boot.
fn parse_record(record: &str) -> Option<(Process, Duration)> {
    let (boot, rest) = record.split_once('\n')?;
    let (deadline, stat) = rest.split_once('\n')?;
    let command = (Process::parse(stat)?, Duration::from_millis(deadline.parse().ok()?));
    (boot == boot_id()).then_some(command)
}

/// A live process. The start time distinguishes it from a later process with the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    pid: Pid,
    start_time: u64,
}

impl Process {
    /// Parses `/proc/PID/stat`. Returns `None` for a zombie.
    fn parse(stat: &str) -> Option<Self> {
        let pid = Pid::from_raw(stat.split_once(' ')?.0.parse::<u32>().ok()?.try_into().ok()?)?;
        // The name in parentheses can contain anything. The state is field 3, and the start time is field 22.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let (state, start_time) = (fields.next()?, fields.nth(18)?.parse().ok()?);
        (state != "Z").then_some(Self { pid, start_time })
    }

    fn is_running(self) -> bool {
        let stat = fs::read(format!("/proc/{}/stat", self.pid.as_raw_nonzero())).unwrap_or_default();
        Self::parse(&String::from_utf8_lossy(&stat)) == Some(self)
    }
}

/// The monotonic clock, in a form that other processes can compare.
fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().expect("the monotonic clock is not negative")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_identifies_one_process_of_one_boot() {
        let stat = fs::read_to_string("/proc/self/stat").unwrap();
        let (process, deadline) = parse_record(&format!("{}\n1500\n{stat}", boot_id())).unwrap();
        assert_eq!((process.pid, deadline), (rustix::process::getpid(), Duration::from_millis(1500)));
        assert!(process.is_running());
        assert!(!Process { start_time: process.start_time + 1, ..process }.is_running());
        assert_eq!(parse_record(&format!("another-boot\n1500\n{stat}")), None);
        assert_eq!(parse_record(&format!("{}\n1500\n", boot_id())), None);
    }

    #[test]
    fn process_name_cannot_fake_the_state() {
        let stat = |name: &str, state: &str| format!("7 ({name}) {state} {}99 0\n", "0 ".repeat(18));
        assert_eq!(Process::parse(&stat("a) Z (b", "S")).map(|process| process.start_time), Some(99));
        assert_eq!(Process::parse(&stat("a) S (b", "Z")), None);
    }
}
