//! `picored apply`: managed files and actions.
//!
//! The real binary serves requests for a service made of shell commands. The tests pass as root and as an ordinary user,
//! and those that need a second user or a mount do nothing without root.

mod actions;
mod crashes;
mod files;
mod inspection;
mod paths;
mod rejections;
mod requests;
mod users;

use std::ffi::CString;
use std::fs::{self, Permissions};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use picored::apply::{Client, Error, ErrorKind};
use picored_testkit::needs::is_root;
use picored_testkit::process::Process;
use picored_testkit::wait::{CEILING, until_done};
use rustix::fs::{XattrFlags, setxattr};
use rustix::process::Uid;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The user ID of `nobody`.
const NOBODY: u32 = 65534;
/// The user and group ID of `daemon`, which stands for a service's user.
const SERVICE_ID: u32 = 1;
/// The record of a text that failed the reload of the file `a`.
const REJECTED: &str = ".a.conf.a.picored-rejected";

/// A config and a service in a temporary directory, for which `$D` stands in all texts.
///
/// The service includes `etc/*`. Its check rejects the word `invalid`, and its reload fails after loading the word
/// `fatal`. Both append their name to `log`, and the reload copies what it read to `loaded`.
struct Host {
    dir: TempDir,
    /// Files that the server sees in place of others.
    mounts: Vec<(PathBuf, PathBuf)>,
}

/// The keys that connect a file to the service. A script `on-check` or `on-reload` runs once, within that command.
const SERVICE: &str = r#"
check = ["/bin/sh", "-c", """cd $D; echo check >> log; if [ -e on-check ]; then mv on-check hook; . ./hook; fi
    ! grep -hs invalid etc/* /dev/null"""]
reload = ["/bin/sh", "-c", """cd $D; echo reload >> log; cat etc/* > loaded 2> /dev/null
    if [ -e on-reload ]; then mv on-reload hook; . ./hook; fi; ! grep fatal loaded >&2"""]
"#;

/// The section of the file `etc/NAME.conf`, which the service includes.
fn included(name: &str) -> String {
    format!("[file.{name}]\npath = \"$D/etc/{name}.conf\"\nlines = [\"{{word}}\"]{SERVICE}")
}

/// The section of an action that runs `script` in the host's directory.
fn action(name: &str, script: &str) -> String {
    format!("[action.{name}]\ncommand = [\"/bin/sh\", \"-c\", '''cd $D; {script}''', \"sh\"]\n")
}

fn put(file: &str, text: &str) -> Value {
    json!({ "put": { "file": file, "text": text } })
}

fn run(action: &str, arguments: &[&str]) -> Value {
    json!({ "run": { "action": action, "arguments": arguments } })
}

fn recover() -> Value {
    json!({ "recover": {} })
}

impl Host {
    fn new(sections: &str) -> Self {
        let host = Self { dir: tempfile::tempdir().unwrap(), mounts: Vec::new() };
        host.chmod("", 0o755);
        host.mkdir("etc");
        host.configure(sections);
        host
    }

    fn configure(&self, sections: &str) {
        let node = "[node]\nname = \"web1\"\nbind = \"127.0.0.1:7946\"\n[cluster]\nname = \"example\"\n";
        self.write("picored.toml", &self.expand(&format!("{node}{sections}")));
    }

    fn expand(&self, text: &str) -> String {
        text.replace("$D", self.dir.path().to_str().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn mkdir(&self, name: &str) {
        fs::create_dir(self.path(name)).unwrap();
        self.chmod(name, 0o755);
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
        self.chmod(name, 0o644);
    }

    fn chmod(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), Permissions::from_mode(mode)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// The commands that ran since the last call.
    fn take_log(&self) -> String {
        let log = fs::read_to_string(self.path("log")).unwrap_or_default();
        self.write("log", "");
        log.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Everything in `etc`, hidden files too.
    fn listing(&self) -> Vec<std::ffi::OsString> {
        crate::cli::names(&self.path("etc"))
    }

    fn wait_for(&self, name: &str) {
        until_done(CEILING, name, || self.path(name).exists());
    }

    /// Waits until a request has blocked behind the holder of the lock, or behind its orphaned command.
    fn wait_until_blocked(&self, server: &Server) {
        let lock_dir = self.path("state/apply");
        let process = PathBuf::from(format!("/proc/{}", server.child.id()));
        until_done(CEILING, "the request waits", || {
            let mut open = fs::read_dir(process.join("fd")).unwrap().flatten().flat_map(|fd| fs::read_link(fd.path()));
            open.any(|path| path.starts_with(&lock_dir)) && process_state(server.child.id()) == Some('S')
        });
    }

    /// Makes the server see `source` at `target`. Returns false if this test may not create a mount namespace.
    fn bind_mount(&mut self, source: &str, target: &str) -> bool {
        self.mounts.push((self.path(source), self.path(target)));
        self.command().arg("--help").output().is_ok()
    }

    #[allow(unsafe_code)]
    fn command(&self) -> Command {
        let mut command = crate::cli::command(&["apply"]);
        command.arg("--config").arg(self.path("picored.toml")).arg("--lock-dir").arg(self.path("state/apply"));
        for paths in &self.mounts {
            let [source, target] = [&paths.0, &paths.1].map(|path| CString::new(path.to_str().unwrap()).unwrap());
            // SAFETY: the closure only makes system calls, with strings that it owns.
            unsafe {
                command.pre_exec(move || {
                    let failed = libc::unshare(libc::CLONE_NEWNS) != 0
                        || libc::mount(
                            c"".as_ptr(),
                            c"/".as_ptr(),
                            c"".as_ptr(),
                            libc::MS_REC | libc::MS_PRIVATE,
                            std::ptr::null(),
                        ) != 0
                        || libc::mount(source.as_ptr(), target.as_ptr(), c"".as_ptr(), libc::MS_BIND, std::ptr::null())
                            != 0;
                    if failed { Err(io::Error::last_os_error()) } else { Ok(()) }
                });
            }
        }
        command
    }

    fn client(&self) -> Client {
        Client::new(self.path("picored.toml"), self.path("state")).with_program(env!("CARGO_BIN_EXE_picored").into())
    }

    /// Sends a request straight to a new server, without waiting for the response.
    fn start(&self, request: &Value) -> Server {
        let mut server = Server::spawn(self.command(), UnixStream::pair().unwrap());
        server.send(request.to_string().as_bytes());
        server
    }

    /// Sends a request as the user `uid` to a server whose daemon is `nobody`. Needs root.
    fn send_as(&self, uid: u32, request: &Value) -> Result<Value, Error> {
        // The kernel records the credentials of the thread that creates the sockets.
        let connect = move || rustix::thread::set_thread_uid(Uid::from_raw(uid)).map(|()| UnixStream::pair().unwrap());
        let mut command = self.command();
        command.args(["--user", "nobody"]);
        let mut server = Server::spawn(command, std::thread::spawn(connect).join().unwrap().unwrap());
        server.send(request.to_string().as_bytes());
        server.response()
    }

    #[track_caller]
    fn ok(&self, request: &Value) -> Value {
        self.start(request).response().unwrap()
    }

    /// Asserts that the request fails with this kind, and that the reason has all `parts`.
    #[track_caller]
    fn fails(&self, request: &Value, kind: ErrorKind, parts: &[&str]) {
        let error = self.start(request).response().unwrap_err();
        assert_eq!(error.kind, kind, "{error}");
        for part in parts {
            assert!(error.reason.contains(&self.expand(part)), "`{part}` is not in: {error}");
        }
    }
}

/// Sets an ACL that gives `nobody` these permissions. `kind` is `access` or `default`.
pub(super) fn set_acl(path: &Path, kind: &str, permissions: u16) {
    let owner = if path.is_dir() { 7 } else { 6 };
    let none = u32::MAX;
    let entries =
        [(1_u16, owner, none), (2, permissions, NOBODY), (4, 4, none), (16, permissions, none), (32, owner & 5, none)];
    let mut value = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        value.extend([&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    setxattr(path, format!("system.posix_acl_{kind}"), &value, XattrFlags::empty()).unwrap();
}

/// One `picored apply`, connected as systemd connects it. Killed on drop.
struct Server {
    child: Process,
    stream: UnixStream,
}

impl Server {
    fn spawn(mut command: Command, (stream, theirs): (UnixStream, UnixStream)) -> Self {
        let theirs = OwnedFd::from(theirs);
        stream.set_read_timeout(Some(CEILING)).unwrap();
        Self {
            child: command.stdin(theirs.try_clone().unwrap()).stdout(theirs).spawn().map(Process::new).unwrap(),
            stream,
        }
    }

    /// A server that refuses the request may not read all of it.
    fn send(&mut self, request: &[u8]) {
        let _ = self.stream.write_all(request).and_then(|()| self.stream.shutdown(Shutdown::Write));
    }

    fn response(mut self) -> Result<Value, Error> {
        let mut bytes = Vec::new();
        let read = self.stream.read_to_end(&mut bytes);
        let mut response: Value = serde_json::from_slice(&bytes).unwrap_or_else(|_| panic!("no response: {read:?}"));
        assert!(self.child.wait().unwrap().success());
        match response.get_mut("ok") {
            Some(value) => Ok(value.take()),
            None => Err(serde_json::from_value(response["error"].take()).unwrap()),
        }
    }
}

/// The state letter of a process, or `None` once it has exited.
fn process_state(pid: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next().filter(|state| *state != 'Z')
}

/// A piece of script that creates `started`, and waits for the file `go` or for the end of the test.
const PAUSE: &str = ": > started; while [ ! -e go ] && [ -e picored.toml ]; do sleep 0.02; done";
