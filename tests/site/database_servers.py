"""MariaDB, MySQL and PostgreSQL with their default settings, for a test's machines. `.ci/long databases` fetches them."""

import shutil
from abc import ABC, abstractmethod
from pathlib import Path

from machines import Machine, wait_for
from pages import ROOT

TOOLS = (ROOT / "target/tools").resolve()


def share(server: Machine, name: str) -> None:
    """Lets the machines find a directory of target/tools in /mnt."""
    if not (server.shared / name).exists():
        shutil.copytree(TOOLS / name, server.shared / name, symlinks=True)


class DatabaseServer(ABC):
    kind: str
    unit: str
    directory: str
    client: str
    dumper: str
    # What a new boot needs, beyond the kept directories.
    boot = ""

    @abstractmethod
    def install(self, server: Machine) -> None: ...

    def sql(self, server: Machine, statements: str, database: str = "") -> str:
        return server.run(f"cd /; {self.client} {database}", stdin=statements)

    def start(self, server: Machine) -> None:
        server.run(f"systemctl reset-failed; systemctl start {self.unit}")
        wait_for(f"{self.kind} answers", lambda: server.succeeds(self.client))

    def add_ballast(self, server: Machine, database: str, megabytes: int) -> None:
        """Adds a table with two indexes. A third of each row's text is repeated, so that it compresses as prose does."""
        hashes = ", ' and so it goes on ', ".join(f"MD5(CONCAT(n, '-{it}'))" for it in range(19))
        statements = """
            CREATE TABLE ballast (id INT PRIMARY KEY, title CHAR(32), body TEXT);
            CREATE INDEX ballast_title ON ballast (title);
        """
        for first in range(0, megabytes * 1000, 1000):
            statements += f"""
                INSERT INTO ballast
                WITH RECURSIVE numbers(n) AS (SELECT {first} UNION ALL SELECT n + 1 FROM numbers WHERE n < {first + 999})
                SELECT n, MD5(CONCAT(n)), CONCAT({hashes}) FROM numbers;
            """
        self.sql(server, statements, database)


class MariaDB(DatabaseServer):
    """Debian's package. `install` only unpacks it, which is several times faster than apt."""

    kind, unit, directory = "mariadb", "mariadb", "/var/lib/mysql"
    client, dumper = "mariadb --skip-column-names --default-character-set=utf8mb4", "mariadb-dump --hex-blob"
    boot = """
        for package in /mnt/wordpress/*.deb; do
            dpkg-deb --fsys-tarfile $package | tar -x -C / --keep-directory-symlink --exclude ./etc --exclude ./var
        done
        install -d -o mysql /run/mysqld
    """

    def install(self, server: Machine) -> None:
        share(server, "wordpress")
        server.run(f"""
            useradd --system mysql
            {self.boot}
            for package in /mnt/wordpress/{{mysql-common,mariadb-{{common,server,client}}}}_*.deb; do
                dpkg-deb --fsys-tarfile $package | tar -x -C / ./etc
            done
            ln -sf mariadb.cnf /etc/mysql/my.cnf
            mariadb-install-db --user=mysql --skip-test-db --skip-name-resolve
            systemctl daemon-reload
        """)
        self.start(server)


class MySQL(DatabaseServer):
    """conda-forge's build, because Debian has none. Its root has another password on each server."""

    kind, unit, directory = "mysql", "mysql", "/var/lib/mysql"
    client, dumper = "mysql --skip-column-names --default-character-set=utf8mb4", "mysqldump --hex-blob"

    def install(self, server: Machine) -> None:
        share(server, "mysql")
        daemon = f"/mnt/mysql/bin/mysqld --user=mysql --basedir=/mnt/mysql --datadir={self.directory}"
        server.write("/etc/systemd/system/mysql.service", f"[Service]\nExecStart={daemon}\n")
        server.run(f"useradd mysql; ln -s /mnt/mysql/bin/mysql{{,dump}} /usr/local/bin; {daemon} --initialize-insecure")
        self.start(server)
        self.sql(server, f"SET PASSWORD = '{server.name}'")
        server.write("/root/.my.cnf", f"[client]\npassword = {server.name}\n")


class PostgreSQL(DatabaseServer):
    """Debian's package, with a new cluster in place of the one that all machines inherit."""

    kind, directory = "postgresql", "/var/lib/cluster"
    client, dumper = "runuser -u postgres -- psql -qAt -v ON_ERROR_STOP=1", "runuser -u postgres -- pg_dump"

    def __init__(self) -> None:
        self.version = max(int(it.name) for it in Path("/usr/lib/postgresql").iterdir())
        self.unit = f"postgresql@{self.version}-main"

    def install(self, server: Machine) -> None:
        server.run(f"""
            rm -rf /etc/postgresql/*
            pg_createcluster {self.version} main --datadir {self.directory} --pgoption ssl=off
            systemctl enable {self.unit}
        """)
        self.start(server)
