"""The simulated site of soak.py, upgrade.py, idle.py and overload.py: its daemons, websites, network and controls."""

import contextlib
import enum
import functools
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from agents import name
from cluster import Cluster, ClusterError
from network import Namespace, address, routed_network
from soak_config import RESTARTING, Layout, SoakPicored
from soak_services import API_PORT, HUB, RECEIVERS_PORT, JsonServer, NameServer, Provider, Receivers, names, serving
from soak_visitors import Visitors
from transcript import Transcript
from website import Website

MAX_START_SECONDS = 200
MAX_STOP_SECONDS = 90
MAX_LEADERLESS_SECONDS = 60
API_TIMEOUT_SECONDS = 2
STATUS_TIMEOUT_SECONDS = 20
# A website answers 502 if the name of its release has this prefix.
BAD_RELEASE = "bad"


class Mode(enum.Enum):
    OK = "works"
    BAD_GATEWAY = "answers 502"
    HANG = "hangs"
    REFUSE = "refuses connections"


class CommandResult(NamedTuple):
    # None if the command timed out.
    exit_code: int | None
    output: str


class Firewall:
    """Drops packets at the router, so that their senders get no error."""

    def __init__(self, router: Namespace) -> None:
        self.router = router
        self.rules: dict[str, list[str]] = {}
        self.lock = threading.Lock()

    def block(self, label: str, matches: Iterable[str]) -> None:
        """Drops the packets that match any of these nftables expressions, until `unblock` gets the same label."""
        with self.lock:
            self.rules[label] = list(matches)
            self._apply()

    def unblock(self, label: str) -> None:
        with self.lock:
            del self.rules[label]
            self._apply()

    def _apply(self) -> None:
        drops = "".join(f"{match} drop\n" for matches in self.rules.values() for match in matches)
        chain = f"chain forward {{ type filter hook forward priority 0;\n{drops}}}"
        script = f"flush ruleset\ntable ip faults {{\n{chain}\n}}\n"
        subprocess.run(self.router.wrap("nft", "--file", "-"), input=script, text=True, check=True)


def traffic_between(node: int, others: Iterable[int]) -> Iterator[str]:
    """Yields nftables expressions for both directions."""
    for other in others:
        yield f"ip saddr {address(node)} ip daddr {address(other)}"
        yield f"ip saddr {address(other)} ip daddr {address(node)}"


class Daemons(Cluster):
    """A cluster whose nodes any thread may start."""

    def __init__(self, agent: SoakPicored, hosts: dict[int, Namespace]) -> None:
        super().__init__(agent, hosts)
        # The kernel kills a node when the thread that started it exits, and the threads of faults are short-lived.
        self.launcher = ThreadPoolExecutor(max_workers=1)

    def start(self, node: int) -> None:
        self.launcher.submit(super().start, node).result()

    def stop(self, node: int, stop_signal: signal.Signals) -> None:
        self.nodes[node].send_signal(stop_signal)
        self.nodes[node].wait(MAX_STOP_SECONDS)
        del self.nodes[node]

    def close(self) -> None:
        self.launcher.shutdown()
        super().close()


class Lab:
    def __init__(self, transcript: Transcript, picored: SoakPicored, router: Namespace, hosts: dict[int, Namespace]) -> None:
        self.transcript, self.picored, self.hosts = transcript, picored, hosts
        self.ttl = picored.ttl

        self.firewall = Firewall(router)
        self.daemons = Daemons(picored, hosts)
        self.provider = Provider(transcript)
        self.receivers = Receivers(transcript)
        self.visitors = Visitors(transcript, self.provider, self.layout, self.ttl)

        self.websites: dict[int, Website] = {}
        self.modes = dict.fromkeys(hosts, Mode.OK)
        # The names of the releases that were deployed, in order.
        self.deploys: list[str] = []
        self.stopping = threading.Event()
        self.threads: list[threading.Thread] = []

    @property
    def layout(self) -> Layout:
        return self.picored.layout

    @property
    def servers(self) -> list[int]:
        return sorted(self.layout.servers)

    def install(self, node: int) -> None:
        """Writes the server's config, and starts its website."""
        self.picored.configure(node, self.hosts[node])
        self.threads.append(self.transcript.start_thread(functools.partial(self._run_website, node)))

    def start(self) -> None:
        for node in self.servers:
            self.install(node)

        for node in self.servers:
            self.daemons.start(node)

        deadline = time.monotonic() + MAX_START_SECONDS
        while not self.is_ready():
            self.daemons.check_running()
            if time.monotonic() > deadline:
                raise ClusterError(f"{''.join(self.daemons.log)}the cluster did not start in {MAX_START_SECONDS} s")
            time.sleep(0.5)

        self.transcript.log(f"ready; {name(self.leader())} leads")

    def start_visitors(self) -> None:
        self.threads.append(self.transcript.start_thread(functools.partial(self.visitors.probe_until, self.stopping)))
        time.sleep(5)

    def close(self) -> None:
        self.stopping.set()
        self.daemons.close()
        for thread in self.threads:
            thread.join()

    def save_logs(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for node, lines in self.daemons.lines.items():
            if lines:
                (directory / f"{name(node)}.log").write_text("".join(lines))

    def announce(self, text: str) -> None:
        self.transcript.log(f"* {text}")

    def set_mode(self, mode: Mode, *nodes: int) -> None:
        self.announce(f"the website on {names(nodes)} {mode.value}")
        for node in nodes:
            self.modes[node] = mode

    def unplug(self, node: int) -> None:
        self.firewall.block(f"{name(node)} is off", [f"ip saddr {address(node)}", f"ip daddr {address(node)}"])

    def plug_in(self, node: int) -> None:
        self.firewall.unblock(f"{name(node)} is off")

    def cut_power(self, *nodes: int) -> None:
        self.announce(f"power failure on {names(nodes)}")
        # The network goes first, or the other servers would see the connections close.
        for node in nodes:
            self.unplug(node)
        for node in nodes:
            self.daemons.kill(node)

    def shut_down(self, node: int) -> None:
        self.announce(f"{name(node)} shuts down")
        self.daemons.stop(node, signal.SIGTERM)
        self.unplug(node)

    def boot(self, node: int) -> None:
        self.announce(f"{name(node)} boots")
        self.picored.renew_boot_id(node)
        # A refusal does not outlast its kernel.
        subprocess.run(self.hosts[node].wrap("nft", "flush", "ruleset"), check=True)
        self.plug_in(node)
        self.daemons.start(node)

    def get(self, node: int, path: str) -> Any:
        return self.picored.get(node, path, API_TIMEOUT_SECONDS)

    def leader(self) -> int:
        """Waits until a server says that it leads."""
        deadline = time.monotonic() + MAX_LEADERLESS_SECONDS
        while time.monotonic() < deadline:
            for node in self.servers:
                status = self.get(node, "/v1/status") or {}
                leader = status.get("leader") or {}
                if leader.get("name") == name(node):
                    return node
            time.sleep(0.3)

        raise ClusterError(f"{''.join(self.daemons.log)}no leader for {MAX_LEADERLESS_SECONDS} s")

    def run(self, node: int, *arguments: str, timeout: float = STATUS_TIMEOUT_SECONDS) -> CommandResult:
        """Runs a picored command on the server."""
        command = self.hosts[node].wrap(*self.picored.cli(node, *arguments))
        try:
            result = subprocess.run(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout
            )
        except subprocess.TimeoutExpired as error:
            return CommandResult(None, f"{(error.stdout or b'').decode()}timed out after {timeout} s")
        return CommandResult(result.returncode, result.stdout.decode().strip())

    def show(self, node: int, *arguments: str, timeout: float = STATUS_TIMEOUT_SECONDS) -> CommandResult:
        """Runs a picored command on the server, and prints it with its output."""
        self.announce(f"{name(node)}$ picored {' '.join(arguments)}")
        result = self.run(node, *arguments, timeout=timeout)

        output = "".join(f"\n         | {line}" for line in result.output.splitlines())
        self.transcript.log(f"  exit {result.exit_code} on {name(node)}{output}")
        return result

    def show_status(self, node: int) -> None:
        self.show(node, "status")
        self.show(node, "status", "--check")

    def is_ready(self) -> bool:
        return self.provider.record() == self.layout.primaries and all(
            self.picored.is_ready(node, self.hosts[node], len(self.servers)) for node in self.servers
        )

    def _effective_mode(self, node: int) -> Mode:
        release = self.picored.release(node)
        if release == RESTARTING:
            return Mode.REFUSE
        return Mode.BAD_GATEWAY if release.startswith(BAD_RELEASE) else self.modes[node]

    def _run_website(self, node: int) -> None:
        """Makes the website follow its mode, and the release that the deploy script writes."""
        website = self.websites[node] = Website(self.hosts[node])
        applied = Mode.OK

        while not self.stopping.wait(0.1):
            mode = self._effective_mode(node)
            if mode is applied:
                continue

            applied = mode
            if mode is Mode.REFUSE:
                website.refuse()
                continue

            website.status = "502 Bad Gateway" if mode is Mode.BAD_GATEWAY else "200 OK"
            website.recover()
            if mode is Mode.HANG:
                website.hang()

        website.refuse()


@contextlib.contextmanager
def laboratory(
    transcript: Transcript, program: str, layout: Layout, ttl: int, additions: str = "", logs: Path | None = None
) -> Iterator[Lab]:
    """Moves the calling thread to the hub, and yields a running site. New threads inherit the hub's namespace."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="soak-")))
        router, hosts = stack.enter_context(routed_network(HUB))
        stack.enter_context(hosts[HUB].entered())

        lab = Lab(transcript, SoakPicored(program, directory, layout, ttl, additions), router, hosts)
        stack.enter_context(serving(JsonServer(API_PORT, lab.provider.respond), transcript))
        stack.enter_context(serving(JsonServer(RECEIVERS_PORT, lab.receivers.respond), transcript))
        stack.enter_context(serving(NameServer(lab.provider, ttl), transcript))
        if logs is not None:
            stack.callback(lab.save_logs, logs)
        stack.callback(lab.close)

        lab.start()
        yield lab
