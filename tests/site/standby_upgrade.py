#!/usr/bin/env python3
"""Upgrades a running standby from the script of an earlier release, while a visitor counts the writes.

Usage: PICORED=target/debug/picored tests/site/standby_upgrade.py active|standby|both

`active` and `standby` name the server that gets the new script first, and `both` types the page's commands.
The site is Gitea with PostgreSQL, and keeps its old config.
"""

import argparse
import subprocess

from database_applications import Gitea
from internet import Internet
from machines import USER, Machine, network, wait_for
from pages import ROOT
from standby import FORCE, SET_UP, STATUS, TAKE_OVER, UNBLOCK, UPGRADE, block, join, refuses
from standby_databases import DatabaseSite

PROGRAM, CONFIG = "/usr/local/bin/standby", "/etc/standby.conf"
NEW_SCRIPT = "/mnt/recipes/standby.sh"
INDEX = "/var/lib/gitea/data/indexers"


def released(version: str, name: str) -> str:
    commit = (ROOT / "contrib/released.txt").read_text().split(f"\n{version} ")[1].split()[0]
    return subprocess.check_output(["git", "show", f"{commit}:examples/recipes/{name}"], cwd=ROOT, text=True)


def last_release_with_other(*names: str) -> str:
    """The newest release in which one of these recipes differs. An upgrade from an equal script would test nothing."""
    lines = (ROOT / "contrib/released.txt").read_text().splitlines()
    for version in reversed([line.split()[0] for line in lines if not line.startswith("#")]):
        if any(released(version, name) != (ROOT / "examples/recipes" / name).read_text() for name in names):
            return version
    raise AssertionError(f"all releases have the present {names}")


def set_up_release(site: DatabaseSite, version: str) -> None:
    site.active.run(f"cat > {PROGRAM}", stdin=released(version, "standby.sh"))
    site.active.write(CONFIG, released(version, "standby.conf"))
    site.configure(SERVICE="gitea", DATA="(/var/lib/gitea /etc/gitea)", DATABASE="postgresql:gitea")
    join(site)


def install_new_script(server: Machine) -> None:
    assert not server.succeeds(f"cmp {NEW_SCRIPT} {PROGRAM}"), f"{server.name} has the new script already"
    server.run(f"install {NEW_SCRIPT} {PROGRAM}")


def copy_twice(site: DatabaseSite) -> None:
    """The second copy builds on the first one."""
    for _ in range(2):
        site.writer.wait_for_writes()
        expected = set(site.writer.acknowledged) - site.left_behind
        site.standby.run("standby copy")
        assert expected <= site.copied(), "the copy lacks writes from before it began"

    site.active.run("systemctl start standby-copy")
    wait_for("the status is OK", lambda: site.active.succeeds(STATUS))


def copy_at_rest(site: DatabaseSite) -> set[str]:
    """Like copy_by_hand. The old script copies in one pass, and Gitea may not start if its index has changed meanwhile."""
    site.standby.run("systemctl stop standby-copy.timer standby-copy")
    site.active.run(block("ip saddr 203.0.113.200"))
    wait_for("the index rests", lambda: not site.active.attempt(f"find {INDEX} -newermt '-10 seconds'").stdout)
    site.standby.run("standby copy")
    site.active.run(UNBLOCK)

    for _ in range(5):
        site.writer.wait_for_writes()
    return site.copied()


def force_from_old_copy(site: DatabaseSite) -> None:
    """The standby gets the new script, and needs the old script's copy before it has made one of its own."""
    old, copied = site.active, copy_at_rest(site)
    install_new_script(site.standby)
    old.unplug()
    site.take_over(FORCE)
    site.active.run("systemctl start standby-copy.timer")
    site.internet.wait_for_record(site.active)

    old.plug_in()
    wait_for("the link works again", lambda: old.succeeds(f"ssh {site.active.ipv4} true"))
    old.run("standby copy")
    assert not old.succeeds(f"systemctl is-active {site.service}"), "the old server has not stepped down"

    missing = site.missing()
    assert copied and missing.isdisjoint(copied), "only writes after the last copy may be missing"
    assert missing <= site.application.stored(old, site.application.data)
    site.left_behind |= missing
    site.verify(f"a forced takeover from the old script's copy, apart from {len(missing)} later writes")


def switch_there_and_back(site: DatabaseSite) -> None:
    for event in ["a switchover to the old script", "a switchover to the new script"]:
        copy_twice(site)
        site.take_over()
        site.verify(event)


def upgrade(site: DatabaseSite, commands: str) -> None:
    invocation = f"systemctl show --value --property InvocationID {site.service}"
    before = site.active.run(invocation)
    site.active.run(commands, USER)
    assert site.active.run(invocation) == before, "the upgrade has restarted the application"
    site.standby.run(f"cmp {NEW_SCRIPT} {PROGRAM}")
    copy_twice(site)


def upgrade_with_accepted_data(site: DatabaseSite) -> None:
    """The script of 0.11.0 accepts a difference and the data of Redis without asking."""
    site.active.write("/etc/nginx/conf.d/uploads.conf", "client_max_body_size 50m;\n")
    site.active.run("systemd-run --working-directory /var/lib/redis redis-server")
    wait_for("Redis runs", lambda: site.active.succeeds("redis-cli ping"))
    site.active.run(SET_UP, USER)
    copy_twice(site)

    site.active.run(UPGRADE, USER)
    refuses(site.standby, TAKE_OVER, "--leave-behind /var/lib/redis")
    wait_for("the alert", lambda: "Redis" in site.standby.attempt("picored why standby-copy").stdout, 300)
    status = site.active.run("standby status")
    assert "accepted: /etc/nginx/conf.d/uploads.conf" in status and status.count("problem:") == 1, status
    upgrade(site, f"{SET_UP.strip()} --leave-behind /var/lib/redis")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first", choices=["active", "standby", "both"])
    first = parser.parse_args().first

    with network() as lan:
        site = DatabaseSite(Internet(lan), Gitea())
        set_up_release(site, "0.11.0" if first == "both" else last_release_with_other("standby.sh"))
        configs = [it.run(f"cat {CONFIG}") for it in site.reader.servers]

        if first == "both":
            upgrade_with_accepted_data(site)
        elif first == "active":
            install_new_script(site.active)
            switch_there_and_back(site)
            upgrade(site, SET_UP)
        else:
            force_from_old_copy(site)
            switch_there_and_back(site)
            # Both servers now have the new script, but only the files that the old `set-up` wrote.
            install_new_script(site.standby)
            copy_twice(site)
            upgrade(site, SET_UP)

        site.take_over()
        site.verify("set-up, and a switchover with the new script on both servers")
        assert [it.run(f"cat {CONFIG}") for it in site.reader.servers] == configs


if __name__ == "__main__":
    main()
