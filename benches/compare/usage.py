"""Reads a process's memory, CPU time and traffic."""

import time
from pathlib import Path


def memory_kib(pid: int, field: str) -> int:
    """Returns a field of smaps_rollup, such as Rss."""
    return int(Path(f"/proc/{pid}/smaps_rollup").read_text().split(f"\n{field}:")[1].split()[0])


def cpu_seconds(pid: int) -> float:
    """Returns the process's CPU time as the scheduler counted it, including threads that have exited."""
    # This is how Linux encodes the result of clock_getcpuclockid(3), which Python does not expose.
    return time.clock_gettime(~pid << 3 | 2)


def sent_bytes(pid: int) -> int:
    """Returns the bytes sent by eth0 in the process's network namespace, including Ethernet headers."""
    return int(Path(f"/proc/{pid}/net/dev").read_text().split("eth0:")[1].split()[8])
