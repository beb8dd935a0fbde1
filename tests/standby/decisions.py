#!/usr/bin/env python3
"""Tries each cell of table.txt on the standby's script. Needs root, but no picored.

Whatever a cell expects, these invariants must hold after its command, and after the timers' next runs:

- The application never starts on one server while it runs on the other, unless the link is cut. If it runs on both
  after a split, the timers stop one of them.
- Each write that was on a disk is still on a disk.
- A standby whose copy succeeds has all that the other server serves.
"""

import argparse
import sys
import textwrap
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from hosts import Host, Pair, enter_namespaces
from situations import COPY, FORCE, SITUATIONS, START, TAKE_OVER, arrange

HERE = Path(__file__).resolve().parent
# This many pairs of hosts share the cells.
PAIRS = 3


@dataclass
class Column:
    command: str
    is_cut: bool = False
    dns: Literal["this server", "the other", "nothing"] = "this server"
    has_cdn: bool = False


COLUMNS = [
    Column(START),
    Column(COPY),
    Column(TAKE_OVER),
    Column(FORCE),
    Column(START, is_cut=True),
    Column(START, is_cut=True, dns="the other"),
    Column(START, is_cut=True, dns="nothing"),
    Column(COPY, is_cut=True),
    Column(TAKE_OVER, is_cut=True),
    Column(FORCE, is_cut=True, dns="the other"),
]
# The second table, in which the other server never answers.
DNS_COLUMNS = [
    Column(START, is_cut=True, has_cdn=True),
    Column(START, is_cut=True, has_cdn=True, dns="the other"),
    Column(START, is_cut=True, has_cdn=True, dns="nothing"),
    Column(COPY, is_cut=True, has_cdn=True, dns="the other"),
    Column(COPY, is_cut=True, has_cdn=True, dns="nothing"),
    Column(COPY, is_cut=True, dns="the other"),
    Column(COPY, is_cut=True, dns="nothing"),
]


@dataclass
class Cell:
    situation: str
    server: str
    column: Column
    expected: str

    def __str__(self) -> str:
        link = f", cut off, with {self.column.dns} in DNS" if self.column.is_cut else ""
        cdn = ", behind a CDN" if self.column.has_cdn else ""
        return f"{self.situation}: `{self.column.command}` on {self.server}{link}{cdn}"


def read_table() -> Iterator[Cell]:
    for line in (HERE / "table.txt").read_text().splitlines():
        if not line or line.startswith("#"):
            continue

        situation, server, *results = line.replace("|", "").split()
        columns = DNS_COLUMNS if len(results) == len(DNS_COLUMNS) else COLUMNS
        for column, expected in zip(columns, results, strict=True):
            yield Cell(situation, server, column, expected)


def run_with_invariants(pair: Pair, host: Host, command: str) -> bool:
    stored = pair.stored()
    has_succeeded = host.attempt(command)

    assert not pair.had_overlap(), "the application has started while it ran on the other server"
    lost = stored - pair.stored()
    assert not lost, f"the writes {sorted(lost)} are on no disk any more"
    if command == COPY and has_succeeded and not pair.is_cut():
        require_complete_copy(pair, host)
    return has_succeeded


def require_complete_copy(pair: Pair, host: Host) -> None:
    other = pair.other(host)
    if other.running.exists() and not host.running.exists():
        assert set(other.served()) <= host.stored(), "the copy has succeeded, but lacks writes"


def run_timers(pair: Pair, hosts: list[Host]) -> None:
    """A wrong term does its harm only later, when a timer stops the wrong server or replaces the wrong copy."""
    pair.repair_link()
    for host in hosts:
        run_with_invariants(pair, host, COPY)

    assert not all(it.running.exists() for it in pair.hosts), "the application still runs on both servers"


def check(pair: Pair, cell: Cell) -> None:
    column = cell.column
    host = pair.a if cell.server == "a" else pair.b
    publish = pair.hide_behind_cdn if column.has_cdn else pair.point_dns_to
    publish({"this server": host, "the other": pair.other(host), "nothing": None}[column.dns])
    if column.is_cut:
        pair.cut_link()

    before = pair.served()
    has_succeeded = run_with_invariants(pair, host, column.command)
    result = pair.served() + ("" if has_succeeded else "!")
    expected = cell.expected.replace("=", before)
    assert result == expected, f"expected {expected}, but got {result}"

    if column.command == COPY and not column.is_cut:
        run_timers(pair, [pair.other(host)])
    elif column.command in (TAKE_OVER, FORCE) and has_succeeded:
        served = host.served()
        run_timers(pair, pair.hosts)
        assert host.served() == served, "the timers have undone the takeover"


def count_failures(pair: Pair, cells: list[Cell]) -> int:
    failures = 0
    for cell in cells:
        arrange(pair, cell.situation)
        try:
            check(pair, cell)
        except AssertionError as error:
            failures += 1
            print(f"FAILED {cell}: {error}\n{textwrap.indent(pair.transcript, '    ')}", flush=True)

    return failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--script", type=Path, default=HERE.parents[1] / "examples/recipes/standby.sh")
    parser.add_argument("situations", nargs="*", choices=["all", *SITUATIONS], default="all")
    arguments = parser.parse_args()

    cells = list(read_table())
    assert {it.situation for it in cells} == set(SITUATIONS), "each situation needs a row"
    if "all" not in arguments.situations:
        cells = [it for it in cells if it.situation in arguments.situations]

    started = time.monotonic()
    directory = enter_namespaces()
    with ThreadPoolExecutor() as pool:
        pairs = [Pair(directory / str(it), arguments.script) for it in range(PAIRS)]
        failures = sum(pool.map(count_failures, pairs, [cells[it::PAIRS] for it in range(PAIRS)]))

    print(f"{len(cells) - failures} of {len(cells)} cells pass, in {time.monotonic() - started:.0f} s")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
