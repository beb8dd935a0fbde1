"""The saved answers. They lie in nginx's cache, which unlike plain files keeps each answer's status and headers."""

import hashlib
import json
import re
import socket
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from common import CRAWL, PAGES, SOURCE_SOCKET, STORE_SOCKET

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
