//! Runs a check, a reload or an action: without a shell, in its own session, and with a clean environment.
//!
//! A run ends when the command exits, even if a background process still holds its output open. Background processes
//! are left running, because a reload may start a service. A timeout kills the whole process group.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{self, Child, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use picored_core::config::{Command, Spoken};
use picored_core::types::name::ActionName;
use picored_core::types::text::printable;
use rustix::fs::{Access, AtFlags, CWD, Mode, accessat};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, chdir, geteuid, kill_process_group, setsid, umask};

use super::account::{self, Credentials};
use super::action::Redact;
use super::lock::Lock;
use super::output::{Capture, Output};
use super::trust::Trust;
use super::{Error, ErrorKind};
use crate::sys::accounts::User;
use crate::sys::shell;
use crate::sys::shell::shell_word;

/// The number of bytes in which the kernel looks for a script's interpreter.
const MAX_SHEBANG_LEN: u64 = 256;
/// With this path, an action runs picored itself, wherever that is installed.
const OWN_PROGRAM: &str = "/proc/self/exe";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A command whose program no untrusted user can change.
pub(super) struct Runnable<'c> {
    command: &'c Command,
    /// The user that it runs as. This process's own user may have no entry, as in a container.
    user: Option<User>,
    /// The IDs to switch to, if that user is not this process's.
    credentials: Option<Credentials>,
    directory: &'c Path,
    env: BTreeMap<String, String>,
    redact: Redact,
    timeout: Duration,
    /// The section of the config that has the timeout.
    section: String,
}

impl<'c> Runnable<'c> {
    /// Verifies that `command` is safe to run as `user`, which defaults to this process's user.
    pub(super) fn verify(command: &'c Command, user: Option<&str>, timeout: Duration) -> Result<Self, Error> {
        let own = geteuid().as_raw();
        let user = match user {
            Some(name) => Some(account::find_user(name)?),
            None => account::user_with_id(own),
        };
        let credentials = user.as_ref().map(Credentials::of).transpose()?.flatten();
        // The kernel runs the file of this very process then, even if an upgrade has replaced it on the disk.
        if command.program != Path::new(OWN_PROGRAM) {
            Trust::with(user.as_ref().map_or(own, |user| user.uid))
                .verify_file(&command.program)
                .map_err(|error| error.context(&format!("cannot run {}", command.program.display())))?;
        }
        let (directory, redact) = (Path::new("/"), Box::new(str::to_owned));
        let section = "its [file] section".to_owned();
        Ok(Self { command, user, credentials, directory, env: BTreeMap::new(), redact, timeout, section })
    }

    /// Names the action in messages about its timeout.
    pub(super) fn of_action(self, name: &ActionName) -> Self {
        Self { section: format!("[action.{name}]"), ..self }
    }

    /// Sets the working directory, unless an untrusted user could redirect it or plant a symlink in it.
    pub(super) fn in_directory(self, directory: &'c Path) -> Result<Self, Error> {
        let trust = self.user.as_ref().map_or_else(Trust::own, |user| Trust::with(user.uid));
        trust.open_directory(directory).map_err(|error| error.context("cannot use `directory`"))?;
        Ok(Self { directory, ..self })
    }

    /// Adds variables to the environment, or replaces them. `redact` removes their secrets from the output.
    pub(super) fn with_env(self, env: BTreeMap<String, String>, redact: Redact) -> Self {
        Self { env, redact, ..self }
    }

    /// Looks for the usual reasons why a program does not start, without starting it.
    pub(super) fn inspect(&self) -> Result<(), Error> {
        let (path, program) = (&self.command.program, self.command.program.display());
        let failed = |problem: String| Err(Error::failed(format!("cannot run {program}: {problem}")));
        account::with_credentials(self.credentials.as_ref(), || {
            let user = self.user.as_ref().map_or("this user", |user| &user.name);
            let is_closed = |path: &Path| accessat(CWD, path, Access::EXEC_OK, AtFlags::EACCESS) == Err(Errno::ACCESS);
            if is_closed(self.directory) {
                let directory = self.directory.display();
                return failed(format!(
                    "{user} may not enter {directory}: give that user access, or change `directory`"
                ));
            }
            if is_closed(path) {
                let word = shell_word(path);
                return failed(format!("{user} may not execute it: run `chmod +x {word}`, and check its directories"));
            }
            let mut start = Vec::new();
            // A program need not be readable.
            let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path);
            let _ = file.and_then(|file| file.take(MAX_SHEBANG_LEN).read_to_end(&mut start));
            let start = String::from_utf8_lossy(&start);
            let Some(line) = start.strip_prefix("#!").and_then(|rest| rest.split('\n').next()) else { return Ok(()) };
            if line.ends_with('\r') {
                return failed(format!("it has CRLF line ends: run `sed -i 's/\\r$//' {program}`"));
            }
            match line.split_whitespace().next().filter(|interpreter| !Path::new(interpreter).exists()) {
                Some(missing) => failed(format!("its interpreter does not exist: install {}", printable(missing))),
                None => Ok(()),
            }
        })
    }

    /// Runs the command with `arguments` after its own, and returns the end of its output.
    pub(super) fn run(&self, arguments: &[String], lock: &Lock) -> Result<String, Error> {
        Ok(self.execute(arguments, lock, Capture::Merged)?.into_tail(&self.redact))
    }

    /// Like [`Self::run`], but returns the whole standard output.
    pub(super) fn output(&self, arguments: &[String], lock: &Lock) -> Result<String, Error> {
        self.execute(arguments, lock, Capture::Separate)?.into_stdout(&self.redact)
    }

    fn execute(&self, arguments: &[String], lock: &Lock, capture: Capture) -> Result<Output, Error> {
        let is_picored = self.command.program == Path::new(OWN_PROGRAM);
        let program = if is_picored { Path::new("picored") } else { &self.command.program }.display();
        let cannot_run = |error: io::Error| {
            let user = self.user.as_ref().map(|user| format!(" as {}", user.name)).unwrap_or_default();
            Error::failed(match error.kind() {
                // The program itself was found a moment ago.
                io::ErrorKind::NotFound => format!("cannot run {program}: its interpreter does not exist"),
                _ => format!("cannot run {program}{user}: {error}"),
            })
        };
        let path = &self.command.program;
        let mut spawned = self.spawn(process::Command::new(path), arguments, capture, lock.recorder(self.timeout)?);
        if shell::is_needed(&spawned) {
            spawned = self.spawn(shell::command(path), arguments, capture, lock.recorder(self.timeout)?);
        }

        let (mut child, mut output) =
            spawned.map_err(|error| self.inspect().err().unwrap_or_else(|| cannot_run(error)))?;
        let (kind, ending) = match wait(&mut child, &mut output, self.timeout).map_err(cannot_run)? {
            Some(status) if status.success() => return Ok(output),
            Some(status) => (ErrorKind::Failed, describe(status)),
            None => {
                let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
                lock.wait_for_command()?;
                let (limit, section) = (Spoken(self.timeout), &self.section);
                (ErrorKind::Timeout, format!("was killed after its timeout of {limit} (raise `timeout` in {section})"))
            }
        };
        let output = output.into_tail(&self.redact);
        let separator = if output.is_empty() { "" } else { ": " };
        // What picored itself prints is meant for the handler that has called it.
        let summary = (!is_picored).then(|| format!("{program} {ending}"));
        Err(Error { summary, ..Error::new(kind, format!("{program} {ending}{separator}{output}")) })
    }

    #[allow(unsafe_code)]
    fn spawn(
        &self,
        mut command: process::Command,
        arguments: &[String],
        capture: Capture,
        record: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> io::Result<(Child, Output)> {
        let output = Output::attach(&mut command, capture)?;
        command.args(&self.command.arguments).args(arguments).env_clear().env("PATH", PATH).env("LANG", "C");
        if let Some(user) = &self.user {
            command.env("HOME", &user.home).env("USER", &user.name).env("LOGNAME", &user.name);
        }
        command.envs(&self.env);
        command.stdin(Stdio::null());
        let credentials = self.credentials.clone();
        let directory = CString::new(self.directory.as_os_str().as_bytes())?;
        // SAFETY: the closure only makes system calls. It neither allocates nor takes a lock.
        unsafe {
            command.pre_exec(move || {
                setsid()?;
                record()?;
                credentials.as_ref().map_or(Ok(()), Credentials::assume)?;
                // Only now, because the user's symlink could lead through a directory that is closed to that user.
                Ok(chdir(directory.as_c_str())?)
            });
        }
        Ok((command.spawn()?, output))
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
