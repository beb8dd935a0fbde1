"""The saved answers. They lie in nginx's cache, which unlike plain files keeps each answer's status and headers."""

import hashlib
import json
import socket
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from common import CRAWL, PAGES, SOURCE_SOCKET, STORE_SOCKET

INDEX = CRAWL / "index"
MAX_STORE_SECONDS = 10


@dataclass
class Entry:
    url: str
    checked: float
    size: int
    # The headers with which the next crawl asks whether the file has changed.
    conditions: dict[str, str]


def cache_file(url: str) -> Path:
    return PAGES / hashlib.md5(url.encode(), usedforsecurity=False).hexdigest()


class Store:
    def __init__(self) -> None:
        INDEX.mkdir(exist_ok=True)
        self.entries: dict[str, Entry] = {}
        for file in INDEX.iterdir():
            with suppress(ValueError, TypeError, FileNotFoundError):
                entry = Entry(**json.loads(file.read_text()))
                if cache_file(entry.url).stat().st_size > entry.size:
                    self.entries[entry.url] = entry

        # After a power cut, a page may lack its entry. No crawl would then notice that it has been withdrawn.
        known = {cache_file(url).name for url in self.entries}
        for file in [*PAGES.iterdir(), *INDEX.iterdir()]:
            if file.name not in known:
                file.unlink(missing_ok=True)

    def size(self) -> int:
        return sum(entry.size for entry in self.entries.values())

    def record(self, entry: Entry) -> None:
        self.entries[entry.url] = entry
        (INDEX / cache_file(entry.url).name).write_text(json.dumps(asdict(entry)))

    def drop(self, url: str) -> None:
        cache_file(url).unlink(missing_ok=True)
        (INDEX / cache_file(url).name).unlink(missing_ok=True)
        self.entries.pop(url, None)

    def save(self, entry: Entry, answer: bytes) -> None:
        """Asks nginx for the URL at its private socket, and acts as the upstream from which nginx fills its cache."""
        SOURCE_SOCKET.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as source, socket.socket(socket.AF_UNIX) as client:
            source.settimeout(MAX_STORE_SECONDS)
            source.bind(str(SOURCE_SOCKET))
            source.listen()
            client.settimeout(MAX_STORE_SECONDS)
            client.connect(str(STORE_SOCKET))
            client.sendall(f"HEAD / HTTP/1.0\r\nSaved-Url: {entry.url}\r\n\r\n".encode())

            with source.accept()[0] as upstream:
                upstream.settimeout(MAX_STORE_SECONDS)
                upstream.recv(4096)
                upstream.sendall(answer)
            while client.recv(4096):
                pass

        # nginx tells its client nothing of a full disk. The old page must go then, because it may have withdrawn text.
        if not cache_file(entry.url).read_bytes().endswith(answer):
            self.drop(entry.url)
            raise OSError("nginx has not stored an answer")
        self.record(entry)
