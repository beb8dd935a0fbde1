#!/usr/bin/env python3
"""Joins and pushes on servers that differ from Debian's defaults, with real systemd, sshd and sudo.

Usage: PICORED=target/debug/picored tests/site/logins.py [PART...]

  logins     a rate limit for ssh, Red Hat's PATH, fish, a sudo that reads ahead, and one that fails
  addresses  servers that advertise a secondary address, and the key that `init` asks for

Needs root, ufw and fish.
"""

import re
import sys

from machines import USER, Machine, Network, network, report, wait_for
from push_site import PASSWORD, require_password

INIT = "picored init --yes --service --check http://127.0.0.1/ --expect 3"
RED_HAT = "sed -i 's|secure_path=.*|secure_path=/sbin:/bin:/usr/sbin:/usr/bin|' /etc/sudoers"
# As sudo-rs 0.2.5 does, this reads a whole buffer for the password.
GREEDY_SUDO = """#!/bin/sh
case " $* " in *" -S "*) ;; *) exec /usr/bin/sudo "$@" ;; esac
sleep 0.2
{ dd bs=8192 count=1 status=none | head -n 1; cat; } | /usr/bin/sudo "$@"
"""


class Site:
    def __init__(self, lan: Network) -> None:
        self.lan = lan
        self.computer = lan.boot("computer", 100)
        self.computer.run("mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519", USER)
        self.computer.run("printf 'StrictHostKeyChecking accept-new\\nLogLevel ERROR\\n' > .ssh/config", USER)
        self.web1, self.web2, self.web3 = self.servers = [self.boot(number) for number in (1, 2, 3)]
        self.web1.run("install /mnt/picored /usr/local/bin")

    def boot(self, number: int) -> Machine:
        server = self.lan.boot(f"web{number}", number)
        key = self.computer.run("cat .ssh/id_ed25519.pub", USER)
        for home in ("/root", f"/home/{USER}"):
            server.write(f"{home}/.ssh/authorized_keys", key)
        server.run("sed -i /pam_loginuid/d /etc/pam.d/sshd; echo Shop > /var/www/html/index.html; systemctl start ssh nginx")
        return server

    def save_join(self, address: str, name: str, user: str) -> None:
        script = self.web1.run(f"SUDO_USER={user} picored join-script {address} --name {name} 2> /dev/null")
        self.computer.run("cat > join.sh", USER, script)

    def join(self) -> None:
        said = self.computer.run("sh join.sh", USER, f"{PASSWORD}\n")
        assert "has joined" in said, said


def logins(site: Site) -> None:
    web1, web2, web3 = site.servers
    web1.run(f"{INIT} --publish {web1.ipv4}; systemctl enable --now picored")
    site.computer.run("cat > picored-push", USER, web1.run("picored help push.sh"))
    push = f"sh picored-push {web1.ipv4} {web2.ipv4} root@{web3.ipv4}"
    for server in site.servers:
        server.run(f"{RED_HAT}; chsh -s /usr/bin/fish root; chsh -s /usr/bin/fish {USER}")

    site.save_join(web2.ipv4, "web2", USER)
    for damage, repair, error in (
        ("echo 'Defaults requiretty' > /etc/sudoers.d/tty", "rm /etc/sudoers.d/tty", "must have a tty"),
        ("mv /usr/bin/sudo /root", "mv /root/sudo /usr/bin", "sudo: not found"),
    ):
        web2.run(damage)
        for script in ("sh join.sh", push):
            result = site.computer.attempt(script, USER, f"{PASSWORD}\n")
            assert result.returncode == 1 and error in result.stdout, result.stdout
        web2.run(repair)
    report("both scripts showed the error of sudo")

    for server in (web1, web2):
        require_password(server)
        server.run("install /dev/stdin /usr/local/bin/sudo", stdin=GREEDY_SUDO)
    web2.run("ufw logging off; ufw limit 22/tcp; ufw allow 80/tcp; ufw allow 7946; ufw --force enable")
    site.join()
    assert 'name = "web2"' in web2.run("cat /etc/picored.d/local.toml")
    report("web2 joined behind a rate limit, with a sudo that reads ahead")

    site.save_join(web3.ipv4, "web3", "root")
    site.join()
    site.save_join(web3.ipv4, "another", "root")
    result = site.computer.attempt("sh join.sh", USER)
    assert result.returncode == 1 and "has a different /etc/picored.d/local.toml" in result.stdout, result.stdout
    report("web3 joined with fish as root's shell, and a second name was refused")

    web1.run("echo '# an edit' >> /etc/picored.toml")
    site.computer.run(push, USER, f"{PASSWORD}\ny\n")
    assert all(server.succeeds("grep -q 'an edit' /etc/picored.toml") for server in site.servers)
    report("the push reached all of them")

    web1.run("picored keygen --signing --no-password --out /root/operator.key")
    site.computer.run("cat > operator.key", USER, web1.run("cat /root/operator.key"))
    site.computer.run("chmod 600 operator.key", USER)
    command = f"/mnt/picored set release v2 --sign --key operator.key --ssh {web3.ipv4} --sudo"
    said = site.computer.attempt(command, USER).stdout
    assert "[operator]" in said and "cannot reach" not in said, said
    report("--ssh --sudo reached the daemon")


def addresses(site: Site) -> None:
    web1, web2, web3 = site.servers
    first, second, third = advertised = [f"203.0.113.{number}" for number in (11, 12, 13)]
    rule = f"ip saddr != {{ {', '.join(advertised)} }} th dport 7946 drop"
    for server, address in zip(site.servers, advertised, strict=True):
        server.run(f"ip address add {address}/24 dev eth0")
        server.run(f"nft 'table inet guard {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}'")

    web1.run(f"{INIT} --publish {first}; systemctl enable --now picored")
    site.save_join(second, "web2", USER)
    site.join()
    site.join()
    report("web2 joined from its secondary address, and the script can be repeated")

    said = web3.run(f"install /mnt/picored /usr/local/bin; umask 077; {INIT} --publish {third} --seed {first}")
    [install] = re.findall(r"^ +(install .*/etc/picored/key)$", said, re.MULTILINE)
    web3.run(install, stdin=web1.run("cat /etc/picored/key"))
    web3.run("systemctl enable --now picored")
    wait_for("all servers say OK", lambda: all(server.succeeds("picored status --check") for server in site.servers))
    for server, address in zip(site.servers, advertised, strict=True):
        assert f"{address}:7946" in server.run("ss --listening --numeric --udp")
    report("web3 joined with the key that it got as `init` advises")


def main() -> None:
    parts = {"logins": logins, "addresses": addresses}
    for name in sys.argv[1:] or parts:
        with network() as lan:
            parts[name](Site(lan))


if __name__ == "__main__":
    main()
