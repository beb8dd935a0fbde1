#!/usr/bin/env python3
"""`picored drill` passes on real parts, loses no visit, and finds a wrong certificate and a name server that lags.

Usage: PICORED=target/debug/picored tests/site/drills.py [SERVERS...]    (by default a site of 2, and one of 3)

Each server has nginx with HTTPS in front of an application. PowerDNS has the record, the site's name is a CNAME of it, and
unbound caches both. The servers are those of proxies.py. The site of 3 also compares the outputs that the manual shows.
Needs root.
"""

import ctypes
import json
import os
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from machines import CLONE_NEWNET, ip, on_each, report, wait_for
from proxies import NAME, NGINX, NGINX_HTTPS, PICORED, RUN_NGINX, SERVICES, Server, run_apart
from setups import TOKEN, UNBOUND, start_dns
from shown import assert_shown, is_shown

TTL = 4
SECONDARY = "11.0.0.54"
PAGE = "<title>Shop</title>"
APPLICATION = f"""pid /run/shop.pid; events {{}}
http {{ access_log off; server {{ listen 127.0.0.1:8080; return 200 "{PAGE}"; }} }}"""
START = "nginx -e /run/shop.log -c /etc/shop.conf"
DRILL = f"{PICORED} drill --stop '{START} -s stop' --start '{START}'"
SHOWN_DRILL = "sudo picored drill --stop 'systemctl stop shop' --start 'systemctl start shop'"
CERTIFICATES = f"""
    new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90'
    leaf='-subj /CN=site -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{NAME}'
    $new -subj /CN=authority -keyout ca.key -out ca.crt
    $new $leaf -CA ca.crt -CAkey ca.key -keyout site.key -out site.crt
    $new $leaf -keyout wrong.key -out wrong.crt
"""


def config(server: Server, count: int) -> str:
    return f"""
        [node]
        advertise = "{server.ipv4}:7946"
        [cluster]
        name = "site"
        key_file = "{server.lab}/key"
        seeds = ["11.0.0.1", "11.0.0.2"]
        expect = {count}
        resolver = "{SERVICES}"
        {f'witness = "{SERVICES}:8081"' if count == 2 else ""}
        [turns]
        healthy_for = "1s"
        [[app]]
        name = "www"
        publish = ["{server.ipv4}"]
        check = {{ http = "https://{server.ipv4}/", headers = {{ Host = "{NAME}" }}, tls_skip_verify = true }}
        interval = "1s"
        [[handler]]
        provider = "powerdns"
        api = "http://{SERVICES}:8081"
        allow_plaintext = true
        zone = "example.net"
        record = "site"
        ttl = {TTL}
        token_file = "/etc/picored/pdns.key"
    """


def start_server(server: Server, count: int) -> subprocess.Popen[bytes]:
    """Returns its web server."""
    server.run("install -D -m 600 /dev/stdin /etc/picored/pdns.key", TOKEN)
    server.run("cat > /etc/picored.toml", config(server, count))
    server.run("cat > /etc/proxy.toml", server.fill_in(NGINX % NGINX_HTTPS))
    server.run("cat > /etc/shop.conf", APPLICATION)

    server.start(START).wait()
    server.start(f"{PICORED} run")
    return server.start(RUN_NGINX)


def output(command: str) -> str:
    return subprocess.run(command.split(), capture_output=True, text=True).stdout


def record() -> list[str]:
    return sorted(output(f"dig +short -p 5300 @{SERVICES} site.example.net").split())


def visit_until(done: threading.Event) -> list[str]:
    """The pages from each address that any resolver may still have."""
    pages: list[str] = []
    expiries: dict[str, float] = {}
    while not done.wait(0.3):
        asked = time.monotonic()
        expiries |= dict.fromkeys(record(), asked + TTL)
        for address, expiry in expiries.items():
            if time.monotonic() < expiry:
                pages.append(output(f"curl -s -m 20 --cacert ca.crt --connect-to ::{address} https://{NAME}/"))
    return pages


def as_in_manual(lines: str) -> str:
    """The manual's site has no CNAME."""
    return lines.replace("site.example.net", NAME)


def drill_each(servers: list[Server]) -> None:
    for server in servers:
        lines = server.run(DRILL)
        assert f"The drill of {server.name} passed." in lines, lines
        assert "the renewal of certificates" in lines, lines
        assert json.loads(server.run(f"{PICORED} status --json"))["drills"][0]["result"] == "passed"
        assert record() == [it.ipv4 for it in servers]
    print(lines)
    if len(servers) == 3:
        assert_shown("docs/drills.md", SHOWN_DRILL, as_in_manual(lines))


def compare_failures_with_manual(web1: Server, web2: Server, web3: Server) -> None:
    def is_status_shown() -> bool:
        at_terminal = f"TERM=xterm NO_COLOR=1 script --quiet --command '{PICORED} status' /dev/null"
        status = as_in_manual(web1.attempt(at_terminal).stdout)
        return all(is_shown(page, "sudo picored status", status) for page in ("README.md", "docs/concepts.md"))

    def reload_web3(text: str) -> None:
        web3.run(f"cat > /etc/picored.toml && {PICORED} reload", text)
        wait_for("web3 is healthy", lambda: web3.attempt(f"{PICORED} status --check").returncode == 0)

    web2.run(f"{START} -s stop")
    wait_for("the status is as in README.md and docs/concepts.md", is_status_shown)
    web2.start(START).wait()
    wait_for("web2 is back", lambda: web2.ipv4 in record())

    reload_web3(re.sub("check = .*", f'check = {{ tcp = "{web3.ipv4}:443" }}', config(web3, 3)))
    drill = web3.attempt(DRILL)
    assert drill.returncode == 1, drill.stdout
    assert_shown("docs/drills.md", SHOWN_DRILL, as_in_manual(drill.stdout))
    reload_web3(config(web3, 3))
    report("a dead application and a check that misses it look as in the manual")


def drill_with_lagging_name_server(server: Server) -> None:
    """Gives the zone a name server that keeps today's record."""
    data = [f'local-data: "site.example.net. {TTL} A {address}"' for address in record()]
    settings = UNBOUND.partition("auth-zone:")[0].replace(SERVICES, SECONDARY)
    Path("secondary.conf").write_text(settings + "\n".join(['local-zone: "." static', *data, ""]))
    ip(f"address add {SECONDARY}/32 dev lan")
    subprocess.Popen(["unbound", "-d", "-c", "secondary.conf"], stderr=subprocess.DEVNULL)
    output(f"pdnsutil --config-dir=. add-record example.net ns1 A {SECONDARY}")
    wait_for("the resolver knows it", lambda: SECONDARY in output(f"dig +short @{SERVICES} ns1.example.net"))
    wait_for("it answers", lambda: server.ipv4 in output(f"dig +short @{SECONDARY} site.example.net"))

    drill = server.attempt(DRILL)
    assert drill.returncode == 1 and "ns1.example.net still has this server" in drill.stdout, drill.stdout
    assert "If this drill is killed" not in drill.stdout, drill.stdout
    report("a name server that lags failed the drill before the application was stopped")


def main(count: int, lab: Path) -> None:
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this test needs root"
    os.chdir(lab)
    os.umask(0o022)
    path = f"{os.environ['PATH']}:/usr/sbin"
    os.environ.clear()
    os.environ.update(PATH=path, SSL_CERT_FILE=f"{lab}/ca.crt")

    ip("link set lo up")
    ip("link add lan up type bridge")
    ip(f"address add {SERVICES}/32 dev lan")
    ip("route add 11.0.0.0/24 dev lan")
    start_dns(lab, UNBOUND.replace("cache-max-ttl: 0", f"cache-max-negative-ttl: {TTL}"))
    subprocess.run(["sh", "-ec", f"{CERTIFICATES}{PICORED} keygen --out key"], check=True, capture_output=True)

    servers = [Server(lab, number) for number in range(1, count + 1)]
    proxies = [start_server(server, count) for server in servers]
    wait_for("all are in DNS", lambda: record() == [it.ipv4 for it in servers])
    wait_for("all say OK", lambda: all(it.attempt(f"{PICORED} status --check").returncode == 0 for it in servers))

    with ThreadPoolExecutor() as pool:
        done = threading.Event()
        visits = pool.submit(visit_until, done)
        try:
            drill_each(servers)
        finally:
            done.set()
    assert set(visits.result()) == {PAGE}, set(visits.result())
    report(f"each of {count} servers passed its drill, and all {len(visits.result())} visits got the page")

    if count == 3:
        compare_failures_with_manual(*servers)

    last = servers[-1]
    drill_with_lagging_name_server(last)

    last.run("sed -i 's|/site[.]|/wrong.|g' /etc/proxy.toml")
    proxies[-1].kill()
    proxies[-1].wait()
    last.start(RUN_NGINX)
    wait_for("nginx is back", lambda: output(f"curl -sk --connect-to ::{last.ipv4} https://{NAME}/") == PAGE)

    lines = servers[0].attempt(DRILL).stdout
    assert "REFUSED" in lines and f"https://{NAME}/ at {last.ipv4} gives no answer" in lines, lines
    assert json.loads(servers[0].run(f"{PICORED} status --json"))["drills"][0]["result"] == "failed"
    report(f"a wrong certificate on {last.name} stopped the drill before any change")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        main(int(sys.argv[2]), Path(sys.argv[3]))
    else:
        on_each(sys.argv[1:] or ["2", "3"], lambda count: run_apart(count, __file__))
