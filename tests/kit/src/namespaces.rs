//! Network namespaces without any connection to the outside. Each is held by a process, so it disappears however the
//! test ends. Needs root, `unshare`, `nsenter` and `ip`.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::sync::Arc;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::process::Process;
use crate::wait::{CEILING, until_done};

/// Moves the thread back when it is dropped, because the next test may run on it.
pub struct Entered(File);

impl Drop for Entered {
    fn drop(&mut self) {
        move_into(&self.0);
    }
}

fn move_into(namespace: &File) {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

/// A network namespace, which exists until its last clone is dropped.
#[derive(Clone)]
pub struct Namespace(Arc<Process>);

impl Namespace {
    /// A namespace with only its loopback interface. Its IPv6 addresses are usable at once.
    pub fn new() -> Self {
        let holder =
            Process::new(Command::new("unshare").args(["--net", "cat"]).stdin(Stdio::piped()).spawn().unwrap());
        let (own, its) = ("/proc/thread-self/ns/net", format!("/proc/{}/ns/net", holder.id()));
        until_done(CEILING, "a network namespace, which only root can make", || {
            fs::read_link(&its).is_ok_and(|its| its != fs::read_link(own).unwrap())
        });
        let namespace = Self(Arc::new(holder));
        namespace.run(
            "ip link set lo up; [ ! -d /proc/sys/net/ipv6 ] || echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad",
        );
        namespace
    }

    /// A process in this namespace.
    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Moves this thread here, with the sockets and processes that it creates from now on.
    #[must_use]
    pub fn enter(&self) -> Entered {
        let before = File::open("/proc/thread-self/ns/net").unwrap();
        move_into(&File::open(format!("/proc/{}/ns/net", self.pid())).unwrap());
        Entered(before)
    }

    /// A command that runs here.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.pid().to_string()]).arg(program);
        command
    }

    /// Runs a shell script here.
    pub fn run(&self, script: &str) {
        let output = self.command("sh").args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }

    /// A new namespace whose `eth0` has `address`, and is connected to the interface `port` here.
    pub fn attach(&self, port: &str, address: &str) -> Self {
        let other = Self::new();
        self.run(&format!("ip link add {port} type veth peer name eth0 netns {}; ip link set {port} up", other.pid()));
        other.run(&format!("ip address add {address} dev eth0; ip link set eth0 up"));
        other
    }
}
