#!/usr/bin/env python3
"""Upgrades a running site from one release to another and back, with the config that the older `picored init` writes.

While the releases differ, each server fails once, the site gets a rolling deploy, and each command line talks to the other
release's daemon. One of five servers is also replaced. Exits with 1 if a restart changes DNS or alarms anybody, or if the
site does not fail over and recover. .ci/upgrade runs this. Needs root, nft, ip and util-linux.
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from agents import name
from network import address
from soak_checks import Checks
from soak_config import LAYOUTS, PAGER_AND_WEBHOOK, ROLLING_DEPLOY, Layout
from soak_lab import Lab, laboratory
from soak_services import names
from transcript import Transcript

FIVE = frozenset(range(1, 6))
SITES = LAYOUTS | {"five": Layout(servers=FIVE, primaries=FIVE)}

# The short TTL and `flap_hold` only shorten the waits for a drain and for a server's return.
TTL = 5
ADDITIONS = PAGER_AND_WEBHOOK + ROLLING_DEPLOY + '\n[governor]\nflap_hold = "0s"\n'

MAX_FAILOVER_SECONDS = 30
MAX_WAIT_SECONDS = 200
# A rolling deploy takes about a minute for each server.
MAX_COMMAND_SECONDS = 600
# Long enough for the other servers to declare a server dead that they do not understand.
QUIET_SECONDS = 12

COMMANDS = (
    "check",
    "status",
    "status --check",
    "status --json",
    "members",
    "why www",
    "uptime",
    "events",
    "deliveries",
    "handler list",
    "hold www",
    "release www",
    "set colour blue",
    "get colour",
    "unset colour",
    "notify test people",
    f"join-script {address(9)} --name {name(9)}",
    "reload",
)


class Site:
    def __init__(self, lab: Lab) -> None:
        self.lab, self.transcript, self.checks = lab, lab.transcript, Checks(lab)

    def switch(self, nodes: Iterable[int], program: str) -> None:
        """Restarts one server after the other with the program, as docs/upgrade.md says."""
        lab, start = self.lab, self.transcript.now()

        for node in nodes:
            handlers = self._handlers(node)
            lab.announce(f"{name(node)} restarts with {program}")
            lab.daemons.stop(node, signal.SIGUSR1)
            lab.picored.programs[node] = program
            lab.daemons.start(node)
            time.sleep(QUIET_SECONDS)
            self.wait_until_healthy()

            # A handler that the operator has not chosen could refuse the visitors of other sites.
            if self._handlers(node) != handlers:
                self.transcript.fail(f"{name(node)} had the handlers {handlers}, and now has {self._handlers(node)}")

        self._check_kept(lab.layout.primaries, start)
        for message in lab.receivers.chat:
            if message.time >= start:
                self.transcript.fail(f"a restart caused a message: {message.text}")

    def fail_over(self, node: int) -> None:
        start = self.transcript.now()
        self._lose(node)

        self.lab.boot(node)
        self.wait_until_healthy()
        self._check_kept(self.lab.layout.primaries - {node}, start)

    def replace(self, node: int, program: str) -> None:
        """Replaces a dead server by one with a new name and address, as docs/operations.md says."""
        lab, start = self.lab, self.transcript.now()
        survivors, newcomer = lab.layout.servers - {node}, max(lab.servers) + 1
        self._lose(node)
        self._run(min(survivors), "forget", name(node))

        servers = survivors | {newcomer}
        lab.announce(f"{name(newcomer)} replaces {name(node)}")
        lab.picored.layout = Layout(servers=servers, primaries=servers)
        lab.picored.programs[newcomer] = program
        lab.install(newcomer)
        lab.daemons.start(newcomer)

        for survivor in survivors:
            config = lab.picored.path(survivor, "toml")
            config.write_text(config.read_text().replace(address(node), address(newcomer)))
            self._run(survivor, "reload")

        self.wait_until_healthy()
        self._check_kept(survivors, start)

    def deploy(self) -> None:
        release = f"v{len(self.lab.deploys) + 1}"
        self.lab.deploys.append(release)
        self._run(self.lab.servers[0], "set", "release", release, "--wait")
        self.wait_until_healthy()

    def try_commands(self, node: int, program: str) -> None:
        """Installs the program for a while without a restart, so that it talks to the other release's daemon."""
        programs = self.lab.picored.programs
        running, programs[node] = programs[node], program
        for command in COMMANDS:
            self._run(node, *command.split())

        programs[node] = running
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        self._wait_until("the site is healthy", lambda: self.lab.is_ready() and not self.checks.problems())

    def _handlers(self, node: int) -> list[str]:
        return sorted(handler["name"] for handler in self.lab.get(node, "/v1/status")["handlers"])

    def _lose(self, node: int) -> None:
        lab = self.lab
        expected = (lab.layout.primaries - {node}) or (lab.layout.servers - {node})
        lab.cut_power(node)

        self._wait_until(f"DNS has {names(expected)}", lambda: lab.provider.record() == expected, MAX_FAILOVER_SECONDS)
        self._wait_until("the pager has an alert", lambda: f"picored/server/{name(node)}" in lab.receivers.open_pages())

    def _run(self, node: int, *arguments: str) -> None:
        command = f"{name(node)}$ picored {' '.join(arguments)}"
        self.lab.announce(command)

        result = self.lab.run(node, *arguments, timeout=MAX_COMMAND_SECONDS)
        if result.exit_code != 0:
            self.transcript.fail(f"{command}: {result.output}")

    def _wait_until(self, description: str, condition: Callable[[], bool], seconds: int = MAX_WAIT_SECONDS) -> None:
        deadline = time.monotonic() + seconds
        while not condition():
            self.lab.daemons.check_running()
            if time.monotonic() > deadline:
                self.lab.show_status(min(self.lab.daemons.nodes))
                sys.exit(f"waited {seconds} s until {description}: {'; '.join(self.checks.problems())}")
            time.sleep(2)

    def _check_kept(self, nodes: frozenset[int], since: float) -> None:
        for change in self.lab.provider.history:
            missing = nodes - change.servers
            if change.time >= since and missing:
                self.transcript.fail(f"{names(missing)} left DNS at {change.time:.1f} s without a fault")


def upgrade_and_go_back(lab: Lab, old: str, new: str) -> None:
    site, half = Site(lab), len(lab.servers) // 2
    site.wait_until_healthy()

    site.switch(lab.servers[:half], new)
    site.try_commands(lab.servers[0], old)
    site.try_commands(lab.servers[-1], new)
    site.deploy()
    for node in lab.servers:
        site.fail_over(node)
    if lab.layout.servers == FIVE:
        site.replace(lab.servers[-1], new)

    # Each release must also fail over with the state that the other one has stored.
    for nodes, program in (lab.servers[half:], new), (lab.servers[:half], old), (lab.servers[half:], old):
        site.switch(nodes, program)
        site.fail_over(lab.leader())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=os.path.abspath, help="the program of the last release")
    parser.add_argument("new", type=os.path.abspath, help="the program to upgrade to")
    parser.add_argument("--layout", choices=SITES, required=True, help="equal and backup have two servers and a witness")
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="save the daemons' logs there")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    transcript = Transcript()
    with laboratory(transcript, arguments.old, SITES[arguments.layout], TTL, ADDITIONS, arguments.logs) as lab:
        upgrade_and_go_back(lab, arguments.old, arguments.new)

    if transcript.failures:
        sys.exit("\n".join([f"failed with --layout {arguments.layout}:", *transcript.failures]))
    print("all checks passed")


if __name__ == "__main__":
    main()
