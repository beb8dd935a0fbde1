#!/usr/bin/env python3
"""Times the verbs that need no waiting, on the command line and through the API, for a usual site and for ten times that.

Needs root, ip and util-linux.
"""

import argparse
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from cluster import Cluster
from network import network
from outage import PORT, SETTLE_SECONDS, CrowdedPicored, Receiver
from website import Website, receiving

# Servers, applications and webhooks.
SIZES = ((3, 2, 3), (30, 20, 30))
ROUNDS = 7
NODE = 1

# Each verb with the request that does the same, if there is one. A verb that changes something is followed by its opposite.
VERBS = {
    "status": "GET /v1/status",
    "why app0": None,
    "members": "GET /v1/members",
    "uptime": "GET /v1/uptime",
    "events": "GET /v1/events",
    "deliveries": "GET /v1/deliveries",
    "handler list": "GET /v1/handlers",
    "handler run hook0 --app app0 --dry-run": "POST /v1/handlers/hook0/run?app=app0&dry-run",
    "check": None,
    "config export": None,
    "reload": "POST /v1/reload",
    "set colour blue": "POST /v1/values/colour/set?value=red",
    "get colour": "GET /v1/values",
    "unset colour": "POST /v1/values/colour/unset",
    "hold app0": "POST /v1/hold/app0",
    "release app0": "POST /v1/release/app0",
    "maintenance on app0": "POST /v1/maintenance?on&app=app0",
    "maintenance off app0": "POST /v1/maintenance?off&app=app0",
}


def run_verb(picored: CrowdedPicored, verb: str) -> None:
    command = [picored.program, *verb.split(), "--config", str(picored.config(NODE))]
    result = subprocess.run(command, capture_output=True, check=False)
    if result.returncode != 0:
        sys.exit(f"picored {verb}: {result.stderr.decode()}")


def send_request(picored: CrowdedPicored, request: str) -> None:
    method, path = request.split()
    if picored.request(NODE, method, path) is None:
        sys.exit(f"{request} has failed")


def median_ms(calls: dict[str, Callable[[], None]]) -> dict[str, float]:
    times: dict[str, list[float]] = {verb: [] for verb in calls}
    for _ in range(ROUNDS):
        for verb, call in calls.items():
            began = time.monotonic()
            call()
            times[verb].append(time.monotonic() - began)
    return {verb: statistics.median(seconds) * 1000 for verb, seconds in times.items()}


def measure(program: str, servers: int, apps: int, webhooks: int) -> list[dict[str, float]]:
    """Returns the times on the command line, and those through the API."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        hosts = stack.enter_context(network(servers))
        for host in hosts.values():
            stack.callback(Website(host).refuse)
            stack.enter_context(receiving(host, PORT, Receiver))
        picored = CrowdedPicored(program, directory, apps, webhooks)
        stack.enter_context(contextlib.closing(Cluster(picored, hosts))).start_all()
        time.sleep(SETTLE_SECONDS)

        commands = median_ms({verb: partial(run_verb, picored, verb) for verb in VERBS})
        requests = median_ms({verb: partial(send_request, picored, request) for verb, request in VERBS.items() if request})
    return [commands, requests]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    columns = [column for size in SIZES for column in measure(arguments.picored, *size)]
    print("| Verb, ms | Command | API | Command, ten times the size | API, ten times the size |\n|---|--:|--:|--:|--:|")
    for verb in VERBS:
        cells = [f"{column[verb]:.0f}" if verb in column else "" for column in columns]
        print(f"| `{verb}` | {' | '.join(cells)} |")
    print(f"\nload average: {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
