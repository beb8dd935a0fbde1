//! `picored maintenance run`: waits for this server's turn, runs a command, and waits until the server is healthy again.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use picored_core::config::Spoken;
use picored_core::node::TurnRequest;
use picored_core::types::digest::Digest;
use picored_core::types::status::{Status, TurnPhase, TurnProgress, TurnStep, TurnWork, all, state};
use picored_core::types::text::printable;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::common::drain::warn_of_dry_runs;
use super::common::interrupts::Interrupts;
use super::common::output;
use crate::admin::Turn;
use crate::admin::client::{self, ClientError};
use crate::sys::ancestors;
use crate::sys::random;

/// How often the daemon is asked. After a few seconds without a request, it assumes that this process has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// For how long the daemon may be away, as when the command upgrades it.
const MAX_DAEMON_ABSENCE: Duration = Duration::from_secs(120);

/// The requests of one turn.
struct Caller {
    socket: PathBuf,
    request: TurnRequest,
    server: String,
}

impl Caller {
    async fn send(&self, step: TurnStep) -> Result<TurnProgress, ClientError> {
        client::send(&self.socket, &Turn(TurnRequest { step, ..self.request.clone() })).await
    }

    async fn status(&self) -> Option<Status> {
        Some(client::status(&self.socket).await.ok()?.status)
    }

    /// Repeats `step` while the turn is pending, and shows what it waits for. A state that lasts for only one answer is
    /// not shown.
    async fn wait(&self, step: TurnStep) -> anyhow::Result<()> {
        let (mut shown, mut previous, mut answered) = (String::new(), String::new(), Instant::now());
        loop {
            match self.send(step.clone()).await {
                Ok(TurnProgress::Pending(text)) => {
                    if text == previous && text != shown {
                        output::note(&format!("{} {}\n", self.server, printable(&text)));
                        shown.clone_from(&text);
                    }
                    (previous, answered) = (text, Instant::now());
                }
                Ok(TurnProgress::Granted | TurnProgress::Done) => return Ok(()),
                Ok(TurnProgress::Failed(reason)) => {
                    bail!("the turn of {} has failed: {}. See `picored status`", self.server, printable(&reason));
                }
                Err(ClientError::Refused { status: 404, .. }) => {
                    bail!("the running daemon has no turns: upgrade and restart it")
                }
                Err(error @ ClientError::Refused { status: 400..500, .. }) => return Err(error.into()),
                Err(error) if answered.elapsed() >= MAX_DAEMON_ABSENCE => return Err(error.into()),
                Err(_) => {}
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the command, and passes SIGTERM on to it. A terminal sends its signals to the command itself.
    async fn supervise(&self, child: &mut Child, interrupts: &mut Interrupts) -> std::io::Result<ExitStatus> {
        let mut heartbeats = std::pin::pin!(async {
            loop {
                // The command may be restarting the daemon.
                let _ = self.send(TurnStep::Running).await;
                tokio::time::sleep(POLL_INTERVAL * 4).await;
            }
        });
        loop {
            tokio::select! {
                status = child.wait() => return status,
                signal = interrupts.next() => {
                    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)).filter(|_| signal == Signal::TERM) {
                        // It may have ended just now.
                        let _ = kill_process(pid, signal);
                    }
                }
                () = &mut heartbeats => {}
            }
        }
    }
}

/// Runs `command` in a turn of the server behind `socket`, and returns a sentence about the result.
pub(super) async fn run(
    socket: PathBuf,
    command: &[OsString],
    is_reboot: bool,
    timeout: Option<Duration>,
) -> anyhow::Result<String> {
    let (program, arguments) =
        command.split_first().context("name the command after `--`, such as `-- systemctl restart nginx`")?;
    let name = printable(&program.to_string_lossy()).into_owned();
    if !is_executable(program) {
        bail!("cannot run {name}: there is no such program, or you may not execute it");
    }
    let status = client::status(&socket).await?.status;
    warn_of_dry_runs(&status);
    let (server, is_nested) = (status.node.clone(), running_work(&status).is_some_and(is_within));
    let request = TurnRequest {
        caller: u64::from_ne_bytes(random::bytes()),
        job: job(command),
        is_reboot,
        step: TurnStep::Request,
    };
    let (caller, mut interrupts) = (Caller { socket, request, server: server.clone() }, Interrupts::new()?);
    let spawn = || Command::new(program).args(arguments).spawn().with_context(|| format!("cannot run {name}"));
    if is_nested {
        // With `--reboot`, this makes the turn last until the next boot.
        caller.send(TurnStep::Running).await?;
        return match result(&name, caller.supervise(&mut spawn()?, &mut interrupts).await?, is_reboot) {
            TurnStep::Failed(reason) => {
                if is_reboot && running_work(&status) == Some(TurnWork::Command) {
                    // The turn expects no reboot after all.
                    caller.send(TurnStep::Failed(reason.clone())).await?;
                }
                bail!(reason)
            }
            _ => Ok(format!("{server} has run {name} in the turn that it already has")),
        };
    }

    let limit = timeout.unwrap_or(Duration::MAX);
    let child = tokio::select! {
        biased;
        _ = interrupts.next() => Err(anyhow::anyhow!("interrupted before {name} was started")),
        () = tokio::time::sleep(limit) => {
            Err(anyhow::anyhow!("{name} was not started: {server} got no turn within {}. See `picored status`", Spoken(limit)))
        }
        granted = caller.wait(TurnStep::Request) => granted.and_then(|()| {
            output::note(&format!("{server} has its turn, and runs {name}\n"));
            spawn()
        }),
    };
    let mut child = match child {
        Ok(child) => child,
        Err(error) => {
            // Without this request, the daemon withdraws the claim a few seconds later.
            let _ = caller.send(TurnStep::Cancel).await;
            return Err(error);
        }
    };
    let exit = caller.supervise(&mut child, &mut interrupts).await?;
    let is_reboot = is_reboot || caller.status().await.is_some_and(|it| running_work(&it) == Some(TurnWork::Reboot));
    let result = result(&name, exit, is_reboot);
    if is_reboot && result == TurnStep::Succeeded {
        // The shutdown may have ended the daemon already.
        let _ = caller.send(result).await;
        return Ok(format!("{server} keeps its turn until it has rebooted and is healthy again"));
    }
    tokio::select! {
        biased;
        ended = caller.wait(result) => ended?,
        _ = interrupts.next() => bail!("interrupted after {name} had ended; the turn goes on: see `picored status`"),
    }
    let members = caller.status().await.into_iter().flat_map(|status| status.members);
    let apps = members.filter(|member| member.name == server).flat_map(|member| member.apps);
    let failing = apps.filter(|app| app.state == state::Health::Down && !app.standby || app.observed_down);
    Ok(match &Vec::from_iter(failing.map(|app| app.name))[..] {
        [] => format!("{server} is healthy again, and its turn is over"),
        apps => format!("the turn of {server} is over. Still failing there: {}", all(apps)),
    })
}

/// How the command has ended. A shutdown may kill the command that asked for it.
fn result(name: &str, exit: ExitStatus, is_reboot: bool) -> TurnStep {
    match (exit.code(), exit.signal().unwrap_or_default()) {
        (Some(0), _) => TurnStep::Succeeded,
        (Some(code), _) => TurnStep::Failed(format!("{name} exited with status {code}")),
        (None, libc::SIGTERM | libc::SIGHUP) if is_reboot => TurnStep::Succeeded,
        (None, signal) => TurnStep::Failed(format!("{name} was killed by signal {signal}")),
    }
}

/// The work that runs in the turn of this server.
fn running_work(status: &Status) -> Option<TurnWork> {
    status.turns.iter().find(|turn| turn.node == status.node && turn.phase == TurnPhase::Working).map(|turn| turn.work)
}

/// Whether this process is a part of such work. Its ancestors show that even where `sudo` has cleared the environment.
fn is_within(work: TurnWork) -> bool {
    let verbs: &[&str] = if work == TurnWork::Action { &["apply"] } else { &["maintenance", "run"] };
    let own = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    ancestors::command_lines().any(|words| {
        let program = words.first().and_then(|program| Path::new(program).file_name());
        (program == own.file_name() || program == Some("picored".as_ref()))
            && verbs.iter().all(|verb| words.iter().any(|word| word == verb))
    })
}

/// Identifies a command line without revealing it.
fn job(command: &[OsString]) -> String {
    let words: Vec<_> = command.iter().map(|word| word.as_bytes()).collect();
    let hash = ring::digest::digest(&ring::digest::SHA256, &words.join(&0));
    Digest::new(hash.as_ref().try_into().expect("SHA-256 has 32 bytes")).to_string()
}

/// Whether `program` can be started, so that a typing mistake costs no drain.
fn is_executable(program: &OsStr) -> bool {
    let may_execute = |path: &Path| path.is_file() && rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok();
    match std::env::var_os("PATH") {
        _ if program.as_bytes().contains(&b'/') => may_execute(Path::new(program)),
        Some(path) => std::env::split_paths(&path).any(|directory| may_execute(&directory.join(program))),
        // The C library has a default.
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_signals_of_a_shutdown_stand_for_a_reboot() {
        let succeeds = |signal, is_reboot| result("x", ExitStatus::from_raw(signal), is_reboot) == TurnStep::Succeeded;
        let signals = [libc::SIGTERM, libc::SIGHUP, libc::SIGINT, libc::SIGSEGV, libc::SIGKILL];
        assert_eq!(signals.map(|signal| succeeds(signal, true)), [true, true, false, false, false]);
        assert_eq!(signals.map(|signal| succeeds(signal, false)), [false; 5]);
    }
}
