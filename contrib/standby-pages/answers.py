"""Requests a URL as an anonymous visitor, and turns the answer into its saved form."""

import http.client
import re
import signal
import socket
import ssl
import time
import zlib
from dataclasses import dataclass
from email.message import Message

from common import HEADER, NAME, Failure, Site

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
