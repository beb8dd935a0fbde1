"""Network namespaces around one router, so that each node has its own interface and no traffic leaves the machine.

A node's only neighbour is the router, so the kernel's neighbour table, which all namespaces share, stays small.
The namespaces are anonymous: the kernel removes each one when its last process exits.
"""

import contextlib
import ctypes
import os
import subprocess
from collections.abc import Iterator

# The addresses are in one /24. With up to three open files for each node, this also fits the usual limit of 1024.
MAX_NODES = 250
ROUTER = 254
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


def address(node: int) -> str:
    return f"10.77.0.{node}"


def mac(node: int) -> str:
    return f"02:77:00:00:00:{node:02x}"


def neighbour(node: int, lladdr: str, device: str) -> str:
    # Permanent entries keep ARP out of the byte counts, and do not count against the host's gc_thresh limits.
    return f"neigh replace {address(node)} lladdr {lladdr} dev {device} nud permanent"


def enter(descriptor: int) -> None:
    # Python has os.setns only from 3.12 on.
    if LIBC.setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


class Namespace:
    """The network namespace of the process `pid`."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def wrap(self, *command: str) -> list[str]:
        """Returns a command line that runs `command` here, and is killed if this script dies."""
        return ["nsenter", "--net", "--target", str(self.pid), "setpriv", "--pdeathsig", "KILL", *command]

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Moves the calling thread here for a while. Sockets that it creates meanwhile stay here."""
        with open("/proc/thread-self/ns/net") as before, open(f"/proc/{self.pid}/ns/net") as here:
            enter(here.fileno())
            try:
                yield
            finally:
                enter(before.fileno())

    def cut(self, node: int) -> None:
        """Silently loses all packets from here to `node`, by sending them to a MAC address that no host has."""
        self.ip(neighbour(node, mac(0), "eth0"), f"route replace {address(node)} dev eth0")

    def ip(self, *lines: str) -> None:
        subprocess.run(self.wrap("ip", "-batch", "-"), input="\n".join(lines) + "\n", text=True, check=True)

    def drop(self, protocol: str, percent: int) -> None:
        """Drops this share of the incoming `udp` or `tcp` packets from now on."""
        rule = f'iifname "eth0" meta l4proto {protocol} numgen random mod 100 < {percent} drop'
        table = f"table inet {protocol}_loss {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}"
        subprocess.run(self.wrap("nft", table), check=True)


@contextlib.contextmanager
def namespace() -> Iterator[Namespace]:
    # IPv6 is off because its own packets would count as traffic. `cat` holds the namespace until stdin is closed.
    script = "f=/proc/sys/net/ipv6/conf/all/disable_ipv6; [ ! -e $f ] || echo 1 >$f; echo ready; exec cat"
    command = ["unshare", "--net", "sh", "-ec", script]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        if holder.stdout is None or not holder.stdout.readline():
            raise SystemExit("cannot create a network namespace: run this as root")
        holder.stdout.close()
        yield Namespace(holder.pid)


@contextlib.contextmanager
def routed_network(size: int) -> Iterator[tuple[Namespace, dict[int, Namespace]]]:
    """Yields the router, and a connected namespace for each node, numbered from 1."""
    with contextlib.ExitStack() as stack:
        router = stack.enter_context(namespace())
        with router.entered(), open("/proc/sys/net/ipv4/ip_forward", "w") as forwarding:
            forwarding.write("1")
        hosts = {node: stack.enter_context(namespace()) for node in range(1, size + 1)}
        for node, host in hosts.items():
            router.ip(
                f"link add p{node} address {mac(ROUTER)} type veth peer name eth0 address {mac(node)} netns {host.pid}",
                f"link set p{node} up",
                f"route add {address(node)} dev p{node}",
                neighbour(node, mac(node), f"p{node}"),
            )
            host.ip(
                "link set lo up",
                f"addr add {address(node)}/32 dev eth0",
                "link set eth0 up",
                neighbour(ROUTER, mac(ROUTER), "eth0"),
                f"route add {address(0)}/24 via {address(ROUTER)} dev eth0 onlink",
            )
        yield router, hosts


@contextlib.contextmanager
def network(size: int) -> Iterator[dict[int, Namespace]]:
    """Yields only the nodes of a `routed_network`."""
    with routed_network(size) as (_, hosts):
        yield hosts
