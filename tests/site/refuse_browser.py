#!/usr/bin/env python3
"""A server's application fails under a visitor's running POST. The visitor moves, and the POST is answered and ran once.

Usage: PICORED=target/debug/picored tests/site/refuse_browser.py CASE...

Each case gets two new servers with examples/recipes/refuse.toml. The visitor is Chromium, and its resolver keeps the answer
with both addresses, so only the refusal can move it. The web servers are Debian's, with their default settings.

nginx, caddy          The visitor uses HTTP/2.
apache                The same, but Apache is not reloaded, so the visitor moves only after a pause.
caddy-h3              The visitor uses HTTP/3, and Caddy is the current one in target/tools/caddy.
old-caddy-h3          The reload of Caddy 2.6 leaves HTTP/3 connections open, so the visitor moves only after a pause.
nginx-h3              Debian 13's nginx, from target/tools/nginx, has HTTP/3 and is not reloaded. This has ten tries.
reloads               nginx has a broken config during one failure, a repaired one during the next, and is then stopped.
"""

import argparse
import json
import re
import shutil
import time
import uuid
from contextlib import AbstractContextManager
from typing import NamedTuple

from browser import Tab, open_tab
from database_servers import share
from internet import SERVICES, Internet
from machines import Machine, network, on_each, report, wait_for
from pages import ROOT

NAME = "www.example.org"
CURRENT_CADDY = ROOT / "target/tools/caddy/bin/caddy"
# Long enough for two renewals of a refusal, which must not reload the web server again.
RENEWALS_SECONDS = 12
# Chromium closes a QUIC connection after 30 s without a request.
QUIC_IDLE_SECONDS = 33
# A little more than Apache's default KeepAliveTimeout.
APACHE_IDLE_SECONDS = 7
# The same for nginx's keepalive_timeout. The browser also has a TCP connection, from before it learnt of HTTP/3.
NGINX_IDLE_SECONDS = 78
CURL_COULD_NOT_CONNECT = 7

CERTIFICATE, KEY = "/etc/ssl/www.crt", "/etc/ssl/www.key"
SHOP = "[Service]\nExecStart=/usr/bin/python3 /srv/shop.py\nRuntimeDirectory=shop\n"
# A cached answer that never expires, always with web1 first.
UNBOUND = f"""server:
    username: ""
    rrset-roundrobin: no
    local-zone: "." refuse
    local-data: "{NAME}. A 203.0.113.1"
    local-data: "{NAME}. A 203.0.113.2"
"""
NGINX = f"""server {{
    listen 443 ssl http2;
    ssl_certificate {CERTIFICATE};
    ssl_certificate_key {KEY};
    location / {{ proxy_pass http://127.0.0.1:8080; }}
}}
"""
NGINX_H3 = f"""server {{
    listen 443 ssl;
    listen 443 quic reuseport;
    quic_host_key /mnt/key;
    add_header Alt-Svc 'h3=":443"';
    ssl_certificate {CERTIFICATE};
    ssl_certificate_key {KEY};
    location / {{ proxy_pass http://127.0.0.1:8080; }}
}}
"""
# That nginx needs the libraries of its own release.
INSTALL_NGINX_H3 = """
    rm -f /etc/nginx/modules-enabled/*
    lib=/mnt/nginx/usr/lib/x86_64-linux-gnu
    command="$lib/ld-linux-x86-64.so.2 --library-path $lib /mnt/nginx/usr/sbin/nginx"
    printf '#!/bin/sh\\nexec %s "$@"\\n' "$command" > /usr/sbin/nginx
"""
APACHE = f"""<VirtualHost *:443>
    ServerName {NAME}
    SSLEngine on
    SSLCertificateFile {CERTIFICATE}
    SSLCertificateKeyFile {KEY}
    ProxyPass / http://127.0.0.1:8080/
</VirtualHost>
"""
CADDY = f"""{NAME} {{
    tls {CERTIFICATE} {KEY}
    reverse_proxy 127.0.0.1:8080
}}
"""
# Resolves to an Answer. The protocol is known only once the browser has added the request to its timeline.
FETCH = """window.request = async (path, options) => {
    try {
        const response = await fetch(path, options), server = await response.text();
        while (!performance.getEntriesByName(response.url).length) await new Promise(done => setTimeout(done, 10));
        return JSON.stringify([response.status, server, performance.getEntriesByName(response.url)[0].nextHopProtocol]);
    } catch (error) {
        return JSON.stringify([0, error.message, ""]);
    }
}"""


class WebServer(NamedTuple):
    unit: str
    file: str
    site: str
    protocol: str = "h2"
    setup: str = ""
    # How long the visitor must be idle before it moves.
    pause_seconds: int = 0
    reloads: int = 1
    tries: int = 1


WEB_SERVERS = {
    "nginx": WebServer("nginx", "/etc/nginx/conf.d/www.conf", NGINX),
    "apache": WebServer(
        "apache2",
        "/etc/apache2/sites-enabled/www.conf",
        APACHE,
        setup="a2enmod ssl http2 proxy_http",
        pause_seconds=APACHE_IDLE_SECONDS,
        reloads=0,
    ),
    "caddy": WebServer("caddy", "/etc/caddy/Caddyfile", CADDY),
    "caddy-h3": WebServer("caddy", "/etc/caddy/Caddyfile", CADDY, "h3", setup="install /mnt/caddy /usr/bin/"),
    "old-caddy-h3": WebServer("caddy", "/etc/caddy/Caddyfile", CADDY, "h3", pause_seconds=QUIC_IDLE_SECONDS),
    "nginx-h3": WebServer(
        "nginx",
        "/etc/nginx/conf.d/www.conf",
        NGINX_H3,
        "h3",
        setup=INSTALL_NGINX_H3,
        pause_seconds=NGINX_IDLE_SECONDS,
        reloads=0,
        tries=10,
    ),
}


class Answer(NamedTuple):
    status: int
    server: str
    protocol: str


class Site:
    """web1 is the server that fails."""

    def __init__(self, internet: Internet, web: WebServer) -> None:
        self.internet, self.web = internet, web
        self.web1, self.web2 = self.servers = [internet.boot(f"web{number}", number) for number in (1, 2)]
        self.visitor = internet.boot("visitor", 100)

        self.visitor.write("/etc/unbound/unbound.conf", UNBOUND)
        self.visitor.run(f"""
            systemd-run unbound -d
            echo 'nameserver 127.0.0.1' > /etc/resolv.conf
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={NAME} \\
                -addext subjectAltName=DNS:{NAME} -keyout /mnt/www.key -out /mnt/www.crt
            /mnt/picored keygen --out /mnt/key
        """)

        if web.site == NGINX_H3:
            share(self.web1, "nginx/usr")
        on_each(self.servers, self.start_website)
        on_each(self.servers, self.start_picored)
        self.wait_until_published()

    def start_website(self, server: Machine) -> None:
        server.write("/srv/shop.py", (ROOT / "tests/site/refuse_shop.py").read_text())
        server.write("/etc/systemd/system/shop.service", SHOP)
        server.write(self.web.file, self.web.site)
        server.run(f"""
            install -m 644 /mnt/www.crt /mnt/www.key /etc/ssl/
            cat {CERTIFICATE} >> /etc/ssl/certs/ca-certificates.crt
            {self.web.setup}
            systemctl start shop {self.web.unit}
        """)

    def start_picored(self, server: Machine) -> None:
        server.write("/etc/picored/dns-token", self.internet.dns_token)
        server.run(f"""
            install /mnt/picored /usr/local/bin/
            install /mnt/key /etc/picored/
            chmod 600 /etc/picored/*
            picored init --yes --service --publish {server.ipv4} --check-site https://{NAME}/ --expect 2 \\
                --seed {self.servers[server.number == 1].ipv4} --witness {SERVICES}:53 \\
                --dns rfc2136 --dns-api {SERVICES} --record {NAME} --token-file /etc/picored/dns-token
            install -D -m 644 /mnt/recipes/refuse.toml /etc/picored.d/refuse.toml
            echo 'governor.flap_hold = "0s"' > /etc/picored.d/test.toml
            systemctl start picored
        """)

    def wait_until_published(self) -> None:
        self.internet.wait_for_record(*self.servers)
        wait_for("both say OK", lambda: all(it.succeeds("picored status --check") for it in self.servers), 60)

    def browse(self) -> AbstractContextManager[Tab]:
        digest = self.visitor.run("openssl pkey -in /mnt/www.key -pubout -outform der | openssl sha256 -binary | base64")
        trust = f"--ignore-certificate-errors-spki-list={digest.strip()}"

        # Chromium wants a public CA for QUIC, unless this flag names the host. The port is an unused one, so that Chromium
        # still learns of HTTP/3 from Alt-Svc and may fall back to TCP, as at any other site.
        quic = f"--origin-to-force-quic-on={NAME}:1" if self.web.protocol == "h3" else "--disable-quic"
        return open_tab(self.visitor, f"https://{NAME}/", f"{trust} {quic}", seconds=300)

    def status(self) -> str:
        return self.web1.attempt("picored status").stdout

    def refuses(self) -> bool:
        return self.visitor.attempt(f"curl -sk -m 10 https://{self.web1.ipv4}/").returncode == CURL_COULD_NOT_CONNECT

    def wait_for_failover(self) -> None:
        wait_for("web1 says that it refuses", lambda: "refusing new connections" in self.status(), 60)
        assert self.refuses(), "web1 accepts connections"
        self.internet.wait_for_record(self.web2)

    def break_shop(self) -> None:
        self.web1.run("touch /run/shop/broken")
        self.wait_for_failover()

    def repair_shop(self) -> None:
        self.web1.run("rm /run/shop/broken")
        self.wait_until_published()
        wait_for("web1 accepts connections", lambda: not self.refuses(), 10)

    def orders(self) -> list[str]:
        """The name of a server for each order that it has run."""
        return [it.name for it in self.servers for _ in it.run("cat /run/shop/orders").split()]

    def jobs(self, server: Machine, verb: str) -> list[str]:
        """The web servers for which systemd has logged this verb, such as Starting, once for each time."""
        log = server.run("journalctl --sync; journalctl --output cat _PID=1")
        return re.findall(rf"^{verb} (nginx|apache2|caddy)\b", log, re.MULTILINE)

    def reloads(self, server: Machine) -> list[str]:
        """Caddy is reloaded through its API, and never by systemd."""
        by_systemd = self.jobs(server, "Reloading")
        if self.web.unit != "caddy":
            return by_systemd

        assert not by_systemd, "Caddy has loaded its file"
        return ["caddy"] * server.run("journalctl --output cat --unit caddy").count('"uri":"/load"')

    def assert_reloads(self, count: int, after: int = RENEWALS_SECONDS) -> None:
        """Also asserts that nothing but the test has started or restarted a web server."""
        time.sleep(after)

        reloads = [self.reloads(it) for it in self.servers]
        assert reloads == [[self.web.unit] * count, []], f"reloaded: {reloads}"

        starts = [self.jobs(it, "Starting") for it in self.servers]
        assert starts == [[self.web.unit]] * 2, f"started: {starts}"


def get(tab: Tab) -> Answer:
    return Answer(*json.loads(tab.evaluate(f"request('/{uuid.uuid4()}')")))


def check_visitor(site: Site, waits: bool = True) -> None:
    web = site.web
    from_web1 = Answer(200, "web1", web.protocol)

    with site.browse() as tab:
        tab.evaluate(f"Boolean({FETCH})")
        wait_for(f"the visitor gets {from_web1}", lambda: get(tab) == from_web1, 30)

        tab.evaluate("Boolean(window.order = request('/order', { method: 'POST', body: 'one book' }))")
        wait_for("the order runs on web1", lambda: site.orders() == ["web1"], 30)

        site.break_shop()
        if not web.pause_seconds:
            wait_for("the visitor moves during its order", lambda: get(tab)[:2] == (200, "web2"), 10)
        time.sleep(RENEWALS_SECONDS)

        # Apache and the old Caddy get this request on the order's connection, which a wrong rule would now break.
        later = get(tab)
        on_each(site.servers, lambda server: server.run("touch /run/shop/answer"))
        answer = Answer(*json.loads(tab.evaluate("order")))
        assert site.orders() == ["web1"], f"the order ran on {site.orders()}"
        assert answer == from_web1, f"the order got {answer}"
        site.assert_reloads(web.reloads, after=0)

        if not waits:
            return report("its POST ran once again")
        if web.pause_seconds:
            assert later == Answer(503, "web1", web.protocol), f"{web.unit} is better than the manual says: {later}"
            time.sleep(web.pause_seconds)
            later = get(tab)
        assert later[:2] == (200, "web2"), f"the visitor got {later}"

    when = "after a pause" if web.pause_seconds else "at once"
    report(f"{web.unit}, {web.protocol}: the visitor moved {when}, and its POST was answered and ran once")


def check_visitors(site: Site) -> None:
    check_visitor(site)
    if site.web.site == NGINX_H3:
        assert "nginx was not reloaded" in site.status(), site.status()

    for _ in range(site.web.tries - 1):
        on_each(site.servers, lambda server: server.run("rm /run/shop/answer; : > /run/shop/orders"))
        site.repair_shop()
        check_visitor(site, waits=False)


def check_reloads(site: Site) -> None:
    def reports_reload() -> bool:
        return "the reload of nginx has failed" in site.status()

    site.web1.write("/etc/nginx/conf.d/typo.conf", "no_such_directive;\n")
    site.break_shop()
    wait_for("status reports the failed reload", reports_reload, 30)
    site.assert_reloads(1)
    assert reports_reload() and site.refuses(), site.status()
    report("a failed reload is reported and not repeated, while the server refuses and has left DNS")

    site.web1.run("rm /etc/nginx/conf.d/typo.conf")
    site.repair_shop()
    site.break_shop()
    site.assert_reloads(2)
    assert not reports_reload(), site.status()
    report("the next failure has one reload of its own, which works")

    site.repair_shop()
    site.web1.run("systemctl stop nginx")
    site.wait_for_failover()
    site.assert_reloads(2)
    assert not reports_reload(), site.status()
    report("a stopped web server is neither started nor reloaded")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="+", choices=[*WEB_SERVERS, "reloads"])

    for case in parser.parse_args().cases:
        with network() as lan:
            if case == "caddy-h3":
                shutil.copy(CURRENT_CADDY, lan.shared)

            if case == "reloads":
                check_reloads(Site(Internet(lan), WEB_SERVERS["nginx"]))
            else:
                check_visitors(Site(Internet(lan), WEB_SERVERS[case]))


if __name__ == "__main__":
    main()
