//! Exec checks: runs a local command without a shell, in its own process group, inheriting nothing from the daemon.
//!
//! A run ends when the command exits, even if another process still holds its output open. The whole group is then
//! killed, as it is when the run is cancelled (on timeout, when the check is removed, or when the daemon exits). Each
//! run has its own task, which lives until the command is reaped; the next run does not start before that. Called by
//! the prober.
//!
//! A command outlives a daemon that gets SIGKILL, unless systemd ends it with the unit.

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::future::pending;
use std::io::{self, Read};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;

use picored_core::config::ExecCheck;
use picored_core::types::text::printable;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid};
use tokio::net::unix::pipe;
use tokio::signal::unix::{Signal as Arrivals, SignalKind, signal};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::account::Account;
use crate::handler::Secrets;
use crate::sys::children::{self, Own};
use crate::sys::{oom, shell};

/// How much of a command's output is kept, in bytes. The rest is read and dropped.
const OUTPUT_LIMIT: usize = 4 << 10;
/// How much of its first line is shown, in characters.
const LINE_LIMIT: usize = 200;
/// The `PATH` for commands if the daemon has none.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

type Verdict = Result<(), String>;

/// The state shared by all runs of one check.
#[derive(Debug)]
pub(super) struct Runs {
    /// The user that runs them, if it is not the daemon's.
    account: Option<Account>,
    /// Allows one run at a time. The permit is held until the command is reaped.
    turn: Arc<Semaphore>,
}

impl Runs {
    pub(super) fn new(account: Option<Account>) -> Self {
        Self { account, turn: Arc::new(Semaphore::new(1)) }
    }

    /// Runs the command once. The caller enforces the timeout: dropping this future kills the run.
    pub(super) async fn ask(&self, check: &ExecCheck, secrets: &Arc<Secrets>, doing: &mut &'static str) -> Verdict {
        *doing = "waiting for the previous run to exit after it was killed";
        let turn = self.turn.clone().acquire_owned().await.expect("the semaphore is never closed");
        *doing = "running the command";
        let (asker, verdict) = oneshot::channel();
        let direct = configure(Command::new(&check.program), check, self.account);
        // The standard library calls `execvp` only if it changes the user.
        let fallback = self.account.map(|account| configure(shell::command(&check.program), check, Some(account)));
        tokio::spawn(run(direct, fallback, secrets.clone(), turn, asker));
        // The channel closes without a result only if the runtime is shutting down.
        verdict.await.unwrap_or_else(|_| Err("the run was cancelled".into()))
    }
}

fn configure(mut command: Command, check: &ExecCheck, account: Option<Account>) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_else(|| OsString::from(PATH));
    command.args(&check.arguments).env_clear().env("PATH", path).env("LANG", "C").envs(&check.env);
    command.current_dir("/").stdin(Stdio::null()).process_group(0);
    if let Some(Account { user, group }) = account {
        // This also drops the daemon's supplementary groups.
        command.uid(user).gid(group);
    }
    command
}

async fn run(
    command: Command,
    fallback: Option<Command>,
    secrets: Arc<Secrets>,
    turn: OwnedSemaphorePermit,
    mut asker: oneshot::Sender<Verdict>,
) {
    let program = command.get_program().to_owned();
    let mut ended = follow(command, &secrets, &mut asker).await;
    if let Some(fallback) = fallback
        && shell::is_needed(&ended)
    {
        ended = follow(fallback, &secrets, &mut asker).await;
    }

    let verdict = ended.unwrap_or_else(|error| {
        let what = match error.kind() {
            io::ErrorKind::NotFound if std::path::Path::new(&program).exists() => {
                "its interpreter (`#!` line or ELF loader) does not exist".to_owned()
            }
            _ => error.to_string(),
        };
        Err(format!("cannot run {}: {what}", program.display()))
    });
    drop(turn);
    // The caller may have given up.
    let _ = asker.send(verdict);
}

/// Starts the command and supervises it until it is killed and reaped.
async fn follow(mut command: Command, secrets: &Secrets, asker: &mut oneshot::Sender<Verdict>) -> io::Result<Verdict> {
    // Subscribe before spawning, so that the child's exit is not missed.
    let mut ends = signal(SignalKind::child())?;
    let (reader, writer) = io::pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer);
    let mut output = Output { pipe: Some(pipe::Receiver::from_owned_fd(reader.into())?), kept: Vec::new() };
    // Spawning blocks on the disk that holds the program, so keep it off the daemon's only thread. The closure drops
    // the command, and with it this process's write end of the pipe.
    let start = move || {
        let (leader, own) = children::start(|| command.spawn(), |child| Some(child.id()))?;
        let group = Group::new(leader, own);
        oom::offer(group.leader.id());
        Ok(group)
    };
    let started = tokio::task::spawn_blocking(start).await;
    let mut group = started.unwrap_or_else(|fault| Err(io::Error::other(fault)))?;
    tokio::select! {
        ended = group.ended(&mut ends) => ended?,
        () = asker.closed() => {}
        never = output.take_in() => match never {},
    }
    // The process ID cannot have been reused, because the command has not been reaped.
    group.kill();
    output.take_rest();
    group.ended(&mut ends).await?;
    Ok(verdict(group.reap()?, || output.first_line(secrets)))
}

fn verdict(status: ExitStatus, line: impl FnOnce() -> String) -> Verdict {
    let how = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(()),
        (Some(code), _) => format!("exited with {code}"),
        (None, Some(9)) => "ended by signal 9 (possibly out of memory)".to_owned(),
        (None, Some(signal)) => format!("ended by signal {signal}"),
        (None, None) => status.to_string(),
    };
    let line = line();
    Err(if line.is_empty() { how } else { format!("{how}: {line}") })
}

/// A running command and its process group. Killed on drop.
struct Group {
    leader: Child,
    is_reaped: bool,
    /// Keeps the orphan reaper from reaping it.
    _own: Own,
}

impl Group {
    fn new(leader: Child, own: Own) -> Self {
        Self { leader, is_reaped: false, _own: own }
    }

    fn id(&self) -> Pid {
        Pid::from_child(&self.leader)
    }

    /// Waits for the command to exit without reaping it. `ends` must have been receiving SIGCHLD since before the
    /// command started.
    async fn ended(&self, ends: &mut Arrivals) -> io::Result<()> {
        let look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        while waitid(WaitId::Pid(self.id()), look)?.is_none() {
            ends.recv().await;
        }
        Ok(())
    }

    fn kill(&self) {
        // This fails if the group is empty, or has only processes with other privileges that the daemon may not kill.
        let _ = kill_process_group(self.id(), Signal::KILL);
        // It may have left its group.
        let _ = kill_process(self.id(), Signal::KILL);
    }

    /// Call this only after the command has exited; otherwise it blocks.
    fn reap(&mut self) -> io::Result<ExitStatus> {
        self.is_reaped = true;
        self.leader.wait()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if !self.is_reaped {
            self.kill();
        }
    }
}

/// The captured output of a command.
struct Output {
    /// The pipe for both stdout and stderr; `None` after it has closed.
    pipe: Option<pipe::Receiver>,
    kept: Vec<u8>,
}

impl Output {
    /// Keeps reading the output and never returns.
    async fn take_in(&mut self) -> Infallible {
        let mut chunk = [0; OUTPUT_LIMIT];
        while let Some(pipe) = &self.pipe {
            let read = async { pipe.readable().await.and_then(|()| pipe.try_read(&mut chunk)) };
            match read.await {
                Ok(count @ 1..) => {
                    let room = OUTPUT_LIMIT - self.kept.len();
                    self.kept.extend_from_slice(&chunk[..count.min(room)]);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(_) | Err(_) => self.pipe = None,
            }
            // Yield, so that a command with endless output cannot starve other tasks.
            tokio::task::yield_now().await;
        }
        pending().await
    }

    /// Reads the output that is already in the pipe, up to the limit. Bypasses the runtime, which may not have seen it
    /// become readable yet.
    fn take_rest(&mut self) {
        if let Some(Ok(pipe)) = self.pipe.take().map(pipe::Receiver::into_nonblocking_fd) {
            let room = OUTPUT_LIMIT - self.kept.len();
            // If another process still holds the write end, this fails instead of reaching EOF, but the bytes read are
            // kept.
            let _ = File::from(pipe).take(room as u64).read_to_end(&mut self.kept);
        }
    }

    /// Returns the first non-empty line, redacted and then truncated for display.
    fn first_line(&self, secrets: &Secrets) -> String {
        let text = secrets.scrub_output(&String::from_utf8_lossy(&self.kept));
        let line = text.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
        printable(line).chars().take(LINE_LIMIT).collect()
    }
}
