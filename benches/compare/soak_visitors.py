"""The visitors of soak.py: they probe every website, and compute which share of the visits a DNS record would serve."""

import bisect
import enum
import functools
import socket
import statistics
import threading
from collections.abc import Iterator
from typing import NamedTuple

from network import address
from soak_config import Layout
from soak_services import Provider, RecordChange
from transcript import Transcript
from website import PORT

PROBE_INTERVAL_SECONDS = 0.5
CONNECT_TIMEOUT_SECONDS, RESPONSE_TIMEOUT_SECONDS = 1.5, 5
# The visitors' cached records have this many different ages, spread evenly over the TTL.
CACHE_AGES = 20


class Visit(enum.Enum):
    SERVED = enum.auto()
    REFUSED = enum.auto()
    LOST = enum.auto()


class Sample(NamedTuple):
    time: float
    # Whether each server served the page. A server is missing until its probe has ended.
    results: dict[int, bool]


class Outage(NamedTuple):
    server: int
    start: float
    seconds: float


class Score(NamedTuple):
    """The shares of the visits in a period that were served."""

    picored: float
    fixed_record: float
    # With a record that follows each failure at once, but has the same TTL.
    instant_dns: float
    seconds: float

    def __str__(self) -> str:
        shares = self.picored, self.fixed_record, self.instant_dns
        lost = " / ".join(f"{(1 - share) * self.seconds:.0f}" for share in shares)
        return (
            f"served {self.picored:.1%}; a fixed record {self.fixed_record:.1%}; instant DNS {self.instant_dns:.1%}; "
            f"lost, in seconds of the whole site: {lost} of {self.seconds:.0f}"
        )


def visit(node: int, port: int = PORT) -> Visit:
    try:
        with socket.create_connection((address(node), port), CONNECT_TIMEOUT_SECONDS) as connection:
            connection.settimeout(RESPONSE_TIMEOUT_SECONDS)
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return Visit.SERVED if b" 200 " in connection.recv(100) else Visit.LOST
    except ConnectionRefusedError:
        return Visit.REFUSED
    except OSError:
        return Visit.LOST


def served_share(record: frozenset[int], healthy: frozenset[int]) -> float:
    """Each visitor tries one random address of the record."""
    return len(record & healthy) / len(record) if record else 0


def record_at(history: list[RecordChange], time: float) -> frozenset[int]:
    """The first entry also stands for all earlier times."""
    position = bisect.bisect(history, time, key=lambda change: change.time)
    return history[max(0, position - 1)].servers


class Visitors:
    def __init__(self, transcript: Transcript, provider: Provider, layout: Layout, ttl: int) -> None:
        self.transcript, self.provider, self.layout = transcript, provider, layout
        self.cache_ages = [(index + 0.5) * ttl / CACHE_AGES for index in range(CACHE_AGES)]
        self.samples: list[Sample] = []

    def probe_until(self, stopping: threading.Event) -> None:
        while not stopping.is_set():
            sample = Sample(self.transcript.now(), {})
            self.samples.append(sample)
            for node in self.layout.servers:
                self.transcript.start_thread(functools.partial(self._probe, node, sample))

            stopping.wait(PROBE_INTERVAL_SECONDS)

    def outages(self, since: float) -> Iterator[Outage]:
        """Yields the outages that have ended."""
        for node in sorted(self.layout.servers):
            start = None
            for sample in self.samples:
                if sample.time < since or node not in sample.results:
                    continue

                if not sample.results[node] and start is None:
                    start = sample.time
                elif sample.results[node] and start is not None:
                    yield Outage(node, start, sample.time - start)
                    start = None

    def history(self) -> list[RecordChange]:
        """No visitor has cached one of the partial records from the cluster's first start."""
        first_complete = [change.servers for change in self.provider.history].index(self.layout.primaries)
        return self.provider.history[first_complete:]

    def score(self, since: float, until: float) -> Score:
        primaries = self.layout.primaries
        health = [
            (sample.time, frozenset(node for node, is_served in sample.results.items() if is_served))
            for sample in self.samples
            if len(sample.results) == len(self.layout.servers)
        ]
        period = [(time, healthy) for time, healthy in health if since <= time < until]
        if not period:
            return Score(0, 0, 0, until - since)

        def mean_share(history: list[RecordChange]) -> float:
            return statistics.fmean(
                served_share(record_at(history, time - age), healthy) for time, healthy in period for age in self.cache_ages
            )

        fixed = [RecordChange(0, primaries)]
        instant = [RecordChange(time, (healthy & primaries) or healthy or primaries) for time, healthy in health]
        return Score(mean_share(self.history()), mean_share(fixed), mean_share(instant), until - since)

    def _probe(self, node: int, sample: Sample) -> None:
        sample.results[node] = visit(node) is Visit.SERVED
