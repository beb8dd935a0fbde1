#!/usr/bin/env python3
"""Upgrades both scripts of an earlier release as documented, while saved pages are on and Gitea has a visitor.

Usage: PICORED=target/debug/picored tests/site/readable_upgrade.py
"""

import time

from internet import SERVICES, Internet
from machines import USER, network, report
from readable import (
    CONFIRMED_ON,
    CRAWL,
    INSTALL,
    REVIEW,
    let_a_day_pass,
    set_up_standby,
    verify_writes,
    wait_for_crawl,
    wait_until_well,
)
from readable_sites import Forge, ReadableSite, Visitor, ask
from standby import UPGRADE
from standby_upgrade import last_release_with_other, released

PROGRAMS = {"standby.sh": "/usr/local/bin/standby", "standby-pages.py": "/usr/local/bin/standby-pages"}
CHAT = f"""[[handler]]
name = "people"
provider = "ntfy"
url = "https://ntfy.example.org/servers"
allow_private = ["{SERVICES}/32"]
"""
# Longer than the standby's findings must last for an alert.
QUIET_SECONDS = 170


def set_up_release(site: ReadableSite) -> None:
    version = last_release_with_other(*PROGRAMS)
    for name, program in PROGRAMS.items():
        site.active.run(f"install /dev/stdin {program}", stdin=released(version, name))
    site.active.write("/etc/picored.d/chat.toml", CHAT)
    set_up_standby(site)
    site.active.run(f"{CONFIRMED_ON} {site.flags}", USER)
    wait_for_crawl(site)

    # After this failover, some visitors still have the standby's address. The upgrade must not lock them out.
    site.active.run("picored maintenance on www")
    site.internet.wait_for_record(site.standby)
    site.standby.run(REVIEW)
    site.active.run("picored maintenance off www")
    wait_until_well(site)
    # The all-clears of the setup are still on their way.
    time.sleep(40)


def verify_saved_pages(site: ReadableSite) -> None:
    for url, words in site.public.items():
        assert words in ask(site.standby, f"GET {url}", {"Standby-Pages": "passed"}).text, f"{url} is not saved"


def main() -> None:
    with network() as lan:
        site = Forge(Internet(lan))
        set_up_release(site)
        invocation = f"systemctl show --value --property InvocationID {site.service}"
        before = site.active.run(invocation)
        chat = site.internet.chat()
        assert chat, "the chat has not even heard of the setup"
        visitor = Visitor(site)

        for step in [UPGRADE, INSTALL, CONFIRMED_ON, CRAWL]:
            report(site.active.run(step, USER))
            for server in site.reader.servers:
                server.run(REVIEW)
            verify_saved_pages(site)
        for name, program in PROGRAMS.items():
            site.standby.run(f"cmp /mnt/recipes/{name} {program}")
        time.sleep(QUIET_SECONDS)
        visitor.stop()

        assert site.internet.chat() == chat, site.internet.chat().removeprefix(chat)
        assert site.active.run(invocation) == before, "the upgrade has restarted the application"
        assert all(len(it.reads) == len(it.writes) == 2 for it in visitor.samples), "a server has refused the visitor"
        verify_writes(site, visitor)

        let_a_day_pass(site)
        site.active.run(f"systemctl stop {site.service}")
        site.internet.wait_for_record(site.standby)
        assert "This is a saved copy" in (site.internet.visit(site.standby) or "")
        report("the upgrade raised no alert, and kept the saved pages")


if __name__ == "__main__":
    main()
