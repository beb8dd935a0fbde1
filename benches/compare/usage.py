"""Reads a process's memory, CPU time and traffic."""

import os
import statistics
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

CPU_TIME = "CPU time, s/min"


class Figure(NamedTuple):
    """One quantity, measured for each node."""

    title: str
    decimals: int
    values: dict[int, float]

    def mean(self, nodes: Iterable[int]) -> str:
        return f"{statistics.mean(self.values[node] for node in nodes):.{self.decimals}f}"


def memory_kib(pid: int, field: str) -> int:
    """Returns a field of smaps_rollup, such as Rss."""
    return int(Path(f"/proc/{pid}/smaps_rollup").read_text().split(f"\n{field}:")[1].split()[0])


def cpu_seconds(pid: int) -> float:
    """Returns the process's CPU time as the scheduler counted it, including threads that have exited."""
    # This is how Linux encodes the result of clock_getcpuclockid(3), which Python does not expose.
    return time.clock_gettime(~pid << 3 | 2)


def children_cpu_seconds(pid: int) -> float:
    """Returns the CPU time of the children for which the process has waited, in whole clock ticks."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user = int(fields[13])
    system = int(fields[14])
    return (user + system) / os.sysconf("SC_CLK_TCK")


def sent_bytes(pid: int) -> int:
    """Returns the bytes sent by eth0 in the process's network namespace, including Ethernet headers."""
    return int(Path(f"/proc/{pid}/net/dev").read_text().split("eth0:")[1].split()[8])


def idle_usage(pids: dict[int, int], seconds: int) -> list[Figure]:
    """Watches each node's process for `seconds`. The CPU time includes its children. Memory is read at the end."""

    def sample() -> tuple[float, dict[int, float], dict[int, int]]:
        cpu = {node: cpu_seconds(pid) + children_cpu_seconds(pid) for node, pid in pids.items()}
        return time.monotonic(), cpu, {node: sent_bytes(pid) for node, pid in pids.items()}

    def memory(field: str) -> dict[int, float]:
        return {node: memory_kib(pid, field) for node, pid in pids.items()}

    start, cpu_before, sent_before = sample()
    time.sleep(seconds)
    end, cpu, sent = sample()
    elapsed = end - start
    return [
        Figure("resident memory, KiB", 0, memory("Rss")),
        Figure("private dirty memory, KiB", 0, memory("Private_Dirty")),
        Figure(CPU_TIME, 3, {node: (cpu[node] - cpu_before[node]) / elapsed * 60 for node in pids}),
        Figure("sent, bytes/s on Ethernet", 0, {node: (sent[node] - sent_before[node]) / elapsed for node in pids}),
    ]
