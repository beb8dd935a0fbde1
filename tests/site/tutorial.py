#!/usr/bin/env python3
"""Sets up three servers with HTTPS and alerts, with the commands of tutorial_steps.py, and compares the outputs.

Usage: PICORED=target/debug/picored tests/site/tutorial.py

Then it follows the manual through a deploy, a cron job and a drill.

The environment is made to fit the commands:

- The three servers and the reader's computer are copies of this machine, with real systemd, sshd, sudo and cron.
- internet.py stands in for the name server, Let's Encrypt and the chat.
- The clone has only the DNS token, and $PICORED as target/release/picored.
- The packages are installed already, so apt-get changes nothing. nginx is started, as its installation would do.
- The clock of cron is set to just before 03:00.
"""

import re
import textwrap
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import tutorial_steps as steps
from internet import Internet, wait_for_lists
from machines import USER, Machine, network, on_each, report, wait_for
from pages import sections
from shown import assert_shown, first_missing
from terminal import talk

CHECK = 'http = "https://127.0.0.1/", headers = { Host = "www.example.org" }'


class Reader:
    """Types blocks of commands on the machines that their first lines name."""

    def __init__(self, computer: Machine, servers: list[Machine]) -> None:
        self.machines = {"your computer": computer} | {server.name: server for server in servers}

    def type_blocks(self, *blocks: str) -> None:
        for block in blocks:
            places = re.findall(r"your computer|web\d", block.splitlines()[0])
            assert block.startswith("# On ") and places, f"this block does not say where to type it:\n{block}"
            for place in places:
                self.type(self.machines[place], block)

    def answer_init(self, token: str) -> None:
        """Runs `init` at a terminal. The answers are echoed, and so are compared too."""
        answers = {
            "The name that visitors use": "www.example.org",
            "How many servers": "3",
            "The DNS provider": "rfc2136",
            "name server": "ns1.example.org",
            "Paste it": token.strip(),
            "should alerts go": "ntfy",
            "The topic's URL": "https://ntfy.example.org/servers",
            "uploads or a database": "no",
            "the only one on ports": "yes",
        }
        over_ssh = f"ssh -t {self.machines['web1'].ipv4} sudo picored init >&2"
        dialogue, _ = talk(self.machines["your computer"].command(over_ssh, USER), answers)
        missing = first_missing(steps.INIT_DIALOGUE, dialogue)
        assert missing is None, f"init does not print `{missing}`:\n{dialogue}"

    @staticmethod
    def type(machine: Machine, block: str) -> str:
        # `set -e` overlooks a failure before `&&`, but the status of that list remains for the next command to see.
        machine.write("/tmp/block", block)
        result = machine.attempt("trap '[ $? = 0 ] || exit 1' DEBUG; set -T; . /tmp/block", USER)
        print(textwrap.indent(result.stdout, f"        {machine.name}: "), end="", flush=True)
        assert result.returncode == 0, f"this block failed on {machine.name}:\n{block}"
        return result.stdout


def prepare(internet: Internet, computer: Machine, servers: list[Machine]) -> None:
    """Provides what the quick start asks for."""
    computer.run(
        """
        mkdir -p .ssh target/release
        cp /mnt/picored target/release
        cat > dns-token
        ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
        echo 'StrictHostKeyChecking accept-new' > .ssh/config
        """,
        USER,
        stdin=internet.dns_token,
    )
    for server in servers:
        server.write(f"/home/{USER}/.ssh/authorized_keys", computer.run("cat .ssh/id_ed25519.pub", USER))
        # The machines may not set a login id, and must not learn of newer packages.
        server.run("""
            sed -i /pam_loginuid/d /etc/pam.d/{sshd,cron}
            rm -rf /var/lib/apt/lists/*
            echo '<title>Shop</title>' > /var/www/html/index.html
            systemctl start ssh nginx
        """)


@contextmanager
def visitor(internet: Internet, servers: list[Machine]) -> Iterator[list[dict[str, str | None]]]:
    """Samples the front page of each server in DNS, twice a second."""
    samples: list[dict[str, str | None]] = []
    done = threading.Event()

    def visit() -> None:
        while not done.wait(0.5):
            record = internet.record()
            samples.append({server.name: internet.visit(server) for server in servers if server.ipv4 in record})

    thread = threading.Thread(target=visit)
    thread.start()
    try:
        yield samples
    finally:
        done.set()
        thread.join()


def wait_for_release(internet: Internet, server: Machine, release: str) -> None:
    wait_for(f"{server.name} serves {release}", lambda: internet.visit(server) == f"{release} on {server.name}\n")


def run_cron_at_three(server: Machine) -> None:
    server.run("""
        systemd-run -E LD_PRELOAD="$(echo /usr/lib/*/faketime/libfaketime.so.1)" -E FAKETIME="@$(date +%F) 02:59:57" \\
            cron -f -L 15
    """)
    wait_for(f"the job has ended on {server.name}", lambda: server.succeeds("journalctl | grep 'END.*picored chosen'"))


def try_scripted_init(internet: Internet, server: Machine) -> None:
    """Runs the flags that docs/first-server.md gives for the same site, and removes the files that they have written."""
    [block] = [it for it in sections("docs/first-server.md")["The first server"].blocks("sh") if "--yes" in it]
    server.run("cat > dns-token", USER, stdin=internet.dns_token)
    Reader.type(server, block)
    assert CHECK in server.run("picored check && cat /etc/picored.toml")
    server.run("rm -r /etc/picored /etc/picored.d /etc/picored.toml /etc/systemd/system/picored*")


def follow_tutorial(internet: Internet, reader: Reader, servers: list[Machine]) -> None:
    web1, web2, web3 = servers

    reader.type_blocks(steps.COPY_FILES, steps.INSTALL_NGINX, steps.SERVE_HTTPS)
    wait_for_release(internet, web1, "v1")
    report("web1 serves HTTPS")

    reader.type_blocks(steps.INSTALL_PICORED)
    try_scripted_init(internet, web1)
    reader.answer_init(internet.dns_token)
    reader.type_blocks(steps.START_PICORED, steps.JOIN)
    assert CHECK in web1.run("cat /etc/picored.toml")
    wait_for_lists("/etc/nginx/acme", servers, [server.ipv4 for server in servers])
    wait_for("status lists all three", lambda: all(it.ipv4 in web1.attempt("picored status").stdout for it in servers))
    assert internet.record() == [web1.ipv4], "a server is in DNS without a certificate"
    for server in (web2, web3):
        reader.type(server, steps.SERVE_HTTPS)
        wait_for_release(internet, server, "v1")
    assert internet.validations() == (3, 0)
    internet.wait_for_record(*servers)
    wait_for(f"status says: {steps.STATUS}", lambda: steps.STATUS in web2.attempt("sudo picored status", USER).stdout)
    report("three servers are in DNS, each with its certificate")

    earlier = len(internet.chat())
    reader.type_blocks(steps.STOP_NGINX)
    internet.wait_for_record(web1, web2)
    wait_for(f"the notice: {steps.ALERT}", lambda: " ".join(steps.ALERT.split()) in internet.chat()[earlier:])
    earlier = len(internet.chat())
    reader.type_blocks(steps.START_NGINX)
    internet.wait_for_record(*servers)
    wait_for("the all-clear", lambda: "All clear: www is up on web3" in internet.chat()[earlier:])
    report("web3 left DNS and returned, with a notice and an all-clear")


def take_next_steps(internet: Internet, servers: list[Machine]) -> None:
    web1 = servers[0]

    deploy = sections("docs/deploys.md")["Roll out a release"]
    for server in servers:
        server.write("/usr/local/bin/deploy", deploy.blocks("sh")[0])
        server.write("/etc/picored.d/deploy.toml", deploy.blocks("toml")[0])
        server.run("chmod 755 /usr/local/bin/deploy && chown www-data /srv/www && picored reload")
    with visitor(internet, servers) as samples:
        command = "sudo picored set release v2 --wait"
        assert_shown("docs/deploys.md", command, Reader.type(web1, command))
    for server in servers:
        assert internet.visit(server) == f"v2 on {server.name}\n"
        assert any(server.name not in sample for sample in samples), f"{server.name} never left DNS"
    assert all(len(sample) >= 2 and all(sample.values()) for sample in samples), samples
    internet.wait_for_record(*servers)
    report(f"v2 is deployed, and all {len(samples)} answers from DNS had at least two working servers")

    for server in servers:
        server.write("/usr/local/bin/backup", "#!/bin/sh\ntar -czf /var/backups/www.tar.gz -C /srv www\n")
        server.run("chmod 755 /usr/local/bin/backup")
        server.write("/etc/cron.d/backup", sections("docs/recipes/cron.md")[""].blocks("text")[0])
    wait_for("a server is chosen", lambda: any(server.succeeds("picored chosen www") for server in servers))
    on_each(servers, run_cron_at_three)
    ran = [server.name for server in servers if server.succeeds("tar -tzf /var/backups/www.tar.gz www/current")]
    assert len(ran) == 1, f"the job ran on {ran}"
    report(f"cron ran the job only on {ran[0]}")

    earlier = len(internet.chat())
    with visitor(internet, servers) as samples:
        said = Reader.type(web1, "sudo picored drill --stop 'systemctl stop nginx' --start 'systemctl start nginx'")
    for text in "connection refused", "passed: picored can change DNS", "while the web server on port 443 keeps running":
        assert text in " ".join(said.split()), said
    assert any(web1.name not in sample for sample in samples), "web1 never left DNS"
    assert all(len(sample) >= 2 and all(sample.values()) for sample in samples), samples
    assert re.search(r"drill of web1: passed at .*; not tested", web1.run("picored status"))
    assert not internet.chat()[earlier:], internet.chat()[earlier:]
    report("the drill lost no visit, and the chat heard nothing")

    web1.run("picored status --check")


def main() -> None:
    with network() as lan:
        internet = Internet(lan)
        computer = internet.boot("computer", 100)
        servers = [internet.boot(f"web{number}", number) for number in (1, 2, 3)]
        prepare(internet, computer, servers)
        follow_tutorial(internet, Reader(computer, servers), servers)
        take_next_steps(internet, servers)
    report("three servers with HTTPS were set up, failed over and got a deploy")


if __name__ == "__main__":
    main()
