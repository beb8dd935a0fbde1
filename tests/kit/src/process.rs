//! Child processes that end with their test.
//!
//! Every [`wait`](crate::wait) watches the processes that its thread has started. It fails at once if one of them has crashed
//! or exited with an error, unless the test has killed that process or collected its exit status.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::Mutex;
use std::thread::{self, ThreadId};

use picored::sys::children::die_with_parent;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, WaitIdStatus, kill_process, waitid};

static WATCHED: Mutex<Vec<(ThreadId, u32)>> = Mutex::new(Vec::new());

/// A watched child, which is killed when it is dropped.
pub struct Process(Child);

impl Process {
    /// Starts to watch `child`.
    pub fn new(child: Child) -> Self {
        WATCHED.lock().unwrap().push((thread::current().id(), child.id()));
        Self(child)
    }

    /// Sends a signal. After `KILL`, waits expect the process to die.
    pub fn signal(&self, signal: Signal) {
        if signal == Signal::KILL {
            self.unwatch();
        }
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// Like [`Child::kill`], and waits expect the process to die.
    pub fn kill(&mut self) -> std::io::Result<()> {
        self.unwatch();
        self.0.kill()
    }

    pub(crate) fn has_ended(&self) -> bool {
        peek_status(self.id()).is_some()
    }

    fn unwatch(&self) {
        WATCHED.lock().unwrap().retain(|(_, pid)| *pid != self.id());
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = self.0.wait();
    }
}

/// The status of a child that has ended, without reaping it.
fn peek_status(pid: u32) -> Option<WaitIdStatus> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_raw(pid.cast_signed())?), options).ok()?
}

/// Describes the first failed process of this thread, other than `ignored`.
pub(crate) fn failure(ignored: Option<u32>) -> Option<String> {
    let (watched, own) = (WATCHED.lock().unwrap().clone(), thread::current().id());
    watched.into_iter().filter(|(thread, pid)| *thread == own && Some(*pid) != ignored).find_map(|(_, pid)| {
        let status = peek_status(pid)?;
        let end = match status.exit_status() {
            Some(0) => return None,
            Some(code) => format!("exited with code {code}"),
            None => format!("died of signal {}", status.terminating_signal()?),
        };
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        Some(format!("process {pid} ({}) {end}", name.trim()))
    })
}

/// Like [`die_with_parent`], and starts the process in a session of its own, as a service manager does.
///
/// With autogroups, Linux shares the CPU equally between sessions. Otherwise a node's compiler, which has the lowest
/// priority during an upgrade, would get almost no time while other tests compute.
#[allow(unsafe_code)]
pub fn isolate(command: &mut Command) {
    die_with_parent(command);
    // SAFETY: this runs between fork and exec; it makes one system call, takes no lock and allocates nothing.
    unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
}
