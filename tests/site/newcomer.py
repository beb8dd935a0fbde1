#!/usr/bin/env python3
"""Adds a backup with the script of `join-script --backup`, under systemd and at first behind a closed port 7946.

Usage: PICORED=target/debug/picored tests/site/newcomer.py

The machines and the first steps are those of two_servers.py.
"""

from internet import Internet
from machines import USER, network, report, wait_for
from tutorial import prepare
from two_servers import answer_init, commands

CLOSE_PORT = "nft 'table inet closed { chain in { type filter hook input priority 0; th dport 7946 drop; }; }'"
MARK = "/var/lib/picored/newcomer"


def main() -> None:
    _, install, init, start, join_script, join, *_ = (command for command, _ in commands())
    with network() as lan:
        internet = Internet(lan)
        computer = internet.boot("computer", 100)
        web1, web2 = servers = [internet.boot(f"web{number}", number) for number in (1, 2)]
        prepare(internet, computer, servers)

        computer.run(install, USER)
        answer_init(internet, computer, init)
        computer.run(start, USER)
        computer.run(join_script.replace("--name", "--backup --name"), USER)
        web1.run(CLOSE_PORT)

        # The script waits several times as long as a server that may act alone.
        said = computer.attempt(join, USER).stdout
        assert "has not joined" in said and "changes nothing until one of its seeds" in " ".join(said.split()), said
        assert internet.record() == [web1.ipv4]
        report("the backup published nothing behind the closed port")

        web1.run("nft delete table inet closed")
        assert f"{web2.ipv4} has joined" in computer.run(join, USER)
        wait_for("the backup is on standby", lambda: "1 on standby" in web1.attempt("picored status").stdout)
        wait_for("the mark is gone", lambda: not web2.succeeds(f"test -e {MARK}"))
        assert internet.record() == [web1.ipv4]
        report("the backup joined, and stayed out of DNS")

        assert "systemctl disable picored" in web2.run("picored leave --now")
        web1.unplug()
        web2.run("systemctl stop picored && rm -r /var/lib/picored && systemctl start picored")
        wait_for("the backup is in DNS", lambda: web2.ipv4 in internet.record())
    report("without its state directory, the backup did not wait for the dead primary")


if __name__ == "__main__":
    main()
