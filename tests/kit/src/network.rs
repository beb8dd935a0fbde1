//! Machines on their own network: network namespaces, each connected by a cable to one bridge. Real processes can be
//! measured alone, cut off, and connected again.
//!
//! Used by the footprint measurement and the site on real parts. Needs root.

use std::io::Write;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use crate::namespaces::Namespace;

/// The bridge, with the plugged-in ends of the cables.
pub struct Network {
    bridge: Namespace,
}

/// A machine's network namespace, which exists as long as this value.
pub struct Machine {
    holder: Namespace,
}

/// The number of the bridge itself.
const BRIDGE: u8 = 254;

/// The address of a machine with this number, from 1 to 253.
pub fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, number)
}

impl Network {
    /// A bridge without machines.
    pub fn new() -> anyhow::Result<Self> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "each machine needs a network of its own, which only root can make: use sudo, or unshare --map-root-user"
        );
        let bridge = Namespace::new();
        ip(
            &bridge,
            &format!(
                "link add br0 type bridge mcast_snooping 0\naddr add {}/24 dev br0\nlink set br0 up\n",
                address(BRIDGE)
            ),
        )?;
        Ok(Self { bridge })
    }

    /// The namespace of the bridge, from which every machine can be reached.
    pub fn bridge(&self) -> Namespace {
        self.bridge.clone()
    }

    /// Unplugs a machine's cable from the bridge, or plugs it in again.
    pub fn plug(&self, number: u8, is_in: bool) -> anyhow::Result<()> {
        ip(&self.bridge, &format!("link set p{number} {}\n", if is_in { "up" } else { "down" }))
    }

    /// A connected machine. It knows the hardware addresses of `neighbours` without ARP.
    pub fn machine(&self, number: u8, neighbours: &[u8]) -> anyhow::Result<Machine> {
        let holder = Namespace::new();
        let pid = holder.pid();
        ip(
            &self.bridge,
            &format!(
                "link add p{number} type veth peer name eth0 address {} netns {pid}\n\
                 link set p{number} master br0\nlink set p{number} up\n",
                mac(number)
            ),
        )?;
        let machine = Machine { holder };
        // IPv6's own packets would count as traffic.
        machine.holder.run("echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6 || true");
        let known: String = neighbours
            .iter()
            .map(|other| format!("neigh add {} lladdr {} dev eth0 nud permanent\n", address(*other), mac(*other)))
            .collect();
        ip(&machine.holder, &format!("addr add {}/24 dev eth0\nlink set eth0 up\n{known}", address(number)))?;
        Ok(machine)
    }
}

impl Machine {
    /// A process in the machine's namespace.
    pub fn pid(&self) -> u32 {
        self.holder.pid()
    }

    /// A command that runs on the machine, as the started process itself.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        self.holder.command(program.as_ref())
    }

    /// Replaces the machine's packet filter with these chains of `nft`.
    pub fn filter(&self, chains: &str) -> anyhow::Result<()> {
        let rules = format!("flush ruleset\ntable inet filter {{\n{chains}}}\n");
        feed(self.command("nft").args(["-f", "-"]), &rules)
    }
}

fn mac(number: u8) -> String {
    format!("02:77:00:00:00:{number:02x}")
}

/// Runs these lines with `ip` in `namespace`.
fn ip(namespace: &Namespace, lines: &str) -> anyhow::Result<()> {
    feed(namespace.command("ip").args(["-batch", "-"]), lines)
}

fn feed(command: &mut Command, lines: &str) -> anyhow::Result<()> {
    let mut child = command.stdin(Stdio::piped()).spawn().context("nsenter")?;
    child.stdin.take().context("the child has no pipe")?.write_all(lines.as_bytes())?;
    let status = child.wait()?;
    ensure!(status.success(), "{command:?} failed ({status}) at:\n{lines}");
    Ok(())
}
