"""Real HTTP clients for visitors.py. Each has its default settings for DNS, connections and retries."""

import importlib
import itertools
import json
import queue
import subprocess
import threading
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import Future
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from network import address
from nginx_sites import HUB, Lab, wait_for

# How many seconds a visitor waits for a page.
PATIENCE = 10
LOST = "-"
FETCH = """async (url, seconds) => {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(seconds * 1000) });
    await response.text();
    return response.ok ? response.headers.get("x-server") : "-";
  } catch {
    return "-";
  }
}"""
NODE = f"""require("readline").createInterface(process.stdin).on("line", async (line) => {{
  const [id, url, seconds] = line.split(" ");
  console.log(id, await ({FETCH})(url, seconds));
}})"""
FIREFOX_PAGE = f"""<!doctype html><script>
new EventSource("/orders").onmessage = async (event) => {{
  const [id, url, seconds] = event.data.split(" ");
  const server = await ({FETCH})(url, seconds);
  await fetch("/answer", {{ method: "POST", body: `${{id}} ${{server}}` }});
}};
</script>"""
# Firefox's own background traffic.
FIREFOX_FEATURES_OFF = (
    "app.normandy.enabled",
    "browser.newtabpage.enabled",
    "browser.region.update.enabled",
    "datareporting.healthreport.uploadEnabled",
    "datareporting.policy.dataSubmissionEnabled",
    "dom.push.connection.enabled",
    "extensions.update.enabled",
    "network.captive-portal-service.enabled",
    "network.connectivity-service.enabled",
)


class Client(ABC):
    keeps_connections = True

    @abstractmethod
    def visit(self, url: str) -> str:
        """Returns the address of the nginx that served the page, or LOST. Many threads may call this at once."""


class Curl(Client):
    keeps_connections = False

    def visit(self, url: str) -> str:
        # Not --max-time, which curl would divide among the addresses.
        command = ["curl", "-q", "-fso", "/dev/null", "-w", "%header{x-server}", url]
        try:
            return subprocess.check_output(command, text=True, timeout=PATIENCE)
        except subprocess.SubprocessError:
            return LOST


class Requests(Client):
    def __init__(self) -> None:
        # Imported late, so that the other clients work without the package.
        self.sessions: dict[str, Any] = defaultdict(importlib.import_module("requests").Session)

    def visit(self, url: str) -> str:
        try:
            response = self.sessions[url].get(url, timeout=PATIENCE)
        except OSError:
            return LOST
        return str(response.headers["x-server"]) if response.ok else LOST


class Program(Client):
    """A process that takes numbered requests on its input, and answers them in any order."""

    separator = b"\n"

    def __init__(self, lab: Lab, *command: str) -> None:
        self.process = lab.spawn(HUB, *command, pipes=True)
        self.ids = itertools.count(1)
        self.pending: dict[int, Future[Any]] = {}
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.process.stdout
        rest = b""
        while data := self.process.stdout.read(65536):
            *messages, rest = (rest + data).split(self.separator)
            for number, answer in map(self.parse, messages):
                if number in self.pending:
                    self.pending.pop(number).set_result(answer)

    def parse(self, message: bytes) -> tuple[int, Any]:
        number, server = message.decode().split()
        return int(number), server

    def ask(self, request: Callable[[int], str]) -> Any:
        assert self.process.stdin
        number = next(self.ids)
        answer = self.pending[number] = Future[Any]()
        self.process.stdin.write(request(number).encode() + self.separator)
        return answer.result(timeout=120)

    def visit(self, url: str) -> str:
        return str(self.ask(lambda number: f"{number} {url} {PATIENCE}"))


class Chromium(Program):
    """A page that calls `fetch`, driven through the DevTools protocol."""

    separator = b"\0"

    def __init__(self, lab: Lab) -> None:
        # HAProxy needs this port at the hub's other addresses.
        lab.nginx(HUB, "page", f'server {{ listen {address(HUB)}:80; default_type text/html; return 200 "page"; }}')
        command = f"""HOME={lab.directory} TMPDIR={lab.directory} exec chromium --headless --no-sandbox --disable-gpu \\
            --no-first-run --disable-background-networking --disable-component-update --disable-field-trial-config \\
            --user-data-dir={lab.directory}/profile --remote-debugging-pipe about:blank 3<&0 4>&1 1>&2"""
        super().__init__(lab, "sh", "-c", command)
        self.session: dict[str, str] = {}
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Page.navigate", url=f"http://{address(HUB)}/")
        wait_for("Chromium's page", lambda: self.evaluate("location.host") == address(HUB))

    def parse(self, message: bytes) -> tuple[int, Any]:
        answer = json.loads(message)
        return answer.get("id", 0), answer

    def call(self, method: str, **params: object) -> Any:
        return self.ask(lambda it: json.dumps({"id": it, "method": method, "params": params, **self.session}))["result"]

    def evaluate(self, expression: str) -> str:
        return str(self.call("Runtime.evaluate", expression=expression, awaitPromise=True)["result"]["value"])

    def visit(self, url: str) -> str:
        return self.evaluate(f"({FETCH})('{url}', {PATIENCE})")


class FirefoxPage(BaseHTTPRequestHandler):
    """Serves the page and its stream of orders, and takes its answers."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "Firefox"

    def do_GET(self) -> None:
        if self.path != "/orders":
            self.begin("text/html")
            self.wfile.write(FIREFOX_PAGE.encode())
            return

        self.begin("text/event-stream")
        self.server.has_page.set()
        while True:
            self.wfile.write(f"data: {self.server.orders.get()}\n\n".encode())

    def do_POST(self) -> None:
        number, server = self.rfile.read(int(self.headers["Content-Length"])).decode().split()
        self.server.pending.pop(int(number)).set_result(server)
        self.send_response(204)
        self.end_headers()

    def begin(self, content_type: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.send_header("Connection", "close")
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


class Firefox(Client, ThreadingHTTPServer):
    """A page that calls `fetch`, and gets its orders from this server."""

    def __init__(self, lab: Lab) -> None:
        ThreadingHTTPServer.__init__(self, (address(HUB), 0), FirefoxPage)
        self.ids = itertools.count(1)
        self.orders: queue.Queue[str] = queue.Queue()
        self.pending: dict[int, Future[str]] = {}
        self.has_page = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

        profile = lab.directory / "firefox"
        profile.mkdir()
        (profile / "user.js").write_text("".join(f'user_pref("{it}", false);\n' for it in FIREFOX_FEATURES_OFF))
        command = ["firefox-esr", "--headless", "--no-remote", "--profile", str(profile)]
        lab.spawn(HUB, "env", f"HOME={profile}", f"TMPDIR={profile}", *command, f"http://{address(HUB)}:{self.server_port}/")
        wait_for("Firefox's page", self.has_page.is_set)

    def visit(self, url: str) -> str:
        number = next(self.ids)
        answer = self.pending[number] = Future[str]()
        self.orders.put(f"{number} {url} {PATIENCE}")
        return answer.result(timeout=120)


def go(lab: Lab) -> Client:
    program = str(lab.directory / "visit")
    subprocess.run(["go", "build", "-o", program, Path(__file__).with_name("visit.go")], check=True)
    return Program(lab, program)


CLIENTS: dict[str, Callable[[Lab], Client]] = {
    "Chromium": Chromium,
    "curl": lambda _: Curl(),
    "Firefox": Firefox,
    "Go": go,
    "Node": lambda lab: Program(lab, "node", "-e", NODE),
    "Python": lambda _: Requests(),
}
