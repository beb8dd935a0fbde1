"""How to start picored, PowerDNS and gdnsd so that each keeps a DNS name for the same three websites, and how to ask.

picored and PowerDNS check at the same interval. All else comes from `picored init` or the manual, or is a default.
"""

import contextlib
import json
import secrets
import socket
import sqlite3
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

from network import Namespace, address
from soak_config import replace_line

SERVERS = (1, 2, 3)
POWERDNS, GDNSD, VISITOR = 4, 5, 6
ZONE = "example.org"
SOA = f"ns.{ZONE}. admin.{ZONE}. 1 3600 600 86400 60"
POWERDNS_SCHEMA = Path("/usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql")
# In seconds: the interval of `init`, which is also PowerDNS's default, and that of the manual's fast check.
INIT_INTERVAL, FAST_INTERVAL = 5, 1


@contextlib.contextmanager
def running(host: Namespace, log: Path, *command: str) -> Iterator[None]:
    # An empty environment has no proxy that a checker could use.
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    with (
        log.open("a") as output,
        subprocess.Popen(host.wrap(*command), stdout=output, stderr=output, env=environment) as process,
    ):
        try:
            yield
        finally:
            process.kill()


def powerdns(host: Namespace, directory: Path, interval: int) -> contextlib.AbstractContextManager[None]:
    """Serves `lua.ZONE` with `ifurlup`, and lets picored write to the zone with the token in `directory`."""
    token, database = directory / "token", directory / "zones.sqlite3"
    token.touch(mode=0o600)
    token.write_text(secrets.token_hex())
    candidates = ", ".join(f"'{address(node)}'" for node in SERVERS)
    # By default an answer has one random healthy address. With all of them, one query shows a removal.
    lua = f"A \"ifurlup('http://www.{ZONE}/', {{{candidates}}}, {{selector='all'}})\""
    with contextlib.closing(sqlite3.connect(database)) as zones, zones:
        zones.executescript(POWERDNS_SCHEMA.read_text())
        zones.execute("INSERT INTO domains (id, name, type) VALUES (1, ?, 'NATIVE')", [ZONE])
        insert = "INSERT INTO records (domain_id, name, type, content, ttl) VALUES (1, ?, ?, ?, 60)"
        zones.executemany(insert, [(ZONE, "SOA", SOA), (f"lua.{ZONE}", "LUA", lua)])
    settings = {
        "config-dir": directory,
        "socket-dir": directory,
        "disable-syslog": "yes",
        "security-poll-suffix": "",
        "launch": "gsqlite3",
        "gsqlite3-database": database,
        "local-address": address(POWERDNS),
        "enable-lua-records": "yes",
        "lua-health-checks-interval": interval,
        "api": "yes",
        "api-key": token.read_text(),
        "webserver-address": address(POWERDNS),
        "webserver-allow-from": ",".join(map(address, SERVERS)),
    }
    arguments = [f"--{key}={value}" for key, value in settings.items()]
    return running(host, directory / "powerdns.log", "pdns_server", *arguments)


def gdnsd(host: Namespace, directory: Path) -> contextlib.AbstractContextManager[None]:
    """Serves `www.ZONE` with the plugins `multifo` and `http_status`."""
    home = directory / "gdnsd"
    (home / "zones").mkdir(parents=True, exist_ok=True)
    servers = ", ".join(f"web{node} => {address(node)}" for node in SERVERS)
    (home / "config").write_text(
        f"options => {{ listen => {address(GDNSD)}, run_dir => {home}/run, state_dir => {home}/state }}\n"
        "service_types => { web => { plugin => http_status } }\n"
        f"plugins => {{ multifo => {{ www => {{ service_types => web, {servers} }} }} }}\n"
    )
    (home / "zones" / ZONE).write_text(f"@ SOA {SOA}\n@ NS ns\nns A {address(GDNSD)}\nwww 60 DYNA multifo!www\n")
    return running(host, directory / "gdnsd.log", "gdnsd", "-c", str(home), "start")


def with_interval(config: str, interval: int) -> str:
    settings = f'interval = "{interval}s"'
    if interval == FAST_INTERVAL:
        settings += '\nretry_interval = "500ms"'
        config = replace_line(config, "check = .*", 'check = { http = "http://127.0.0.1/", overlap = true }')
    return replace_line(config, f'# interval = "{INIT_INTERVAL}s"', settings)


def picored(
    program: str, node: int, host: Namespace, directory: Path, interval: int
) -> contextlib.AbstractContextManager[None]:
    """Runs the config that `picored init` writes for `www.ZONE` in PowerDNS."""
    home = directory / f"web{node}"
    (home / "picored.d").mkdir(parents=True)
    flags = {
        "out": home / "picored.toml",
        "key": directory / "key",
        "name": f"web{node}",
        "publish": address(node),
        "expect": len(SERVERS),
        "check": "http://127.0.0.1/",
        "dns": "powerdns",
        "dns-api": f"http://{address(POWERDNS)}:8081",
        "record": f"www.{ZONE}",
        "token-file": directory / "token",
        "try": "no",
    } | ({} if node == SERVERS[0] else {"seed": address(SERVERS[0])})
    command = host.wrap(program, "init", "--yes", *(f"--{flag}={value}" for flag, value in flags.items()))
    if (result := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:
        raise SystemExit(result.stderr)

    config = home / "picored.toml"
    config.write_text(with_interval(config.read_text(), interval))
    # `flap_hold` delays only the return of a server that has failed before, and would make each round longer.
    (home / "picored.d/bench.toml").write_text(
        f'[node]\nstate_dir = "{home}/state"\nadmin_socket = "{home}/sock"\n[governor]\nflap_hold = "0s"\n'
    )
    return running(host, directory / f"web{node}.log", program, "run", "--config", str(config))


def leader(program: str, directory: Path) -> int:
    status = subprocess.check_output([program, "status", "--json", "--socket", directory / "web1/sock"])
    return int(json.loads(status)["leader"]["name"].removeprefix("web"))


def resolve(visitor: Namespace, server: int, name: str) -> set[str] | None:
    """Returns the A records that `server` has for `name`, or None if it does not answer with any."""
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0\0\1\0\1"
    with visitor.entered(), socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(1)
        try:
            client.connect((address(server), 53))
            client.send(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + question)
            response = client.recv(512)
        except OSError:
            return None
    (count,) = struct.unpack_from("!H", response, 6)
    # Each answer is a pointer to the question's name, ten bytes from type to length, and the address.
    answers = response[12 + len(question) :][: 16 * count]
    return {socket.inet_ntoa(found) for (found,) in struct.iter_unpack("12x4s", answers)} or None
