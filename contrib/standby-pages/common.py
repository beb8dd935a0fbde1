"""Paths, and the records that root and the crawler exchange."""

import json
import os
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

# The name of the command, its user, its units, its application in picored, and its crawler in robots.txt.
NAME = "standby-pages"
# In a request, this header says who asks. In an answer, it says `passed`, `saved` or `unavailable`.
HEADER = "Standby-Pages"

STATE = Path("/var/lib/standby-pages")
RUN = Path("/run/standby-pages")
SITE_FILE = STATE / "site.json"
# While this file exists, the standby serves nothing. Its text is the reason.
SUSPENDED = STATE / "suspended"
STORE_SOCKET = RUN / "store.sock"
# While this file exists, the standby passes no request on.
GATE_CLOSED = Path("/run/standby-pages-gate/closed")
PROXY_UNIT = f"{NAME}.service"

# The crawler can write only to these two directories.
PAGES = STATE / "pages"
CRAWL = STATE / "crawl"
REPORT = CRAWL / "report.json"
SOURCE_SOCKET = CRAWL / "source.sock"
# A symlink to the saved home page, without which the standby stays out of DNS.
HOME_LINK = CRAWL / "home"

LIST_WEB_SERVER = "Put the web server first in SERVICE: see `picored help readable`"


class Failure(Exception):
    """Its text tells the operator what is wrong, and what to do."""


@dataclass
class Site:
    name: str
    other: str
    ca_file: str
    max_urls: int


@dataclass
class Report:
    """The result of the last crawl. Times are seconds since 1970."""

    ended: float = 0
    oldest_check: float = 0
    urls: int = 0
    size: int = 0
    is_first: bool = True
    # The limit or the failure that has ended the crawl early.
    limit: str = ""
    failure: str = ""
    failures_in_a_row: int = 0
    # Why visitors would not get the saved pages.
    delivery_problem: str = ""


def write_file(path: Path, text: str, like: Path | None = None) -> bool:
    """Replaces the file atomically, with the owner and mode of the file `like`. Returns whether it has changed."""
    if path.exists() and path.read_text() == text:
        return False

    new = path.with_name(f".{path.name}.new")
    with new.open("w") as file:
        if like:
            model = like.stat()
            os.chown(new, model.st_uid, model.st_gid)
            new.chmod(model.st_mode)
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    new.replace(path)
    return True


def write_report(report: Report) -> None:
    write_file(REPORT, json.dumps(asdict(report)))


def read_report() -> Report:
    with suppress(OSError, ValueError, TypeError), REPORT.open() as file:
        return Report(**json.loads(file.read(8192)))
    return Report()
