"""Two real applications that keep their own data, and a visitor who counts the writes that they acknowledge."""

import http.client
import itertools
import json
import re
import shutil
import ssl
import threading
import time
from abc import ABC, abstractmethod

from machines import Machine, ip, wait_for
from pages import ROOT

PORT = 5232


def request(server: Machine, method: str, path: str, body: str = "", seconds: float = 60) -> str | None:
    """A request to an application that nginx has under /app."""
    return send(server, f"{method} /app{path}", body, {"X-Remote-User": "anna"}, seconds)


def send(server: Machine, line: str, body: str, headers: dict[str, str], seconds: float = 60) -> str | None:
    """The answer to a request such as `GET /`, if it succeeded."""
    method, path = line.split()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection(server.ipv4, context=context, timeout=seconds)
    headers = {"Host": "www.example.org", "Content-Type": "application/json", **headers}
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.read().decode() if response.status in (200, 201) else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def writes_in(text: str) -> set[str]:
    return set(re.findall(r"write-\d+", text))


class Application(ABC):
    service: str
    data: str
    databases: str
    front_page: str
    list_page: str

    @abstractmethod
    def install(self, server: Machine) -> None: ...

    @abstractmethod
    def write(self, server: Machine, text: str) -> bool: ...

    @abstractmethod
    def stored(self, server: Machine, directory: str) -> set[str]:
        """The writes in a data directory that is not in use."""


class Radicale(Application):
    """A calendar server with one file for each event, under Debian's own unit."""

    service, data, databases = "radicale", "/var/lib/radicale/collections", ""
    front_page, list_page = "/.web/", "/anna/calendar/"

    def install(self, server: Machine) -> None:
        server.write("/etc/radicale/config", f"[server]\nhosts = 127.0.0.1:{PORT}\n[auth]\ntype = http_x_remote_user\n")
        server.write(f"{self.data}/collection-root/anna/calendar/.Radicale.props", '{"tag": "VCALENDAR"}')
        server.run(f"chown -R radicale: {self.data}")

    def write(self, server: Machine, text: str) -> bool:
        event = f"BEGIN:VEVENT\nUID:{text}\nDTSTART:20260101T100000Z\nEND:VEVENT"
        calendar = f"BEGIN:VCALENDAR\nVERSION:2.0\n{event}\nEND:VCALENDAR\n"
        return request(server, "PUT", f"{self.list_page}{text}.ics", calendar, seconds=5) is not None

    def stored(self, server: Machine, directory: str) -> set[str]:
        return writes_in(server.run(f"cat {directory}/collection-root/anna/calendar/*.ics"))


class Isso(Application):
    """A comment server with a SQLite database, which has no write-ahead log by default."""

    service, data, databases = "isso", "/var/lib/isso/data", "comments.db"
    front_page, list_page = "/info", "/?uri=page"

    def install(self, server: Machine) -> None:
        shutil.copytree(ROOT / "target/tools/isso", server.shared / "isso", dirs_exist_ok=True)
        server.write(
            "/etc/isso.conf",
            f"[general]\ndbpath = {self.data}/comments.db\nhost = http://localhost/\nnotify =\n"
            f"[server]\nlisten = http://127.0.0.1:{PORT}\n[guard]\nenabled = false\n",
        )
        server.write(
            "/etc/systemd/system/isso.service",
            "[Service]\nUser=isso\nRestart=always\nEnvironment=PYTHONPATH=/mnt/isso\n"
            "ExecStart=/mnt/isso/bin/isso -c /etc/isso.conf run\n[Install]\nWantedBy=multi-user.target\n",
        )
        # The user has another id on each server.
        server.run(f"""
            useradd --uid {2000 + server.number} isso
            mkdir -p {self.data}
            chown -R isso: {self.data}
        """)

    def write(self, server: Machine, text: str) -> bool:
        return request(server, "POST", "/new?uri=page", json.dumps({"text": text, "title": "Page"}), seconds=5) is not None

    def stored(self, server: Machine, directory: str) -> set[str]:
        output = server.run(f"""
            cd "$(mktemp -d)"
            cp {directory}/comments.db* .
            sqlite3 comments.db 'PRAGMA integrity_check' 'SELECT text FROM comments'
        """)
        assert output.startswith("ok\n"), output
        return writes_in(output)


class Writer:
    """Writes to each server, whatever DNS says. So it stands for visitors with any cached answer."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self.acknowledged: list[str] = []
        self.pause = 0.25
        self.numbers = itertools.count()
        ip("address add 203.0.113.200/24 dev lan")

    def start(self, server: Machine) -> None:
        threading.Thread(target=self.keep_writing, args=[server], daemon=True).start()

    def keep_writing(self, server: Machine) -> None:
        for number in self.numbers:
            if self.application.write(server, f"write-{number}"):
                self.acknowledged.append(f"write-{number}")
            time.sleep(self.pause)

    def wait_for_writes(self) -> None:
        count = len(self.acknowledged)
        wait_for("the site takes writes", lambda: len(self.acknowledged) >= count + 3)

    def missing_from(self, server: Machine) -> set[str]:
        expected = set(self.acknowledged)
        page = request(server, "GET", self.application.list_page)
        assert page is not None, f"{server.name} does not serve the site"
        return expected - writes_in(page)
