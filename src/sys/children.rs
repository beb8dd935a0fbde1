//! The daemon's child processes: those that it starts, and orphans that the kernel gives it.
//!
//! If the daemon is process 1, as in a container without an init, or a subreaper, the kernel gives it all orphaned
//! processes. Each stays a zombie until it is reaped. The daemon reaps these, but never a child that it started itself,
//! because the code that waits for it needs its exit status. Called by the exec checks, the compiler of handlers and
//! `daemon`.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, child_subreaper, waitid};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

static CHILDREN: Mutex<Children> = Mutex::new(Children { starting: 0, own: BTreeSet::new() });
/// Signals that a child was started, or reaped by its starter. Either may have hidden orphans that must be reaped.
static CHANGED: Notify = Notify::const_new();

struct Children {
    /// The number of children that are being started and have no known id yet.
    starting: usize,
    /// The children that their starters reap.
    own: BTreeSet<u32>,
}

fn children() -> MutexGuard<'static, Children> {
    CHILDREN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The exclusive right to reap a child. Drop it once the child is reaped, or will never be.
#[derive(Debug)]
pub(crate) struct Own {
    id: Option<u32>,
}

impl Drop for Own {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            children().own.remove(&id);
            CHANGED.notify_one();
        }
    }
}

/// A child that is being started.
struct Starting;

impl Drop for Starting {
    fn drop(&mut self) {
        children().starting -= 1;
        CHANGED.notify_one();
    }
}

/// Starts a child for which the caller waits.
pub(crate) fn start<C>(
    spawn: impl FnOnce() -> io::Result<C>,
    id: impl FnOnce(&C) -> Option<u32>,
) -> io::Result<(C, Own)> {
    children().starting += 1;
    let _starting = Starting;
    let child = spawn()?;
    let id = id(&child);
    children().own.extend(id);
    Ok((child, Own { id }))
}

/// Reaps orphans for as long as this process runs. Returns at once if it cannot get any.
pub(crate) async fn reap_orphans() -> io::Result<()> {
    let is_heir = std::process::id() == 1 || child_subreaper().is_ok_and(|reaper| reaper.is_some());
    if !is_heir {
        return Ok(());
    }
    let mut ends = signal(SignalKind::child())?;
    loop {
        reap_ended();
        tokio::select! {
            _ = ends.recv() => {}
            () = CHANGED.notified() => {}
        }
    }
}

/// Reaps exited children until none is left or the next one belongs to other code. This function is called again once
/// that child is reaped.
fn reap_ended() {
    let children = children();
    if children.starting > 0 {
        return;
    }
    while let Some(pid) = ended() {
        if children.own.contains(&pid.as_raw_nonzero().get().unsigned_abs()) {
            return;
        }
        let reaped = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG);
        tracing::debug!(target: "picored::children", pid = pid.as_raw_nonzero(), ?reaped, "reaped an orphaned process");
        if reaped.is_err() {
            return;
        }
    }
}

/// Returns a child that has exited, without reaping it.
#[allow(unsafe_code)]
fn ended() -> Option<Pid> {
    // SAFETY: zeros are a valid `siginfo_t`, which only has integers and pointers.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    let look = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
    // SAFETY: `info` is a `siginfo_t` that may be written. rustix makes the same call, but does not return the process
    // id.
    let done = unsafe { libc::waitid(libc::P_ALL, 0, &raw mut info, look) };
    // SAFETY: after a successful `waitid`, `info` has the process id, which is 0 if there is none.
    (done == 0).then(|| unsafe { info.si_pid() }).and_then(Pid::from_raw)
}

/// Has the kernel kill the process when the thread that has started it ends for any reason.
#[allow(unsafe_code)]
pub fn die_with_parent(command: &mut Command) {
    let parent = rustix::process::getpid();
    let set_signal = move || {
        rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
        // The parent may have exited before the signal was set.
        match rustix::process::getppid() {
            Some(now) if now == parent => Ok(()),
            _ => Err(io::ErrorKind::BrokenPipe.into()),
        }
    };
    // SAFETY: `set_signal` runs between fork and exec; it makes two system calls, takes no lock and allocates nothing.
    unsafe { command.pre_exec(set_signal) };
}
