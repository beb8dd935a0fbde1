#!/usr/bin/env python3
"""Combines three setups of docs/layouts.md, with the page's own lines: a primary and a backup, a VPN, and a CNAME.

Usage: PICORED=target/debug/picored tests/site/setups.py

PowerDNS has the zone that picored writes. The resolver unbound has the reader's zone with the CNAME, and follows it. The
VPN is a second network, and the public one drops port 7946. The servers are those of proxies.py. Needs root.
"""

import ctypes
import os
import subprocess
import sys
from pathlib import Path

from machines import CLONE_NEWNET, ip, report, wait_for
from pages import sections
from proxies import NAME, NGINX, PICORED, RUN_NGINX, SERVICES, Server, run_apart

PAGE = sections("docs/layouts.md")
CNAME = PAGE["A provider that is not built in"]
TOKEN = "a-token-for-this-test"
PDNS = f"""launch=gsqlite3
gsqlite3-database=zones.sqlite3
socket-dir=.
security-poll-suffix=
local-address={SERVICES}
local-port=5300
cache-ttl=0
query-cache-ttl=0
negquery-cache-ttl=0
api=yes
api-key={TOKEN}
webserver-address={SERVICES}
webserver-allow-from=0.0.0.0/0
"""
UNBOUND = f"""server:
    interface: {SERVICES}
    access-control: 0.0.0.0/0 allow
    username: ""
    chroot: ""
    directory: ""
    pidfile: ""
    use-syslog: no
    module-config: "iterator"
    cache-max-ttl: 0
auth-zone:
    name: "example.org"
    zonefile: "example.org"
    for-downstream: no
stub-zone:
    name: "example.net"
    stub-addr: {SERVICES}@5300
"""
BASE = """[cluster]
name = "site"
key_file = "@LAB/key"
"""
SITE = NGINX % f'server {{ listen 80; server_name {NAME} site.example.net; return 200 "@IPV4"; }}'


def start_dns(lab: Path, unbound: str = UNBOUND) -> None:
    [cname] = CNAME.blocks("text")
    (lab / "example.org").write_text(f"$TTL 60\nexample.org. SOA ns. ops. 1 60 60 600 60\n{cname}")
    (lab / "pdns.conf").write_text(PDNS)
    (lab / "unbound.conf").write_text(unbound)
    script = """sqlite3 zones.sqlite3 < /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql
        pdnsutil --config-dir=. create-zone example.net ns1.example.net
        pdnsutil --config-dir=. set-meta example.net SOA-EDIT-API DEFAULT"""
    subprocess.run(["sh", "-ec", script], check=True, capture_output=True)
    with open(lab / "dns.log", "w") as log:
        for command in "pdns_server --config-dir=. --disable-syslog", "unbound -d -c unbound.conf":
            subprocess.Popen(command.split(), stdout=log, stderr=log)


def start_server(server: Server, number: int) -> subprocess.Popen[bytes]:
    """Returns its web server."""
    ip(f"link add vpn{number} up master vpn type veth peer name vpn0 netns {(server.lab / server.ipv4).read_text()}")
    server.run(f"""
        ip address add 100.64.0.{number}/10 dev vpn0
        ip link set vpn0 up
        nft 'table inet public {{ chain in {{ type filter hook input priority 0; iifname eth0 th dport 7946 drop; }}; }}'
        echo {TOKEN} | install -D -m 600 /dev/stdin /etc/picored/pdns.key
        mkdir /etc/picored.d
    """)
    server.run("cat > /etc/picored.toml", server.fill_in(BASE))
    server.run("cat > /etc/proxy.toml", server.fill_in(SITE))
    replacements = {
        '"api.hetzner.cloud:443"': f'"{SERVICES}:8081"',
        '"https://ns1.example.net:8443"': f'"http://{SERVICES}:8081"\nallow_plaintext = true',
        '"100.64.0.1:7946"\n': f'"100.64.0.{number}:7946"\n',
        '["100.64.0.2:7946"]': f'["100.64.0.{3 - number}:7946"]',
        "203.0.113.1": server.ipv4,
    }
    setups = [PAGE["Two equal servers"], PAGE["A VPN"], CNAME] + ([PAGE["Primary and backup"]] if number == 2 else [])
    for index, setup in enumerate(setups):
        [text] = setup.blocks("toml")
        for old, new in replacements.items():
            text = text.replace(old, new)
        server.run(f"cat > /etc/picored.d/{index}.toml", text)
    server.start(f"{PICORED} run")
    return server.start(RUN_NGINX)


def wait_for_visitors_at(server: Server) -> None:
    def answer() -> list[str]:
        return subprocess.run(["dig", "+short", f"@{SERVICES}", NAME], capture_output=True, text=True).stdout.split()

    wait_for(f"{NAME} leads only to {server.name}", lambda: answer() == ["site.example.net.", server.ipv4])


def check_proposed_witness(server: Server, seed: Server) -> None:
    """`init` looks the API's name up, and does not propose it if it leads to one of the two servers."""
    flags = f"--yes --publish {server.ipv4} --seed {seed.ipv4} --out /run/trial.toml --key /run/key --dns powerdns"
    flags += f" --dns-api https://ns1.example.net --record site.example.net --check-site http://{NAME}/"
    for address in SERVICES, server.ipv4, server.ipv6, seed.ipv4:
        server.run("cat > /etc/hosts", f"{address} ns1.example.net\n")
        said = server.run(f"{PICORED} init {flags}")
        assert ("--witness ns1.example.net:443" in said) == (address == SERVICES), f"{address}: {said}"
        assert f'headers = {{ Host = "{NAME}" }}' in server.run("cat /run/trial.toml; rm /run/trial.toml")


def drill(lab: Path) -> None:
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this test needs root"
    os.chdir(lab)
    os.umask(0o022)
    path = f"{os.environ['PATH']}:/usr/sbin"
    os.environ.clear()
    os.environ.update(PATH=path)
    for arguments in "link set lo up", "link add lan up type bridge", "link add vpn up type bridge":
        ip(arguments)
    ip(f"address add {SERVICES}/32 dev lan")
    ip("route add 11.0.0.0/24 dev lan")
    start_dns(lab)
    subprocess.run([PICORED, "keygen", "--out", "key"], check=True, capture_output=True)
    primary, backup = servers = [Server(lab, number) for number in (1, 2)]
    website = start_server(primary, 1)
    start_server(backup, 2)
    check_proposed_witness(primary, backup)

    wait_for("both say OK", lambda: all(it.attempt(f"{PICORED} status --check").returncode == 0 for it in servers))
    wait_for("the backup is on standby", lambda: "1 on standby" in backup.attempt(f"{PICORED} status").stdout)
    wait_for_visitors_at(primary)
    website.kill()
    wait_for_visitors_at(backup)
    primary.start(RUN_NGINX)
    wait_for_visitors_at(primary)
    report("the backup replaced the primary while its website was down")
    ip("link set vpn1 down")
    wait_for("the backup has read the record", lambda: "only read" in backup.attempt(f"{PICORED} status --json").stdout)
    status = backup.attempt(f"{PICORED} status").stdout
    assert "its site still answers" in status and "1 of 2 servers in DNS" in status, status
    wait_for_visitors_at(primary)
    report("the primary stayed while only the VPN was broken")
    ip("link set port1 down")
    wait_for_visitors_at(backup)
    report("the backup replaced the primary that lost its network")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        drill(Path(sys.argv[3]))
    else:
        run_apart("setups", __file__)
