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


class Event(NamedTuple):
    time: float
    observer: int
    reaction: Reaction
    member: str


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
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.nodes[node] = process
        threading.Thread(target=self._read_log, args=(node, process.stdout), daemon=True).start()

    def kill(self, node: int) -> None:
        process = self.nodes.pop(node)
        process.kill()
        process.wait()

    def close(self) -> None:
        for node in list(self.nodes):
            self.kill(node)
        for application in self.applications:
            # SIGKILL would leave nginx's workers behind.
            application.terminate()
            application.wait()

    def wait_until_ready(self) -> None:
        self._wait_until(
            "every node sees all members",
            lambda: all(self.agent.is_ready(node, host, len(self.hosts)) for node, host in self.hosts.items()),
        )

    def wait_for_reaction(self, reaction: Reaction, victim: int, since: float) -> list[float]:
        """Returns, for each running node, the seconds from `since` until it reacted to the victim's failure."""
        delays: dict[int, float] = {}

        def all_reacted() -> bool:
            for event in self.events:
                if event.time >= since and event.reaction == reaction and event.member == name(victim):
                    delays.setdefault(event.observer, event.time - since)
            return delays.keys() >= self.nodes.keys()

        self._wait_until(f"{name(victim)} is killed and every survivor {reaction.value}", all_reacted)
        return list(delays.values())

    def _wait_until(self, description: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + MAX_WAIT_SECONDS
        while not condition():
            time.sleep(0.2)
            if exited := [name(node) for node, process in self.nodes.items() if process.poll() is not None]:
                raise SystemExit(f"{''.join(self.log)}{', '.join(exited)} exited unexpectedly")
            if time.monotonic() > deadline:
                raise SystemExit(f"{''.join(self.log)}timed out after {MAX_WAIT_SECONDS} s: {description}")

    def _read_log(self, node: int, lines: Iterable[str]) -> None:
        for line in lines:
            now = time.monotonic()
            self.lines[node].append(line)
            self.log.append(f"{name(node)}: {line}")
            if parsed := self.agent.parse(line):
                self.events.append(Event(now, node, *parsed))
