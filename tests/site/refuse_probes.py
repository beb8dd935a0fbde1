"""What refuse.py and refuse_firewalls.py share: visits that tell a refusal from other failures, and a cloud's NAT."""

import subprocess
import time
from collections.abc import Callable

from machines import Machine, Network, ip, wait_for

ANSWERED, REFUSED = "answered", "refused"
PRIVATE = "172.16.0.2"


def url(address: str, port: int = 80) -> str:
    host = f"[{address}]" if ":" in address else address
    return f"{'https' if port == 443 else 'http'}://{host}:{port}/"


def visit(client: Machine, address: str, port: int = 80, inside: str = "") -> str:
    """ANSWERED for any status, REFUSED, or curl's other error. `inside` is a prefix, such as `podman exec NAME`."""
    result = client.attempt(f"{inside} curl --silent --show-error --verbose --insecure -m 5 '{url(address, port)}'")
    if result.returncode == 0:
        return ANSWERED

    # A dropped packet must not pass for a refusal, because it makes most clients wait instead of going on.
    if "Connection refused" in result.stdout:
        return REFUSED
    return result.stdout.strip().splitlines()[-1]


def expect(outcome: str, client: Machine, *addresses: str, port: int = 80, inside: str = "") -> None:
    for address in addresses:
        seen = visit(client, address, port, inside)
        assert seen == outcome, f"{client.name} {inside} to {url(address, port)}: expected {outcome}, but got: {seen}"


def seconds_until(what: str, condition: Callable[[], object], limit: float) -> float:
    start = time.monotonic()
    wait_for(what, condition, limit)
    return time.monotonic() - start


def enable_forwarding(machine: Machine) -> None:
    """The machine's own /proc/sys is read-only, so this enters only its network namespace, which owns these settings."""
    script = "echo 1 > /proc/sys/net/ipv4/ip_forward; echo 1 > /proc/sys/net/ipv6/conf/all/forwarding"
    subprocess.run(["nsenter", "--net", f"--target={machine.systemd}", "sh", "-ec", script], check=True)


def translate(lan: Network, server: Machine) -> None:
    """Moves the server's IPv4 address to a router that translates it to PRIVATE, as AWS does. IPv6 stays as it is."""
    router = lan.boot("router", 200)
    enable_forwarding(router)
    ip(f"link add inside netns {router.systemd} type veth peer name eth1 netns {server.systemd}")

    server.run(f"""
        ip address delete {server.ipv4}/24 dev eth0
        ip address add {PRIVATE}/24 dev eth1
        ip link set eth1 up
        ip route add default via 172.16.0.1
    """)

    router.run(f"""
        ip address add {server.ipv4}/24 dev eth0
        ip address add 172.16.0.1/24 dev inside
        ip link set inside up
        ip route add default dev eth0
        nft 'table ip cloud {{
            chain in {{ type nat hook prerouting priority dstnat; ip daddr {server.ipv4} dnat to {PRIVATE}; }}
            chain out {{ type nat hook postrouting priority srcnat; ip saddr {PRIVATE} snat to {server.ipv4}; }}
        }}'
    """)
