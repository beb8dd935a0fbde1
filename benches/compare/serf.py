#!/usr/bin/env python3
"""Measures picored and serf one after the other, and prints both in one Markdown table.

Each node runs in its own network namespace. Needs root, ip, util-linux and serf; packet loss also needs nft.
"""

import argparse
import contextlib
import os
import random
import shutil
import statistics
import sys
import tempfile
import time
from pathlib import Path

from agents import Agent, Picored, Reaction, Serf, name
from cluster import Cluster
from network import MAX_NODES, network
from usage import idle_usage

# Lets gossip about a restarted node die down before the next kill.
PAUSE_SECONDS = 3
# Both agents probe once a second. A random delay of up to this long spreads the kills over the probe period.
PROBE_SECONDS = 1
FAILURE_REACTIONS = (Reaction.DETECTED, Reaction.HANDLER_STARTED)


def median_and_range(seconds: list[float]) -> str:
    return f"{statistics.median(seconds):.2f} s ({min(seconds):.2f} to {max(seconds):.2f})"


def measure_idle(cluster: Cluster, seconds: int) -> dict[str, str]:
    """Lets the cluster settle for `seconds`, then returns the mean of a node over as long again."""
    time.sleep(seconds)
    usage = idle_usage({node: process.pid for node, process in cluster.nodes.items()}, seconds)
    return {figure.title: figure.mean(cluster.nodes) for figure in usage}


def measure_kills(cluster: Cluster, kills: int) -> dict[str, str]:
    """Kills and restarts a random node `kills` times. Returns the median and range of the first survivor's delay."""
    delays: dict[Reaction, list[float]] = {reaction: [] for reaction in FAILURE_REACTIONS}
    for _ in range(kills):
        time.sleep(PAUSE_SECONDS + random.uniform(0, PROBE_SECONDS))
        victim = random.choice(list(cluster.nodes))
        killed_at = time.monotonic()
        cluster.kill(victim)
        for reaction, values in delays.items():
            values.append(min(cluster.wait_for_reaction(reaction, name(victim), killed_at)))
        cluster.start(victim)
        cluster.wait_until_ready()
    return {
        f"SIGKILL until the first survivor {reaction.value}, {kills} kills": median_and_range(values)
        for reaction, values in delays.items()
    }


def measure_false_positives(cluster: Cluster, seconds: int, udp_loss: int, tcp_loss: int) -> dict[str, str]:
    """Drops packets for `seconds` and kills no node, so every reported failure is a false positive."""
    since = time.monotonic()
    for host in cluster.hosts.values():
        host.drop("udp", udp_loss)
        host.drop("tcp", tcp_loss)
    time.sleep(seconds)
    accused = {event.subject for event in cluster.events if event.time >= since and event.reaction == Reaction.DETECTED}
    return {f"healthy nodes declared dead in {seconds} s, {udp_loss}% UDP and {tcp_loss}% TCP loss": str(len(accused))}


def measure(agent: Agent, args: argparse.Namespace) -> dict[str, str]:
    print(f"measuring {type(agent).__name__.lower()} with {args.nodes} nodes", file=sys.stderr)
    with network(args.nodes) as hosts, contextlib.closing(Cluster(agent, hosts)) as cluster:
        cluster.start_all()
        rows: dict[str, str] = {}
        if args.idle > 0:
            rows |= measure_idle(cluster, args.idle)
        if args.kills > 0:
            rows |= measure_kills(cluster, args.kills)
        if args.lossy > 0:
            rows |= measure_false_positives(cluster, args.lossy, args.udp_loss, args.tcp_loss)
        return rows


def executable(program: str) -> str:
    path = shutil.which(program)
    if path is None:
        raise argparse.ArgumentTypeError(f"{program} not found, or not executable")
    return path


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=executable, help="the binary to measure, such as target/release/picored")
    parser.add_argument("--serf", type=executable, default="serf", help="the serf binary")
    parser.add_argument("--nodes", type=int, default=3, help="cluster size (default: 3)")
    parser.add_argument("--profile", default="lan", help="picored's profile; serf always uses lan (default: lan)")
    parser.add_argument("--idle", type=int, default=0, metavar="SECONDS", help="settle, then measure idle nodes")
    parser.add_argument("--kills", type=int, default=0, help="kill and restart a random node this many times")
    parser.add_argument("--lossy", type=int, default=0, metavar="SECONDS", help="drop packets, count false positives")
    parser.add_argument("--udp-loss", type=int, default=20, metavar="PERCENT", help="for --lossy (default: 20)")
    parser.add_argument("--tcp-loss", type=int, default=0, metavar="PERCENT", help="for --lossy (default: 0)")
    args = parser.parse_args()
    if not 2 <= args.nodes <= MAX_NODES:
        parser.error(f"--nodes must be from 2 to {MAX_NODES}")
    if max(args.idle, args.kills, args.lossy) <= 0:
        parser.error("nothing to measure: give --idle, --kills or --lossy")
    if not (0 <= args.udp_loss < 100 and 0 <= args.tcp_loss < 100):
        parser.error("--udp-loss and --tcp-loss must be from 0 to 99")

    with tempfile.TemporaryDirectory(prefix="picored-compare-") as directory:
        picored = measure(Picored(args.picored, Path(directory), args.profile), args)
    serf = measure(Serf(args.serf), args)
    print(f"| {args.nodes} nodes | picored | serf |\n|---|---|---|")
    for row, value in picored.items():
        print(f"| {row} | {value} | {serf[row]} |")
    print(f"load average at the end: {os.getloadavg()[0]:.1f}", file=sys.stderr)


if __name__ == "__main__":
    main()
