#!/usr/bin/env python3
"""Compares the DNS records of two builds under the same simulated faults, and explains the differences.

    git worktree add ../before COMMIT
    (cd ../before && cargo run --release -p picored-tests --features measurements --example histories 1 2000) > before.txt
    cargo run --release -p picored-tests --features measurements --example histories 1 2000 > now.txt
    benches/compare/histories.py before.txt now.txt

A difference is a span of time in which one build is right about a server and the other one is not. It is listed under
the reason that lasted longest. A change that only moves code leaves all traces the same.
"""

import collections
import itertools
import sys
from collections.abc import Iterator
from typing import NamedTuple

BUILDS = ("before", "now")
# Shorter differences come from the random order of probes.
NOTABLE = 2


class History(NamedTuple):
    changes: list[tuple[float, str, str]]  # time, server, state
    end: float
    number: str
    mistakes: int
    trace_hash: str


def histories(path: str) -> Iterator[History]:
    changes: list[tuple[float, str, str]] = []
    with open(path) as lines:
        for kind, time, *rest in map(str.split, lines):
            if kind == "at":
                changes.append((float(time), rest[0], rest[1]))
            else:
                yield History(changes, float(time), rest[0], int(rest[1]), rest[2])
                changes = []


def spans(changes: list[tuple[float, int, str]], end: float) -> Iterator[tuple[int | None, str, float]]:
    """Yields for one server: the build that alone is wrong or None, its reason, and for how many seconds."""
    states, since = ["right", "right"], 0.0
    for time, build, state in [*sorted(changes), (end, 0, "right")]:
        wrong = [index for index in (0, 1) if states[index] != "right"]
        if time > since:
            yield (wrong[0], states[wrong[0]], time - since) if len(wrong) == 1 else (None, "", 0)
        states[build], since = state, time


def main(paths: list[str]) -> None:
    found: dict[str, list[list[tuple[float, str]]]] = collections.defaultdict(lambda: [[], []])
    mistakes: list[list[str]] = [[], []]
    same = []
    for pair in zip(*map(histories, paths), strict=True):
        servers = collections.defaultdict(list)
        for build, (changes, _, number, wrong, _) in enumerate(pair):
            mistakes[build].extend([number] if wrong else [])
            for time, server, state in changes:
                servers[server].append((time, build, state))
        same.append(pair[0].trace_hash == pair[1].trace_hash)
        for timeline in servers.values():
            for wrong_build, parts in itertools.groupby(spans(timeline, pair[-1].end), key=lambda span: span[0]):
                seconds: dict[str, float] = collections.defaultdict(float)
                for _, reason, length in parts:
                    seconds[reason] += length
                if wrong_build is not None:
                    found[max(seconds, key=seconds.__getitem__)][wrong_build].append((sum(seconds.values()), number))
    print(f"{len(same)} histories, {sum(same)} with the same trace")
    for build, name in enumerate(BUILDS):
        print(f"{name}: {len(mistakes[build])} with a wrong change", *mistakes[build][:10])
    print(f"{'reason':26}{'only':8}{'times':>7}{f'>= {NOTABLE} s':>8}{'seconds':>9}  longest (history)")
    for reason in sorted(found):
        for name, cases in zip(BUILDS, found[reason], strict=True):
            notable, total = sum(length >= NOTABLE for length, _ in cases), sum(length for length, _ in cases)
            longest = ", ".join(f"{length:.0f} ({number})" for length, number in sorted(cases, reverse=True)[:4])
            print(f"{reason:26}{name:8}{len(cases):7}{notable:8}{total:9.0f}  {longest}")


if __name__ == "__main__":
    main(sys.argv[1:]) if len(sys.argv) == 3 else sys.exit(__doc__)
