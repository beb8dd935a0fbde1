#!/usr/bin/env python3
"""Follows docs/recipes/backups.md on three servers, and checks the failover and each of the page's safety conditions.

Usage: PICORED=target/debug/picored tests/site/backups.py [--ipv6]

Files and commands come from the page. Each condition has a control: the test makes the mistake that the page warns of, and
must see the condition fail. With --ipv6 the servers gossip, and reach their backups, over IPv6.
"""

import argparse
import json
import uuid
from collections.abc import Callable
from typing import NamedTuple

from machines import USER, Machine, Network, network, on_each, report, wait_for
from pages import ROOT, sections

STEPS = sections("docs/recipes/backups.md")["Set it up"]
LIST, SITE, FIREWALL = "/etc/nginx/backups/www.conf", "/etc/nginx/conf.d/www.conf", "/etc/nftables.d/backups.nft"
APPLICATION = "[Service]\nExecStart=/usr/bin/python3 /srv/application.py\n"
EVERYWHERE = "web1,web2,web3"


class Visit(NamedTuple):
    status: int
    page: str
    # The servers whose application, and whose nginx, got the request.
    applications: list[str]
    proxies: list[str]


def elements(server: Machine, name: str) -> set[str]:
    """The addresses of both families in one of the firewall's sets."""
    sets = [it["set"] for it in json.loads(server.run("nft --json list table inet backups"))["nftables"] if "set" in it]
    return {address for it in sets if it["name"].startswith(name) for address in it.get("elem", [])}


def workers(server: Machine) -> set[str]:
    """The process ids of nginx's workers, which each reload replaces."""
    return set(server.run("pid=$(cat /run/nginx.pid); cat /proc/$pid/task/$pid/children").split())


class Site:
    def __init__(self, lan: Network, ipv6: bool) -> None:
        self.ipv6 = ipv6
        self.servers = [lan.boot(f"web{number}", number) for number in (1, 2, 3)]
        self.web1 = self.servers[0]
        self.visitor = lan.boot("visitor", 100)
        self.key = self.visitor.run("/mnt/picored keygen --out key > /dev/null && cat key")

    def host(self, server: Machine) -> str:
        return f"[{server.ipv6}]" if self.ipv6 else server.ipv4

    def start(self, server: Machine) -> None:
        """Starts nginx, the application and picored, without the recipe."""
        server.write("/srv/application.py", (ROOT / "tests/site/application.py").read_text())
        server.write("/etc/systemd/system/application.service", APPLICATION)
        server.write("/etc/picored/key", self.key)
        server.run(f"""
            systemctl start application nginx
            install /mnt/picored /usr/local/bin/
            chmod 600 /etc/picored/key
            picored init --yes --service --publish {server.ipv4} --check http://127.0.0.1/ --expect 3 --dns none \\
                --seed {self.host(self.servers[server.number == 1])}:7946
        """)
        node = f'node = {{ bind = "[::]:7946", advertise = "{self.host(server)}:7946" }}\n' if self.ipv6 else ""
        server.write("/etc/picored.d/test.toml", f'{node}turns.healthy_for = "1s"\ngovernor.flap_hold = "0s"\n')
        server.run("systemctl start picored")
        wait_for(f"picored answers on {server.name}", lambda: server.succeeds("picored members"))

    def wait_until_skipped(self, *skipped: Machine) -> None:
        """Waits until each firewall admits all servers, and skips exactly these."""

        def wait(server: Machine) -> None:
            admitted = {self.host(it).strip("[]") for it in self.servers}
            refused = {"127.0.0.2" if it is server else self.host(it).strip("[]") for it in skipped}
            wait_for(f"{server.name} admits {admitted}", lambda: elements(server, "servers") == admitted)
            wait_for(f"{server.name} skips {refused}", lambda: elements(server, "skipped") == refused)

        on_each(self.servers, wait)

    def visit(self, query: str = "", method: str = "GET", path: str = "/") -> Visit:
        """Sends one request to the nginx of web1."""
        mark = uuid.uuid4().hex
        url = f"http://{self.web1.ipv4}{path}?{query}&mark={mark}"
        answer = self.visitor.attempt(f"curl -s -m 60 -X {method} -H 'Host: www.example.org' -w '%{{http_code}}' '{url}'")

        def logged(log: str) -> list[str]:
            return [it.name for it in self.servers for _ in range(it.run(f"cat /var/log/{log}").count(mark))]

        return Visit(int(answer.stdout[-3:]), answer.stdout[:-3], logged("application.log"), logged("nginx/access.log"))

    def verify(self, what: str, holds: Callable[[], bool], right: str, wrong: str) -> None:
        """The condition must hold, and must fail once the files on web1 have `wrong` in place of `right`."""
        assert holds(), f"violated: {what}"
        originals = {path: self.web1.run(f"cat {path}") for path in (LIST, SITE, FIREWALL)}

        def load(replacement: str) -> None:
            for path, text in originals.items():
                self.web1.write(path, text.replace(right, replacement))
            old = workers(self.web1)
            # The firewall is loaded as after a reboot.
            self.web1.run("nft -f /etc/nftables.conf; systemctl reload nginx")
            wait_for("the old workers end", lambda: old.isdisjoint(workers(self.web1)))

        load(wrong)
        assert not holds(), f"the control went unnoticed: {what}"
        load(right)
        report(f"{what} (and the control fails)")


def follow_recipe(server: Machine) -> None:
    [printed], [check], [firewall, nginx, drop_in] = map(STEPS.blocks, ["nginx", "toml", "sh"])
    assert printed == (ROOT / "examples/recipes/backups.conf").read_text(), "the page does not print backups.conf"
    server.run(f"picored help backups.conf > backups.conf\n{firewall}{nginx}", USER)
    server.write("/etc/picored.d/check.toml", check)
    server.run(drop_in, USER)
    wait_for(f"{server.name} has two backups", lambda: server.attempt(f"cat {LIST}").stdout.count("backup;") == 2)
    wait_for("all servers are published", lambda: "3 of 3" in server.attempt("picored status").stdout)
    # A file is written before its reload. These runs begin after both.
    server.run("picored handler run backups; picored handler run backups-firewall")


def check_retries(site: Site) -> None:
    wait_for("nginx uses its backups", lambda: site.visit("crash=web1").status == 200)
    assert [site.visit().page for _ in range(4)] == ["web1"] * 4, "a healthy server must answer by itself"

    def check(case: tuple[str, str, int, int]) -> None:
        method, query, status, runs = case
        visit = site.visit(query, method)
        assert (visit.status, len(visit.applications)) == (status, runs), (case, visit)

    cases = [("GET", "hang=web1", 200, 2), ("POST", "hang=web1", 504, 1), ("GET", f"hang={EVERYWHERE}", 504, 2)]
    on_each(cases, check)
    report("a backup answers a GET after a crash or a hang, before picored knows")


def check_conditions(site: Site) -> None:
    web1, web2, _ = site.servers

    def port_is_private() -> bool:
        assert web2.run(f"curl -sS http://{site.host(web1)}:8080/") == "web1"
        return not any(site.visitor.succeeds(f"curl -m 30 http://{it}:8080/") for it in (web1.ipv4, f"[{web1.ipv6}]"))

    def check_is_local() -> bool:
        return site.visit("crash=web1", path="/health").applications == ["web1"]

    def has_one_hop() -> bool:
        visit = site.visit(f"crash={EVERYWHERE}")
        return len(visit.applications) == 3 and set(visit.proxies) <= {"web1"}

    def post_runs_once() -> bool:
        return site.visit("crash=web1", "POST").applications == ["web1"]

    def survives_bad_page() -> bool:
        # One connection, because each worker of nginx counts failures by itself.
        urls = f"http://{web1.ipv4}/?crash={EVERYWHERE} http://{web1.ipv4}/"
        return site.visitor.run(f"curl -sS -H 'Host: www.example.org' {urls}").endswith("web1")

    site.verify("only servers reach the application's port", port_is_private, "reject with tcp reset", "accept")
    site.verify("the check reaches only the local application", check_is_local, "127.0.0.1:8080", "www")
    site.verify("a request does not circle", has_one_hop, ":8080 max_fails=0 backup", ":80 max_fails=0 backup")
    site.verify("a POST runs once", post_runs_once, "error timeout", "error timeout non_idempotent")
    site.verify("one bad page does not stop the site", survives_bad_page, " max_fails=0", "")


def check_failover(site: Site) -> None:
    web1, web2, _ = site.servers
    workers_before = list(map(workers, site.servers))

    def assert_served_by_another() -> None:
        for method in "GET", "POST":
            visit = site.visit(method=method)
            assert visit.status == 200 and visit.applications in (["web2"], ["web3"]), visit

    web1.run("systemctl stop application")
    assert_served_by_another()
    site.wait_until_skipped(web1)
    assert_served_by_another()
    web1.run("systemctl start application")
    site.wait_until_skipped()
    report("a server without its application is unpublished, and still serves GET and POST")

    fetch = "curl -sS -H 'Host: www.example.org' -o /run/page"
    web1.run(f"picored maintenance run -- {fetch} http://{web1.ipv4}/")
    assert web1.run("cat /run/page") in ("web2", "web3")
    site.wait_until_skipped()
    web2.run(f"picored maintenance run -- {fetch}#1 'http://{web1.ipv4}/[1-4]?crash=web1'")
    assert web2.run("cat /run/page?") == "web3" * 4
    site.wait_until_skipped()
    report("an application gets no requests during its turn, from its own nginx or as a backup")

    assert list(map(workers, site.servers)) == workers_before
    report("no nginx was reloaded, so visitors kept their connections")

    web1.run("systemctl stop nginx")
    site.wait_until_skipped(web1)
    report("the check still notices that nginx is down")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ipv6", action="store_true")
    arguments = parser.parse_args()
    with network() as lan:
        site = Site(lan, arguments.ipv6)
        on_each(site.servers, site.start)
        on_each(site.servers, follow_recipe)
        site.wait_until_skipped()
        report("each nginx has the other servers as backups")
        check_retries(site)
        check_conditions(site)
        check_failover(site)


if __name__ == "__main__":
    main()
