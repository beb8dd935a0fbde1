#!/usr/bin/env python3
"""The guides under "Run a site" show what three real daemons print, and the alerts that they send.

Usage: tests/site/guides.py [deploys]

With `deploys` it compares docs/deploys.md instead, which takes minutes.
Needs root, PowerDNS, nftables, and picored in the PATH.
"""

import os
import re
import sys
import time
from collections.abc import Callable

from guide_site import CHAT, DNS, GuideSite
from loopback import new_site
from machines import report, wait_for
from pages import sections
from shown import assert_shown, first_missing

ALERTS = sections("docs/notices.md")
MAX_WAIT = 90
DEPLOY = """#!/bin/sh
[ "$1" != v3 ] || { echo "no such release: $1" >&2; exit 1; }
"""


def eventually(assertion: Callable[[], None]) -> None:
    deadline = time.monotonic() + MAX_WAIT
    while time.monotonic() < deadline:
        try:
            return assertion()
        except AssertionError:
            time.sleep(0.25)
    return assertion()


def leader(guide: GuideSite) -> int:
    wait_for("a leader", lambda: guide.site.status(1).get("leader"))
    return int(guide.site.status(1)["leader"]["name"].removeprefix("web"))


def failed_server_first(output: str) -> str:
    """Any server may get the first turn of a deploy, but on the page it is the first one of the table."""
    return re.sub(r"(SERVER +RESULT\n)((?:.*\n)*?)(web\d +failed\n(?: .*\n)*)", r"\1\3\2", output)


def compare(guide: GuideSite, page: str, words: str, server: int = 1) -> str:
    """Types a command, and returns its output with the paths of a real server."""
    command = f"sudo picored {words}"
    output = guide.type(server, command).replace(str(guide.site.home(server)), "/etc")
    output = output.replace(str(guide.site.directory), "/usr/local/bin")
    assert_shown(f"docs/{page}.md", command, failed_server_first(output))
    return output


def compare_view(guide: GuideSite, page: str, words: str) -> None:
    """For a command that only reads. It runs on the leader, because gossip can reorder the events of the others."""

    def assertion() -> None:
        compare(guide, page, words, leader(guide))

    eventually(assertion)


def compare_alert(guide: GuideSite, shown: str) -> None:
    def assertion() -> None:
        assert any(first_missing(shown, alert) is None for alert in guide.alerts), f"{shown}is not in {guide.alerts}"

    eventually(assertion)


def healthy_site(guide: GuideSite) -> None:
    compare_view(guide, "upgrade", "status")
    compare_view(guide, "troubleshooting", "members")
    compare(guide, "checks", "check")
    compare(guide, "notices", "notify test")
    compare_alert(guide, *ALERTS["Set up a chat"].blocks("text"))


def outage(guide: GuideSite) -> None:
    alert, all_clear = ALERTS["When a server fails"].blocks("text")

    guide.broken.add(2)
    compare_alert(guide, alert)
    for words in "status", "status --check", "why web2":
        compare_view(guide, "watch", words)
    compare_view(guide, "troubleshooting", "why web2")

    guide.broken.clear()
    compare_alert(guide, all_clear)
    for words in "events --since 12h", "uptime":
        compare_view(guide, "watch", words)


def daily_work(guide: GuideSite) -> None:
    compare(guide, "operations", "maintenance on --wait")
    compare(guide, "operations", "maintenance off")

    file = guide.site.home(1) / "picored.toml"
    config = file.read_text()
    file.write_text(config.replace("interval", "intervall"))
    assert "error" in compare(guide, "operations", "reload")

    file.write_text(config.replace('interval = "1s"', 'interval = "2s"\nretry_interval = "1s"'))
    compare(guide, "operations", "reload --dry-run")
    assert "applied" in compare(guide, "operations", "reload")


def deploys(guide: GuideSite) -> None:
    directory = guide.site.directory
    for name, script in ("deploy", DEPLOY), ("systemctl", "#!/bin/sh\n"):
        (directory / name).write_text(script)
        (directory / name).chmod(0o700)
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"

    [config] = sections("docs/deploys.md")["Roll out a release"].blocks("toml")
    config = config.replace("/usr/local/bin", str(directory)).replace("/srv/www", str(directory))
    # Only root can enter the test's directory.
    config = re.sub(r"(?m)^user = .*\n", "", config)
    # Each wait must be long enough to get its line of progress.
    guide.start(f'{DNS}ttl = 10\n{config}[turns]\nhealthy_for = "5s"\n')
    for words in "maintenance run -- systemctl restart nginx", "set release v2 --wait", "set release v3 --wait":
        compare(guide, "deploys", words)


def main() -> None:
    if sys.argv[1:] not in ([], ["deploys"]):
        raise SystemExit(__doc__)

    with new_site() as site:
        guide = GuideSite(site)
        if sys.argv[1:]:
            deploys(guide)
        else:
            guide.start(f"{DNS}ttl = 2\n{CHAT}", app='interval = "1s"\ntimeout = "10s"')
            healthy_site(guide)
            outage(guide)
            daily_work(guide)
    report("the guides show what the program prints")


if __name__ == "__main__":
    main()
