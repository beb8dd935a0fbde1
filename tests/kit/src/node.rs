//! One `picored run`, which logs in JSON. The test reads its log and asks its admin socket. The process is killed when
//! it is dropped, or when its test dies.

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;

use picored::admin::client;
use picored_core::types::status::{HandlerStatus, MemberStatus, Status};
use rustix::process::Signal;
use serde_json::Value;
use tokio::sync::watch;

use crate::environment::like_a_desktop;
use crate::paths;
use crate::process::{Process, isolate};
use crate::site::{Setup, Site};
use crate::wait::{found, until_ignoring};

/// A line of a node's log. Lines that are not JSON, such as the last words on standard error, are strings.
pub type Line = Value;

/// Whether a line has this target and message.
pub fn is(line: &Line, target: &str, message: &str) -> bool {
    line["target"] == target && line["message"] == message
}

/// Whether a line is an event of this kind about this member.
pub fn is_event(line: &Line, kind: &str, member: &str) -> bool {
    is(line, "picored::event", kind) && line["member"] == member
}

/// Whether a line says that a run of `handler` ended.
pub fn has_ended(line: &Line, handler: &str) -> bool {
    is(line, "picored::delivery", "ended") && line["handler"] == handler
}

/// The generation of `name`, if it is alive.
pub fn alive(status: &Status, name: &str) -> Option<u64> {
    status.members.iter().find(|member| member.name == name && member.state == "alive").map(|member| member.generation)
}

/// How a node ended.
pub struct Ended {
    /// Its exit status.
    pub status: ExitStatus,
    /// Its whole log.
    pub lines: Vec<Line>,
    /// Its standard error.
    pub stderr: String,
}

/// The program that runs a node. The long run uses a release build.
pub fn program() -> OsString {
    std::env::var_os("PICORED").unwrap_or_else(|| paths::picored().into())
}

/// A running node.
pub struct Node<'s> {
    site: &'s Site,
    name: String,
    socket: PathBuf,
    child: Process,
    lines: watch::Receiver<Vec<Line>>,
    stderr: Option<thread::JoinHandle<String>>,
}

impl<'s> Node<'s> {
    /// Starts a node with `command`, which gets picored's arguments.
    pub fn start(site: &'s Site, setup: &Setup, config: &Path, mut command: Command) -> Self {
        command.args(["run", "--log-format", "json", "--config"]).arg(config);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        isolate(&mut command);
        let mut child = Process::new(like_a_desktop(&mut command).spawn().unwrap());
        let (stdout, stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
        let (writer, lines) = watch::channel(Vec::new());
        thread::spawn(move || {
            for text in BufReader::new(stdout).lines().map_while(Result::ok) {
                let line = serde_json::from_str(&text).unwrap_or(Value::String(text));
                writer.send_modify(|lines: &mut Vec<Line>| lines.push(line));
            }
        });
        let name = setup.name.clone();
        let stderr = Some(thread::spawn(move || {
            // The harness shows the printed copy if the test fails.
            let lines =
                BufReader::new(stderr).lines().map_while(Result::ok).inspect(|line| eprintln!("{name}: {line}"));
            lines.map(|line| line + "\n").collect()
        }));
        Self { site, name: setup.name.clone(), socket: setup.socket.clone(), child, lines, stderr }
    }

    /// The node's log.
    pub fn log(&self) -> watch::Receiver<Vec<Line>> {
        self.lines.clone()
    }

    /// The lines so far for which `is` returns true.
    pub fn logged(&self, is: impl Fn(&Line) -> bool) -> Vec<Line> {
        self.lines.borrow().iter().filter(|line| is(line)).cloned().collect()
    }

    /// Waits until the node has logged `count` lines for which `is` returns true, and returns them.
    pub async fn logs(&self, what: &str, count: usize, is: impl Fn(&Line) -> bool) -> Vec<Line> {
        let found = |lines: &Vec<Line>| lines.iter().filter(|line| is(line)).count() >= count;
        let mut log = self.lines.clone();
        let what = format!("{} logs {what}", self.name);
        // If the log ends, the test fails at once, because no more lines can come.
        let open = self.until_log(&what, log.wait_for(found)).await.is_ok();
        assert!(open, "the node ended before this: {what}{}", self.site.last_lines());
        self.logged(is)
    }

    /// Waits for a change of the log. The node's exit does not end this wait, because its last lines may still be unread.
    async fn until_log<T>(&self, what: &str, happens: impl Future<Output = T>) -> T {
        until_ignoring(Some(self.pid()), what, || self.site.last_lines(), happens).await
    }

    /// Waits until the node has joined.
    pub async fn joined(&self) -> Line {
        self.logs("that it joined", 1, |line| is(line, "picored::node", "joined")).await.remove(0)
    }

    /// Waits for the event of this kind about this member.
    pub async fn notices(&self, kind: &str, member: &str) {
        self.logs(&format!("{kind} of {member}"), 1, |line| is_event(line, kind, member)).await;
    }

    /// The address at which it gossips, once it listens.
    pub async fn address(&self) -> SocketAddr {
        let lines = self.logs("that it listens", 1, |line| is(line, "picored::node", "listening")).await;
        lines[0]["address"].as_str().unwrap().parse().unwrap()
    }

    /// Its generation, once it listens.
    pub async fn generation(&self) -> u64 {
        let lines = self.logs("that it listens", 1, |line| is(line, "picored::node", "listening")).await;
        lines[0]["generation"].as_u64().unwrap()
    }

    /// The node's status.
    pub async fn status(&self) -> Status {
        let asked = client::status(&self.socket).await;
        asked.unwrap_or_else(|error| panic!("{}: {error}{}", self.name, self.site.last_lines())).status
    }

    /// The result of `picored reload` with these flags: exit code, standard output, and standard error without the lines
    /// about compilations, which depend on timing.
    pub async fn reload(&self, flags: &[&str]) -> (Option<i32>, String, String) {
        let (code, output, errors) = self.told(&[&["reload"], flags].concat()).await;
        let errors = errors.split_inclusive('\n').filter(|line| !line.starts_with("waiting: the daemon is compiling "));
        (code, output, errors.collect())
    }

    /// `picored` with these arguments, for this node.
    pub fn command(&self, arguments: &[&str]) -> tokio::process::Command {
        let (own, rest) = arguments.split_at(arguments.iter().position(|it| *it == "--").unwrap_or(arguments.len()));
        let mut command = tokio::process::Command::new(paths::picored());
        command.args(own).arg("--socket").arg(&self.socket).args(rest).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// The result of `picored` with these arguments: exit code, standard output, standard error.
    pub async fn told(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let mut command = self.command(arguments);
        let said = self.site.until(&format!("picored {arguments:?} ends"), command.output()).await.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (said.status.code(), text(said.stdout), text(said.stderr))
    }

    /// Asks for the status until `look` returns a value.
    pub async fn shows<T>(&self, what: &str, look: impl Fn(&Status) -> Option<T>) -> T {
        let what = format!("{} shows {what}", self.name);
        let ask = async || {
            assert!(!self.child.has_ended(), "the node ended before this: {what}{}", self.site.last_lines());
            // The node cannot answer before its socket exists.
            client::status(&self.socket).await.ok().and_then(|answer| look(&answer.status))
        };
        self.site.until(&what, found(ask)).await
    }

    /// Waits until the node has joined and sees exactly these members, all alive.
    pub async fn sees(&self, members: &[&str]) -> Vec<MemberStatus> {
        let all = |status: &Status| {
            let alive = status.members.iter().all(|member| member.state == "alive");
            let names: Vec<_> = status.members.iter().map(|member| member.name.as_str()).collect();
            (status.state == "joined" && alive && names == members).then(|| status.members.clone())
        };
        self.shows(&format!("{members:?}"), all).await
    }

    /// Waits until `look` accepts the status of `handler`.
    pub async fn shows_handler(&self, handler: &str, what: &str, look: impl Fn(&HandlerStatus) -> bool) {
        let find = |status: &Status| status.handlers.iter().any(|it| it.name == handler && look(it)).then_some(());
        self.shows(&format!("{handler}: {what}"), find).await;
    }

    /// Its admin socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Its process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal to the daemon.
    pub fn signal(&self, signal: Signal) {
        self.child.signal(signal);
    }

    /// Waits until the process has ended by itself or by a signal.
    pub async fn end(mut self) -> Ended {
        let mut log = self.lines.clone();
        let closed = log.wait_for(|_| false);
        let _ = self.until_log(&format!("{} ends", self.name), closed).await;
        let status = self.child.wait().unwrap();
        let stderr = self.stderr.take().map(|reader| reader.join().unwrap()).unwrap_or_default();
        Ended { status, lines: self.logged(|_| true), stderr }
    }
}

/// Waits until these are the published members according to `node`.
pub async fn holds(node: &Node<'_>, members: &[&str]) {
    let what = format!("{members:?} in the record");
    node.shows(&what, |status| {
        let receipt = status.receipts.first()?;
        (receipt.published == members).then_some(())
    })
    .await;
}

/// The program, unable to let any file grow. A write fails, and does not kill the process.
pub fn on_a_full_disk() -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "trap '' XFSZ; ulimit -f 0; exec \"$0\" \"$@\""]).arg(program());
    command
}
