#!/usr/bin/env python3
"""Measures how soon picored and serf take a killed server out of nginx, and prints both in one Markdown table.

Each of three servers has a network namespace, an agent with its default profile, and nginx. picored uses
builtin:template, and serf a shell handler. Both run the same commands to check and reload nginx.
Needs root, ip, util-linux, bash, nginx and serf.
"""

import argparse
import contextlib
import json
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from agents import Agent, Picored, Serf, name, seed
from cluster import MAX_WAIT_SECONDS, Cluster
from network import address, network
from serf import PAUSE_SECONDS, PROBE_SECONDS, executable

NODES = 3
POLL_SECONDS = 0.01

NGINX = """
daemon off;
pid {directory}/nginx.pid;
error_log {directory}/nginx.log notice;
events {{}}
http {{
    access_log off;
    upstream api {{ include {directory}/upstream.conf; }}
    server {{ listen 80; location / {{ proxy_pass http://api; }} }}
    server {{ listen 8080; return 200; }}
}}
"""

# The check starts when the file has been synced, so its start is an upper bound for that moment.
CHECK = """#!/bin/bash
echo "$EPOCHREALTIME" >{directory}/written
exec /usr/sbin/nginx -t -q -c {directory}/nginx.conf
"""

RELOAD = """#!/bin/sh
read -r pid <{directory}/nginx.pid && kill -HUP "$pid"
"""

SERF_HANDLER = """#!/bin/sh -e
cd {directory}
{serf} members -status=alive | sed 's/^[^ ]* *\\([^:]*\\):.*/server \\1:8080;/' | sort >upstream.new
mv upstream.new upstream.conf
./check
./reload
"""

PICORED = """
[node]
name = "{name}"
bind = "{address}:7946"
state_dir = "{directory}.state"
admin_socket = "{directory}.sock"

[cluster]
name = "compare"
seeds = ["{seed}:7946"]
key_file = "{key}"

# Otherwise a server that was killed twice would return only after minutes.
[governor]
flap_hold = "0s"

[[app]]
name = "api"
publish = ["{address}"]
check = {{ http = "http://127.0.0.1:8080/" }}

[file.upstream]
path = "{directory}/upstream.conf"
lines = ["server {{endpoint}};"]
check = ["{directory}/check"]
reload = ["{directory}/reload"]

[[handler]]
name = "nginx"
source = "builtin:template"
files = ["upstream"]
config.template = "{{% for e in endpoints('api') %}}server {{{{ e }}}};\\n{{% endfor %}}"
"""


class Proxy:
    """The files of one server's nginx."""

    def __init__(self, parent: Path, node: int) -> None:
        self.directory = parent / name(node)

    def install(self, file: str, template: str, **fields: object) -> str:
        path = self.directory / file
        self.directory.mkdir(mode=0o755, exist_ok=True)
        path.write_text(template.format(directory=self.directory, **fields))
        path.chmod(0o755 if template.startswith("#!") else 0o644)
        return str(path)

    def command(self) -> list[str]:
        self.install("upstream.conf", "server 127.0.0.1:1;\n")
        self.install("check", CHECK)
        self.install("reload", RELOAD)
        return ["/usr/sbin/nginx", "-c", self.install("nginx.conf", NGINX)]

    def lists(self, nodes: list[int]) -> bool:
        expected = "".join(f"server {address(node)}:8080;\n" for node in sorted(nodes))
        return (self.directory / "upstream.conf").read_text() == expected

    def reloads(self) -> int:
        return (self.directory / "nginx.log").read_text().count("start worker processes")

    def written_at(self) -> float:
        return float((self.directory / "written").read_text().replace(",", "."))


class PicoredWithNginx(Picored):
    def command(self, node: int) -> list[str]:
        fields = {"name": name(node), "address": address(node), "seed": seed(node), "key": self.directory / "key"}
        config = Proxy(self.directory, node).install("picored.toml", PICORED, **fields)
        return [self.program, "run", "--log-format", "json", "--config", config]

    def application(self, node: int) -> list[str] | None:
        return Proxy(self.directory, node).command()


class SerfWithNginx(Serf):
    def __init__(self, program: str, directory: Path) -> None:
        super().__init__(program)
        self.directory = directory

    def handler(self, node: int) -> str:
        script = Proxy(self.directory, node).install("handler", SERF_HANDLER, serf=self.program)
        return f"member-join,member-failed,member-leave={script}"

    def application(self, node: int) -> list[str] | None:
        return Proxy(self.directory, node).command()


def wait_for_all(description: str, nodes: list[int], condition: Callable[[int], bool]) -> None:
    deadline = time.monotonic() + MAX_WAIT_SECONDS
    while not all(map(condition, nodes)):
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out after {MAX_WAIT_SECONDS} s: {description}")
        time.sleep(POLL_SECONDS)


def decided_at(log: list[str], written_at: float) -> float:
    """Returns when picored queued the run that wrote the file, which it does as soon as it has the decision."""
    lines = [json.loads(line) for line in log if line.startswith("{")]
    runs = [line for line in lines if (line["target"], line["message"]) == ("picored::delivery", "started")]
    starts = [(datetime.fromisoformat(run["timestamp"]).timestamp(), float(run["queued_ms"])) for run in runs]
    started, queued_ms = max(start for start in starts if start[0] <= written_at)
    return started - queued_ms / 1000


def measure_kill(cluster: Cluster, proxies: dict[int, Proxy], victim: int) -> dict[str, float]:
    """Kills and restarts the victim's agent. Returns milliseconds."""
    everyone = list(proxies)
    survivors = [node for node in everyone if node != victim]
    wait_for_all("each nginx has all servers", everyone, lambda node: proxies[node].lists(everyone))
    time.sleep(PAUSE_SECONDS + random.uniform(0, PROBE_SECONDS))
    before = {node: proxies[node].reloads() for node in survivors}
    killed_at = time.monotonic()
    cluster.kill(victim)
    wait_for_all(
        f"each nginx has reloaded without {name(victim)}",
        survivors,
        lambda node: proxies[node].lists(survivors) and proxies[node].reloads() > before[node],
    )
    rows = {"SIGKILL until both survivors have reloaded nginx": time.monotonic() - killed_at}
    if isinstance(cluster.agent, Picored):
        written = {node: proxies[node].written_at() for node in survivors}
        decision = min(decided_at(cluster.lines[node], at) for node, at in written.items())
        rows["the decision until the first survivor's file is on disk"] = min(written.values()) - decision
        rows["the decision until both files are on disk"] = max(written.values()) - decision
    cluster.start(victim)
    cluster.wait_until_ready()
    return {row: seconds * 1000 for row, seconds in rows.items()}


def measure(agent: Agent, directory: Path, kills: int) -> dict[str, str]:
    """Kills the servers in turn. Returns the median and range of each row."""
    print(f"measuring {type(agent).__name__}", file=sys.stderr)
    with network(NODES) as hosts, contextlib.closing(Cluster(agent, hosts)) as cluster:
        cluster.start_all()
        proxies = {node: Proxy(directory, node) for node in hosts}
        results = [measure_kill(cluster, proxies, kill % NODES + 1) for kill in range(kills)]
    rows = {row: [result[row] for result in results] for row in results[0]}
    return {row: f"{statistics.median(ms):.0f} ms ({min(ms):.0f} to {max(ms):.0f})" for row, ms in rows.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=executable, help="the binary to measure, such as target/release/picored")
    parser.add_argument("--serf", type=executable, default="serf", help="the serf binary")
    parser.add_argument("--kills", type=int, default=10, help="how many times to kill a server (default: 10)")
    args = parser.parse_args()
    if args.kills < 1:
        parser.error("--kills must be at least 1")

    with tempfile.TemporaryDirectory(prefix="picored-compare-") as directory:
        picored = measure(PicoredWithNginx(args.picored, Path(directory), "lan"), Path(directory), args.kills)
    with tempfile.TemporaryDirectory(prefix="picored-compare-") as directory:
        serf = measure(SerfWithNginx(os.path.abspath(args.serf), Path(directory)), Path(directory), args.kills)
    print(f"| median and range of {args.kills} kills | picored | serf |\n|---|---|---|")
    for row, value in picored.items():
        print(f"| {row} | {value} | {serf.get(row, '')} |")
    print(f"load average at the end: {os.getloadavg()[0]:.1f}", file=sys.stderr)


if __name__ == "__main__":
    main()
