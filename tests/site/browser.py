"""Opens a page in Chromium on a test's machine, and evaluates JavaScript there."""

import json
import subprocess
from typing import Any

from machines import Machine

CHROMIUM = """exec timeout 120 chromium --headless --no-sandbox --disable-dev-shm-usage --ignore-certificate-errors \\
    --window-size=1200,2000 --user-data-dir="$(mktemp -d)" --remote-debugging-pipe 3<&0 4>&1 &> /dev/null"""
LOADED = "new Promise(done => document.readyState == 'complete' ? done() : addEventListener('load', done))"


def evaluate(machine: Machine, url: str, expression: str) -> Any:
    with subprocess.Popen(machine.command(CHROMIUM), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as browser:
        session: dict[str, str] = {}

        def receive() -> Any:
            assert browser.stdout
            message = b""
            while (byte := browser.stdout.read(1)) != b"\0":
                assert byte, "Chromium has ended"
                message += byte
            return json.loads(message)

        def call(method: str, **parameters: object) -> Any:
            assert browser.stdin
            browser.stdin.write(json.dumps({"id": 1, "method": method, "params": parameters, **session}).encode() + b"\0")
            while "id" not in (message := receive()):
                pass
            return message["result"]

        target = call("Target.createTarget", url="about:blank")
        session.update(call("Target.attachToTarget", **target, flatten=True))
        call("Page.navigate", url=url)
        answer = call("Runtime.evaluate", expression=f"{LOADED}.then(() => {expression})", awaitPromise=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"]["value"]
