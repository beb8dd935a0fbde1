"""Reads a process's memory, CPU time and traffic from /proc."""

import contextlib
from pathlib import Path


def memory_kib(pid: int, field: str) -> int:
    """Returns a field of smaps_rollup, such as Rss."""
    return int(Path(f"/proc/{pid}/smaps_rollup").read_text().split(f"\n{field}:")[1].split()[0])


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of the process's live threads, as the scheduler counted it."""
    nanoseconds = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        # A thread may exit between the listing and the read.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def sent_bytes(pid: int) -> int:
    """Returns the bytes sent by eth0 in the process's network namespace, including Ethernet headers."""
    return int(Path(f"/proc/{pid}/net/dev").read_text().split("eth0:")[1].split()[8])
