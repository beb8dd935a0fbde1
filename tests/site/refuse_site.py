"""The site of refuse.py: three servers as `picored init` sets them up, with the drop-in refuse.toml.

Each has nginx in front of an application, and publishes an IPv4 and an IPv6 address. internet.py is the name server.
"""

import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from internet import SERVICES, Internet
from machines import Machine, Network, ip, on_each, report, wait_for
from pages import ROOT
from refuse_probes import ANSWERED, REFUSED, expect, seconds_until, visit

DROP_IN = "/etc/picored.d/refuse.toml"
STATUS_LINE = "refusing new connections"
APPLICATION = """[Service]
ExecStart=/usr/bin/python3 /srv/application.py
[Install]
WantedBy=multi-user.target
"""
NGINX = """server {
    listen 80 default_server;
    listen [::]:80 default_server;
    location / { proxy_pass http://127.0.0.1:8080; }
}
"""


def shows_refusal(server: Machine) -> bool:
    return STATUS_LINE in server.attempt("picored status").stdout


class Site:
    def __init__(self, lan: Network) -> None:
        self.lan = lan
        self.internet = Internet(lan)
        self.visitor = self.internet.machine
        self.servers = [self.internet.boot(f"web{number}", number) for number in (1, 2, 3)]
        self.web1, self.web2, self.web3 = self.servers

        self.gossip = {server: server.ipv4 for server in self.servers}
        self.key = self.visitor.run("/mnt/picored keygen --out key > /dev/null && cat key")
        on_each(self.servers, self.start_website)

    @staticmethod
    def start_website(server: Machine) -> None:
        server.write("/srv/application.py", (ROOT / "tests/site/application.py").read_text())
        server.write("/etc/systemd/system/application.service", APPLICATION)
        server.write("/etc/nginx/sites-enabled/default", NGINX)
        server.run("systemctl enable --now application nginx")

    def use_vpn(self) -> None:
        """The servers will gossip on a second network."""
        ip("link add vpn up type bridge")
        for server in self.servers:
            self.gossip[server] = f"100.64.0.{server.number}"
            ip(f"link add vpn{server.number} up master vpn type veth peer name vpn0 netns {server.systemd}")
            server.run(f"ip address add {self.gossip[server]}/10 dev vpn0; ip link set vpn0 up")

    def start(self, app: str = "", ttl: int = 60, sections: str = "") -> None:
        """`app` has further lines for the section [[app]]."""

        def start_daemon(server: Machine) -> None:
            server.write("/etc/picored/key", self.key)
            server.write("/etc/picored/tsig.key", self.internet.dns_token)
            seed = self.web2 if server is self.web1 else self.web1
            server.run(f"""
                install /mnt/picored /usr/local/bin/
                chmod 600 /etc/picored/*key
                picored init --yes --service --publish {server.ipv4} --publish {server.ipv6} --check http://127.0.0.1/ \\
                    --expect 3 --seed {self.gossip[seed]} --dns rfc2136 --dns-api ns1.example.org --zone example.org \\
                    --record www.example.org --token-file /etc/picored/tsig.key
                install -D -m 644 /mnt/recipes/refuse.toml {DROP_IN}
            """)

            config = server.run("cat /etc/picored.toml")
            config = config.replace("\n[[app]]\n", f"\n[[app]]\n{app}\n").replace("\nttl = 60\n", f"\nttl = {ttl}\n")
            server.run("cat > /etc/picored.toml", stdin=config)
            node = f'node = {{ bind = "0.0.0.0:7946", advertise = "{self.gossip[server]}:7946" }}\n'
            server.write("/etc/picored.d/test.toml", node + sections)
            server.run("systemctl enable --now picored")

        on_each(self.servers, start_daemon)
        self.wait_until_all_accept()
        for server in self.servers:
            self.wait_for_handlers(server)

    @staticmethod
    def wait_for_handlers(server: Machine) -> None:
        def are_ready() -> bool:
            handlers = server.attempt("picored handler list --json")
            return handlers.returncode == 0 and all(it["state"] == "ready" for it in json.loads(handlers.stdout))

        wait_for(f"the handlers of {server.name} are ready", are_ready)

    def outcomes(self, server: Machine) -> set[str]:
        """What a visitor gets at the server's two addresses."""
        return {visit(self.visitor, address) for address in (server.ipv4, server.ipv6)}

    def expect(self, outcome: str, *servers: Machine) -> None:
        for server in servers:
            expect(outcome, self.visitor, server.ipv4, server.ipv6)

    def seconds_until(self, outcome: str, server: Machine, limit: float) -> float:
        return seconds_until(f"visits of {server.name} are {outcome}", lambda: self.outcomes(server) == {outcome}, limit)

    def fail(self, server: Machine) -> None:
        """Stops the application, and waits until the server refuses. The other servers must be exempt, and must accept."""
        server.run("systemctl stop application")
        report(f"{server.name} refuses {self.seconds_until(REFUSED, server, 30):.1f} s after its application stopped")

        for client in self.servers:
            expect(ANSWERED, client, server.ipv4, server.ipv6)
        self.expect(ANSWERED, *(it for it in self.servers if it is not server))
        wait_for("the status says so", lambda: shows_refusal(server), 10)

    def wait_until_all_accept(self) -> None:
        """A server must accept connections by the time that it is back in DNS."""
        self.internet.wait_for_record(*self.servers)
        self.expect(ANSWERED, *self.servers)

    def assert_no_refusal_is_left(self) -> None:
        self.wait_until_all_accept()
        wait_for("no status shows a refusal", lambda: not any(map(shows_refusal, self.servers)), 10)

    @contextmanager
    def watch_published_servers(self) -> Iterator[None]:
        """Meanwhile, each server in DNS must answer."""
        done = threading.Event()

        def watch() -> None:
            while not done.wait(0.5):
                record = self.internet.record()
                self.expect(ANSWERED, *(it for it in self.servers if it.ipv4 in record))

        with ThreadPoolExecutor() as pool:
            watcher = pool.submit(watch)
            try:
                yield
            finally:
                done.set()
            watcher.result()

    def cut_off(self, server: Machine) -> None:
        """Splits the cluster. Visitors still reach all servers."""
        others = ", ".join(address for it, address in self.gossip.items() if it is not server)
        server.run(f"""nft 'table ip split {{
            chain in {{ type filter hook input priority 0; ip saddr {{ {others} }} drop; }}
            chain out {{ type filter hook output priority 0; ip daddr {{ {others} }} drop; }}
        }}'""")

    @staticmethod
    def reconnect(server: Machine) -> None:
        server.run("nft delete table ip split")

    def reboot(self, server: Machine) -> None:
        server.power_off(["/etc", "/srv", "/usr/local/bin/picored", "/var/lib/picored"])
        server.power_on(f"ip route add {SERVICES} dev eth0")

        # Unlike a real server, it has a new MAC address.
        for machine in self.lan.machines:
            machine.run("ip neighbour flush all")
