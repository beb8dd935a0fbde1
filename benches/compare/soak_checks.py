"""What soak.py requires after each round, and at the end of a run."""

import os
import subprocess
import time
from typing import NamedTuple

from agents import name
from soak_faults import Round
from soak_lab import Lab
from soak_services import names
from usage import memory_kib

# These three limits count from the end of a round's faults.
MAX_RECOVERY_SECONDS = 330
MAX_PAIR_RECOVERY_SECONDS = 100
# For problems that an earlier round has reported already.
MAX_KNOWN_PROBLEM_SECONDS = 60
MIN_QUIET_SECONDS = 25

# An outage of this length needs an alert. The alert may be that much older, since an earlier fault may have caused it.
MIN_ALERTED_OUTAGE_SECONDS = 20
MAX_ALERT_LEAD_SECONDS = 70
# In rounds with these faults, the outages are planned or no server is left to send an alert.
FAULTS_WITHOUT_ALERTS = {"blackout", "reboot-both", "deploy", "bad-deploy"}

MAX_MEMORY_FACTOR, MAX_EXTRA_MEMORY_KIB = 2, 2048
MAX_EXTRA_DESCRIPTORS = 20

# `picored uptime` is wrong if it exceeds both limits.
MAX_UPTIME_ERROR_SHARE, MAX_UPTIME_ERROR_SECONDS = 0.02, 15


class Footprint(NamedTuple):
    seconds: int
    anonymous_kib: int
    descriptors: int
    state_kib: int
    log_kib: int


class Checks:
    def __init__(self, lab: Lab) -> None:
        self.lab, self.transcript = lab, lab.transcript
        self.start = self.transcript.now()
        # The problems that were left after the latest round.
        self.known_problems: list[str] = []
        self.footprints = {node: [self._measure_footprint(node)] for node in lab.servers}

    def after_round(self, current: Round) -> None:
        self._check_recovery(current)
        self._check_missing_alerts(current)
        self._check_false_alarms(current)
        # A problem that is left may have kept a server out of DNS since an earlier round.
        if not self.known_problems:
            self._check_removals(current)

        self.transcript.log(str(self.lab.visitors.score(current.start, self.transcript.now())))
        self.lab.daemons.check_running()
        for node, footprints in self.footprints.items():
            footprints.append(self._measure_footprint(node))

    def after_run(self) -> None:
        # Visitors have the records of the last round for one more TTL.
        time.sleep(self.lab.ttl)
        score = self.lab.visitors.score(self.start, self.transcript.now())

        self.lab.daemons.check_running()
        for node in self.lab.servers:
            self._check_growth(node)
            self._check_uptime(node)
        self.lab.show(self.lab.servers[0], "uptime")

        self.transcript.log(f"in all: {score}")
        if score.picored < score.fixed_record:
            self.transcript.fail("a fixed record serves more visits")

    def problems(self) -> list[str]:
        """Returns what still differs from a healthy site."""
        lab = self.lab
        problems = [f"the page {key} is open" for key in lab.receivers.open_pages()]

        record = lab.provider.record()
        if record != lab.layout.primaries:
            problems.append(f"the record has {names(record)}")

        # The last events must say "up", except about a server that has been replaced.
        servers = {name(node) for node in lab.servers}
        for prefix in "app", "member":
            for server, kind in lab.receivers.last_webhook_events(prefix).items():
                if kind.endswith("-up") != (server in servers):
                    problems.append(f"the webhook's last event about {server} is {kind}")

        releases = {name(node): lab.picored.release(node) for node in lab.servers}
        if set(releases.values()) != {lab.deploys[-1] if lab.deploys else ""}:
            problems.append(f"the releases are {releases}")

        if problems:
            return problems

        results = {node: lab.run(node, "status", "--check") for node in lab.servers}
        return [f"{name(node)}: {result.output}" for node, result in results.items() if result.exit_code != 0]

    def _are_known(self, problems: list[str]) -> bool:
        return set(problems) <= set(self.known_problems)

    def _recovery_limit(self, problems: list[str]) -> int:
        if self._are_known(problems):
            return MAX_KNOWN_PROBLEM_SECONDS
        return MAX_PAIR_RECOVERY_SECONDS if self.lab.layout.is_pair else MAX_RECOVERY_SECONDS

    def _check_recovery(self, current: Round) -> None:
        faults_ended = self.transcript.now()
        time.sleep(MIN_QUIET_SECONDS)

        problems, waited_for = self.problems(), ""
        while problems and self.transcript.now() - faults_ended < self._recovery_limit(problems):
            waited_for = f"; waited because {problems[0]}"
            time.sleep(5)
            problems = self.problems()
        self.transcript.log(f"=== quiet for {self.transcript.now() - faults_ended:.0f} s{waited_for}")

        if not self._are_known(problems):
            self.transcript.fail(f"{current}: {'; '.join(problems)}")
            self.lab.show_status(self.lab.leader())
        self.known_problems = problems

    def _check_missing_alerts(self, current: Round) -> None:
        if any(fault.kind in FAULTS_WITHOUT_ALERTS for fault in current.faults):
            return

        for outage in self.lab.visitors.outages(current.start):
            earliest = max(current.start, outage.start - MAX_ALERT_LEAD_SECONDS)
            alerted = {alert.server_called_down() for alert in self.lab.receivers.alerts if alert.time >= earliest}
            if outage.seconds >= MIN_ALERTED_OUTAGE_SECONDS and outage.server not in alerted:
                self.transcript.fail(f"{current}: no alert for {name(outage.server)}, down for {outage.seconds:.0f} s")

    def _check_false_alarms(self, current: Round) -> None:
        affected = current.affected_servers(self.lab.layout)

        for alert in self.lab.receivers.alerts:
            if alert.time >= current.start and alert.server_called_down() not in affected:
                self.transcript.fail(f"{current}: a false alert: {alert.text}")

        for message in self.lab.receivers.chat:
            server = message.server_called_down()
            if message.time >= current.start and server is not None and server not in affected:
                self.transcript.fail(f"{current}: a false chat message: {message.text}")

    def _check_removals(self, current: Round) -> None:
        healthy = self.lab.layout.primaries - current.affected_servers(self.lab.layout)

        for change in self.lab.provider.history:
            missing = healthy - change.servers
            if change.time >= current.start and missing:
                self.transcript.fail(f"{current}: {names(missing)} left DNS at {change.time:.1f} s without a fault")
                return

    def _measure_footprint(self, node: int) -> Footprint:
        pid = self.lab.daemons.nodes[node].pid
        # du fails if a file vanishes meanwhile, but it still prints the sum.
        command = ["du", "-sk", "--exclude=cache", str(self.lab.picored.path(node, "state"))]
        disk_usage = subprocess.run(command, capture_output=True, check=False).stdout

        return Footprint(
            seconds=round(self.transcript.now()),
            anonymous_kib=memory_kib(pid, "Anonymous"),
            descriptors=len(os.listdir(f"/proc/{pid}/fd")),
            state_kib=int(disk_usage.split()[0]),
            log_kib=sum(len(line) for line in self.lab.daemons.lines[node]) // 1024,
        )

    def _check_growth(self, node: int) -> None:
        footprints = self.footprints[node]
        first, last = footprints[0], footprints[-1]

        selection = [*footprints[: -1 : max(1, len(footprints) // 5)], last]
        figures = " ".join(str(tuple(footprint)) for footprint in selection)
        self.transcript.log(f"{name(node)} ({', '.join(Footprint._fields)}): {figures}")

        if last.anonymous_kib > MAX_MEMORY_FACTOR * first.anonymous_kib + MAX_EXTRA_MEMORY_KIB:
            self.transcript.fail(f"{name(node)} has grown from {first.anonymous_kib} to {last.anonymous_kib} KiB")
        if last.descriptors > first.descriptors + MAX_EXTRA_DESCRIPTORS:
            self.transcript.fail(f"{name(node)} has grown from {first.descriptors} to {last.descriptors} descriptors")

    def _check_uptime(self, node: int) -> None:
        report = self.lab.get(node, "/v1/uptime")
        if report is None:
            self.transcript.fail(f"{name(node)} does not report its uptime")
            return

        # A server has no figures for the time in which it was down or had no majority, so the visitors' figure omits it too.
        gaps = sorted((self.transcript.parse_time(gap["from"]), gap["length_ms"] / 1000) for gap in report["unknown"])
        position = max(self.start, self.transcript.parse_time(report["recorded_since"]))
        scores = []
        for gap_start, gap_seconds in [*gaps, (self.transcript.now(), 0)]:
            if gap_start > position + 1:
                scores.append(self.lab.visitors.score(position, gap_start))
            position = max(position, gap_start + gap_seconds)

        observed = sum(score.picored * score.seconds for score in scores) / sum(score.seconds for score in scores)
        reported, seconds = report["apps"][0]["site"]["uptime"], report["seen_ms"] / 1000
        comparison = f"`uptime` on {name(node)} says {reported:.1%} for {seconds:.0f} s, and the visitors saw {observed:.1%}"

        if abs(reported - observed) > max(MAX_UPTIME_ERROR_SHARE, MAX_UPTIME_ERROR_SECONDS / seconds):
            self.transcript.fail(comparison)
        else:
            self.transcript.log(comparison)
