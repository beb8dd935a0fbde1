#!/usr/bin/env python3
"""Takes a site of two or three servers through rounds of random faults, with a quiet time after each round.

Prints the share of visits that were served, beside a fixed record and instant DNS. Exits with 1 if DNS, the notices, a
deploy, the daemons' footprint or `picored uptime` was wrong. benches/README.md describes the method.
"""

import argparse
import collections
import os
import random
import signal
import sys
from pathlib import Path

from agents import name
from soak_checks import Checks
from soak_config import ALERT_HANDLER, DEFAULT_TTL, LAYOUTS, PAGER_AND_WEBHOOK, ROLLING_DEPLOY
from soak_faults import Round, draw_faults, with_failed_website
from soak_lab import Lab, laboratory
from soak_refusals import Refusals, drop_in
from transcript import Transcript

HANDLERS = PAGER_AND_WEBHOOK + ALERT_HANDLER + ROLLING_DEPLOY


def soak(lab: Lab, seconds: int, seed: int, is_refusing: bool) -> None:
    transcript, checks = lab.transcript, Checks(lab)
    generator = random.Random(str(seed))
    rounds: list[Round] = []
    refusals = Refusals(lab) if is_refusing else None

    while not rounds or transcript.now() - checks.start < seconds:
        start, leader = transcript.now(), lab.leader()
        faults = draw_faults(generator, lab.layout, leader)
        if is_refusing:
            faults = with_failed_website(generator, lab.layout, faults)
        current = Round(len(rounds) + 1, start, faults)
        rounds.append(current)

        transcript.log(f"=== {current}; {name(leader)} leads")
        current.inject(lab)
        checks.after_round(current)

    log_totals(lab, rounds)
    checks.after_run()
    if refusals is not None:
        refusals.check()


def log_totals(lab: Lab, rounds: list[Round]) -> None:
    counts = collections.Counter(fault.kind for current in rounds for fault in current.faults)
    faults = ", ".join(f"{kind} ({count})" for kind, count in counts.most_common())
    lab.transcript.log(f"rounds: {len(rounds)}; faults: {faults}")

    receivers, provider = lab.receivers, lab.provider
    lab.transcript.log(
        f"chat messages: {len(receivers.chat)}; webhook events: {len(receivers.webhook_events)}; "
        f"alerts: {len(receivers.alerts)}; requests to the provider: {provider.requests}; writes: {len(provider.history)}"
    )


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument(
        "--layout", choices=LAYOUTS, required=True, help="three servers, two equal ones, or a primary and its backup"
    )
    parser.add_argument("--seconds", type=int, default=1800, help="no round starts after this time (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="selects the faults (default: %(default)s)")
    parser.add_argument("--ttl", type=int, default=DEFAULT_TTL, help="the record's TTL (default: %(default)s)")
    parser.add_argument("--refuse-connections", action="store_true", help="with that drop-in, and more failed websites")
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="save the daemons' logs there")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    transcript, layout = Transcript(), LAYOUTS[arguments.layout]
    additions = HANDLERS + drop_in() if arguments.refuse_connections else HANDLERS
    with laboratory(transcript, arguments.picored, layout, arguments.ttl, additions, arguments.logs) as lab:
        lab.start_visitors()
        soak(lab, arguments.seconds, arguments.seed, arguments.refuse_connections)

    if transcript.failures:
        sys.exit("\n".join([f"failed with --layout {arguments.layout} --seed {arguments.seed}:", *transcript.failures]))
    print("all checks passed")


if __name__ == "__main__":
    main()
