"""One machine that stands in for everything outside a site.

- BIND serves example.org, and takes dynamic updates. It is also the only resolver.
- pebble, the test CA of Let's Encrypt, answers under the name of the real one, so ACME clients need no extra setting.
- ntfy.example.org records the body of each request.
"""

import json
import re

from machines import Machine, Network, wait_for

ACME = "acme-v02.api.letsencrypt.org"
# For `certbot renew --dry-run`.
STAGING = "acme-staging-v02.api.letsencrypt.org"
# The name server and the chat. `picored init` allows a private address, but none that is reserved for documentation.
SERVICES = "10.0.0.53"
# Below the 30 days at which certbot and lego renew, so that their usual commands renew at once.
CERTIFICATE_DAYS = 25

NAMED = """
include "/etc/bind/picored.key";
options { directory "/var/lib/bind"; recursion no; dnssec-validation no; notify no; };
controls { };
zone "example.org" { type primary; file "example.org"; update-policy { grant picored name www.example.org. A AAAA; }; };
zone "api.letsencrypt.org" { type primary; file "letsencrypt.org"; };
"""
ZONE = """$TTL 60
@ SOA ns1.example.org. ops.example.org. 1 3600 600 86400 60
@ NS ns1.example.org.
"""
NGINX = f"""
events {{}}
http {{
    ssl_certificate /etc/internet.crt;
    ssl_certificate_key /etc/internet.key;
    log_format body escape=none $request_body;
    proxy_set_header Host $host;
    server {{
        listen 443 ssl;
        server_name {ACME} {STAGING};
        location = /directory {{ proxy_pass https://127.0.0.1:14000/dir; }}
        location / {{ proxy_pass https://127.0.0.1:14000; }}
    }}
    server {{
        listen 443 ssl;
        server_name ntfy.example.org;
        access_log /var/log/nginx/chat.log body;
        # nginx reads a body only if it passes the request on.
        location / {{ proxy_pass http://127.0.0.1:8080; }}
    }}
    server {{
        listen 127.0.0.1:8080;
        return 200 '{{"id": "1", "event": "message"}}';
    }}
}}
"""
PEBBLE = {
    "listenAddress": "127.0.0.1:14000",
    "managementListenAddress": "127.0.0.1:15000",
    "certificate": "/etc/internet.crt",
    "privateKey": "/etc/internet.key",
    "httpPort": 80,
    "tlsPort": 443,
    "certificateValidityPeriod": CERTIFICATE_DAYS * 86400,
}


class Internet:
    """At first, www.example.org points to machine 1."""

    def __init__(self, lan: Network) -> None:
        self.lan = lan
        self.machine = machine = lan.boot("internet", 254)
        machine.write("/etc/bind/named.conf", NAMED)
        machine.write("/var/lib/bind/example.org", f"{ZONE}www A 203.0.113.1\nns1 A {SERVICES}\nntfy A {SERVICES}\n")
        machine.write("/var/lib/bind/letsencrypt.org", f"{ZONE}* A {machine.ipv4}\n")
        machine.write("/etc/nginx/nginx.conf", NGINX)
        machine.write("/etc/pebble.json", json.dumps({"pebble": PEBBLE}))
        # pebble adds no delays or errors of its own, and reuses as few validations as it can.
        machine.run(f"""
            ip address add {SERVICES} dev eth0
            tsig-keygen picored > /etc/bind/picored.key
            key='-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90'
            openssl req $key -keyout ca.key -out ca.crt -subj /CN=internet
            openssl req $key -keyout /etc/internet.key -out /etc/internet.crt -subj /CN=server -CA ca.crt -CAkey ca.key \\
                -addext basicConstraints=CA:FALSE \\
                -addext subjectAltName=DNS:{ACME},DNS:{STAGING},DNS:ntfy.example.org,IP:127.0.0.1
            systemd-run named -f -n 1 -u bind
            systemd-run -p StandardOutput=append:/var/log/pebble.log -E PEBBLE_AUTHZREUSE=0 -E PEBBLE_VA_NOSLEEP=1 \\
                -E PEBBLE_WFE_NONCEREJECT=0 pebble -config /etc/pebble.json -dnsserver {machine.ipv4}:53
            systemctl start nginx
        """)
        wait_for("pebble", lambda: machine.succeeds("curl -fsS --cacert ca.crt https://127.0.0.1:15000/roots/0 > root.crt"))
        wait_for("BIND", lambda: self.record() == ["203.0.113.1"])
        self.roots = machine.run("cat ca.crt root.crt")
        self.dns_token = machine.run("cat /etc/bind/picored.key")

    def boot(self, name: str, number: int) -> Machine:
        """A machine that trusts only this internet's certificate authorities."""
        machine = self.lan.boot(name, number)
        machine.run(f"ip route add {SERVICES} dev eth0; rm -r /etc/ssl/certs")
        machine.write("/etc/ssl/certs/ca-certificates.crt", self.roots)
        return machine

    def record(self) -> list[str]:
        return sorted(self.machine.attempt("dig +short +tries=1 www.example.org A").stdout.split())

    def wait_for_record(self, *servers: Machine) -> None:
        addresses = sorted(server.ipv4 for server in servers)
        wait_for(f"the record is {addresses}", lambda: self.record() == addresses)

    def chat(self) -> str:
        return self.machine.run("cat /var/log/nginx/chat.log")

    def validations(self) -> tuple[int, int]:
        """How many validations have succeeded, and how many have failed."""
        log = self.machine.run("cat /var/log/pebble.log")
        return log.count("set VALID by completed challenge"), log.count("set INVALID by completed challenge")

    def visit(self, server: Machine) -> str | None:
        """The front page of one server, if its certificate is trusted."""
        result = self.machine.attempt(
            f"curl -fsS -m 10 --cacert root.crt --resolve www.example.org:443:{server.ipv4} https://www.example.org/"
        )
        return result.stdout if result.returncode == 0 else None


def wait_for_lists(directory: str, readers: list[Machine], addresses: list[str]) -> None:
    """Waits until the web servers of the readers have loaded a list of exactly these addresses."""
    for reader in readers:

        def is_complete(reader: Machine = reader) -> bool:
            text = reader.attempt(f"cat {directory}/servers.conf").stdout
            return sorted(re.findall(r"([0-9a-f.:]+)\]?:80\b", text)) == sorted(addresses)

        wait_for(f"{reader.name} lists {addresses}", is_complete)
        # The file is written before the reload. This run begins after both.
        reader.run("picored handler run acme")
