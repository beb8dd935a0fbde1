#!/usr/bin/env python3
"""Shows that the faster checks of refusing servers remove no server that works, and counts them.

On one site, all three applications fail one request in 50. On another, one application restarts again and again, and is
away for just under two seconds. Exits with 1 if a record changes, or if a server is checked more than once a second.
Needs root and nft.
"""

import argparse
import os
import random
import signal
import time

from nginx_sites import Addition, Site, kill, laboratory, wait_for

FLAKY = """split_clients $request_id $fails {{ 2% 1; * 0; }}
server {{ listen 8080; access_log {log}; if ($fails) {{ return 500; }} return 200 "ok"; }}"""
# nginx needs some milliseconds to start.
AWAY_SECONDS = 1.9
BETWEEN_RESTARTS = 10, 20
# The interval has a random jitter of 10%, which cancels out to well within this.
MAX_CHECKS_PER_SECOND = 1.02


def restart(site: Site) -> None:
    kill(site.applications[site.victim])
    time.sleep(AWAY_SECONDS)
    site.start_application(site.victim)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--seconds", type=int, default=1800, help="default: %(default)s")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    with laboratory(arguments.picored, ttl=60, lag=0) as lab:
        flaky, restarting = sites = [Site(lab, index, 3, "", Addition.REFUSAL) for index in range(2)]
        lab.start_dns(sites)
        for site in sites:
            site.start()
            wait_for("all servers in DNS", site.is_ready)
        # Any update of the zone raises its serial.
        serial = lab.serial()

        logs = [lab.directory / f"{node}.requests" for node in flaky.nodes]
        for node, log in zip(flaky.nodes, logs, strict=True):
            kill(flaky.applications[node])
            flaky.start_application(node, FLAKY.format(log=log))

        began = time.monotonic()
        restarts = 0
        while time.monotonic() - began < arguments.seconds:
            time.sleep(random.uniform(*BETWEEN_RESTARTS))
            restart(restarting)
            restarts += 1

        requests = [log.read_text().splitlines() for log in logs]
        rate = max(map(len, requests)) / (time.monotonic() - began)
        failed = sum('" 500 ' in line for lines in requests for line in lines)
        changes = lab.serial() - serial
        print(f"{failed} of {sum(map(len, requests))} checks failed, and there were {restarts} restarts")
        print(f"changes in DNS: {changes}; checks of a server in a second: {rate:.3f}")
        print(f"load average: {os.getloadavg()[1]:.1f}")
        if changes or rate > MAX_CHECKS_PER_SECOND or not failed:
            raise RuntimeError("the faster checks have missed a target")


if __name__ == "__main__":
    main()
