#!/usr/bin/env python3
"""Takes a standby through ten rounds of planned work and accidents, while a visitor records each acknowledged write.

Usage: PICORED=target/debug/picored tests/site/standby_rounds.py

The site may lose only writes from before a forced takeover that the copy did not have. The visitor writes to both servers
all the time, whatever DNS says. The site begins with the script of an earlier release.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from internet import Internet
from machines import USER, Machine, network, report, wait_for
from standby import FORCE, PRINT, STATE, UNBLOCK, UPGRADE, Site, block, join
from standby_upgrade import PROGRAM, last_release_with_other, released
from writers import Radicale

# The manual gives a server this long to notice that it is cut off.
OUTAGE_SECONDS = 120


def copy(site: Site) -> None:
    site.standby.run(f"standby copy; test -e {STATE}/copy/term")


def switchover(site: Site) -> None:
    site.take_over()


def upgrade(site: Site) -> None:
    site.active.run(UPGRADE, USER)
    site.standby.run(f"{PRINT}standby.sh | cmp {PROGRAM}")


def reboot(site: Site, *servers: Machine) -> None:
    for server in servers:
        # Radicale may be in the middle of a write, which the test's copy of the disk must not tear.
        server.run(f"systemctl stop {site.service}")
        site.power_off(server)
    for server in servers:
        site.power_on(server)


def reboot_of_the_active(site: Site) -> None:
    reboot(site, site.active)


def reboot_of_the_standby(site: Site) -> None:
    reboot(site, site.standby)


def reboot_of_both(site: Site) -> None:
    reboot(site, site.active, site.standby)


@contextmanager
def forced_takeover(site: Site) -> Iterator[None]:
    """Takes over from the server that the body makes fail."""
    copy(site)
    site.writer.wait_for_writes()
    yield

    before = set(site.writer.acknowledged)
    # The timer may have made a later copy.
    site.standby.run("systemctl stop standby-copy")
    not_copied = before - site.copied() - site.left_behind
    site.take_over(FORCE)
    site.left_behind |= not_copied & site.missing()
    site.verify(f"a forced takeover, apart from {len(not_copied)} writes that the copy lacked")


def death(site: Site) -> None:
    with forced_takeover(site):
        site.power_off(site.active)


def death_and_return(site: Site) -> None:
    death(site)
    site.power_on(site.standby)


def death_and_return_without_the_link(site: Site) -> None:
    death(site)
    site.power_on(site.standby, block(f"ip saddr {site.active.ipv4}"))
    time.sleep(30)
    site.standby.run(UNBLOCK)


def outage_and_return(site: Site) -> None:
    with forced_takeover(site):
        site.active.unplug()
        end = time.monotonic() + OUTAGE_SECONDS
    time.sleep(max(0, end - time.monotonic()))
    site.standby.plug_in()
    wait_for("the old server steps down", lambda: "(this server): standby" in site.standby.run("standby status"))


ROUNDS: list[list[Callable[[Site], None]]] = [
    [switchover, upgrade],
    [outage_and_return],
    [reboot_of_the_active, switchover],
    [death_and_return, upgrade],
    [switchover, reboot_of_the_standby],
    [death_and_return_without_the_link],
    [upgrade, reboot_of_both],
    [outage_and_return, switchover],
    [death_and_return, reboot_of_the_active],
    [upgrade, switchover],
]


def main() -> None:
    with network() as lan:
        site = Site(Internet(lan), Radicale())
        site.writer.pause = 1
        site.active.run(f"cat > {PROGRAM}", stdin=released(last_release_with_other("standby.sh"), "standby.sh"))
        join(site)
        for number, events in enumerate(ROUNDS, 1):
            for event in events:
                event(site)
                site.verify(f"round {number}, {event.__name__}")
                wait_for("the link works", lambda: site.standby.succeeds(f"ssh {site.active.ipv4} true"))

        assert site.left_behind, "the forced takeovers should have come after writes that the copy lacked"
        count = len(site.writer.acknowledged)
        report(f"{len(site.left_behind)} of {count} writes are lost, all from between a copy and a forced takeover")


if __name__ == "__main__":
    main()
