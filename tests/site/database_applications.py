"""WordPress and Gitea, which keep their comments in a database server and their uploads in files.

Only the first server gets a database, an account and a config. The standby recipe must bring them to the second.
"""

import base64
import json
from abc import abstractmethod
from typing import Any

from database_servers import DatabaseServer, MariaDB, PostgreSQL, share
from machines import Machine
from writers import PORT, Application, send, writes_in

VIRTUAL_HOST = """<VirtualHost *:80>
    ServerName www.example.org
    DocumentRoot /usr/share/wordpress
    Alias /wp-content /var/lib/wordpress/wp-content
    <Directory /var/lib/wordpress/wp-content>
        Require all granted
    </Directory>
</VirtualHost>
"""
INSTALL_WORDPRESS = """<?php
$_SERVER['HTTP_HOST'] = 'www.example.org';
define('WP_INSTALLING', true);
define('WP_SITEURL', 'https://www.example.org');
require '/usr/share/wordpress/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
wp_install('Blog', 'anna', 'anna@example.org', true);
echo "\\n", WP_Application_Passwords::create_new_application_password(1, ['name' => 'writer'])[0];
"""
GITEA = "/mnt/gitea/bin/gitea --work-path /var/lib/gitea --config /etc/gitea/app.ini"
GITEA_CONFIG = f"""[server]
HTTP_PORT = {PORT}
[database]
DB_TYPE = postgres
HOST = 127.0.0.1:5432
NAME = gitea
USER = gitea
PASSWD = secret
[security]
INSTALL_LOCK = true
"""


class DatabaseApplication(Application):
    """Every fifth write is an upload, and the others are comments."""

    name: str
    database_server: DatabaseServer
    databases, front_page, authorization = "", "/", ""

    def call(self, server: Machine, line: str, body: str = "", headers: dict[str, str] | None = None) -> str | None:
        return send(server, line, body, {"Authorization": self.authorization, **(headers or {})}, seconds=20)

    def get(self, server: Machine, path: str) -> Any:
        answer = self.call(server, f"GET {path}")
        assert answer is not None, f"{server.name} does not serve {path}"
        return json.loads(answer)

    def post_file(self, server: Machine, path: str, field: str, text: str) -> str | None:
        part = f'Content-Disposition: form-data; name="{field}"; filename="{text}.txt"\r\n\r\n{text}'
        headers = {"Content-Type": "multipart/form-data; boundary=end"}
        return self.call(server, f"POST {path}", f"--end\r\n{part}\r\n--end--\r\n", headers)

    def write(self, server: Machine, text: str) -> bool:
        return text in ((self.upload(server, text) if is_upload(text) else self.comment(server, text)) or "")

    def stored(self, server: Machine, directory: str) -> set[str]:
        return self.stored_in(server, directory, f"{self.database_server.dumper} {self.name}")

    def stored_in(self, server: Machine, directory: str, dump_command: str) -> set[str]:
        """An upload counts only with both its row and its file."""
        files = writes_in(server.run(f"grep -rhxIE 'write-[0-9]+' {directory}/ || true"))
        rows = writes_in(server.run(f"cd /; {dump_command} | grep -aoE 'write-[0-9]+'"))
        return {it for it in rows if it in files or not is_upload(it)}

    @abstractmethod
    def comment(self, server: Machine, text: str) -> str | None: ...

    @abstractmethod
    def upload(self, server: Machine, text: str) -> str | None: ...

    @abstractmethod
    def served(self, server: Machine) -> set[str]:
        """The comments that the site lists, and the uploads that it lists and delivers."""


def is_upload(text: str) -> bool:
    return text.endswith(("0", "5"))


class WordPress(DatabaseApplication):
    """Debian's packages, with mod_php. The writer is logged in, because a visitor may comment only every 15 s."""

    name, service, data = "wordpress", "apache2", "/var/lib/wordpress"
    api = "/?rest_route=/wp/v2"

    def __init__(self) -> None:
        self.database_server = MariaDB()

    def install(self, server: Machine) -> None:
        share(server, "wordpress")
        server.run("""
            systemctl stop nginx
            mkdir -p /run/lock
            rm -f /var/lib/man-db/auto-update
            DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends /mnt/wordpress/*.deb
        """)
        self.database_server.start(server)
        if server.number != 1:
            return
        self.database_server.sql(
            server, "CREATE DATABASE wordpress; GRANT ALL ON wordpress.* TO wordpress@localhost IDENTIFIED BY 'secret'"
        )
        server.write("/etc/wordpress/config-www.example.org.php", "<?php define('DB_PASSWORD', 'secret');\n")
        server.write("/etc/apache2/sites-available/000-default.conf", VIRTUAL_HOST)
        password = server.run("cd /; runuser -u www-data php 2> /dev/null", stdin=INSTALL_WORDPRESS).split()[-1]
        self.authorization = "Basic " + base64.b64encode(f"anna:{password}".encode()).decode()

    def comment(self, server: Machine, text: str) -> str | None:
        return self.call(server, f"POST {self.api}/comments", json.dumps({"post": 1, "content": text}))

    def upload(self, server: Machine, text: str) -> str | None:
        return self.post_file(server, f"{self.api}/media", "file", text)

    def listed(self, server: Machine, kind: str, field: str) -> list[Any]:
        items: list[Any] = []
        query = f"{self.api}/{kind}&_fields={field}&orderby=id&order=asc&per_page=100"
        while True:
            page = self.get(server, f"{query}&offset={len(items)}")
            items += [it[field] for it in page]
            if len(page) < 100:
                return items

    def served(self, server: Machine) -> set[str]:
        files = [self.call(server, f"GET {it}") for it in self.listed(server, "media", "source_url")]
        return writes_in(str(self.listed(server, "comments", "content") + files))


class Gitea(DatabaseApplication):
    """The writes go to one issue. The user `git` has another id on each server."""

    name, service, data = "gitea", "gitea", "/var/lib/gitea"
    issue = "/app/api/v1/repos/anna/site/issues/1"

    def __init__(self) -> None:
        self.database_server = PostgreSQL()

    def install(self, server: Machine) -> None:
        self.database_server.install(server)
        share(server, "gitea")
        server.write(
            "/etc/systemd/system/gitea.service",
            f"[Service]\nUser=git\nRestart=always\nRestartSec=2\nExecStart={GITEA} web\n"
            "[Install]\nWantedBy=multi-user.target\n",
        )
        server.run(f"useradd --create-home --uid {2000 + server.number} git; install -d -o git /etc/gitea {self.data}")
        if server.number != 1:
            return
        self.database_server.sql(server, "CREATE USER gitea PASSWORD 'secret'; CREATE DATABASE gitea OWNER gitea;")
        server.run(f"cat > /etc/gitea/app.ini; {GITEA} migrate", "git", stdin=GITEA_CONFIG)
        account = "--username anna --email anna@example.org --random-password --must-change-password=false"
        server.run(f"{GITEA} admin user create {account}", "git")
        token = server.run(f"{GITEA} admin user generate-access-token --username anna --scopes all --raw", "git").split()[-1]
        self.authorization = f"token {token}"

        curl = f"curl -fsS --retry 60 --retry-delay 1 --retry-connrefused -H 'Authorization: {self.authorization}'"
        server.run(f"""
            systemctl start gitea
            {curl} -d name=site 127.0.0.1:{PORT}/api/v1/user/repos
            {curl} -d title=Writes 127.0.0.1:{PORT}/api/v1/repos/anna/site/issues
        """)

    def comment(self, server: Machine, text: str) -> str | None:
        return self.call(server, f"POST {self.issue}/comments", json.dumps({"body": text}))

    def upload(self, server: Machine, text: str) -> str | None:
        return self.post_file(server, f"{self.issue}/assets", "attachment", text)

    def served(self, server: Machine) -> set[str]:
        files = [self.call(server, f"GET /app/attachments/{it['uuid']}") for it in self.get(server, f"{self.issue}/assets")]
        return writes_in(str([it["body"] for it in self.get(server, f"{self.issue}/comments")] + files))
