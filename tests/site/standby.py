#!/usr/bin/env python3
"""Follows docs/recipes/standby.md with a real application, while a visitor counts the acknowledged writes.

Usage: PICORED=target/debug/picored tests/site/standby.py radicale|isso [TRIAL...]

Each run has the setup, the join and a switchover. The trials add faults.
With PICORED_RECIPES=source, the script comes from examples/recipes, so that a change of it needs no new build.
"""

import argparse
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from internet import SERVICES, Internet
from machines import USER, Machine, network, report, wait_for
from pages import ROOT, sections
from reader import Reader, served_certificate
from writers import PORT, Application, Isso, Radicale, Writer

PAGE = sections("docs/recipes/standby.md")
INSTALL, SET_UP, STATUS = PAGE["Set it up"].blocks("sh")
TAKEOVER_PAGE = sections("docs/recipes/takeover.md")
[TAKE_OVER] = TAKEOVER_PAGE["Switch over"].blocks("sh")
[FORCE] = TAKEOVER_PAGE["If the active server is dead"].blocks("sh")
[UPGRADE] = PAGE["Upgrade the script"].blocks("sh")
[KEEPALIVE] = PAGE["Set it up"].blocks("nginx")
STATE = "/var/lib/standby"
UNBLOCK = "nft delete table inet test"

PRINT = "cat /mnt/recipes/" if os.environ.get("PICORED_RECIPES") == "source" else "picored help "
INSTALL, UPGRADE = (it.replace("picored help ", PRINT) for it in [INSTALL, UPGRADE])


def block(packets: str) -> str:
    chain = "add table inet test; add chain inet test in { type filter hook input priority 0; }"
    return f"nft '{chain}; add rule inet test in {packets} drop'"


def refuses(server: Machine, command: str, *reasons: str) -> None:
    result = server.attempt(command, USER)
    for reason in reasons:
        assert result.returncode != 0 and reason in result.stdout, f"{command} should fail with `{reason}`:\n{result.stdout}"


@contextmanager
def full_disk(server: Machine, directory: str) -> Iterator[None]:
    """Puts the directory on a disk that has 8 kB left."""
    server.run(f"""
        mount --mkdir -t tmpfs -o size=100m none /small
        cp -a {directory} /small/content
        fallocate --length $(($(df -k --output=avail /small | tail -n 1) - 8))KiB /small/filler
        mount --bind /small/content {directory}
    """)
    yield
    server.run(f"umount {directory}; rsync -aHI --delete /small/content/ {directory}; umount /small")


class Site:
    """At first, both servers run the application, and picored runs on the one that has the visitors."""

    def __init__(self, internet: Internet, application: Application) -> None:
        self.internet, self.application, self.service = internet, application, application.service
        self.reader = reader = Reader(internet)
        self.active, self.standby = reader.servers
        self.writer = Writer(application)
        # The writes that forced takeovers have left on the old server.
        self.left_behind: set[str] = set()

        for server, other in [reader.servers, reader.servers[::-1]]:
            application.install(server)
            server.run(f"""
                systemctl enable ssh {self.service}
                systemctl start {self.service}
                mkdir -p .ssh
                ssh-keygen -q -t ed25519 -N '' -f .ssh/standby
                printf 'StrictHostKeyChecking accept-new\\nIdentityFile ~/.ssh/standby\\n' > .ssh/config
                # The default key exchange takes most of this test's processor time.
                echo 'KexAlgorithms curve25519-sha256' >> .ssh/config
            """)
            other.write("/root/.ssh/authorized_keys", server.run("cat .ssh/standby.pub"))
        self.serve_https()
        self.writer.start(self.active)
        self.writer.wait_for_writes()

        reader.init(has_data=True)
        self.active.run(reader.printed("picored help standby"), USER)
        self.active.run(INSTALL, USER)
        self.configure(SERVICE=self.service, DATA=application.data, SQLITE=f"({application.databases})")

    def serve_https(self) -> None:
        proxy = f"proxy_pass http://127.0.0.1:{PORT}"
        locations = f"location = / {{ {proxy}{self.application.front_page}; }} location /app/ {{ {proxy}/; }}"
        self.reader.serve_https("nginx", KEEPALIVE + locations)
        for server in self.reader.servers:
            server.run("systemctl enable nginx")

    def configure(self, **settings: str) -> None:
        for key, value in settings.items():
            self.active.run(f"sed -i 's|^{key}=.*|{key}={value}|' /etc/standby.conf")

    def take_over(self, command: str = TAKE_OVER) -> str:
        output = self.standby.run(command, USER)
        self.active, self.standby = self.standby, self.active
        return output

    def kept_directories(self) -> list[str]:
        return [f"/var/lib/{self.service}"]

    def power_off(self, server: Machine) -> None:
        kept = ["/etc", "/root/.ssh", f"/home/{USER}", "/usr/local/bin", STATE, "/var/lib/picored"]
        server.power_off(kept + self.kept_directories())

    def power_on(self, server: Machine, early_script: str = "") -> None:
        server.power_on(f"ip route add {SERVICES} dev eth0\n{early_script}")

    def copied(self) -> set[str]:
        return self.application.stored(self.standby, f"{STATE}/copy/data")

    def missing(self) -> set[str]:
        return self.writer.missing_from(self.active) - self.left_behind

    def verify(self, event: str) -> None:
        self.internet.wait_for_record(self.active)
        self.writer.wait_for_writes()
        lost = self.missing()
        assert not lost, f"{event} lost {sorted(lost)}"
        report(f"{event}: 0 of {len(self.writer.acknowledged)} writes lost")


def mistakes(site: Site) -> None:
    server = site.active
    config = server.run("cat /etc/standby.conf")
    server.run("mkdir /srv/other; sqlite3 /srv/other/state 'CREATE TABLE t(x)'")
    server.run("cat .ssh/standby.pub >> .ssh/authorized_keys")
    refuses(server, "sudo standby copy", "set-up")
    for settings, reason in [
        ({"SERVICE": "nothing"}, "correct SERVICE"),
        ({"SERVICE": f"({site.service} nothing.timer)"}, "install nothing.timer"),
        ({"SERVICE": f"(report.timer {site.service})"}, "must begin with the service"),
        ({"SERVICE": '"shop worker"'}, "in parentheses"),
        ({"DATABASE_COMMAND": "(env)"}, "needs a database"),
        ({"DATABASE_COMMAND": "(false)", "DATABASE": "postgresql:shop"}, "correct DATABASE_COMMAND"),
        ({"APP": "nothing"}, "correct APP"),
        ({"DATA": "/srv/nothing"}, "missing or empty"),
        ({"DATA": "/tmp"}, "mount point"),
        ({"DATA": "/srv/other", "SQLITE": "()"}, "'state' is a SQLite database"),
        ({"SQLITE": "(/srv/other/state)"}, "within DATA"),
        ({"DATA": "(/srv/other/inner /srv/other/)"}, "/srv/other/inner twice"),
        ({"DATA": "/etc"}, "must not include"),
        ({"DATA": "/etc/hosts"}, "is a file"),
        ({"DATABASE": "shop"}, "mariadb:NAME"),
        ({"DATABASE": '"mysql:a;b"'}, "mariadb:NAME"),
        ({"DATABASE": "mysql:mysql"}, "belongs to the database server"),
        ({"DATABASE": "postgresql:shop"}, "install and start it"),
        ({"WEB_SERVER": "nothing"}, "correct WEB_SERVER"),
        ({"OTHER": "203.0.113.3"}, "cannot log in"),
        ({"OTHER": server.ipv4}, "is this server"),
    ]:
        site.configure(**settings)
        refuses(server, SET_UP, reason)
        server.write("/etc/standby.conf", config)

    server.write("/etc/picored.d/shallow.toml", '[[app]]\nname = "shallow"\ncheck = { tcp = "127.0.0.1:443" }\n')
    server.run("picored reload")
    site.configure(APP="shallow")
    refuses(server, SET_UP, f"passes without {site.service}")
    refuses(site.standby, SET_UP, "that server has the data")

    server.run(f"cp /bin/sleep /srv/postgres; touch {site.application.data}/postmaster.pid")
    for directory, reason in [("/srv", "DATABASE=none"), ("$DATA", "Keep it out of DATA")]:
        server.run(f". /etc/standby.conf; systemd-run --unit database --working-directory {directory} /srv/postgres 600")
        refuses(server, SET_UP, reason)
        server.run("systemctl stop database")

    relay = "[Service]\nExecStart=/lib/systemd/systemd-socket-proxyd 127.0.0.1:443\n"
    for each in site.reader.servers:
        each.write("/etc/systemd/system/relay.service", relay)
    server.write("/etc/systemd/system/relay.socket", "[Socket]\nListenStream=127.0.0.1:444\n")
    server.run("systemctl start relay.socket; sed -i s/443/444/ /etc/picored.d/shallow.toml; picored reload")
    site.configure(SERVICE="relay")
    refuses(server, SET_UP, "SERVICE=(relay.service relay.socket)")

    server.write("/etc/standby.conf", config)
    server.run("rm /etc/picored.d/shallow.toml; picored reload")
    assert not server.succeeds("grep -rq standby-copy /etc/picored.d"), "a refused setup has changed picored's config"
    site.verify("the refused setups")


def join(site: Site) -> str:
    output = site.active.run(SET_UP, USER)
    report(f"set-up says:\n{output}")
    site.writer.start(site.standby)
    site.reader.join()
    for server in site.reader.servers:
        server.run("systemctl start standby-copy")
    wait_for("the status is OK", lambda: site.active.succeeds(STATUS))
    refuses(site.standby, SET_UP, "not active")
    site.verify("the setup and the join")
    return output


def install_released_script(site: Site) -> None:
    """Installs the script of 0.8.0, whose copies have no list of directories and no marker."""
    commit = (ROOT / "contrib/released.txt").read_text().split("\n0.8.0 ")[1].split()[0]
    script = subprocess.check_output(["git", "show", f"{commit}:examples/recipes/standby.sh"], cwd=ROOT, text=True)
    site.active.run("cat > /usr/local/bin/standby; sed -i /^DATABASE=/d /etc/standby.conf", stdin=script)


def upgrade(site: Site) -> None:
    """The active server fails before this script has made a copy, so the takeover must use the copy of 0.8.0."""
    old = site.active
    site.standby.run("systemctl stop standby-copy.timer; standby copy")
    copied = site.copied()
    site.standby.run(UPGRADE.replace(SET_UP, ""), USER)
    old.unplug()
    site.take_over(FORCE)
    site.internet.wait_for_record(site.active)

    old.plug_in()
    wait_for("the link works again", lambda: site.active.succeeds(f"ssh {old.ipv4} true"))
    site.active.run(UPGRADE, USER)
    old.run(f"{PRINT}standby.sh | cmp /usr/local/bin/standby; test -e {STATE}/copy/data/.standby-marker")

    missing = site.missing()
    assert copied and missing.isdisjoint(copied), "only writes after the last copy may be missing"
    assert missing <= site.application.stored(old, site.application.data)
    site.left_behind |= missing
    site.verify(f"a forced takeover from the copy of 0.8.0, apart from {len(missing)} later writes")

    site.take_over()
    site.verify("the upgrade, and the way back")


def more_data(site: Site) -> None:
    """A second directory is added in front of the first, with a link that leads out and a database without WAL."""
    data, extra = site.application.data, "/srv/more data"
    config = site.active.run("cat /etc/standby.conf")
    site.active.run(f"""
        mkdir '{extra}'; cd '{extra}'
        sqlite3 users.db 'CREATE TABLE users AS SELECT 42'
        ln -s /srv/elsewhere outer; ln -s {data} inner
        useradd stranger; chown stranger users.db
    """)
    databases = " ".join(f"{data}/{it}" for it in site.application.databases.split())
    site.configure(DATA=f'("{extra}" {data})', SQLITE=f"(users.db {databases})")
    refuses(site.standby, TAKE_OVER, "names different data")

    output = site.active.run(SET_UP, USER)
    assert f"the directory {extra}\n" in output and "user stranger" in output, output
    assert "/srv/elsewhere" in output and "inner" not in output, output
    assert site.active.run(f"sqlite3 '{extra}/users.db' 'PRAGMA journal_mode'") == "delete\n"
    commands = re.findall(r"sudo sqlite3 .*", output)
    assert len(commands) == 1 + len(databases.split()), output
    site.active.run("\n".join(commands), USER)
    assert "WAL" not in site.active.run(SET_UP, USER)

    for _ in site.reader.servers:
        site.take_over()
        assert site.active.run(f"sqlite3 '{extra}/users.db' 'SELECT * FROM users'") == "42\n"
    site.active.write("/etc/standby.conf", config)
    site.active.run(SET_UP, USER)
    site.verify("a second directory, there and back")


def live_database(site: Site) -> None:
    """A database server starts to keep its files in DATA, after the setup."""
    directory = f"{site.application.data}/database"
    site.active.run(f"mkdir {directory}; touch {directory}/postmaster.pid; cp /bin/sleep /srv/postgres")
    site.standby.run("standby copy")

    site.active.run(f"systemd-run --unit database --working-directory {directory} /srv/postgres 600")
    assert "Keep it out of DATA" in site.active.run(SET_UP, USER)
    site.active.run(f"touch {directory}/later")
    refuses(site.standby, "sudo standby copy", "Keep it out of DATA")
    site.standby.run(f"test -e {STATE}/copy/data/database/later")
    site.active.run(f"systemctl stop database; rm -r {directory}")
    site.verify("the files of a running database, which are copied and reported")


def restarts(site: Site) -> None:
    for server in site.reader.servers:
        server.run(f"systemctl restart {site.service} picored")
    site.verify("a restart on each server")

    site.active.run(f"systemctl stop picored nginx {site.service}")
    site.power_off(site.active)
    site.power_on(site.active)
    site.verify("a reboot")

    site.power_off(site.active)
    site.power_off(site.standby)
    site.power_on(site.active, block("udp sport 53"))
    assert not site.active.succeeds(f"systemctl is-active {site.service}"), "it started without asking anybody"
    site.active.run(UNBLOCK)
    site.verify("a power cut, after which DNS answers late and the standby stays off")

    site.power_on(site.standby)
    site.standby.run("touch /run/booted")
    wait_for("the timer makes a copy", lambda: site.standby.succeeds(f"test {STATE}/copy/term -nt /run/booted"))
    site.verify("the standby's return")


def split(site: Site) -> None:
    site.active.run(block(f"ip saddr {site.standby.ipv4}"))
    wait_for("both notice", lambda: all('"down_since"' in it.run("picored members --json") for it in site.reader.servers))
    refuses(site.standby, TAKE_OVER, "does not answer")
    for server in site.reader.servers:
        server.run(f"systemctl restart {site.service}")
    site.verify("a split with restarts")
    site.active.run(UNBLOCK)


def failed_copies(site: Site) -> None:
    active, standby, data = site.active, site.standby, site.application.data
    standby.run("systemctl stop standby-copy.timer; standby copy")
    good = site.copied()
    site.writer.wait_for_writes()
    active.run(f"head -c 20M /dev/urandom > {data}/upload")

    with full_disk(standby, STATE):
        refuses(standby, "sudo standby copy", "No space left")
    assert site.copied() == good
    with full_disk(standby, f"/var/lib/{site.service}"):
        refuses(standby, TAKE_OVER, "No space left")
    if site.application.databases:
        active.run(f"rm -r {STATE}/databases")
        with full_disk(active, STATE):
            refuses(standby, "sudo standby copy", "too little space")
        assert site.copied() == good

    standby.run(block("tcp sport 22 quota over 10 mbytes") + "; systemctl start --no-block standby-copy")
    wait_for("the copy is under way", lambda: standby.succeeds(f"ls {STATE}/copy.*/data/.upload.*"))
    standby.run(f"systemctl kill --signal KILL standby-copy; {UNBLOCK}")
    assert site.copied() == good

    active.run(f"rm {data}/upload")
    standby.run("standby copy")
    assert site.copied() > good and len(standby.run(f"ls -d {STATE}/copy.*").split()) == 1
    standby.run("systemctl start standby-copy.timer")
    site.verify("full disks and a killed copy, which left the last good copy")


def interrupt_switchover(site: Site) -> None:
    drop_in = f"/run/systemd/system/{site.service}.service.d/slow.conf"
    site.active.write(drop_in, f"[Service]\nExecStopPost=sh -c 'while test -e {drop_in}; do sleep 0.1; done'\n")
    site.active.run("systemctl daemon-reload")
    site.standby.run("systemd-run --collect --unit switchover standby take-over")
    wait_for("the application stops", lambda: not site.active.succeeds(f"systemctl is-active {site.service}"))
    refuses(site.active, TAKE_OVER, "is running on")
    site.standby.run("systemctl kill --signal KILL switchover")
    site.active.run(f"rm {drop_in}; systemctl daemon-reload")


def interruptions(site: Site) -> None:
    interrupt_switchover(site)
    site.active.run(TAKE_OVER, USER)
    site.verify("an abandoned switchover")

    interrupt_switchover(site)
    site.take_over()
    site.verify("a repeated switchover")


def renewal(site: Site) -> None:
    old = served_certificate(site.active)
    site.active.run("systemctl start certbot.service")
    site.standby.run("standby copy")
    wait_for("both serve a new one", lambda: old != served_certificate(site.active) == served_certificate(site.standby))
    site.verify("a renewal, which reached the standby")


def death(site: Site) -> None:
    old, data = site.active, site.application.data
    site.standby.run("systemctl stop standby-copy.timer; standby copy")
    copied = site.copied()
    site.writer.wait_for_writes()
    site.power_off(old)
    assert "Visitors follow" in site.take_over(FORCE)
    site.active.run("systemctl start standby-copy.timer")
    missing = site.missing()
    assert missing and missing.isdisjoint(copied), "exactly the writes after the last copy should be missing"
    site.left_behind |= missing
    site.verify(f"a forced takeover, apart from {len(missing)} writes after the last copy")

    site.power_on(old, block(f"ip saddr {site.active.ipv4}"))
    wait_for("its DNS handler runs twice", lambda: old.run("journalctl -u picored").count("ended handler=dns") >= 2)
    refuses(old, "sudo standby copy", "DNS has led elsewhere")
    assert site.internet.record() == [site.active.ipv4], "the old server took DNS back"
    site.verify("the old server's return, cut off from the new one")

    # The timer may find out about the takeover at the same time, and then cancels this restart.
    old.attempt(f"{UNBLOCK}; systemctl restart {site.service}")
    assert not old.succeeds(f"systemctl is-active {site.service}"), "the replaced server has started"
    old.run("standby copy")
    assert missing <= site.application.stored(old, data)
    site.take_over()
    assert missing <= site.application.stored(old, old.run(f"ls -d {data}.until-*").split()[-1])
    site.verify(f"the way back, with those {len(missing)} still on the old server's disk")


def outage(site: Site) -> None:
    """The operator takes over by force, although the old server has only lost its network."""
    old = site.active
    site.standby.run("standby copy")
    site.writer.wait_for_writes()
    old.unplug()
    site.take_over(FORCE)
    site.internet.wait_for_record(site.active)

    old.plug_in()
    wait_for("the old server steps down", lambda: old.attempt(f"systemctl is-active {site.service}").stdout == "inactive\n")
    assert site.internet.record() == [site.active.ipv4], "the old server took DNS back"
    missing = site.missing()
    assert missing <= site.application.stored(old, site.application.data)
    site.left_behind |= missing
    site.verify(f"a forced takeover from a running server, apart from {len(missing)} writes on its disk")


def revoked_token(site: Site) -> None:
    key = "/etc/picored/tsig-key"
    for server in site.reader.servers:
        server.run(f"cp -p {key} /root/tsig-key; tsig-keygen picored > {key}")
    output = site.take_over()
    assert "does not lead here yet" in output and "BADSIG" in output and "Visitors follow" not in output, output

    for server in site.reader.servers:
        server.run(f"cat /root/tsig-key > {key}")
    site.verify("a switchover that DNS could not follow at first")


def replacement(site: Site) -> None:
    site.standby.run("systemctl stop standby-copy.timer standby-copy")
    site.standby.run(f"rm -r {STATE} /etc/standby.conf /usr/local/bin/standby")
    site.active.run(SET_UP, USER)
    site.take_over()
    site.verify("a switchover to a standby that was set up anew")


def force_from_copy(site: Site, event: str) -> set[str]:
    """Takes over from a broken server, and returns the writes that are left there."""
    copied = site.copied()
    assert "Continuing from the copy" in site.take_over(f"timeout 120 {FORCE}")
    assert not site.standby.succeeds(f"systemctl is-active {site.service}")
    missing = site.missing()
    assert copied and missing.isdisjoint(copied)
    site.left_behind |= missing
    site.verify(f"{event}, apart from {len(missing)} writes after the last copy")
    return missing


def lost_volume(site: Site) -> None:
    old, data = site.active, site.application.data
    site.standby.run("standby copy")
    good = site.copied()
    old.run(f"systemctl stop {site.service}; find {data} -mindepth 1 -delete; touch {data}/fresh")
    refuses(site.standby, "sudo standby copy", "is a volume missing?")

    old.run(f"mv {data} /srv/volume; mkdir {data}")
    old.run(f"cd {data}; touch -d yesterday fresh {site.application.databases}")

    refuses(site.standby, "sudo standby copy", "is a volume missing?")
    refuses(old, SET_UP, "is a volume missing?")
    refuses(site.standby, TAKE_OVER, "add --force")
    assert site.copied() >= good
    force_from_copy(site, "a forced takeover from a server without its volume")


def old_volume(site: Site) -> None:
    """The standby's volume is not mounted during a switchover, and comes back later."""
    data = site.application.data
    site.active.run(SET_UP, USER)
    site.standby.run(f"mv {data} /srv/unmounted; cp -a /srv/unmounted /srv/unmarked; rm /srv/unmarked/.standby-marker")
    site.take_over()
    site.verify("a switchover without the volume")
    site.standby.run("standby copy")
    good = site.copied()

    for volume, reason in [("/srv/unmounted", "from before the last takeover"), ("/srv/unmarked", "a wrong one mounted")]:
        site.active.run(f"systemctl stop {site.service}; mount --bind {volume} {data}; systemctl start {site.service}")
        assert not site.active.succeeds(f"systemctl is-active {site.service}"), f"it has started on {volume}"
        refuses(site.standby, "sudo standby copy", reason)
        assert site.copied() >= good
        site.active.run(f"umount {data}")
        site.verify(f"a mount of {volume}, and its end")


def broken_server(site: Site) -> None:
    old = site.active
    site.standby.run("standby copy")
    site.writer.wait_for_writes()
    old.run(f"mount --bind -o ro {STATE} {STATE}")
    site.take_over(FORCE)
    old.run(f"systemctl restart {site.service}")
    assert not old.succeeds("standby is-active")
    site.verify("a forced takeover from a server with a read-only disk")
    old.run(f"umount {STATE}; standby copy")

    old = site.active
    old.run("mv /usr/local/bin/standby .")
    refuses(site.standby, FORCE, "Switch that server off")
    old.run("mv standby /usr/local/bin")
    site.verify("a refused takeover from a server that cannot stop the application")

    old.write("/usr/local/bin/rsync", "#!/bin/sh\ntouch /run/hanging\nexec sleep 600\n")
    old.run("chmod +x /usr/local/bin/rsync")
    site.standby.run("systemctl start --no-block standby-copy")
    wait_for("the copy hangs", lambda: old.succeeds("test -e /run/hanging"))
    missing = force_from_copy(site, "a forced takeover during a hanging copy")
    assert missing and missing <= site.application.stored(old, site.application.data)
    old.run("rm /usr/local/bin/rsync; systemctl stop standby-copy")


def stray_process(site: Site) -> None:
    server = site.standby
    # Only the standby loads the file. Both have it, because a difference in the settings would be reported first.
    for machine in (site.active, server):
        machine.write("/etc/nginx/conf.d/stray.conf", f"server {{ listen 127.0.0.1:{PORT}; return 204; }}")
    server.run("systemctl reload nginx")
    is_up = f'.members[] | select(.name == "{server.name}").apps[] | select(.name == "www").state == "up"'
    wait_for("the standby's check passes", lambda: server.succeeds(f"picored status --json | jq -e '{is_up}'"))
    for command in ["sudo standby copy", TAKE_OVER]:
        refuses(server, command, "passes on the standby")
    site.active.run("rm /etc/nginx/conf.d/stray.conf")
    server.run("rm /etc/nginx/conf.d/stray.conf; systemctl reload nginx")
    site.verify("a process on the standby that systemd did not start")


CHANGES = [upgrade, more_data, live_database, renewal]
FAULTS = [restarts, split, failed_copies, interruptions, death, outage, revoked_token, replacement]
DAMAGE = [lost_volume, old_volume, broken_server, stray_process]
TRIALS = {it.__name__: it for it in CHANGES + FAULTS + DAMAGE}


def main() -> None:
    names = ["mistakes", *TRIALS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("application", choices=["radicale", "isso"])
    parser.add_argument("trials", nargs="*", choices=["none", *names], default="none")
    arguments = parser.parse_args()
    chosen = arguments.trials

    with network() as lan:
        site = Site(Internet(lan), Radicale() if arguments.application == "radicale" else Isso())
        if "mistakes" in chosen:
            mistakes(site)
        if "upgrade" in chosen:
            install_released_script(site)
        join(site)
        assert "Visitors follow" in site.take_over()
        site.verify("a switchover")
        for name, trial in TRIALS.items():
            if name in chosen:
                trial(site)


if __name__ == "__main__":
    main()
