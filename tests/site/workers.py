#!/usr/bin/env python3
"""Tests the manual's adapter for scripts of other hosts as printed: with Hono in a project, and with a plain worker.

Needs npm, and picored in the PATH.
"""

import subprocess
import tempfile
from pathlib import Path

from pages import sections

HONO = "hono@5.0.6"

WORKER = """{
  async fetch(request, env, context) {
    context.passThroughOnException();
    const { attributes } = await request.json();
    const pause = new Promise((resolve) => setTimeout(resolve, 100));
    context.waitUntil(pause.then(() => fetch(env.url, { method: "POST", body: attributes.message })));
    return new Response("accepted");
  },
};"""

FORWARDING = """
config.url = "https://chat.example.org/hook"

[[case]]
name = "a failure is forwarded"
event = { kind = "app-down", attributes = { message = "www is down" } }
http = [{ request = "POST {url}", sends = "www is down" }]
expect = { done = "changed" }

[[case]]
name = "an error of the receiver is retried"
event = { kind = "app-down" }
http = [{ request = "POST {url}", status = 502 }]
expect = { retry = "*status 502*" }
"""

STATUSES = """
[[case]]
name = "another event is ignored"
expect = { done = "unchanged" }

[[case]]
name = "an exception, which Hono turns into status 500, is retried"
event = { kind = "app-down" }
http = [{ request = "POST {url}", error = "connect" }]
expect = { retry = "*status 500*" }

[[case]]
name = "a refusal is permanent"
event = { kind = "app-down" }
http = [{ request = "POST {url}", status = 403 }]
expect = { permanent = "*status 403*" }
"""


def main(project: Path) -> None:
    def run(command: str) -> None:
        subprocess.run(command.split(), cwd=project, check=True)

    adapter, application = sections("docs/languages/javascript.md")["Scripts for other hosts"].blocks("js")
    project.mkdir()
    run(f"picored handler new --lang js {project}")
    (project / "handler.js").write_text(adapter)
    (project / "worker.js").write_text(application)
    (project / "cases.toml").write_text(FORWARDING + STATUSES)
    run(f"npm install --ignore-scripts --loglevel=error {HONO}")
    run("picored handler build")
    run("picored handler test hook.wasm cases.toml")

    (project / "plain.js").write_text(adapter.replace('import worker from "./worker.js";', f"const worker = {WORKER}"))
    (project / "cases.toml").write_text(FORWARDING)
    run("picored handler test plain.js cases.toml")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        main(Path(directory) / "hook")
