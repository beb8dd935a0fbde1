#!/usr/bin/env python3
"""Shows that the standby's guard against a replaced server does not cost a site that nobody has replaced.

Usage: PICORED=target/debug/picored tests/site/standby_outages.py standby|resolver|provider|cdn

The first three make that one thing fail for five minutes, in which the site must take every write. Then the active server
reboots, and must come back. `cdn` has a dead standby behind a CDN, and later a provider that is down too.
"""

import argparse
import re
import time

from internet import SERVICES, Internet
from machines import USER, network, report, wait_for
from shown import first_missing
from standby import SET_UP, TAKEOVER_PAGE, Site, block, join
from writers import Radicale

OUTAGE_SECONDS = 300
[ALERT] = TAKEOVER_PAGE["When a server returns"].blocks("text")
CHAT = f"""[[handler]]
name = "people"
provider = "ntfy"
url = "https://ntfy.example.org/servers"
allow_private = ["{SERVICES}/32"]
"""
BROKEN_PROVIDER = f"""[[handler]]
name = "dns"
provider = "powerdns"
api = "https://ntfy.example.org"
zone = "example.org"
record = "www"
apps = ["www"]
token_file = "/etc/picored/pdns.key"
allow_private = ["{SERVICES}/32"]
"""


def stays_up(site: Site, event: str, seconds: int = OUTAGE_SECONDS) -> None:
    invocation = f"systemctl show --value --property InvocationID {site.service}"
    before, end, count = site.active.run(invocation), time.monotonic() + seconds, 0
    while time.monotonic() < end:
        count += 1
        text = f"write-{next(site.writer.numbers)}"
        assert site.application.write(site.active, text), f"{event}: the site has refused a write"
        site.writer.acknowledged.append(text)
        time.sleep(2)
    assert site.active.run(invocation) == before, f"{event}: the application was restarted"
    site.verify(f"{event}: all {count} writes of {seconds} s were taken")


def reboot(site: Site, early_script: str = "") -> None:
    site.active.run(f"systemctl stop {site.service}")
    site.power_off(site.active)
    site.power_on(site.active, early_script)


def break_provider(site: Site) -> None:
    """BIND has no HTTP API, so the servers change to a provider that answers each request with 503."""
    site.internet.machine.run("""
        sed -i 's|^ *access_log .* body;|& location /api/ { access_log /var/log/nginx/api.log; return 503; }|' \\
            /etc/nginx/nginx.conf
        systemctl restart nginx
    """)
    for server in site.reader.servers:
        config = server.run("cat /etc/picored.toml")
        server.run("cat > /etc/picored.toml", stdin=config[: config.index("\n[[handler]]") + 1] + BROKEN_PROVIDER)
        server.write("/etc/picored/pdns.key", "a-key-for-nothing\n")
        server.run("chown root:picored /etc/picored/pdns.key; chmod 640 /etc/picored/pdns.key; picored reload")
    wait_for("the provider answers 503", lambda: site.internet.machine.succeeds("grep ' 503 ' /var/log/nginx/api.log"))


def dead_standby(site: Site) -> None:
    site.standby.unplug()
    stays_up(site, "a dead standby")
    reboot(site)
    site.verify("a reboot with a dead standby")


def broken_resolver(site: Site) -> None:
    for server in site.reader.servers:
        server.run(block("udp sport 53"))
    assert not site.active.succeeds("getent hosts www.example.org")
    stays_up(site, "a broken resolver")
    reboot(site, block("udp sport 53"))
    site.verify("a reboot with a broken resolver")


def broken_provider(site: Site) -> None:
    break_provider(site)
    stays_up(site, "a provider that answers 503")
    reboot(site)
    site.verify("a reboot with a provider that answers 503")


def cdn(site: Site) -> None:
    # This name leads to neither server. nginx's own name then looks like another site's.
    site.configure(SITE="ntfy.example.org")
    site.active.run(f"{SET_UP.strip()} --stop-other-sites", USER)
    site.standby.unplug()
    reboot(site)
    site.verify("a reboot behind a CDN with a dead standby, after which the provider tells")

    break_provider(site)
    stays_up(site, "a provider that is down too", 80)
    site.active.write("/etc/picored.d/chat.toml", CHAT)
    reboot(site)
    wait_for("the alert", lambda: first_missing(ALERT, site.internet.chat()) is None)
    assert not site.active.succeeds(f"systemctl is-active {site.service}"), "it has started although nobody could tell"

    [command] = set(re.findall(r"run `(standby [^`]*)` on web1", site.internet.chat()))
    site.active.run(command)
    stays_up(site, "the alert's command", 80)


def main() -> None:
    trials = {"standby": dead_standby, "resolver": broken_resolver, "provider": broken_provider, "cdn": cdn}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trial", choices=trials)
    trial = trials[parser.parse_args().trial]

    with network() as lan:
        site = Site(Internet(lan), Radicale())
        site.writer.pause = 5
        join(site)
        # For a while after the setup, the server trusts itself more than DNS. A real one has rebooted since.
        reboot(site)
        site.verify("a reboot")
        trial(site)
        report("the site is up")


if __name__ == "__main__":
    main()
