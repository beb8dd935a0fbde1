#!/usr/bin/env python3
"""Follows docs/recipes/standby.md with an application that has a database server, while a visitor counts the writes.

Usage: PICORED=target/debug/picored tests/site/standby_databases.py wordpress|gitea [TRIAL...]

Each run has the setup, the join, a switchover and the way back. By default, all trials follow.
"""

import argparse
from collections.abc import Iterator
from contextlib import contextmanager

from database_applications import DatabaseApplication, Gitea, WordPress
from database_servers import share
from internet import Internet
from machines import USER, Machine, network, report, wait_for
from reader import served_certificate
from standby import FORCE, PAGE, SET_UP, STATE, TAKE_OVER, Site, force_from_copy, full_disk, join, refuses
from standby_packages import install_packages, install_security_update

NO_COPIES = "/run/systemd/system/standby-copy.service.d/never.conf"
# Takes the place of zstd, and lets only the beginning of each dump (--quiet) or restore (--decompress) through.
STALLING_ZSTD = """#!/bin/sh
[ "$1" = %s ] || exec /usr/bin/zstd "$@"
/usr/bin/zstd "$@" | head -c 5M
touch /run/stalled
while [ -e /run/stalled ]; do sleep 0.1; done
exit 1
"""


class DatabaseSite(Site):
    application: DatabaseApplication

    def __init__(self, internet: Internet, application: DatabaseApplication) -> None:
        super().__init__(internet, application)
        self.database = application.database_server
        self.writer.pause = 0.5

    def serve_https(self) -> None:
        if self.service != "apache2":
            return super().serve_https()
        self.active.run("""
            systemctl restart apache2
            certbot --apache --non-interactive --agree-tos --email ops@example.org --domain www.example.org
        """)

    def kept_directories(self) -> list[str]:
        # Without the records of what the packages have shipped, their settings would differ after the boot.
        packages = ["/var/lib/dpkg/status", "/var/lib/dpkg/info/*.list", "/var/lib/ucf"]
        return [self.application.data, self.database.directory, "/home", *packages]

    def power_on(self, server: Machine, early_script: str = "") -> None:
        # A test machine's boot brings back deleted files, such as the module that mod_php has disabled.
        deleted = "rm -f /etc/apache2/mods-enabled/mpm_event.*"
        super().power_on(server, f"{deleted}\n{self.database.boot}\n{early_script}")

    def copied(self) -> set[str]:
        return self.application.stored_in(self.standby, f"{STATE}/copy/data", f"zstdcat {STATE}/copy/*.sql.zst")

    def missing(self) -> set[str]:
        expected = set(self.writer.acknowledged) - self.left_behind
        return expected - self.application.served(self.active)

    def copy_by_hand(self) -> set[str]:
        """Stops the timer, makes a copy, and waits for later writes of both kinds. Returns the writes in the copy."""
        self.standby.run("systemctl stop standby-copy.timer; standby copy")
        for _ in range(5):
            self.writer.wait_for_writes()
        return self.copied()


@contextmanager
def stalled(server: Machine, flag: str) -> Iterator[None]:
    server.run("cat > /usr/local/bin/zstd; chmod +x /usr/local/bin/zstd", stdin=STALLING_ZSTD % flag)
    yield
    server.run("rm /usr/local/bin/zstd /run/stalled")


def kill_when_stalled(site: DatabaseSite, command: str, server: Machine, flag: str) -> None:
    with stalled(server, flag):
        site.standby.run(f"systemd-run --collect --unit interrupted {command}")
        wait_for(f"`{command}` is under way", lambda: server.succeeds("test -e /run/stalled"))
        site.standby.run("systemctl kill --signal KILL interrupted")


@contextmanager
def full_database_disk(site: DatabaseSite) -> Iterator[None]:
    """Moves the standby's database server to a disk with 10 MB left, and enlarges that disk afterwards."""
    server, directory = site.standby, site.database.directory
    server.run(f"""
        systemctl stop {site.database.unit}
        mv {directory} /srv/database
        mount --mkdir -t tmpfs none {directory}
        cp -aT --sparse=never /srv/database {directory}
        rm -r /srv/database
    """)
    site.database.start(server)
    server.run(f"mount -o remount,size=$(($(du -sm {directory} | cut -f 1) + 10))m {directory}")
    yield
    server.run(f"mount -o remount,size=2g {directory}")
    site.database.start(server)


def set_up(site: DatabaseSite) -> None:
    refuses(site.active, SET_UP, f"Found: {site.database.kind}:{site.application.name}")
    if isinstance(site.application, WordPress):
        [example] = PAGE["Set it up"].blocks("bash")
        site.configure(**dict(line.split("=") for line in example.splitlines()))
    else:
        site.configure(DATA="(/var/lib/gitea /etc/gitea)", DATABASE="postgresql:gitea")
    join(site)

    for event in ["a switchover", "the way back"]:
        report(f"take-over says:\n{site.take_over()}")
        site.verify(event)


def renewal(site: DatabaseSite) -> None:
    if site.service == "apache2":
        site.standby.attempt("systemctl start certbot.service")
        assert not site.standby.succeeds("grep -rs www.example.org /var/log/letsencrypt"), "certbot ran on the standby"

    for _ in site.reader.servers:
        old = served_certificate(site.active)
        site.active.run("systemctl start certbot.service")
        site.take_over()
        assert served_certificate(site.active) != old
        site.verify("a renewal, and a switchover with the new certificate")


def certbot_by_hand(site: DatabaseSite) -> None:
    request = "curl -sk --output /dev/null --resolve www.example.org:443:127.0.0.1 https://www.example.org/"
    site.standby.run("systemctl stop standby-copy.timer standby-copy")
    site.standby.attempt("certbot renew --force-renewal --no-random-sleep-on-renew")
    status = site.standby.run(request + " --write-out %{http_code}")
    assert status == ("403" if site.service == "apache2" else "502"), status
    site.writer.wait_for_writes()

    site.standby.run("systemctl start standby-copy.timer standby-copy")
    assert site.standby.succeeds(request) == (site.service != "apache2"), "only a proxy may go on running"
    site.verify("certbot on the standby")


def modules(site: DatabaseSite) -> None:
    """The standby has another release of PHP, which matters only if Apache runs the application."""
    standby, status = site.standby, "/var/lib/dpkg/status"
    standby.run("systemctl stop standby-copy.timer standby-copy")
    standby.run(f"sed -i.before -E 's/^(Package: .*php)8/\\19/' {status}")
    if site.service == "apache2":
        refuses(standby, "sudo standby copy", "package libapache2-mod-php8", "-mysql is 8")
    else:
        standby.run("standby copy")

    standby.run(f"mv {status}.before {status}; standby copy; systemctl start standby-copy.timer")
    site.verify("another release of PHP on the standby")


def settings(site: DatabaseSite) -> None:
    if not isinstance(site.application, WordPress):
        return
    active, standby, copy = site.active, site.standby, "sudo standby copy"
    php_ini = "/etc/php/8.2/apache2/php.ini"

    def set_data(directories: str) -> None:
        site.configure(DATA=f"(/var/lib/wordpress /etc/wordpress {directories})")
        active.run(SET_UP, USER)
        standby.run("systemctl stop standby-copy.timer standby-copy")

    def change_settings(name: str) -> None:
        active.write(f"/etc/apache2/sites-available/{name}.conf", "<VirtualHost *:80>\n</VirtualHost>\n")
        active.run(f"a2ensite {name}; echo '; {name}' >> {php_ini}")

    share(active, "apache2")
    share(active, "php8.2-bcmath")
    set_data("")
    module = "/mnt/php8.2-bcmath/php8.2-bcmath_*.deb"
    install_packages(active, module)
    refuses(standby, copy, "the package php8.2-bcmath is 8.2")
    install_packages(standby, module)
    assert standby.run(copy) == ""
    report("a new module of PHP raises an alarm until both servers have it")

    php_conf, apache_conf = "/etc/apache2/mods-available/php8.2.conf", "/etc/apache2/apache2.conf"
    install_security_update(active, f"/mnt/wordpress/*php8.2*.deb {module}", "/usr/lib/php/8.2/php.ini-production", php_conf)
    install_security_update(active, "/mnt/apache2/apache2*.deb", apache_conf)
    checksums = [it.run(f"md5sum {php_ini} {php_conf} {apache_conf}").splitlines() for it in site.reader.servers]
    assert set(checksums[0]).isdisjoint(checksums[1])
    assert standby.run(copy) == ""
    report("a security update of PHP and Apache on one server raises no alarm")

    change_settings("first")
    refuses(standby, copy, f"{php_ini} differs", "sites-enabled/first.conf differs")
    set_data("/etc/apache2 /etc/php")
    change_settings("second")
    assert standby.run(copy) == ""
    site.take_over()
    site.active.run(f"grep second {php_ini}; systemctl start standby-copy.timer")
    site.verify("a changed php.ini and a new site, which raise an alarm unless they are in DATA")


def reboot(site: DatabaseSite) -> None:
    for server in site.reader.servers:
        site.power_off(server)
    for server in [site.standby, site.active]:
        site.power_on(server)
    site.standby.run("touch /run/booted")
    wait_for("the timer makes a copy", lambda: site.standby.succeeds(f"test {STATE}/copy/term -nt /run/booted"))
    site.verify("a power cut of both servers")


def stopped_database(site: DatabaseSite) -> None:
    old, good = site.active, site.copy_by_hand()
    old.run(f"systemctl stop {site.database.unit}")
    refuses(site.standby, "sudo standby copy", "cannot log in")
    assert site.copied() == good
    missing = force_from_copy(site, "a forced takeover from a server without its database")

    refuses(old, "sudo standby copy", "install and start it")
    site.database.start(old)
    assert missing and missing <= site.application.stored(old, site.application.data)


def failures(site: DatabaseSite) -> None:
    # Each takeover ends by starting a copy, which would replace the one that this trial watches.
    for server in site.reader.servers:
        server.write(NO_COPIES, "[Unit]\nConditionPathExists=/nothing\n")
        server.run("systemctl daemon-reload")
    good = site.copy_by_hand()
    site.database.add_ballast(site.active, site.application.name, 40)
    with full_disk(site.standby, STATE):
        refuses(site.standby, "sudo standby copy", "No space left")
    kill_when_stalled(site, "standby copy", site.standby, "--quiet")
    assert site.copied() == good
    site.verify("a full disk and a kill during a copy, which left the last good copy")

    with full_database_disk(site):
        refuses(site.standby, f"timeout 180 {TAKE_OVER}", "could not restore")
    assert site.copied() == good
    site.verify("a full disk during a restore, after which the old server continued by itself")

    kill_when_stalled(site, "standby take-over", site.standby, "--decompress")
    assert site.copied() == good
    site.take_over()
    site.verify("a kill during a restore, and the repeated switchover")

    # Without a copy, the standby's half-restored database would be its newest data.
    site.standby.run(f"systemctl stop standby-copy.timer standby-copy; rm -r {STATE}/copy*")
    kill_when_stalled(site, "standby take-over", site.standby, "--decompress")
    site.active.unplug()
    force_from_copy(site, "a kill during a restore, and then the old server's death")
    site.standby.plug_in()
    # The kernel remembers for some seconds that the other server's address had no answer.
    wait_for("the servers reach each other", lambda: site.standby.succeeds(f": < /dev/tcp/{site.active.ipv4}/22"))
    rows = site.database.sql(site.active, "SELECT count(*) FROM ballast; DROP TABLE ballast;", site.application.name)
    assert rows == "40000\n"
    for server in site.reader.servers:
        server.run(f"rm {NO_COPIES}; systemctl daemon-reload")


def death(site: DatabaseSite) -> None:
    old, data, copied = site.active, site.application.data, site.copy_by_hand()
    site.power_off(old)
    site.take_over(FORCE)
    missing = site.missing()
    assert missing and missing.isdisjoint(copied), "exactly the writes after the last copy should be missing"
    site.left_behind |= missing
    site.verify(f"a forced takeover, apart from {len(missing)} writes after the last copy")

    site.power_on(old)
    site.database.start(old)
    old.run("standby copy")
    assert missing <= site.application.stored(old, data)
    site.take_over()
    directory, dump = (old.run(f"ls -d {it}.until-*").split()[-1] for it in [data, f"{STATE}/{site.database.kind}-*"])
    assert missing <= site.application.stored_in(old, directory, f"zstdcat {dump}")
    site.verify(f"the way back, with those {len(missing)} still on the old server's disk")


TRIALS = {it.__name__: it for it in [failures, reboot, death, renewal, certbot_by_hand, stopped_database, modules, settings]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("application", choices=["wordpress", "gitea"])
    parser.add_argument("trials", nargs="*", choices=["all", *TRIALS], default="all")
    arguments = parser.parse_args()

    with network() as lan:
        site = DatabaseSite(Internet(lan), WordPress() if arguments.application == "wordpress" else Gitea())
        set_up(site)
        for name, trial in TRIALS.items():
            if "all" in arguments.trials or name in arguments.trials:
                trial(site)


if __name__ == "__main__":
    main()
