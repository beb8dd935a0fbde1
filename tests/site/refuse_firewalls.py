#!/usr/bin/env python3
"""The action of refuse.toml refuses only visitors of this site, beside real firewalls, containers and routers.

Usage: PICORED=target/debug/picored tests/site/refuse_firewalls.py [PART...]    (by default all parts)

No daemon runs here: the test calls the action's command as the handler does. refuse.py has the daemons. The parts ufw and
firewalld need the packages in target/tools/ufw, and the part containers those in target/tools/podman. Needs root.
"""

import argparse
import re
import subprocess
import time
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from containers import ENGINE_CONFIG
from database_servers import share
from machines import Machine, Network, network, report, wait_for
from pages import ROOT
from refuse_probes import ANSWERED, PRIVATE, REFUSED, enable_forwarding, expect, translate, visit

COMMAND = tomllib.loads((ROOT / "examples/recipes/refuse.toml").read_text())["action"]["refuse"]["command"]
# Without --reload, because nginx would then close the idle connections that must survive the table.
ACTION = re.sub(r" --reload \S+", "", " ".join(["/mnt/picored", *COMMAND[1:]]))
LEASE = int(COMMAND[COMMAND.index("--lease") + 1])
TABLE = "inet picored_refuse"
OTHER_SITE = "203.0.113.51", "2001:db8::51"

NGINX = """events {}
http {
    access_log off;
    server {
        listen 80; listen [::]:80;
        listen 443 ssl; listen [::]:443 ssl;
        listen 8080; listen [::]:8080;
        ssl_certificate /etc/nginx/site.crt;
        ssl_certificate_key /etc/nginx/site.key;
        return 200 "ok\\n";
    }
}
"""
HARDENED = """table %s filter {
    chain output {
        type filter hook output priority 0; policy drop;
        oif lo accept
        meta l4proto ipv6-icmp accept
        ct state %s accept
    }
}
"""
# Sends its request only after the test has closed the pipe.
OPEN_CONNECTION = r"""
    exec 3<> /dev/tcp/%s/80
    echo connected
    cat
    printf 'GET / HTTP/1.0\r\n\r\n' >&3
    timeout 5 cat <&3
"""


def configure_nginx(machine: Machine) -> None:
    machine.write("/etc/nginx/nginx.conf", NGINX)
    machine.run("""
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=site \\
            -keyout /etc/nginx/site.key -out /etc/nginx/site.crt
    """)


def start_nginx(machine: Machine) -> None:
    configure_nginx(machine)
    machine.run("systemctl start nginx")


def allow_network_settings(machine: Machine) -> None:
    """ufw and Podman write to /proc/sys/net. Unlike the rest of /proc/sys, it belongs to the machine's own namespace."""
    machine.run("mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net")


class Lab:
    """web1 is the failed server, and web2 is another server of the cluster."""

    def __init__(self, lan: Network) -> None:
        self.lan = lan
        self.server, self.peer, self.visitor = lan.boot("web1", 1), lan.boot("web2", 2), lan.boot("visitor", 100)
        self.addresses = [self.server.ipv4, self.server.ipv6]

    def argument(self) -> str:
        exempt = [*self.addresses, self.peer.ipv4, self.peer.ipv6]
        return f"'on at {','.join(self.addresses)} except {','.join(exempt)}'"

    def ruleset(self) -> str:
        return self.server.run("nft --stateless list ruleset 2> /dev/null")

    def expect_visitors(self, outcome: str) -> None:
        for port in 80, 443:
            expect(outcome, self.visitor, *self.addresses, port=port)

    @contextmanager
    def open_connection(self, address: str) -> Iterator[None]:
        command = self.visitor.command(OPEN_CONNECTION % address)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            assert client.stdout and client.stdout.readline() == "connected\n"
            yield
            answer, _ = client.communicate()
        assert "200 OK" in answer, f"an open connection to {address} did not survive"

    @contextmanager
    def refusal(self, flags: str = "") -> Iterator[None]:
        """Checks what holds in every setup before, during and after a refusal."""
        self.expect_visitors(ANSWERED)
        before = self.ruleset()

        with self.open_connection(self.addresses[0]), self.open_connection(self.addresses[-1]):
            self.server.run(f"{ACTION} {flags} {self.argument()}")
            self.expect_visitors(REFUSED)

        own_table = self.server.run(f"nft --stateless list table {TABLE}")
        assert self.ruleset().replace(own_table, "") == before, "the refusal changed another table"
        for client in self.server, self.peer:
            expect(ANSWERED, client, *self.addresses)

        yield

        # Otherwise the lease could have ended, and the caller's visits would prove nothing.
        self.expect_visitors(REFUSED)
        self.server.run(f"{ACTION} off")
        self.expect_visitors(ANSWERED)
        assert TABLE not in self.ruleset()


def plain(lab: Lab) -> None:
    server = lab.server
    start_nginx(server)
    server.run(f"ip address add {OTHER_SITE[0]}/24 dev eth0; ip address add {OTHER_SITE[1]}/64 dev eth0 nodad")

    with lab.refusal():
        expect(ANSWERED, lab.visitor, *lab.addresses, port=8080)
        for port in 80, 443:
            expect(ANSWERED, lab.visitor, *OTHER_SITE, port=port)
    report("it refuses over IPv4 and IPv6, but not on another port or at another public address")

    with lab.refusal():
        server.run("nft flush ruleset")
        lab.expect_visitors(ANSWERED)
        server.run(f"{ACTION} {lab.argument()}")
    report("the next renewal refuses again after `flush ruleset`")

    with lab.refusal():
        server.run("nft list ruleset > /run/saved.nft")
    time.sleep(LEASE + 1)
    server.run("nft --file /run/saved.nft")
    lab.expect_visitors(ANSWERED)
    server.run(f"{ACTION} off")
    report("rules that were saved during a refusal refuse nobody later")

    # A host of virtual machines has its public address on a bridge, so its visitors arrive as containers do.
    server.run(f"""
        ip address flush dev eth0
        ip link add br0 address $(cat /sys/class/net/eth0/address) up type bridge
        ip link set eth0 master br0
        ip address add {server.ipv4}/24 dev br0
        ip address add {server.ipv6}/64 dev br0 nodad
    """)
    wait_for("the bridge forwards", lambda: all(visit(lab.visitor, it) == ANSWERED for it in lab.addresses))
    with lab.refusal():
        report("it refuses at a public address on a bridge")


def forwarding(lab: Lab) -> None:
    """The server is the router of a guest, such as a virtual machine or the client of a VPN."""
    server, visitor = lab.server, lab.visitor
    guest, in_guest = ("198.51.100.2", "2001:db8:1::2"), "ip netns exec guest"
    start_nginx(server)
    start_nginx(visitor)

    enable_forwarding(server)
    server.run(f"""
        ip netns add guest
        ip link add guest up type veth peer name eth0 netns guest
        ip address add 198.51.100.1/24 dev guest
        ip address add 2001:db8:1::1/64 dev guest nodad
        ip -n guest link set eth0 up
        ip -n guest address add {guest[0]}/24 dev eth0
        ip -n guest address add {guest[1]}/64 dev eth0 nodad
        ip -n guest route add default via 198.51.100.1
        ip -n guest route add default via 2001:db8:1::1
        systemd-run {in_guest} nginx -g 'daemon off; pid /run/guest.pid;'
    """)
    visitor.run(f"ip route add {guest[0]} via {server.ipv4}; ip route add {guest[1]} via {server.ipv6}")
    wait_for("the guest answers", lambda: all(visit(visitor, it) == ANSWERED for it in guest))

    with lab.refusal():
        for port in 80, 443:
            expect(ANSWERED, visitor, *guest, port=port)
            expect(ANSWERED, server, visitor.ipv4, visitor.ipv6, port=port, inside=in_guest)
    report("forwarded connections to ports 80 and 443 pass in both directions")


def translated(lab: Lab) -> None:
    server = lab.server
    start_nginx(server)
    translate(lab.lan, server)

    with lab.refusal():
        report("it refuses behind a translated address")

    # A cloud gives each further public address a private one, and only the operator knows which belongs to this site.
    other_site = "172.16.0.3"
    server.run(f"ip address add {other_site}/24 dev eth1")
    guess = server.attempt(f"{ACTION} {lab.argument()}")
    assert guess.returncode != 0 and "--local-address" in guess.stdout, guess.stdout
    expect(ANSWERED, lab.visitor, server.ipv4)
    expect(REFUSED, lab.visitor, server.ipv6)
    server.run(f"{ACTION} off")

    lab.visitor.run(f"ip route add {other_site} via 203.0.113.200")
    with lab.refusal(f"--local-address {PRIVATE}"):
        expect(ANSWERED, lab.visitor, other_site)
    report("with two private addresses it asks for --local-address, and then refuses only at that one")


def hardened(lab: Lab) -> None:
    """The firewall lets out only some states, and the kernel counts a reset as RELATED."""
    server = lab.server
    start_nginx(server)

    for family in "ip", "ip6":
        server.run("nft flush ruleset; nft --file -", stdin=HARDENED % (family, "new,established"))
        result = server.attempt(f"{ACTION} {lab.argument()}")
        assert result.returncode != 0 and "the firewall would drop" in result.stdout, result.stdout
        lab.expect_visitors(ANSWERED)
        assert TABLE not in lab.ruleset()
    report("it accepts connections and names the firewall, if that would drop the resets of either family")

    server.run("nft flush ruleset; nft --file -", stdin=HARDENED % ("inet", "new,established,related"))
    server.run(f"ip route add default via {lab.peer.ipv4}")
    with lab.refusal():
        report("it refuses if the firewall lets them out")

    server.run(f"{ACTION} {lab.argument()}")
    server.run("nft delete table inet filter; nft --file -", stdin=HARDENED % ("inet", "new,established"))
    for order in lab.argument(), "off":
        assert "the firewall would drop" in server.attempt(f"{ACTION} {order}").stdout, order
        lab.expect_visitors(ANSWERED)
    report("a stricter firewall ends a refusal at its renewal, and is still reported afterwards")


def install_firewall(server: Machine, name: str, other: str) -> None:
    share(server, "ufw")
    allow_network_settings(server)
    start_nginx(server)
    server.run(f"""
        systemctl start dbus.socket
        DEBIAN_FRONTEND=noninteractive dpkg --install $(ls /mnt/ufw/*.deb | grep -v /{other}_)
        systemctl start {name}
    """)


def check_firewall(lab: Lab, name: str, reload: str) -> None:
    """The firewall has opened only ports 80 and 443."""

    def assert_closed() -> None:
        for client in lab.visitor, lab.peer:
            assert not client.succeeds(f"curl -m 1 http://{lab.server.ipv4}:8080/"), f"{name} does not close a port"

    assert_closed()
    with lab.refusal():
        assert_closed()

    with lab.refusal():
        lab.server.run(reload)
    report(f"it refuses beside {name}, also after `{reload}`, and leaves its rules alone")


def ufw(lab: Lab) -> None:
    install_firewall(lab.server, "ufw", other="firewalld")
    lab.server.run("ufw allow 80/tcp; ufw allow 443/tcp; ufw --force enable")
    check_firewall(lab, "ufw", "ufw reload")

    # The reset is an outgoing packet. If the firewall dropped it, visitors would wait instead of going on.
    lab.server.run("ufw default deny outgoing")
    with lab.refusal():
        report("it refuses also if ufw denies outgoing traffic")


def firewalld(lab: Lab) -> None:
    install_firewall(lab.server, "firewalld", other="ufw")
    lab.server.run("firewall-cmd --permanent --add-service http --add-service https; firewall-cmd --reload")
    check_firewall(lab, "firewalld", "firewall-cmd --reload")


def containers(lab: Lab) -> None:
    """The site's nginx runs in a container with published ports. The containers use the machine's own programs."""
    server, visitor = lab.server, lab.visitor
    start_nginx(visitor)
    configure_nginx(server)

    share(server, "podman")
    allow_network_settings(server)
    server.write("/etc/containers/containers.conf", ENGINE_CONFIG)
    server.run("""
        for package in /mnt/podman/*.deb; do
            dpkg-deb --fsys-tarfile $package | tar -x -C / --keep-directory-symlink
        done
        for name in iptables ip6tables; do ln -sf xtables-nft-multi /usr/sbin/$name; done
        mount --mkdir -t tmpfs none /var/lib/containers
        mount --mkdir -t tmpfs none /dev/shm

        mkdir -p /srv/root/{etc,run,var/log/nginx,var/lib/nginx}
        cp --archive /etc/{passwd,group,nginx} /srv/root/etc
        for name in bin lib lib64 sbin; do ln -s usr/$name /srv/root; done

        podman network create --ipv6 site
        run='podman run --detach --init --network site --volume /usr:/usr:ro'
        $run --name web --publish 80:80 --publish 443:443 --rootfs /srv/root nginx -g 'daemon off;'
        $run --name worker --rootfs /srv/root sleep infinity
    """)
    wait_for("the container answers", lambda: all(visit(visitor, it) == ANSWERED for it in lab.addresses))

    with lab.refusal():
        inside = "podman exec worker"
        expect(ANSWERED, server, visitor.ipv4, visitor.ipv6, port=443, inside=inside)
        expect(ANSWERED, server, *lab.addresses, port=443, inside=inside)
    report("it refuses at a published container port, while a container reaches the outside and this site over HTTPS")


PARTS: dict[str, Callable[[Lab], None]] = {
    part.__name__: part for part in (plain, forwarding, translated, hardened, ufw, firewalld, containers)
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", choices=["all", *PARTS], default="all")
    chosen = parser.parse_args().parts

    for name in PARTS if "all" in chosen else chosen:
        with network() as lan:
            PARTS[name](Lab(lan))


if __name__ == "__main__":
    main()
