"""Real HTTP clients for visitors.py. Each has its default settings for DNS, connections and retries."""

import importlib
import itertools
import json
import queue
import re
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
# `dump` writes to Firefox's standard output.
FIREFOX_PAGE = f"""<!doctype html><script>
new EventSource("/orders").onmessage = async (event) => {{
  const [id, url, seconds] = event.data.split(" ");
  const server = await ({FETCH})(url, seconds);
  dump(`${{id}} ${{server}}\\n`);
}};
</script>"""
# The first one enables `dump`, and the others turn off Firefox's own background traffic.
FIREFOX_PREFERENCES = """
user_pref("browser.dom.window.dump.enabled", true);
user_pref("app.normandy.enabled", false);
user_pref("browser.newtabpage.enabled", false);
user_pref("browser.region.update.enabled", false);
user_pref("datareporting.healthreport.uploadEnabled", false);
user_pref("datareporting.policy.dataSubmissionEnabled", false);
user_pref("dom.push.connection.enabled", false);
user_pref("extensions.update.enabled", false);
user_pref("network.captive-portal-service.enabled", false);
user_pref("network.connectivity-service.enabled", false);
"""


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

    def send(self, request: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(request.encode() + self.separator)

    def ask(self, request: Callable[[int], str]) -> Any:
        number = next(self.ids)
        answer = self.pending[number] = Future[Any]()
        self.send(request(number))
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


class PageServer(ThreadingHTTPServer):
    """Serves Firefox's page, and the stream of its orders."""

    def __init__(self) -> None:
        super().__init__((address(HUB), 0), PageHandler)
        self.orders: queue.Queue[str] = queue.Queue()
        self.has_listener = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class PageHandler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True
    server: PageServer

    def do_GET(self) -> None:
        if self.path != "/orders":
            self.send_head("text/html")
            self.wfile.write(FIREFOX_PAGE.encode())
            return

        self.send_head("text/event-stream")
        self.server.has_listener.set()
        while True:
            self.wfile.write(f"data: {self.server.orders.get()}\n\n".encode())

    def send_head(self, content_type: str) -> None:
        self.send_response_only(200)
        self.send_header("Content-Type", content_type)
        self.end_headers()


class Firefox(Program):
    """A page that calls `fetch`. It gets its orders over HTTP, because a page cannot read the browser's input."""

    def __init__(self, lab: Lab) -> None:
        self.page_server = PageServer()
        profile = lab.directory / "firefox"
        profile.mkdir()
        (profile / "user.js").write_text(FIREFOX_PREFERENCES)

        page = f"http://{address(HUB)}:{self.page_server.server_port}/"
        command = ["firefox-esr", "--headless", "--no-remote", "--profile", str(profile), page]
        super().__init__(lab, "env", f"HOME={profile}", f"TMPDIR={profile}", *command)
        wait_for("Firefox's page", self.page_server.has_listener.is_set)

    def send(self, request: str) -> None:
        self.page_server.orders.put(request)

    def parse(self, message: bytes) -> tuple[int, Any]:
        # Firefox also prints its own warnings there.
        return super().parse(message) if re.fullmatch(rb"\d+ \S+", message) else (0, None)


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
