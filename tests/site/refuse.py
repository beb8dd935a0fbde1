#!/usr/bin/env python3
"""A failed server refuses new connections, and no refusal outlives its reason, on three daemons under systemd.

Usage: PICORED=target/debug/picored tests/site/refuse.py [PART...]    (by default all parts)

Each part gets a new site from refuse_site.py. Needs root.
"""

import argparse
import json
import re
import time
from collections.abc import Callable

from internet import SERVICES
from machines import Machine, network, report, wait_for
from refuse_probes import ANSWERED, REFUSED, expect, seconds_until, translate
from refuse_site import DROP_IN, STATUS_LINE, Site
from terminal import talk

# The lease in refuse.toml, and the longest time that the manual promises for a refusal that nothing ends.
LEASE = 20
MAX_LEFTOVER = 30

# These shorten the turns of a drill and a deploy.
SHORT_TTL = 5
BROWSER_CACHE_SECONDS = 120
PAGES = """limit_req_zone $server_name zone=slow:1m rate=10r/s;
limit_req_zone $server_name zone=limited:1m rate=30r/m;
server {
    listen 81;
    server_name pages;
    location /quick { empty_gif; }
    location /slow { limit_req zone=slow burst=100; empty_gif; }
    location /limited { limit_req zone=limited burst=5 nodelay; empty_gif; }
    location /announced { add_header X-RateLimit-Limit 100; empty_gif; }
}
"""
SHORT_TURNS = 'turns.healthy_for = "5s"\n'
# The application is down for long enough that its check fails.
DEPLOY = """
[action.deploy]
command = ["/bin/sh", "-c", "systemctl stop application; sleep 15; systemctl start application"]
arguments = ["{value}"]
rolling = true

[[handler]]
name = "deploy"
source = "builtin:on-change"
values = ["release"]
actions = ["deploy"]
"""
# It makes each list of attempts only once, because every further run could rightly renew the lease.
HOSTILE = """import { config, run, storage } from "picored";

export default function () {
  if (storage.get("round") === config.round) return;
  storage.set("round", config.round);

  const allowed = [];
  for (const attempt of ROUNDS[config.round]) {
    try {
      run("refuse", attempt);
      allowed.push(attempt);
    } catch {}
  }
  console.log(`round ${config.round}: ${allowed.length} allowed`, JSON.stringify(allowed));
}
"""


def hold(site: Site, outcome: str, server: Machine, seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        site.expect(outcome, server)
        time.sleep(0.25)


def repair(site: Site, server: Machine) -> None:
    server.run("systemctl start application")

    # The check needs up to 10 s to pass twice. A lease that merely ran out would take at least 15 s more.
    seconds = site.seconds_until(ANSWERED, server, 15)
    site.assert_no_refusal_is_left()
    report(f"{server.name} accepts {seconds:.1f} s after its repair, and is back in DNS")


def assert_refusal_ends(site: Site, cause: str) -> None:
    """The application of web3 still fails."""
    seconds = site.seconds_until(ANSWERED, site.web3, MAX_LEFTOVER)
    hold(site, ANSWERED, site.web3, 7)
    report(f"web3 accepts {seconds:.1f} s after {cause}")


def recovery(site: Site) -> None:
    site.start()
    site.fail(site.web3)
    hold(site, REFUSED, site.web3, LEASE + 5)
    report("the refusal is renewed without a gap, over IPv4 and IPv6")

    site.web3.run("nft flush ruleset")
    report(f"web3 refuses again {site.seconds_until(REFUSED, site.web3, 10):.1f} s after `flush ruleset`")
    repair(site, site.web3)


def translated(site: Site) -> None:
    site.web3.run(f"ip route delete {SERVICES}")
    translate(site.lan, site.web3)
    site.start()

    site.fail(site.web3)
    repair(site, site.web3)


def drill(site: Site) -> None:
    site.start(ttl=SHORT_TTL, sections=SHORT_TURNS)

    with site.watch_published_servers():
        lines = site.web3.run("picored drill --stop 'systemctl stop application' --start 'systemctl start application'")
    assert "The drill of web3 passed." in lines, lines

    site.assert_no_refusal_is_left()
    report("all servers accept after a drill with --stop, and those in DNS did throughout")


def deploy(site: Site) -> None:
    site.start(ttl=SHORT_TTL, sections=SHORT_TURNS + DEPLOY)

    with site.watch_published_servers():
        lines = site.web1.run("picored set release v2 --wait")
    assert len(re.findall(r"(?m)^web\d +done", lines)) == 3, lines

    site.assert_no_refusal_is_left()
    report("all servers accept after a rolling deploy, and those in DNS did throughout")


def reboot(site: Site) -> None:
    site.start(ttl=SHORT_TTL)
    site.fail(site.web3)

    # The daemon's state on disk is that of a refusing server, but the application starts at boot.
    site.reboot(site.web3)
    hold(site, ANSWERED, site.web3, 15)
    site.assert_no_refusal_is_left()
    report("all servers accept after the reboot of a refusing one")

    # The new daemon cannot know whether its server was alone in DNS before the reboot.
    time.sleep(SHORT_TTL + BROWSER_CACHE_SECONDS)
    site.fail(site.web3)
    report("the next refusal needed no step after the reboot")


def split(site: Site) -> None:
    web1, web2, web3 = site.servers
    site.start()

    site.cut_off(web1)
    site.internet.wait_for_record(web2, web3)
    hold(site, ANSWERED, web1, 7)
    site.reconnect(web1)
    site.assert_no_refusal_is_left()
    report("a working server that is cut off accepts, although it is out of DNS")

    site.fail(web3)
    site.cut_off(web3)
    assert_refusal_ends(site, "it was cut off from the majority")

    # Its check passes again before the split ends, while the others still remember it as failing.
    web3.run("systemctl start application")
    hold(site, ANSWERED, web3, 12)
    site.reconnect(web3)
    hold(site, ANSWERED, web3, 15)
    site.assert_no_refusal_is_left()
    report("all servers accept after the split")


def majority(site: Site) -> None:
    site.start()
    site.fail(site.web3)

    site.web1.unplug()
    site.web2.unplug()
    assert_refusal_ends(site, "both other servers died")


def killed(site: Site) -> None:
    site.web3.write("/etc/systemd/system/picored.service.d/test.conf", "[Service]\nRestart=no\n")
    site.start()
    site.fail(site.web3)

    site.web3.run("systemctl kill --signal KILL picored")
    assert_refusal_ends(site, "its daemon was killed")


def deleted(site: Site) -> None:
    site.start()
    site.fail(site.web3)

    site.web3.run(f"rm {DROP_IN}; picored reload")
    assert_refusal_ends(site, "the drop-in was deleted")

    site.web3.run("systemctl start application")
    site.assert_no_refusal_is_left()


def observers(site: Site) -> None:
    """Observers connect from their public addresses. If those were refused, the refusal would look like a failure."""
    site.use_vpn()
    site.start(app='observers = 2\nobserve = "http://www.example.org/"')

    # An observer counts only after it has reached the application.
    def has_both_observers() -> bool:
        log = site.web3.run("cat /var/log/nginx/access.log")
        return all(re.search(f"(?m)^{it.ipv4} ", log) for it in (site.web1, site.web2))

    wait_for("both observers have visited web3", has_both_observers)
    site.fail(site.web3)
    hold(site, REFUSED, site.web3, 15)
    repair(site, site.web3)


def maintenance(site: Site) -> None:
    server = site.web3
    site.start()
    server.run("picored maintenance on")
    hold(site, ANSWERED, server, 7)

    site.fail(server)
    assert not server.succeeds("journalctl _PID=1 | grep 'Reloading nginx'"), "nginx was reloaded during maintenance"
    report("a server in maintenance refuses once its application has stopped, and reloads nothing")

    server.run(f"sed -i 's/ \"on at [^\"]* without reload\",//' {DROP_IN}; picored reload")
    assert_refusal_ends(site, "the drop-in lost the shape for maintenance")
    wait_for("the status says why", lambda: "no shape for a refusal" in server.attempt("picored status").stdout, 30)


def choices(site: Site) -> None:
    """What `init` writes for a refusing server. No daemon runs."""
    server = site.web1
    server.write("/etc/picored/tsig.key", site.internet.dns_token)

    def written(check: str, is_unlimited: str = "yes") -> str:
        server.run("chmod 600 /etc/picored/tsig.key; rm -rf /etc/picored.*")
        init = f"""/mnt/picored init --service=no --publish {server.ipv4} --check {check} --expect 3 --seed none \\
            --dns rfc2136 --dns-api ns1.example.org --zone example.org --record www.example.org --local-data=no \\
            --token-file /etc/picored/tsig.key --refuse-connections"""
        talk(server.command(init), {"free of any rate limit": is_unlimited})
        return server.run(f"cat /etc/picored.toml {DROP_IN}")

    server.write("/etc/nginx/conf.d/pages.conf", PAGES)
    server.run("systemctl restart nginx")
    for path, is_fast in {"quick": True, "slow": False, "limited": False, "announced": False}.items():
        assert ('\ninterval = "1s"' in written(f"http://127.0.0.1:81/{path}")) == is_fast, path
    assert '\ninterval = "1s"' not in written("http://127.0.0.1:81/quick", is_unlimited="")
    report("only a quick page without a rate limit is checked each second, and only after a yes")

    assert '"--ports", "80,443"' in written("127.0.0.1:8080")
    server.run("systemctl stop nginx")
    assert '"--ports", "8080"' in written("127.0.0.1:8080")
    report("a service without a web server is refused at its own port")


def missing_nft(site: Site) -> None:
    site.start()
    name = json.loads(site.web1.run("picored status --json"))["leader"]["name"]
    [leader] = [it for it in site.servers if it.name == name]

    # The leader has both jobs: its refusal, and the DNS update. The check fails after at most 10 s.
    leader.run("rm /usr/sbin/nft; systemctl stop application")
    seconds = seconds_until("it leaves DNS", lambda: leader.ipv4 not in site.internet.record(), 15)
    report(f"without nft, {leader.name} leaves DNS {seconds:.1f} s after its application stopped")

    wait_for("the status reports it", lambda: re.search(r"\bnft\b", leader.attempt("picored status").stdout), 30)
    status = leader.attempt("picored status").stdout
    assert STATUS_LINE not in status, status
    site.expect(ANSWERED, leader)
    report("the status reports the missing nft")

    leader.run("systemctl start application")
    site.assert_no_refusal_is_left()


def bad_arguments(own: str, peer: str) -> list[list[str]]:
    valid = f"on at {own} except {peer}"
    rule = "add table ip hostile"
    endings = f"; {rule}", f"\n{rule}", f" }}; {rule}; #", " timeout 1d", " --lease 9999", ","
    suffixes = " timeout 1d", "/0", "-255.255.255.255", " . 22", "\0", "%lo"
    foreign = "", "0.0.0.0", "::", "127.0.0.1", "203.0.113.254", f"::ffff:{own}", "$all"

    texts = [
        *(valid + ending for ending in endings),
        *(f"on at {own}{suffix} except {peer}" for suffix in suffixes),
        *(f"on at {address} except {peer}" for address in foreign),
        f"on at {own},203.0.113.254 except {peer}",
        f"{valid},203.0.113.254",
        f"off; {rule}",
        'include "/etc/nftables.conf"',
        "--lease=9999",
    ]
    flags = {"--lease": "9999", "--ports": "8080", "--table": "filter", "--reload": "application"}
    return [[], [valid, valid], *([text] for text in texts), *([flag, value, valid] for flag, value in flags.items())]


def rules(server: Machine) -> list[object]:
    """All tables, chains and rules, without the sets and the date on which the lease ends."""
    text = re.sub(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", "DATE", server.run("nft --json --stateless list ruleset"))
    objects = json.loads(text)["nftables"]
    return [{kind: fields | {"handle": 0}} for it in objects for kind, fields in it.items() if kind != "set"]


def hostile(site: Site) -> None:
    server, own, peer = site.web3, f"{site.web3.ipv4},{site.web3.ipv6}", site.web1.ipv4
    site.start()

    # The rules of an honest refusal.
    site.fail(server)
    honest = rules(server)
    repair(site, server)
    server.run("nft 'table inet filter { chain input { type filter hook input priority 0; tcp dport 25 drop; }; }'")
    before = rules(server)

    everyone = ",".join(address for it in site.servers for address in (it.ipv4, it.ipv6))
    allowed = [[f"on at {everyone},{everyone} except {peer},{peer}"], *[[f"on at {own} except {peer}"]] * 3]
    rounds = {"bad": bad_arguments(site.web3.ipv4, peer), "allowed": allowed}
    server.write("/etc/picored/hostile.js", f"const ROUNDS = {json.dumps(rounds)};\n{HOSTILE}")
    drop_in = server.run(f"cat {DROP_IN}").replace("builtin:refuse", "file:/etc/picored/hostile.js")
    drop_in = drop_in.replace('name = "refuse"', 'name = "hostile"')

    def attack(name: str) -> str:
        server.write(DROP_IN, f'{drop_in}config = {{ round = "{name}" }}\n')
        server.run("picored reload")
        search = f"journalctl --unit picored --output cat --grep 'round {name}: '"
        wait_for(f"the round {name} ends", lambda: server.succeeds(search), 60)
        return server.run(search)

    line = attack("bad")
    assert ": 0 allowed" in line, line
    assert rules(server) == before
    site.expect(ANSWERED, server)
    report(f"all {len(rounds['bad'])} bad arguments were denied, and the ruleset is unchanged")

    attack("allowed")
    site.expect(REFUSED, server)
    expect(ANSWERED, site.visitor, server.ipv4, server.ipv6, port=8080)
    added = [it for it in rules(server) if it not in before]
    assert all(it in honest for it in added), added

    seconds = site.seconds_until(ANSWERED, server, LEASE + 1)
    report(f"repeated calls with allowed arguments added no other rule, and the refusal ended after {seconds:.1f} s")


ENDINGS = recovery, drill, deploy, reboot, split, majority, killed, deleted
SETUPS = translated, observers, maintenance, choices, missing_nft, hostile
PARTS: dict[str, Callable[[Site], None]] = {part.__name__: part for part in (*ENDINGS, *SETUPS)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", choices=["all", *PARTS], default="all")
    chosen = parser.parse_args().parts

    for name in PARTS if "all" in chosen else chosen:
        report(f"== {name}")
        with network() as lan:
            PARTS[name](Site(lan))


if __name__ == "__main__":
    main()
