"""Mocks of the outside services in soak.py: PowerDNS's API, a name server, and the receivers of notices.

They run in this process, on a host of their own: the hub.
"""

import contextlib
import http.server
import json
import re
import socket
import socketserver
import struct
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from agents import name
from network import address
from transcript import Transcript

# The lower numbers are for up to five servers and a replacement.
HUB = 7
API_PORT, RECEIVERS_PORT, DNS_PORT = 8081, 8082, 53
ZONE, RECORD = "example.org", "www.example.org"
DNS_HEADER_BYTES = 12
TYPE_A = CLASS_IN = 1


class Request(NamedTuple):
    sender: int
    method: str
    path: str
    body: str


class Response(NamedTuple):
    status: int
    body: object = None


class RecordChange(NamedTuple):
    time: float
    servers: frozenset[int]


class Message(NamedTuple):
    time: float
    text: str

    def server_called_down(self) -> int | None:
        found = re.search(r"is down on n(\d)", self.text)
        return int(found[1]) if found else None


def node_at(ip_address: str) -> int:
    return int(ip_address.rpartition(".")[2])


def names(nodes: Iterable[int]) -> str:
    return ", ".join(name(node) for node in sorted(nodes)) or "no server"


class JsonHandler(http.server.BaseHTTPRequestHandler):
    server: "JsonServer"

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        response = self.server.respond(Request(node_at(self.client_address[0]), self.command, self.path, body))
        content = b"" if response.body is None else json.dumps(response.body).encode()

        self.send_response(response.status)
        if response.status == http.HTTPStatus.TOO_MANY_REQUESTS:
            self.send_header("Retry-After", "10")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_PATCH = do_POST = do_PUT = do_GET

    def log_message(self, *_: object) -> None:
        pass


class JsonServer(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int, respond: Callable[[Request], Response]) -> None:
        super().__init__((address(HUB), port), JsonHandler)
        self.respond = respond

    def handle_error(self, *request: Any) -> None:
        # A server may be killed or disconnected in the middle of a request.
        if not isinstance(sys.exception(), OSError):
            super().handle_error(*request)


class Provider:
    """PowerDNS's API for one zone. It is also the witness of two servers."""

    def __init__(self, transcript: Transcript) -> None:
        self.transcript = transcript
        self.error_status: int | None = None
        self.requests = 0
        self.rrsets: dict[tuple[str, str], dict[str, Any]] = {}
        self.history: list[RecordChange] = []

    def record(self) -> frozenset[int]:
        """Returns the servers that are in the record."""
        rrset = self.rrsets.get((f"{RECORD}.", "A"), {})
        return frozenset(node_at(record["content"]) for record in rrset.get("records", []))

    def respond(self, request: Request) -> Response:
        self.requests += 1
        if self.error_status is not None:
            return Response(self.error_status, {"error": "unavailable"})
        if request.method == "PUT":
            return Response(200, {"result": "Notification queued"})
        if request.method == "GET":
            rrsets = list(self.rrsets.values())
            return Response(200, {"name": f"{ZONE}.", "kind": "Native", "soa_edit_api": "DEFAULT", "rrsets": rrsets})

        for rrset in json.loads(request.body)["rrsets"]:
            self._apply(rrset)
            self.transcript.log(f"    DNS by {name(request.sender)}: {names(self.record())}")
        return Response(204)

    def _apply(self, rrset: dict[str, Any]) -> None:
        key = rrset["name"], rrset["type"]
        change = rrset.pop("changetype")
        if change == "DELETE":
            self.rrsets.pop(key, None)
        else:
            self.rrsets[key] = rrset

        self.history.append(RecordChange(self.transcript.now(), self.record()))


class NameServer(socketserver.UDPServer):
    """Answers each query for an A record with the provider's record, so that picored can verify its changes."""

    def __init__(self, provider: Provider, ttl: int) -> None:
        super().__init__((address(HUB), DNS_PORT), socketserver.BaseRequestHandler)
        self.provider, self.ttl = provider, ttl

    def finish_request(self, request: Any, client_address: Any) -> None:
        query, _ = request
        name_end = query.index(0, DNS_HEADER_BYTES) + 1
        question = query[DNS_HEADER_BYTES : name_end + 4]
        (query_type,) = struct.unpack_from(">H", query, name_end)
        servers = sorted(self.provider.record()) if query_type == TYPE_A else []

        # The flags mean a recursive response without an error, and 0xC00C points to the name in the question.
        header = query[:2] + struct.pack(">5H", 0x8180, 1, len(servers), 0, 0)
        prefix = struct.pack(">3HIH", 0xC00C, TYPE_A, CLASS_IN, self.ttl, 4)
        answers = b"".join(prefix + socket.inet_aton(address(node)) for node in servers)
        self.socket.sendto(header + question + answers, client_address)


class Receivers:
    """A chat, PagerDuty, a webhook, and the target of the alert script."""

    def __init__(self, transcript: Transcript) -> None:
        self.transcript = transcript
        self.error_status: int | None = None
        self.chat: list[Message] = []
        self.alerts: list[Message] = []
        self.webhook_events: list[dict[str, Any]] = []
        # The latest action for each deduplication key.
        self.pages: dict[str, str] = {}

    def respond(self, request: Request) -> Response:
        if self.error_status is not None:
            return Response(self.error_status, {})

        status, text = 200, request.body
        if request.path == "/chat":
            receiver = "CHAT"
            self.chat.append(Message(self.transcript.now(), text))
        elif request.path == "/hook":
            receiver, text = "WEBHOOK", self._record_webhook_event(json.loads(text))
        elif "enqueue" in request.path:
            receiver, status, text = "PAGER", 202, self._record_page(json.loads(text))
        else:
            receiver = "ALERT"
            self.alerts.append(Message(self.transcript.now(), text))

        self.transcript.log(f"    {receiver} from {name(request.sender)}: {text}")
        return Response(status, {"status": "success", "id": "1", "event": "message"})

    def open_pages(self) -> list[str]:
        return sorted(key for key, action in self.pages.copy().items() if action == "trigger")

    def last_webhook_events(self, prefix: str) -> dict[str, str]:
        """Returns for each server the kind of its latest event among the kinds with this prefix."""
        return {event["member"]: event["kind"] for event in self.webhook_events if event["kind"].startswith(prefix)}

    def _record_webhook_event(self, event: dict[str, Any]) -> str:
        self.webhook_events.append(event)
        return f"{event['kind']} {event['member']} {event['id']} {event['time']} {event.get('cause') or ''}"

    def _record_page(self, event: dict[str, Any]) -> str:
        action, key = event.get("event_action", "change"), event.get("dedup_key")
        if key:
            self.pages[key] = action
        return f"{action} {key or ''}"


@contextlib.contextmanager
def serving(server: socketserver.BaseServer, transcript: Transcript) -> Iterator[None]:
    with server:
        transcript.start_thread(server.serve_forever)
        try:
            yield
        finally:
            server.shutdown()
