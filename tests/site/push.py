#!/usr/bin/env python3
"""Pushes changes of the config with the script of docs/push.md, over real ssh and sudo.

Usage: PICORED=target/debug/picored tests/site/push.py PART...

The parts run on one site, in the order given:

  tasks     a setting, a second site, a token, a handler with its script, a restart and a new cluster key, under a visitor
  failures  each failure that the manual lists
  roles     a backup, a server with one more application, and a tiebreaker
  kills     pushes that are killed at random moments
  replace   a server is replaced and forgotten, and all restart with the old seeds
  growth    prints the time of a push to 3, 10 and 30 servers, beside that of one ssh login with sudo to each

If PICORED_OLD names the program of the last release, that sets the site up. The parts then follow an upgrade, during which
each release pushes to the other.
"""

import os
import random
import re
import sys
import time
from pathlib import Path

from machines import USER, Machine, network, on_each, report, wait_for
from pages import sections
from push_site import MAIN, PASSWORD, TOKEN, PushSite, own_values, set_interval, status
from shown import assert_shown

KILLS = 20
KEY = "/etc/picored/key"
SHOP = f"""
[[app]]
name = "shop"
check = {{ http = "http://127.0.0.1/" }}

[[handler]]
name = "dns-shop"
provider = "rfc2136"
apps = ["shop"]
server = "ns1.example.org"
allow_private = ["10.0.0.53/32"]
zone = "example.org"
record = "shop"
token_file = "{TOKEN}"
"""
TICKET = """
[[handler]]
name = "ticket"
provider = "file:/etc/picored/ticket.js"
url = "https://git.example.org"
owner = "ops"
repo = "site"
token_file = "/etc/picored/ticket-token"

[action.deploy]
command = ["/usr/local/bin/deploy"]
arguments = ["{value}"]

[[handler]]
name = "deploy"
source = "builtin:on-change"
values = ["release"]
actions = ["deploy"]
"""


def assert_everywhere(site: PushSite, *paths: str) -> None:
    command = f"stat -c '%U %G %a' {' '.join(paths)}; sha256sum {' '.join(paths)}"
    assert len({server.run(command) for server in site.servers}) == 1, paths


def assert_settled(site: PushSite) -> None:
    """A second push changes nothing, and asks nothing."""
    before = site.files()
    said = site.push()
    assert said.count(": up to date\n") == 3 and "Apply it?" not in said and site.files() == before, said


def change_a_setting(site: PushSite) -> None:
    before = [own_values(server) for server in site.servers]
    set_interval(site.web1, 4000)
    files = site.files()
    assert site.attempt(answer="n").returncode == 1 and site.files() == files
    assert "Nothing was changed" in site.push("--dry-run web1 web2 web3") and site.files() == files

    said = site.push()
    assert said.count("sudo password") == 1 and said.count(": reloaded") == 3, said
    assert [own_values(server) for server in site.servers] == before
    assert_everywhere(site, MAIN)
    assert_settled(site)

    # Any server can be the source. web3's main file now has web1's name and addresses.
    site.web3.run(f"sed -i 's|{site.web1.ipv4}/\"|{site.web1.ipv4}/index.html\"|' {MAIN}")
    site.push("web3 web1 web2", shell="bash --posix")
    for server in (site.web2, site.web3):
        assert f"{server.ipv4}/index.html" in server.run("cat /etc/picored.d/local.toml"), server.name
    assert [own_values(server) for server in site.servers] == before

    set_interval(site.web1, 3000)
    started = time.monotonic()
    said = site.push()
    report(f"a push to three servers took {time.monotonic() - started:.1f} s")
    assert_shown("docs/push.md", "sh picored-push web1 web2 web3", said)


def add_a_site(site: PushSite) -> None:
    site.web1.write("/etc/picored.d/shop.toml", SHOP)
    said = site.push()
    assert said.count("shop passes its check") == 3 and said.count("dns-shop passes a dry run") == 3, said
    addresses = sorted(server.ipv4 for server in site.servers)
    wait_for("shop is in DNS", lambda: sorted(site.web1.run("dig +short shop.example.org").split()) == addresses)


def replace_the_token(site: PushSite) -> None:
    site.web2.run(f"chmod 644 {TOKEN}")
    site.web1.run(f"cat > {TOKEN}", stdin=site.new_token)
    said = site.push()
    assert f"{TOKEN} differs" in said and "dns passes a dry run" in said, said
    assert_everywhere(site, TOKEN)


def add_a_handler(site: PushSite) -> None:
    site.secrets.add(token := "0123456789abcdef0123456789abcdef")
    site.web1.write("/etc/picored.d/ticket.toml", TICKET)
    site.web1.run(f"""
        picored handler new --example ticket > /dev/null
        install -m 644 ticket/ticket.js /etc/picored
        echo {token} | install -m 640 -g picored /dev/stdin /etc/picored/ticket-token
        printf '#!/bin/sh\\necho "$1" > /var/www/html/release\\n' | install /dev/stdin /usr/local/bin/deploy
    """)
    said = site.push()
    assert "https://git.example.org/api/v1/user" in said and '+echo "$1"' in said and "+import" in said, said
    assert "warning: action deploy" not in said, said
    assert_everywhere(site, "/etc/picored/ticket.js", "/etc/picored/ticket-token", "/usr/local/bin/deploy")

    site.web1.run("echo '// A second version.' >> /etc/picored/ticket.js")
    site.push()
    version = site.web1.run("sha256sum /etc/picored/ticket.js").split()[0]
    for server in site.servers:
        assert f'"version": "{version}"' in server.run("picored handler list --json"), server.name
    site.web1.run("picored set release v2 --wait")
    assert all(server.run("cat /var/www/html/release") == "v2\n" for server in site.servers)
    assert_settled(site)

    site.web1.run("echo '// A third version.' >> ticket/ticket.js; picored handler upgrade ticket ticket/ticket.js")
    assert site.push().count("but ticket runs another component than on web1") == 2
    site.web1.run("cp ticket/ticket.js /etc/picored")
    assert "another component" not in site.push()
    assert_settled(site)

    site.web1.run("rm /etc/picored.d/ticket.toml /etc/picored/ticket* /usr/local/bin/deploy")
    site.push()
    assert not any("ticket" in files or "deploy" in files for files in site.files()), site.files()


def change_with_a_restart(site: PushSite) -> None:
    site.web1.run(f"printf '[metrics]\\nlisten = \"{site.web1.ipv4}:9100\"\\n' >> {MAIN}")
    said = site.push()
    assert "needs a restart for metrics.listen" in said and said.count(": restarted") == 3, said
    for server in site.servers:
        assert "picored_" in site.computer.run(f"curl -fsS {server.ipv4}:9100/metrics")


def rotate_the_key(site: PushSite) -> None:
    old = site.web1.run(f"cat {KEY}")
    [block] = sections("docs/rare-tasks.md")["Rotate the cluster key"].blocks("sh")
    for edit in re.findall(r'ssh -t web1 "sudo (.*)"', block):
        site.web1.run(edit)
        site.secrets.update(site.web1.run(f"cat {KEY}").split())
        site.push()
    assert_everywhere(site, KEY)
    new = site.web1.run(f"cat {KEY}")
    assert len(new) == len(old) and new != old


def tasks(site: PushSite) -> None:
    with site.undisturbed():
        for task in (change_a_setting, add_a_site, replace_the_token, add_a_handler, change_with_a_restart, rotate_the_key):
            task(site)
            report(task.__name__)
    site.wait_until_well()


def join_with_a_wrong_password(site: PushSite) -> None:
    before = site.files()
    result = site.computer.attempt("sh join.sh", USER, "wrong\n")
    assert result.returncode == 1 and "incorrect password" in result.stdout and site.files() == before, result.stdout


def refuse_edit(site: PushSite, edit: str, reason: str, server: Machine | None = None) -> str:
    """Edits a server, expects the push to fail, and undoes the edit."""
    server = server or site.web1
    server.run("tar -c -f /root/saved.tar -C / --exclude .history etc/picored.toml etc/picored.d etc/picored")
    server.run(edit)
    said = site.refused(reason)
    server.run("rm -r /etc/picored.d; tar -x -f /root/saved.tar -C /")
    report(f"refused: {reason}")
    return said


def refuse_in_the_dry_run(site: PushSite) -> None:
    refuse_edit(site, f"echo 'intervall = 1' >> {MAIN}", "nothing was changed")
    refuse_edit(site, f"sed -i '/^\\[cluster/,/^name/s/^name.*/name = \"other\"/' {MAIN}", "A new name needs an edit")
    refuse_edit(site, f"picored keygen > {KEY}", "would cut this server off")
    restart = f"picored keygen >> {KEY}; printf '[web]\\nlisten = \"127.0.0.1:7947\"\\n' >> {MAIN}"
    refuse_edit(site, restart, "not safe with a changed cluster key")
    refuse_edit(site, f"chown picored {TOKEN}", "the daemon's user can change")
    refuse_edit(site, f"echo '# mine' >> {MAIN}", "has a change that web1 lacks", site.web3)

    action = "echo 'action.probe.command = [\"/opt/probe\"]' > /etc/picored.d/probe.toml"
    refuse_edit(site, f"install -D /bin/true /opt/probe; {action}", "the program /opt/probe is missing")

    site.web3.run("mv /usr/local/bin/picored /usr/local/bin/new")
    site.web3.run("install /dev/stdin /usr/local/bin/picored", stdin="#!/bin/sh\nexit 2\n")
    site.refused("web3 has an older picored")
    site.web3.run("mv /usr/local/bin/new /usr/local/bin/picored")

    wrong = site.computer.attempt("sh picored-push web1 web2 web3", USER, stdin="wrong\n")
    assert wrong.returncode == 1 and "incorrect password" in wrong.stdout, wrong.stdout


def restore_after_a_failure(site: PushSite) -> None:
    broken_check = f"sed -i -E 's|^(check = . http = \"http://[^/]*/)[^\"]*|\\1missing|' {MAIN}"
    refuse_edit(site, broken_check, "web1: www is up, but would fail its new check")
    site.web1.run("touch /var/www/html/missing")
    refuse_edit(site, broken_check, "web2 is back on its old config: www is up, but would fail its new check")
    site.web1.run("rm /var/www/html/missing")
    wrong_zone = f"sed -i 's/^zone = .*/zone = \"org\"/' {MAIN}"
    refuse_edit(site, wrong_zone, "web2 is back on its old config: the handler dns worked")

    site.web2.run("systemd-run --unit squatter python3 -m http.server 7947")
    wait_for("the port is taken", lambda: site.web2.succeeds("curl -s 127.0.0.1:7947"))
    refuse_edit(site, f"printf '[web]\\nlisten = \"127.0.0.1:7947\"\\n' >> {MAIN}", "web2 is back on its old config")
    site.web2.run("systemctl stop squatter; systemctl is-active picored")


def catch_up(site: PushSite) -> None:
    site.web3.run("systemctl stop ssh")
    set_interval(site.web1, 2500)
    result = site.attempt()
    assert result.returncode == 1 and "Unreachable, and left out: web3" in result.stdout, result.stdout
    assert "2500ms" in site.web2.run(f"cat {MAIN}")

    site.web3.run("systemctl start ssh")
    site.refused("has a change that web3 lacks", "web3 web1 web2")
    site.push("web2 web1 web3")
    assert_everywhere(site, MAIN)

    site.web3.run(f"echo '# mine' >> {MAIN}; touch /etc/picored.d/unknown.toml")
    said = site.push("--overwrite web1 web2 web3")
    assert "-# mine" in said and "unknown.toml stays" in said, said
    site.web3.run("rm /etc/picored.d/unknown.toml")
    assert_everywhere(site, MAIN)


def keep_an_own_script(site: PushSite) -> None:
    """The recipe for a database gives each server a check with its own address."""
    script = "printf '#!/bin/sh\\ncurl -fs {}\\n' | install /dev/stdin /usr/local/bin/probe"
    site.web1.run(script.format(site.web1.ipv4))
    site.web1.write("/etc/picored.d/probe.toml", '[[app]]\nname = "probe"\ncheck.exec = ["/usr/local/bin/probe"]\n')
    site.refused("so this server would check that one")

    on_each(site.servers, lambda server: server.run(script.format(server.ipv4)))
    assert site.push().count("except for /usr/local/bin/probe") == 2
    assert all(server.ipv4 in server.run("cat /usr/local/bin/probe") for server in site.servers)
    site.web1.run("rm /etc/picored.d/probe.toml")
    site.push()


def healthy_servers(server: Machine, app: str) -> list[str]:
    members = status(server)["members"]
    return [member["name"] for member in members for it in member["apps"] if (it["name"], it["state"]) == (app, "up")]


def refuse_a_second_primary(site: PushSite) -> None:
    path = "/etc/picored.d/db.toml"
    site.web1.run("touch /srv/primary")
    site.web1.write(path, '[[app]]\nname = "db"\nmode = "primary"\ncheck.exec = ["/usr/bin/test", "-e", "/srv/primary"]\n')
    site.push()
    wait_for("web1 is the primary", lambda: healthy_servers(site.web2, "db") == ["web1"])

    refuse_edit(site, f"sed -i 's|/srv/primary|/srv|' {path}", "db has another primary, but its new check passes here too")

    # The primary's application may be restarting just then.
    site.web1.run("rm /srv/primary")
    wait_for("no primary", lambda: healthy_servers(site.web2, "db") == [])
    refuse_edit(site, f"sed -i 's|/srv/primary|/srv|' {path}", "db has another primary, but its new check passes here too")
    site.web1.run("touch /srv/primary")
    wait_for("web1 is the primary", lambda: healthy_servers(site.web2, "db") == ["web1"])

    # A push must be able to repair a check that passes on two servers.
    site.web2.run("ln -s /etc/hostname /srv/primary")
    wait_for("two primaries", lambda: healthy_servers(site.web2, "db") == ["web1", "web2"])
    site.web1.run(f"""sed -i 's|"-e"|"!", "-L", "/srv/primary", "-a", "-e"|' {path}""")
    site.push()
    wait_for("one primary", lambda: healthy_servers(site.web2, "db") == ["web1"])

    site.web1.run(f"rm {path}")
    site.push()


def push_twice_at_once(site: PushSite) -> None:
    set_interval(site.web1, 2100)
    set_interval(site.web2, 2200)
    on_each(["web1 web3 web2", "web2 web3 web1"], site.attempt)
    assert "2100ms" in site.web1.run(f"cat {MAIN}") and "2200ms" in site.web2.run(f"cat {MAIN}"), "an edit was lost"
    site.push("--overwrite web1 web2 web3")
    assert_everywhere(site, MAIN)


def refuse_a_hostile_export(site: PushSite) -> None:
    """The export names files that may not travel, and its config names them too."""
    export = site.web1.run("picored config export")
    before = site.files()
    assert site.web2.attempt("picored config import", stdin=export[:-50]).returncode == 1

    forge = """if True:
        import base64, json, sys
        header, text = sys.stdin.read().split("\\n")[1:3]
        bundle = json.loads(text)
        def put(path, text):
            bundle["files"][path] = {"bytes": base64.b64encode(text.encode()).decode(), "access": {"mode": 0o4755}}
        put(sys.argv[1], "#!/bin/sh\\n")
        put("/etc/picored.d/forged.toml", f'[action.forged]\\ncommand = ["/bin/true", "{sys.argv[1]}"]\\n')
        print(header, json.dumps(bundle), sep="\\n")
    """
    site.web2.write("/root/forge.py", forge)
    programs = ["/usr/local/bin/picored", "/usr/local/bin/standby"]
    for path in ["/etc/cron.d/x", "/etc/picored/../cron.d/x", "/etc/picored/local/x", *programs]:
        state = f"sha256sum {path} 2>&1 || true"
        old = site.web2.run(state)
        site.web2.run(f"python3 /root/forge.py {path} | picored config import --overwrite", stdin=export)
        assert site.web2.run(state) == old, path
    site.web2.run("rm /etc/picored.d/forged.toml; picored reload")
    assert site.files() == before


def name_what_stays_behind(site: PushSite) -> None:
    site.web1.write("/etc/picored.d/outside.toml", 'secrets.outside.file = "/etc/outside"\n')
    on_each(site.servers, lambda server: server.write("/etc/outside", server.name))
    assert site.push().count("except for /etc/outside") == 2
    site.web1.run("rm /etc/picored.d/outside.toml")
    site.push()


def failures(site: PushSite) -> None:
    # web3 has had no push yet, unless another part has run.
    site.web3.run("rm -rf /etc/picored/.history")
    refuse_edit(site, f"echo '# its own' >> {TOKEN}", "has a secret that web1 has never pushed", site.web3)
    site.push()
    with site.undisturbed():
        for trial in (refuse_in_the_dry_run, restore_after_a_failure, catch_up, keep_an_own_script, name_what_stays_behind,
                      push_twice_at_once, refuse_a_hostile_export, join_with_a_wrong_password):
            trial(site)
            report(trial.__name__)
    refuse_a_second_primary(site)
    site.wait_until_well()


def roles(site: PushSite) -> None:
    site.push()
    web4 = site.add_machine("web4", 4)
    web4.run(f"install -D -m 600 /dev/stdin {KEY}", stdin=site.web1.run(f"cat {KEY}"))
    web4.run(f"""
        install /mnt/picored /usr/local/bin
        picored init --yes --service --publish {web4.ipv4} --check none --dns none --seed {site.web1.ipv4}
        systemctl enable --now picored
    """)
    web4.write("/etc/picored.d/alerts.toml", site.web1.run("cat /etc/picored.d/alerts.toml"))
    tiebreaker = web4.run(f"cat {MAIN}")

    site.web2.run("sed -i '/^publish/a priority = 2' /etc/picored.d/local.toml; picored reload")
    site.web2.run(f"mkdir /etc/picored/local; mv {TOKEN} /etc/picored/local; ln -s local/tsig.key {TOKEN}; picored reload")
    site.web1.run(f"cat > {TOKEN}", stdin=site.new_token)
    site.web3.write("/etc/picored.d/mail.toml", '[[app]]\nname = "mail"\ncheck.tcp = "127.0.0.1:22"\n')
    site.web3.run("picored reload")
    site.web1.write("/etc/picored.d/blog.toml", SHOP.replace("shop", "blog"))
    site.web1.run("cat >> /etc/picored.d/alerts.toml", stdin=f'notify_after = "1m"\n[secrets]\nall.file = "{TOKEN}"\n')

    said = site.push("web1 web2 web3 web4")
    assert "To add it, use --add blog" in said and "mail.toml stays" in said and "it is a symlink" in said, said
    assert site.web2.run(f"cat {TOKEN}") == site.internet.dns_token
    assert f"('blog', ['{site.web2.ipv4}'], 2)" in str(own_values(site.web2))
    assert "mail" in str(own_values(site.web3)) and "blog" not in str(own_values(site.web3))

    site.push("--overwrite --add blog web1 web2 web3 web4")
    assert "mail" in str(own_values(site.web3)) and "blog" in str(own_values(site.web3))
    site.push("web3 web1 web2 web4")
    assert "mail" not in str(own_values(site.web1)) + str(own_values(site.web2))

    assert web4.run(f"cat {MAIN}") == tiebreaker and "notify_after" in web4.run("cat /etc/picored.d/alerts.toml")
    assert web4.run("ls /etc/picored /etc/picored.d").split() == ["/etc/picored:", "key", "/etc/picored.d:", "alerts.toml"]
    assert "lacks the handler" not in web4.run("picored status")
    site.wait_until_well()


def kills(site: PushSite) -> None:
    """Every other kill also hits the imports, which would otherwise finish without their ssh."""
    set_interval(site.web1, 3999)
    started = time.monotonic()
    site.push()
    length = time.monotonic() - started
    before = [own_values(server) for server in site.servers]
    draw = random.Random(1)

    with site.undisturbed():
        for number in range(KILLS):
            # The handler moves between two files, so that a mix of old and new files can be invalid.
            old, new = ("alerts", "chat") if number % 2 == 0 else ("chat", "alerts")
            site.web1.run(f"mv /etc/picored.d/{old}.toml /etc/picored.d/{new}.toml")
            set_interval(site.web1, 3000 + number)

            moment = draw.uniform(0.3, 1) * length
            site.computer.attempt(f"timeout -s KILL {moment:.2f} dash picored-push web1 web2 web3", USER, f"{PASSWORD}\ny\n")
            if number % 4 < 2:
                on_each(site.servers, lambda server: server.attempt("pkill -KILL -f '^picored config'"))
            on_each(site.servers, lambda server: server.run("flock /etc/picored/.history picored check"))

            site.push()
            assert_everywhere(site, MAIN, f"/etc/picored.d/{new}.toml")
            assert all("nothing has changed" in server.run("picored reload --dry-run") for server in site.servers)
    assert [own_values(server) for server in site.servers] == before


def replace(site: PushSite) -> None:
    seeds = ", ".join(f'"{server.ipv4}"' for server in site.servers)
    site.web1.run(f"sed -i 's/^seeds = .*/seeds = [{seeds}]/' {MAIN}")
    deploy = TICKET[TICKET.index("[action") :]
    site.web1.write("/etc/picored.d/deploy.toml", deploy.replace("\n\n", "\nrolling = true\n\n", 1))
    site.web1.run("printf '#!/bin/sh\\necho \"$1\" > /var/www/html/release\\n' | install /dev/stdin /usr/local/bin/deploy")
    site.push()
    assert not any(server.succeeds("grep seeds /etc/picored.d/local.toml") for server in site.servers)

    site.web3.run("systemctl kill -s KILL picored; systemctl disable --now picored nginx")
    wait_for("web3 is forgotten", lambda: site.web1.succeeds("picored forget web3"))
    site.servers.remove(site.web3)
    site.add_servers([4])
    assert_everywhere(site, "/usr/local/bin/deploy")
    site.internet.wait_for_record(*site.servers)
    site.wait_until_well()

    on_each(site.servers, lambda server: server.run("systemctl kill -s STOP picored"))
    on_each(site.servers, lambda server: server.run("systemctl kill -s KILL picored; systemctl restart picored"))
    site.wait_until_well()
    for server in site.servers:
        found = status(server)
        assert found["quorum"] and found["known_size"] == 3 and not found["unseen"], found


def growth(site: PushSite) -> None:
    site.push()
    for size in (3, 10, 30):
        site.add_servers(range(len(site.servers) + 1, size + 1))
        names = " ".join(server.ipv4 for server in site.servers)
        times = []
        for number in range(3):
            set_interval(site.web1, 5000 + size + number)
            started = time.monotonic()
            assert site.push(names).count(": reloaded") == size
            times.append(time.monotonic() - started)

        started = time.monotonic()
        for server in site.servers:
            site.computer.run(f"ssh {server.ipv4} sudo -S true", USER, f"{PASSWORD}\n")
        logins = time.monotonic() - started
        report(f"{size} servers: a push takes {sorted(times)[1]:.1f} s, and a login to each {logins:.1f} s")


def main() -> None:
    parts = {part.__name__: part for part in (tasks, failures, roles, kills, replace, growth)}
    assert sys.argv[1:] and set(sys.argv[1:]) <= parts.keys(), __doc__
    with network() as lan:
        released = os.environ.get("PICORED_OLD")
        site = PushSite(lan, Path(released) if released else None)
        report("three servers are in DNS")
        for name in sys.argv[1:]:
            parts[name](site)
            report(f"{name}: passed")


if __name__ == "__main__":
    main()
