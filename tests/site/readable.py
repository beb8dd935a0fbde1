#!/usr/bin/env python3
"""Follows docs/recipes/readable.md with a real application, and measures what visitors get in each event.

Usage: PICORED=target/debug/picored tests/site/readable.py wordpress|gitea TRIAL...

Each run sets up the standby, turns saved pages on, and runs the trials in the given order.
"""

import argparse
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

from browser import evaluate
from internet import Internet
from machines import USER, Machine, network, report, wait_for
from pages import sections
from readable_sites import SECRET, TTL, Blog, Forge, ReadableSite, Visitor, ask
from reader import served_certificate
from standby import FORCE, PRINT, SET_UP, STATUS, TAKE_OVER, UNBLOCK, block, refuses
from terminal import talk
from writers import PORT

PAGE = sections("docs/recipes/readable.md")
INSTALL, ON = PAGE["Turn it on"].blocks("sh")[0].replace("picored help ", PRINT).strip().rsplit("\n", 1)
[CRAWL] = PAGE["What is saved"].blocks("sh")
[OFF] = PAGE["Turn it off"].blocks("sh")
CONFIRMED_ON = f"{ON} --no-special-rights"
REVIEW = "systemctl start standby-pages-review"
LAST_PUBLISHED = "/var/lib/standby-pages/last-published"
PROVIDER_LAG = 120
TRACES = """
    find /etc /run /var/lib /usr/local/bin -name '*standby-pages*' 2> /dev/null || true
    grep -h standby-pages /etc/passwd /etc/group || true
    cat /etc/standby.conf /etc/picored.toml /etc/picored.d/*
"""
CADDYFILE = f"""www.example.org {{
    tls /etc/letsencrypt/live/www.example.org/fullchain.pem /etc/letsencrypt/live/www.example.org/privkey.pem
    reverse_proxy 127.0.0.1:{PORT}
}}
"""
LOADED_FILES = """{
    const styles = [...document.querySelectorAll('link[rel=stylesheet]')];
    const pictures = [...document.images].filter(it => it.checkVisibility());
    return `${pictures.filter(it => it.naturalWidth).length} of ${pictures.length} pictures, `
        + `${styles.filter(it => it.sheet?.cssRules.length).length} of ${styles.length} style sheets, and: `
        + document.elementFromPoint(100, innerHeight - 20).innerText;
}"""


def wait_until_well(site: ReadableSite) -> None:
    site.internet.wait_for_record(site.active)
    for server in site.reader.servers:
        server.run("systemctl start standby-copy")
    deadline = time.monotonic() + 180
    while not site.active.succeeds(STATUS):
        assert time.monotonic() < deadline, site.active.attempt("picored status").stdout
        time.sleep(2)


def wait_for_crawl(site: ReadableSite) -> None:
    """Waits for the crawl that the recipe starts by itself."""
    for _ in range(60):
        status = site.standby.attempt("standby-pages status").stdout
        if "saved:" in status and "is running" not in status:
            return report(status)
        time.sleep(5)
    raise AssertionError(status)


def wait_for_way(site: ReadableSite, way: str, seconds: int = 30) -> None:
    wait_for(f"the standby's answer is `{way}`", lambda: ask(site.standby, "GET /").way() == way, seconds)


def let_a_day_pass(site: ReadableSite) -> None:
    wait_until_well(site)
    site.standby.run(f"touch --no-create --date '25 hours ago' {LAST_PUBLISHED}; {REVIEW}")
    wait_for_way(site, "unavailable")


def open_gate(site: ReadableSite) -> None:
    """The standby then behaves as if it had just left DNS."""
    site.standby.run(f"touch {LAST_PUBLISHED}")
    wait_for_way(site, "passed")


def set_up_standby(site: ReadableSite) -> None:
    # The visitor of these trials writes instead.
    site.writer.pause = 3600
    # On a busy machine, WordPress would fail its check by chance.
    site.active.write("/etc/picored.d/patient.toml", '[[app]]\nname = "www"\ntimeout = "6s"\nretry_interval = "2s"\n')
    site.active.run(SET_UP, USER)
    site.reader.join()
    wait_until_well(site)


def turn_on(site: ReadableSite) -> None:
    site.active.run(INSTALL, USER)
    report("".join(talk(site.active.command(f"{ON} {site.flags}"), {"like any stranger's": "yes"})))
    wait_for_crawl(site)
    wait_until_well(site)
    for url, words in site.public.items():
        assert words in ask(site.standby, f"GET {url}", {"Standby-Pages": "passed"}).text, f"{url} is not saved"


def verify_private_pages(site: ReadableSite) -> None:
    open_gate(site)
    for url in site.private:
        assert SECRET in ask(site.standby, f"GET {url}", site.login).text, f"the owner cannot read {url} at the standby"
    assert not site.standby.succeeds(f"grep -r {SECRET} /var/lib/standby-pages")


@contextmanager
def measured(site: ReadableSite, event: str, extra_seconds: int = 15) -> Iterator[None]:
    """Watches an event that finds the standby closed, until no resolver has the standby's address any more."""
    let_a_day_pass(site)
    visitor = Visitor(site)
    time.sleep(4)
    yield
    wait_for("the application answers", lambda: site.active.ipv4 in visitor.samples[-2].writes)
    wait_for("the record stays", lambda: all(it.record == [site.active.ipv4] for it in visitor.samples[-TTL // 2 :]), 400)
    visitor.stop()

    reads, refused = visitor.score()
    plain_reads, plain_refused = visitor.score_without_pages()
    report(
        f"{event}, over {2 * len(visitor.samples)} s: {reads:.1%} of reads served, writes refused for {refused:.0f} s; "
        f"without saved pages {plain_reads:.1%} and {plain_refused:.0f} s"
    )
    verify_writes(site, visitor)
    assert reads >= plain_reads - 0.001 and refused <= plain_refused + extra_seconds


def verify_writes(site: ReadableSite, visitor: Visitor) -> None:
    stored = site.comments()
    assert visitor.acknowledged and visitor.acknowledged <= stored.keys(), visitor.acknowledged - stored.keys()
    assert max(stored.values()) == 1, stored.most_common(3)
    assert not visitor.leaks, visitor.leaks
    report(f"0 of {len(visitor.acknowledged)} writes lost or doubled, and no private page shown")


def restart(site: ReadableSite) -> None:
    with measured(site, "a restart of 10 s"):
        site.active.run(f"systemctl stop {site.service}; sleep 10; systemctl start {site.service}")


def reboot(site: ReadableSite) -> None:
    with measured(site, "a reboot of 60 s"):
        site.active.run(f"systemctl stop picored {site.service} {site.database.unit}")
        site.power_off(site.active)
        time.sleep(60)
        site.power_on(site.active)


def switchover(site: ReadableSite) -> None:
    with measured(site, "a switchover"):
        site.take_over()
    site.active.run("test ! -e /var/lib/standby-pages/pages")
    wait_for_crawl(site)
    wait_until_well(site)


def split(site: ReadableSite) -> None:
    # Each server takes the other for dead, and it is chance how long the standby keeps the record.
    with measured(site, "a split of 2 minutes", extra_seconds=120):
        site.active.run(block(f"ip saddr {site.standby.ipv4}"))
        time.sleep(120)
        site.active.run(UNBLOCK)


def hang(site: ReadableSite) -> None:
    let_a_day_pass(site)
    site.active.run(f"systemctl kill --signal STOP {site.service}")
    site.internet.wait_for_record(site.standby)
    assert ask(site.standby, "GET /").way() == "saved"
    site.active.run(f"systemctl kill --signal CONT {site.service}")
    wait_until_well(site)
    report("a hanging application led to saved pages")


def browse(site: ReadableSite) -> None:
    shown = evaluate(site.reader.computer, f"https://www.example.org{next(iter(site.public))}", LOADED_FILES)
    report(f"Chromium shows {shown}")
    assert re.match(r"([1-9]\d*) of \1 pictures, ([1-9]\d*) of \2 style sheets, and: This is a saved copy", shown)


def death(site: ReadableSite) -> None:
    let_a_day_pass(site)
    site.power_off(site.active)
    visitor = Visitor(site)
    end = time.monotonic() + 600
    site.internet.wait_for_record(site.standby)
    assert "This is a saved copy" in (site.internet.visit(site.standby) or "")
    browse(site)
    time.sleep(end - time.monotonic())
    visitor.stop()

    reads = visitor.score()[0]
    report(
        f"a death of 10 minutes: {reads:.1%} of reads served, {visitor.score(PROVIDER_LAG)[0]:.1%} with a lag of "
        f"{PROVIDER_LAG} s, and {visitor.score_without_pages()[0]:.1%} with a fixed record"
    )
    assert reads >= 0.9 and not visitor.acknowledged and not visitor.leaks
    site.power_on(site.active)
    site.internet.wait_for_record(site.active)


def outage(site: ReadableSite) -> None:
    """After a forced takeover, the old server returns with its application still running."""
    old = site.active
    site.standby.run("standby copy")
    old.run(f"{REVIEW}; systemctl stop standby-copy.timer")
    old.unplug()
    site.take_over(FORCE)
    site.internet.wait_for_record(site.active)

    old.plug_in()
    for _ in range(40):
        assert site.internet.record() == [site.active.ipv4], "the old server is back in DNS"
        time.sleep(1)
    old.run("systemctl start standby-copy.timer")
    wait_until_well(site)
    report("the old server stayed out of DNS after a forced takeover")


def way_back(site: ReadableSite) -> None:
    drop_in = f"/run/systemd/system/{site.service}.service.d/broken.conf"
    site.standby.write(drop_in, "[Service]\nRestart=no\nExecStartPre=false\n")
    site.standby.run("systemctl daemon-reload")
    visitor = Visitor(site)
    refuses(site.standby, TAKE_OVER, f"runs on {site.active.ipv4} again")
    site.standby.run(f"rm {drop_in}; systemctl daemon-reload")
    wait_for("the standby passes writes on", lambda: site.standby.ipv4 in visitor.samples[-2].writes)
    # The standby reports the failed start until the operator accepts it.
    site.active.run(SET_UP, USER)
    wait_until_well(site)
    visitor.stop()
    verify_writes(site, visitor)


def renewal(site: ReadableSite) -> None:
    old = served_certificate(site.active)
    site.active.run("systemctl start certbot.service")
    site.standby.run(f"standby copy; {REVIEW}")
    wait_for("both serve a new one", lambda: old != served_certificate(site.active) == served_certificate(site.standby), 20)
    report("a renewed certificate reached the standby")


def replacement(site: ReadableSite) -> None:
    assert "saved pages" not in site.active.run(SET_UP, USER)
    site.standby.run("""
        standby-pages uninstall
        systemctl disable --now picored standby-copy.timer standby-copy
        rm -r /etc/picored* /etc/standby.conf /var/lib/{picored,standby} /run/standby /usr/local/bin/{standby*,picored}
    """)
    site.active.run(SET_UP, USER)
    join = f"ssh {site.active.ipv4} sudo picored join-script {site.standby.ipv4} --name {site.standby.name}"
    site.reader.computer.run(f"{join} > join.sh; sh join.sh", USER)
    wait_until_well(site)
    wait_for_way(site, "unavailable")
    open_gate(site)
    report("`standby set-up` turned saved pages on for a replaced server")


def standby_reboot(site: ReadableSite) -> None:
    site.active.run(f"systemctl stop {site.service}")
    site.power_off(site.standby)
    site.power_on(site.standby)
    wait_for("the pages are back", lambda: ask(site.standby, "GET /").way() == "saved", 30)
    site.active.run(f"systemctl start {site.service}")
    wait_until_well(site)
    report("the saved pages survived a power cut")


def verify_passing_and_saved_pages(site: ReadableSite, setup: str) -> None:
    wait_until_well(site)
    open_gate(site)
    reply = site.comment(site.standby, setup)
    assert (reply.status, reply.way()) == (201, "passed")
    site.active.run(f"systemctl stop {site.service}")
    assert "This is a saved copy" in (site.internet.visit(site.standby) or "")
    site.active.run(f"systemctl start {site.service}")
    wait_for("the application is back", lambda: ask(site.active, "GET /").status == 200)
    report(f"writes are passed on, and saved pages are shown, with {setup}")


def caddy(site: ReadableSite) -> None:
    """Caddy replaces the nginx in front of Gitea."""
    for server in site.reader.servers:
        server.write("/etc/caddy/Caddyfile", CADDYFILE)
        server.run("chmod -R a+rX /etc/letsencrypt; systemctl disable --now nginx; systemctl enable --now caddy")
    site.configure(WEB_SERVER="caddy")
    site.active.run(f"{SET_UP}{CONFIRMED_ON}", USER)
    verify_passing_and_saved_pages(site, "Caddy in front")

    site.configure(SERVICE=f"(caddy {site.service})")
    assert "port 443" in site.active.run(f"{SET_UP}{CONFIRMED_ON}", USER)
    site.take_over()
    verify_passing_and_saved_pages(site, "Caddy first in SERVICE")


def with_caddy(traces: str, service: str) -> str:
    """The traces with the operator's own changes from that trial, which `off` must leave alone."""
    traces = traces.replace("\nWEB_SERVER=nginx\n", "\nWEB_SERVER=caddy\n")
    return traces.replace(f"\nSERVICE={service}\n", f"\nSERVICE=(caddy {service})\n")


def wait_for_reason(server: Machine, reason: str) -> None:
    wait_for(f"picored says `{reason}`", lambda: reason in server.attempt("picored status --json").stdout, 20)


def alerts(site: ReadableSite) -> None:
    # A closed standby would answer 503 even if it were not suspended.
    open_gate(site)
    site.active.run(CRAWL, USER)
    site.standby.run(f"""
        cd /var/lib/standby-pages
        touch --date yesterday standby-since
        aged=$(jq '.oldest_check -= 5 * 3600' crawl/report.json); echo "$aged" > crawl/report.json
        {REVIEW}
    """)
    wait_for_reason(site.active, "hours old. Run `standby-pages crawl`")
    site.standby.run(f"{block('tcp sport 443')}; rm /var/lib/standby-pages/pages/*; {REVIEW}; {UNBLOCK}")
    wait_for_reason(site.active, "no pages are saved")

    site.active.write("/etc/nginx/snippets/office.conf", "allow 203.0.113.0/28;\n")
    site.active.run(REVIEW)
    site.standby.run(f'{REVIEW}; test -z "$(ls /var/lib/standby-pages/pages)"')
    wait_for_reason(site.standby, "office.conf:1 trusts")
    assert ask(site.standby, "GET /").status == 503
    refuses(site.active, CONFIRMED_ON, "office.conf:1 trusts")
    site.active.run("sed -i '1i # standby-pages: harmless' /etc/nginx/snippets/office.conf")
    site.active.run(CONFIRMED_ON, USER)
    wait_until_well(site)
    report("old pages, missing pages and a new allow list were reported")


def mistakes(site: ReadableSite) -> None:
    """Runs while saved pages are off."""
    for server in site.reader.servers:
        server.run(INSTALL, USER)
    refuses(site.standby, CONFIRMED_ON, "on the active server")
    refuses(site.active, ON, "add --no-special-rights")
    refuses(site.active, CRAWL, "saved pages are off")
    for line, reason in [("priority = 2", "remove `priority`"), ('check.http = "http://127.0.0.1/"', "plain HTTPS check")]:
        site.standby.write("/etc/picored.d/mistake.toml", f'[[app]]\nname = "www"\n{line}\n')
        refuses(site.active, CONFIRMED_ON, reason)
    site.standby.run("rm /etc/picored.d/mistake.toml")
    refuses(site.active, f"{CONFIRMED_ON} --port 8099", "web server", "off on both servers")
    site.active.run("rm /usr/local/bin/standby-pages")


EVENTS = [restart, reboot, switchover, split, hang, death, outage]
CHANGES = [way_back, renewal, replacement, standby_reboot, alerts, caddy]
TRIALS = {it.__name__: it for it in EVENTS + CHANGES}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("application", choices=["wordpress", "gitea"])
    parser.add_argument("trials", nargs="+", choices=["mistakes", *TRIALS])
    arguments = parser.parse_args()

    with network() as lan:
        site = Blog(Internet(lan)) if arguments.application == "wordpress" else Forge(Internet(lan))
        set_up_standby(site)
        before = [server.run(TRACES) for server in site.reader.servers]
        if "mistakes" in arguments.trials:
            mistakes(site)
            assert [server.run(TRACES) for server in site.reader.servers] == before

        turn_on(site)
        verify_private_pages(site)
        for name in arguments.trials:
            if name in TRIALS:
                TRIALS[name](site)
        if "caddy" in arguments.trials:
            before = [with_caddy(it, site.service) for it in before]

        site.active.run(block("tcp dport 22"))
        refuses(site.standby, OFF, "--only-here")
        site.active.run(UNBLOCK)
        site.standby.run(OFF, USER)
        after = [server.run(TRACES) for server in site.reader.servers]
        assert after == before, after
        wait_until_well(site)
        report("`off` left no trace")


if __name__ == "__main__":
    main()
