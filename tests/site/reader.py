"""A reader whose site has a certificate from certbot, and who types what `picored init` prints."""

import re

from internet import Internet
from machines import USER, Machine
from terminal import talk
from tutorial import prepare

SITE_FILE = "/etc/nginx/sites-enabled/default"
SITE = """server {
    listen 80 default_server;
    server_name www.example.org;
    root /var/www/html;
    %s
}
"""


def served_certificate(server: Machine) -> str:
    connect = "openssl s_client -connect 127.0.0.1:443 -servername www.example.org 2> /dev/null"
    return server.run(f"{connect} | openssl x509 -noout -serial")


class Reader:
    def __init__(self, internet: Internet) -> None:
        self.internet = internet
        self.computer = internet.boot("computer", 100)
        self.web1, self.web2 = self.servers = [internet.boot(f"web{number}", number) for number in (1, 2)]
        self.next_steps = ""
        prepare(internet, self.computer, self.servers)

    def serve_https(self, authenticator: str, locations: str = "") -> None:
        """Lets certbot add HTTPS to the default site of web1. web2 gets nginx's config, but no certificate."""
        self.web1.write(SITE_FILE, SITE % locations)
        self.web1.run(f"""
            systemctl restart nginx
            certbot --non-interactive --agree-tos --email ops@example.org --domain www.example.org \\
                --installer nginx --authenticator {authenticator}
        """)
        self.web2.write(SITE_FILE, self.web1.run(f"cat {SITE_FILE}"))

    def init(self, has_data: bool) -> None:
        """Answers the questions on web1, and starts picored."""
        answers = {
            "The name that visitors use": "www.example.org",
            "How many servers": "2",
            "uploads or a database": "yes" if has_data else "no",
            "the only one on ports": "yes",
            "The DNS provider": "rfc2136",
            "name server": "ns1.example.org",
            "Paste it": self.internet.dns_token.strip(),
        }
        self.web1.run("install /mnt/picored /usr/local/bin/")
        self.next_steps, _ = talk(self.computer.command(f"ssh -t {self.web1.ipv4} sudo picored init >&2", USER), answers)
        self.web1.run(self.printed(r"sudo systemctl enable --now picored"), USER)

    def printed(self, pattern: str) -> str:
        found = re.search(pattern, re.sub(r"\x1b\[\d*m", "", self.next_steps))
        assert found, f"init does not print {pattern}:\n{self.next_steps}"
        return found[0]

    def join(self, new: Machine | None = None) -> None:
        new = new or self.web2
        command = self.printed(r"ssh .* join-script .*")
        self.computer.run(command.replace("ADDRESS", new.ipv4).replace("NAME", new.name), USER)
