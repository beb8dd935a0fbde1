#!/usr/bin/env python3
"""Types the commands of docs/two-servers.md as printed, from two servers without picored to the end of the drill.

Usage: PICORED=target/debug/picored tests/site/two_servers.py

The machines are those of tutorial.py, and the DNS provider is BIND. $PICORED stands for the result of `cargo build`. The
outputs on the page are compared with the real ones.
"""

import re

from internet import Internet
from machines import USER, Machine, network, report, wait_for
from pages import sections
from shown import assert_shown, is_shown
from terminal import talk
from tutorial import prepare

FILE = "docs/two-servers.md"
PAGE = sections(FILE)
MAX_COMMANDS = 10


def commands() -> list[tuple[str, str]]:
    """Each command of the page, and the output that the page shows for it."""
    found: list[tuple[str, str]] = []
    text = "".join(section.text for section in PAGE.values())
    for language, block in re.findall(r"^```(sh|console)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        command, _, output = block.removeprefix("$ ").partition("\n")
        found += [(command, output)] if language == "console" else [(line, "") for line in block.splitlines()]
    return found


def answer_init(internet: Internet, computer: Machine, command: str) -> None:
    answers = dict(re.findall(r"^\| ([A-Z][^|]*) \| `([^`]*)`", PAGE["Set them up"].text, re.MULTILINE))
    provider = {"The DNS provider": "rfc2136", "name server": "ns1.example.org", "Paste it": internet.dns_token.strip()}
    shown, _ = talk(computer.command(f"{command} >&2", USER), answers | provider)
    assert re.search(r"Witness +ns1.example.org:53", shown), shown
    assert_shown(FILE, command, shown)


def wait_for_output(computer: Machine, command: str, output: str) -> None:
    wait_for(f"`{command}` begins with: {output}", lambda: computer.attempt(command, USER).stdout.startswith(output))


def wait_for_status(computer: Machine, command: str, output: str) -> None:
    """The lines above the table must match exactly, since they say which server is out."""

    def is_printed() -> bool:
        # The test has no terminal of its own, so ssh must be forced to give the server one.
        printed = computer.attempt(command.replace("ssh -t", "TERM=xterm ssh -qtt"), USER).stdout
        printed = re.sub(r"\x1b\[[\d;]*m", "", printed)
        return printed.startswith(output.partition("\n  ")[0]) and is_shown(FILE, command, printed)

    wait_for(f"`{command}` prints: {output}", is_printed)


def main() -> None:
    build, *steps = commands()
    assert build == ("cargo build --release", "") and len(steps) < MAX_COMMANDS, steps
    with network() as lan:
        internet = Internet(lan)
        computer = internet.boot("computer", 100)
        web1, web2 = servers = [internet.boot(f"web{number}", number) for number in (1, 2)]
        prepare(internet, computer, servers)
        records = []
        for command, output in steps:
            if command.endswith("picored init"):
                answer_init(internet, computer, command)
            elif "picored drill" in command:
                assert_shown(FILE, command, computer.run(command, USER))
                wait_for_output(web1, "sudo picored status", "OK: 2 servers, 1 application")
                assert "drill of web1: passed" in web1.run("picored status")
                records.append(internet.record())
            elif command == "sh join.sh":
                said = computer.run(command, USER)
                assert f"{web2.ipv4} has joined" in said
                assert_shown(FILE, command, said)
                program = web2.run("stat --format %i /usr/local/bin/picored")
                web2.run("rm /etc/picored.d/refuse.toml; picored reload")
                assert f"{web2.ipv4} has joined" in computer.run(command, USER), "the script can be run again"
                assert web2.run("stat --format %i /usr/local/bin/picored") == program
                assert "builtin:refuse" in web2.run("picored handler list --json"), "a second run can turn refusing on"
            elif output:
                wait_for_status(computer, command, output)
                records.append(internet.record())
            else:
                computer.run(command, USER)
            report(command)
        assert records == [[web1.ipv4, web2.ipv4], [web1.ipv4]], records
        internet.wait_for_record(web1, web2)
        wait_for("both say OK", lambda: all(server.succeeds("picored status --check") for server in servers))
    report(f"{1 + len(steps)} commands set up two servers, one passed a drill, and a frozen one left DNS and returned")


if __name__ == "__main__":
    main()
