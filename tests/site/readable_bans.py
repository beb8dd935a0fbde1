#!/usr/bin/env python3
"""Turns saved pages on beside Debian's CrowdSec or fail2ban, which must never ban the standby. The site is Gitea.

A visitor whom the active server bans must not get in through the standby, with or without CrowdSec.

Usage: PICORED=target/debug/picored tests/site/readable_bans.py crowdsec|fail2ban
"""

import argparse
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor

from database_servers import share
from internet import Internet
from machines import USER, Machine, network, on_each, report, wait_for
from readable import (
    CONFIRMED_ON,
    CRAWL,
    INSTALL,
    LAST_PUBLISHED,
    OFF,
    REVIEW,
    TRACES,
    let_a_day_pass,
    set_up_standby,
    turn_on,
    wait_for_crawl,
    wait_for_reason,
    wait_for_way,
    wait_until_well,
)
from readable_sites import Forge, ReadableSite, ask
from standby import UNBLOCK, block, refuses

WHITELIST = "/etc/crowdsec/parsers/s02-enrich/standby-pages.yaml"
MISSING_PAGES = 30
QUERY = b"\0\1\0\0\0\1\0\0\0\0\0\0\3www\7example\3org\0\0\1\0\1"


def install_crowdsec(server: Machine) -> None:
    # With this file, the package does not register with CrowdSec's service.
    server.write("/etc/crowdsec/online_api_credentials.yaml", "# Not registered.\n")
    server.run("dpkg --install /mnt/crowdsec/crowdsec_*.deb; systemctl start crowdsec")


def was_ever_banned(machine: Machine, server: Machine) -> bool:
    return bool(json.loads(server.run(f"cscli alerts list --ip {machine.ipv4} --output json")))


def exempt_as_printed(site: ReadableSite, server: Machine) -> None:
    refusal = site.active.attempt(CONFIRMED_ON, USER)
    report(refusal.stdout)
    assert refusal.returncode != 0 and f"on {server.name}: CrowdSec would ban" in refusal.stdout
    server.run("\n".join(line for line in refusal.stdout.splitlines() if line.startswith("  ")), USER)


def ask_for_missing_pages(site: ReadableSite, status: int) -> None:
    with ThreadPoolExecutor(10) as pool:
        statuses = list(pool.map(lambda number: ask(site.standby, f"GET /missing-{number}").status, range(MISSING_PAGES)))
    assert set(statuses) == {status}, statuses


def wait_for_first_answer(site: ReadableSite) -> None:
    """Returns within milliseconds when the standby has entered DNS, which a loop of dig is too slow for."""
    deadline = time.monotonic() + 60
    with socket.socket(type=socket.SOCK_DGRAM) as resolver:
        resolver.settimeout(10)
        resolver.connect((site.internet.machine.ipv4, 53))
        while resolver.send(QUERY) and socket.inet_aton(site.standby.ipv4) not in resolver.recv(512):
            assert time.monotonic() < deadline, "the standby has not entered DNS"
            time.sleep(0.002)


def write_at_once(site: ReadableSite, command: str, undo: str) -> None:
    """The command takes the active server out of DNS, while its application keeps running."""
    let_a_day_pass(site)
    with ThreadPoolExecutor() as pool:
        running = pool.submit(site.active.run, command)
        wait_for_first_answer(site)
        reply = site.comment(site.standby, command)
        assert (reply.status, reply.way()) == (201, "passed"), reply
        ask_for_missing_pages(site, 404)
        running.result()
    site.active.run(undo)
    report(f"after `{command}`, the first write through the standby succeeded")


def refusal_and_exemption(site: ReadableSite) -> None:
    for server in site.reader.servers:
        exempt_as_printed(site, server)
        assert not site.active.succeeds("test -e /etc/standby-pages.json")
    site.active.run(f"{CONFIRMED_ON} {site.flags}", USER)
    wait_for_crawl(site)
    wait_until_well(site)


def no_way_around_a_ban(site: ReadableSite) -> None:
    visitor = site.reader.computer
    curl = "curl -sk -m 6 -o /dev/null -w '%{http_code}' -H 'Host: www.example.org'"
    visitor.attempt(f"{curl} 'https://{site.active.ipv4}/gone-[1-{MISSING_PAGES}]' --fail-early")
    wait_for("CrowdSec bans the visitor", lambda: not visitor.succeeds(f"{curl} https://{site.active.ipv4}/"), 60)
    assert was_ever_banned(visitor, site.active)
    assert visitor.run(f"{curl} https://{site.standby.ipv4}/") == "503"

    ask_for_missing_pages(site, 503)
    assert site.comment(site.standby, "refused").status == 503
    assert not site.active.succeeds("grep /missing- /var/log/nginx/access.log")
    report("a banned visitor gets 503 at the idle standby")


def no_way_around_the_firewall(site: Forge) -> None:
    visitor = site.reader.computer
    headers = f"-H 'Host: www.example.org' -H 'Authorization: {site.login['Authorization']}'"

    def post(server: Machine, text: str) -> str:
        curl = f"curl -sk -m 6 -o /dev/null -w '%{{http_code}}' {headers} -d body={text}"
        return visitor.attempt(f"{curl} https://{server.ipv4}{site.issue}/comments").stdout

    assert post(site.active, "comment-1") == "201"
    site.active.run(block(f"ip saddr {visitor.ipv4}"))
    statuses = [post(site.active, "comment-2"), post(site.standby, "comment-3")]
    assert statuses == ["000", "503"] and list(site.comments()) == ["comment-1"], statuses
    site.active.run(UNBLOCK)
    report("a visitor whom the firewall bans cannot post through the idle standby")


def open_for_a_day(site: ReadableSite) -> None:
    wait_until_well(site)
    site.standby.run(f"test $(stat -c %Y {LAST_PUBLISHED}) -gt $(date -d '5 minutes ago' +%s)")
    site.standby.run(f"touch --date '23 hours ago' {LAST_PUBLISHED}")
    time.sleep(12)
    assert ask(site.standby, "GET /").way() == "passed"
    report("the standby stayed open after it had left DNS")


def drill(site: ReadableSite) -> None:
    let_a_day_pass(site)
    report(site.active.run("picored drill --yes"))


def open_in_doubt(site: ReadableSite) -> None:
    let_a_day_pass(site)
    site.standby.run("systemctl kill --signal KILL standby-pages-gate")
    wait_for_way(site, "passed", 5)
    site.standby.run(REVIEW)
    wait_for_way(site, "unavailable")

    site.standby.run("systemctl stop picored")
    wait_for_way(site, "passed", 5)
    site.standby.run("systemctl start picored")
    wait_for_way(site, "unavailable")
    report("the standby passed requests on while it could not tell, and a restart of picored did not count as a failover")


def lost_exemption(site: ReadableSite) -> None:
    site.active.run(f"rm {WHITELIST}; systemctl restart crowdsec; {REVIEW}")
    wait_for_reason(site.standby, "CrowdSec would ban")
    refuses(site.active, CRAWL, "CrowdSec would ban")
    site.standby.run(f"""
        cd /var/lib/standby-pages/crawl
        due=$(jq '.ended -= 3600' report.json); echo "$due" > report.json
        {REVIEW}
    """)
    assert site.standby.attempt("systemctl is-active standby-pages-crawl").stdout == "inactive\n"
    refuses(site.active, CONFIRMED_ON, "CrowdSec would ban")

    site.active.run(f"systemctl stop {site.service}")
    site.internet.wait_for_record(site.standby)
    assert ask(site.standby, "GET /").way() == "saved"
    site.active.run(f"systemctl start {site.service}")
    exempt_as_printed(site, site.active)
    site.active.run(REVIEW)
    wait_until_well(site)
    report("without the exemption, picored alerted and the crawl paused, and the refused `on` left the pages on")


def switchover(site: ReadableSite) -> None:
    let_a_day_pass(site)
    site.take_over()
    wait_until_well(site)
    site.standby.run(f"{REVIEW}; systemctl is-active standby-pages-gate")
    time.sleep(12)
    assert site.comment(site.standby, "after a switchover").status == 201
    wait_for_crawl(site)
    let_a_day_pass(site)
    report("the former active server passed writes on for a day")


def crowdsec(site: Forge) -> None:
    share(site.active, "crowdsec")
    on_each(site.reader.servers, install_crowdsec)
    # A bouncer on the standby would lock this test out for the missing pages that it requests there.
    site.active.run("dpkg --install /mnt/crowdsec/crowdsec-firewall*.deb; systemctl start crowdsec-firewall-bouncer")
    before = [server.run(TRACES) for server in site.reader.servers]
    site.active.run(INSTALL, USER)

    refusal_and_exemption(site)
    no_way_around_a_ban(site)
    write_at_once(site, "picored maintenance on www", "picored maintenance off www")
    open_for_a_day(site)
    write_at_once(site, "systemctl stop picored", "systemctl start picored")
    drill(site)
    open_in_doubt(site)
    lost_exemption(site)
    switchover(site)
    assert not was_ever_banned(site.standby, site.active) and not was_ever_banned(site.active, site.standby)
    report("neither server was ever banned")

    site.active.run(f"systemctl stop crowdsec; rm {WHITELIST}; {REVIEW}")
    wait_until_well(site)
    site.active.run(CRAWL, USER)
    assert ask(site.standby, "GET /").way() == "unavailable"
    report("a stopped CrowdSec needs no exemption, and the standby stays closed")

    site.standby.run(f"{OFF}sudo rm {WHITELIST}", USER)
    assert [server.run(TRACES) for server in site.reader.servers] == before


def fail2ban(site: Forge) -> None:
    share(site.active, "fail2ban")
    # These machines have no syslog daemon, and so no auth.log. The jails stay as shipped.
    site.active.write("/etc/fail2ban/jail.d/journal.local", "[sshd]\nbackend = systemd\n")
    site.active.run("dpkg --install /mnt/fail2ban/*.deb; systemctl restart fail2ban")
    turn_on(site)
    no_way_around_the_firewall(site)
    write_at_once(site, "picored maintenance on www", "picored maintenance off www")

    # A user who mistypes their name shows that fail2ban is at work.
    visitor = site.reader.computer
    for _ in range(6):
        visitor.attempt(f"ssh -o BatchMode=yes -o ConnectTimeout=3 ana@{site.active.ipv4}", USER)
    wait_for("fail2ban bans the user", lambda: visitor.ipv4 in site.active.run("fail2ban-client banned"), 30)
    report(site.active.run("fail2ban-client status; fail2ban-client banned"))
    assert not site.active.succeeds(f"grep -w {site.standby.ipv4} /var/log/fail2ban.log")
    site.standby.run("standby copy")
    report("fail2ban's defaults counted nothing against the standby")


def main() -> None:
    trials = {it.__name__: it for it in [crowdsec, fail2ban]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trial", choices=trials)
    trial = trials[parser.parse_args().trial]

    with network() as lan:
        site = Forge(Internet(lan))
        set_up_standby(site)
        trial(site)


if __name__ == "__main__":
    main()
