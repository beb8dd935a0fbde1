//! One process of the demo: a node or a web server, both run from this binary.
//!
//! No process outlives the demo: each leads a process group that is killed on drop, also during a panic, and the kernel
//! kills it if the demo itself is killed. Its output goes to the [`Logs`].

use std::ffi::OsStr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::logs::Logs;
use crate::sys::children::die_with_parent;

/// Longer lines are split.
const MAX_LINE_BYTES: u64 = 64 * 1024;
/// How long to wait for a killed process's remaining output.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A running process.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    pid: Pid,
    output: JoinHandle<()>,
    logs: watch::Sender<Logs>,
}

impl Process {
    /// Starts this binary with `arguments`, as `name` in the logs.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start<A: AsRef<OsStr>>(
        name: &str,
        arguments: impl IntoIterator<Item = A>,
        logs: &watch::Sender<Logs>,
    ) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("the path of this program is not known")?;
        let mut command = Command::new(&program);
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // A group of its own: Ctrl-C in the terminal reaches the demo alone, which then ends its processes in order.
        command.process_group(0).kill_on_drop(true);
        die_with_parent(command.as_std_mut());
        let mut child = command.spawn().with_context(|| format!("{} cannot be started", program.display()))?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).context("the new process has no id")?;
        let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
        logs.send_modify(|logs| logs.begin(name));
        let (writer, process) = (logs.clone(), name.to_owned());
        let output = tokio::spawn(async move {
            tokio::join!(copy_lines(stdout, &process, &writer), copy_lines(stderr, &process, &writer));
            writer.send_modify(|logs| logs.end(&process));
        });
        Ok(Self { name: name.into(), child, pid, output, logs: logs.clone() })
    }

    /// The process's id.
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Kills the process group, and waits until the process has exited and its output is read.
    pub async fn kill(mut self) {
        self.logs.send_modify(|logs| logs.expect_end(&self.name));
        self.kill_group();
        // A failed wait leaves nothing to clean up.
        let _ = self.child.wait().await;
        let _ = timeout(DRAIN_TIMEOUT, &mut self.output).await;
    }

    fn kill_group(&self) {
        // The id cannot be reused before the child is reaped.
        if self.child.id().is_some() {
            let _ = kill_process_group(self.pid, Signal::KILL);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_group();
    }
}

async fn copy_lines(stream: Option<impl AsyncRead + Unpin>, process: &str, logs: &watch::Sender<Logs>) {
    let Some(stream) = stream else { return };
    let mut reader = BufReader::new(stream);
    let mut line = Vec::new();
    loop {
        line.clear();
        match (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await {
            Ok(0) | Err(_) => return,
            Ok(_) => logs.send_modify(|logs| logs.line(process, String::from_utf8_lossy(&line).trim_end())),
        }
    }
}
