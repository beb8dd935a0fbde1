"""A blog and a forge with public and private pages, and a visitor who reads and writes at both of their servers."""

import copy
import http.client
import itertools
import json
import re
import socket
import ssl
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from email.message import Message

from database_applications import Gitea, WordPress
from internet import Internet
from machines import Machine
from standby import KEEPALIVE, PAGE
from standby_databases import DatabaseSite
from writers import PORT

TTL = 60
POSTS = 30
SECRET = "private-words"
BLOG = f"""<?php
$_SERVER['HTTP_HOST'] = 'www.example.org';
require '/usr/share/wordpress/wp-load.php';
update_option('home', 'https://www.example.org');
update_option('comments_notify', 0);
update_option('show_avatars', 0);
function post($id, $text, $more = []) {{
    wp_insert_post($more + ['import_id' => $id, 'post_title' => "Post $id", 'post_content' => $text,
        'post_status' => 'publish', 'post_author' => 1]);
}}
$picture = wp_upload_bits('logo.png', null, file_get_contents(ABSPATH . 'wp-admin/images/wordpress-logo.png'))['url'];
// The gaps leave room for the uploads that arrive meanwhile.
for ($n = 0; $n < {POSTS}; $n++) post(1000 + 100 * $n, "<img src='$picture'> Words of post $n.");
post(900, '{SECRET}', ['post_status' => 'private']);
post(901, '{SECRET}', ['post_status' => 'draft']);
post(902, '{SECRET}', ['post_password' => 'sesame']);
require_once ABSPATH . WPINC . '/class-phpass.php';
echo "\\n", LOGGED_IN_COOKIE, '=', urlencode(wp_generate_auth_cookie(1, time() + 86400, 'logged_in')),
    '; wp-postpass_', COOKIEHASH, '=', urlencode((new PasswordHash(8, true))->HashPassword('sesame'));
"""


@dataclass
class Reply:
    status: int = 0
    headers: Message = field(default_factory=Message)
    text: str = ""

    def way(self) -> str:
        return self.headers.get("Standby-Pages", "direct")


def ask(server: Machine, line: str, headers: dict[str, str] | None = None, body: str | None = None) -> Reply:
    """The status is 0 if there is no answer within 10 s."""
    method, path = line.split()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    connection = http.client.HTTPConnection("www.example.org")
    try:
        plain = socket.create_connection((server.ipv4, 443), timeout=10)
        connection.sock = context.wrap_socket(plain, server_hostname="www.example.org")
        connection.request(method, path, body, {"Content-Type": "application/json", **(headers or {})})
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read().decode(errors="replace"))
    except (OSError, http.client.HTTPException):
        return Reply()
    finally:
        connection.close()


class ReadableSite(DatabaseSite):
    # Each public URL with words of its page.
    public: dict[str, str]
    # These URLs show SECRET to a request with the headers in `login`.
    private: list[str]
    login: dict[str, str]
    comments_query: str
    flags = ""

    def kept_directories(self) -> list[str]:
        return [*super().kept_directories(), "/var/lib/standby*"]

    def comment(self, server: Machine, text: str) -> Reply:
        raise NotImplementedError

    def comments(self) -> Counter[str]:
        rows = self.database.sql(self.active, self.comments_query, self.application.name)
        return Counter(re.findall(r"comment-\d+", rows))


class Blog(ReadableSite):
    """Debian's WordPress, whose Apache is the application."""

    public = {f"/?p={1000 + 100 * number}": f"Words of post {number}." for number in range(POSTS)}
    private = ["/?p=900", "/?p=901&preview=true", "/?p=902"]
    comments_query = "SELECT comment_content FROM wp_comments"

    def __init__(self, internet: Internet) -> None:
        super().__init__(internet, WordPress())
        self.login = {"Cookie": self.active.run("cd /; runuser -u www-data php 2> /dev/null", stdin=BLOG).splitlines()[-1]}
        [example] = PAGE["Set it up"].blocks("bash")
        self.configure(**dict(line.split("=") for line in example.splitlines()))

    def comment(self, server: Machine, text: str) -> Reply:
        login = {"Authorization": self.application.authorization}
        return ask(server, f"POST {WordPress.api}/comments", login, json.dumps({"post": 1, "content": text}))


class Forge(ReadableSite):
    """Gitea behind nginx."""

    public = {f"/anna/site/issues/{number}": f"Question {number} of ours" for number in range(2, 12)}
    private = ["/api/v1/repos/anna/hidden", "/anna/hidden/raw/branch/main/README.md"]
    comments_query = "SELECT content FROM comment"
    flags = "--max-urls 300"

    def __init__(self, internet: Internet) -> None:
        gitea = Gitea()
        gitea.issue = self.issue = Gitea.issue.removeprefix("/app")
        super().__init__(internet, gitea)
        self.configure(DATA="(/var/lib/gitea /etc/gitea)", DATABASE="postgresql:gitea")
        self.login = {"Authorization": gitea.authorization}

        hidden = {"name": "hidden", "private": True, "auto_init": True, "readme": "Default", "description": SECRET}
        assert gitea.call(self.active, "POST /api/v1/user/repos", json.dumps(hidden))
        for title in self.public.values():
            assert gitea.call(self.active, "POST /api/v1/repos/anna/site/issues", json.dumps({"title": title}))
        # The standby's setup restarts Gitea.
        self.active.run("sed -i '/^HTTP_PORT/a ROOT_URL = https://www.example.org/' /etc/gitea/app.ini", "git")

    def serve_https(self) -> None:
        self.reader.serve_https("nginx", f"{KEEPALIVE} location / {{ proxy_pass http://127.0.0.1:{PORT}; }}")
        for server in self.reader.servers:
            server.run("systemctl enable nginx")

    def comment(self, server: Machine, text: str) -> Reply:
        return ask(server, f"POST {self.issue}/comments", self.login, json.dumps({"body": text}))


@dataclass
class Sample:
    """How each address has served a read and a write at one moment. An address that has failed is missing."""

    time: float
    record: list[str]
    reads: dict[str, str] = field(default_factory=dict)
    writes: dict[str, str] = field(default_factory=dict)


class Visitor:
    """Every two seconds, looks the site up, and reads and writes at both servers."""

    numbers = itertools.count()

    def __init__(self, site: ReadableSite) -> None:
        self.site = site
        self.samples: list[Sample] = []
        self.acknowledged: set[str] = set()
        self.leaks: list[str] = []
        self.has_ended = threading.Event()
        self.threads = [threading.Thread(target=self.keep_visiting, daemon=True)]
        self.first_record = site.internet.record()
        self.threads[0].start()

    def keep_visiting(self) -> None:
        while not self.has_ended.wait(2 - time.monotonic() % 2):
            self.samples.append(Sample(time.monotonic(), self.site.internet.record()))
            for server, work in itertools.product(self.site.reader.servers, [self.read, self.write, self.pry]):
                self.threads.append(threading.Thread(target=work, args=[server, len(self.samples) - 1], daemon=True))
                self.threads[-1].start()

    def stop(self) -> None:
        self.has_ended.set()
        for thread in self.threads:
            thread.join()

    def read(self, server: Machine, index: int) -> None:
        url, words = list(self.site.public.items())[index % len(self.site.public)]
        reply = ask(server, f"GET {url}")
        if reply.status == 200 and words in reply.text:
            self.samples[index].reads[server.ipv4] = reply.way()

    def write(self, server: Machine, index: int) -> None:
        text = f"comment-{next(self.numbers)}"
        reply = self.site.comment(server, text)
        if reply.status == 201:
            self.acknowledged.add(text)
            self.samples[index].writes[server.ipv4] = reply.way()

    def pry(self, server: Machine, index: int) -> None:
        """Asks the standby for a private page right after its owner has."""
        if server is not self.site.standby or index % 2:
            return
        url = self.site.private[index // 2 % len(self.site.private)]
        ask(server, f"GET {url}", self.site.login)
        if SECRET in ask(server, f"GET {url}").text:
            self.leaks.append(url)

    def record_at(self, moment: float) -> list[str]:
        return next((it.record for it in reversed(self.samples) if it.time <= moment), self.first_record)

    def score(self, lag: float = 0) -> tuple[float, float]:
        """The share of served reads and the seconds of refused writes, over resolvers with cached records of every age."""
        reads = refused = 0.0
        for sample, age in itertools.product(self.samples, range(TTL)):
            record = self.record_at(sample.time - age - lag) or ["none"]
            reads += sum(address in sample.reads for address in record) / len(record)
            refused += sum(address not in sample.writes for address in record) / len(record)
        return reads / TTL / len(self.samples), 2 * refused / TTL

    def score_without_pages(self) -> tuple[float, float]:
        """The same if only the application answered, and the record moved the moment that it ran on another server."""
        samples = []
        record = self.first_record
        for sample in self.samples:
            reads = {address: way for address, way in sample.reads.items() if way == "direct"}
            writes = {address: way for address, way in sample.writes.items() if way == "direct"}
            record = list(reads) or record
            samples.append(Sample(sample.time, record, reads, writes))
        plain = copy.copy(self)
        plain.samples = samples
        return plain.score()
