#!/usr/bin/env python3
"""Upgrades a running standby from the script of 0.9.0, one server after the other, while a visitor counts the writes.

Usage: PICORED=target/debug/picored tests/site/standby_upgrade.py active|standby

The argument names the server that gets the new script first. The site is Gitea with PostgreSQL, and keeps its old config.
"""

import argparse
import subprocess

from database_applications import Gitea
from internet import Internet
from machines import USER, Machine, network, wait_for
from pages import ROOT
from standby import FORCE, SET_UP, STATUS, join
from standby_databases import DatabaseSite

RELEASE = "a3e492976481ff023b850fcaa1d5afee91ec7443"
PROGRAM, CONFIG = "/usr/local/bin/standby", "/etc/standby.conf"
NEW_SCRIPT = "/mnt/recipes/standby.sh"


def released(name: str) -> str:
    return subprocess.check_output(["git", "show", f"{RELEASE}:examples/recipes/{name}"], cwd=ROOT, text=True)


def set_up_release(site: DatabaseSite) -> None:
    site.active.run(f"cat > {PROGRAM}", stdin=released("standby.sh"))
    site.active.write(CONFIG, released("standby.conf"))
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


def force_from_old_copy(site: DatabaseSite) -> None:
    """The standby gets the new script, and needs the old script's copy before it has made one of its own."""
    old, copied = site.active, site.copy_by_hand()
    install_new_script(site.standby)
    old.unplug()
    site.take_over(FORCE)
    site.active.run("systemctl start standby-copy.timer")
    site.internet.wait_for_record(site.active)

    old.plug_in()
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


def finish_upgrade(site: DatabaseSite) -> None:
    invocation = f"systemctl show --value --property InvocationID {site.service}"
    before = site.active.run(invocation)
    site.active.run(SET_UP, USER)
    assert site.active.run(invocation) == before, "the upgrade has restarted the application"
    site.standby.run(f"cmp {NEW_SCRIPT} {PROGRAM}")

    copy_twice(site)
    site.take_over()
    site.verify("set-up, and a switchover with the new script on both servers")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first", choices=["active", "standby"])
    first = parser.parse_args().first

    with network() as lan:
        site = DatabaseSite(Internet(lan), Gitea())
        set_up_release(site)
        configs = [it.run(f"cat {CONFIG}") for it in site.reader.servers]

        if first == "active":
            install_new_script(site.active)
            switch_there_and_back(site)
        else:
            force_from_old_copy(site)
            switch_there_and_back(site)
            # Both servers now have the new script, but only the files that the old `set-up` wrote.
            install_new_script(site.standby)
            copy_twice(site)

        finish_upgrade(site)
        assert [it.run(f"cat {CONFIG}") for it in site.reader.servers] == configs


if __name__ == "__main__":
    main()
