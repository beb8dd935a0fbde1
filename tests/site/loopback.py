"""Three real daemons, each with its own nginx, on the loopback interface of a new network namespace.

Server N has the address 203.0.113.N. All files are in one temporary directory, and the network has no route out.
example_handlers.py runs its scenarios here. Needs root, nginx, nftables, and picored in the PATH.
"""

import ctypes
import json
import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from machines import CLONE_NEWNET, ip, wait_for

SERVERS = (1, 2, 3)

CONFIG = """
[node]
name = "web{number}"
bind = "203.0.113.{number}:7946"
state_dir = "{home}/state"
admin_socket = "{home}/admin.sock"

[cluster]
name = "site"
key_file = "{home}/../key"
seeds = ["203.0.113.1:7946", "203.0.113.2:7946", "203.0.113.3:7946"]

[[app]]
name = "www"
publish = ["203.0.113.{number}"]
check = {{ http = "http://203.0.113.{number}/health" }}
"""

# One process, so that a kill leaves no worker behind.
NGINX = """
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    server {{ listen 203.0.113.{number}:80; root {home}; }}
}}
"""


class Site:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.daemons: dict[int, subprocess.Popen[bytes]] = {}
        self.children: list[subprocess.Popen[bytes]] = []

    def home(self, number: int) -> Path:
        return self.directory / f"web{number}"

    def run(self, command: str, check: bool = True) -> str:
        end = subprocess.run(shlex.split(command), cwd=self.directory, text=True, capture_output=True, timeout=180)
        assert end.returncode == 0 or not check, f"{command}\n{end.stdout}{end.stderr}"
        return end.stdout

    def spawn(self, command: str, log: str) -> subprocess.Popen[bytes]:
        with (self.directory / f"{log}.log").open("a") as file:
            self.children.append(subprocess.Popen(shlex.split(command), cwd=self.directory, stdout=file, stderr=file))
        return self.children[-1]

    def picored(self, number: int, words: str) -> str:
        return self.run(f"picored {words} --config web{number}/picored.toml")

    def status(self, number: int) -> Any:
        return json.loads(self.run(f"picored status --json --socket web{number}/admin.sock", check=False) or "{}")

    def handler(self, number: int) -> Any:
        return self.status(number).get("handlers", [{}])[0]

    def last_text(self, number: int) -> str:
        return str((self.handler(number).get("last") or {}).get("text", ""))

    def wait_for_run(self, number: int, text: str) -> None:
        """Waits for a new run that says this."""
        before = self.handler(number).get("last")

        def has_run() -> bool:
            last = self.handler(number).get("last")
            return bool(last and last != before and text in last["text"])

        wait_for(f"a run on web{number} that says: {text}", has_run)

    def start_all(self, section: str) -> list[int]:
        """Returns the servers with the leader first. In the section, HOME stands for each server's directory."""
        self.run("picored keygen --out key")
        for number in SERVERS:
            home = self.home(number)
            home.mkdir()
            own = section.replace("/etc/picored", str(self.directory)).replace("HOME", str(home))
            (home / "picored.toml").write_text(CONFIG.format(number=number, home=home) + own)
            (home / "nginx.conf").write_text(NGINX.format(number=number, home=home))
            (home / "health").touch()
            self.start_nginx(number)
            self.start(number)

        wait_for("three members", lambda: all(len(self.status(it).get("members", [])) == 3 for it in SERVERS))
        wait_for("a leader", lambda: self.status(1)["leader"])
        leader = self.status(1)["leader"]["name"]
        return sorted(SERVERS, key=lambda number: f"web{number}" != leader)

    def start(self, number: int) -> None:
        self.daemons[number] = self.spawn(f"picored run --config {self.home(number)}/picored.toml", f"web{number}")

    def kill(self, number: int) -> None:
        self.daemons[number].kill()
        self.daemons[number].wait()

    def start_nginx(self, number: int) -> None:
        self.run(f"nginx -p {self.home(number)} -e error.log -c nginx.conf")

    def kill_nginx(self, number: int) -> None:
        file = self.home(number) / "nginx.pid"
        os.kill(int(file.read_text()), signal.SIGKILL)
        file.unlink()

    def serves(self, number: int) -> bool:
        return " 200 " in self.run(f"curl --silent --head --noproxy * http://203.0.113.{number}/health", check=False)

    def close(self) -> None:
        for child in self.children:
            child.kill()
            child.wait()
        for number in SERVERS:
            with suppress(FileNotFoundError, ProcessLookupError):
                self.kill_nginx(number)


@contextmanager
def new_site() -> Iterator[Site]:
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise SystemExit("a network namespace needs root")
    ip("link set lo up")
    for number in SERVERS:
        ip(f"address add 203.0.113.{number}/32 dev lo")

    os.umask(0o077)
    with tempfile.TemporaryDirectory(prefix="picored-") as directory:
        site = Site(Path(directory))
        try:
            yield site
        except Exception:
            for log in sorted(site.directory.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-12:], sep="\n  ")
            raise
        finally:
            site.close()
