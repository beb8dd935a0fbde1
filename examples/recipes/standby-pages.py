#!/usr/bin/python3 -I
"""Keeps a site with a manual standby readable while its active server is away: see `picored help readable`.

On the standby, an nginx listens in the application's place, and passes each request on to the active server. If that fails,
it shows the page that an anonymous crawl has saved, or answers 503. It never touches the application's data.

In picored's repository, contrib/standby-pages/build.py generates this file from the modules beside it.
"""

import argparse
import fcntl
import fnmatch
import hashlib
import http.client
import ipaddress
import json
import math
import os
import random
import re
import select
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from email.message import Message
from html.parser import HTMLParser
from pathlib import Path, PurePosixPath
from typing import Any
from urllib.parse import quote, unquote, urljoin, urlsplit
from xml.parsers import expat

# --- Paths, and the records that root and the crawler exchange.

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


# --- Finds URLs in pages, styles and sitemaps, and decides which of them the crawler may request.

MAX_URL_LENGTH = 1000
MAX_ROBOTS_RULES = 2000
MAX_CRAWL_DELAY = 30
MAX_SITEMAP_DEPTH = 100

# Logins are useless on a copy, programs must get no outdated data, and a session in a URL would be shared by all visitors.
SKIPPED_URLS = re.compile(
    r"/(log_?in|log_?out|sign_?in|sign_?out|wp-login\.php|feed)/?(\?|$)|^/(wp-json|api/v\d+)/"
    r"|[?&;](rest_route|feed|replytocom|_wpnonce|jsessionid|phpsessid)=",
    re.IGNORECASE,
)
# Advertisements, newsletters and picored's drill append these parameters, which select no page. `ref` is missing on
# purpose, because it selects a branch at a forge.
TRACKER = r"(?:(?:utm|gad|mtm)_\w+|(?:g|d|y|fb|tt)clid|msclkid|srsltid|[gw]braid|mc_[ce]id|_g[al]|picored-drill-\w+)=[^&]*"
TRACKED_URL = re.compile(rf"^(.*?)[?&]{TRACKER}(?:&{TRACKER})*$")
STYLE_URLS = re.compile(r"""(?:url\(\s{0,9}|@import\s{0,9}(?=["']))(?:"([^"]{1,999})"|'([^']{1,999})'|([^\s"')]{1,999}))""")
SRCSET_URLS = re.compile(r"([^\s,](?:\S*[^\s,])?)(?:,|[^,]*)")


def local_url(site: str, base: str, link: str, charset: str = "utf-8") -> str | None:
    """The path and query that a browser would request for a link on the page `base`, unless it leaves the site."""
    try:
        parts = urlsplit(urljoin(urljoin(f"https://{site}/", base), link.strip()))
        # A browser sends the path in UTF-8, but the query in the page's charset.
        url = quote(parts.path or "/", safe="%/:@!$&'()*+,;=[]|")
        if parts.query:
            url += "?" + quote(parts.query, safe="%/:@!$&()*+,;=[]|?{}^`", encoding=charset)
    except ValueError:
        return None
    if parts.scheme not in ("http", "https") or parts.netloc.lower() not in (site, f"{site}:443"):
        return None
    if len(url) > MAX_URL_LENGTH or url.startswith("//"):
        return None
    # nginx looks a page up without these parameters, so it must be saved without them.
    return TRACKED_URL.sub(r"\1", url)


def style_links(text: str) -> list[str]:
    return ["".join(groups) for groups in STYLE_URLS.findall(text)]


class Sitemap:
    """The pages and the further sitemaps that a sitemap lists. A broken one counts up to its mistake."""

    def __init__(self, data: bytes) -> None:
        self.pages: list[str] = []
        self.sitemaps: list[str] = []
        self.path: list[str] = []
        self.text: list[str] = []

        # ElementTree would keep each element, and copy a namespace into each name. Either can exceed the crawler's memory.
        parser = expat.ParserCreate(intern=None)
        parser.buffer_text = True
        parser.StartElementHandler = self.start_element
        parser.CharacterDataHandler = self.text.append
        parser.EndElementHandler = self.end_element
        parser.EntityDeclHandler = parser.AttlistDeclHandler = self.refuse_declaration
        with suppress(expat.ExpatError, LookupError, ValueError):
            # A PHP plugin often prints an empty line before the XML declaration, which would be the first mistake.
            parser.Parse(data.lstrip(), True)

    def refuse_declaration(self, *_: object) -> None:
        raise ValueError("entities and default attributes can grow a file a hundredfold")

    def start_element(self, name: str, _: object) -> None:
        if len(self.path) == MAX_SITEMAP_DEPTH:
            raise ValueError("the elements are nested too deeply")
        self.path.append(name.rpartition(":")[2])
        self.text.clear()

    def end_element(self, _: str) -> None:
        if self.path[-2:] == ["url", "loc"]:
            self.pages.append("".join(self.text))
        elif self.path[-2:] == ["sitemap", "loc"]:
            self.sitemaps.append("".join(self.text))
        self.path.pop()


class Document(HTMLParser):
    """The links of an HTML page. Its assets are the files that a browser loads to show it."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.base = ""
        self.robots = ""
        self.pages: list[str] = []
        self.assets: list[str] = []
        # The parser raises this for a malformed declaration, which a visitor's comment may contain.
        with suppress(AssertionError):
            self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value or "" for name, value in attrs}
        target = values.get("href", "")
        relations = set(values.get("rel", "").lower().split())
        self.assets += style_links(values.get("style", ""))

        if tag == "base":
            self.base = target
        elif tag == "meta" and values.get("name", "").lower() in ("robots", NAME):
            self.robots += values.get("content", "").lower()
        elif tag == "a" and "nofollow" not in relations:
            self.pages.append(target)
        elif tag == "link" and relations & {"stylesheet", "icon", "preload", "modulepreload"}:
            self.assets.append(target)
        elif tag in ("img", "script", "source", "video"):
            # A script that loads pictures lazily keeps their URLs in attributes such as data-lazy-src.
            for name, value in values.items():
                if name.endswith("srcset"):
                    self.assets += SRCSET_URLS.findall(value)
                elif name.endswith("poster" if tag == "video" else ("src", "data-original")):
                    self.assets.append(value)

    def handle_data(self, data: str) -> None:
        if self.cdata_elem == "style":
            self.assets += style_links(data)


class Robots:
    """The rules of a robots.txt, as in RFC 9309. Python's own parser ignores wildcards, and would save too much."""

    def __init__(self, text: str) -> None:
        self.sitemaps: list[str] = []
        groups: dict[str, list[tuple[str, str]]] = {}
        agents: set[str] = set()
        has_rules = False
        for line in text.splitlines():
            key, _, value = line.partition("#")[0].partition(":")
            key = key.strip().lower()
            value = value.strip()
            if key == "sitemap":
                self.sitemaps.append(value)
            elif key == "user-agent":
                if has_rules:
                    agents.clear()
                has_rules = False
                agents |= {value.lower()} & {NAME, "*"}
            elif key in ("allow", "disallow", "crawl-delay"):
                has_rules = True
                for agent in agents:
                    groups.setdefault(agent, []).append((key, value))

        lines = groups.get(NAME, groups.get("*", []))
        delays = [float(value) for key, value in lines if key == "crawl-delay" and re.fullmatch(r"\d+(\.\d+)?", value)]
        self.delay = min(max(delays, default=0), MAX_CRAWL_DELAY)
        self.rules = [(unquote(value), key == "allow") for key, value in lines if value and key != "crawl-delay"]
        # A rule beyond the limit might forbid any page.
        if len(self.rules) > MAX_ROBOTS_RULES:
            self.rules = [("/", False)]

    def allows(self, url: str) -> bool:
        matches = [(0, True)]
        for rule, is_allowed in self.rules:
            pattern = rule.replace("[", "[[]").replace("?", "[?]")
            pattern = pattern[:-1] if pattern.endswith("$") else pattern + "*"
            if fnmatch.fnmatchcase(unquote(url), pattern):
                matches.append((len(rule), is_allowed))
        return max(matches)[1]


# --- The saved answers. They lie in nginx's cache, which unlike plain files keeps each answer's status and headers.

INDEX = CRAWL / "index"
MAX_STORE_SECONDS = 10
ESCAPE = re.compile(r"%[0-9a-fA-F]{2}")


@dataclass
class Entry:
    url: str
    checked: float
    size: int
    # The headers with which the next crawl asks whether the file has changed.
    conditions: dict[str, str]


def cache_file(url: str) -> Path:
    return PAGES / hashlib.md5(url.encode(), usedforsecurity=False).hexdigest()


def fill_cache(url: str, answer: bytes) -> None:
    """Asks nginx for the URL at its private socket, and acts as the upstream from which nginx fills its cache."""
    SOURCE_SOCKET.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as source, socket.socket(socket.AF_UNIX) as client:
        source.settimeout(MAX_STORE_SECONDS)
        source.bind(str(SOURCE_SOCKET))
        source.listen()
        client.settimeout(MAX_STORE_SECONDS)
        client.connect(str(STORE_SOCKET))
        client.sendall(f"HEAD / HTTP/1.0\r\nSaved-Url: {url}\r\n\r\n".encode())

        with source.accept()[0] as upstream:
            upstream.settimeout(MAX_STORE_SECONDS)
            upstream.recv(4096)
            upstream.sendall(answer)
        while client.recv(4096):
            pass


class Store:
    def __init__(self) -> None:
        INDEX.mkdir(exist_ok=True)
        self.entries: dict[str, Entry] = {}
        for file in INDEX.iterdir():
            with suppress(ValueError, TypeError, FileNotFoundError):
                entry = Entry(**json.loads(file.read_text()))
                if cache_file(entry.url).stat().st_size > entry.size:
                    self.entries[entry.url] = entry
        self.size = sum(entry.size for entry in self.entries.values())

        # After a power cut, a page may lack its entry. No crawl would then notice that it has been withdrawn.
        known = {cache_file(url).name for saved in self.entries for url in [saved, *self.aliases(saved)]}
        for file in [*PAGES.iterdir(), *INDEX.iterdir()]:
            if file.name not in known:
                file.unlink(missing_ok=True)

    def aliases(self, url: str) -> set[str]:
        """WordPress links to %d0, but a browser sends the same letter as %D0, and nginx's cache tells the two apart."""
        spellings = {ESCAPE.sub(lambda it: it[0].upper(), url), ESCAPE.sub(lambda it: it[0].lower(), url)}
        return {it for it in spellings if it != url and it not in self.entries}

    def record(self, entry: Entry) -> None:
        old = self.entries.get(entry.url)
        self.size += entry.size - (old.size if old else 0)
        self.entries[entry.url] = entry
        (INDEX / cache_file(entry.url).name).write_text(json.dumps(asdict(entry)))

    def drop(self, url: str) -> None:
        for spelling in [url, *self.aliases(url)]:
            cache_file(spelling).unlink(missing_ok=True)
        (INDEX / cache_file(url).name).unlink(missing_ok=True)
        if url in self.entries:
            self.size -= self.entries.pop(url).size

    def save(self, entry: Entry, answer: bytes, is_page: bool) -> None:
        # A browser requests pictures and styles as the page spells them, so those need no second copy.
        for url in [entry.url, *self.aliases(entry.url)]:
            if url != entry.url and not is_page:
                cache_file(url).unlink(missing_ok=True)
                continue

            fill_cache(url, answer)
            # nginx tells its client nothing of a full disk. The old page must go then, because it may have withdrawn text.
            if not cache_file(url).read_bytes().endswith(answer):
                self.drop(entry.url)
                raise OSError("nginx has not stored an answer")
        self.record(entry)


# --- Requests a URL as an anonymous visitor, and turns the answer into its saved form.

MAX_FILE_BYTES = 10_000_000
MAX_HEADER_BYTES = 30_000
MAX_REQUEST_SECONDS = 30
REDIRECTS = (301, 302, 303, 307, 308)

# Feeds, calendars and JSON are missing on purpose: a sync client would take an old list for deletions.
SAVED_TYPES = re.compile(
    r"text/(html|css|plain|javascript)|(image|font)/.+|application/(pdf|(x-)?javascript|(x-)?font-.+|xhtml\+xml)"
)
FONT_URLS = re.compile(r"\.(woff2?|[ot]tf)(\?|$)")
SAVED_HEADERS = re.compile(
    r"content-(type|language|disposition|security-policy)|location|strict-transport-security|(referrer|permissions)-policy"
    r"|x-(content-type-options|frame-options|robots-tag|xss-protection)|cross-origin-[a-z]+-policy"
    r"|access-control-allow-origin"
)
NOTICE = (
    '<p lang="en" role="status" style="position:fixed;inset:auto 0 0;z-index:2147483647;margin:0;padding:.7em;'
    'background:#fd6;color:#000;font:16px sans-serif;text-align:center">'
    "This is a saved copy from {time}. Nothing can be changed for now.</p>"
)


@dataclass
class Answer:
    status: int
    headers: Message
    body: bytes

    def kind(self) -> str:
        return self.headers.get("Content-Type", "").partition(";")[0].strip().lower()

    def decode(self) -> tuple[str, str]:
        """The text and its charset. A browser ignores an unknown name such as utf8mb4, so that site must be saved too."""
        try:
            charset = self.headers.get_content_charset("utf-8")
            return self.body.decode(charset, errors="replace"), charset
        except (LookupError, ValueError):
            return self.body.decode(errors="replace"), "utf-8"

    def saved_headers(self) -> str:
        kept = [(name, value) for name, value in self.headers.items() if SAVED_HEADERS.fullmatch(name.lower())]
        return "".join(name + ": " + re.sub(r"[\0\r\n]", " ", value) + "\r\n" for name, value in kept)

    def can_be_saved(self, url: str) -> bool:
        if len(self.body) > MAX_FILE_BYTES or len(self.saved_headers()) > MAX_HEADER_BYTES:
            return False
        if "Content-Encoding" in self.headers or "noarchive" in str(self.headers.get_all("X-Robots-Tag")).lower():
            return False
        if self.status in REDIRECTS:
            return True
        return self.status == 200 and bool(SAVED_TYPES.fullmatch(self.kind()) or FONT_URLS.search(url))

    def conditions(self) -> dict[str, str]:
        # Pages and styles are always fetched, for their links. A page's date may also stay when it gets a password.
        if self.status != 200 or self.kind() in ("text/html", "text/css", "application/xhtml+xml"):
            return {}
        names = {"If-None-Match": "ETag", "If-Modified-Since": "Last-Modified"}
        return {condition: self.headers[name] for condition, name in names.items() if name in self.headers}

    def saved_form(self) -> bytes:
        # A careless application sends the private page along with its redirect to the login.
        body = self.body if self.status == 200 else b""
        if body and self.kind() == "text/html" and "attachment" not in self.headers.get("Content-Disposition", ""):
            # What looks like <body> may be a visitor's text in an attribute. The notice's quotes would end that attribute,
            # and turn the rest of the text into markup. At the end of the page, no text follows.
            body += NOTICE.format(time=time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime())).encode()
        head = f"HTTP/1.1 {self.status} {http.client.responses[self.status]}\r\n{self.saved_headers()}"
        return f"{head}Content-Length: {len(body)}\r\n\r\n".encode("latin-1") + body


def gunzip(data: bytes) -> bytes:
    try:
        return zlib.decompressobj(wbits=31).decompress(data, MAX_FILE_BYTES)
    except zlib.error:
        return data


def raise_timeout(*_: object) -> None:
    raise TimeoutError("timed out")


class Client:
    """Sends no cookie and no login, follows no redirect, and connects only to `address`."""

    def __init__(self, site: Site, address: str, purpose: str) -> None:
        self.name = site.name
        self.address = address
        self.headers = {"Host": site.name, "User-Agent": NAME, "Accept": "text/html,*/*;q=0.8", HEADER: purpose}
        self.tls = ssl.create_default_context(cafile=site.ca_file)

    def get(self, url: str, conditions: dict[str, str], only_to_save: bool = False) -> Answer:
        # A socket's timeout would never end an answer that trickles.
        signal.signal(signal.SIGALRM, raise_timeout)
        signal.alarm(MAX_REQUEST_SECONDS)
        connection = http.client.HTTPConnection(self.name)
        try:
            connection.sock = socket.create_connection((self.address, 443), timeout=5)
            connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.name)
            connection.sock.settimeout(None)
            connection.request("GET", url, headers=self.headers | conditions)
            with connection.getresponse() as response:
                # Each crawl would otherwise fetch all archives and videos again, only to discard them.
                head = Answer(response.status, response.headers, b"")
                return head if only_to_save and not head.can_be_saved(url) else read_answer(response)
        except OSError as error:
            raise Failure(f"{self.address}: {getattr(error, 'verify_message', None) or error.strerror or error}") from error
        except (http.client.HTTPException, ValueError) as error:
            raise Failure(f"{self.address} sends a broken answer") from error
        finally:
            signal.alarm(0)
            connection.close()


def read_answer(response: http.client.HTTPResponse) -> Answer:
    if (response.length or 0) > MAX_FILE_BYTES:
        return Answer(http.client.REQUEST_ENTITY_TOO_LARGE, response.headers, b"")

    body = response.read(MAX_FILE_BYTES + 1)
    if response.length:
        raise http.client.IncompleteRead(body)
    return Answer(response.status, response.headers, body)


# --- The crawl, which runs on the standby as an unprivileged user.

MAX_CRAWL_SECONDS = 1800
# `on` waits for the first crawl, so that one is short. A full one follows.
MAX_FIRST_CRAWL_SECONDS = 10
MAX_SAVED_BYTES = 500_000_000
MIN_FREE_BYTES = 500_000_000
MAX_SITEMAPS = 50
MAX_REDIRECTS = 5
MAX_BROKEN_URLS = 10
MAX_BROKEN_SECONDS = 7200
MAX_DELIVERY_TESTS = 200
MIN_PAUSE_SECONDS = 0.1
RETRY_SECONDS = 5.0
# The last one is WordPress's, if it has no permalinks.
USUAL_SITEMAPS = ["/sitemap.xml", "/sitemap.xml.gz", "/wp-sitemap.xml", "/?sitemap=index"]


class OutOfTime(Exception):
    pass


@dataclass
class Links:
    pages: list[str] = field(default_factory=list)
    assets: list[str] = field(default_factory=list)
    redirect: list[str] = field(default_factory=list)


class Crawler:
    def __init__(self, site: Site, store: Store) -> None:
        self.site = site
        self.store = store
        self.client = Client(site, site.other, "crawl")
        self.robots = Robots("")
        self.visited: dict[str, Links] = {}
        self.deadline = time.monotonic() + MAX_CRAWL_SECONDS
        self.pause = 0.0
        # The saved URLs that have answered with a server error, or not at all.
        self.broken: set[str] = set()

    def request(self, url: str, conditions: dict[str, str], only_to_save: bool = False) -> Answer:
        if time.monotonic() > self.deadline:
            raise OutOfTime
        time.sleep(self.pause)
        began = time.monotonic()
        answer = self.client.get(url, conditions, only_to_save)
        self.pause = max(time.monotonic() - began, MIN_PAUSE_SECONDS, self.robots.delay)

        if answer.status >= 500 or answer.status == 429:
            raise Failure(f"{self.site.other} answers {url[:40]} with {answer.status}")
        return answer

    def fetch(self, url: str, conditions: dict[str, str], only_to_save: bool = False) -> Answer | None:
        """None if only this URL is broken. If the whole site is, the crawl ends, so that a death drops no page."""
        try:
            return self.request(url, conditions, only_to_save)
        except Failure:
            time.sleep(RETRY_SECONDS)
        try:
            return self.request(url, conditions, only_to_save)
        except Failure:
            if url in self.store.entries:
                self.broken.add(url)
            # A cached home page still answers when the database is down, or when a rate limit refuses all other pages.
            if url == "/" or len(self.broken) > MAX_BROKEN_URLS:
                raise
        self.request("/", {})
        return None

    def local_urls(self, base: str, links: list[str], charset: str = "utf-8") -> list[str]:
        urls = dict.fromkeys(local_url(self.site.name, base, link, charset) for link in links if link)
        return [url for url in urls if url][: self.site.max_urls]

    def redirect_of(self, url: str, answer: Answer) -> list[str]:
        return self.local_urls(url, [answer.headers.get("Location", "")]) if answer.status in REDIRECTS else []

    def read_robots(self) -> Robots:
        url = "/robots.txt"
        for _ in range(MAX_REDIRECTS):
            answer = self.request(url, {})
            redirect = self.redirect_of(url, answer)
            if not redirect:
                break
            [url] = redirect
        # This file is always UTF-8. A byte order mark would hide its first group of rules.
        return Robots(answer.body.decode("utf-8-sig", errors="replace") if answer.status == 200 else "")

    def read_sitemaps(self) -> list[str]:
        sitemaps = self.local_urls("/", self.robots.sitemaps) or list(USUAL_SITEMAPS)
        pages: list[str] = []
        # An index adds to the list during the loop.
        for number, url in enumerate(sitemaps):
            if number == MAX_SITEMAPS or len(pages) >= self.site.max_urls:
                break
            answer = self.fetch(url, {}) if self.robots.allows(url) else None
            if not answer:
                continue

            sitemap = Sitemap(gunzip(answer.body) if answer.status == 200 else b"")
            pages += self.local_urls(url, sitemap.pages)
            further = self.redirect_of(url, answer) + self.local_urls(url, sitemap.sitemaps)
            sitemaps += [it for it in further[:MAX_SITEMAPS] if it not in sitemaps]
        return pages

    def links_of(self, url: str, answer: Answer) -> Links | None:
        """None if the page forbids copies, or needs a login."""
        if answer.status in REDIRECTS:
            redirect = self.redirect_of(url, answer)
            return None if any(map(SKIPPED_URLS.search, redirect)) else Links(redirect=redirect)
        if answer.kind() != "text/css" and "html" not in answer.kind():
            return Links()

        text, charset = answer.decode()
        if answer.kind() == "text/css":
            return Links(assets=self.local_urls(url, style_links(text)))
        document = Document(text)
        if "noarchive" in document.robots:
            return None
        base = local_url(self.site.name, url, document.base) or url
        return Links(self.local_urls(base, document.pages, charset), self.local_urls(base, document.assets, charset))

    def may_request(self, url: str) -> bool:
        return not SKIPPED_URLS.search(url) and self.robots.allows(url)

    def visit(self, url: str) -> Links:
        if url not in self.visited:
            self.visited[url] = self.refresh(url)
        return self.visited[url]

    def refresh(self, url: str) -> Links:
        """Saves the URL if it is public, and drops it otherwise."""
        old = self.store.entries.get(url)
        answer = self.fetch(url, old.conditions if old else {}, only_to_save=True) if self.may_request(url) else None
        if url in self.broken:
            return Links()
        if old and answer and answer.status == 304:
            old.checked = time.time()
            self.store.record(old)
            return Links()

        links = self.links_of(url, answer) if answer and answer.can_be_saved(url) else None
        if not answer or not links:
            self.store.drop(url)
            return Links()

        if not old:
            self.require_room()
        saved = answer.saved_form()
        self.store.save(Entry(url, time.time(), len(saved), answer.conditions()), saved, is_page="html" in answer.kind())
        return links

    def require_room(self) -> None:
        # The copies of the application's data need the disk more.
        if shutil.disk_usage(PAGES).free < MIN_FREE_BYTES:
            raise Failure(f"{PAGES} has less than {MIN_FREE_BYTES // 10**6} MB free")
        # Crawls that never finish drop no outdated URL, and would add new ones for ever.
        if len(self.store.entries) > 2 * self.site.max_urls or self.store.size > 2 * MAX_SAVED_BYTES:
            raise Failure("too many crawls have ended early")

    def save_home_page(self) -> None:
        url = "/"
        for _ in range(MAX_REDIRECTS):
            redirect = self.visit(url).redirect
            if not redirect:
                break
            [url] = redirect

        if redirect or url not in self.store.entries:
            # The whole site may have become private.
            for saved in list(self.store.entries):
                self.store.drop(saved)
            raise Failure("the home page is not public" if self.robots.allows(url) else "robots.txt forbids the home page")
        if HOME_LINK.resolve() != cache_file(url):
            HOME_LINK.unlink(missing_ok=True)
            HOME_LINK.symlink_to(cache_file(url))

    def explore(self) -> str:
        """Follows the sitemap and the links, and returns the limit that it has reached, if any."""
        # A sitemap may list the oldest posts first, and be longer than the limit. The home page links to the newest.
        queue = deque(["/", *self.visit("/").pages[: self.site.max_urls // 10], *self.read_sitemaps()])
        # A wiki links each article to its forms and histories, which would use up the limit. Their URLs have more
        # parameters than an article's, so links wait in one queue for each number of parameters.
        queues = [queue, deque[str](), deque[str]()]
        reached: set[str] = set()
        size = 0
        limit = ""
        while any(queues):
            url = next(filter(None, queues)).popleft()
            if url in reached or not self.may_request(url):
                continue
            if len(reached) >= self.site.max_urls or size >= MAX_SAVED_BYTES:
                limit = f"{MAX_SAVED_BYTES // 10**6} MB" if size >= MAX_SAVED_BYTES else f"{self.site.max_urls} URLs"
                break

            reached.add(url)
            links = self.visit(url)
            queue.extendleft(links.assets + links.redirect)
            for page in links.pages:
                parameters = page.count("?") + page.count("&")
                queues[min(parameters, len(queues) - 1)].append(page)
            if url in self.store.entries:
                size += self.store.entries[url].size

        self.drop_outdated(reached)
        return limit

    def drop_outdated(self, reached: set[str]) -> None:
        # A page that stays broken would otherwise be reported as old for ever.
        for entry in list(self.store.entries.values()):
            if entry.url in self.broken and time.time() - entry.checked > MAX_BROKEN_SECONDS:
                self.store.drop(entry.url)
        # The links of a broken page are unknown, and it still needs its pictures.
        if self.broken & self.store.entries.keys():
            return

        # The pictures of a withdrawn post still answer, but no stranger would find them.
        for url in self.store.entries.keys() - reached:
            self.store.drop(url)

    def run(self, seconds: float) -> str:
        self.robots = self.read_robots()
        self.save_home_page()

        self.deadline = time.monotonic() + seconds
        for entry in sorted(self.store.entries.values(), key=lambda entry: entry.checked):
            self.visit(entry.url)
        return self.explore()


def find_delivery_problem(site: Site, store: Store) -> str:
    """A web server in front may rewrite a path, or look for a file in the standby's outdated directories."""
    client = Client(site, "127.0.0.1", "passed")
    delivered_kinds = set()
    tests = 0
    for url in random.sample(list(store.entries), len(store.entries)):
        path = PurePosixPath(url.partition("?")[0])
        kind = (path.parent.parts[:2], path.suffix)
        if kind in delivered_kinds or tests == MAX_DELIVERY_TESTS:
            continue

        tests += 1
        time.sleep(MIN_PAUSE_SECONDS)
        try:
            answer = client.get(url, {})
        except Failure as failure:
            return f"the standby does not serve HTTPS ({failure}). Check its web server"
        if answer.status >= 400 and answer.status != 429:
            return f"the standby's web server answers {url[:50]} with {answer.status}. {LIST_WEB_SERVER}"
        # If the web server has sent an old upload from its own disk, it may still lack a newer one.
        if HEADER in answer.headers:
            delivered_kinds.add(kind)
    return ""


def crawl_site(site: Site, seconds: float) -> Report:
    store = Store()
    report = Report(is_first=not store.entries)
    try:
        report.limit = Crawler(site, store).run(min(seconds, MAX_FIRST_CRAWL_SECONDS) if report.is_first else seconds)
    except OutOfTime:
        report.limit = "time"
    except Failure as failure:
        report.failure = str(failure)
    except OSError as error:
        report.failure = f"cannot save in {PAGES}: {error.strerror or error}"

    if report.failure:
        report.failures_in_a_row = read_report().failures_in_a_row + 1
    report.delivery_problem = find_delivery_problem(site, store)
    report.urls = len(store.entries)
    report.size = store.size
    report.oldest_check = min((entry.checked for entry in store.entries.values()), default=0)
    report.ended = time.time()
    write_report(report)
    return report


# --- The config of the nginx that listens in the application's place on the standby.

NGINX_CONFIG = STATE / "nginx.conf"
PATIENT_SECONDS = 20
GATE_WAIT_SECONDS = 3
PAGE_START = "<!doctype html><meta name=viewport content=width=device-width>"
UNAVAILABLE = (
    f"{PAGE_START}<title>Back soon</title><p>For now, only the <a href=/>public pages</a> of this site can be read. "
    "If you have sent something, go back and keep it for later."
)
UNCERTAIN = (
    f"{PAGE_START}<title>No answer</title><p>The site has not answered, but it may have received what you sent. "
    "Check that before you send it again."
)


@dataclass
class Check:
    """What the operator's check requests and expects."""

    url: str
    seconds: int
    status: int
    body: str


def nginx_text(text: str) -> str:
    """A string for a directive that expands variables. nginx has no escape for a dollar sign."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("$", "${dollar}") + '"'


def nginx_path(path: Path | str) -> str:
    if re.search(r'["$\\\n]', str(path)):
        raise Failure(f"nginx cannot read {str(path)!r}: rename it without quotes, dollar signs and backslashes")
    return f'"{path}"'


def listen_on(ipv4: str, ipv6: str, port: str) -> str:
    addresses = Path("/proc/net/if_inet6")
    has_ipv6 = addresses.exists() and " lo\n" in addresses.read_text()
    return f"listen {ipv4}:{port};" + (f" listen [{ipv6}]:{port};" if has_ipv6 else "")


def http_server(other: str) -> str:
    return f"""server {{
        {listen_on("*", "::", "80")}
        location / {{ return 307 https://$host$request_uri; }}
        # The active server may renew its certificate while the standby is in DNS.
        location ~ ^/\\.well-known/acme-challenge/[\\w-]+\\z {{
            if ($http_standby_pages) {{ return 503; }}
            if (-f {GATE_CLOSED}) {{ return 503; }}
            limit_except GET {{ deny all; }}
            proxy_pass http://{other}:80$uri;
            proxy_read_timeout 10s;
            proxy_set_header Host $site;
            proxy_set_header {HEADER} passed;
            proxy_set_header Cookie "";
            proxy_set_header Authorization "";
        }}
    }}"""


def probe_server(name: str, seconds: int, site: str, other: str, url: str) -> str:
    """Answers 204 if the active server answers the URL in time, and otherwise 503."""
    return f"""server {{
        listen unix:{RUN}/{name}.sock;
        add_header Cache-Control "max-age=2, stale-while-revalidate={seconds + 3}" always;
        location / {{
            auth_request /ask;
            auth_request_set $probed $upstream_status;
            error_page 401 403 500 = @verdict;
            try_files /nothing @verdict;
        }}
        location = /ask {{
            set $check_url {nginx_text(url)};
            proxy_pass https://{other}$check_url;
            proxy_connect_timeout 2s;
            proxy_read_timeout {seconds}s;
            proxy_set_header Host {site};
            proxy_set_header User-Agent {NAME};
            proxy_set_header {HEADER} probe;
        }}
        # An error of the application itself is an answer. Its administrator may still be able to log in and repair it.
        location @verdict {{
            if ($probed ~ ^50[24]$) {{ return 503; }}
            return 204;
        }}
    }}"""


def nginx_config(site: Site, check: Check, port: int, certificate: tuple[Path, Path] | None) -> str:
    """With a certificate and its key, nginx takes the web server's place. Without, it listens behind the web server."""
    other = f"[{site.other}]" if ":" in site.other else site.other
    listen = listen_on("127.0.0.1", "::1", str(port))
    if certificate:
        listen = f"""{listen_on("*", "::", "443 ssl")}
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate {nginx_path(certificate[0])};
        ssl_certificate_key {nginx_path(certificate[1])};"""
    # With the default paths, this nginx would take the directories of the system's nginx away from their owner.
    temporary = " ".join(f"{it}_temp_path {RUN}/temp;" for it in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])

    return f"""user {NAME};
pid {RUN}/nginx.pid;
error_log stderr crit;
worker_rlimit_nofile 16384;
worker_shutdown_timeout 1h;
events {{ worker_connections 8192; }}
http {{
    {temporary}
    access_log off;
    server_tokens off;
    default_type text/html;
    types {{ }}
    keepalive_time 30s;
    map_hash_bucket_size 512;
    geo $dollar {{ default "$"; }}

    # The active server applies its own limits.
    client_max_body_size 0;
    large_client_header_buffers 4 32k;
    underscores_in_headers on;
    proxy_buffer_size 32k;
    proxy_buffers 8 32k;

    proxy_cache_path {PAGES} keys_zone=pages:16m inactive=10y use_temp_path=off;
    proxy_cache_path {RUN}/probe keys_zone=probe:64k use_temp_path=off;

    # A web server in front may send its name for the application, such as 127.0.0.1, instead of the site's.
    map $host $site {{ default {site.name}; ~\\.[a-z][a-z0-9-]*$ $host; }}
    map $request_uri $saved_url {{ default $request_uri; "~{TRACKED_URL.pattern}" $1; }}
    map $http_upgrade $upgrade {{ default ""; ~*^websocket$ websocket; }}
    map $upgrade $connection_option {{ default upgrade; "" close; }}

    # A cancelled server's address may belong to a stranger, who must not get the visitors' cookies.
    proxy_ssl_verify on;
    proxy_ssl_verify_depth 4;
    proxy_ssl_trusted_certificate {nginx_path(site.ca_file)};
    proxy_ssl_protocols TLSv1.2 TLSv1.3;
    proxy_ssl_server_name on;
    proxy_ssl_name $site;
    proxy_ssl_session_reuse off;
    proxy_http_version 1.1;
    proxy_connect_timeout 3s;
    proxy_redirect off;
    # Even a GET can be a write, so no request is sent twice.
    proxy_next_upstream off;

    {http_server(other) if certificate else ""}

    server {{
        {listen}
        recursive_error_pages on;
        proxy_set_header Host $site;
        proxy_set_header {HEADER} passed;
        proxy_set_header X-Forwarded-For {"$remote_addr" if certificate else "$http_x_forwarded_for"};
        proxy_set_header Upgrade $upgrade;
        proxy_set_header Connection $connection_option;
        proxy_ignore_headers X-Accel-Redirect X-Accel-Buffering;
        proxy_request_buffering off;
        proxy_read_timeout 1h;
        proxy_send_timeout 1h;
        proxy_socket_keepalive on;

        # These statuses only select a location.
        location / {{
            error_page 590 = @unavailable;
            error_page 591 = @check;
            error_page 592 = @saved;
            error_page 593 = @read;
            error_page 594 = @patient;
            error_page 595 = @closed;
            if (-f {SUSPENDED}) {{ return 590; }}
            # This server must not count as the primary, and no crawl may take its copies for the site.
            if ($http_standby_pages ~ ^(primary|crawl)$) {{ return 590; }}
            if ($http_standby_pages = check) {{ return 591; }}
            # During a switchover both servers are standbys, and must not pass a request back and forth.
            if ($http_standby_pages) {{ return 592; }}
            if (-f {GATE_CLOSED}) {{ return 595; }}
            if ($request_method ~ ^(GET|HEAD)$) {{ return 593; }}
            return 594;
        }}
        location @check {{
            error_page 590 = @unavailable;
            if (!-f {HOME_LINK}) {{ return 590; }}
            return {check.status} {nginx_text(check.body)};
        }}
        # The active server can write the record a moment before this one has opened. So a request waits, and looks again.
        # Of nginx's usual modules, only a failed login can cause a delay.
        location @closed {{
            error_page 401 = @closed_again;
            error_page 596 = @test_visit;
            if ($http_user_agent ~ ^picored/) {{ return 596; }}
            auth_request /.standby-pages-wait;
            auth_delay {GATE_WAIT_SECONDS}s;
        }}
        location = /.standby-pages-wait {{ internal; return 401; }}
        location @closed_again {{
            error_page 590 = @unavailable;
            error_page 593 = @read;
            error_page 594 = @patient;
            if (-f {GATE_CLOSED}) {{ return 590; }}
            if ($request_method ~ ^(GET|HEAD)$) {{ return 593; }}
            return 594;
        }}
        # With 503, picored's test visits would raise an alert, its drill would refuse, and its observers would keep this
        # server out of DNS. Anybody can claim to be picored, so these requests are not passed on either.
        location @test_visit {{
            error_page 590 = @unavailable;
            error_page 592 = @saved;
            set $is_test_visit 1;
            if ($request_method != GET) {{ return 590; }}
            if ($uri ~ ^/picored-drill-) {{ return 404; }}
            if ($site = {site.name}) {{ return 592; }}
            if ($uri = /) {{ return 307 https://{site.name}/; }}
            return 590;
        }}
        location @read {{
            auth_request /.standby-pages-quick;
            proxy_pass https://{other};
            proxy_buffering off;
            proxy_intercept_errors on;
            error_page 500 502 503 504 = @saved;
            add_header {HEADER} passed always;
        }}
        # No saved page can replace these requests, so they also wait for an overloaded application.
        location @patient {{
            auth_request /.standby-pages-patient;
            proxy_pass https://{other};
            proxy_buffering off;
            error_page 500 502 504 = @failed;
            add_header {HEADER} passed always;
        }}
        # Retry-After would invite the client to repeat a write that may have arrived.
        location @failed {{
            error_page 590 = @unavailable;
            if ($request_method ~ ^(GET|HEAD)$) {{ return 590; }}
            if ($upstream_connect_time !~ [0-9]) {{ return 590; }}
            return 502 "{UNCERTAIN}";
        }}
        location @saved {{
            set $passed_to $upstream_addr;
            error_page 500 502 503 590 = @not_saved;
            if ($request_method !~ ^(GET|HEAD)$) {{ return 590; }}
            if ($site != {site.name}) {{ return 590; }}
            # A program that logs in would take the public page for all that it has.
            if ($http_authorization) {{ return 590; }}
            proxy_cache pages;
            proxy_cache_key $saved_url;
            proxy_pass http://unix:{RUN}/missing.sock;
            proxy_intercept_errors on;
            add_header Cache-Control no-store;
            add_header {HEADER} saved;
        }}
        location @not_saved {{
            error_page 590 = @unavailable;
            error_page 594 = @patient;
            if ($http_standby_pages) {{ return 590; }}
            if ($is_test_visit) {{ return 200; }}
            if ($passed_to) {{ return 590; }}
            return 594;
        }}
        # Never 404, which a search engine or a sync client would take for a deletion.
        location @unavailable {{
            add_header Retry-After 120 always;
            add_header Cache-Control no-store always;
            add_header {HEADER} unavailable always;
            return 503 "{UNAVAILABLE}";
        }}
        # A timeout cannot tell a hanging application from a slow export. So requests get an hour, but are passed on only
        # while the page of the operator's check answers. The result of that probe is cached for a moment.
        location ~ ^/\\.standby-pages-(?<probe>quick|patient)$ {{
            internal;
            proxy_pass http://unix:{RUN}/$probe.sock:/;
            proxy_pass_request_headers off;
            proxy_pass_request_body off;
            proxy_set_header Content-Length "";
            proxy_cache probe;
            proxy_cache_key $probe;
        }}
    }}

    {probe_server("quick", check.seconds, site.name, other, check.url)}

    {probe_server("patient", max(check.seconds, PATIENT_SECONDS), site.name, other, check.url)}

    server {{
        listen unix:{RUN}/missing.sock;
        return 503;
    }}

    # Only this server fills the cache, and only with what the crawler hands it. No visitor's answer can get in.
    server {{
        listen unix:{STORE_SOCKET};
        location / {{
            proxy_pass http://unix:{SOURCE_SOCKET};
            proxy_cache pages;
            proxy_cache_key $http_saved_url;
            proxy_cache_bypass 1;
            proxy_cache_valid 200 301 302 303 307 308 10y;
        }}
    }}
}}
"""


# --- Finds out how this server is set up: the standby's config and role, the application's port, and the certificate.

PROGRAM = Path("/usr/local/bin/standby-pages")
STANDBY_PROGRAM = Path("/usr/local/bin/standby")
STANDBY_CONFIG = Path("/etc/standby.conf")
STANDBY_STATE = Path("/var/lib/standby")
STANDBY_RUN = Path("/run/standby")
MAX_COMMAND_SECONDS = 60
MAX_CONFIG_BYTES = 1_000_000

WEB_CONFIGS = ["/etc/nginx", "/etc/apache2", "/etc/httpd", "/etc/caddy"]
UNUSED_CONFIGS = re.compile(r"-available/|(~|\.(bak|orig|old|swp|dpkg-\w+))$")
ADDRESS_RULES = re.compile(
    r"\b(allow|require\s+ip|remote_ip|client_ip|remote_addr|set_real_ip_from|trusted_proxies|RemoteIP\w+Proxy)\b([^;]*)",
    re.IGNORECASE,
)
IGNORE_NEXT_LINE = "# standby-pages: harmless"
PROXIED_PORTS = re.compile(r"\b(?:proxy_pass|reverse_proxy|ProxyPass|server)\b.*(?:127\.0\.0\.1|localhost|\s):(\d+)")
CA_FILES = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]


def run(*command: str | Path, stdin: str = "", seconds: int = MAX_COMMAND_SECONDS) -> str:
    try:
        result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds)
    except FileNotFoundError as error:
        raise Failure(f"install {command[0]}") from error
    except subprocess.TimeoutExpired as error:
        raise Failure(f"{command[0]} has not finished within {seconds} s: try again") from error
    if result.returncode != 0:
        raise Failure(result.stderr.strip() or result.stdout.strip() or f"{command[0]} has failed")
    return result.stdout


def succeeds(*command: str | Path) -> bool:
    with suppress(Failure):
        run(*command)
        return True
    return False


def is_running(unit: str) -> bool:
    return run("systemctl", "show", "--value", "--property=ActiveState", unit).strip() in ("active", "activating")


@dataclass
class Config:
    """The keys of standby.conf that matter here."""

    site: str
    app: str
    other: str
    certificates: str
    web_server: str
    units: list[str]

    def on_other(self, *command: str | Path, stdin: str = "", seconds: int = MAX_COMMAND_SECONDS) -> str:
        # The commands share one connection, because `ufw limit ssh` refuses the sixth in 30 s.
        options = ["BatchMode=yes", "ConnectTimeout=5", "ServerAliveInterval=5", "ControlMaster=auto", "ControlPersist=10"]
        options.append(f"ControlPath={STANDBY_RUN}/ssh.{os.getpid()}")
        line = shlex.join(map(str, command))
        return run("ssh", *(f"-o{it}" for it in options), self.other, line, stdin=stdin, seconds=seconds)


def read_config() -> Config:
    if not STANDBY_PROGRAM.exists() or not STANDBY_CONFIG.exists():
        raise Failure("set up the standby first: see `picored help standby`")
    # Each command of that script checks the config. bash would run the second word of `SERVICE=shop shop-worker` as root.
    run(STANDBY_PROGRAM, "revision")

    script = 'source "$0" >&2; printf "%s\\0" "$SITE" "$APP" "$OTHER" "$CERTIFICATES" "$WEB_SERVER" "${SERVICE[@]}"'
    site, app, other, certificates, web_server, *units = run("bash", "-ec", script, STANDBY_CONFIG).split("\0")[:-1]
    try:
        ipaddress.ip_address(other)
    except ValueError as error:
        raise Failure(f"set OTHER in {STANDBY_CONFIG} to an IP address, and run `standby set-up`") from error
    return Config(site.lower(), app, other, certificates, web_server, units)


def is_active() -> bool:
    for directory in (STANDBY_RUN, STANDBY_STATE):
        with suppress(FileNotFoundError):
            return os.readlink(directory / "state").startswith("active:")
    return False


def was_copied_since_takeover() -> bool:
    """The standby records the number of each copy on the active server."""
    serial = STANDBY_STATE / "serial"
    return serial.is_symlink() and serial.lstat().st_mtime > (STANDBY_STATE / "state").lstat().st_mtime


def web_config_lines() -> Iterator[tuple[str, str]]:
    """The place and the text of each line in the web servers' configs, without comments."""
    for file in sorted(file for directory in WEB_CONFIGS for file in Path(directory).rglob("*")):
        if UNUSED_CONFIGS.search(str(file)) or not file.is_file() or file.stat().st_size > MAX_CONFIG_BYTES:
            continue
        lines = file.read_text(errors="replace").splitlines()
        for number, (previous, line) in enumerate(zip(["", *lines], lines, strict=False), 1):
            if previous.strip() != IGNORE_NEXT_LINE:
                yield f"{file}:{number}", line.partition("#")[0]


def grants_rights(line: str, address: str) -> bool:
    arguments = " ".join(rule[2] for rule in ADDRESS_RULES.finditer(line)).replace("\\.", ".")
    for word in re.findall(r"[0-9a-fA-F:./]+", arguments):
        # Apache also takes the first bytes of an address.
        if "." in word and address.startswith(word.rstrip(".") + "."):
            return True
        with suppress(ValueError):
            network = ipaddress.ip_network(word, strict=False)
            if network.prefixlen > 0 and ipaddress.ip_address(address) in network:
                return True
    return False


def find_special_rights(address: str) -> str:
    for place, line in web_config_lines():
        if grants_rights(line, address):
            remedy = "Take both servers out of that rule, and run `standby-pages on`: see `picored help readable`"
            return f"{place} trusts {address}, and so its visitors. {remedy}"
    return ""


def listening_ports(units: list[str]) -> set[int]:
    groups = run("systemctl", "show", "--value", "--property=ControlGroup", "--", *units).split()
    ports = set()
    for line in run("ss", "--no-header", "--listening", "--tcp", "--numeric", "--processes").splitlines():
        for pid in re.findall(r"pid=(\d+)", line):
            with suppress(OSError):
                if Path(f"/proc/{pid}/cgroup").read_text().strip().endswith(tuple(groups)):
                    ports.add(int(line.split()[3].rpartition(":")[2]))
    return ports


def find_port(config: Config) -> int:
    """The port at which the running application speaks HTTP, or 443 if it is the web server."""
    own = listening_ports(config.units)
    if 443 in own:
        return 443
    if "fpm" in config.units[0]:
        raise Failure(f"{config.units[0]} does not speak HTTP. {LIST_WEB_SERVER}")

    # A container's port belongs to no process of the service.
    proxied = {int(port) for _, line in web_config_lines() for port in PROXIED_PORTS.findall(line)}
    candidates = (own & proxied) or own or proxied
    if len(candidates) > 1:
        raise Failure(f"the application's HTTP port may be any of {sorted(candidates)}: name it with --port")
    if not candidates:
        raise Failure(f"{config.units[0]} is stopped, or listens on no TCP port. {LIST_WEB_SERVER}")
    return candidates.pop()


def find_certificate(config: Config) -> tuple[Path, Path]:
    """The newest certificate for the site and its key, as certbot, Caddy and lego name them."""
    if not config.certificates:
        raise Failure(f"set CERTIFICATES in {STANDBY_CONFIG}, and run `standby set-up`")
    directory = Path(config.certificates)
    pairs = [(file, file.with_name("privkey.pem")) for file in directory.rglob("fullchain.pem")]
    pairs += [(file, file.with_suffix(".key")) for file in directory.rglob("*.crt")]
    pairs = [(file, key) for file, key in pairs if file.exists() and key.exists()]

    for file, key in sorted(pairs, key=lambda pair: pair[0].stat().st_mtime, reverse=True):
        with suppress(Failure):
            if "does match" in run("openssl", "x509", "-noout", "-in", file, "-checkhost", config.site):
                return file, key
    raise Failure(f"{directory} needs a certificate for {config.site}: fullchain.pem and privkey.pem, or *.crt and *.key")


def find_ca_file() -> str:
    for file in CA_FILES:
        if Path(file).exists():
            return file
    raise Failure("install ca-certificates")


# --- Finds out whether CrowdSec on this server could ban the other one, and how to exempt that server.

WHITELISTS = Path("/etc/crowdsec/parsers/s02-enrich")
LISTED_ADDRESSES = re.compile(r"""^ *- +["']?([0-9a-fA-F:./]+)["']? *(?:#.*)?$""", re.MULTILINE)
# With this tag in picored, a server tells the other one not to crawl.
BAN_TAG = {"crowdsec": "not-exempt"}


def is_whitelisted(text: str, address: str) -> bool:
    # With a filter, a whitelist may cover only ssh, or one path.
    keys = re.findall(r"^(\w+):", text, re.MULTILINE)
    if "whitelist" not in keys or "filter" in keys:
        return False
    for entry in LISTED_ADDRESSES.findall(text):
        with suppress(ValueError):
            if ipaddress.ip_address(address) in ipaddress.ip_network(entry, strict=False):
                return True
    return False


def would_ban(address: str) -> bool:
    if not is_running("crowdsec"):
        return False
    texts = [file.read_text(errors="replace") for file in WHITELISTS.glob("*.yaml") if file.is_file()]
    return not any(is_whitelisted(text, address) for text in texts)


def describe_ban(server: str) -> str:
    return f"CrowdSec would ban {server} for its crawl. Run `{NAME} on`, which prints the commands that exempt it"


def describe_exemption(address: str) -> str:
    whitelist = rf'name: picored/{NAME}\nwhitelist:\n  reason: the other server\n  ip:\n    - "{address}"\n'
    return f"""CrowdSec would ban {address} for its crawl or its visitors, which stops the copies.
Exempt that address with these commands on {socket.gethostname()}, and then run `{NAME} on` again:
  sudo mkdir -p {WHITELISTS}
  printf '{whitelist}' |
    sudo tee {WHITELISTS}/{NAME}.yaml
  sudo systemctl restart crowdsec
  sudo cscli decisions delete --ip {address}"""


# --- Derives picored's applications from the operator's own check.

PICORED_CONFIG = Path("/etc/picored.toml")
DROP_IN = Path("/etc/picored.d/standby-pages.toml")
STANDBY_DROP_IN = Path("/etc/picored.d/standby.toml")
MIN_PROBE_SECONDS = 4

Table = dict[str, Any]


def read_toml(file: Path) -> Table:
    try:
        import tomllib
    except ImportError as error:
        raise Failure("install Python 3.11 or later as /usr/bin/python3") from error
    try:
        return tomllib.loads(file.read_text(encoding="utf-8-sig"))
    except ValueError as error:
        raise Failure(f"correct {file}: {error}") from error


def toml_value(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{toml_value(key)} = {toml_value(it)}" for key, it in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml_value, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


def merged(base: Table, addition: Table) -> Table:
    result = dict(base)
    for key, value in addition.items():
        result[key] = merged(base.get(key, {}), value) if isinstance(value, dict) else value
    return result


def read_app(config: Config, port: int) -> Table:
    """The operator's [[app]], without the drop-ins of the standby. Refuses one that cannot work with saved pages."""
    app: Table = {}
    for file in [PICORED_CONFIG, *sorted(DROP_IN.parent.glob("[!.]*.toml"))]:
        if file in (DROP_IN, STANDBY_DROP_IN):
            continue
        for section in read_toml(file).get("app", []):
            if section.get("name") in (f"{config.app}-primary", NAME) and "check" in section:
                raise Failure(f"rename the application {section['name']} in {file}, because {NAME} needs that name")
            if section.get("name") != config.app:
                continue
            for key in section.keys() & {"mode", "priority", "min_up"}:
                raise Failure(f"remove `{key}` from {config.app} in {file}, because {NAME} ranks the servers itself")
            app = merged(app, section)

    # Only a header can tell the two checks apart, and picored drops headers at a redirect from port 80.
    check = app.get("check", {})
    url = urlsplit(check.get("http", ""))
    is_reached = (url.scheme, url.port) in [("https", None), ("https", 443), ("http", port)]
    if not is_reached or any(check.get(key) for key in ("socket", "proxy_protocol", "http2", "client_cert")):
        example = f'check = {{ http = "https://127.0.0.1/", headers = {{ Host = "{config.site}" }} }}'
        raise Failure(f"{config.app} needs a plain HTTPS check on both servers, such as {example}")
    return app


def describe_check(app: Table) -> Check:
    check = app["check"]
    url = urlsplit(check["http"])
    units = {"ms": 0.001, "s": 1, "m": 60}
    timeout = sum(int(number) * units[unit] for number, unit in re.findall(r"(\d+)(ms|s|m)", app.get("timeout", "")))
    return Check(
        url=(url.path or "/") + (f"?{url.query}" if url.query else ""),
        seconds=max(math.ceil(timeout), MIN_PROBE_SECONDS),
        status=min(map(int, re.findall(r"\d+", str(check.get("expect_status", "")))), default=200),
        body=check.get("expect_body", ""),
    )


def own_priority() -> int:
    if not is_active():
        return 3
    # After a forced takeover, the old server may return with its application still running. With the same priority, both
    # would be in DNS and take writes. So the new server outranks it until it has become the standby.
    return 2 if was_copied_since_takeover() else 1


def drop_in_text(app: Table, priority: int, announces_ban: bool = False) -> str:
    timing: Table = {key: app[key] for key in ("interval", "timeout", "retry_interval", "rise", "fall") if key in app}
    sections: list[Table] = [
        {"name": app["name"], "priority": priority, "check": {"headers": {HEADER: "check"}}},
        {"name": f"{app['name']}-primary", "check": merged(app["check"], {"headers": {HEADER: "primary"}}), **timing},
        {"name": NAME, "check": {"ttl": "5m"}},
    ]
    if announces_ban:
        sections[-1]["tags"] = BAN_TAG
    lines = [f"# Written by `{NAME}`, which keeps it up to date."]
    for section in sections:
        lines += ["[[app]]", *(f"{key} = {toml_value(value)}" for key, value in section.items())]
    return "\n".join(lines) + "\n"


def move_primary_mode(old: str, new: str) -> bool:
    """Gives `mode = "primary"` to another application, as `standby set-up` would. Returns whether that is a change."""
    if not STANDBY_DROP_IN.exists():
        return False
    return write_file(STANDBY_DROP_IN, STANDBY_DROP_IN.read_text().replace(f'name = "{old}"', f'name = "{new}"'))


def read_status(seconds: int = MAX_COMMAND_SECONDS) -> Table:
    return dict(json.loads(run("picored", "status", "--json", seconds=seconds)))


def check_states() -> dict[str, str]:
    status = read_status()
    own = next(member for member in status["members"] if member["name"] == status["node"])
    return {app["name"]: app["state"] for app in own["apps"]}


# --- Closes the standby to visitors while it is not needed, because it is a way around the active server's bans.

GATE_UNIT = f"{NAME}-gate.service"
# Its modification time is when this server was last published.
LAST_PUBLISHED = STATE / "last-published"
# Some resolvers and programs keep an address for much longer than its TTL.
OPEN_SECONDS = 86400
GATE_INTERVAL_SECONDS = 10
MAX_STATUS_SECONDS = 5


def app_of(member: Table, name: str) -> Table:
    return next((app for app in member["apps"] if app["name"] == name), {})


def other_members(status: Table) -> list[Table]:
    return [it for it in status["members"] if it["name"] != status["node"] and it["state"] == "alive"]


def is_published(status: Table, app: str) -> bool:
    # The check of a second name for the same application passes through this nginx, and so can bring its visitors here.
    receipts = [receipt for receipt in status["receipts"] if receipt["app"] == app or receipt.get("records")]
    # While DNS updates fail, the record keeps a server that picored no longer wants there.
    if any(status["node"] in receipt["published"] for receipt in receipts):
        return True
    # Right after a start, picored has not heard of the active server yet, but decides nothing either.
    own = next(member for member in status["members"] if member["name"] == status["node"])
    return bool(status["quorum"] and app_of(own, app).get("wanted"))


def record_publication() -> None:
    STATE.mkdir(exist_ok=True)
    LAST_PUBLISHED.touch()


def may_close(status: Table, app: str) -> bool:
    if LAST_PUBLISHED.exists() and time.time() - LAST_PUBLISHED.stat().st_mtime < OPEN_SECONDS:
        return False
    # The active server can write the record before this one hears of that decision, so the first doubt opens the gate.
    for member in other_members(status):
        served = app_of(member, app)
        if served.get("state") == "up" and served.get("wanted") and not member["stopping"]:
            return bool(status["quorum"])
    return False


def update_gate(app: str) -> None:
    with suppress(Failure):
        status = read_status(MAX_STATUS_SECONDS)
        if is_published(status, app):
            record_publication()
        elif may_close(status, app):
            return GATE_CLOSED.touch()
    GATE_CLOSED.unlink(missing_ok=True)


def keep_gate(app: str) -> None:
    """Decides again at each of picored's events. The timer would refuse the visitors of a failover for up to a minute."""
    while True:
        with subprocess.Popen(["picored", "events", "--follow", "--json"], stdout=subprocess.PIPE, bufsize=0) as events:
            assert events.stdout
            while not select.select([events.stdout], [], [], GATE_INTERVAL_SECONDS)[0] or events.stdout.read(65536):
                update_gate(app)
        GATE_CLOSED.unlink(missing_ok=True)
        time.sleep(GATE_INTERVAL_SECONDS)


def start_gate() -> None:
    if is_running(GATE_UNIT):
        return
    # systemd removes the directory, and so opens the gate, however the process ends.
    properties = [f"RuntimeDirectory={GATE_CLOSED.parent.name}", f"BindsTo={PROXY_UNIT}", f"After={PROXY_UNIT}"]
    run("systemd-run", "--collect", f"--unit={GATE_UNIT}", *(f"-p{it}" for it in properties), PROGRAM, "keep-gate")


def is_ban_announced() -> bool:
    """Whether the other server says that its CrowdSec would ban this one."""
    with suppress(Failure):
        members = other_members(read_status(MAX_STATUS_SECONDS))
        return any(BAN_TAG.items() <= app_of(member, NAME).get("tags", {}).items() for member in members)
    return False


# --- Keeps this server in line with its role, and reports on the saved pages. A timer and each takeover run this.

# standby.sh takes this file as the sign that saved pages are on.
SETTINGS = Path("/etc/standby-pages.json")
RELOAD_PENDING = STANDBY_RUN / "pages-reload-pending"
STANDBY_SINCE = STATE / "standby-since"
CRAWL_UNIT = f"{NAME}-crawl.service"

CRAWL_INTERVAL_SECONDS = 3600
FAILED_CRAWL_INTERVAL_SECONDS = 900
# After a takeover, the new standby has this long to save the home page.
GRACE_SECONDS = 300
MAX_AGE_HOURS = 4
MAX_KEPT_DAYS = 7
MAX_FAILED_CRAWLS = 4


@dataclass
class Settings:
    port: int
    max_urls: int


def read_settings() -> Settings:
    if not SETTINGS.exists():
        raise Failure(f"saved pages are off: `{NAME} on` turns them on")
    return Settings(**json.loads(SETTINGS.read_text()))


@contextmanager
def locked() -> Iterator[None]:
    """Without this, the timer could start nginx on the application's port right after a takeover has stopped it."""
    with PROGRAM.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def delete_pages() -> None:
    run("systemctl", "stop", CRAWL_UNIT, PROXY_UNIT)
    for directory in (PAGES, CRAWL):
        if directory.exists():
            shutil.rmtree(directory)


def reload_picored() -> None:
    RELOAD_PENDING.touch()
    if is_running("picored"):
        run("picored", "reload")
    RELOAD_PENDING.unlink()


def update_picored(config: Config, app: Table) -> None:
    # The operator's check may have a token in its URL.
    has_changed = write_file(DROP_IN, drop_in_text(app, own_priority(), would_ban(config.other)), like=PICORED_CONFIG)
    has_changed |= move_primary_mode(config.app, f"{config.app}-primary")
    if has_changed or RELOAD_PENDING.exists():
        reload_picored()


def update_proxy(config: Config, settings: Settings, app: Table) -> None:
    run("install", "--directory", "--mode=750", f"--group={NAME}", STATE)
    run("install", "--directory", "--mode=700", f"--owner={NAME}", PAGES, CRAWL)
    if not STANDBY_SINCE.exists():
        STANDBY_SINCE.touch()

    # The crawler may have no access to the check's own file.
    roots = STATE / "roots.pem"
    has_changed = write_file(roots, Path(app["check"].get("ca_file") or find_ca_file()).read_text())
    site = Site(config.site, config.other, str(roots), settings.max_urls)
    write_file(SITE_FILE, json.dumps(asdict(site)))

    certificate = find_certificate(config) if settings.port == 443 else None
    text = nginx_config(site, describe_check(app), settings.port, certificate)
    if certificate:
        text += f"# A renewal changes this line, which causes a reload: {certificate[0].stat().st_mtime}\n"
    has_changed |= write_file(NGINX_CONFIG, text)
    if not succeeds("systemctl", "reload-or-restart" if has_changed else "start", PROXY_UNIT):
        # Otherwise the next run would see no change, and leave nginx with its old certificate.
        NGINX_CONFIG.unlink()
        raise Failure(f"nginx does not start on port {settings.port}: see `journalctl -u {NAME}`")


def is_crawl_due() -> bool:
    report = read_report()
    if SUSPENDED.exists():
        return False
    if not HOME_LINK.exists() or (report.is_first and (report.limit == "time" or report.failure)):
        return True
    interval = FAILED_CRAWL_INTERVAL_SECONDS if report.failure or report.delivery_problem else CRAWL_INTERVAL_SECONDS
    return not 0 <= time.time() - report.ended < interval


def follow_role(config: Config) -> None:
    with locked():
        settings = read_settings()
        if is_active():
            # When this server is the standby again, today's pages may long have been withdrawn.
            delete_pages()
            STANDBY_SINCE.unlink(missing_ok=True)
            update_picored(config, read_app(config, settings.port))
            record_publication()
            return
        # A replaced server gets picored only after `standby set-up`.
        if not PICORED_CONFIG.exists():
            return

        if 0 < read_report().oldest_check < time.time() - MAX_KEPT_DAYS * 86400:
            delete_pages()
        # picored comes first. Its former check would be passed on to the active server, and succeed.
        app = read_app(config, settings.port)
        update_picored(config, app)
        update_proxy(config, settings, app)
        start_gate()
        # If CrowdSec has come to the active server since `on`, the next crawl would get this server banned.
        if is_crawl_due() and not is_ban_announced():
            run("systemctl", "start", "--no-block", CRAWL_UNIT)


def suspend(reason: str) -> None:
    with locked():
        read_settings()
        if write_file(SUSPENDED, reason):
            delete_pages()


def find_pages_problem() -> str:
    report = read_report()
    remedy = f"Run `{NAME} crawl`"
    if report.failure:
        remedy = f"Correct this, and run `{NAME} crawl`: {report.failure}"
    elif report.limit == "time" and not report.is_first:
        remedy = f"The site is too slow for so many: run `{NAME} on --max-urls {max(report.urls // 4, 10)}`"

    if SUSPENDED.exists():
        return SUSPENDED.read_text()
    if not HOME_LINK.exists():
        return f"no pages are saved. {remedy}"
    if time.time() - (report.oldest_check or HOME_LINK.lstat().st_mtime) > MAX_AGE_HOURS * 3600:
        return f"saved pages are more than {MAX_AGE_HOURS} hours old. {remedy}"
    if report.failures_in_a_row >= MAX_FAILED_CRAWLS:
        return f"pages are missing, because each crawl fails. {remedy}"
    return report.delivery_problem


def find_problem(config: Config) -> str:
    # A rule that is added months later would give its rights to everybody who connects to the standby.
    rights = find_special_rights(config.other)
    if rights and is_active():
        with suppress(Failure):
            config.on_other(PROGRAM, "suspend", stdin=rights)

    try:
        follow_role(config)
    except (Failure, OSError) as failure:
        return rights or str(failure)
    if not rights and would_ban(config.other):
        return describe_ban(config.other)
    if rights or not STANDBY_SINCE.exists():
        return rights
    is_new = time.time() - STANDBY_SINCE.stat().st_mtime < GRACE_SECONDS
    return "" if is_new and not SUSPENDED.exists() else find_pages_problem()


def review(config: Config) -> str:
    """Tells picored of the problem, if there is one, and returns it."""
    problem = find_problem(config)
    if is_running("picored"):
        succeeds("picored", "beat", NAME, *(["--fail", f"--reason={' '.join(problem.split())}"] if problem else []))
    return problem


def describe_server(config: Config) -> str:
    problem = review(config)
    lines = ["active" if is_active() else "standby"]
    if not is_active():
        problem = problem or find_pages_problem()
        lines += describe_pages()
    if problem:
        lines.append(f"problem: {problem}")
    return "\n  ".join(lines)


def describe_pages() -> list[str]:
    report = read_report()
    lines = []
    if report.urls:
        checked = time.strftime("%F %T %Z", time.localtime(report.oldest_check))
        lines.append(f"saved: {report.urls} URLs with {report.size / 10**6:.1f} MB, all checked since {checked}")
    if report.failure:
        lines.append(f"last crawl: failed: {report.failure}")
    elif report.ended and not (report.is_first and report.limit == "time"):
        lines.append(f"last crawl: stopped at its limit of {report.limit}" if report.limit else "last crawl: complete")
    if is_running(CRAWL_UNIT):
        lines.append("a crawl is running")
    return lines


# --- The steps of `on` and `off` that run on each server.

UNITS = Path("/etc/systemd/system")
TIMER = f"{NAME}-review.timer"
MAX_CRAWL_UNIT_SECONDS = MAX_CRAWL_SECONDS + 600
MAX_CHECK_SECONDS = 90

UNIT_FILES = {
    TIMER: """[Timer]
OnActiveSec=1s
OnUnitInactiveSec=1min
AccuracySec=1s
[Install]
WantedBy=timers.target
""",
    f"{NAME}-review.service": f"""[Unit]
After=picored.service
[Service]
Type=oneshot
ExecStart={PROGRAM} review
TimeoutStartSec=3min
SyslogLevel=notice
LogLevelMax=notice
""",
    CRAWL_UNIT: f"""[Unit]
StartLimitIntervalSec=0
[Service]
Type=oneshot
ExecStart={PROGRAM} run-crawler
TimeoutStartSec={MAX_CRAWL_UNIT_SECONDS}
SuccessExitStatus=SIGTERM
User={NAME}
Nice=10
MemoryMax=512M
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
ReadWritePaths={PAGES} {CRAWL}
SystemCallFilter=@system-service
""",
    PROXY_UNIT: f"""[Unit]
StartLimitIntervalSec=0
[Service]
Type=forking
Group={NAME}
RuntimeDirectory={NAME}
RuntimeDirectoryMode=0750
PIDFile={RUN}/nginx.pid
ExecStart=nginx -e stderr -c {NGINX_CONFIG}
ExecReload=nginx -e stderr -c {NGINX_CONFIG} -s reload
Restart=always
RestartSec=2
TimeoutStopSec=5
""",
}


def require_programs(config: Config, settings: Settings) -> None:
    if not shutil.which("nginx"):
        raise Failure("install nginx, after `systemctl mask nginx` so that it does not take your web server's ports")
    if not shutil.which("openssl"):
        raise Failure("install openssl")

    is_nginx_used = "nginx" in [unit.removesuffix(".service") for unit in [config.web_server, *config.units]]
    if settings.port == 443 and not is_nginx_used and succeeds("systemctl", "is-enabled", "nginx"):
        raise Failure("nginx.service could take your web server's ports at the next boot: run `systemctl mask --now nginx`")


def check_server(config: Config, settings: Settings) -> None:
    require_programs(config, settings)
    if not PICORED_CONFIG.exists() or not succeeds("systemctl", "is-active", "picored"):
        raise Failure("picored does not run here: finish the steps of `picored help standby`")
    rights = find_special_rights(config.other)
    if rights:
        raise Failure(rights)
    if would_ban(config.other):
        raise Failure(describe_exemption(config.other))
    if settings.port == 443:
        find_certificate(config)
    run("picored", "check", f"--replace={DROP_IN}=-", stdin=drop_in_text(read_app(config, settings.port), 1))


def install(config: Config, settings: Settings) -> None:
    require_programs(config, settings)
    # An allow list that the operator has just corrected would otherwise still let the crawl in.
    succeeds("systemctl", "reload", "--", config.web_server or config.units[0])
    # The gate would otherwise keep running the former script.
    succeeds("systemctl", "try-restart", GATE_UNIT)
    if not succeeds("id", NAME):
        run("useradd", "--system", "--user-group", "--home-dir=/nonexistent", "--shell=/usr/sbin/nologin", NAME)
    for name, text in UNIT_FILES.items():
        write_file(UNITS / name, f"# Written by `{NAME} on`.\n{text}")
    run("systemctl", "daemon-reload")
    write_file(SETTINGS, json.dumps(asdict(settings)))
    if PICORED_CONFIG.exists():
        with locked():
            update_picored(config, read_app(config, settings.port))
    run("systemctl", "enable", "--now", TIMER)


def prove_standby(config: Config) -> None:
    """Waits for the first crawl, and for picored's two checks to tell the saved pages from the application."""
    if SUSPENDED.exists():
        # The pages are missing for a known reason, which needs no further alert.
        STANDBY_SINCE.touch()
        SUSPENDED.unlink()
    is_proven = HOME_LINK.exists() and not read_report().delivery_problem
    follow_role(config)
    if not is_proven:
        run("systemctl", "start", CRAWL_UNIT, seconds=MAX_CRAWL_UNIT_SECONDS)
    report = read_report()
    if not HOME_LINK.exists():
        raise Failure(f"cannot save https://{config.site}/: {report.failure}. See `picored help readable`")
    if report.delivery_problem:
        raise Failure(report.delivery_problem)

    deadline = time.monotonic() + MAX_CHECK_SECONDS
    for app, state in {config.app: "up", f"{config.app}-primary": "down"}.items():
        while check_states().get(app) != state:
            if time.monotonic() > deadline:
                raise Failure(f"{app} is not {state} on the standby. Check a page that the application itself answers")
            time.sleep(1)


def uninstall(config: Config) -> None:
    with locked():
        units = [name for name in UNIT_FILES if (UNITS / name).exists()]
        if units:
            run("systemctl", "disable", "--now", *units)
            succeeds("systemctl", "reset-failed", *units)
        move_primary_mode(f"{config.app}-primary", config.app)
        for file in [SETTINGS, DROP_IN, *(UNITS / name for name in units)]:
            file.unlink(missing_ok=True)

        if STATE.exists():
            shutil.rmtree(STATE)
        try:
            reload_picored()
        finally:
            run("systemctl", "daemon-reload")
            if succeeds("id", NAME):
                run("userdel", NAME)


# --- The commands.

DEFAULT_MAX_URLS = 2000
QUESTION = """The standby saves what the site shows to its address, and passes visitors on from that address.
If the site trusts either server's address, everybody gets those rights. The web server's config shows no such rule,
but there may be one in an .htaccess file, the application, a plugin, a firewall or a VPN.
An exemption from CrowdSec's bans does not count.
Does {site} treat both servers' addresses like any stranger's? [yes/no]: """


@contextmanager
def no_takeover() -> Iterator[None]:
    """A takeover on either server tests this lock. It would otherwise wait for a check that is being renamed."""
    with (STANDBY_RUN / "takeover.lock").open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise Failure("a takeover or a setup is running: try again when it has ended") from error
        yield


def send_program(config: Config) -> None:
    script = 'cat >"$0.new" && chmod 755 "$0.new" && sync "$0.new" && mv "$0.new" "$0"'
    config.on_other("sh", "-c", script, PROGRAM, stdin=PROGRAM.read_text())


def confirm_no_special_rights(config: Config) -> None:
    if not sys.stdin.isatty():
        raise Failure("if the site treats both servers' addresses like any stranger's, add --no-special-rights")
    print(QUESTION.format(site=config.site), end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise Failure("nothing was turned on. Protect those pages with a login instead of an address, and try again")


def turn_on(config: Config, arguments: argparse.Namespace) -> None:
    if not is_active():
        raise Failure("run this on the active server, which `standby status` names")
    old = read_settings() if SETTINGS.exists() else None
    max_urls = arguments.max_urls or (old.max_urls if old else DEFAULT_MAX_URLS)
    settings = Settings(arguments.port or find_port(config), max_urls)
    as_json = json.dumps(asdict(settings))

    check_server(config, settings)
    send_program(config)
    config.on_other(PROGRAM, "check-standby", stdin=as_json)
    if not arguments.no_special_rights:
        confirm_no_special_rights(config)

    with no_takeover():
        print(f"Setting up {config.other} to answer on port {settings.port}, and saving the first pages.", flush=True)
        if not old:
            print(f"Expect an alert that {config.app} is down on that server, and its all-clear.", flush=True)
        try:
            install(config, settings)
            config.on_other(PROGRAM, "install", stdin=as_json)
            config.on_other(PROGRAM, "prove-standby", seconds=MAX_CRAWL_UNIT_SECONDS)
        except (Failure, OSError, KeyboardInterrupt):
            if not old:
                turn_off(config)
            raise
    print("Saved pages are on.")
    print_status(config)


def require_other(config: Config) -> None:
    """A server that returned with saved pages still on would make picored report a missing primary."""
    try:
        config.on_other("true")
    except Failure as failure:
        raise Failure(f"{config.other} does not answer. Wait for it, or add --only-here if it is gone for good") from failure


def turn_off(config: Config) -> None:
    # The standby comes first. If only that server had APP-primary, picored would report that there is no primary.
    if not is_active():
        uninstall(config)
    try:
        config.on_other("sh", "-c", 'test ! -e "$0" || { "$0" uninstall && rm "$0"; }', PROGRAM)
    except Failure as failure:
        raise Failure(f"saved pages are off only here. Run this again when {config.other} works: {failure}") from failure
    finally:
        if is_active():
            uninstall(config)
    print("Saved pages are off on both servers.")


def print_status(config: Config) -> bool:
    """Returns whether all is well."""
    read_settings()
    try:
        other = config.on_other(PROGRAM, "describe").strip()
    except Failure as failure:
        other = f"unknown\n  problem: {failure}"
    text = f"this server: {describe_server(config)}\n{config.other}: {other}"
    print(text)
    return "\n  problem: " not in text and "\n  last crawl: failed" not in text


def crawl_here(config: Config) -> None:
    if is_active():
        raise Failure("both servers are active: see `standby status`")
    if SUSPENDED.exists():
        raise Failure(SUSPENDED.read_text())
    follow_role(config)
    if is_ban_announced():
        raise Failure(describe_ban("the standby"))
    # A running crawl may already be past the page that the operator has just withdrawn.
    run("systemctl", "restart", CRAWL_UNIT, seconds=MAX_CRAWL_UNIT_SECONDS)
    if read_report().is_first:
        run("systemctl", "start", CRAWL_UNIT, seconds=MAX_CRAWL_UNIT_SECONDS)


def crawl_now(config: Config) -> None:
    read_settings()
    print(f"Crawling {config.site}, for at most {MAX_CRAWL_SECONDS // 60} minutes.", flush=True)
    if is_active():
        config.on_other(PROGRAM, "crawl-here", seconds=MAX_CRAWL_UNIT_SECONDS)
    else:
        crawl_here(config)


def check_standby(config: Config) -> None:
    if is_active():
        raise Failure("both servers are active: see `standby status`")
    with no_takeover():
        check_server(config, Settings(**json.load(sys.stdin)))


def install_other(config: Config) -> None:
    send_program(config)
    config.on_other(PROGRAM, "install", stdin=SETTINGS.read_text())


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=NAME, description="Keeps public pages readable: see `picored help readable`.")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    on = commands.add_parser("on", help="turn saved pages on for both servers; run it on the active one")
    on.add_argument("--no-special-rights", action="store_true", help="confirm that the site trusts neither server's address")
    on.add_argument("--port", type=int, help="the application's HTTP port, if it cannot be detected")
    on.add_argument("--max-urls", type=int, metavar="N", help=f"how many URLs to save (at first {DEFAULT_MAX_URLS})")
    off = commands.add_parser("off", help="turn them off on both servers, and delete them")
    off.add_argument("--only-here", action="store_true", help="leave out the other server, because it is gone for good")
    commands.add_parser("status", help="show what is saved, and exit with 1 if there is a problem")
    commands.add_parser("crawl", help="bring the saved pages up to date now, as a timer does every hour")

    arguments = parser.parse_args()
    if getattr(arguments, "port", None) not in (None, *range(1, 65536)):
        on.error("--port must be from 1 to 65535")
    if getattr(arguments, "max_urls", None) not in (None, *range(10, 20001)):
        on.error("--max-urls must be from 10 to 20000")
    return arguments


# For systemd, standby.sh and the other server.
INTERNAL_COMMANDS: dict[str, Callable[[Config], None]] = {
    "check-standby": check_standby,
    "crawl-here": crawl_here,
    "describe": lambda config: print(describe_server(config)),
    "follow-role": follow_role,
    "install": lambda config: install(config, Settings(**json.load(sys.stdin))),
    "install-other": install_other,
    "keep-gate": lambda config: keep_gate(config.app),
    "prove-standby": prove_standby,
    "review": lambda config: print(review(config), end=""),
    "suspend": lambda _: suspend(sys.stdin.read()),
    "uninstall": uninstall,
}


def prepare() -> Config:
    if os.geteuid() != 0:
        raise Failure("run this with sudo")
    if not PROGRAM.exists() or not PROGRAM.samefile(sys.argv[0]):
        raise Failure(f"install this file as {PROGRAM}, and run that")
    os.umask(0o022)
    os.environ["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    config = read_config()
    STANDBY_RUN.mkdir(mode=0o700, exist_ok=True)
    return config


def run_crawler() -> None:
    if os.geteuid() == 0:
        raise Failure(f"the crawler does not run as root: use `{NAME} crawl`")
    report = crawl_site(Site(**json.loads(SITE_FILE.read_text())), MAX_CRAWL_SECONDS)
    print(f"{report.urls} URLs are saved. {report.failure}")


def main() -> None:
    line = " ".join(sys.argv[1:])
    if line == "run-crawler":
        return run_crawler()
    if line in INTERNAL_COMMANDS:
        return INTERNAL_COMMANDS[line](prepare())

    arguments = parse_arguments()
    config = prepare()
    if arguments.command == "on":
        return turn_on(config, arguments)
    if arguments.command == "off":
        with no_takeover():
            if arguments.only_here:
                return uninstall(config)
            require_other(config)
            return turn_off(config)
    if arguments.command == "crawl":
        crawl_now(config)
    if not print_status(config):
        sys.exit(1)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as problem:
        names_server = str(problem).startswith((f"{NAME} on ", "standby on "))
        sys.exit(str(problem) if names_server else f"{NAME} on {socket.gethostname()}: {problem}")
    except KeyboardInterrupt:
        sys.exit(130)
