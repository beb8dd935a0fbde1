#!/usr/bin/env python3
"""Runs the manual's tasks with the real Ansible, against three daemons.

Usage: PICORED=target/debug/picored tests/site/playbooks.py

A server is a set of namespaces with its own /etc, /run and /var/lib, and all share the loopback of a private network.
Ansible enters them through its shell. PowerDNS's API and the website are imitations, and an init script stands in for
systemd. Needs root.
"""

import ctypes
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
import threading
from pathlib import Path
from socketserver import ThreadingTCPServer

from machines import CLONE_NEWNET, PATH, ip, report, wait_for
from pages import sections
from proxies import BOOT, PICORED, Services

# The first block installs the package, which .ci/new-server.sh tests under systemd.
_, CONFIGURE, ROLL = sections("docs/other-installs.md")["One config for all servers"].blocks("yaml")
[SYNC] = sections("docs/handlers.md")["Configuration management"].blocks("yaml")
NAMES = ["web1", "web2", "web3"]

CONFIG = """
[cluster]
name = "site"
seeds = ["127.0.0.1:7946", "127.0.0.2:7946", "127.0.0.3:7946"]
expect = 3

[governor]
flap_hold = "0s"

[[handler]]
name = "dns"
provider = "powerdns"
api = "http://127.0.0.1:8081"
zone = "example.org"
record = "www"
ttl = 1
token_file = "/etc/token"
"""
# The default interval is longer than a change takes, so only a new check can keep a broken server out.
DROP_IN = """
[node]
bind = "127.0.0.{{ number }}:7946"
{{ node | default("") }}

[[app]]
name = "www"
publish = ["11.0.0.{{ number }}"]
check = { http = "http://127.0.0.1:8081/health/{{ inventory_hostname }}" }
retry_interval = "200ms"
{{ more | default("") }}
"""
# The handler then does not know which application to publish.
SECOND_APP = '[[app]]\nname = "blog"\npublish = ["11.0.0.1"]\ncheck = { tcp = "127.0.0.1:8081" }'
INIT_SCRIPT = """#!/bin/sh
exec >> "@LAB/$(hostname).log" 2>&1
case $1 in
status) test -e /run/picored.pid ;;
stop) kill -USR1 "$(cat /run/picored.pid)"; flock /run/picored.lock rm /run/picored.pid ;;
start) setsid -f flock /run/picored.lock sh -c 'echo $$ > /run/picored.pid; exec @LAB/picored run' ;;
restart) $0 stop; $0 start ;;
esac
"""
# The handler shows whether the play runs Ansible's handlers before the server returns.
CHANGE = """
- uri: { url: "http://127.0.0.1:8081/install/{{ inventory_hostname }}/{{ release }}" }
  changed_when: true
  notify: restart
"""
HANDLERS = """  handlers:
    - name: restart
      uri: { url: "http://127.0.0.1:8081/restart/{{ inventory_hostname }}/{{ release }}" }
"""


def published() -> list[str]:
    return sorted(f"web{address[-1]}" for address in Services.addresses())


class Website(Services):
    """Adds the servers' checks, and the steps of a change. The release `bad` fails its checks, and `typo` its task."""

    broken: set[str] = set()
    # Each step with its server and the record at that time.
    steps: list[tuple[str, str, list[str]]] = []
    writes: list[list[str]] = []

    def do_GET(self) -> None:
        match self.path.split("/")[1:]:
            case ["health", server]:
                self.answer(502 if server in self.broken else 200)
            case ["install" | "restart" as step, server, release]:
                self.steps.append((step, server, published()))
                if step == "restart":
                    (self.broken.add if release == "bad" else self.broken.discard)(server)
                self.answer(404 if release == "typo" else 200)
            case _:
                super().do_GET()

    def do_PATCH(self) -> None:
        super().do_PATCH()
        self.writes.append(published())


def on(server: str, script: str) -> str:
    result = subprocess.run([f"./{server}.sh", "-ec", script], capture_output=True, text=True)
    assert result.returncode == 0, f"{server}: {script}\n{result.stdout}{result.stderr}"
    return result.stdout


def write(name: str, text: str) -> None:
    Path(name).write_text(text)
    Path(name).chmod(0o755 if text.startswith("#!") else 0o644)


def boot(server: str) -> None:
    pid = subprocess.Popen(["unshare", "--mount", "--uts", "sh", "-ec", BOOT, "-", server, f"{server}.booted"]).pid
    wait_for(f"{server} boots", Path(f"{server}.booted").exists)
    write(f"{server}.sh", f'#!/bin/sh\nexec nsenter --mount --uts --target={pid} --wd="$LAB" /bin/sh "$@"\n')
    drop_in = DROP_IN.replace("{{ number }}", server[-1]).replace("{{ inventory_hostname }}", server)
    write("first.toml", re.sub("{{.*}}", "", drop_in))
    on(
        server,
        """
        cp picored.toml /etc/; cp init-script /etc/init.d/picored; install -D -m 644 first.toml /etc/picored.d/local.toml
        umask 077; echo a-token-for-this-test > /etc/token; mkdir /var/lib/picored
        [ ! -e state.tar ] || tar -xf state.tar -C /var/lib/picored
        /etc/init.d/picored start
        """,
    )
    has_compiled = "picored handler list --json 2> /dev/null | grep -c '\"ready\"' || true"
    wait_for(f"{server} has its handler", lambda: on(server, has_compiled).strip() != "0")
    # Saves the next servers a compilation.
    on(server, "tar -cf state.tar -C /var/lib/picored cache node.key")


def play(book: str, *flags: str, fails_with: str = "", **variables: str) -> str:
    """Runs a playbook, which must succeed unless it has to fail with this text. Returns its output."""
    Website.steps.clear()
    Website.writes.clear()
    command = ["ansible-playbook", "--inventory=hosts", f"--extra-vars={json.dumps(variables)}", *flags, book]
    result = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert result.returncode == (2 if fails_with else 0) and fails_with in result.stdout, result.stdout
    return result.stdout


def maintained() -> list[str]:
    members = json.loads(on("web1", "picored status --json"))["members"]
    return [it["name"] for it in members if it["apps"][0]["state"] == "maintenance"]


def configure() -> None:
    def state() -> str:
        return on("web1", "cat /etc/picored.d/local.toml /run/picored.pid")

    before, tags = state(), 'tags = { zone = "a" }'
    assert "changed=1" in play("configure.yml", "--check", "--limit=web1", node=tags)
    play("configure.yml", "--limit=web1", more=SECOND_APP, fails_with="has warnings")
    assert state() == before
    report("--check changes nothing, and a drop-in with which a handler cannot work is not installed")

    pid = on("web1", "cat /run/picored.pid")
    assert "changed=2" in play("configure.yml", "--limit=web1", node=tags)
    assert '"zone"' in on("web1", "picored status --json") and state().endswith(pid)
    play("configure.yml", "--limit=web1", node="drain_on_term = true")
    wait_for("the daemon is back", lambda: "nothing has changed" in on("web1", "picored reload --dry-run || true"), 30)
    assert not state().endswith(pid)
    report("a change is reloaded, and the daemon is restarted only if that cannot apply it")

    assert "changed=0" in play("sync.yml", "--limit=web1")
    on("web3", """echo 'app = "typo"' >> /etc/picored.toml""")
    play("configure.yml", "--check", "--limit=web3", fails_with="handler dns")
    assert "handler dns: changed" in on("web3", "picored reload --dry-run")
    play("sync.yml", "--limit=web3", fails_with="handler dns")
    on("web3", "cp picored.toml /etc/; picored reload")
    report("a warning about another file fails the tasks too")


def roll() -> None:
    def steps(*servers: str) -> list[tuple[str, str, list[str]]]:
        return [(step, it, sorted(set(NAMES) - {it})) for it in servers for step in ("install", "restart")]

    play("roll.yml", "--check", release="v2")
    assert (Website.steps, Website.writes, maintained()) == ([], [], [])
    report("--check drains nothing")

    play("roll.yml", release="typo", fails_with="404")
    assert (Website.steps, maintained()) == (steps("web1")[:1], ["web1"]), Website.steps
    play("impatient.yml", release="bad", fails_with="FAILED - RETRYING")
    assert Website.steps == steps("web1") and not any("web1" in it for it in Website.writes), Website.writes
    report("a failed task and a bad release stop the play at the first server, which stays out of DNS")

    play("roll.yml", release="v2")
    assert (Website.steps, maintained()) == (steps(*NAMES), []), Website.steps
    wait_for("all are published", lambda: published() == NAMES)
    report("the next run repairs that server, and changes each one while only the other two are in DNS")

    Website.broken.update(["web2", "web3"])
    wait_for("web1 is the last one", lambda: published() == ["web1"])
    play("roll.yml", release="v3", fails_with="healthy on no other server")
    assert (Website.steps, maintained(), published()) == ([], [], ["web1"])
    report("the last healthy server is left alone")


def drill(lab: Path) -> None:
    assert shutil.which("ansible-playbook"), "Ansible is missing: run .ci/install"
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this test needs root"
    ip("link set lo up")
    threading.Thread(target=ThreadingTCPServer(("127.0.0.1", 8081), Website).serve_forever, daemon=True).start()
    os.chdir(lab)
    os.umask(0o022)
    os.environ.clear()
    os.environ.update(PATH=f"{lab}:{PATH}", LAB=str(lab), HOME=str(lab), LC_ALL="C.UTF-8")
    Path("picored").symlink_to(PICORED)
    hosts = "".join(f"{it} number={it[-1]} ansible_shell_executable={lab}/{it}.sh\n" for it in NAMES)
    files = {
        "ansible.cfg": f"[defaults]\ngathering = explicit\nremote_tmp = {lab}/tmp\n[connection]\npipelining = true\n",
        "hosts": f"[web]\n{hosts}[web:vars]\nansible_connection=local\nansible_python_interpreter=/usr/bin/python3\n",
        "picored.toml": CONFIG,
        "local.toml.j2": DROP_IN,
        "init-script": INIT_SCRIPT.replace("@LAB", str(lab)),
        "change.yml": CHANGE,
        "configure.yml": "- hosts: web\n  tasks:\n" + textwrap.indent(CONFIGURE, "    "),
        "sync.yml": "- hosts: web\n  tasks:\n" + textwrap.indent(SYNC, "    "),
        "roll.yml": ROLL + HANDLERS,
        "impatient.yml": re.sub(r"retries: \d+", "retries: 1", ROLL) + HANDLERS,
    }
    for name, text in files.items():
        write(name, text)
    for server in NAMES:
        boot(server)
    wait_for("all are published", lambda: published() == NAMES)
    report("three servers are in DNS")
    configure()
    roll()


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        drill(Path(sys.argv[2]))
    else:
        with tempfile.TemporaryDirectory() as directory:
            # All processes end with the first one in this namespace.
            apart = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
            if subprocess.run([*apart, sys.executable, "-B", __file__, "--inside", directory]).returncode != 0:
                subprocess.run("tail -n 20 *.log | cut -c 1-300", shell=True, cwd=directory)
                sys.exit(1)
