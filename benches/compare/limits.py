#!/usr/bin/env python3
"""Finds the smallest cgroup memory limit under which a node starts and carries out a failover. Needs root.

Three nodes with the PowerDNS handler run on loopback, each in a cgroup of its own without swap. Each has its own uncached
copy of the program, so the program's pages count against its limit. The C library's pages do not.
"""

import argparse
import os
import shutil
import subprocess
import time
from pathlib import Path

from record import Site

LIMITS_MIB = (64, 48, 32, 24, 20, 16, 12, 10, 8, 6, 4)
NODES = (1, 2, 3)
MAX_START_SECONDS = 30
MAX_FAILOVER_SECONDS = 10
# Lets the followers compile their handler and get their votes.
SETTLE_SECONDS = 6


def create_cgroup(name: str, mib: int) -> Path:
    """Works with both versions of cgroups."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        parent, limit, swap = f"/sys/fs/cgroup/memory{own['memory']}", "memory.limit_in_bytes", "memory.swappiness"
    else:
        parent, limit, swap = "/sys/fs/cgroup", "memory.max", "memory.swap.max"
    cgroup = Path(parent, name)
    cgroup.mkdir()
    (cgroup / limit).write_text(str(mib << 20))
    if (cgroup / swap).exists():
        (cgroup / swap).write_text("0")
    return cgroup


def remove_cgroup(cgroup: Path) -> None:
    # The compiler's process ends a moment after its node.
    while (cgroup / "cgroup.procs").read_text():
        time.sleep(0.1)
    cgroup.rmdir()


def evict(folder: Path) -> None:
    """Drops the files from the page cache, so that the next reader is charged for them."""
    for path in filter(Path.is_file, folder.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def fails_over(program: str, mib: int, is_compiled: bool) -> bool:
    site = Site(program)
    cgroups = {node: create_cgroup(f"picored-{os.getpid()}-{node}", mib) for node in NODES}
    try:
        subprocess.run([program, "keygen", "--out", site.folder / "key"], check=True, capture_output=True)
        if is_compiled:
            for node in NODES:
                site.start(node)
            site.wait_until_converged()
            time.sleep(SETTLE_SECONDS)
            site.kill_all()
            site.rrsets = []
        copies = {node: shutil.copy(program, site.folder / f"picored-{node}") for node in NODES}
        evict(site.folder)
        for node in NODES:
            site.start(node, ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroups[node], copies[node]])
        if not site.converges_within(MAX_START_SECONDS):
            return False
        time.sleep(SETTLE_SECONDS)
        if any(node.poll() is not None for node in site.nodes.values()):
            return False
        site.kill(site.writer())
        return site.converges_within(MAX_FAILOVER_SECONDS)
    except subprocess.CalledProcessError:
        return False
    finally:
        site.kill_all()
        for cgroup in cgroups.values():
            remove_cgroup(cgroup)
        shutil.rmtree(site.folder)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", help="the binary to measure, such as target/release/picored")
    program = parser.parse_args().picored
    # A start with a compiled handler needs no more than the first one, so its search continues from there.
    limits = list(LIMITS_MIB)
    smallest = f"more than {limits[0]} MiB"
    for title, is_compiled in (("first start", False), ("handler compiled before", True)):
        while limits and fails_over(program, limits[0], is_compiled):
            smallest = f"{limits.pop(0)} MiB"
        print(f"{title}: {smallest}" + (f" (fails with {limits[0]} MiB)" if limits else ""), flush=True)


if __name__ == "__main__":
    main()
