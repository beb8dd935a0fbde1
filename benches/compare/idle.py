#!/usr/bin/env python3
"""Prints the memory, CPU time and traffic of idle servers that run the config of `picored init`, with DNS and a chat.

Needs root, ip and util-linux.
"""

import argparse
import os
import signal
import time

from soak_config import DEFAULT_TTL, LAYOUTS
from soak_lab import laboratory
from transcript import Transcript
from usage import idle_usage


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--layout", choices=LAYOUTS, default="three", help="as for soak.py (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=120, help="settle, then measure for as long (default: %(default)s)")
    arguments = parser.parse_args()
    if arguments.seconds < 1:
        parser.error("--seconds must be at least 1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    with laboratory(Transcript(), arguments.picored, LAYOUTS[arguments.layout], DEFAULT_TTL) as lab:
        time.sleep(arguments.seconds)
        usage = idle_usage({node: process.pid for node, process in lab.daemons.nodes.items()}, arguments.seconds)
        leader = lab.leader()

    print("| | mean | leader |\n|---|--:|--:|")
    for figure in usage:
        print(f"| {figure.title} | {figure.mean(lab.servers)} | {figure.mean([leader])} |")


if __name__ == "__main__":
    main()
