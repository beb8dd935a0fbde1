//! Runs a check, a reload or an action: without a shell, in its own session, and with a clean environment.
//!
//! A run ends when the command exits, even if a background process still holds its output open. Background processes
//! are left running, because a reload may start a service. A timeout kills the whole process group.

use std::io::{self, PipeReader, Read};
use std::os::fd::{AsFd, BorrowedFd, RawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{self, Child, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use picored_core::config::Command;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::Mode;
use rustix::process::{Gid, Pid, Signal, Uid, geteuid, kill_process_group, setsid, umask};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};

use super::lock::Lock;
use super::trust::Trust;
use super::{Error, ErrorKind};
use crate::sys::accounts::{self, User};
use crate::telemetry::log::printable;

/// How much of the end of a command's output is kept, in bytes.
const MAX_OUTPUT_LEN: usize = 4 << 10;
/// The capacity of a pipe: one read of this size empties it.
const PIPE_CAPACITY: usize = 64 << 10;
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A command whose program no untrusted user can change.
#[derive(Debug)]
pub(super) struct Runnable<'c> {
    command: &'c Command,
    /// The user that it runs as. This process's own user may have no entry, as in a container.
    user: Option<User>,
    /// The IDs to switch to, if that user is not this process's.
    credentials: Option<Credentials>,
    timeout: Duration,
}

#[derive(Clone, Debug)]
struct Credentials {
    uid: Uid,
    gid: Gid,
    groups: Vec<Gid>,
}

impl<'c> Runnable<'c> {
    /// Verifies that `command` is safe to run as `user`, which defaults to this process's user.
    pub(super) fn verify(command: &'c Command, user: Option<&str>, timeout: Duration) -> Result<Self, Error> {
        let own = geteuid().as_raw();
        let user = match user {
            Some(name) => Some(find_user(name)?),
            None => accounts::users().unwrap_or_default().into_iter().find(|user| user.uid == own),
        };
        let credentials = user.as_ref().filter(|user| user.uid != own).map(Credentials::of).transpose()?;
        Trust::with(user.as_ref().map_or(own, |user| user.uid))
            .verify_file(&command.program)
            .map_err(|error| error.context(&format!("cannot run {}", command.program.display())))?;
        Ok(Self { command, user, credentials, timeout })
    }

    /// Runs the command with `arguments` after its own, and returns the end of its output.
    pub(super) fn run(&self, arguments: &[String], lock: &Lock) -> Result<String, Error> {
        let program = self.command.program.display();
        let cannot_run = |error: io::Error| {
            let user = self.user.as_ref().map(|user| format!(" as {}", user.name)).unwrap_or_default();
            Error::failed(match error.kind() {
                // The program itself was found a moment ago.
                io::ErrorKind::NotFound => format!("cannot run {program}: its interpreter does not exist"),
                _ => format!("cannot run {program}{user}: {error}"),
            })
        };
        let (mut child, pipe) = self.spawn(arguments, lock.recorder(self.timeout)?).map_err(cannot_run)?;
        let mut output = Output { pipe: Some(pipe), tail: Vec::new(), is_truncated: false };
        let (kind, ending) = match wait(&mut child, &mut output, self.timeout).map_err(cannot_run)? {
            Some(status) if status.success() => return Ok(output.finish()),
            Some(status) => (ErrorKind::Failed, describe(status)),
            None => {
                let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
                lock.wait_for_command()?;
                (ErrorKind::Timeout, format!("was killed after its timeout of {:?}", self.timeout))
            }
        };
        let output = output.finish();
        let separator = if output.is_empty() { "" } else { ": " };
        Err(Error::new(kind, format!("{program} {ending}{separator}{output}")))
    }

    #[allow(unsafe_code)]
    fn spawn(
        &self,
        arguments: &[String],
        record: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> io::Result<(Child, PipeReader)> {
        let (reader, writer) = io::pipe()?;
        let mut command = process::Command::new(&self.command.program);
        command.args(&self.command.arguments).args(arguments).env_clear().env("PATH", PATH).env("LANG", "C");
        if let Some(user) = &self.user {
            command.env("HOME", &user.home).env("USER", &user.name).env("LOGNAME", &user.name);
        }
        command.current_dir("/").stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let credentials = self.credentials.clone();
        // SAFETY: the closure only makes system calls. It neither allocates nor takes a lock.
        unsafe {
            command.pre_exec(move || {
                setsid()?;
                record()?;
                credentials.as_ref().map_or(Ok(()), Credentials::assume)
            });
        }
        Ok((command.spawn()?, reader))
    }
}

impl Credentials {
    fn of(user: &User) -> Result<Self, Error> {
        if !geteuid().is_root() {
            return Err(Error::denied(format!(
                "cannot run a command as {}, because `picored apply` runs as user id {} and not as root: remove `user` \
                 from the action, or run picored under systemd with picored-apply.socket",
                user.name,
                geteuid().as_raw()
            )));
        }
        let groups = accounts::groups().map_err(Error::failed)?;
        let groups = groups.iter().filter(|group| group.members.contains(&user.name)).map(|group| group.gid);
        let groups = groups.chain([user.gid]).map(Gid::from_raw).collect();
        Ok(Self { uid: Uid::from_raw(user.uid), gid: Gid::from_raw(user.gid), groups })
    }

    /// Switches the calling thread, which after a fork is the whole process.
    fn assume(&self) -> io::Result<()> {
        set_thread_groups(&self.groups)?;
        set_thread_gid(self.gid)?;
        Ok(set_thread_uid(self.uid)?)
    }
}

/// Keeps commands from inheriting the umask and the descriptors of whatever started this process.
#[allow(unsafe_code)]
pub(super) fn reset_inheritance() {
    umask(Mode::from_raw_mode(0o022));
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    for fd in entries.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok()).filter(|&fd| fd > 2) {
        // SAFETY: this sets a flag of a descriptor, and touches no memory.
        unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

pub(super) fn find_user(name: &str) -> Result<User, Error> {
    let user = accounts::users().map_err(Error::failed)?.into_iter().find(|user| user.name == name);
    user.ok_or_else(|| Error::failed(format!("/etc/passwd has no user {name}: create it, or correct the config")))
}

/// Collects output until the child exits. Returns `None` if it still runs after `timeout`.
fn wait(child: &mut Child, output: &mut Output, timeout: Duration) -> io::Result<Option<ExitStatus>> {
    let start = Instant::now();
    loop {
        let (status, elapsed) = (child.try_wait()?, start.elapsed());
        if status.is_some() || elapsed >= timeout {
            return Ok(status);
        }
        // The backoff notices the end of a short command at once, and rarely wakes up for a long one.
        output.collect((elapsed / 10).clamp(Duration::from_micros(200), Duration::from_millis(50)));
    }
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with {code}"),
        (None, Some(signal)) => format!("was ended by signal {signal}"),
        (None, None) => status.to_string(),
    }
}

/// Returns whether a read would not block, waiting at most `timeout`.
pub(super) fn wait_readable(fd: BorrowedFd<'_>, timeout: Duration) -> bool {
    let timeout = timeout.try_into().expect("timeouts are short");
    matches!(poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&timeout)), Ok(1..))
}

/// The end of a command's standard output and standard error.
struct Output {
    /// `None` once all writers have closed it.
    pipe: Option<PipeReader>,
    tail: Vec<u8>,
    is_truncated: bool,
}

impl Output {
    /// Reads once, waiting at most `timeout`.
    fn collect(&mut self, timeout: Duration) {
        let Some(pipe) = &mut self.pipe else { return std::thread::sleep(timeout) };
        if !wait_readable(pipe.as_fd(), timeout) {
            return;
        }
        let mut chunk = [0; PIPE_CAPACITY];
        match pipe.read(&mut chunk) {
            Ok(count @ 1..) => self.tail.extend_from_slice(&chunk[..count]),
            Ok(_) | Err(_) => self.pipe = None,
        }
        let excess = self.tail.len().saturating_sub(MAX_OUTPUT_LEN);
        self.tail.drain(..excess);
        self.is_truncated |= excess > 0;
    }

    /// Reads what is left in the pipe, and returns printable lines.
    fn finish(mut self) -> String {
        self.collect(Duration::ZERO);
        let text = String::from_utf8_lossy(&self.tail);
        let lines: Vec<_> = text.trim().lines().map(printable).collect();
        format!("{}{}", if self.is_truncated { "..." } else { "" }, lines.join("\n"))
    }
}
