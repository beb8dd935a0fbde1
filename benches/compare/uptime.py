#!/usr/bin/env python3
"""Compares `picored uptime` with what a visitor saw, in ten minutes with three faults.

    benches/compare/uptime.py PICORED

Three nodes with the default checks and their websites run on loopback, with a mock of PowerDNS's API. The visitor knows
nothing of picored: it caches the mock's record in 60 resolvers that expire a second apart, and requests a page 20 times
a second. Exits with 1 if the figure of a node that ran all the time differs by more than one percentage point.
"""

import http.client
import json
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from record import CONFIG, Site

SECONDS, TTL, VISITS_PER_SECOND = 600, 60, 20
MAX_DIFFERENCE = 0.01


class Websites:
    """One process for each server, all on the same port."""

    def __init__(self, program: str) -> None:
        self.program = program
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        with socket.create_server(("127.0.1.1", 0)) as free:
            self.port: int = free.getsockname()[1]

    def start(self, number: int) -> None:
        command = [self.program, "demo", "web", "--listen", f"127.0.1.{number}:{self.port}", "--name", f"web{number}"]
        self.processes[number] = subprocess.Popen(command, stdout=subprocess.DEVNULL)

    def kill(self, number: int) -> None:
        self.processes[number].kill()
        self.processes.pop(number).wait()

    def serves(self, published: str) -> bool:
        connection = http.client.HTTPConnection(published.replace("192.0.2.", "127.0.1."), self.port, timeout=2)
        try:
            connection.request("GET", "/")
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()


def visit(site: Site, websites: Websites) -> float:
    """Causes the faults, and returns the share of visits that were served."""
    schedule: list[tuple[int, Callable[[], None]]] = [
        (30, lambda: websites.kill(2)),
        (120, lambda: websites.start(2)),
        (220, lambda: websites.kill(3)),
        (220, lambda: site.kill(3)),
        (340, lambda: websites.start(3)),
        (340, lambda: site.start(3)),
        (440, lambda: websites.processes[1].send_signal(signal.SIGSTOP)),
        (500, lambda: websites.processes[1].send_signal(signal.SIGCONT)),
    ]
    caches, visits, began = [sorted(site.addresses())] * TTL, [], time.monotonic()
    with ThreadPoolExecutor(4 * VISITS_PER_SECOND) as pool:
        for number in range(SECONDS * VISITS_PER_SECOND):
            time.sleep(max(0, began + number / VISITS_PER_SECOND - time.monotonic()))
            second, rest = divmod(number, VISITS_PER_SECOND)
            while schedule and schedule[0][0] <= second:
                schedule.pop(0)[1]()
            if rest == 0:
                caches[second % TTL] = sorted(site.addresses())
            # Each resolver rotates its addresses.
            rotation, resolver = divmod(number, TTL)
            addresses = caches[resolver]
            visits.append(pool.submit(websites.serves, addresses[(rotation + resolver) % len(addresses)]))
    return sum(it.result() for it in visits) / len(visits)


def main(program: str) -> None:
    site, websites = Site(program), Websites(program)
    check = f'http = "http://127.0.1.{{number}}:{websites.port}/"'
    site.config = CONFIG.replace('tcp = "127.0.0.1:{port}"', check).replace("record =", f'ttl = "{TTL}", record =')
    subprocess.run([program, "keygen", "--out", site.folder / "key"], check=True, capture_output=True)
    try:
        for number in 1, 2, 3:
            websites.start(number)
            site.start(number)
        site.wait_until_converged()
        served = visit(site, websites)
        commands = [[program, "uptime", f"--since={SECONDS}s", f"--config={site.folder}/{it}.toml"] for it in (1, 2)]
        reported = [json.loads(subprocess.check_output([*it, "--json"]))["apps"][0]["site"]["uptime"] for it in commands]
        subprocess.run(commands[0], check=True)
    finally:
        site.kill_all()
        for number in list(websites.processes):
            websites.kill(number)
    shutil.rmtree(site.folder)
    print(f"\nvisitor: {served:.2%}, web1: {reported[0]:.2%}, web2: {reported[1]:.2%}")
    sys.exit(any(abs(it - served) > MAX_DIFFERENCE for it in reported))


if __name__ == "__main__":
    main(sys.argv[1]) if len(sys.argv) == 2 else sys.exit(__doc__)
