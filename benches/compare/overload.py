#!/usr/bin/env python3
"""Overloads two sites of three real daemons with modelled visitors, and prints the share of the visits that each serves.

Only one site has the drop-in of `picored init --refuse-connections`. benches/README.md describes the model.
Needs root, ip and util-linux.
"""

import argparse
import contextlib
import os
import re
import signal
import statistics
import time
from collections import deque
from typing import NamedTuple

from soak_config import DEFAULT_TTL, LAYOUTS, REFUSAL
from soak_lab import Lab, laboratory
from transcript import Transcript

PICORED, REFUSING = "picored", "picored, refusing"
# The target: refusing may cost this many percentage points of the visits.
MAX_POINTS_LOST = 3
# The visits that each server can serve, as a share of what all three can. They differ so that one fails first.
CAPACITIES = {1: 1 / 3, 2: 0.9 / 3, 3: 1.1 / 3}
STEP_SECONDS = 0.2
MAX_QUEUE_SECONDS = 5
PROMPT_SECONDS = 2
# The lease in examples/recipes/refuse.toml.
LEASE_SECONDS = 20
# Takes the place of the action's command. The rename keeps the model from reading an empty file.
RECORDER = """command = ["/bin/sh", "-c", 'echo "$1" >"$0.new" && mv "$0.new" "$0"', "{directory}/{name}.refusal"]"""


class Step(NamedTuple):
    # Shares of the visits.
    served: float
    served_promptly: float
    has_refusal: bool


class Traffic:
    """Visitors whose cached answers have all ages up to the TTL. They choose evenly among the servers that accept."""

    def __init__(self, lab: Lab, demand: float) -> None:
        self.lab, self.demand = lab, demand
        steps = round(lab.ttl / STEP_SECONDS)
        self.answers = deque([lab.provider.record()] * steps, maxlen=steps)
        self.steps: list[Step] = []

    def is_refusing(self, node: int) -> bool:
        path = self.lab.picored.path(node, "refusal")
        return path.exists() and path.read_text().startswith("on ") and time.time() - path.stat().st_mtime < LEASE_SECONDS

    def loads(self, refusing: set[int]) -> dict[int, float]:
        """A visitor is lost if all servers in the cached answer refuse."""
        loads = dict.fromkeys(CAPACITIES, 0.0)
        for answer in self.answers:
            accepting = answer - refusing
            for node in accepting:
                loads[node] += self.demand / len(self.answers) / len(accepting)
        return loads

    def advance(self) -> None:
        self.answers.append(self.lab.provider.record())
        refusing = set(filter(self.is_refusing, CAPACITIES))

        served = served_promptly = 0.0
        for node, load in self.loads(refusing).items():
            # The daemon's check waits in the same queue as the visitors.
            website, capacity = self.lab.websites[node], CAPACITIES[node]
            queue = website.delay + STEP_SECONDS * (load - capacity) / capacity
            website.delay = min(max(queue, 0), MAX_QUEUE_SECONDS)

            share = min(load, capacity) / self.demand
            served += share
            served_promptly += share if website.delay < PROMPT_SECONDS else 0

        self.steps.append(Step(served, served_promptly, bool(refusing)))

    def percent_served(self) -> float:
        return 100 * statistics.mean(it.served for it in self.steps)

    def row(self) -> str:
        promptly = statistics.mean(it.served_promptly for it in self.steps)
        refusal_seconds = STEP_SECONDS * sum(it.has_refusal for it in self.steps)
        return f"{self.percent_served():.1f}% | {promptly:.1%} | {refusal_seconds:.0f} s"


def recorded_refusal() -> str:
    drop_in, count = re.subn(r"(?ms)^command = \[$.*?^\]$", lambda _: RECORDER, REFUSAL)
    if count != 1:
        raise SystemExit(f"expected one command in examples/recipes/refuse.toml, found {count}")
    return drop_in


def report(sites: dict[str, Traffic], demand: float) -> None:
    fixed = sum(min(demand / len(CAPACITIES), capacity) for capacity in CAPACITIES.values()) / demand
    print(f"\n| | served | served within {PROMPT_SECONDS} s | some server refused for |\n|---|--:|--:|--:|")
    print(f"| fixed record | {fixed:.1%} | | |")
    for title, traffic in sites.items():
        print(f"| {title} | {traffic.row()} |")
    print(f"\nload average: {os.getloadavg()[1]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--demand", type=int, default=110, help="in percent of the site's capacity (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=600, help="how long the overload lasts (default: %(default)s)")
    parser.add_argument("--ttl", type=int, default=DEFAULT_TTL, help="the record's TTL (default: %(default)s)")
    arguments = parser.parse_args()
    if min(arguments.demand, arguments.seconds, arguments.ttl) < 1:
        parser.error("--demand, --seconds and --ttl must be at least 1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    demand = arguments.demand / 100
    with contextlib.ExitStack() as stack:
        sites: dict[str, Traffic] = {}
        for title, addition in {PICORED: "", REFUSING: recorded_refusal()}.items():
            transcript = Transcript(prefix=f"{title}: ")
            lab = stack.enter_context(laboratory(transcript, arguments.picored, LAYOUTS["three"], arguments.ttl, addition))
            sites[title] = Traffic(lab, demand)

        began = time.monotonic()
        for step in range(round(arguments.seconds / STEP_SECONDS)):
            time.sleep(max(0, began + step * STEP_SECONDS - time.monotonic()))
            for traffic in sites.values():
                traffic.lab.daemons.check_running()
                traffic.advance()

    report(sites, demand)
    points_lost = sites[PICORED].percent_served() - sites[REFUSING].percent_served()
    if points_lost > MAX_POINTS_LOST:
        raise SystemExit(f"refusing has cost {points_lost:.1f} points, but the target is at most {MAX_POINTS_LOST}")


if __name__ == "__main__":
    main()
