"""Runs one agent on every host of a network, and timestamps the nodes' log lines as they arrive."""

import collections
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple

from agents import Agent, Reaction, name
from network import Namespace

MAX_WAIT_SECONDS = 300
MAX_LOG_LINES = 40
MAX_LINE_LENGTH = 400
# A node that joins a large cluster logs more at once than a default pipe holds. picored would drop lines, and serf block.
PIPE_BYTES = 1 << 20


class ClusterError(SystemExit):
    """A node has exited, or a wait has timed out."""


class Event(NamedTuple):
    time: float
    observer: int
    reaction: Reaction
    subject: str


class Cluster:
    def __init__(self, agent: Agent, hosts: dict[int, Namespace]) -> None:
        self.agent, self.hosts = agent, hosts
        self.nodes: dict[int, subprocess.Popen[str]] = {}
        self.applications: list[subprocess.Popen[bytes]] = []
        self.events: list[Event] = []
        self.lines: dict[int, list[str]] = {node: [] for node in hosts}
        self.log: collections.deque[str] = collections.deque(maxlen=MAX_LOG_LINES)

    def start_all(self) -> None:
        for node, host in self.hosts.items():
            if application := self.agent.application(node):
                self.applications.append(subprocess.Popen(host.wrap(*application), stdout=subprocess.DEVNULL))
            self.start(node)
        self.wait_until_ready()

    def start(self, node: int) -> None:
        command = self.hosts[node].wrap(*self.agent.command(node))
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, pipesize=PIPE_BYTES)
        self.nodes[node] = process
        threading.Thread(target=self._read_log, args=(node, process.stdout), daemon=True).start()

    def kill(self, node: int) -> None:
        process = self.nodes.pop(node)
        process.kill()
        process.wait()

    def close(self) -> None:
        # All at once, so that survivors do not compete for the CPU with the rest of the shutdown.
        for process in self.nodes.values():
            process.kill()
        for node in list(self.nodes):
            self.kill(node)
        for application in self.applications:
            # SIGKILL would leave nginx's workers behind.
            application.terminate()
            application.wait()

    def wait_until_ready(self) -> None:
        self.wait_until(
            "every node sees all members",
            lambda: all(self.agent.is_ready(node, host, len(self.hosts)) for node, host in self.hosts.items()),
        )

    def wait_for_reaction(self, reaction: Reaction, subject: str, since: float) -> list[float]:
        """Returns, for each running node, the seconds from `since` until it reacted to the subject."""
        delays: dict[int, float] = {}
        new_events = self.follow()

        def all_reacted() -> bool:
            for event in new_events():
                if event.time >= since and event.reaction == reaction and event.subject == subject:
                    delays.setdefault(event.observer, event.time - since)
            return delays.keys() >= self.nodes.keys()

        self.wait_until(f"{subject}: every running node {reaction.value}", all_reacted)
        return list(delays.values())

    def follow(self) -> Callable[[], list[Event]]:
        """Returns a function that returns the events since its previous call."""
        position = 0

        def new_events() -> list[Event]:
            nonlocal position
            events = self.events[position:]
            position += len(events)
            return events

        return new_events

    def check_running(self) -> None:
        if exited := [name(node) for node, process in self.nodes.items() if process.poll() is not None]:
            raise ClusterError(f"{''.join(self.log)}{', '.join(exited)} exited unexpectedly")

    def wait_until(self, description: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + MAX_WAIT_SECONDS
        while not condition():
            time.sleep(0.2)
            self.check_running()
            if time.monotonic() > deadline:
                raise ClusterError(f"{''.join(self.log)}timed out after {MAX_WAIT_SECONDS} s: {description}")

    def _read_log(self, node: int, lines: Iterable[str]) -> None:
        for line in lines:
            now = time.monotonic()
            self.lines[node].append(line)
            self.log.append(f"{name(node)}: {line[:MAX_LINE_LENGTH].rstrip()}\n")
            if parsed := self.agent.parse(line):
                self.events.append(Event(now, node, *parsed))
