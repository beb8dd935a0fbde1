#!/usr/bin/env python3
"""A hand-written check with the default settings leaves a working service alone, and takes a broken one out of DNS.

Usage: PICORED=target/debug/picored tests/site/default_checks.py [SETUP...]    (such as apache; by default all)

Each setup has two of the servers of proxies.py, with one application and one name for each of its cases. The programs keep
Debian's configs, and certbot itself adds its redirects. `.ci/long checks` downloads the packages that this machine must not
install. They are unpacked over /usr in the servers' namespaces. Needs root.
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from machines import on_each, report, wait_for
from pages import ROOT
from proxies import SERVICES, Server, Services, prepare, run_apart

# Longer than a failure needs to reach DNS and the chat.
QUIET_SECONDS = 60

CONFIG = f"""
[node]
bind = "@IPV4:7946"
[cluster]
name = "site"
key_file = "@LAB/key"
seeds = ["11.0.0.1", "11.0.0.2"]
expect = 2
witness = "{SERVICES}:8081"
[[handler]]
name = "people"
provider = "ntfy"
on = ["app-*"]
allow_plaintext = true
url = "http://{SERVICES}:8081/servers"
"""
APP = f"""
[[app]]
name = "@NAME"
publish = ["@IPV4"]
check = @CHECK
[[handler]]
name = "dns-@NAME"
provider = "powerdns"
api = "http://{SERVICES}:8081"
allow_plaintext = true
zone = "example.org"
record = "@NAME"
apps = ["@NAME"]
token_file = "@LAB/token"
"""

INSTALL = """
for folder in /var/log /var/spool /var/cache /var/mail; do mount -t tmpfs -o mode=755 none $folder; done
mount -t overlay -o ro,lowerdir=@LAB/packages/usr:/usr none /usr
cp -an @LAB/packages/etc/. /etc
ldconfig -X
mkdir /var/log/nginx /var/log/apache2 /run/lock /run/sshd
echo "127.0.0.1 localhost $(hostname)" > /etc/hosts
"""
CERTBOT = "certbot install -n --redirect --cert-path @LAB/site.crt --fullchain-path @LAB/site.crt --key-path @LAB/site.key"

PROXY = "proxy_pass http://127.0.0.1:8080;"
TO_HTTPS = "return 301 https://$host$request_uri;"

NGINX = f"""
cat > /etc/nginx/conf.d/sites.conf <<'END'
limit_req_zone $binary_remote_addr zone=login:1m rate=2r/m;
server {{ listen 80; server_name www.example.org; location / {{ {PROXY} }} }}
server {{ listen 80; server_name login.example.org; location = / {{ return 302 /login; }} location / {{ {PROXY} }} }}
server {{ listen 80; server_name limited.example.org; location = / {{ return 302 /login; }}
    location / {{ limit_req zone=login; {PROXY} }} }}
server {{ listen 80; server_name sso.example.org; return 302 https://accounts.example.net/; }}
server {{ listen 80; server_name origin.example.org; {TO_HTTPS} }}
server {{ listen 443 ssl; server_name origin.example.org; location / {{ {PROXY} }}
    ssl_certificate @LAB/origin.crt; ssl_certificate_key @LAB/origin.key; }}
END
nginx
{CERTBOT} --nginx -d www.example.org
"""
# The CDN says in a header that its visitor uses HTTPS. The container publishes its port 80 as port 8000.
WITHOUT_443 = f"""
cat > /etc/nginx/conf.d/sites.conf <<'END'
server {{ listen 80; server_name cdn.example.org;
    if ($http_x_forwarded_proto != https) {{ {TO_HTTPS} }} location / {{ {PROXY} }} }}
server {{ listen 80; listen 8000; server_name container.example.org; {TO_HTTPS} }}
END
nginx
"""
APACHE = f"""
a2enmod -q mpm_event authz_core authz_host alias dir mime env setenvif proxy_http ssl rewrite
site() {{ printf '<VirtualHost *:%s>\\nServerName %s.example.org\\n%b\\n</VirtualHost>\\n' "$@"; }}
proxy='ProxyPass / http://127.0.0.1:8080/'
site 80 www "$proxy" > /etc/apache2/sites-available/www.conf
site 80 own 'Redirect permanent / https://own.example.org/' > /etc/apache2/sites-available/own.conf
site 443 own "$proxy\\nSSLEngine on\\nSSLCertificateFile @LAB/origin.crt\\nSSLCertificateKeyFile @LAB/origin.key" \\
    >> /etc/apache2/sites-available/own.conf
a2ensite -q www own
apache2ctl start
{CERTBOT} --apache -d www.example.org
"""
CADDY = """
printf 'www.example.org {\\n tls @LAB/site.crt @LAB/site.key\\n reverse_proxy 127.0.0.1:8080\\n}\\n' > /etc/caddy/Caddyfile
caddy start --config /etc/caddy/Caddyfile
"""
SERVICES_SETUP = """
for user in postfix mosquitto postgres; do id $user || useradd --system --user-group $user; done
getent group postdrop || groupadd --system postdrop
cp /usr/share/postfix/main.cf.debian /etc/postfix/main.cf
cp /usr/share/postfix/master.cf.dist /etc/postfix/master.cf
touch /etc/aliases
mkdir /var/spool/postfix
postfix check
install -d -o mosquitto /run/mosquitto /var/lib/mosquitto /var/log/mosquitto
install -d -o redis /run/redis /var/lib/redis /var/log/redis
install -d -o postgres /run/postgresql /var/lib/postgresql
cd /
setpriv --reuid postgres /usr/lib/postgresql/*/bin/initdb --no-sync /var/lib/postgresql/data
"""
# The port of each service, and the command that runs it in the foreground.
TCP = {
    "postfix": (25, "/usr/lib/postfix/sbin/master -d"),
    "redis": (6379, "redis-server /etc/redis/redis.conf --daemonize no"),
    "postgresql": (5432, "env -C / setpriv --reuid postgres /usr/lib/postgresql/*/bin/postgres -D /var/lib/postgresql/data"),
    "mosquitto": (1883, "mosquitto -c /etc/mosquitto/mosquitto.conf"),
    "sshd": (22, "/usr/sbin/sshd -D -e"),
}


def web_check(name: str, port: int = 80) -> str:
    return f'{{ http = "http://127.0.0.1:{port}/", headers = {{ Host = "{name}.example.org" }} }}'


@dataclass
class Setup:
    script: str
    checks: dict[str, str]
    # The applications whose check cannot see a failure.
    blind: tuple[str, ...] = ()


SETUPS = {
    "nginx": Setup(NGINX, {it: web_check(it) for it in ("www", "login", "limited", "sso", "origin")}, ("sso",)),
    "without-443": Setup(
        WITHOUT_443, {"cdn": web_check("cdn"), "container": web_check("container", 8000)}, ("cdn", "container")
    ),
    "apache": Setup(APACHE, {it: web_check(it) for it in ("www", "own")}),
    "caddy": Setup(CADDY, {"www": web_check("www")}),
    "tcp": Setup(SERVICES_SETUP, {name: f'{{ tcp = "127.0.0.1:{port}" }}' for name, (port, _) in TCP.items()}),
}


class Zone(Services):
    """The same services, with several names and a chat that can be read."""

    messages: list[bytes] = []

    @classmethod
    def addresses_of(cls, name: str) -> set[str]:
        return {record["content"] for record in cls.records.get(f"{name}.example.org.", {"records": []})["records"]}

    def do_PATCH(self) -> None:
        for rrset in json.loads(self.body())["rrsets"]:
            if rrset.pop("changetype") == "REPLACE":
                self.records[rrset["name"]] = rrset
            elif rrset["type"] == "A":
                self.records.pop(rrset["name"], None)
        self.answer(204)

    def do_POST(self) -> None:
        self.messages.append(self.body())
        self.answer(200, {"id": "1", "event": "message"})


def prepare_files(lab: Path) -> None:
    packages = sorted((ROOT / "target/tools/postfix").glob("*.deb"))
    assert packages, "the packages are missing: run .ci/long checks"
    for package in packages:
        subprocess.run(["dpkg-deb", "--extract", package, lab / "packages"], check=True)

    script = """picored keygen --out key
        echo a-token-for-this-test | install -m 600 /dev/stdin token
        openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Origin Certificate' -keyout origin.key -out origin.crt"""
    subprocess.run(["sh", "-ec", script], cwd=lab, check=True, capture_output=True)


def start_services(server: Server, name: str) -> list[subprocess.Popen[bytes]]:
    """Returns the processes that serve the applications."""
    assert server.start(f"sh -e {server.lab}/{server.name}.sh").wait() == 0, f"{server.name} cannot be set up"
    if name == "tcp":
        processes = [server.start(command) for _, command in TCP.values()]
        ports = [port for port, _ in TCP.values()]
    else:
        server.start_application()
        processes, ports = [server.application], [8080]
        for app in SETUPS[name].checks:
            request = f"curl -s -o /dev/null -w '%{{http_code}}' -H 'Host: {app}.example.org' http://127.0.0.1/"
            wait_for(f"{app} redirects", prints(server, request, "30"))

    for port in ports:
        wait_for(f"port {port} is open", prints(server, f"ss -Hltn sport = {port}", "LISTEN"))
    return processes


def prints(server: Server, command: str, start: str) -> Callable[[], bool]:
    return lambda: server.attempt(command).stdout.startswith(start)


def signal_tree(pid: int, number: signal.Signals) -> None:
    os.kill(pid, number)
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        signal_tree(int(child), number)


def drill(name: str, lab: Path) -> None:
    setup = SETUPS[name]
    os.umask(0o022)
    prepare(lab, Zone)
    prepare_files(lab)
    web1, web2 = servers = [Server(lab, number) for number in (1, 2)]
    config = CONFIG + "".join(APP.replace("@NAME", app).replace("@CHECK", it) for app, it in setup.checks.items())
    for server in servers:
        (lab / f"{server.name}.sh").write_text(server.fill_in(INSTALL + setup.script))
        processes = start_services(server, name)
        server.run("cat > /etc/picored.toml", server.fill_in(config))
        server.start("picored run")

    def has_records(*seen: Server) -> bool:
        def expected(app: str) -> set[str]:
            return {it.ipv4 for it in (servers if app in setup.blind else seen)}

        return all(Zone.addresses_of(app) == expected(app) for app in setup.checks)

    wait_for("both servers are in each record", lambda: has_records(web1, web2), seconds=600)
    for server in servers:
        wait_for(f"{server.name} says OK", prints(server, "picored status --check", "OK"))
    time.sleep(QUIET_SECONDS)
    for server in servers:
        server.run("picored status --check")
        events = server.run("picored events --since 1h")
        assert "app-down" not in events, events
    assert has_records(web1, web2) and not Zone.messages, Zone.messages
    report(f"{name}: no alert about {', '.join(setup.checks)}")

    if len(setup.blind) == len(setup.checks):
        return
    for process in processes:
        signal_tree(process.pid, signal.SIGSTOP if name == "tcp" else signal.SIGKILL)
    wait_for("web2 leaves each record", lambda: has_records(web1))
    wait_for("an alert", lambda: Zone.messages)
    report(f"{name}: the broken server has left DNS")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        drill(sys.argv[2], Path(sys.argv[3]))
    else:
        on_each(sys.argv[1:] or list(SETUPS), lambda name: run_apart(name, __file__))
