#!/usr/bin/env python3
"""Prints the memory, CPU time and traffic of idle servers that run the config of `picored init`, with DNS and a chat.

Needs root, ip and util-linux; --refuse-connections also needs nft, and --serf needs serf.
"""

import argparse
import contextlib
import os
import shutil
import signal
import statistics
import time
from multiprocessing.pool import ThreadPool

from agents import Serf
from cluster import Cluster
from network import network
from soak_config import DEFAULT_TTL, LAYOUTS, REFUSAL
from soak_lab import Lab, laboratory
from transcript import Transcript
from usage import CPU_TIME, Figure, idle_usage

PICORED, REFUSING, SERF = "picored", "picored, refusing", "serf"


def measure(clusters: dict[str, Cluster], seconds: int) -> dict[str, list[Figure]]:
    """Watches all at the same time, because a virtual machine's speed varies more than the sites differ."""

    def watch(cluster: Cluster) -> list[Figure]:
        return idle_usage({node: process.pid for node, process in cluster.nodes.items()}, seconds)

    # Unlike an executor's threads, these do not delay the exit after Ctrl-C.
    with ThreadPool(len(clusters)) as pool:
        return dict(zip(clusters, pool.map(watch, clusters.values()), strict=True))


def mean_cpu_time(usage: list[Figure]) -> float:
    return next(statistics.mean(figure.values.values()) for figure in usage if figure.title == CPU_TIME)


def report(usages: dict[str, list[Figure]], leaders: dict[str, int]) -> None:
    columns: dict[str, list[str]] = {}
    for title, usage in usages.items():
        columns[f"{title}: mean"] = [figure.mean(figure.values) for figure in usage]
        if title in leaders:
            columns[f"{title}: leader"] = [figure.mean([leaders[title]]) for figure in usage]

    print(f"| | {' | '.join(columns)} |\n|---|{'--:|' * len(columns)}")
    for figure, *cells in zip(usages[PICORED], *columns.values(), strict=True):
        print(f"| {figure.title} | {' | '.join(cells)} |")

    if REFUSING in usages:
        change = mean_cpu_time(usages[REFUSING]) / mean_cpu_time(usages[PICORED]) - 1
        print(f"\n--refuse-connections changes the mean CPU time by {change:+.1%}")
    print(f"\nload average: {os.getloadavg()[1]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--layout", choices=LAYOUTS, default="three", help="as for soak.py (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=120, help="settle, then measure for as long (default: %(default)s)")
    parser.add_argument("--refuse-connections", action="store_true", help="also measure a site with that option of init")
    parser.add_argument("--serf", action="store_true", help="also measure as many servers of serf")
    arguments = parser.parse_args()
    if arguments.seconds < 1:
        parser.error("--seconds must be at least 1")
    if arguments.serf and shutil.which("serf") is None:
        parser.error("--serf needs the program serf in PATH")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    layout = LAYOUTS[arguments.layout]
    additions = {PICORED: "", REFUSING: REFUSAL} if arguments.refuse_connections else {PICORED: ""}
    with contextlib.ExitStack() as stack:
        labs: dict[str, Lab] = {}
        for title, text in additions.items():
            labs[title] = stack.enter_context(laboratory(Transcript(), arguments.picored, layout, DEFAULT_TTL, text))
        clusters: dict[str, Cluster] = {title: lab.daemons for title, lab in labs.items()}

        if arguments.serf:
            hosts = stack.enter_context(network(len(layout.servers)))
            clusters[SERF] = stack.enter_context(contextlib.closing(Cluster(Serf("serf"), hosts)))
            clusters[SERF].start_all()

        time.sleep(arguments.seconds)
        usages = measure(clusters, arguments.seconds)
        leaders = {title: lab.leader() for title, lab in labs.items()}

    report(usages, leaders)


if __name__ == "__main__":
    main()
