#!/usr/bin/env python3
"""Tests that the standby recipe carries all of a database to an empty server and back: its schema, accounts and grants.

Usage: PICORED=target/debug/picored tests/site/standby_dumps.py mariadb|mysql|postgresql [MEGABYTES...]

With sizes, it measures the dump and the restore instead, for the table in docs/measurements.md.
"""

import argparse

from database_servers import DatabaseServer, MariaDB, MySQL, PostgreSQL
from internet import Internet
from machines import USER, Machine, network, report, wait_for
from standby import SET_UP, STATE, Site, full_disk, join, refuses
from writers import Radicale

NAME = "my_shop-2"
# The account o'clerk has its access through a role. The account `outsider` has none.
MYSQL_SCHEMA = f"""
CREATE DATABASE `{NAME}` CHARACTER SET utf8mb4;
CREATE DATABASE other;
CREATE TABLE other.notes (id INT);
USE `{NAME}`;
CREATE TABLE orders (id SERIAL, note TEXT, photo LONGBLOB);
INSERT INTO orders (note, photo) VALUES ('é😀', REPEAT(0xFF00, @@max_allowed_packet DIV 3));
CREATE USER maker@localhost, outsider@localhost, "o'clerk"@localhost IDENTIFIED BY 'first';
GRANT ALL ON `my\\_shop%`.* TO maker@localhost;
GRANT SELECT ON other.notes TO maker@localhost, outsider@localhost;
CREATE DEFINER = maker@localhost TRIGGER shout BEFORE INSERT ON orders FOR EACH ROW SET NEW.note = UPPER(NEW.note);
CREATE DEFINER = maker@localhost FUNCTION twice(n INT) RETURNS INT DETERMINISTIC RETURN 2 * n;
CREATE DEFINER = maker@localhost VIEW summary AS SELECT CONCAT(twice(id), note) FROM orders ORDER BY id;
CREATE ROLE staff;
GRANT SELECT ON summary TO staff;
GRANT INSERT (note) ON orders TO staff;
GRANT staff TO "o'clerk"@localhost;
SET DEFAULT ROLE staff /*M! FOR */ /*!80000 TO */ "o'clerk"@localhost;
"""
POSTGRESQL_SCHEMA = f"""
CREATE ROLE maker; CREATE ROLE staff; CREATE USER outsider;
CREATE USER "o'clerk" PASSWORD 'first' IN ROLE staff;
ALTER ROLE "o'clerk" SET search_path = public, shop;
CREATE DATABASE other OWNER outsider;
CREATE DATABASE "{NAME}" OWNER maker;
\\connect "{NAME}"
CREATE EXTENSION citext;
SET ROLE maker;
CREATE SCHEMA shop;
CREATE TABLE orders (id INT GENERATED ALWAYS AS IDENTITY, note citext, photo BYTEA);
INSERT INTO orders (note, photo) VALUES ('é😀', decode(repeat('FF00', 5000000), 'hex'));
CREATE FUNCTION shout() RETURNS TRIGGER LANGUAGE plpgsql AS 'BEGIN NEW.note = upper(NEW.note); RETURN NEW; END';
CREATE TRIGGER shout BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION shout();
CREATE VIEW shop.summary AS SELECT concat(2 * id, note) FROM orders ORDER BY id;
GRANT USAGE ON SCHEMA shop TO staff;
GRANT SELECT ON shop.summary TO staff;
GRANT INSERT (note) ON orders TO staff;
"""


def order(database: DatabaseServer, server: Machine, password: str, note: str) -> list[str]:
    """Logs in as the clerk, adds an order, and returns the summary."""
    client = f'{database.client} --user "o\'clerk" --password={password} {NAME} 2> >(grep -v Warning)'
    if database.kind == "postgresql":
        client = f'PGPASSWORD={password} psql -qAt --host 127.0.0.1 --username "o\'clerk" {NAME}'
    return server.run(client, stdin=f"INSERT INTO orders (note) VALUES ('{note}'); SELECT * FROM summary;").split()


def rename_default_database(site: Site, database: DatabaseServer) -> None:
    database.sql(site.active, "CREATE TABLE answers AS SELECT 42", "postgres")
    site.configure(DATABASE="postgresql:postgres")
    refusal = site.active.attempt(SET_UP, USER)
    assert refusal.returncode != 0 and "psql template1" in refusal.stdout, refusal.stdout

    database.sql(site.active, refusal.stdout.splitlines()[-1], "template1")
    site.configure(DATABASE="postgresql:app")
    assert "the database postgresql:app" in site.active.run(SET_UP, USER)
    site.standby.run(f"zstdgrep -x 42 {STATE}/copy/postgresql-app.sql.zst")
    database.sql(site.active, "DROP DATABASE app")
    report("a database with the name postgres is copied after the printed statements")


def refusals(site: Site, database: DatabaseServer) -> None:
    refuses(site.active, SET_UP, "DATABASE=none")
    site.configure(DATABASE="none")
    join(site)
    site.configure(DATABASE=f"{database.kind}:nothing")
    refuses(site.active, SET_UP, "missing or has no tables")
    if database.kind == "postgresql":
        rename_default_database(site, database)
    site.configure(DATABASE=f"{database.kind}:{NAME}")

    if database.kind == "postgresql":
        site.standby.run("mv /usr/share/postgresql/*/extension/citext.control .")
        refuses(site.active, SET_UP, "could not restore")
        site.standby.run("mv citext.control /usr/share/postgresql/*/extension")
    else:
        database.sql(site.active, "CREATE TABLE `old ``log` (id INT) ENGINE=MyISAM", NAME)
        refusal = site.active.attempt(SET_UP, USER)
        assert refusal.returncode != 0 and "consistently" in refusal.stdout, refusal.stdout
        database.sql(site.active, refusal.stdout.splitlines()[-1])

        source = "MASTER TO MASTER_HOST" if database.kind == "mariadb" else "REPLICATION SOURCE TO SOURCE_HOST"
        database.sql(site.standby, f"CHANGE {source} = '{site.active.ipv4}'")
        refuses(site.active, SET_UP, "is a replica")
        database.sql(site.standby, "RESET REPLICA ALL")
    report("set-up refuses what it cannot copy")


def round_trip(site: Site, database: DatabaseServer) -> None:
    output = site.active.run(SET_UP, USER)
    report(f"set-up says:\n{output}")
    copied, lacking = output.split("Nothing else")
    assert "clerk" in copied and "outsider" not in copied and ":other" in lacking and NAME not in lacking

    database.sql(site.active, "CREATE DATABASE my_shop_queue" + " OWNER maker" * (database.kind == "postgresql"))
    refuses(site.standby, "sudo standby copy", f"{database.kind}:my_shop_queue")
    database.sql(site.active, "DROP DATABASE my_shop_queue; CREATE DATABASE unrelated;")
    site.standby.run("standby copy")
    report("a second database of the application's account is reported, and no other")

    checksum = "SELECT MD5(photo) FROM orders WHERE id = 1"
    photo = database.sql(site.active, checksum, NAME)
    site.take_over()
    assert order(database, site.active, "first", "there") == ["2é😀", "4THERE"]

    change = " PASSWORD" if database.kind == "postgresql" else "@localhost IDENTIFIED BY"
    database.sql(site.active, f"ALTER USER \"o'clerk\"{change} 'second'")
    site.take_over()
    assert order(database, site.active, "second", "back") == ["2é😀", "4THERE", "6BACK"]
    assert database.sql(site.active, checksum, NAME) == photo
    report("the schema, a large blob, the grants and a new password went there and back")

    database.sql(site.active, "CREATE TABLE answers AS SELECT 42 AS answer", "other")
    site.configure(DATABASE=f"({database.kind}:{NAME} {database.kind}:other)")
    site.active.run(SET_UP, USER)
    database.sql(site.active, "UPDATE answers SET answer = 43", "other")
    site.take_over()
    assert database.sql(site.active, "SELECT * FROM answers", "other") == "43\n"
    report("a second database moved too")


def trial_restore(site: Site, database: DatabaseServer) -> None:
    """The standby's own database may have writes that exist nowhere else."""
    database.sql(site.standby, "INSERT INTO orders (note) VALUES ('only here')", NAME)
    contents = f"cd /; {database.dumper} {NAME} | grep -avE '^(--|.(un)?restrict)' | cksum"
    before = site.standby.run(contents)
    output = site.standby.run(f"rm -f {STATE}/tried; standby copy; test -e {STATE}/tried")
    assert output == "", output
    assert site.standby.run(contents) == before
    assert not site.standby.succeeds(f"{database.client} picored_standby_trial")
    report("a trial restore leaves the standby's databases as they were")

    if database.kind != "postgresql":
        database.sql(site.active, "CREATE TABLE later (id INT) ENGINE=MyISAM", NAME)
        refuses(site.standby, "sudo standby copy", "ENGINE=InnoDB")
        database.sql(site.active, "DROP TABLE later", NAME)


def traffic(site: Site, database: DatabaseServer, megabytes: int) -> None:
    """Counts all bytes on the standby's link during a copy, after a minute's share of changes to 1% of the rows an hour."""

    def transferred() -> int:
        return sum(map(int, site.standby.run("cat /sys/class/net/eth0/statistics/[rt]x_bytes").split()))

    site.standby.run("systemctl stop standby-copy.timer standby-copy")
    database.add_ballast(site.active, NAME, megabytes)
    site.standby.run("standby copy")
    dump = f"{STATE}/copy/{database.kind}-{NAME}.sql.zst"

    database.sql(site.active, "UPDATE ballast SET body = CONCAT('edited', REVERSE(body)) WHERE id % 6000 = 7", NAME)
    before = transferred()
    site.standby.run("standby copy")
    sent, whole = transferred() - before, int(site.standby.run(f"stat --format %s {dump}"))
    report(f"{database.kind} with {megabytes} MB: a copy sends {sent / 1e6:.2f} MB, and the dump has {whole / 1e6:.1f} MB")
    assert sent < whole / 20
    assert int(site.standby.run(f"zstdcat {dump} | grep -ao edited | wc -l")) == len(range(7, megabytes * 1000, 6000))

    database.sql(site.active, "DROP TABLE ballast", NAME)
    with full_disk(site.active, STATE):
        assert "the whole dump is sent" in site.standby.run("standby copy")
    assert not site.standby.succeeds(f"zstdgrep ballast {dump}")
    report("a server with a full disk still sends its dump")


def pause(site: Site) -> None:
    def is_copied_by(command: str) -> bool:
        before, after = site.standby.run(f"readlink {STATE}/copy; {command}; readlink {STATE}/copy").split()
        return before != after

    site.standby.run("systemctl stop standby-copy.timer standby-copy")
    site.active.write("/usr/local/bin/nice", '#!/bin/sh\n[ "$2" != stage-dump ] || sleep 8\nexec "$@"\n')
    site.active.run("chmod +x /usr/local/bin/nice")
    assert is_copied_by("standby copy")
    assert not is_copied_by("systemctl start standby-copy")
    wait_for("the pause ends", lambda: is_copied_by("sleep 3; systemctl start standby-copy"))
    report("the timer pauses after a slow dump")


def processor_seconds(server: Machine, command: str) -> float:
    """What a function of the script costs the whole machine, with its database server. Other load changes that little."""
    script = f"source <(sed '/^case /,$d' /mnt/recipes/standby.sh); {command}"
    usage = "sed -n 's/^usage_usec //p' /sys/fs/cgroup/cpu.stat"
    server.write("/root/measured", script)
    before, after = server.run(f"{usage}; systemd-run --quiet --service-type oneshot bash /root/measured; {usage}").split()
    return (int(after) - int(before)) / 1e6


def measure(server: Machine, database: DatabaseServer, sizes: list[int]) -> None:
    database.install(server)
    for megabytes in sizes:
        database.sql(server, "DROP DATABASE IF EXISTS shop; CREATE DATABASE shop;")
        database.add_ballast(server, "shop", megabytes)
        dump = processor_seconds(server, f"dump {database.kind}:shop > /root/dump")
        restore = processor_seconds(server, f"restore_dump {database.kind}:shop /root/dump")
        assert int(database.sql(server, "SELECT count(*) FROM ballast", "shop")) == megabytes * 1000
        size = int(server.run("stat --format %s dump")) / 1e6
        report(f"{database.kind} with {megabytes} MB: dump {dump:.1f} s, restore {restore:.1f} s, sent {size:.0f} MB")


def main() -> None:
    servers = {it.kind: it for it in [MariaDB(), MySQL(), PostgreSQL()]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kind", choices=servers)
    parser.add_argument("megabytes", nargs="*", type=int)
    parser.add_argument("--traffic", type=int, metavar="MEGABYTES", help="only measure what a copy sends")
    arguments = parser.parse_args()
    database = servers[arguments.kind]

    with network() as lan:
        if arguments.megabytes:
            measure(lan.boot("web1", 1), database, arguments.megabytes)
            return
        site = Site(Internet(lan), Radicale())
        # Radicale only stands in for the application, so its visitor should not load the machine.
        site.writer.pause = 3
        for server in site.reader.servers:
            database.install(server)
        database.sql(site.active, POSTGRESQL_SCHEMA if database.kind == "postgresql" else MYSQL_SCHEMA)
        if arguments.traffic:
            site.configure(DATABASE=f"{database.kind}:{NAME}")
            site.active.run(SET_UP, USER)
            traffic(site, database, arguments.traffic)
            return

        refusals(site, database)
        round_trip(site, database)
        trial_restore(site, database)
        traffic(site, database, 50)
        pause(site)


if __name__ == "__main__":
    main()
