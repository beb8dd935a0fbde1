"""The site that the guides describe: three daemons, www.example.org in PowerDNS, a chat and a deploy script.

It runs in the network namespace of loopback.py. guides.py and zone_tools.py use it.
"""

import os
import pty
import shlex
import subprocess
import termios
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from loopback import SERVERS, Site
from machines import ip, wait_for

SERVICES = "11.0.0.53"
TOKEN = "only-for-this-test"

PDNS = f"""launch=gsqlite3
gsqlite3-database=zones.sqlite3
local-address=127.0.0.1
socket-dir=.
security-poll-suffix=
api=yes
api-key={TOKEN}
webserver-address=127.0.0.1
webserver-allow-from=0.0.0.0/0
"""

CONFIG = """
[node]
name = "web{number}"
bind = "203.0.113.{number}:7946"
state_dir = "{home}/state"
admin_socket = "{home}/admin.sock"
{node}

[cluster]
name = "site"
key_file = "key"
seeds = ["203.0.113.1", "203.0.113.2", "203.0.113.3"]

[[app]]
name = "www"
publish = ["203.0.113.{number}"]
check = {{ http = "http://203.0.113.{number}/", headers = {{ Host = "www.example.org" }} }}
{app}
"""

DNS = f"""
[[handler]]
provider = "powerdns"
api = "http://{SERVICES}:8081"
allow_plaintext = true
zone = "example.org"
record = "www"
token_file = "token"
"""

CHAT = f"""
[[handler]]
name = "people"
provider = "ntfy"
on = ["app-*"]
url = "http://{SERVICES}/servers"
"""


class GuideSite:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.broken: set[int] = set()
        self.alerts: list[str] = []

        # picored warns if its name server has an address of this machine, so the services are reached through a NAT.
        ip(f"route add {SERVICES} dev lo src 203.0.113.1")
        rule = f"type nat hook output priority 0; ip daddr {SERVICES} redirect;"
        site.run(f"nft 'table ip services {{ chain out {{ {rule} }}; }}'")
        self.start_dns()
        self.start_http()

    def start_dns(self) -> None:
        (self.site.directory / "pdns.conf").write_text(PDNS)
        (self.site.directory / "token").write_text(TOKEN)
        self.site.run("sqlite3 zones.sqlite3 '.read /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql'")
        self.site.run("pdnsutil --config-dir=. create-zone example.org ns1.example.org")
        self.site.run("pdnsutil --config-dir=. set-meta example.org SOA-EDIT-API DEFAULT")
        self.site.spawn("pdns_server --config-dir=. --disable-syslog", "pdns")
        wait_for("PowerDNS", lambda: self.lookup("example.org NS") == ["ns1.example.org."])

    def start_http(self) -> None:
        """One listener is the application of each server, and the chat."""
        broken, alerts = self.broken, self.alerts

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                number = int(self.connection.getsockname()[0].split(".")[-1])
                self.answer(502 if number in broken else 200, b"<title>Shop</title>")

            def do_POST(self) -> None:
                alerts.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
                self.answer(200, b'{"id": "1", "event": "message"}')

            def answer(self, status: int, body: bytes) -> None:
                with suppress(ConnectionError):
                    self.send_response_only(status)
                    self.send_header("Content-Length", str(len(body)))
                    self.end_headers()
                    self.wfile.write(body)

        threading.Thread(target=ThreadingHTTPServer(("", 80), Handler).serve_forever, daemon=True).start()

    def start(self, sections: str, node: str = "", app: str = "") -> None:
        """`node` and `app` are further lines for those sections."""
        self.site.run("picored keygen --out key")
        for number in SERVERS:
            home = self.site.home(number)
            home.mkdir()
            (home / "picored.toml").write_text(CONFIG.format(number=number, home=home, node=node, app=app) + sections)
            self.site.start(number)
        self.wait_for_record(*SERVERS)

    def lookup(self, question: str) -> list[str]:
        return sorted(self.site.run(f"dig +short @{SERVICES} {question}", check=False).split())

    def record(self) -> list[int]:
        """The numbers of the servers that are in DNS."""
        addresses = self.lookup("www.example.org")
        return [number for number in SERVERS if f"203.0.113.{number}" in addresses]

    def wait_for_record(self, *numbers: int) -> None:
        wait_for(f"the servers {numbers} in DNS", lambda: self.record() == list(numbers))

    def type(self, number: int, command: str) -> str:
        """What a command that begins with `sudo picored` prints on that server, on a terminal of 80 columns."""
        words = shlex.split(command.removeprefix("sudo "))
        end = words.index("--") if "--" in words else len(words)
        words[end:end] = ["--config", f"web{number}/picored.toml"]

        screen, terminal = pty.openpty()
        termios.tcsetwinsize(terminal, (24, 80))
        environment = {"PATH": os.environ["PATH"], "NO_COLOR": "1"}
        output = b""
        with subprocess.Popen(["timeout", "10m", *words], cwd=self.site.directory, env=environment,
                              stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal):
            os.close(terminal)
            # Linux ends a terminal's output with an error.
            with suppress(OSError):
                while chunk := os.read(screen, 4096):
                    output += chunk
        os.close(screen)
        return output.decode().replace("\r\n", "\n")
