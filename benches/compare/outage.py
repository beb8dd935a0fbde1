#!/usr/bin/env python3
"""Lets many applications fail at once on three servers that have many webhooks, and watches how the daemons cope.

In a second outage, the leader dies at the same moment. Exits with 1 if `picored status` takes more than a second, or if a
running server is taken for dead. Needs root, ip and util-linux.
"""

import argparse
import contextlib
import http.server
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from agents import NODE, Picored, Reaction, name, seed
from cluster import Cluster
from network import address, network
from usage import cpu_seconds
from website import Website, receiving

SERVERS = 3
PORT = 8090
MAX_STATUS_SECONDS = 1
SETTLE_SECONDS = 30

APP = """
[[app]]
name = "app{number}"
publish = ["{address}"]
check = {{ tcp = "127.0.0.1:80" }}
interval = "5s"
"""

WEBHOOK = """
[[handler]]
name = "hook{number}"
provider = "webhook"
on = ["app-*"]
url = "http://127.0.0.1:{port}/{number}"
"""


class Receiver(http.server.BaseHTTPRequestHandler):
    """Keeps the last event that each webhook has got about each application on each server."""

    last_kinds: dict[tuple[str, str, str], str] = {}

    def do_POST(self) -> None:
        event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.last_kinds[self.path, event["app"], event["member"]] = event["kind"]
        self.send_response(http.HTTPStatus.NO_CONTENT)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


class CrowdedPicored(Picored):
    def __init__(self, program: str, directory: Path, apps: int, webhooks: int) -> None:
        super().__init__(program, directory, "lan")
        self.app_count = apps
        self.webhook_count = webhooks

    def command(self, node: int) -> list[str]:
        own = address(node)
        text = NODE.format(name=name(node), address=own, seed=seed(node), directory=self.directory, profile=self.profile)
        text += "".join(APP.format(number=number, address=own) for number in range(self.app_count))
        text += "".join(WEBHOOK.format(number=number, port=PORT) for number in range(self.webhook_count))

        self.config(node).write_text(text)
        return [self.program, "run", "--log-format", "json", "--config", str(self.config(node))]

    def config(self, node: int) -> Path:
        return self.directory / f"{name(node)}.toml"

    def application(self, node: int) -> None:
        return None


def status_seconds(picored: Picored, node: int) -> float:
    began = time.monotonic()
    subprocess.run([picored.program, "status", "--socket", picored.socket(node)], stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - began


def watch(cluster: Cluster, picored: Picored, kind: str, expected: int) -> float:
    """Prints a row about the time until all events of this kind have arrived, and returns the slowest `status`."""
    began = time.monotonic()
    cpu_before = {node: cpu_seconds(process.pid) for node, process in cluster.nodes.items()}
    answers: list[float] = []

    def have_arrived() -> bool:
        answers.extend(status_seconds(picored, node) for node in cluster.nodes)
        return list(Receiver.last_kinds.values()).count(kind) >= expected

    cluster.wait_until(f"each webhook gets each {kind}", have_arrived)
    elapsed = time.monotonic() - began
    cpu = max(cpu_seconds(process.pid) - cpu_before[node] for node, process in cluster.nodes.items())
    print(f"| {expected} `{kind}` | {elapsed:.0f} s | {cpu:.0f} s | {max(answers):.2f} s |", flush=True)
    return max(answers)


def kill_leader(cluster: Cluster) -> str:
    """Returns its name."""
    leaders = [event.subject for event in cluster.events if event.reaction == Reaction.LEADER]
    cluster.kill(next(node for node in cluster.nodes if name(node) == leaders[-1]))
    return leaders[-1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--apps", type=int, default=60, help="default: %(default)s")
    parser.add_argument("--webhooks", type=int, default=30, help="default: %(default)s")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    events = SERVERS * arguments.apps * arguments.webhooks

    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        hosts = stack.enter_context(network(SERVERS))
        websites = [Website(host) for host in hosts.values()]
        for host in hosts.values():
            stack.enter_context(receiving(host, PORT, Receiver))
        picored = CrowdedPicored(arguments.picored, directory, arguments.apps, arguments.webhooks)
        cluster = stack.enter_context(contextlib.closing(Cluster(picored, hosts)))
        cluster.start_all()
        time.sleep(SETTLE_SECONDS)

        print("| Events | All delivered after | CPU time of the busiest server | Slowest `status` |\n|---|--:|--:|--:|")
        for website in websites:
            website.refuse()
        in_outage = watch(cluster, picored, "app-down", events)
        for website in websites:
            website.recover()
        in_recovery = watch(cluster, picored, "app-up", events)
        for website in websites:
            website.refuse()
        killed = kill_leader(cluster)
        without_leader = watch(cluster, picored, "app-down", events)

    deaths = sum(event.reaction == Reaction.DETECTED and event.subject != killed for event in cluster.events)
    print(f"\nrunning servers taken for dead: {deaths}\nload average: {os.getloadavg()[1]:.1f}")
    if deaths or max(in_outage, in_recovery, without_leader) > MAX_STATUS_SECONDS:
        sys.exit("missed the target: status must answer within a second, and no server may be taken for dead")


if __name__ == "__main__":
    main()
