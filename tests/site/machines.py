"""Throwaway machines on a network of their own, each with a real systemd that .ci/boot starts.

The network has no route out. Machine N has the addresses 203.0.113.N and 2001:db8::N, and asks machine 254 for DNS.
All machines end when the test does, however it ends. Needs root.
"""

import ctypes
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from pages import ROOT

T = TypeVar("T")
CLONE_NEWNET = 0x40000000
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
USER = "anna"
STARTED = time.monotonic()

# Keeps the machine up until the test closes the pipe. A whole site lives longer than the scripts in .ci/units.
BOOT = """
mkdir /etc/systemd/system/script.service.d
printf '[Service]\\nRuntimeMaxSec=infinity\\n' > /etc/systemd/system/script.service.d/longer.conf
systemctl daemon-reload
exec < /mnt/running
hostname "$1"
touch "/mnt/$1.booted"
cat
"""


def report(text: str) -> None:
    print(f"{time.monotonic() - STARTED:4.0f} s  {text}", flush=True)


def wait_for(what: str, condition: Callable[[], object], seconds: float = 180) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds} s for: {what}"
        time.sleep(0.25)


def on_each(items: Iterable[T], work: Callable[[T], object]) -> None:
    """Works on all items at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, items))


def ip(arguments: str) -> None:
    subprocess.run(["ip", *arguments.split()], check=True)


def first_child(pid: int) -> int:
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])


class Machine:
    """A copy of this machine's root, with the user `anna`, who may use sudo."""

    def __init__(self, name: str, number: int, shared: Path) -> None:
        self.name, self.number = name, number
        self.ipv4, self.ipv6 = f"203.0.113.{number}", f"2001:db8::{number}"
        self.shared = shared
        self.start()

    def start(self) -> None:
        name, number, shared = self.name, self.number, self.shared
        (shared / f"{name}.booted").unlink(missing_ok=True)
        self.boot = subprocess.Popen([ROOT / ".ci/boot", shared, name], stdin=subprocess.PIPE, text=True)
        assert self.boot.stdin
        with self.boot.stdin as script:
            script.write(BOOT)
        wait_for(f"{name} boots", lambda: (shared / f"{name}.booted").exists() or self.boot.poll() is not None)
        assert self.boot.poll() is None, f"{name} did not boot"
        # .ci/boot starts timeout, which starts unshare, which starts systemd.
        self.systemd = first_child(first_child(first_child(self.boot.pid)))
        assert Path(f"/proc/{self.systemd}/comm").read_text() == "systemd\n"
        ip(f"link add port{number} up master lan type veth peer name eth0 netns {self.systemd}")
        self.run(f"""
            ip link set lo up
            ip address add {self.ipv4}/24 dev eth0
            ip address add {self.ipv6}/64 dev eth0 nodad
            ip link set eth0 up
            rm -rf /etc/resolv.conf /etc/letsencrypt/*/ /var/lib/caddy/.[a-z]* /etc/picored.d
            # Each ssh command would run this machine's version managers, which can take a second.
            rm -f /root/.bashrc
            echo 'nameserver 203.0.113.254' > /etc/resolv.conf
            echo '127.0.0.1 localhost {name}' > /etc/hosts
            useradd --create-home --shell /bin/bash --password '*' {USER}
            echo '{USER} ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/{USER}
        """)

    def command(self, script: str, user: str = "root") -> list[str]:
        """The command that runs a script in the user's home directory, until its first failure."""
        home = "/root" if user == "root" else f"/home/{user}"
        environment = ["env", "--ignore-environment", f"PATH={PATH}", f"HOME={home}", "LANG=C.UTF-8"]
        enter = ["nsenter", "--all", f"--target={self.systemd}"]
        become = ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", "env", f"--chdir={home}"]
        return [*environment, *enter, *become, "bash", "--norc", "-euo", "pipefail", "-c", script]

    def attempt(self, script: str, user: str = "root", stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.command(script, user),
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            umask=0o022,
        )

    def run(self, script: str, user: str = "root", stdin: str = "") -> str:
        result = self.attempt(script, user, stdin)
        assert result.returncode == 0, f"{self.name} failed with {result.returncode}:\n{script}\n{result.stdout}"
        return result.stdout

    def succeeds(self, script: str) -> bool:
        return self.attempt(script).returncode == 0

    def write(self, path: str, text: str) -> None:
        self.run(f"install -D -m 644 /dev/stdin {path}", stdin=text)

    def unplug(self) -> None:
        ip(f"link set port{self.number} down")

    def plug_in(self) -> None:
        ip(f"link set port{self.number} up")

    def power_off(self, directories: list[str]) -> None:
        """Ends all processes without warning, and keeps these directories for the next boot."""
        ip(f"link delete port{self.number}")
        self.run(f"""
            echo 1 > /sys/fs/cgroup/system.slice/cgroup.freeze
            until grep -q 'frozen 1' /sys/fs/cgroup/system.slice/cgroup.events; do sleep 0.1; done
            tar --create --format posix --numeric-owner --file /mnt/{self.name}.tar {" ".join(directories)}
        """)
        os.kill(self.systemd, signal.SIGKILL)
        self.boot.wait()

    def power_on(self, early_script: str) -> None:
        """Boots a new systemd with the kept directories, runs the script, and starts the enabled units."""
        self.start()
        self.run(f"tar --extract --numeric-owner --file /mnt/{self.name}.tar --directory /")
        self.run(f"{early_script}\nsystemctl daemon-reload; systemctl start multi-user.target timers.target")


class Network:
    def __init__(self, shared: Path) -> None:
        self.shared = shared
        self.machines: list[Machine] = []

    def boot(self, name: str, number: int) -> Machine:
        self.machines.append(Machine(name, number, self.shared))
        return self.machines[-1]


@contextmanager
def network() -> Iterator[Network]:
    """Moves this process to a new network. Its machines find $PICORED and examples/recipes in /mnt."""
    picored = Path(os.environ.get("PICORED", ROOT / "target/debug/picored"))
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this test needs root"
    ip("link add lan up type bridge")
    with tempfile.TemporaryDirectory() as directory:
        shared = Path(directory)
        shared.chmod(0o755)
        subprocess.run(["strip", "-o", shared / "picored", picored], check=True)
        subprocess.run(["cp", "-r", "--no-preserve=mode", ROOT / "examples/recipes", shared], check=True, umask=0o022)
        os.mkfifo(shared / "running")
        running = os.open(shared / "running", os.O_RDWR)
        lan = Network(shared)
        try:
            yield lan
        except AssertionError:
            for machine in lan.machines:
                print(f"== {machine.name}\n{machine.attempt('journalctl --no-pager --lines 30 | cut -c 1-400').stdout}")
            raise
        finally:
            os.close(running)
            for machine in lan.machines:
                machine.boot.wait()
