"""Imitates a DNS provider's lag for visitors.py.

picored reads and writes one name server, which stands for the provider's API. The resolver asks a second one, to which this
program copies each change of the A records after a delay. The copies get a TTL of their own.
"""

import argparse
import subprocess
import time
from collections import deque

ZONE = "example.org"
# Seconds between two zone transfers.
INTERVAL = 0.25


def records(server: str, ttl: int) -> set[str]:
    """The A records, as lines of a zone file with this TTL."""
    lines = subprocess.check_output(["dig", "+noall", "+answer", f"@{server}", ZONE, "AXFR"], text=True).splitlines()
    found = {f"{fields[0]} {ttl} A {fields[4]}" for fields in map(str.split, lines) if fields[3:4] == ["A"]}
    if not found:
        raise RuntimeError(f"the zone transfer from {server} failed: {lines}")
    return found


def update(server: str, key_file: str, old: set[str], new: set[str]) -> None:
    lines = [f"server {server}", f"zone {ZONE}"]
    lines += [f"update delete {record}" for record in old - new]
    lines += [f"update add {record}" for record in new - old]
    subprocess.run(["nsupdate", "-v", "-k", key_file], input="\n".join(lines) + "\nsend\n", text=True, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source")
    parser.add_argument("target")
    parser.add_argument("key_file")
    parser.add_argument("lag", type=int, help="in seconds")
    parser.add_argument("ttl", type=int, help="of the copies, in seconds")
    arguments = parser.parse_args()

    served = records(arguments.target, arguments.ttl)
    snapshots: deque[tuple[float, set[str]]] = deque()
    while True:
        accepted = records(arguments.source, arguments.ttl)
        snapshots.append((time.monotonic() + arguments.lag, accepted))

        while snapshots and snapshots[0][0] <= time.monotonic():
            _, due = snapshots.popleft()
            if due != served:
                update(arguments.target, arguments.key_file, served, due)
                served = due
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main()
