#!/usr/bin/env python3
"""Follows docs/recipes/standby.md with a shop that has PostgreSQL, a worker, a timer and a cron job, and then changes it.

Usage: PICORED=target/debug/picored tests/site/standby_changes.py TRIAL...

Each run begins with the setup. The copies are made by hand, so that a trial knows what the standby has seen.
"""

import argparse
import re
from collections.abc import Iterator
from contextlib import contextmanager

from internet import Internet
from machines import USER, Machine, network, report, wait_for
from shown import assert_shown
from standby import FORCE, PAGE, SET_UP, STATE, STATUS, TAKE_OVER, TAKEOVER_PAGE, Site, join, refuses
from standby_shop import ENABLED, UNITS, Shop

JOBS = PAGE["Workers and scheduled jobs"]
[LAST_GOOD] = TAKEOVER_PAGE["If the newest copy does not work"].blocks("sh")
COPY = "sudo standby copy"
START_TIME = "systemctl show --value --property ActiveEnterTimestampMonotonic shop"
CITEXT = "/usr/share/postgresql/*/extension/citext.control"


def sql(server: Machine, statements: str, database: str = "shop") -> str:
    return Shop.database.sql(server, statements, database)


def on_both(site: Site, script: str) -> None:
    for server in site.reader.servers:
        server.run(script)


def journal(site: Site, name: str) -> list[str]:
    """What the jobs of both servers have recorded."""
    return (site.active.shared / name).read_text().splitlines()


def force(site: Site, event: str, command: str = FORCE) -> None:
    """Takes over from an unplugged server, which then returns."""
    site.take_over(command)
    site.standby.run("standby become-standby")
    site.standby.plug_in()
    site.left_behind |= site.missing()
    site.verify(event)


def set_up(site: Site) -> None:
    site.configure(DATA="/srv/shop/uploads", DATABASE="postgresql:shop")
    site.standby.run("echo '@yearly /bin/true' | crontab -u shop -")
    warnings, contents = site.active.run(SET_UP, USER).split("Restoring")
    assert all(it in warnings for it in ["shop-worker.service", "shop-report.timer", "crontabs/shop"]), warnings
    assert "/srv/shop, which" in contents and "/etc/shop.env, which" in contents, contents
    assert sql(site.standby, "SELECT datname FROM pg_database WHERE NOT datistemplate", "") == "postgres\n"

    site.active.run("echo visit > /srv/shop/access.log")
    site.standby.run(COPY)
    site.active.run("echo '# new' >> /srv/shop/shop.py")
    refuses(site.standby, COPY, "/srv/shop differs")
    report("set-up names the jobs and the code that do not follow, and that code is compared")

    site.standby.run("crontab -u shop -r")
    site.configure(**dict(line.split("=") for line in JOBS.blocks("bash")[0].splitlines()))
    for server in site.reader.servers:
        server.write("/etc/cron.d/shop", JOBS.blocks("crontab")[0].replace("*/5", "*"))
    assert "Warning" not in join(site)
    on_both(site, "systemctl stop standby-copy.timer standby-copy")


def jobs(site: Site) -> None:
    old, new, hold = site.active, site.standby, site.active.shared / "hold"
    new.run("systemctl start shop-worker shop-report")
    new.run("touch -d '2 years ago' /var/lib/systemd/timers/stamp-shop-report.timer")
    assert not new.succeeds("systemctl is-active shop-worker shop-report.timer")
    assert old.attempt(f"ls {STATE} || ls /run/standby", "shop").returncode != 0

    hold.touch()
    on_both(site, "systemctl start cron")
    wait_for("the cron job runs", lambda: journal(site, "reminders"))
    old.run("systemctl start --no-block shop-report")
    new.run("systemd-run --unit switchover standby take-over")
    waits = "journalctl -u switchover | grep 'Waiting.*shop-report.service and the cron job'"
    wait_for("the switchover waits for both jobs", lambda: new.succeeds(waits))
    site.verify("the wait for running jobs")
    assert set(journal(site, "reminders")) == {old.name}

    hold.unlink()
    wait_for("the switchover ends", lambda: not new.succeeds("systemctl is-active switchover"))
    site.active, site.standby = new, old
    site.verify("a switchover with jobs")
    assert new.succeeds("systemctl is-active shop-report.timer") and journal(site, "reports") == [old.name]
    assert not old.succeeds("systemctl is-active shop-worker shop-report.timer")

    (old.shared / "reminders").write_text("")
    wait_for("the cron job runs again", lambda: journal(site, "reminders"))
    orders = set(site.writer.acknowledged)
    wait_for("each order is mailed", lambda: orders <= set(journal(site, "mails")))
    mails = journal(site, "mails")
    assert len(mails) == len(set(mails)) and set(journal(site, "reminders")) == {new.name}
    report("no job ran twice, and none stopped")


def deploy(site: Site) -> None:
    """None of this is a reason for an alarm."""
    sql(site.active, "ALTER TABLE orders ADD price INT DEFAULT 0; ALTER USER shop PASSWORD 'second'")
    site.active.run(f"""
        cd /srv/shop
        echo second > password
        rm .standby-marker
        ln -s uploads media; ln -s /usr/bin/python3 python; ln -s /var/log log; ln -s /nothing lock
        sqlite3 uploads/backup.db 'CREATE TABLE t(x)'
        echo '@daily root /usr/bin/updatedb' > /etc/cron.d/unrelated
        printf '[Service]\\nNice=1\\nLogsDirectory=managed\\n' > {UNITS}/shop.service.d/limits.conf
        sed -i '/^Package: python3-minimal$/,/^$/s/^Version: .*/&+security1/' /var/lib/dpkg/status
        systemctl daemon-reload; systemctl restart shop shop-worker
    """)
    on_both(site, r"printf 'PATH=/usr/local/bin\n@yearly shop standby is-active && true\n' > /etc/cron.d/own-path")
    assert site.standby.run(COPY) == ""
    site.active.unplug()
    force(site, "a deploy with a migration and a new password, and a forced takeover")
    site.active.run("rm /srv/shop/uploads/backup.db")


def differences(site: Site) -> None:
    release = "sed -i '/^Package: python3-minimal$/,/^$/s/^Version: /&1/' /var/lib/dpkg/status"
    changes = {
        "/etc/shop.env differs": "echo KEY=1 >> /etc/shop.env",
        "shop.service differs": f"printf '[Service]\\nEnvironment=A=1\\n' > {UNITS}/shop.service.d/new.conf",
        "package python3-minimal": release,
        "cron jobs with": "echo '@yearly shop /usr/local/bin/standby is-active && true' > /etc/cron.d/new",
        "lacks /var/log/shop": "install -d -o shop /var/log/shop",
        "user clerk": "useradd clerk; install -o clerk /dev/null /srv/shop/note",
    }
    script = "\n".join([*changes.values(), "systemctl daemon-reload"])
    site.active.run(script)
    refuses(site.standby, COPY, *changes)
    site.standby.run(script)
    site.standby.run(COPY)
    report("changes on one server are reported, until the other has them too")

    site.active.run(f"""
        echo ADDRESS=own >> /etc/shop.env
        echo '@yearly shop standby is-active && true' > /etc/cron.d/bare
        echo '@yearly shop true' > /etc/cron.d/unguarded
        cp {UNITS}/shop-{{worker,other}}.service; systemctl enable shop-other
        sqlite3 /srv/shop/queue.db 'CREATE TABLE t(x)'; touch -d '2 minutes' /srv/shop/queue.db
    """)
    refuses(site.standby, COPY, "shop.env", "cron.d/unguarded", "cron.d/bare", "shop-other.service", "queue.db")
    site.active.run(f"rm /srv/shop/queue.db; {SET_UP}")
    on_both(site, "systemctl stop standby-copy.timer standby-copy")
    site.take_over()
    site.standby.run(COPY)
    assert "accepted: /etc/shop.env" in site.active.run("standby status")
    site.active.run("echo KEY=2 >> /etc/shop.env")
    refuses(site.standby, COPY, "shop.env")
    on_both(site, "echo KEY=2 > /etc/shop.env")
    report("an accepted difference survives a switchover, but does not hide the next one")


def fresh_checkout(site: Site) -> None:
    """A deploy from CI renews the time of every file, and deletes the marker."""
    site.active.run("""
        cp -r /srv/shop /tmp/checkout; chown -R shop: /tmp/checkout; rm /tmp/checkout/.standby-marker
        rsync -a --delete /tmp/checkout/ /srv/shop/
    """)
    assert site.standby.run(COPY) == ""

    site.active.run("mv /srv/shop /srv/volume; cp -r /tmp/checkout /srv/shop")
    refuses(site.standby, COPY, "lost its marker")
    for server in site.reader.servers:
        assert re.search("^problem: .*/srv/shop has lost its marker", server.run("standby status"), re.MULTILINE)

    site.active.run("rm -r /srv/shop; mv /srv/volume /srv/shop")
    site.standby.run(COPY)
    report("copies go on after a deploy from a fresh checkout, and the status names a lost directory")


def outside(site: Site) -> None:
    active, standby = site.active, site.standby
    sql(active, "CREATE USER blogger;\nCREATE DATABASE blog OWNER blogger;", "")
    active.run("""
        install -d -o shop /srv/shop-backup /srv/former /var/cache/shop /srv/photos
        printf 'HOME=/home/shop\\nCACHE=/var/cache/shop\\nFONTS=/usr/share\\nMEDIA=/srv/shop/uploads\\n' > /srv/shop/.env
        echo '# MEDIA=/srv/former' >> /srv/shop/.env
        echo 'command = python3 -m venv /srv/former' > /srv/shop/pyvenv.cfg
        install -o shop /etc/passwd /srv/former/list; echo LIST=/srv/former/list >> /srv/shop/.env
    """)
    assert standby.run(COPY) == "", "a backup, a cache and a stranger's database are not the application's data"

    sql(active, "CREATE DATABASE shop_queue OWNER shop", "")
    active.run("mkdir /srv/shop/site; echo 'MEDIA_ROOT = \"/srv/photos/\"' > /srv/shop/site/settings.py")
    active.run("runuser -u shop sqlite3 /srv/former/db 'CREATE TABLE t(x)'")
    active.run("echo DB=sqlite:////srv/former/db > /srv/shop/site/.env")
    refuses(standby, COPY, "postgresql:shop_queue", "names /srv/photos", "names /srv/former/db")
    refuses(standby, TAKE_OVER, "postgresql:shop_queue", "names /srv/photos", "without that data")

    sql(active, "DROP DATABASE shop_queue", "")
    active.run("rm -r /srv/shop/site /srv/photos")
    standby.run(COPY)
    report("a second database, and data that a setting has moved, are reported and stop a switchover")


def lost_jobs(site: Site) -> None:
    active, standby = site.active, site.standby
    job = "/usr/local/bin/standby is-active && /usr/local/bin/invoices >>/var/log/invoices 2>&1"
    script = r"printf '#!/bin/sh\n' | install /dev/stdin /usr/local/bin/invoices"
    on_both(site, f"echo '@yearly shop {job}' > /etc/cron.d/invoices; echo $HOSTNAME > /var/log/invoices")
    for name, directory in [("queue", "/srv/shop"), ("unrelated", "/srv/shopping")]:
        active.write(f"{UNITS}/{name}.service", f"[Service]\nWorkingDirectory={directory}\nExecStart=/bin/true\n{ENABLED}")
    active.run(f"{script}; systemctl enable queue unrelated; systemctl start cron")
    standby.run("systemctl stop cron")
    refuses(standby, COPY, "/usr/local/bin/invoices differs", "queue.service", "cron runs on only one")

    active.run("systemctl disable queue")
    standby.run(f"{script}; systemctl start cron")
    assert standby.run(COPY) == ""
    report("root's worker, a cron job's script and a stopped cron are reported, but no log or unrelated unit")


def web_server(site: Site) -> None:
    assert site.standby.run(COPY) == ""
    site.standby.run("systemctl kill --signal KILL nginx")
    refuses(site.standby, COPY, f"nginx does not run on {site.standby.name}")

    site.active.unplug()
    force(site, "a takeover with a dead web server")
    assert site.standby.run(COPY) == ""
    report("a dead web server on the standby is reported, and a takeover starts it")

    # Otherwise the timer is overdue, and fetches the certificates before set-up looks.
    site.standby.run("systemctl start standby-copy")
    site.standby.run("rm -r /etc/letsencrypt /run/standby/loaded-certificates; systemctl stop nginx")
    assert "nginx" not in site.active.run(SET_UP, USER)
    report("set-up does not report a web server that only lacked its certificates")

    site.standby.run("echo 'typo on;' > /etc/nginx/conf.d/typo.conf; systemctl stop nginx")
    assert "nginx does not run" in site.active.run(SET_UP, USER)
    started = site.active.run(START_TIME)
    refuses(site.standby, TAKE_OVER, "nginx does not start", "The application stays on")
    assert site.active.run(START_TIME) == started, "the working site was stopped"

    site.standby.run("rm /etc/nginx/conf.d/typo.conf")
    site.take_over(TAKE_OVER)
    site.verify("a switchover that first starts the web server")
    report("a switchover leaves the site alone while the standby's web server cannot start, even after set-up")


def link(site: Site) -> None:
    active, standby = site.active, site.standby
    on_both(site, COPY)
    # A server that an earlier trial has unplugged warns about its witness until it next asks it.
    wait_for("the status is OK", lambda: standby.succeeds(STATUS), 90)

    active.run("mv /srv/shop/uploads /srv/photos; ln -s /srv/photos /srv/shop/uploads; touch /srv/shop/later")
    refuses(standby, COPY, "/srv/photos")
    standby.run(f"test -e {STATE}/good/data/uploads/photo -a -e {STATE}/copy/data/later")
    assert_shown("docs/recipes/standby.md", "sudo standby status", standby.run("standby status"))
    assert "/srv/photos" in active.run("standby status")
    assert standby.succeeds(STATUS), "a finding must last before it raises an alarm"

    standby.run("echo $(($(cat /run/standby/failing-since) - 150)) > /run/standby/failing-since")
    refuses(standby, COPY, "/srv/photos")
    wait_for("the status objects", lambda: not active.succeeds(STATUS), 30)
    assert "/srv/photos" in standby.attempt("picored why standby-copy").stdout
    refuses(standby, TAKE_OVER, "without that data")

    active.run("rm /srv/shop/uploads; mv /srv/photos /srv/shop/uploads")
    on_both(site, COPY)
    wait_for("the status is OK", lambda: active.succeeds(STATUS))
    report("uploads behind a link raise an alarm, and stay in the last good copy")


def space(site: Site) -> None:
    site.active.run("head -c 5M /dev/urandom > /srv/shop/film")
    site.standby.run("mount -t tmpfs -o size=4M small /srv")
    refuses(site.standby, COPY, "MiB in /srv", "only 4 MiB")

    site.standby.run("mount -o remount,size=8M /srv")
    assert site.standby.run(COPY) == ""

    site.standby.run("umount /srv")
    site.active.run("rm /srv/shop/film")
    report("a standby that has room for a copy, but not for a takeover, is reported")


def bind_mount(site: Site) -> None:
    on_both(site, """
        mkdir /srv/public /srv/unrelated /srv/other.until-1
        mount --bind -o ro /srv/shop/uploads /srv/public
        mount --bind /srv/other.until-1 /srv/unrelated
    """)
    site.active.run("touch /srv/shop/uploads/newest")
    site.take_over()
    site.active.run("test -e /srv/public/newest -a /srv/public -ef /srv/shop/uploads")
    site.active.run("test /srv/unrelated -ef /srv/other.until-1")
    assert not site.active.succeeds("touch /srv/public/forbidden")

    on_both(site, "umount /srv/public /srv/unrelated; systemctl stop standby-copy")
    site.verify("a switchover with a bind mount of the uploads")


def moved(site: Site) -> None:
    """This comes last in a run, because the other trials expect the old directory."""
    active, standby = site.active, site.standby
    active.run("mv /srv/shop /srv/new; ln -s /srv/new /srv/shop")
    site.configure(DATA="/srv/new")
    assert "picored will report" in active.run(SET_UP, USER)
    on_both(site, "systemctl stop standby-copy.timer standby-copy")
    refuses(standby, COPY, "shop.service uses /srv/new", "shop-report.service uses /srv/new", "cron uses /srv/new")
    refuses(standby, TAKE_OVER, "shop-worker.service uses /srv/new", "without that data")

    standby.run("mv /srv/shop /srv/former-shop; ln -s /srv/new /srv/shop")
    assert standby.run(COPY) == ""

    active.run("install -d -o shop /srv/media; touch /srv/media/photo; echo MEDIA=/srv/media >> /etc/shop.env")
    site.configure(DATA="(/srv/new /srv/media)")
    active.run(SET_UP, USER)
    on_both(site, "systemctl stop standby-copy.timer standby-copy")
    refuses(standby, COPY, "shop.service uses /srv/media")

    standby.run("echo MEDIA=/srv/media >> /etc/shop.env")
    assert standby.run(COPY) == ""
    site.take_over()
    site.verify("a switchover after two moves that set-up could not accept on one server")


def trial_restores(site: Site) -> None:
    def is_tried_by_next_copy() -> bool:
        site.standby.run(COPY)
        return site.standby.succeeds(f"test {STATE}/tried -ef {STATE}/copy")

    site.standby.run(COPY)
    site.writer.wait_for_writes()
    assert not is_tried_by_next_copy()
    site.standby.run(f"touch -d '25 hours ago' {STATE}/tried/schema")
    assert is_tried_by_next_copy()

    site.standby.run(f"rm {CITEXT}")
    sql(site.active, "CREATE EXTENSION citext")
    for _ in range(2):
        refuses(site.standby, COPY, "cannot restore")
    assert "trial" not in sql(site.standby, "SELECT datname FROM pg_database", "")

    site.active.unplug()
    refuses(site.standby, FORCE, "--last-good")
    force(site, "a takeover from the last good copy", LAST_GOOD)
    site.active.run(f"zstdgrep citext {STATE}/newer.until-*/*.sql.zst")


@contextmanager
def environment(server: Machine, setting: str) -> Iterator[None]:
    server.run(f"echo {setting} >> /etc/shop.env")
    yield
    server.run("sed -i '$d' /etc/shop.env")


def way_back(site: Site) -> None:
    with environment(site.standby, "FRONT_PAGE=500"):
        refuses(site.standby, TAKE_OVER, "its check fails", f"runs on {site.active.ipv4} again")
    site.verify("a switchover to a server that takes writes but fails its check")
    refuses(site.standby, COPY, "did not work on")

    with environment(site.standby, "DELAY=crash"), environment(site.active, "DELAY=crash"):
        output = site.standby.attempt(TAKE_OVER).stdout
    assert output.count("The takeover has failed") == 1 and "failed too" in output, output
    site.active.run("systemctl start shop")
    site.verify("a failure on both servers, which went back only once")

    drop_in = f"{UNITS}/shop.service.d/fatal.conf"
    site.standby.write(drop_in, f"[Service]\nExecStartPre=+systemctl stop {Shop.database.unit}\nExecStartPre=false\n")
    refuses(site.standby, f"sudo systemctl daemon-reload; {TAKE_OVER}", f"runs on {site.active.ipv4} again")
    site.standby.run(f"rm {drop_in}; systemctl daemon-reload")
    Shop.database.start(site.standby)
    site.verify("a switchover to a server whose database dies")

    with environment(site.standby, "DELAY=70"):
        site.take_over()
    site.verify("a slow start")
    site.take_over()
    site.standby.run(COPY)


def interrupt(site: Site) -> None:
    """Ctrl-C comes while the application still runs on the old server, and after it has stopped there."""
    site.standby.run(COPY)
    for condition in ["true", "! standby is-active"]:
        hanging = f'#!/bin/sh\nif {condition}; then touch /run/hanging; sleep 15; fi\nexec /usr/bin/rsync "$@"\n'
        site.active.run("install /dev/stdin /usr/local/bin/rsync", stdin=hanging)
        site.standby.run("systemd-run --collect --unit forced standby take-over --force")
        wait_for("the takeover is under way", lambda: site.active.succeeds("rm /run/hanging"))
        site.standby.run("kill -INT -- -$(systemctl show --value --property MainPID forced)")
        site.active.run("rm /usr/local/bin/rsync")

        wait_for("it ends", lambda: not site.standby.succeeds("systemctl is-active forced"))
        assert not site.standby.succeeds("standby is-active")
        site.verify("an interrupted takeover")


def connections(site: Site) -> None:
    """`ufw limit ssh` refuses the sixth connection within 30 s."""

    def logins(server: Machine) -> int:
        return server.run("journalctl --sync; journalctl -u ssh").count("Accepted publickey")

    for server, command in [(site.active, SET_UP), (site.standby, TAKE_OVER)]:
        on_both(site, "systemctl stop standby-copy.timer standby-copy")
        before = {it: logins(it) for it in site.reader.servers}
        server.run(command)
        opened = [logins(it) - count for it, count in before.items()]
        assert 0 < max(opened) < 6, opened
        report(f"`{command.strip()}` has opened {opened} connections")
    site.active, site.standby = site.standby, site.active


CHANGES = [deploy, fresh_checkout, differences, outside, lost_jobs, link, space, bind_mount, trial_restores, moved]
TRIALS = {it.__name__: it for it in [jobs, *CHANGES, web_server, interrupt, connections, way_back]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trials", nargs="+", choices=TRIALS)
    chosen = parser.parse_args().trials

    with network() as lan:
        site = Site(Internet(lan), Shop())
        site.writer.pause = 1
        set_up(site)
        for name in chosen:
            TRIALS[name](site)


if __name__ == "__main__":
    main()
