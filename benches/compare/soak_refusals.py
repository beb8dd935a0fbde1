"""What soak.py requires of servers that refuse connections: no refusal outlives its reason, and none costs visits.

Refusals are seen from outside. Each server always listens on a second port, which only a refusal closes.
"""

import contextlib
import enum
import functools
import itertools
import re
import socket
import statistics
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from agents import name
from network import address
from soak_config import REFUSAL
from soak_lab import Lab
from soak_visitors import CONNECT_TIMEOUT_SECONDS, Visit, record_at, visit
from website import Website

OPEN_PORT = 443
PROBE_INTERVAL_SECONDS = 0.25


class Leftover(enum.Enum):
    """Why a refusal should be over. If several apply, the first counts: only the lease ends a refusal in the first two."""

    NO_DAEMON = "its daemon is gone"
    NO_MAJORITY = "it reaches no other daemon"
    CHECK_PASSES = "its check counts as passing"


MAX_LEFTOVER_SECONDS = {Leftover.NO_DAEMON: 30, Leftover.NO_MAJORITY: 30, Leftover.CHECK_PASSES: 2}


class Probe(NamedTuple):
    actual: Visit
    # What the visitor would have got if the server did not refuse.
    unrefused: Visit
    is_refusing: bool
    leftover: Leftover | None


class Sample(NamedTuple):
    time: float
    # A server is missing until its probe has ended.
    probes: dict[int, Probe]


# The share of the visits to the servers of a cached answer that are served.
Client = Callable[[list[Visit]], float]


def tries_one_address(visits: list[Visit]) -> float:
    return visits.count(Visit.SERVED) / len(visits) if visits else 0


def tries_next_if_refused(visits: list[Visit]) -> float:
    return tries_one_address([it for it in visits if it is not Visit.REFUSED])


def drop_in() -> str:
    """The drop-in without its reload, which would reach the web server of the machine that runs the bench."""
    text, count = re.subn(r'(?m)^ *"--reload".*\n', "", REFUSAL)
    if count != 1:
        raise SystemExit(f"expected one --reload in examples/recipes/refuse.toml, found {count}")
    return text


class Refusals:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.transcript = lab.transcript
        self.samples: list[Sample] = []
        self.open_ports = [Website(lab.hosts[node], OPEN_PORT) for node in lab.servers]
        lab.threads.append(self.transcript.start_thread(self._probe_until_stopped))

    def check(self) -> None:
        lengths = [seconds for node in self.lab.servers for _, seconds in self._periods(node, None)]
        self.transcript.log(f"refusals: {len(lengths)}, of {sum(lengths):.0f} s in all")
        if not lengths:
            self.transcript.fail("no server has refused connections, so nothing was tested")

        for leftover in Leftover:
            self._check_leftover(leftover)

        self._compare("tries one address", tries_one_address)
        if self._compare("tries the next address if it is refused", tries_next_if_refused) < 0:
            self.transcript.fail("refusing has cost visits")

    def _check_leftover(self, leftover: Leftover) -> None:
        lengths = []
        for node in self.lab.servers:
            for start, seconds in self._periods(node, leftover):
                lengths.append(seconds)
                if seconds > MAX_LEFTOVER_SECONDS[leftover]:
                    refusal = f"{name(node)} refused for {seconds:.1f} s from {start:.1f} s on"
                    self.transcript.fail(f"{refusal}, while {leftover.value}")

        longest = max(lengths, default=0)
        self.transcript.log(f"a server refused while {leftover.value}: {len(lengths)} times, for up to {longest:.1f} s")

    def _periods(self, node: int, leftover: Leftover | None) -> Iterator[tuple[float, float]]:
        """Yields the start and the length of each refusal, or of each part of one that has this leftover."""

        def matches(sample: Sample) -> bool:
            probe = sample.probes[node]
            return probe.is_refusing and leftover in (None, probe.leftover)

        for is_match, group in itertools.groupby(self._complete_samples(), matches):
            times = [sample.time for sample in group]
            if is_match:
                yield times[0], times[-1] - times[0] + PROBE_INTERVAL_SECONDS

    def _compare(self, title: str, client: Client) -> float:
        """Returns the share of the visits that refusing has gained."""
        history = self.lab.visitors.history()
        actual = []
        unrefused = []
        for sample, age in itertools.product(self._complete_samples(), self.lab.visitors.cache_ages):
            probes = [sample.probes[node] for node in record_at(history, sample.time - age)]
            actual.append(client([probe.actual for probe in probes]))
            unrefused.append(client([probe.unrefused for probe in probes]))

        served = statistics.fmean(actual)
        served_without = statistics.fmean(unrefused)
        self.transcript.log(f"a client that {title}: served {served:.1%}; without refusing {served_without:.1%}")
        return served - served_without

    def _complete_samples(self) -> list[Sample]:
        return [sample for sample in self.samples if len(sample.probes) == len(self.lab.servers)]

    def _probe_until_stopped(self) -> None:
        while not self.lab.stopping.is_set():
            sample = Sample(self.transcript.now(), {})
            self.samples.append(sample)
            for node in self.lab.servers:
                self.transcript.start_thread(functools.partial(self._probe, node, sample))

            time.sleep(PROBE_INTERVAL_SECONDS)

    def _probe(self, node: int, sample: Sample) -> None:
        if visit(node, OPEN_PORT) is not Visit.REFUSED:
            outcome = visit(node)
            sample.probes[node] = Probe(outcome, outcome, is_refusing=False, leftover=None)
            return

        leftover = self._leftover(node)
        # A server never refuses itself.
        with self.lab.hosts[node].entered():
            unrefused = visit(node)
        sample.probes[node] = Probe(Visit.REFUSED, unrefused, is_refusing=True, leftover=leftover)

    def _leftover(self, node: int) -> Leftover | None:
        status = self.lab.get(node, "/v1/status")
        if status is None:
            return Leftover.NO_DAEMON

        if not any(self._reaches_daemon(node, other) for other in self.lab.servers if other != node):
            return Leftover.NO_MAJORITY

        own = next(member for member in status["members"] if member["name"] == name(node))
        return Leftover.CHECK_PASSES if own["apps"][0]["state"] == "up" else None

    def _reaches_daemon(self, node: int, other: int) -> bool:
        with contextlib.suppress(OSError), self.lab.hosts[node].entered():
            socket.create_connection((address(other), OPEN_PORT), CONNECT_TIMEOUT_SECONDS).close()
            return self.lab.get(other, "/v1/status") is not None
        return False
