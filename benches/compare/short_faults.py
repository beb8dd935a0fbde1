#!/usr/bin/env python3
"""Compares the new visits that three refusing servers lose in many short faults with those that HAProxy loses.

HAProxy stands in front of three more servers of the same kind, which get the same faults at the same moments.
Exits with 1 if the refusing servers lose more. benches/README.md describes the method. Needs root, nft and haproxy.
"""

import argparse
import http.client
import os
import random
import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from http_clients import PATIENCE
from network import address
from nginx_sites import APPLICATION_FAULTS, Addition, Site, kill, laboratory, wait_for

REFUSING, HAPROXY = "picored, refusing", "HAProxy"
SITES_PER_FAULT = 4
# Both setups have noticed a fault by then.
VISITED_SECONDS = 16
VISITS_PER_SECOND = 5
# A multiple of the intervals of both checkers.
PERIOD_SECONDS = 2


class Loss(NamedTuple):
    visits: int
    # Seconds from the fault until the last lost visit began.
    last: float


def is_served(addresses: list[str]) -> bool:
    """A new visitor, who goes on to the next address only if a connection is refused."""
    for server in addresses:
        connection = http.client.HTTPConnection(server, timeout=PATIENCE)
        try:
            connection.request("GET", "/once")
            return connection.getresponse().status == 200
        except ConnectionRefusedError:
            continue
        except OSError:
            return False
        finally:
            connection.close()
    return False


def answer(site: Site, setup: str, number: int) -> list[str]:
    """The addresses of a visit, in rotating order. They have the failed server, as if no cache ever expired."""
    if setup == HAPROXY:
        return [site.haproxy_address]
    return [address(site.nodes[(number + it) % len(site.nodes)]) for it in range(len(site.nodes))]


def fail_once(sites: dict[str, Site], pool: ThreadPoolExecutor) -> dict[str, Loss]:
    time.sleep(random.uniform(0, PERIOD_SECONDS))
    for site in sites.values():
        APPLICATION_FAULTS[site.fault](site)

    began = time.monotonic()
    offset = random.randrange(3)
    visits = []
    for number in range(VISITED_SECONDS * VISITS_PER_SECOND):
        moment = (number + 0.5) / VISITS_PER_SECOND
        time.sleep(max(0, began + moment - time.monotonic()))
        for setup, site in sites.items():
            visits.append((setup, moment, pool.submit(is_served, answer(site, setup, offset + number))))

    lost = {name: [moment for setup, moment, it in visits if setup == name and not it.result()] for name in sites}
    return {setup: Loss(len(moments), max(moments, default=0)) for setup, moments in lost.items()}


def wait_until_served(site: Site, setup: str) -> None:
    def all_serve() -> bool:
        return site.is_ready() and all(is_served([address(node)]) for node in site.nodes)

    wait_for(f"all servers of {setup}", all_serve)


def fail_repeatedly(sites: dict[str, Site], rounds: int, pool: ThreadPoolExecutor) -> list[dict[str, Loss]]:
    losses = []
    for _ in range(rounds):
        for setup, site in sites.items():
            wait_until_served(site, setup)
        # HAProxy needs two good checks.
        time.sleep(2 * PERIOD_SECONDS + 1)

        losses.append(fail_once(sites, pool))
        for site in sites.values():
            kill(site.applications[site.victim])
            site.start_application(site.victim)
    return losses


def report(losses: dict[str, list[dict[str, Loss]]]) -> float:
    """Prints the table, and returns the ratio of all lost visits."""

    def total(rounds: list[dict[str, Loss]], setup: str) -> int:
        return sum(it[setup].visits for it in rounds)

    def cell(rounds: list[dict[str, Loss]], setup: str) -> str:
        lasts = [it[setup].last for it in rounds]
        return f"{total(rounds, setup)}, until {statistics.mean(lasts):.1f} s (at most {max(lasts):.1f})"

    everything = [it for rounds in losses.values() for it in rounds]
    print(f"| Lost visits | faults | {REFUSING} | {HAPROXY} | ratio |\n|---|--:|--:|--:|--:|")
    for fault, rounds in (losses | {"both": everything}).items():
        ratio = total(rounds, REFUSING) / total(rounds, HAPROXY)
        print(f"| {fault} | {len(rounds)} | {cell(rounds, REFUSING)} | {cell(rounds, HAPROXY)} | {ratio:.2f} |")
    print(f"\nload average: {os.getloadavg()[1]:.1f}")
    return ratio


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=5, help=f"faults on each of {SITES_PER_FAULT} sites (default: 5)")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    # A short TTL ends the answers from before the last server's start sooner. These visitors never ask DNS.
    with laboratory(arguments.picored, ttl=5, lag=0) as lab, ThreadPoolExecutor(max_workers=2000) as pool:
        faults = list(APPLICATION_FAULTS) * SITES_PER_FAULT
        pairs = [
            {REFUSING: Site(lab, 2 * index, 3, fault, Addition.REFUSAL), HAPROXY: Site(lab, 2 * index + 1, 3, fault, None)}
            for index, fault in enumerate(faults)
        ]
        lab.start_dns([site for pair in pairs for site in pair.values()])
        for pair in pairs:
            # The same server fails again and again, and must not have to wait for its return.
            pair[REFUSING].start(sections='[governor]\nflap_hold = "0s"\n')
            pair[HAPROXY].start()
            pair[HAPROXY].start_haproxy()

        runs = [pool.submit(fail_repeatedly, pair, arguments.rounds, pool) for pair in pairs]
        losses: dict[str, list[dict[str, Loss]]] = {fault: [] for fault in APPLICATION_FAULTS}
        for fault, run in zip(faults, runs, strict=True):
            losses[fault] += run.result()

    if report(losses) > 1:
        raise SystemExit("the refusing servers have lost more visits than HAProxy")


if __name__ == "__main__":
    main()
