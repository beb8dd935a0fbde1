//! Network namespaces without any connection to the outside. Each is held by a process, so it disappears however the
//! test ends. Needs root, `unshare`, `nsenter` and `ip`.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::wait::{CEILING, until_done};

/// Moves the thread back when it is dropped, because the next test may run on it.
pub(crate) struct Entered(File);

impl Drop for Entered {
    fn drop(&mut self) {
        move_into(&self.0);
    }
}

fn move_into(namespace: &File) {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

pub(crate) struct Namespace(Child);

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Namespace {
    /// A namespace with only its loopback interface. Its IPv6 addresses are usable at once.
    pub(crate) fn new() -> Self {
        let mut holder = Command::new("unshare").args(["--net", "cat"]).stdin(Stdio::piped()).spawn().unwrap();
        let (own, its) = ("/proc/thread-self/ns/net", format!("/proc/{}/ns/net", holder.id()));
        until_done(CEILING, "a network namespace", || {
            assert_eq!(holder.try_wait().unwrap(), None, "only root can make a network namespace");
            fs::read_link(&its).is_ok_and(|its| its != fs::read_link(own).unwrap())
        });
        let namespace = Self(holder);
        namespace.run("ip link set lo up; echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad");
        namespace
    }

    /// Moves this thread here, with the sockets and processes that it creates from now on.
    #[must_use]
    pub(crate) fn enter(&self) -> Entered {
        let before = File::open("/proc/thread-self/ns/net").unwrap();
        move_into(&File::open(format!("/proc/{}/ns/net", self.0.id())).unwrap());
        Entered(before)
    }

    /// A command that runs here.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.0.id().to_string()]).arg(program);
        command
    }

    /// Runs a shell script here.
    pub(crate) fn run(&self, script: &str) {
        let output = self.command("sh").args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }

    /// A new namespace whose `eth0` has `address`, and is connected to the interface `port` here.
    pub(crate) fn attach(&self, port: &str, address: &str) -> Self {
        let other = Self::new();
        self.run(&format!("ip link add {port} type veth peer name eth0 netns {}; ip link set {port} up", other.0.id()));
        other.run(&format!("ip address add {address} dev eth0; ip link set eth0 up"));
        other
    }
}
