#!/usr/bin/env python3
"""Prints the CPU time of one POST by the handler of `picored handler new`, beside that of a native handler under serf.

Exits with 1 if a `python-script` costs more than native Python.
Needs root, serf, curl, ip, util-linux, and the tools of the languages.
"""

import argparse
import contextlib
import http.server
import os
import shlex
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from agents import NODE, Agent, Picored, Serf, name
from cluster import Cluster
from network import address, network
from usage import children_cpu_seconds, cpu_seconds
from website import receiving

NATIVE = Path(__file__).resolve().with_name("native")
PORT = 8090
ROUNDS = 3
# Enough for a handler to exit after its request, and for the agent to log that.
SETTLE_SECONDS = 1

# The native handler with which each language is compared.
PEERS = {
    "script": "sh and curl",
    "js": "Node",
    "ts": "Node",
    "python-script": "Python",
    "python": "Python",
    "go": "Go",
    "rust": "C",
    "c": "C",
    "cpp": "C",
    "zig": "C",
}

CONFIG = """
[[app]]
name = "www"
publish = ["192.0.2.1"]
check = {{ tcp = "127.0.0.1:{port}" }}
rise = 1

[[handler]]
name = "post"
source = "file:{source}"
apps = ["www"]
reconcile_every = "1h"
config = {{ url = "http://127.0.0.1:{port}/" }}

[[handler.http]]
allow = "http://127.0.0.1:{port}"
methods = ["POST"]
allow_private = ["127.0.0.1/32"]
"""


class Receiver(http.server.BaseHTTPRequestHandler):
    """Counts the requests, and closes the connection after each."""

    posts = 0

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(http.HTTPStatus.NO_CONTENT)
        self.end_headers()
        Receiver.posts += 1

    def log_message(self, format: str, *args: object) -> None:
        pass


class PostingPicored(Picored):
    def __init__(self, program: str, directory: Path, source: Path) -> None:
        super().__init__(program, directory, "lan")
        self.source = source

    def command(self, node: int) -> list[str]:
        config = self.directory / "picored.toml"
        config.write_text(
            (NODE + CONFIG).format(
                name=name(node),
                address=address(node),
                seed=address(node),
                directory=self.directory,
                profile=self.profile,
                source=self.source,
                port=PORT,
            )
        )
        return [self.program, "run", "--config", str(config)]

    def broadcast(self, node: int, text: str) -> list[str]:
        return [self.program, "handler", "run", "post", "--socket", self.socket(node)]

    def application(self, node: int) -> None:
        return None


class PostingSerf(Serf):
    def __init__(self, script: list[str]) -> None:
        super().__init__("serf")
        self.script = script

    def command(self, node: int) -> list[str]:
        return [word for word in super().command(node) if not word.startswith("-retry-")]

    def handler(self, node: int) -> str:
        return f"user={shlex.join(self.script)}"


def build_handler(picored: str, language: str, directory: Path) -> Path:
    """Builds the template with the commands that `picored handler new` prints, and returns the handler's file."""
    project = directory / "post"
    advice = subprocess.check_output([picored, "handler", "new", "--lang", language, project], text=True)
    for line in advice.splitlines():
        if line.startswith("  ") and line.split()[0] not in ("cd", "picored"):
            # After a failure the build may find another way, such as Debian's Rust compiler, or else names what is missing.
            subprocess.run(line, shell=True, cwd=project, stdout=sys.stderr, check=False)

    subprocess.run([picored, "handler", "build", project], stdout=sys.stderr, check=True)
    return project / ("post.js" if language == "script" else "post.wasm")


def build_peer(peer: str, directory: Path) -> list[str]:
    """Returns the command of a native handler."""
    program = str(directory / "native")
    match peer:
        case "Python":
            # The python3 in the PATH may be a version manager's wrapper, which costs more than Python.
            return ["/usr/bin/python3", str(NATIVE / "post.py")]
        case "Node":
            return ["node", str(NATIVE / "post.js")]
        case "Go":
            environment = {**os.environ, "CGO_ENABLED": "0"}
            subprocess.run(["go", "build", "-o", program, NATIVE / "post.go"], env=environment, check=True)
            return [program]
        case "C":
            subprocess.run(["cc", "-O2", "-o", program, NATIVE / "post.c"], check=True)
            return [program]
        case _:
            return ["sh", str(NATIVE / "post.sh")]


@contextlib.contextmanager
def running(agent: Agent) -> Iterator[Cluster]:
    """Runs the agent as a cluster of one, beside a receiver."""
    with network(1) as hosts, receiving(hosts[1], PORT, Receiver), contextlib.closing(Cluster(agent, hosts)) as cluster:
        cluster.start_all()
        yield cluster


def cost_ms(cluster: Cluster, events: int) -> float:
    """Returns the CPU time that the agent and its children need for each event."""
    pid = cluster.nodes[1].pid
    trigger = cluster.hosts[1].wrap(*cluster.agent.broadcast(1, "post"))
    Receiver.posts = 0
    before = cpu_seconds(pid) + children_cpu_seconds(pid)

    for _ in range(events):
        subprocess.run(trigger, stdout=subprocess.DEVNULL, check=True)
    cluster.wait_until("every event causes a request", lambda: Receiver.posts >= events)
    time.sleep(SETTLE_SECONDS)

    after = cpu_seconds(pid) + children_cpu_seconds(pid)
    return (after - before) * 1000 / events


def compare(picored: Agent, serf: Agent, events: int) -> tuple[float, float]:
    """Returns the median cost of each. They take turns, so that other load on the machine affects both."""
    own = []
    native = []
    Receiver.posts = 0
    with running(picored) as ours, running(serf) as theirs:
        ours.wait_until("picored has run the handler once", lambda: Receiver.posts > 0)
        cost_ms(theirs, 1)
        for _ in range(ROUNDS):
            own.append(cost_ms(ours, events))
            native.append(cost_ms(theirs, events))
    return statistics.median(own), statistics.median(native)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--languages", nargs="+", choices=PEERS, default=list(PEERS), help="default: all")
    parser.add_argument("--events", type=int, default=50, help="the events of each round (default: %(default)s)")
    arguments = parser.parse_args()
    if arguments.events < 1:
        parser.error("--events must be at least 1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # The builds may need a proxy, but the native handlers must not use it.
    os.environ["no_proxy"] = f"127.0.0.1,{os.environ.get('no_proxy', '')}"

    is_missed = False
    print("| `--lang` | picored, ms | serf, ms | serf's handler |\n|---|--:|--:|---|")
    for language in arguments.languages:
        with tempfile.TemporaryDirectory() as folder:
            directory = Path(folder)
            source = build_handler(arguments.picored, language, directory)
            picored = PostingPicored(arguments.picored, directory, source)
            serf = PostingSerf(build_peer(PEERS[language], directory))
            own, native = compare(picored, serf, arguments.events)

        print(f"| `{language}` | {own:.1f} | {native:.1f} | {PEERS[language]} |", flush=True)
        if language == "python-script" and own > native:
            is_missed = True

    print(f"\nload average: {os.getloadavg()[1]:.1f}")
    if is_missed:
        sys.exit("missed the target: a python-script costs more than native Python under serf")


if __name__ == "__main__":
    main()
