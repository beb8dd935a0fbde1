#!/usr/bin/env python3
"""`picored init` with the obvious answers gives a site that fails over, behind nginx, Caddy and Traefik.

Usage: PICORED=target/debug/picored tests/site/proxies.py [PROXY-SCHEME...]    (such as caddy-https; by default all six)

The first server answers `init` at a terminal. The second runs the commands that `init` prints, and the third those of
`join-script`. Then the application behind each of these two dies, and its server must leave the record.

Each site has a network without a route out, and all sites run at once. A server is a set of namespaces with its own /etc,
/run and /var/lib, but without systemd. PowerDNS's API, the chat, `ssh` and `scp` are imitations. Needs root.
"""

import ctypes
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any

from machines import CLONE_NEWNET, ip, on_each, report, wait_for
from pages import ROOT
from terminal import PLAN, talk

PICORED = Path(os.environ.get("PICORED", ROOT / "target/debug/picored")).resolve()
NAME = "www.example.org"
SERVICES = "10.0.0.53"

NGINX = """daemon off; master_process off; pid /run/nginx.pid; events {}
http {
    access_log off;
    server { listen 80 default_server; listen [::]:80 default_server; return 200 "Welcome to nginx"; }
    %s
}"""
NGINX_APPLICATION = f"server_name {NAME}; location / {{ proxy_pass http://127.0.0.1:8080; }}"
NGINX_HTTPS = f"""
    server {{ listen @IPV4:80; server_name {NAME}; return 301 https://$host$request_uri; }}
    server {{ listen @IPV4:443 ssl; {NGINX_APPLICATION} }}
    ssl_certificate @LAB/site.crt; ssl_certificate_key @LAB/site.key;"""
CADDY = "{\n admin off\n}\n%s\n reverse_proxy 127.0.0.1:8080\n}\n"
TRAEFIK = f"""
http.routers.www = {{ rule = "Host(`{NAME}`)", service = "www"%s }}
http.services.www.loadBalancer.servers = [{{ url = "http://127.0.0.1:8080" }}]
tls.certificates = [{{ certFile = "@LAB/site.crt", keyFile = "@LAB/site.key" }}]
"""
RUN_NGINX = "nginx -e stderr -c /etc/proxy.toml"
RUN_CADDY = "caddy run --adapter caddyfile --config /etc/proxy.toml"
RUN_TRAEFIK = "traefik --providers.file.filename=/etc/proxy.toml --entryPoints.web.address=:80"
RUN_TRAEFIK += " --global.checkNewVersion=false"
TRAEFIK_HTTPS = " --entryPoints.secure.address=:443 --entryPoints.web.http.redirections.entryPoint.to=secure"


@dataclass
class Setup:
    command: str
    config: str
    # The URL in the check that `init` must write.
    check: str
    has_ipv6: bool = True
    # What is typed into the plan's line for the check.
    answer: str = ""


SETUPS = {
    # IPv6 has only the default site.
    "nginx-http": Setup(RUN_NGINX, NGINX % f"server {{ listen 80; {NGINX_APPLICATION} }}", "http://127.0.0.1/", False),
    # So has loopback.
    "nginx-https": Setup(RUN_NGINX, NGINX % NGINX_HTTPS, "https://@IPV4/", False),
    # Caddy answers an unknown name with 200 or 308, and Traefik with 404 or 301.
    "caddy-http": Setup(RUN_CADDY, CADDY % f"http://{NAME} {{", "http://127.0.0.1/", answer="http://127.0.0.1/"),
    "caddy-https": Setup(RUN_CADDY, CADDY % f"{NAME} {{\n tls @LAB/site.crt @LAB/site.key", "https://127.0.0.1/"),
    "traefik-http": Setup(RUN_TRAEFIK, TRAEFIK % "", "http://127.0.0.1/"),
    "traefik-https": Setup(
        RUN_TRAEFIK + TRAEFIK_HTTPS, TRAEFIK % ", tls = {}", "https://127.0.0.1/", answer=f"https://{NAME}"
    ),
}
# All other questions get an empty line.
ANSWERS = {
    "The name that visitors use": NAME,
    "The DNS provider": "powerdns",
    "PowerDNS's API": f"http://{SERVICES}:8081",
    "Paste it here": "a-token-for-this-test",
    "should alerts go": "ntfy",
    "The topic's URL": f"http://{SERVICES}:8081/servers",
    "uploads or a database": "no",
    "the only one on port": "no",
}

# The file with a server's address as its name has the id of a process in its namespaces.
SSH = """#!/bin/sh
case $1 in -*) while [ "$1" != -- ]; do shift; done; shift ;; esac
exec nsenter --mount --net --uts --target "$(cat "$LAB/${1#root@}")" sh -c "$2"
"""
SCP = """#!/bin/bash
for word; do
    [[ $word =~ ^root@([^:]*):(.*) ]] || continue
    from=/proc/$(cat "$LAB/${BASH_REMATCH[1]}")/root${BASH_REMATCH[2]}
    [ "$from" -ef "${!#}/${from##*/}" ] || cp -p "$from" "${!#}" || exit
done
"""
BOOT = """
mkdir $1 $1/upper $1/work
mount -t overlay -o lowerdir=/etc,upperdir=$1/upper,workdir=$1/work none /etc
rm -rf /etc/picored /etc/picored.toml /etc/picored.d
for folder in /run /var/lib; do mount -t tmpfs -o mode=755 none $folder; done
mkdir /var/lib/nginx
hostname $1
ip link set lo up
echo $$ > $2
exec sleep infinity
"""
APPLICATION = """daemon off; master_process off; pid /run/application.pid; events {}
http { access_log off; server { listen 127.0.0.1:8080; return 200 "The website"; } }"""


class Services(BaseHTTPRequestHandler):
    """PowerDNS's API for example.org, and the chat."""

    records: dict[str, Any] = {}

    @classmethod
    def addresses(cls) -> set[str]:
        return {record["content"] for rrset in list(cls.records.values()) for record in rrset["records"]}

    def answer(self, status: int, body: object = None) -> None:
        text = b"" if body is None else json.dumps(body).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"]))

    def do_GET(self) -> None:
        self.answer(200, {"name": "example.org.", "kind": "Native", "rrsets": list(self.records.values())})

    def do_PATCH(self) -> None:
        for rrset in json.loads(self.body())["rrsets"]:
            if rrset.pop("changetype") == "REPLACE":
                self.records[rrset["type"]] = rrset
            else:
                self.records.pop(rrset["type"], None)
        self.answer(204)

    def do_POST(self) -> None:
        self.body()
        self.answer(200, {"id": "1", "event": "message"})


class Server:
    def __init__(self, lab: Path, number: int) -> None:
        self.lab, self.name = lab, f"web{number}"
        # `init` proposes no address that is reserved for documentation.
        self.ipv4, self.ipv6 = f"11.0.0.{number}", f"2e00:1::{number}"
        self.enter: list[str] = []
        pid = self.start(f"unshare --mount --net --uts sh -ec '{BOOT}' - {self.name} {self.ipv4}").pid
        wait_for(f"{self.name} boots", (lab / self.ipv4).exists)
        self.enter = ["nsenter", "--mount", "--net", "--uts", f"--target={pid}", f"--wd={lab}"]
        ip(f"link add port{number} up master lan type veth peer name eth0 netns {pid}")
        self.run(f"""
            ip address add {self.ipv4}/24 dev eth0
            ip address add {self.ipv6}/64 dev eth0 nodad
            ip link set eth0 up
            ip route add default dev eth0
            ip -6 route add default dev eth0
        """)

    def start(self, command: str) -> subprocess.Popen[bytes]:
        with open(self.lab / f"{self.name}.log", "a") as log:
            return subprocess.Popen([*self.enter, "sh", "-ec", f"exec {command}"], stdout=log, stderr=log, cwd=self.lab)

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [*self.enter, "sh", "-ec", script]
        return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, script: str, stdin: str = "") -> str:
        result = self.attempt(script, stdin)
        assert result.returncode == 0, f"{self.name} failed with {result.returncode}:\n{script}\n{result.stdout}"
        return result.stdout

    def fill_in(self, text: str) -> str:
        return text.replace("@IPV4", self.ipv4).replace("@LAB", str(self.lab))

    def wait_for_status(self, scheme: str, status: int) -> None:
        request = f"curl -s -o /dev/null -w '%{{http_code}}' --connect-to ::{self.ipv4} {scheme}://{NAME}/"
        wait_for(f"{self.name} answers {status}", lambda: self.attempt(request).stdout == str(status))

    def start_application(self) -> None:
        self.application = self.start(f"nginx -e stderr -c {self.lab}/application.conf")

    def talk(self, command: str, answers: dict[str, str]) -> tuple[str, str]:
        return talk([*self.enter, "sh", "-ec", command], answers)

    def init_with_flags(self, flags: str = "", environment: str = "") -> tuple[str, str]:
        """The config that `init --yes` would write now, and what it says."""
        files = "--out /run/trial.toml --key /run/key"
        said = self.run(f"{environment} picored init --yes --expect 3 --record {NAME} {files} {flags}")
        return self.run("cat /run/trial.toml; rm /run/trial.toml"), said


def prepare(lab: Path, handler: type[Services] = Services) -> None:
    """Creates the network and the files that all servers share."""
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this test needs root"
    ip("link add lan up type bridge")
    ip(f"address add {SERVICES}/32 dev lan")
    ip("route add 11.0.0.0/24 dev lan")
    services = ThreadingTCPServer((SERVICES, 8081), handler)
    threading.Thread(target=services.serve_forever, daemon=True).start()
    for name, text in {"ssh": SSH, "scp": SCP, "application.conf": APPLICATION}.items():
        (lab / name).write_text(text)
        (lab / name).chmod(0o755)
    (lab / "picored").symlink_to(PICORED)
    key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90"
    site = f"-subj /CN=site -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{NAME}"
    script = f"{key} -keyout ca.key -out ca.crt -subj /CN=ca && {key} -keyout site.key -out site.crt {site}"
    subprocess.run(script, shell=True, cwd=lab, check=True, capture_output=True)
    path = f"{lab}:{os.environ['PATH']}:/usr/sbin:{ROOT}/target/tools/traefik/bin"
    os.environ.clear()
    os.environ.update(PATH=path, LAB=str(lab), HOME="/run", SSL_CERT_FILE=f"{lab}/ca.crt", CURL_CA_BUNDLE=f"{lab}/ca.crt")


def check_line(url: str) -> str:
    return f'check = {{ http = "{url}", headers = {{ Host = "{NAME}" }} }}\n'


def start_proxies(setup: Setup, scheme: str, servers: list[Server]) -> None:
    """Starts the site step by step. At each step, `init --yes` must write a check that is right in the end, and warn."""
    first = servers[0]
    config, said = first.init_with_flags()
    assert check_line("http://127.0.0.1/") in config and f'publish = ["{first.ipv4}"]' in config, config
    assert "connection refused" in said and f"{first.ipv6} is left out" in said, said
    for server in servers:
        server.run("cat > /etc/proxy.toml", server.fill_in(setup.config))
        server.start(setup.command)
    for server in servers:
        server.wait_for_status(scheme, 502)
    expected = check_line(first.fill_in(setup.check))
    config, said = first.init_with_flags()
    assert expected in config and "application behind the web server seems to be down" in said, config + said
    assert ("picored help certificates" in said) == (scheme == "https"), said
    for server in servers:
        server.start_application()
        server.wait_for_status(scheme, 200)
    if scheme == "https":
        config, said = first.init_with_flags(environment=f"SSL_CERT_FILE={ROOT}/tests/fixtures/tls/ca.pem")
        assert expected.replace(" }\n", ", tls_skip_verify = true }\n") in config, config
        assert "issuer is unknown" in said and "fails now" not in said, said
        assert "picored help certificates" not in said, "an origin certificate is not renewed by a challenge"
    config, said = first.init_with_flags(f"--publish {first.ipv4} --publish {first.ipv6}")
    assert f'publish = ["{first.ipv4}", "{first.ipv6}"]' in config and "fails now" not in said, config + said
    assert (f"does not answer at {first.ipv6}" in said) != setup.has_ipv6, said
    if setup is SETUPS["nginx-http"]:
        assert "is another site than" in first.init_with_flags("--check http://127.0.0.1/")[1]
        assert "note: " not in first.init_with_flags(f"--check http://127.0.0.1:8080/ --publish {first.ipv4}")[1]


def set_up_picored(setup: Setup, servers: list[Server]) -> None:
    web1, web2, web3 = servers
    change = {PLAN: "6", "whether the website works": setup.answer} if setup.answer else {}
    shown, result = web1.talk("picored init", ANSWERS | change)
    assert check_line(web1.fill_in(setup.check)) in web1.run("cat /etc/picored.toml"), shown
    [start] = re.findall(r"Start picored:\n +(.*)", result)
    web1.start(f"sh -c '{start}'")
    wait_for("the daemon answers", lambda: web1.attempt("picored members").returncode == 0)
    web1.run(*re.findall(r"test message to the chat:\n +(.*)", result))

    *copies, init = re.findall(r"^ +((?:mkdir|scp|picored init) .*)", result, re.MULTILINE)
    web2.run("\n".join(copies))
    web2.talk(init, {"the only one on port": "no"})
    second = f" --publish {web3.ipv4} --publish {web3.ipv6}" if setup.has_ipv6 else ""
    web3.run(f"ssh root@{web1.ipv4} 'picored join-script {web3.ipv4} --name web3{second}' > join.sh && sh join.sh")
    for server in (web2, web3):
        # Saves two compilations of each handler.
        server.run(f"ssh root@{web1.ipv4} 'tar -c -C /var/lib picored/cache picored/node.key' | tar -x -C /var/lib")
        server.run("chmod 700 /var/lib/picored")
        server.start("picored run")


def drill(name: str, lab: Path) -> None:
    setup, scheme = SETUPS[name], name.rpartition("-")[2]
    prepare(lab)
    assert shutil.which(setup.command.split()[0]), "the proxy is missing: run .ci/install"
    web1, web2, web3 = servers = [Server(lab, number) for number in (1, 2, 3)]

    def wait_for_record(*expected: Server) -> None:
        addresses = {it.ipv4 for it in expected} | {it.ipv6 for it in expected if setup.has_ipv6}
        wait_for(f"the record is {sorted(addresses)}", lambda: Services.addresses() == addresses)

    start_proxies(setup, scheme, servers)
    set_up_picored(setup, servers)
    wait_for_record(*servers)
    wait_for("all say OK", lambda: all(it.attempt("picored status --check").returncode == 0 for it in servers))
    web3.run("picored check --strict")
    web3.application.kill()
    wait_for_record(web1, web2)
    web3.start_application()
    wait_for_record(*servers)
    web2.application.kill()
    wait_for_record(web1, web3)
    report(f"{name}: a server whose application is dead leaves DNS")


def run_apart(name: str, script: str = __file__) -> None:
    """Runs one drill as process 1 of a new namespace, so that everything it has started ends with it."""
    with tempfile.TemporaryDirectory() as lab:
        unshare = ["setpriv", "--pdeathsig=KILL", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
        result = subprocess.run([*unshare, sys.executable, "-B", script, "--inside", name, lab])
        if result.returncode != 0:
            for log in sorted(Path(lab).glob("*.log")):
                print(f"== {name}: {log.name}", *log.read_text().splitlines()[-20:], sep="\n")
        assert result.returncode == 0, f"{name} failed"


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        drill(sys.argv[2], Path(sys.argv[3]))
    else:
        on_each(sys.argv[1:] or list(SETUPS), run_apart)
