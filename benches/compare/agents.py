"""How to start picored and serf, query their members and read their logs.

Both encrypt their gossip and run a handler on every node when a member fails. picored
also runs two health checks, one of them each second, and has two more handlers loaded, as on
a real server.
"""

import base64
import contextlib
import enum
import http.client
import json
import re
import secrets
import socket
import subprocess
from pathlib import Path
from typing import Any, Protocol

from network import Namespace, address

FIXTURES = Path(__file__).resolve().parents[2] / "handlers-wasm/dist/fixtures"

NODE = """
[node]
name = "{name}"
bind = "{address}:7946"
state_dir = "{directory}/{name}.state"
admin_socket = "{directory}/{name}.sock"

[cluster]
name = "compare"
seeds = ["{seed}:7946"]
key_file = "{directory}/key"
profile = "{profile}"
"""

APPS = """
[[app]]
name = "www"
publish = ["{address}"]
check = {{ http = "http://127.0.0.1:8080/health", expect_body = "OK", overlap = true }}
interval = "1s"
retry_interval = "500ms"

[[app]]
name = "port"
publish = ["{address}"]
check = {{ tcp = "127.0.0.1:8080" }}
interval = "10s"
"""

HANDLERS = """
[[handler]]
name = "ok"
source = "file:{fixtures}/ok.wasm"
on = ["{member_events}"]
run_on = "every"

[[handler]]
name = "echo"
source = "file:{fixtures}/echo.wasm"
on = ["app-*"]

[[handler]]
name = "state"
source = "file:{fixtures}/state.wasm"
on = ["app-*"]
"""


class Reaction(enum.Enum):
    """What a node logs about a member, or about a value."""

    # picored does not log the members that it finds at first, only a lower bound of their number, itself included.
    FOUND_CLUSTER = "finds its cluster"
    JOINED = "sees it join"
    DETECTED = "detects it"
    HANDLER_STARTED = "starts a handler"
    LEADER = "takes it for the leader"
    RECEIVED = "receives it"


class Agent(Protocol):
    def command(self, node: int) -> list[str]:
        """Returns the command that runs the node."""

    def application(self, node: int) -> list[str] | None:
        """Returns the command of the application that the node checks, if any."""

    def is_ready(self, node: int, host: Namespace, size: int) -> bool:
        """Returns whether the node sees `size` live members and can run its handlers."""

    def broadcast(self, node: int, text: str) -> list[str]:
        """Returns the command that sends a text from the node to all nodes."""

    def parse(self, line: str) -> tuple[Reaction, str] | None:
        """Returns the reaction that a log line reports, and its subject: a member, a number of members or a text."""


def name(node: int) -> str:
    return f"n{node}"


def seed(node: int) -> str:
    return address(2 if node == 1 else 1)


def query(command: list[str]) -> str | None:
    """Returns the command's output, or None if the node does not answer yet."""
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    return result.stdout if result.returncode == 0 else None


class Picored:
    apps = APPS
    member_events = "member-*"

    def __init__(self, program: str, directory: Path, profile: str) -> None:
        self.program, self.directory, self.profile = program, directory, profile
        subprocess.run([program, "keygen", "--out", directory / "key"], check=True, stdout=subprocess.DEVNULL)

    def command(self, node: int) -> list[str]:
        config = self.directory / f"{name(node)}.toml"
        config.write_text(
            (NODE + self.apps + HANDLERS).format(
                name=name(node),
                address=address(node),
                seed=seed(node),
                directory=self.directory,
                fixtures=FIXTURES,
                profile=self.profile,
                member_events=self.member_events,
            )
        )
        return [self.program, "run", "--log-format", "json", "--config", str(config)]

    def socket(self, node: int) -> str:
        return f"{self.directory}/{name(node)}.sock"

    def broadcast(self, node: int, text: str) -> list[str]:
        return [self.program, "set", "compare", text, "--socket", self.socket(node)]

    def application(self, node: int) -> list[str] | None:
        return [self.program, "demo", "web", "--listen", "127.0.0.1:8080", "--name", name(node)]

    def get(self, node: int, path: str, timeout: float = 60) -> Any:
        """Returns the JSON at a path of the node's admin API, or None if the node does not answer with 200."""
        body = self.request(node, "GET", path, timeout)
        return None if body is None else json.loads(body)

    def request(self, node: int, method: str, path: str, timeout: float = 60) -> bytes | None:
        """Returns the body of the admin API's answer, or None if that is not 200."""
        with contextlib.closing(http.client.HTTPConnection("picored")) as api:
            api.sock = socket.socket(socket.AF_UNIX)
            api.sock.settimeout(timeout)
            try:
                api.sock.connect(self.socket(node))
                api.request(method, path)
                response = api.getresponse()
                return response.read() if response.status == http.client.OK else None
            except OSError:
                return None

    def is_ready(self, node: int, host: Namespace, size: int) -> bool:
        status = self.get(node, "/v1/status")
        if status is None:
            return False
        alive = [member for member in status["members"] if member["state"] == "alive"]
        return len(alive) == size and all(handler["state"] == "ready" for handler in status["handlers"])

    def parse(self, line: str) -> tuple[Reaction, str] | None:
        if not line.startswith("{"):
            return None
        match json.loads(line):
            case {"target": "picored::event", "message": "member-down", "member": str(member)}:
                return Reaction.DETECTED, member
            case {"target": "picored::delivery", "message": "started", "event": "member-down", "event_id": str(event)}:
                return Reaction.HANDLER_STARTED, event.split("/")[1]
            case {"target": "picored::node", "message": "joined", "members": int(count)}:
                return Reaction.FOUND_CLUSTER, str(count)
            case {"target": "picored::event", "message": "member-up", "member": str(member)}:
                return Reaction.JOINED, member
            case {"target": "picored::node", "message": "leader", "member": str(member)}:
                return Reaction.LEADER, member
            case {"target": "picored::event", "message": "value-set", "value": str(text)}:
                return Reaction.RECEIVED, text
        return None


class Serf:
    # serf captures a handler's output, so the handler writes straight to the agent's log.
    HANDLER = 'while read -r member rest; do echo "handler started: $member" >/proc/$PPID/fd/1; done'

    def __init__(self, program: str) -> None:
        self.program = program
        self.key = base64.b64encode(secrets.token_bytes(16)).decode()

    def command(self, node: int) -> list[str]:
        return [
            self.program,
            "agent",
            f"-node={name(node)}",
            f"-bind={address(node)}",
            f"-retry-join={seed(node)}",
            "-retry-interval=1s",
            f"-encrypt={self.key}",
            f"-event-handler={self.handler(node)}",
        ]

    def handler(self, node: int) -> str:
        """Returns the events and the script, as `-event-handler` takes them."""
        return f"member-failed={self.HANDLER}"

    def broadcast(self, node: int, text: str) -> list[str]:
        # By default each agent would delay the event for a second, to merge it with later ones.
        return [self.program, "event", "-coalesce=false", text]

    def application(self, node: int) -> list[str] | None:
        return None

    def is_ready(self, node: int, host: Namespace, size: int) -> bool:
        output = query(host.wrap(self.program, "members", "-status=alive"))
        return output is not None and len(output.splitlines()) == size

    def parse(self, line: str) -> tuple[Reaction, str] | None:
        if found := re.search(r"serf: EventMemberFailed: (\S+)", line):
            return Reaction.DETECTED, found[1]
        if found := re.match(r"handler started: (\S+)", line):
            return Reaction.HANDLER_STARTED, found[1]
        if found := re.search(r"serf: EventMemberJoin: (\S+)", line):
            return Reaction.JOINED, found[1]
        if found := re.search(r"agent: Received event: user-event: (\S+)", line):
            return Reaction.RECEIVED, found[1]
        return None
