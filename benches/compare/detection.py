#!/usr/bin/env python3
"""Lets picored, PowerDNS's `ifurlup` and gdnsd watch the same three websites, and prints what their DNS answers do.

picored and PowerDNS check at the same interval. Exits with 1 if more than one in ten shared stalls shrinks picored's
record, or if it removes a healthy server. With `--interval 1`, it must also remove a website that refuses connections
within 2.5 s in the median. Needs root, ip, util-linux, pdns-server with its SQLite backend, and gdnsd.
"""

import argparse
import contextlib
import functools
import random
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Collection
from pathlib import Path

import checkers
from checkers import FAST_INTERVAL, GDNSD, INIT_INTERVAL, POWERDNS, SERVERS, VISITOR, ZONE
from network import Namespace, address, network
from serf import executable
from website import Website

# Each checker's DNS server and name.
NAMES = {"picored": (POWERDNS, f"www.{ZONE}"), "PowerDNS": (POWERDNS, f"lua.{ZONE}"), "gdnsd": (GDNSD, f"www.{ZONE}")}
# The addresses that their checks come from.
CLIENTS = {"127.0.0.1", address(POWERDNS), address(GDNSD)}
ALL_ADDRESSES = set(map(address, SERVERS))
POLL_SECONDS = 0.05
MAX_WAIT_SECONDS = 300
MAX_FAST_REMOVAL_SECONDS = 2.5
# A multiple of both intervals. The failures are spread evenly over it, so that a few rounds give a fair median.
PERIOD_SECONDS = 5
# Two of gdnsd's check intervals, and a little more.
ONE_FAILURE_SECONDS = 25
# gdnsd needs ten failed checks, ten seconds apart.
CUT_SECONDS = 120
STALLS, STALL_SECONDS = 10, 4

Delays = dict[str, float]


class Bench:
    def __init__(self, hosts: dict[int, Namespace], directory: Path) -> None:
        self.hosts, self.directory = hosts, directory
        self.websites = {node: Website(hosts[node]) for node in SERVERS}

    def answer(self, checker: str) -> set[str] | None:
        return checkers.resolve(self.hosts[VISITOR], *NAMES[checker])

    def wait_until_complete(self, names: Collection[str]) -> None:
        deadline = time.monotonic() + MAX_WAIT_SECONDS
        while waiting := [name for name in names if self.answer(name) != ALL_ADDRESSES]:
            if time.monotonic() > deadline:
                logs = "".join(f"== {log.name}\n{log.read_text()[-2000:]}" for log in self.directory.glob("*.log"))
                raise SystemExit(f"{logs}timed out: {', '.join(waiting)} did not answer with all servers")
            time.sleep(POLL_SECONDS)

    def removals(self, fault: Callable[[], None], victim: int, seconds: float, pause: float, with_gdnsd: bool) -> Delays:
        """Causes `fault` after `pause`. Returns the delay of each checker that removes `victim` within `seconds`."""
        names = [name for name in NAMES if with_gdnsd or name != "gdnsd"]
        delays: Delays = {}
        # gdnsd starts anew each time, because it would take 200 s to put a server back.
        with checkers.gdnsd(self.hosts[GDNSD], self.directory) if with_gdnsd else contextlib.nullcontext():
            self.wait_until_complete(["gdnsd"] if with_gdnsd else [])
            self.wait_until_complete(names)
            time.sleep(pause)
            since = time.monotonic()
            fault()
            while (waiting := [name for name in names if name not in delays]) and time.monotonic() < since + seconds:
                for name in waiting:
                    if (answer := self.answer(name)) and address(victim) not in answer:
                        delays[name] = time.monotonic() - since
                time.sleep(POLL_SECONDS)
        return delays

    def failures(self, fault: Callable[[Website], None], rounds: int, gdnsd_rounds: int) -> dict[str, list[float]]:
        """Lets one website after the other fail. Returns the delays of each checker."""
        results: dict[str, list[float]] = {name: [] for name in NAMES}
        for number, step in enumerate(random.sample(range(rounds), rounds)):
            victim = SERVERS[number % len(SERVERS)]
            pause = PERIOD_SECONDS * (1 + (step + random.random()) / rounds)
            website, with_gdnsd = self.websites[victim], number < gdnsd_rounds
            delays = self.removals(functools.partial(fault, website), victim, MAX_WAIT_SECONDS, pause, with_gdnsd)
            website.recover()
            if len(delays) < len(NAMES) - (not with_gdnsd):
                raise SystemExit(f"only {', '.join(delays) or 'none'} removed web{victim} within {MAX_WAIT_SECONDS} s")
            print(fault.__name__, *(f"{name} {delay:.2f} s" for name, delay in delays.items()), file=sys.stderr)
            for name, delay in delays.items():
                results[name].append(delay)
        return results

    def shared_stalls(self) -> dict[str, int]:
        """Lets all websites hang at once, again and again. Returns in how many stalls each answer lacked a server."""
        shrunk = dict.fromkeys(("picored", "PowerDNS"), 0)
        for _ in range(STALLS):
            self.wait_until_complete(shrunk)
            time.sleep(random.random())
            lacking: set[str] = set()
            for change, seconds in ((Website.hang, STALL_SECONDS), (Website.recover, 2 * PERIOD_SECONDS)):
                for website in self.websites.values():
                    change(website)
                deadline = time.monotonic() + seconds
                while time.monotonic() < deadline:
                    lacking.update(name for name in shrunk if self.answer(name) not in (None, ALL_ADDRESSES))
                    time.sleep(POLL_SECONDS)
            for name in lacking:
                shrunk[name] += 1
        return shrunk

    def one_failed_check(self) -> Delays:
        victim = SERVERS[0]
        clients = self.websites[victim].fail_once_for
        delays = self.removals(lambda: clients.update(CLIENTS), victim, ONE_FAILURE_SECONDS, PERIOD_SECONDS, True)
        if clients:
            raise SystemExit(f"no check came from {', '.join(clients)}")
        return delays

    def cut_link(self, leader: int) -> Delays:
        """Cuts a healthy server off from each host that decides: both DNS servers, and picored's leader."""
        victim = next(node for node in SERVERS if node != leader)

        def cut() -> None:
            for node in (POWERDNS, GDNSD, leader):
                self.hosts[node].cut(victim)
                self.hosts[victim].cut(node)

        return self.removals(cut, victim, CUT_SECONDS, PERIOD_SECONDS, True)


def figures(delays: list[float]) -> str:
    return f"{statistics.median(delays):.2f} s ({min(delays):.2f} to {max(delays):.2f}, n = {len(delays)})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=executable, help="the binary to measure, such as target/release/picored")
    parser.add_argument("--rounds", type=int, default=20, help="failures of each kind (default: 20)")
    parser.add_argument("--gdnsd-rounds", type=int, default=2, help="of these with gdnsd, 100 s each (default: 2)")
    parser.add_argument(
        "--interval",
        type=int,
        choices=(FAST_INTERVAL, INIT_INTERVAL),
        default=INIT_INTERVAL,
        help="seconds between the checks of picored and of PowerDNS (default: %(default)s, as `init` writes)",
    )
    args = parser.parse_args()
    if not 1 <= args.gdnsd_rounds <= args.rounds:
        parser.error("--gdnsd-rounds must be from 1 to --rounds")
    for program in ("pdns_server", "gdnsd"):
        if not shutil.which(program):
            parser.error(f"{program} not found: run .ci/install gdnsd")

    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="picored-compare-")))
        hosts = stack.enter_context(network(VISITOR))
        bench = Bench(hosts, directory)
        stack.enter_context(checkers.powerdns(hosts[POWERDNS], directory, args.interval))
        for node in SERVERS:
            stack.enter_context(checkers.picored(args.picored, node, hosts[node], directory, args.interval))
        refused = bench.failures(Website.refuse, args.rounds, args.gdnsd_rounds)
        timed = {
            "refused connection, until removed": refused,
            "hang, until removed": bench.failures(Website.hang, args.rounds, args.gdnsd_rounds),
        }
        shrunk = bench.shared_stalls()
        healthy = {
            "one failed check": bench.one_failed_check(),
            f"its own link to a healthy server cut for {CUT_SECONDS} s": bench.cut_link(
                checkers.leader(args.picored, directory)
            ),
        }

    print(f"| | {' | '.join(NAMES)} |\n|---|---|---|---|")
    for row, results in timed.items():
        print(f"| {row} | {' | '.join(figures(results[name]) for name in NAMES)} |")
    cells = [f"{shrunk[name]} of {STALLS}" if name in shrunk else "" for name in NAMES]
    print(f"| all hang for {STALL_SECONDS} s, answers that shrank | {' | '.join(cells)} |")
    for row, delays in healthy.items():
        cells = [f"removed after {delays[name]:.1f} s" if name in delays else "stays" for name in NAMES]
        print(f"| {row} | {' | '.join(cells)} |")
    if args.interval == FAST_INTERVAL and statistics.median(refused["picored"]) > MAX_FAST_REMOVAL_SECONDS:
        sys.exit(f"picored takes over {MAX_FAST_REMOVAL_SECONDS} s to remove a website that refuses connections")
    if shrunk["picored"] * 10 > STALLS:
        sys.exit("picored shrinks the record when all websites stall")
    if any("picored" in delays for delays in healthy.values()):
        sys.exit("picored removed a healthy server")


if __name__ == "__main__":
    main()
