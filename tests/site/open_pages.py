#!/usr/bin/env python3
"""Each setting in docs/recipes/open-pages.md makes a polling client reconnect to a proxy whose application is down.

Usage: tests/site/open_pages.py

Each proxy also runs without the setting, as a control: the client must then keep its first connection. The page's 30 seconds
are shortened to one.
"""

import shutil
from typing import NamedTuple

from machines import Machine, network, on_each, report, wait_for
from pages import ROOT, sections

PAGE = sections("docs/recipes/open-pages.md")[""]
REQUESTS = 4

NGINX = """
daemon off;
pid /run/nginx-@PORT.pid;
events {}
http {
    server {
        listen @PORT ssl http2;
        ssl_certificate /etc/site.pem;
        ssl_certificate_key /etc/site.pem;
        @SETTING
        location / { proxy_pass http://127.0.0.1:8080; }
    }
}
"""
# Apache closes an HTTP/1.1 connection after a 503 of its own, but not after a 502 or a good answer.
APACHE = """
Include /etc/apache2/mods-available/mpm_event.load
Include /etc/apache2/mods-available/alias.load
Include /etc/apache2/mods-available/ssl.load
Include /etc/apache2/mods-available/http2.load
PidFile /run/apache-@PORT.pid
ErrorLog /var/log/apache-@PORT.log
User www-data
Group www-data
ServerName localhost
Listen @PORT
Protocols h2 http/1.1
@SETTING
<VirtualHost *:@PORT>
    SSLEngine on
    SSLCertificateFile /etc/site.pem
    Redirect 502 /
</VirtualHost>
"""
TRAEFIK = """
http.routers.www = { rule = "PathPrefix(`/`)", service = "www", tls = {} }
http.services.www.loadBalancer.servers = [{ url = "http://127.0.0.1:8080" }]
"""
TRAEFIK_FLAGS = "--global.checkNewVersion=false --providers.file.filename=@FILE --entryPoints.websecure.address=:@PORT"
CADDY = """
{
    admin off
    auto_https off
    servers {
        protocols h1 h2
    }
}
https://:@PORT {
    tls /etc/site.pem /etc/site.pem
    reverse_proxy 127.0.0.1:8080
    @SETTING
}
"""
HAPROXY = """
defaults
    mode http
    retries 0
    timeout client 50s
    @SETTING
listen www
    bind :@PORT ssl crt /etc/site.pem alpn h2,http/1.1
    server application 127.0.0.1:8080
"""


class Proxy(NamedTuple):
    name: str
    port: int
    block_language: str
    config: str
    command: str


PROXIES = [
    Proxy("nginx", 9010, "nginx", NGINX, "nginx -c @FILE"),
    Proxy("Traefik", 9020, "text", TRAEFIK, f"traefik {TRAEFIK_FLAGS} @SETTING"),
    Proxy("Caddy", 9030, "caddyfile", CADDY, "caddy run --adapter caddyfile --config @FILE"),
    Proxy("HAProxy", 9040, "haproxy", HAPROXY, "haproxy -f @FILE"),
    Proxy("Apache", 9050, "apache", APACHE, "apache2 -D FOREGROUND -f @FILE"),
]


def count_connections(server: Machine, proxy: Proxy, port: int, setting: str) -> list[int]:
    """Starts the proxy, and returns how many connections the requests took with HTTP/1.1 and with HTTP/2."""
    file = f"/etc/proxy-{port}.toml"
    curl = "curl --silent --insecure --output /dev/null"

    def fill_in(text: str) -> str:
        return text.replace("@PORT", str(port)).replace("@FILE", file).replace("@SETTING", setting)

    server.write(file, fill_in(proxy.config))
    server.run(f"PATH=$PATH:/mnt systemd-run {fill_in(proxy.command)}")
    wait_for(proxy.name, lambda: server.succeeds(f"{curl} -w '%{{http_code}}' https://localhost:{port}/ | grep '50[23]'"))

    counts = []
    for version in ["1.1", "2"]:
        fields = "%{http_version} %{http_code} %{num_connects}\\n"
        output = server.run(f"{curl} --http{version} --rate 1/s -w '{fields}' 'https://localhost:{port}/[1-{REQUESTS}]'")
        answers = [line.split() for line in output.splitlines()]
        assert all(used == version and status in ("502", "503") for used, status, _ in answers), output
        counts.append(sum(int(connections) for _, _, connections in answers))
    return counts


def try_setting(server: Machine, proxy: Proxy) -> None:
    [setting] = PAGE.blocks(proxy.block_language)
    assert count_connections(server, proxy, proxy.port, "") == [1, 1], f"{proxy.name} needs no setting"

    counts = count_connections(server, proxy, proxy.port + 1, setting.replace("30s", "1s"))
    assert min(counts) > 1, f"{proxy.name} keeps the connection: {counts}"
    report(f"{proxy.name}: the client reconnects only with the setting")


def main() -> None:
    with network() as lan:
        shutil.copy(shutil.which("traefik") or ROOT / "target/tools/traefik/bin/traefik", lan.shared)
        server = lan.boot("web1", 1)
        server.run("""
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \\
                -addext subjectAltName=DNS:localhost -keyout key -out certificate
            cat key certificate > /etc/site.pem
        """)
        on_each(PROXIES, lambda proxy: try_setting(server, proxy))


if __name__ == "__main__":
    main()
