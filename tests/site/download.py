#!/usr/bin/env python3
"""Sets up two empty servers from the files of a release, up to a passed drill. Then upgrades one, and adds a third.

Usage: PICORED=target/picored-x86_64 tests/site/download.py FOLDER

FOLDER is what contrib/release has made for the address http://203.0.113.254. The commands are those of docs/two-servers.md,
with the installer in place of the build and the copy.
"""

import shutil
import sys
from pathlib import Path

from internet import Internet
from machines import USER, Machine, network, report, wait_for
from tutorial import prepare
from two_servers import answer_init, commands

INSTALL = "ssh 203.0.113.1 'curl -fsSL http://203.0.113.254/install.sh | sudo sh'"
MAX_COMMANDS = 7
FIREWALL = """
table inet closed {
    chain input {
        type filter hook input priority 0
        meta l4proto { tcp, udp } th dport 7946 ip saddr 203.0.113.3 drop
    }
}
"""


def serve(internet: Internet, folder: Path) -> None:
    shutil.copytree(folder, internet.lan.shared / "release")
    internet.machine.run("systemd-run --service-type=forking busybox httpd -h /mnt/release")


def set_up(internet: Internet, computer: Machine) -> None:
    _build, _copy, *rest = [command for command, _ in commands()]
    for count, command in enumerate([INSTALL, *rest][:MAX_COMMANDS], start=1):
        report(command)
        if command.endswith("picored init"):
            answer_init(internet, computer, command)
        else:
            print(computer.run(command, USER))

        if command.endswith("picored drill"):
            report(f"{count} commands led to a passed drill")
            return
    raise AssertionError(f"there is no drill among the first {MAX_COMMANDS} commands")


def join_after_failures(computer: Machine, web1: Machine, web3: Machine) -> None:
    """One script meets a wrong processor, a program that does not run, and a closed port, and succeeds after the repairs."""

    def fails_with(reason: str) -> None:
        result = computer.attempt("sh join.sh", USER)
        assert result.returncode != 0 and reason in result.stdout, result.stdout
        report(result.stdout)

    computer.run(f"ssh {web1.ipv4} sudo picored join-script {web3.ipv4} --name web3 > join.sh", USER)
    web3.run("install /dev/stdin /usr/local/bin/uname", stdin="#!/bin/sh\necho riscv64\n")
    fails_with("has the processor riscv64")

    web3.run("rm /usr/local/bin/uname; mount -t tmpfs -o noexec none /usr/local/bin")
    fails_with("does not run on the new server")
    assert web3.run("find /etc /usr/local/bin -name '*picored*'; umount /usr/local/bin") == ""

    web1.run("nft -f -", stdin=FIREWALL)
    fails_with("port 7946 is open")

    web1.run("nft delete table inet closed")
    assert f"{web3.ipv4} has joined" in computer.run("sh join.sh", USER)


def main() -> None:
    with network() as lan:
        internet = Internet(lan)
        serve(internet, Path(sys.argv[1]))
        computer = internet.boot("computer", 100)
        web1, _, web3 = servers = [internet.boot(f"web{number}", number) for number in (1, 2, 3)]
        prepare(internet, computer, servers)

        set_up(internet, computer)
        wait_for("the status has the drill", lambda: "drill of web1: passed" in web1.run("picored status"))

        assert "until you restart it" in computer.run(INSTALL, USER)
        web1.run("systemctl restart picored")

        join_after_failures(computer, web1, web3)
        internet.wait_for_record(*servers)
    report("the installer replaced a running program, and a third server joined after three failures")


if __name__ == "__main__":
    main()
