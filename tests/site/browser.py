"""Opens a page in Chromium on a test's machine, and evaluates JavaScript there."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from machines import Machine

CHROMIUM = """exec timeout {seconds} chromium --headless --no-sandbox --disable-dev-shm-usage {flags} \\
    --window-size=1200,2000 --user-data-dir="$(mktemp -d)" --remote-debugging-pipe 3<&0 4>&1 &> /dev/null"""
LOADED = "new Promise(done => document.readyState == 'complete' ? done() : addEventListener('load', done))"


class Tab:
    def __init__(self, browser: subprocess.Popen[bytes]) -> None:
        self.browser = browser
        self.session: dict[str, str] = {}

        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", **target, flatten=True)

    def receive(self) -> Any:
        assert self.browser.stdout
        message = b""
        while (byte := self.browser.stdout.read(1)) != b"\0":
            assert byte, "Chromium has ended"
            message += byte
        return json.loads(message)

    def call(self, method: str, **parameters: object) -> Any:
        assert self.browser.stdin
        request = {"id": 1, "method": method, "params": parameters, **self.session}
        self.browser.stdin.write(json.dumps(request).encode() + b"\0")

        while "id" not in (message := self.receive()):
            pass
        return message["result"]

    def evaluate(self, expression: str) -> Any:
        answer = self.call("Runtime.evaluate", expression=f"{LOADED}.then(() => {expression})", awaitPromise=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"]["value"]


@contextmanager
def open_tab(machine: Machine, url: str, flags: str = "--ignore-certificate-errors", seconds: int = 120) -> Iterator[Tab]:
    """Starts a browser with a new profile, which lives for at most `seconds`."""
    command = machine.command(CHROMIUM.format(flags=flags, seconds=seconds))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as browser:
        tab = Tab(browser)
        tab.call("Page.navigate", url=url)
        yield tab


def evaluate(machine: Machine, url: str, expression: str) -> Any:
    with open_tab(machine, url) as tab:
        return tab.evaluate(expression)
