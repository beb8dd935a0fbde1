#!/usr/bin/env python3
"""Measures the visits that real clients lose when one server of a site fails, and prints a table of docs/measurements.md.

It compares a fixed record, picored alone, picored with docs/refuse.md, picored with docs/recipes/backups.md, and HAProxy.
benches/README.md describes the method.
"""

import argparse
import itertools
import math
import os
import random
import signal
import socket
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from dataclasses import dataclass, field
from typing import Any

from http_clients import CLIENTS, LOST, PATIENCE, Client
from network import address
from nginx_sites import APPLICATION_FAULTS, FAULTS, RESOLVERS, Addition, Site, laboratory, wait_for

SETUPS = "fixed record", "picored", "picored, refusing", "picored with the recipe", "HAProxy"
FIXED, PICORED, REFUSING, RECIPE, HAPROXY = SETUPS
SETUPS_OF_SITE: dict[Addition | None, list[str]] = {
    Addition.NOTHING: [FIXED, PICORED, HAPROXY],
    Addition.REFUSAL: [REFUSING],
    Addition.RECIPE: [RECIPE],
}
# The targets for three servers that refuse connections, in percent of the visits.
MAX_NEW_LOST = 2
MAX_CONNECTED_LOST = 5
# Seconds between two visits. Node closes a connection that is idle for 4 s.
INTERVAL = 3
# The resolvers of a cell's connected visitors, half a TTL apart.
CONNECTED = (0, RESOLVERS // 2)
# Seconds by which polling and whole-second TTLs may shift a change in DNS.
TOLERANCE = 3
VISITOR_IDS = itertools.count()


@dataclass
class Visit:
    # Seconds from the fault until the visit began.
    began: float
    took: float
    is_lost: bool


@dataclass
class Removal:
    """Seconds from the fault until the record without the failed server was accepted, and until it was served."""

    accepted: float
    served: float


@dataclass
class Cell:
    """The visits of one client under one fault and setup."""

    site: Site
    setup: str
    client: str
    new: list[Visit] = field(default_factory=list)
    connected: list[Visit] = field(default_factory=list)

    def fresh_url(self, resolver: int) -> str:
        """A host name that the client has not seen, so that it shares no connection and no cached address."""
        name = {FIXED: self.site.fixed_name, HAPROXY: self.site.haproxy_name}.get(self.setup, self.site.names[resolver])
        return f"http://v{next(VISITOR_IDS)}.to-{name}.example.org/"


class Run:
    """One schedule for all sites: a warm-up, then the faults."""

    def __init__(self, clients: dict[str, Client], ttl: int, seconds: int) -> None:
        self.clients, self.ttl = clients, ttl
        self.fault_at = time.monotonic() + max(ttl, 45) + random.uniform(0, ttl / RESOLVERS)
        self.seconds = seconds
        # When each name of each site last resolved to the failing server.
        self.last_resolved: dict[str, float] = {}
        self.stopped = threading.Event()
        # Threads are made on demand. No visit may have to wait for one.
        self.pool = ThreadPoolExecutor(max_workers=2000)

    def now(self) -> float:
        return time.monotonic() - self.fault_at

    def sleep_until(self, moment: float) -> bool:
        """Returns whether the run still goes on then."""
        return moment < self.seconds and not self.stopped.wait(max(0, moment - self.now()))

    def keep_cached(self, sites: list[Site], resolver: int) -> None:
        """Other visitors of a busy resolver renew its cache as soon as it expires."""
        moment = self.now() + resolver * self.ttl / RESOLVERS
        while self.sleep_until(moment):
            for site in sites:
                name = site.names[resolver]
                _, _, addresses = socket.gethostbyname_ex(f"{name}.example.org")
                if address(site.victim) in addresses:
                    self.last_resolved[name] = self.now()
            moment += 1

    def visit(self, cell: Cell, url: str) -> Visit:
        began = self.now()
        server = self.clients[cell.client].visit(url)
        took = self.now() - began
        return Visit(began, took, server == LOST or took >= PATIENCE)

    def new_visitors(self, cell: Cell) -> None:
        # If another program answered at HAProxy's address, that column would lose no visit in any fault.
        server = self.clients[cell.client].visit(cell.fresh_url(0) + "once")
        if server not in map(address, cell.site.nodes):
            raise RuntimeError(f"{cell.setup}: before the fault, {cell.client} reached no server of the site, but {server}")

        first = random.uniform(0, INTERVAL)
        visits: list[Future[Visit]] = []
        while self.sleep_until(first + len(visits) * INTERVAL):
            visits.append(self.pool.submit(self.visit, cell, cell.fresh_url(random.randrange(RESOLVERS)) + "once"))
        cell.new = [it.result() for it in visits]

    def connected_visitor(self, cell: Cell, resolver: int) -> None:
        """Has a connection to the failing server when the fault begins, and sends one request at a time."""
        # An earlier lookup would shift the moment at which this resolver's cache expires.
        moment = self.now() + resolver * self.ttl / RESOLVERS + random.uniform(0, INTERVAL)
        url, is_connected = cell.fresh_url(resolver), False
        while self.sleep_until(moment) and moment < -0.5:
            server = self.clients[cell.client].visit(url)
            if server == LOST and self.now() < 0:
                raise RuntimeError(f"{cell.client} lost a visit before the fault")
            is_connected = server == address(cell.site.victim) or cell.setup == HAPROXY
            url = url if is_connected else cell.fresh_url(resolver)
            moment = self.now() + (INTERVAL if is_connected else 0.3)
        if not is_connected:
            raise RuntimeError(f"{cell.client} had no connection to the failing server")
        moment = max(moment, 0.1)
        while self.sleep_until(moment):
            visit = self.visit(cell, url)
            # The requests that fell due meanwhile share its result. Otherwise a hang would count less than a quick error.
            due = 1 + int(min(visit.took, self.seconds - moment) / INTERVAL)
            cell.connected += [visit] * due
            moment += due * INTERVAL

    def fail(self, site: Site) -> Removal:
        if self.sleep_until(0):
            FAULTS[site.fault](site)
        survivors = {address(it) for it in site.nodes if it != site.victim}
        wait_for("the removal", lambda: self.stopped.is_set() or site.accepted_record() == survivors)
        accepted = self.now()

        # Polling throughout the lag would load the machine. A change that is served early still fails `verify`.
        self.stopped.wait(max(0, site.lab.lag - 2 * TOLERANCE))
        wait_for("the end of the lag", lambda: self.stopped.is_set() or site.served_record() == survivors)
        return Removal(accepted, self.now())

    def verify(self, site: Site, removal: Removal, cells: list[Cell]) -> None:
        """Fails unless the lag reached the visitors, and the losses of new visitors ended with the cached answers."""
        lag = removal.served - removal.accepted
        if abs(lag - site.lab.lag) > TOLERANCE:
            raise RuntimeError(f"{site.fault}: the change was first seen after {lag:.1f} s, but the lag is {site.lab.lag} s")

        earliest = min(removal.served, self.seconds) - TOLERANCE
        latest = removal.served + self.ttl + TOLERANCE
        for name in site.names:
            if not earliest <= self.last_resolved[name] <= latest:
                raise RuntimeError(
                    f"{site.fault}: {name} resolved to the failed server until {self.last_resolved[name]:.0f} s, "
                    f"but that should have ended between {earliest:.0f} and {latest:.0f} s"
                )

        for cell in cells:
            if cell.site is site and cell.setup != FIXED and any(it.is_lost and it.began > latest for it in cell.new):
                raise RuntimeError(f"{site.fault}: {cell.client} lost a new visit after all cached answers had expired")

    def measure(self, sites: list[Site], cells: list[Cell]) -> dict[Site, Removal]:
        removals = {site: self.pool.submit(self.fail, site) for site in sites}
        tasks: list[Future[Any]] = list(removals.values())
        tasks += [self.pool.submit(self.keep_cached, sites, it) for it in range(RESOLVERS)]
        for cell in cells:
            tasks.append(self.pool.submit(self.new_visitors, cell))
            if self.clients[cell.client].keeps_connections:
                tasks += [self.pool.submit(self.connected_visitor, cell, it) for it in CONNECTED]
        try:
            for task in as_completed(tasks):
                task.result()
            return {site: it.result() for site, it in removals.items()}
        finally:
            self.stopped.set()
            self.pool.shutdown()


def percent_lost(visits: list[Visit]) -> float:
    return 100 * sum(it.is_lost for it in visits) / len(visits) if visits else 0


def share(visits: list[Visit]) -> str:
    """Rounded up, so that 0% means none."""
    return f"{math.ceil(percent_lost(visits))}%" if visits else "-"


def totals(cells: list[Cell]) -> str:
    def total(visits: list[Visit]) -> str:
        lost = [it.began for it in visits if it.is_lost]
        last = f", the last at {max(lost):.0f} s" if lost else ""
        slowest = max((it.took for it in visits if not it.is_lost), default=0)
        return f"{len(lost)} of {len(visits)} lost ({percent_lost(visits):.1f}%){last}, slowest page {slowest:.1f} s"

    new, connected = [it for cell in cells for it in cell.new], [it for cell in cells for it in cell.connected]
    return f"new: {total(new)}; connected: {total(connected)}"


def report(cells: list[Cell], faults: list[str], clients: list[str], removals: dict[Site, Removal]) -> None:
    print(f"Lost visits, new / connected\n\n| fault | client | {' | '.join(SETUPS)} |\n|---|---|{'---|' * len(SETUPS)}")
    for fault, client in itertools.product(faults, clients):
        row = {it.setup: it for it in cells if (it.site.fault, it.client) == (fault, client)}
        shares = " | ".join(f"{share(row[it].new)} / {share(row[it].connected)}" for it in SETUPS)
        print(f"|{f' {fault}' if client == clients[0] else ''} | {client} | {shares} |")
    for setup in SETUPS:
        print(f"\n{setup}: {totals([it for it in cells if it.setup == setup])}")
        for fault in faults:
            these = [it for it in cells if (it.setup, it.site.fault) == (setup, fault)]
            removal = removals[these[0].site]
            times = f", removal accepted at {removal.accepted:.1f} s, served at {removal.served:.1f} s"
            print(f"  {fault}{'' if setup in (FIXED, HAPROXY) else times}: {totals(these)}")
    print(f"\nload average: {os.getloadavg()[1]:.1f}")


def report_targets(cells: list[Cell]) -> bool:
    """Prints the two figures that have a target for each setup. Returns whether the refusing servers have met both."""
    print("\n| lost | new visits while the application is down or hangs | requests of connected visitors |\n|---|--:|--:|")
    figures: dict[str, tuple[float, float]] = {}
    for setup in SETUPS:
        these = [it for it in cells if it.setup == setup]
        new = percent_lost([it for cell in these if cell.site.fault in APPLICATION_FAULTS for it in cell.new])
        connected = percent_lost([it for cell in these for it in cell.connected])
        figures[setup] = new, connected
        print(f"| {setup} | {new:.1f}% | {connected:.1f}% |")
    print(f"| target for three refusing servers | {MAX_NEW_LOST}% | {MAX_CONNECTED_LOST}% |")

    new, connected = figures[REFUSING]
    return new <= MAX_NEW_LOST and connected <= MAX_CONNECTED_LOST


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=list(CLIENTS))
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS), metavar="FAULT", help="%(choices)s")
    parser.add_argument("--servers", type=int, choices=(2, 3), default=3, help="two have a witness (default: 3)")
    parser.add_argument("--ttl", type=int, default=60, help="the record's TTL (default: 60)")
    parser.add_argument("--lag", type=int, default=0, help="seconds until an accepted change is served (default: 0)")
    parser.add_argument("--seconds", type=int, default=300, help="how long the fault lasts (default: 300)")
    arguments = parser.parse_args()
    if arguments.lag < 0:
        parser.error("--lag must not be negative")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with laboratory(arguments.picored, arguments.ttl, arguments.lag) as lab:
        kinds = itertools.product(arguments.faults, Addition)
        sites = [Site(lab, index, arguments.servers, *it) for index, it in enumerate(kinds)]
        lab.start_dns(sites)
        clients = {name: CLIENTS[name](lab) for name in arguments.clients}
        for site in sites:
            site.start()
            if HAPROXY in SETUPS_OF_SITE[site.addition]:
                site.start_haproxy()
        for site in sites:
            wait_for("all servers in DNS", site.is_ready, seconds=300 + lab.lag)
        print("the sites are up", file=sys.stderr)
        cells = [
            Cell(site, setup, client)
            for site, client in itertools.product(sites, clients)
            for setup in SETUPS_OF_SITE[site.addition]
        ]
        run = Run(clients, arguments.ttl, arguments.seconds)
        removals = run.measure(sites, cells)
        report(cells, arguments.faults, list(clients), removals)
        has_met_targets = report_targets(cells)
        for site, removal in removals.items():
            run.verify(site, removal, cells)

        # The targets are shares of the whole table, so they say nothing about a part of it or about a shorter fault.
        options = "clients", "faults", "servers", "seconds"
        is_full_run = all(getattr(arguments, it) == parser.get_default(it) for it in options)
        if is_full_run and not has_met_targets:
            raise RuntimeError("the refusing servers have missed a target")


if __name__ == "__main__":
    main()
