"""Two light hosts for the standby's script, which can be saved and put back in milliseconds.

The script, rsync and jq are real, and stand-ins/ has the other programs. Each host is an overlay of this machine's root
in its own mount namespace. The application's data is one file, to which each write appends a digit. Needs root.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

STAND_INS = Path(__file__).resolve().parent / "stand-ins"
ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "BASH_ENV": "/usr/local/bin/sleep.bash"}
SECONDS_BETWEEN_COMMANDS = 60

BOOT = """
    hostname "$1"
    mkdir upper work root
    mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work none root
    mount -t proc proc root/proc
    mount --rbind /dev root/dev
    mount --bind ../programs root/usr/local/bin
    mount --bind ../live/shared root/mnt
    mount --bind "../live/$1/srv" root/srv
    mount --bind "../live/$1/lib" root/var/lib
    mount --bind "../live/$1/run" root/run
    exec chroot root sh -c 'echo booted; exec cat'
"""


def enter_namespaces() -> Path:
    """Runs this program again without a network, so that all hosts end with it. Returns a directory in memory."""
    if os.getpid() != 1:
        unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        with tempfile.TemporaryDirectory() as directory:
            sys.exit(subprocess.call([*unshare, sys.executable, *sys.argv], env={**os.environ, "SCRATCH": directory}))

    os.umask(0o022)
    subprocess.run(["mount", "-t", "tmpfs", "none", os.environ["SCRATCH"]], check=True)
    return Path(os.environ["SCRATCH"])


def empty(*directories: Path) -> None:
    subprocess.run(["find", *directories, "-mindepth", "1", "-delete"], check=True)


def copy_contents(source: Path, target: Path) -> None:
    subprocess.run(["cp", "--archive", "--no-target-directory", source, target], check=True)


class Host:
    def __init__(self, pair: "Pair", name: str, address: str) -> None:
        self.pair, self.name, self.address = pair, name, address
        self.home = pair.directory / name
        self.files = pair.live / name
        self.mounts = [self.files / it for it in ["srv", "lib", "run"]]
        self.orders = self.files / "srv/shop/orders"
        self.running = pair.shared / "running" / name
        self.clock = pair.shared / f"{name}.clock"
        for directory in [self.home, *self.mounts]:
            directory.mkdir(parents=True)

        boot = ["unshare", "--mount", "--uts", "sh", "-ec", BOOT, "boot", name]
        self.process = subprocess.Popen(boot, cwd=self.home, env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdout and self.process.stdout.readline(), f"{name} did not boot"
        (pair.shared / f"{address}.pid").write_text(f"{self.process.pid}\n")
        self.clock.write_text(f"{int(time.time())}\n")

    def attempt(self, command: str) -> bool:
        for host in self.pair.hosts:
            host.move_clock(SECONDS_BETWEEN_COMMANDS)

        result = subprocess.run(
            ["nsenter", f"--target={self.process.pid}", "--mount", "--uts", "--root", "--wd", "sh", "-ec", command],
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
        )
        self.pair.transcript += f"{self.name}$ {command}\n{result.stdout}"
        return result.returncode == 0

    def run(self, command: str) -> None:
        assert self.attempt(command), f"the last command has failed:\n{self.pair.transcript}"

    def move_clock(self, seconds: int) -> None:
        self.clock.write_text(f"{int(self.clock.read_text()) + seconds}\n")

    def write(self, digit: str) -> None:
        assert self.running.exists(), f"the application does not run on {self.name}:\n{self.pair.transcript}"
        self.orders.parent.mkdir(exist_ok=True)
        with self.orders.open("a") as orders:
            orders.write(digit)

    def served(self) -> str:
        """The writes that a visitor finds, or `-` if the application does not run."""
        if not self.running.exists():
            return "-"
        return self.orders.read_text() if self.orders.exists() else "0"

    def stored(self) -> set[str]:
        """The writes that are anywhere on the disk."""
        return {digit for file in self.files.rglob(self.orders.name) for digit in file.read_text()}

    def lose_power(self) -> None:
        """Afterwards the host has booted as far as ssh, and has not yet tried to start the application."""
        self.running.unlink(missing_ok=True)
        empty(self.files / "run")

    def take_snapshot(self, name: str) -> None:
        copy_contents(self.files, self.home / name)

    def restore_snapshot(self, name: str) -> None:
        empty(*self.mounts)
        copy_contents(self.home / name, self.files)
        self.lose_power()


class Pair:
    def __init__(self, directory: Path, script: Path) -> None:
        self.directory = directory
        self.live = directory / "live"
        self.shared = self.live / "shared"
        self.transcript = ""

        (self.shared / "running").mkdir(parents=True)
        shutil.copytree(STAND_INS, directory / "programs")
        subprocess.run(["install", script, directory / "programs/standby"], check=True)

        self.a = Host(self, "a", "203.0.113.1")
        self.b = Host(self, "b", "203.0.113.2")
        self.hosts = [self.a, self.b]
        self.point_dns_to(self.a)

    def other(self, host: Host) -> Host:
        return self.b if host is self.a else self.a

    def cut_link(self) -> None:
        self.transcript += "(the link is cut)\n"
        (self.shared / "cut").touch()

    def repair_link(self) -> None:
        self.transcript += "(the link works)\n"
        (self.shared / "cut").unlink(missing_ok=True)

    def is_cut(self) -> bool:
        return (self.shared / "cut").exists()

    def point_dns_to(self, host: Host | None) -> None:
        """Without a host, neither the resolver nor the provider answers."""
        (self.shared / "dns").write_text(f"{host.address} STREAM\n" if host else "")
        (self.shared / "provider").write_text(host.name if host else "")

    def hide_behind_cdn(self, host: Host | None) -> None:
        """The resolver names neither host. The provider's record has this one, or the provider is down."""
        self.point_dns_to(host)
        (self.shared / "dns").write_text("198.51.100.1 STREAM\n")

    def had_overlap(self) -> bool:
        """Whether the application has started while it ran on the other host, and the link worked."""
        return (self.shared / "overlap").exists()

    def served(self) -> str:
        return f"{self.a.served()}/{self.b.served()}"

    def stored(self) -> set[str]:
        return self.a.stored() | self.b.stored()

    def save(self, name: str) -> None:
        copy_contents(self.live, self.directory / name)

    def is_saved(self, name: str) -> bool:
        return (self.directory / name).exists()

    def load(self, name: str) -> None:
        empty(self.shared, *self.a.mounts, *self.b.mounts)
        copy_contents(self.directory / name, self.live)
        self.transcript = ""
