"""The site of push.py: servers with real systemd, sshd and sudo, and an operator's computer without picored.

The servers cannot log in to each other, and sudo wants a password. web1 and web3 are set up by `picored init`, so each has a
main file of its own. web2 is added by `join-script`. Each check has its server's own address.
"""

import json
import shutil
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from internet import Internet
from machines import USER, Machine, Network, on_each, report, wait_for
from tutorial import prepare

PASSWORD = "it's a \\ $ecret *"
ALL = "web1 web2 web3"
MAIN = "/etc/picored.toml"
TOKEN = "/etc/picored/tsig.key"
DRIFT_SECONDS = 150
ALERTS = """[[handler]]
name = "people"
provider = "ntfy"
url = "https://ntfy.example.org/servers"
allow_private = ["10.0.0.53/32"]
"""
VISIT = "for address in $(dig +short www.example.org | sort); do curl -fsS -m 20 -o /dev/null $address; echo $address; done"


class PushSite:
    def __init__(self, lan: Network, released: Path | None = None) -> None:
        """With the `released` program, that sets the servers up, and they are upgraded afterwards."""
        self.program = "released" if released else "picored"
        if released:
            shutil.copy(released, lan.shared / self.program)
        self.internet = internet = Internet(lan)
        self.new_token = internet.machine.run("""
            tsig-keygen second | tee /etc/bind/second.key
            sed -i '1i include "/etc/bind/second.key";' /etc/bind/named.conf
            sed -i 's/grant picored name www.example.org. A AAAA;/grant * zonesub A AAAA;/' /etc/bind/named.conf
            pkill -HUP -x named
        """)
        self.computer = internet.boot("computer", 100)
        self.computer.run("echo '203.0.113.1 web1\n203.0.113.2 web2\n203.0.113.3 web3\n203.0.113.4 web4' >> /etc/hosts")
        self.web1, self.web2, self.web3 = self.servers = [internet.boot(f"web{number}", number) for number in (1, 2, 3)]
        prepare(internet, self.computer, self.servers)
        self.computer.run("rm -r target dns-token; echo 'LogLevel ERROR' >> .ssh/config", USER)
        self.secrets = {PASSWORD, secret_of(internet.dns_token), secret_of(self.new_token)}

        self.initialize(self.web1, "--seed none")
        if not released:
            require_password(self.web2)
        self.join(self.web2)
        self.web3.run("install -D -m 600 /dev/stdin /etc/picored/key", stdin=self.web1.run("cat /etc/picored/key"))
        self.initialize(self.web3, f"--seed {self.web1.ipv4}")
        self.secrets.add(self.web1.run("cat /etc/picored/key").strip())

        on_each(self.servers, require_password)
        internet.wait_for_record(*self.servers)
        self.wait_until_well()
        if released:
            self.upgrade()
        self.save_script(self.web1)

    def save_script(self, server: Machine) -> None:
        self.computer.run(f"ssh {server.name} picored help push.sh > picored-push", USER)

    def upgrade(self) -> None:
        """Each mix of the releases gets a push, and then lasts long enough for a warning about `drift`."""
        sources = {self.web1.name: self.web1, self.web2.name: self.web3}
        with self.undisturbed():
            for number, server in enumerate(self.servers):
                server.run("install /mnt/picored /usr/local/bin; systemctl restart picored")
                source = sources.get(server.name)
                if source:
                    self.push_between_releases(source, 4100 + number)
                time.sleep(DRIFT_SECONDS if source else 15)
                for it in self.servers:
                    it.run("picored status --check")
        report("all servers said OK beside the last release")

    def push_between_releases(self, source: Machine, milliseconds: int) -> None:
        self.wait_until_well()
        self.save_script(source)
        set_interval(source, milliseconds)
        receivers = [server.name for server in self.servers if server is not source]

        said = self.push(" ".join([source.name, *receivers]))
        assert said.count(": reloaded") == 3, said
        assert all(f"{milliseconds}ms" in server.run(f"cat {MAIN}") for server in self.servers)
        report(f"{source.name} has pushed to the other release")

    def initialize(self, server: Machine, flags: str) -> None:
        server.run(f"install -D -m 600 /dev/stdin {TOKEN}", stdin=self.internet.dns_token)
        server.run(f"""
            install /mnt/{self.program} /usr/local/bin/picored
            picored init --yes --service --publish {server.ipv4} --check http://{server.ipv4}/ --expect 3 {flags} \\
                --dns rfc2136 --dns-api ns1.example.org --zone example.org --record www.example.org --token-file {TOKEN}
        """)
        server.write("/etc/picored.d/alerts.toml", ALERTS)
        server.run("systemctl enable --now picored")

    def join(self, server: Machine, flags: str = "") -> None:
        """The manual's `ssh -t` needs a terminal, so here sudo reads the password from its input."""
        command = f"sudo -S picored join-script {server.ipv4} --name {server.name} {flags}"
        self.computer.run(f"ssh web1 {command} > join.sh", USER, f"{PASSWORD}\n")
        said = self.computer.run("sh join.sh", USER, f"{PASSWORD}\n")
        assert "has joined" in said and said.count("sudo password") <= 1 and PASSWORD not in said, said

    def add_servers(self, numbers: Iterable[int]) -> None:
        new = [self.add_machine(f"web{number}", number) for number in numbers]
        on_each(new, require_password)
        for server in new:
            self.join(server)
        self.servers += new

    def add_machine(self, name: str, number: int) -> Machine:
        machine = self.internet.boot(name, number)
        machine.write(f"/home/{USER}/.ssh/authorized_keys", self.computer.run("cat .ssh/id_ed25519.pub", USER))
        machine.run("sed -i /pam_loginuid/d /etc/pam.d/sshd; echo Shop > /var/www/html/index.html")
        machine.run("systemctl start ssh nginx")
        return machine

    def attempt(self, arguments: str = ALL, answer: str = "y", shell: str = "dash") -> subprocess.CompletedProcess[str]:
        result = self.computer.attempt(f"{shell} picored-push {arguments}", USER, stdin=f"{PASSWORD}\n{answer}\n")
        assert not any(secret in result.stdout for secret in self.secrets), f"a secret is shown:\n{result.stdout}"
        return result

    def push(self, arguments: str = ALL, shell: str = "dash") -> str:
        result = self.attempt(arguments, shell=shell)
        assert result.returncode == 0, result.stdout
        return result.stdout

    def refused(self, reason: str, arguments: str = ALL) -> str:
        """Pushes, and expects a failure that leaves the files of all servers as they were."""
        before = self.files()
        result = self.attempt(arguments)
        assert result.returncode == 1 and reason in result.stdout, f"expected `{reason}`:\n{result.stdout}"
        assert self.files() == before, f"a file has changed:\n{result.stdout}"
        return result.stdout

    def files(self) -> list[str]:
        """The sum, owner and mode of each file of the config, for each server."""
        script = """
            find /etc/picored* /usr/local/bin -name .history -prune -o -type f -size -1000k -print | sort |
                while read -r file; do echo "$(sha256sum "$file") $(stat -c '%U %G %a' "$file")"; done
        """
        return [server.run(script) for server in self.servers]

    def wait_until_well(self) -> None:
        # A daemon that has just started says OK too, but counts no servers yet.
        says_ok = "picored status --check | grep '^OK: [0-9]'"
        wait_for("all servers say OK", lambda: all(server.succeeds(says_ok) for server in self.servers))

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Meanwhile, a visitor finds all servers in DNS and gets each page, and the chat gets nothing."""
        chat = self.internet.chat()
        addresses = sorted(server.ipv4 for server in self.servers)
        visits: list[list[str]] = []
        done = threading.Event()

        def visit_until_done() -> None:
            while not done.wait(0.2):
                visits.append(self.internet.machine.attempt(VISIT).stdout.split())

        visitor = threading.Thread(target=visit_until_done)
        visitor.start()
        try:
            yield
            # A wrong check, or a server that was taken for dead, would have its effect in this time.
            time.sleep(15)
        finally:
            done.set()
            visitor.join()
        assert visits and all(it == addresses for it in visits), [it for it in visits if it != addresses]
        assert self.internet.chat() == chat, self.internet.chat().removeprefix(chat)


def set_interval(server: Machine, milliseconds: int) -> None:
    server.run(f"sed -i -E 's/^(# )?interval = .*/interval = \"{milliseconds}ms\"/' {MAIN}")


def secret_of(token: str) -> str:
    return token.split('secret "')[1].split('"')[0]


def require_password(server: Machine) -> None:
    server.run(f"chpasswd; echo '{USER} ALL=(ALL) ALL' > /etc/sudoers.d/{USER}", stdin=f"{USER}:{PASSWORD}\n")


def status(server: Machine) -> dict[str, Any]:
    return dict(json.loads(server.run("picored status --json")))


def own_values(server: Machine) -> object:
    """The name, addresses and priorities with which the daemon runs."""
    found = status(server)
    own = next(member for member in found["members"] if member["name"] == found["node"])
    return found["node"], own["address"], [(app["name"], app["publish"], app.get("priority")) for app in own["apps"]]
