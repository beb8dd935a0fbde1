#!/usr/bin/env python3
"""Follows docs/recipes/certificates.md on four servers: each gets a certificate at the first try.

Usage: PICORED=target/debug/picored tests/site/certificates.py certbot|lego|apache|caddy [--ipv6]

web1 and web2 are in DNS, web3 is new and has the page's HTTPS check, and web4 is a standby. With --ipv6 they gossip over
IPv6. Files and commands come from the page. internet.py says what stands in for DNS and for Let's Encrypt.
"""

import argparse
import time
from abc import ABC, abstractmethod

from internet import SERVICES, Internet, wait_for_lists
from machines import USER, Machine, network, on_each, report, wait_for
from pages import sections
from reader import served_certificate

PAGE = sections("docs/recipes/certificates.md")
APACHE = sections("docs/recipes/certificates-apache.md")["Set it up"]
CADDY = sections("docs/recipes/certificates-caddy.md")["Set it up"]
LEGO = sections("docs/recipes/certificates-lego.md")[""]
# Caddy reads /etc/hosts at most this often.
HOSTS_CACHE_SECONDS = 5
# As long as a real token.
CHALLENGE = "/.well-known/acme-challenge/" + "t" * 43


class Recipe(ABC):
    directory: str
    add_list: str

    @abstractmethod
    def serve_port_80(self, server: Machine) -> None:
        """Starts the web server, and follows step 1."""

    @abstractmethod
    def order(self, server: Machine) -> bool:
        """Makes one try to get a certificate. After a success the site uses it."""

    @abstractmethod
    def renew(self, server: Machine) -> None: ...


class Nginx(Recipe):
    directory = "/etc/nginx/acme"

    def __init__(self, client: str) -> None:
        section = PAGE["nginx with certbot"]
        site, keepalive = section.blocks("nginx")
        self.site = site.replace("}", keepalive + "}")
        self.install, self.add_list, _existing, certbot, _dry_run = section.blocks("sh")
        if client == "certbot":
            self.first_order, self.renewal = certbot, "systemctl start certbot.service"
        else:
            lego, _lego_5 = LEGO.blocks("sh")
            cron_line, _cron_line_5 = LEGO.blocks("crontab")
            # Without the flag, lego first sleeps for some minutes.
            self.first_order, self.renewal = lego, cron_line.split(" root ")[1].strip() + " --no-random-sleep"
            for theirs, ours in [("fullchain.pem", "crt"), ("privkey.pem", "key")]:
                self.site = self.site.replace(
                    f"/etc/letsencrypt/live/www.example.org/{theirs}", f"/etc/lego/certificates/www.example.org.{ours}"
                )

    def serve_port_80(self, server: Machine) -> None:
        server.run("systemctl start nginx")
        server.run(self.install, USER)

    def order(self, server: Machine) -> bool:
        result = server.attempt(self.first_order, USER)
        server.run("systemd-cat", stdin=result.stdout)
        if result.returncode == 0:
            server.write("/etc/nginx/conf.d/www.conf", self.site)
            server.run("systemctl reload nginx")
        return result.returncode == 0

    def renew(self, server: Machine) -> None:
        server.run(self.renewal)


class Apache(Recipe):
    directory = "/etc/apache2/acme"

    def __init__(self) -> None:
        self.install, self.add_list, _existing, self.first_order, _dry_run = APACHE.blocks("sh")

    def serve_port_80(self, server: Machine) -> None:
        server.run("sed -i 's/#ServerName .*/ServerName www.example.org/' /etc/apache2/sites-available/000-default.conf")
        server.run("systemctl start apache2")
        server.run(self.install, USER)

    def order(self, server: Machine) -> bool:
        result = server.attempt(self.first_order, USER)
        server.run("systemd-cat", stdin=result.stdout)
        return result.returncode == 0

    def renew(self, server: Machine) -> None:
        server.run("systemctl start certbot.service")


class Caddy(Recipe):
    directory = "/etc/caddy/acme"

    def __init__(self) -> None:
        self.port_80, self.site = CADDY.blocks("caddyfile")
        self.install, self.add_list = CADDY.blocks("sh")

    def serve_port_80(self, server: Machine) -> None:
        server.write("/etc/caddy/Caddyfile", self.port_80)
        server.run("systemctl start caddy")
        server.run(self.install, USER)

    def order(self, server: Machine) -> bool:
        def results() -> list[str]:
            pattern = "certificate obtained successfully|could not get certificate"
            return server.attempt(f"journalctl -u caddy | grep -oE '{pattern}'").stdout.splitlines()

        earlier = len(results())
        server.write("/etc/caddy/Caddyfile", self.port_80 + self.site)
        server.run("systemctl reload caddy")
        wait_for(f"Caddy on {server.name} has made a try", lambda: len(results()) > earlier)
        succeeded = "successfully" in results()[earlier]
        if not succeeded:
            print(server.run("journalctl -u caddy | grep 'could not get certificate' | tail -n 1"), end="")
            # Caddy would try again by itself.
            self.serve_port_80(server)
        return succeeded

    def renew(self, server: Machine) -> None:
        """Caddy has no command for this, so it loses its certificate and orders another."""
        server.run("systemctl stop caddy; rm -r /var/lib/caddy/.local/share/caddy/certificates")
        self.serve_port_80(server)
        assert self.order(server), f"{server.name} got no new certificate"


class Site:
    def __init__(self, internet: Internet, recipe: Recipe, ipv6: bool) -> None:
        self.internet, self.recipe, self.ipv6 = internet, recipe, ipv6
        self.servers = [internet.boot(f"web{number}", number) for number in (1, 2, 3, 4)]
        self.key = internet.machine.run("/mnt/picored keygen --out key > /dev/null && cat key")

    def gossip_address(self, server: Machine) -> str:
        return server.ipv6 if self.ipv6 else server.ipv4

    def start(self, server: Machine, drop_in: str = "") -> None:
        """Starts the web server with the recipe's port 80, and picored without the recipe."""
        server.write("/var/www/html/index.html", server.name)
        server.run("install /mnt/picored /usr/local/bin/")
        self.recipe.serve_port_80(server)
        server.write("/etc/picored/key", self.key)
        server.write("/etc/picored/dns-token", self.internet.dns_token)
        server.run(f"""
            chmod 600 /etc/picored/*
            picored init --yes --service --publish {server.ipv4} --check http://127.0.0.1/ --expect 3 \\
                --seed {self.gossip_address(self.servers[server.number == 1])} \\
                --dns rfc2136 --dns-api {SERVICES} --record www.example.org \\
                --token-file /etc/picored/dns-token
        """)
        server.write("/etc/picored.d/test.toml", drop_in)
        if self.ipv6:
            server.write("/etc/picored.d/ipv6.toml", f'[node]\nbind = "[::]:7946"\nadvertise = "[{server.ipv6}]:7946"\n')
        server.run("systemctl start picored")
        wait_for(f"picored answers on {server.name}", lambda: server.succeeds("picored members"))

    def wait_for_lists(self, *servers: Machine) -> None:
        addresses = [self.gossip_address(server) for server in servers]
        if not isinstance(self.recipe, Caddy):
            return wait_for_lists(self.recipe.directory, list(servers), addresses)

        def resolves_all(server: Machine) -> bool:
            script = f"sed -n 's/^to \\(.*\\):80$/\\1/p' {Caddy.directory}/servers.conf | xargs getent hosts"
            lines = server.attempt(script).stdout.splitlines()
            found = [line.split()[0] for line in lines if not line.startswith("255.255.255.255")]
            return sorted(found) == sorted(addresses)

        wait_for(f"Caddy's lists lead to {addresses}", lambda: all(map(resolves_all, servers)))
        # The file is written before the reload. This run begins after both.
        on_each(list(servers), lambda server: server.run("picored handler run acme"))
        time.sleep(HOSTS_CACHE_SECONDS)

    def order(self, server: Machine) -> None:
        assert self.recipe.order(server), f"{server.name} got no certificate"
        wait_for(f"{server.name} serves HTTPS", lambda: self.internet.visit(server) == server.name)

    def renew(self, server: Machine) -> None:
        old = served_certificate(server)
        self.recipe.renew(server)
        wait_for(f"{server.name} serves a new certificate", lambda: served_certificate(server) != old)

    def answer(self, server: Machine, path: str) -> str:
        return self.internet.machine.run(
            f"curl -sS -m 20 -o /dev/null -w '%{{http_code}} %{{redirect_url}}' "
            f"--resolve www.example.org:80:{server.ipv4} http://www.example.org{path}"
        ).strip()


def follow_recipe(site: Site) -> None:
    internet, recipe = site.internet, site.recipe
    web1, web2, new, standby = site.servers
    first = [web1, web2, standby]

    on_each(first, lambda server: site.start(server, '[[app]]\nname = "www"\npriority = 2\n' if server is standby else ""))
    internet.wait_for_record(web1, web2)
    assert not recipe.order(standby), "the standby got a certificate without the list of servers"
    assert internet.validations() == (0, 1), "the control failed for another reason than its validation"
    report("control: without the list of servers, the standby's validation fails")

    on_each(first, lambda server: server.run(recipe.add_list, USER))
    site.wait_for_lists(*first)
    on_each(first, site.order)
    assert internet.record() == [web1.ipv4, web2.ipv4]
    report("two servers in DNS and a standby have their certificates")

    [https_check] = PAGE["Check the site over HTTPS"].blocks("toml")
    site.start(new, https_check)
    new.run(recipe.add_list, USER)
    site.wait_for_lists(*site.servers)
    assert internet.record() == [web1.ipv4, web2.ipv4], "the new server is in DNS without a certificate"
    site.order(new)
    internet.wait_for_record(web1, web2, new)
    assert internet.validations() == (4, 1), "only the control may fail"
    report("a new server with an HTTPS check got its certificate, and then entered DNS")

    for server in site.servers:
        assert site.answer(server, CHALLENGE) == "404"
        assert site.answer(server, "/page?a=1") == "301 https://www.example.org/page?a=1"
    report("the search for an unknown token ends, and other paths redirect")

    # Caddy keeps its tokens in memory.
    if not isinstance(recipe, Caddy):
        for owner in site.servers:
            owner.write(f"/var/www/acme{CHALLENGE}{owner.name}", "token")
            for server in site.servers * 3:
                assert site.answer(server, CHALLENGE + owner.name) == "200", f"{server.name} misses {owner.name}'s token"
        report("each server finds the token of each server")

    web2.run("nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }'")
    web2.run("nft add rule inet test in tcp dport 80 drop")
    internet.wait_for_record(web1, new)
    site.wait_for_lists(*site.servers)
    site.renew(standby)
    report("the standby renewed while a listed server was silent on port 80")

    reloads = web1.run("journalctl _PID=1 --output cat | grep -c '^Reloading' || true")
    web2.unplug()
    site.wait_for_lists(web1, new, standby)
    if isinstance(recipe, Caddy):
        assert web1.run("journalctl _PID=1 --output cat | grep -c '^Reloading'") == reloads, "a death has reloaded Caddy"
    if isinstance(recipe, Caddy):
        # A renewal here reloads Caddy, which in that instant does not go on from a dead server to the next.
        for server in web1, new, standby:
            site.renew(server)
    else:
        on_each([web1, new, standby], site.renew)
    report("all others renewed while one server was down")

    if isinstance(recipe, Nginx):
        assert "503" in site.answer(web1, "/.well-known/acme-challenge/[1-500]")
        report("nginx limits the rate of unknown tokens")
    # pebble now and then reuses an account's validation for a renewal, so the successes are not counted here.
    assert internet.validations()[1] == 1, "only the control may fail"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("client", choices=["certbot", "lego", "apache", "caddy"])
    parser.add_argument("--ipv6", action="store_true")
    arguments = parser.parse_args()
    recipe = {"certbot": Nginx("certbot"), "lego": Nginx("lego"), "apache": Apache(), "caddy": Caddy()}[arguments.client]
    with network() as lan:
        follow_recipe(Site(Internet(lan), recipe, arguments.ipv6))
    report(f"{arguments.client}: 8 of 8 orders succeeded at the first try")


if __name__ == "__main__":
    main()
