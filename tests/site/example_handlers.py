#!/usr/bin/env python3
"""Runs one example of `picored handler new --example` on three real daemons, with the section that its page prints.

Only paths, addresses and waiting times differ from the page. `restart` meets nginx, `status-page` Chromium, `ticket`
Gitea, and `reboot` an imitation of Hetzner's API. Needs root, and those programs and picored in the PATH.

Usage: tests/site/example_handlers.py restart|reboot|status-page|ticket
"""

import json
import re
import shutil
import sys
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from loopback import SERVERS, Site, new_site
from machines import report, wait_for
from pages import sections

GITEA = "http://127.0.0.1:3000"
GITEA_CONFIG = """
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[api]
DEFAULT_PAGING_NUM = 1
"""


def replaced(text: str, changes: dict[str, str]) -> str:
    for old, new in changes.items():
        assert old in text, f"{old} is gone"
        text = text.replace(old, new)
    return text


def section(page: str, changes: dict[str, str]) -> str:
    return replaced(sections(f"docs/recipes/{page}.md")["Set it up"].blocks("toml")[0], changes)


def restart(site: Site) -> None:
    nginx = "/usr/sbin/nginx -p HOME -e error.log -c nginx.conf"
    changes = {
        "/usr/sbin/nginx -t": f"echo >> HOME/restarts; {nginx} -t",
        "/usr/bin/systemctl restart nginx": f"{{ {nginx} -s stop; sleep 1; {nginx}; }}",
        '"/usr/bin/systemctl", "is-active", "--quiet", "nginx"': '"/usr/bin/test", "-s", "HOME/nginx.pid"',
        "30s": "10s",
        "60": "8",
    }
    site.start_all(section("restart-service", changes))

    def restarts() -> list[int]:
        files = [site.home(number) / "restarts" for number in SERVERS]
        return [len(file.read_text()) if file.exists() else 0 for file in files]

    site.wait_for_run(1, "healthy")
    site.kill_nginx(1)
    wait_for("nginx", lambda: restarts()[0] and site.serves(1))
    site.wait_for_run(1, "healthy")
    report("a killed nginx is back\n" + site.picored(1, "events"))

    site.picored(2, "maintenance on")
    site.kill_nginx(2)
    for _ in range(4):
        site.wait_for_run(2, "")
    assert restarts() == [1, 0, 0] and not site.serves(2), restarts()
    site.picored(2, "maintenance off")
    wait_for("nginx", lambda: site.serves(2))
    report("a stopped nginx is left alone until the maintenance ends")

    site.wait_for_run(2, "healthy")
    for number in SERVERS:
        (site.home(number) / "health").unlink()
    for number in SERVERS:
        site.wait_for_run(number, "is left running")
    assert restarts() == [1, 1, 0], restarts()
    report("a running nginx is left alone when all servers fail at once")

    for number in SERVERS:
        site.kill_nginx(number)
        (site.home(number) / "health").touch()
    for number in SERVERS:
        site.wait_for_run(number, "healthy")
    assert restarts() == [2, 2, 1], restarts()
    report("an nginx that has died on all servers is back")

    (site.home(3) / "nginx.conf").write_text("broken")
    (site.home(3) / "health").unlink()
    site.wait_for_run(3, "has had its 3 restarts")
    site.kill(3)
    site.start(3)
    site.wait_for_run(3, "has had its 3 restarts")
    assert restarts() == [2, 2, 3], restarts()
    wait_for("the warning", lambda: "still fails after 3 restarts" in site.picored(1, "handler list"))
    report("a failing command counts too, also across a crash of the daemon\n" + site.picored(3, "handler list"))

    (site.home(3) / "health").touch()
    assert site.serves(3)
    report("an nginx with a broken config on its disk was never stopped")


class Hetzner(BaseHTTPRequestHandler):
    """Knows webN by the id 4N. It carries out each reset, but answers it with an error."""

    resets: list[tuple[str, str]] = []

    def do_GET(self) -> None:
        if found := re.fullmatch(r"/v1/servers\?name=web(\d)", self.path):
            public_net = {"ipv4": {"ip": f"203.0.113.{found[1]}"}}
            self.reply(200, {"servers": [{"id": 40 + int(found[1]), "status": "running", "public_net": public_net}]})
            return
        self.reply(200, {"actions": [{"command": "reset_server", "started": time} for _, time in self.resets]})

    def do_POST(self) -> None:
        self.resets.append((self.path, datetime.now(UTC).isoformat(timespec="seconds")))
        self.reply(504, {"error": {"code": "timeout"}})

    def reply(self, status: int, body: object) -> None:
        self.send_response(status if self.headers["Authorization"] == "Bearer token-of-the-test" else 401)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: object) -> None:
        pass


def reboot(site: Site) -> None:
    threading.Thread(target=HTTPServer(("127.0.0.1", 8090), Hetzner).serve_forever, daemon=True).start()
    (site.directory / "hcloud-token").write_text("token-of-the-test")
    api = {"https://api.hetzner.cloud": "http://127.0.0.1:8090"}
    script = site.directory / "reboot.js"
    script.write_text(replaced(script.read_text(), api | {"5 * MINUTE": "5000"}))
    changes = api | {"1m": "10s", "auth =": 'allow_private = ["127.0.0.1/32"]\nauth ='}
    leader, other, victim = site.start_all(section("reset-server", changes))

    site.wait_for_run(leader, "no server needs a reset")
    rehearsal = site.picored(leader, "handler run reboot --replay --dry-run")
    assert f"web{victim} has the id 4{victim} and answers" in rehearsal, rehearsal
    report(f"the rehearsal finds the servers\n{rehearsal}")

    site.kill(victim)
    site.wait_for_run(leader, "it answers at")
    site.kill_nginx(victim)
    for _ in range(2):
        site.wait_for_run(leader, "it answers at")
    assert not Hetzner.resets
    report("a server without its daemon is left alone, also without nginx")

    site.run("nft add table ip frozen")
    site.run("nft add chain ip frozen input { type filter hook input priority 0 ; }")
    site.run(f"nft add rule ip frozen input ip daddr 203.0.113.{victim} drop")
    site.wait_for_run(leader, "it had reset_server")
    second_opinion = site.picored(other, "handler run reboot --dry-run")
    assert "it had reset_server" in second_opinion, second_opinion
    assert [path for path, _ in Hetzner.resets] == [f"/v1/servers/4{victim}/actions/reset"], Hetzner.resets
    report("a frozen server is reset once, although the answer was an error, and the other server knows of it")


def status_page(site: Site) -> None:
    site.start_all(section("public-status", {"/var/www/status": "HOME", "1m": "10s"}))
    shutil.copy(site.directory / "status-page/index.html", site.home(1))
    file = site.home(1) / "status.txt"

    def visit() -> str:
        flags = "--headless --no-sandbox --no-proxy-server --user-data-dir=browser --virtual-time-budget=5000 --dump-dom"
        return site.run(f"chromium {flags} http://203.0.113.1/").split("<h1>")[1].split("<script")[0]

    def expect(word: str, shown: str) -> None:
        wait_for(word, lambda: file.exists() and file.read_text().endswith(f"\nwww {word}\n"))
        assert f"www: {shown}" in (page := visit()), page
        report(f"the page says: {shown}")

    expect("operational", "Operational")
    (site.home(3) / "health").unlink()
    expect("degraded", "Some servers have failed")
    for number in (1, 2):
        (site.home(number) / "health").unlink()
    expect("outage", "Outage")
    for number in SERVERS:
        (site.home(number) / "health").touch()
    expect("operational", "Operational")

    site.kill(2)
    site.kill(3)
    wait_for("the loss of the majority", lambda: not site.status(1)["quorum"])

    def age() -> timedelta:
        return datetime.now(UTC) - datetime.fromisoformat(file.read_text().split()[1])

    wait_for("a stale file", lambda: age() > timedelta(seconds=182), 240)
    assert "status is unknown" in (page := visit()) and "www" not in page, page
    report("without a majority, the page says that the status is unknown")


def ticket(site: Site) -> None:
    (site.directory / "app.ini").write_text(GITEA_CONFIG)
    gitea = f"env HOME={site.directory} gitea --work-path {site.directory}/gitea --config {site.directory}/app.ini"
    site.run(f"{gitea} migrate")

    def create_user(name: str, scopes: str) -> str:
        account = f"--username {name} --email {name}@example.org --random-password --must-change-password=false"
        site.run(f"{gitea} admin user create {account}")
        return site.run(f"{gitea} admin user generate-access-token --username {name} --scopes {scopes} --raw").split()[-1]

    token = create_user("ops", "all")
    (site.directory / "ticket-token").write_text(create_user("picored", "write:issue,read:user"))

    def call(method: str, path: str, body: object = None) -> str:
        data = f"--json '{json.dumps(body)}'" if body else ""
        flags = "--silent --fail-with-body --noproxy * --retry 60 --retry-delay 1 --retry-connrefused"
        return site.run(f"curl {flags} -X {method} -H 'Authorization: token {token}' {data} {GITEA}/api/v1{path}")

    def issues() -> Any:
        return json.loads(call("GET", "/repos/ops/site/issues?state=all&created_by=picored&limit=50"))

    def expect(*wanted: str) -> None:
        def found() -> list[str]:
            return sorted(f"{issue['title'].removeprefix('Incident: ')} {issue['state']}" for issue in issues())

        wait_for(str(wanted), lambda: found() == sorted(["test closed", *wanted]))

    tracker = site.spawn(f"{gitea} web", "gitea")
    call("POST", "/user/repos", {"name": "site", "private": True})
    call("PUT", "/repos/ops/site/collaborators/picored", {"permission": "read"})
    leader, second, third = site.start_all(section("tickets", {"https://git.example.org": GITEA}))
    call("POST", "/repos/ops/site/issues", {"title": "A copy", "body": f"<!-- picored server/web{second} -->"})

    wait_for("the approvals", lambda: all(site.handler(number)["held"] for number in SERVERS))
    for number in SERVERS:
        site.picored(number, f"handler approve ticket {site.handler(number)['held']['version']}")
    report("a test opens and closes an issue\n" + site.picored(leader, "notify test"))
    expect()

    site.picored(third, "maintenance on")
    wait_for("the notice", lambda: "needs no issue" in site.last_text(leader))
    expect()
    site.kill_nginx(third)
    site.picored(third, "maintenance off")
    expect(f"server/web{third} open")
    site.start_nginx(third)
    expect(earlier := f"server/web{third} closed")
    report("maintenance opens no issue, but a failure after it does")

    tracker.kill()
    site.kill_nginx(second)
    site.wait_for_run(leader, "connect")
    site.spawn(f"{gitea} web", "gitea")
    expect(earlier, f"server/web{second} open")
    html = call("POST", "/markdown", {"Mode": "comment", "Text": issues()[0]["body"]})
    assert re.fullmatch(r"\s*<p[^>]*><code[^>]*>www is down[^<]*</code></p>\s*", html), html
    report("a failure opens its issue once the tracker is back")

    site.kill(leader)
    expect(earlier, f"server/web{second} open", f"server/web{leader} open")
    site.start_nginx(second)
    expect(earlier, f"server/web{second} closed", f"server/web{leader} open")
    report("the next leader closes that issue, which is on the second page by now")


def main() -> None:
    scenarios = {"restart": restart, "reboot": reboot, "status-page": status_page, "ticket": ticket}
    if len(sys.argv) != 2 or (name := sys.argv[1]) not in scenarios:
        raise SystemExit(__doc__)

    with new_site() as site:
        site.run(f"picored handler new --example {name}")
        shutil.copy(site.directory / name / f"{name}.js", site.directory)
        scenarios[name](site)


if __name__ == "__main__":
    main()
