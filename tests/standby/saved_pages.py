#!/usr/bin/env python3
"""Tests what standby-pages saves and serves, with the real nginx in front of a small site. Needs root.

Usage: tests/standby/saved_pages.py [--script FILE] [TEST...]

The standby is 127.0.0.1, and the active server is 127.0.0.2. tests/site/readable.py tests the setup, with real applications.
"""

import argparse
import cProfile
import gzip
import http.client
import os
import ssl
import subprocess
import sys
import threading
import time
import tomllib
import tracemalloc
import types
from collections.abc import Callable
from dataclasses import dataclass, field
from html.parser import HTMLParser
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest import mock

from hosts import empty, enter_namespaces

SITE = "www.example.org"
EXPECTED_BODY = 'costs $5; "ok" \\ }'
SITEMAP_NAMESPACE = "http://www.sitemaps.org/schemas/sitemap/0.9"
script: Any = types.ModuleType("standby_pages")
TESTS: dict[str, Callable[[], None]] = {}


@dataclass
class Page:
    """With the status 0, the site closes the connection instead of answering."""

    body: str = ""
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)
    seconds: float = 0


pages: dict[str, Page] = {}
# The request line, the headers and the size of the body.
requests: list[tuple[str, dict[str, str], int]] = []
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        size = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        requests.append((f"{self.command} {self.path}", dict(self.headers), size))
        page = Page("private") if "Cookie" in self.headers else pages.get(self.path, Page(status=404))
        time.sleep(page.seconds)
        if not page.status:
            return
        if self.headers.get("If-None-Match", "none") == page.headers.get("ETag"):
            page = Page(status=304)

        self.send_response_only(page.status)
        for name, value in ({"Content-Type": "text/html", "Content-Length": str(len(page.body))} | page.headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(page.body.encode("latin-1"))

    do_POST = do_PUT = do_GET


class Server(ThreadingHTTPServer):
    def handle_error(self, *_: object) -> None:
        """Several tests make a client hang up."""


def ask(line: str, headers: dict[str, str] | None = None, body: str | None = None, is_https: bool = True) -> Page:
    connection = http.client.HTTPConnection("127.0.0.1", timeout=15)
    if is_https:
        context = ssl.create_default_context(cafile="site.crt")
        context.check_hostname = False
        connection = http.client.HTTPSConnection("127.0.0.1", context=context, timeout=15)
    method, url = line.split()
    connection.request(method, url, body, {"Host": SITE, **(headers or {})})
    response = connection.getresponse()
    return Page(response.read().decode("latin-1"), response.status, dict(response.headers))


def saved(url: str) -> Page:
    return ask(f"GET {url}", {"Standby-Pages": "passed"})


def saved_urls() -> set[str]:
    return {url for url in pages if saved(url).status != 503}


def requested() -> list[str]:
    return [line for line, headers, _ in requests if headers["Standby-Pages"] != "probe"]


def is_unavailable(page: Page) -> bool:
    return page.status == 503 and "Retry-After" in page.headers


def site(max_urls: int = 100) -> Any:
    return script.Site(SITE, "127.0.0.2", os.path.abspath("site.crt"), max_urls)


def crawl(seconds: float = 60, max_urls: int = 100) -> Any:
    requests.clear()
    return script.crawl_site(site(max_urls), seconds)


def peak_memory_of_crawl() -> int:
    tracemalloc.start()
    report = crawl()
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert not report.failure, report.failure
    return peak


def publish(linked: dict[str, Page]) -> None:
    pages.update(linked)
    pages["/"] = Page("<head></head><body>" + "".join(f'<a href="{url}">' for url in linked))


def encoded(text: str, charset: str, content_type: str) -> Page:
    return Page(text.encode(charset).decode("latin-1"), headers={"Content-Type": content_type})


def urlset(*locations: str) -> str:
    entries = "".join(f"<url><loc>{it}</loc></url>" for it in locations)
    return f'<urlset xmlns="{SITEMAP_NAMESPACE}">{entries}</urlset>'


def publish_sitemaps(*sitemaps: Page) -> None:
    urls = {f"/{number}.xml": sitemap for number, sitemap in enumerate(sitemaps)}
    pages.update(urls)
    pages["/robots.txt"] = Page("".join(f"Sitemap: {url}\n" for url in urls))


def requested_pages() -> set[str]:
    return {line.removeprefix("GET ") for line in requested() if not line.endswith((".xml", ".txt"))}


def test(function: Callable[[], None]) -> None:
    TESTS[function.__name__] = function


@test
def saved_answers_keep_their_type_and_security_headers_but_no_cookie() -> None:
    kept = {"Content-Type": "text/plain", "Content-Security-Policy": "sandbox", "X-Content-Type-Options": "nosniff"}
    raw = Page("<script>", headers=kept | {"Set-Cookie": "session=1", "Cache-Control": "max-age=999"})
    publish({"/raw.html": raw, "/admin": Page("private", 302, {"Location": "/"})})
    crawl()

    page = saved("/raw.html?utm_source=a&fbclid=b")
    assert page.body == "<script>" and kept.items() <= page.headers.items(), page
    assert "Set-Cookie" not in page.headers and page.headers["Cache-Control"] == "no-store"
    assert "This is a saved copy" in saved("/").body
    page = saved("/admin")
    assert (page.status, page.headers["Location"], page.body) == (302, "/", "")


@test
def notice_leaves_a_visitors_text_in_its_attribute() -> None:
    pages["/"] = Page('<head><meta content="</head><body><script>run()</script>"></head><body></body>')
    crawl()
    tags = []
    parser: Any = HTMLParser()
    parser.handle_starttag = lambda tag, _: tags.append(tag)
    parser.feed(saved("/").body)
    assert tags == ["head", "meta", "body", "p"], tags


@test
def tracking_parameters_are_ignored_but_no_others() -> None:
    publish({"/a": Page("plain"), "/a?p=1": Page("first")})
    pages["/"].body += '<a href="/b?mc_cid=1">'
    pages["/b"] = Page("linked")
    crawl()
    for query in ["gad_source=1&gclid=1", "srsltid=1", "msclkid=1", "utm_source_platform=a&mc_eid=1"]:
        assert saved(f"/a?{query}").body.startswith("plain") and saved(f"/a?p=1&{query}").body.startswith("first"), query
    for query in ["ref=main", "p=2", "mc_id=1", "gclid=1&p=2", "p=2&gclid=1"]:
        assert is_unavailable(saved(f"/a?{query}")), query
    assert saved("/b?mc_cid=1").body.startswith("linked")


@test
def page_is_shown_and_withdrawn_in_both_letter_cases_of_its_escapes() -> None:
    publish({"/%d0%bc": Page("lower"), "/%D0%B8?q=%D1%80": Page("upper")})
    crawl()
    assert crawl(seconds=0).urls == 3
    assert saved("/%D0%BC").body.startswith("lower") and saved("/%d0%b8?q=%d1%80").body.startswith("upper")
    assert is_unavailable(saved("/%d0%b8?Q=%d1%80"))

    pages["/%d0%bc"] = Page(status=404)
    pages["/%D0%B8?q=%D1%80"] = Page("replaced", headers={"Content-Type": "text/plain"})
    crawl()
    assert is_unavailable(saved("/%D0%BC")) and "upper" not in saved("/%d0%b8?q=%d1%80").body


@test
def redirect_between_two_letter_cases_is_no_loop() -> None:
    publish({"/%d0%bc": Page("text"), "/%D0%BC": Page(status=301, headers={"Location": "/%d0%bc"})})
    crawl()
    assert (saved("/%D0%BC").status, saved("/%d0%bc").status) == (301, 200)


@test
def answers_to_visitors_are_never_saved() -> None:
    crawl()
    for url in ["/", "/draft"]:
        assert ask(f"GET {url}", {"Cookie": "session=1", "Saved-Url": url}).body == "private"
        assert "private" not in saved(url).body


@test
def crawl_follows_sitemaps_and_assets() -> None:
    picture = Page("x" * 300_000, headers={"Content-Type": "image/png"})
    pages["/robots.txt"] = Page(f"Sitemap: https://{SITE}/index.xml")
    pages["/index.xml"] = Page("<sitemapindex><sitemap><loc>/posts.gz</loc></sitemap></sitemapindex>")
    pages["/posts.gz"] = Page(gzip.compress(urlset("/café?a&amp;b").encode()).decode("latin-1"))
    expected = {
        "/caf%C3%A9?a&b": Page('<link rel=stylesheet href="s/a.css"><img srcset="/1.png 2x"><style>p{x:url(2.png)}</style>'),
        "/s/a.css": Page("p { background: url('3.png#x') }", headers={"Content-Type": "text/css"}),
        **dict.fromkeys(["/1.png", "/2.png", "/s/3.png"], picture),
    }
    pages.update(expected)
    crawl()
    assert saved_urls() == {"/", *expected}
    assert saved("/1.png").body == picture.body


@test
def links_are_read_in_the_charset_of_their_page() -> None:
    for charset, word, path, query in [
        ("ISO-8859-1", "müller", "/m%C3%BCller", "m%FCller"),
        ("windows-1251", "мир", "/%D0%BC%D0%B8%D1%80", "%EC%E8%F0"),
    ]:
        text = f'<a href="/{word}.html"><a href="/?q={word}"><img src="/{word}.png"><link rel=stylesheet href=/a.css>'
        pages["/"] = encoded(text, charset, f"text/html; charset={charset}")
        pages["/a.css"] = encoded(f"p {{ background: url(/{word}.gif) }}", charset, f'text/css; charset="{charset}"')
        linked = [f"{path}.html", f"/?q={query}", f"{path}.png", f"{path}.gif"]
        pages.update(dict.fromkeys(linked, Page("text")))
        crawl()
        assert saved_urls() == {"/", "/a.css", *linked}, requested()
        assert saved("/").body.startswith(pages["/"].body) and charset in saved("/").headers["Content-Type"]


@test
def page_with_an_unusable_charset_is_read_as_utf_8() -> None:
    pages["/%C3%BC?%C3%BC"] = Page("text")
    for parameter in ["", "; charset=", "; charset=utf8mb4", "; charset=hex", "; charset=idna"]:
        publish({"/private": encoded("<meta name=robots content=noarchive>", "utf-8", f"text/html{parameter}")})
        pages["/"] = encoded('<a href="/private"><a href="/ü?ü">', "utf-8", f"text/html{parameter}")
        assert not crawl().failure and saved_urls() == {"/", "/%C3%BC?%C3%BC"}, parameter


@test
def link_that_cannot_be_encoded_is_skipped() -> None:
    pages["/last"] = Page("text")
    for charset, link in [("iso-8859-1", "/?q=&#1084;"), ("utf-7", "/+2AA-")]:
        pages["/"] = encoded(f'<a href="{link}"><a href="/last">', "ascii", f"text/html; charset={charset}")
        assert not crawl().failure and requested_pages() - {"/?sitemap=index", "/sitemap.xml.gz"} == {"/", "/last"}


@test
def byte_order_mark_hides_no_rule_of_robots_txt() -> None:
    pages["/robots.txt"] = encoded("User-agent: *\nDisallow: /private", "utf-8-sig", "text/plain; charset=utf-8")
    publish({"/private": Page("text")})
    crawl()
    assert saved_urls() == {"/"}


@test
def sitemaps_are_read_as_xml() -> None:
    prefixed = f"""<sm:urlset xmlns:sm="{SITEMAP_NAMESPACE}" xmlns:image="urn:image">
        <sm:url><image:image><image:loc>/picture</image:loc></image:image><sm:loc> /prefixed </sm:loc></sm:url>
    </sm:urlset>"""
    commented = "<!-- <sitemapindex><loc>/withdrawn</loc> -->"
    publish_sitemaps(
        Page(urlset("/list?tag[]=a", "<![CDATA[/print?id=1&copy=2]]>")),
        Page(commented + urlset("/beside-a-comment")),
        Page(prefixed),
        Page('\n<?xml version="1.0"?><!DOCTYPE urlset>' + urlset("/after-an-empty-line")),
        Page('<?xml version="1.0" encoding="ISO-8859-1"?>' + urlset("/ü")),
    )
    crawl()
    expected = {"/list?tag[]=a", "/print?id=1&copy=2", "/beside-a-comment", "/prefixed", "/after-an-empty-line", "/%C3%BC"}
    assert requested_pages() == {"/", *expected}, requested()


@test
def broken_sitemap_counts_up_to_its_mistake() -> None:
    publish_sitemaps(
        Page(urlset("/before", "/?a=1&b=2", "/after")),
        Page(urlset("/complete", "/cut-off").partition("-off")[0]),
        Page("<!doctype html><p>Not found"),
        *(Page(f'<?xml version="1.0" encoding="{name}"?>' + urlset("/unreadable")) for name in ["utf8mb4", "shift_jis"]),
        Page(urlset("/last")),
    )
    assert not crawl().failure and requested_pages() == {"/", "/before", "/complete", "/last"}, requested()


@test
def sitemap_cannot_fill_the_memory_or_read_a_file() -> None:
    entities = "".join(f'<!ENTITY e{number + 1} "{f"&e{number};" * 10}">' for number in range(9))
    # The larger a file is, the more the parser lets it grow.
    bomb = f'<!DOCTYPE urlset [<!ENTITY e0 "{"x" * 1000}">{entities}]>{" " * 1_000_000}{urlset("/&e9;")}'
    defaults = f'<!DOCTYPE urlset [<!ATTLIST url a CDATA "{"x" * 100_000}">]>{urlset(*[""] * 1000)}'
    Path("secret").write_text("secret")
    external = f'<!DOCTYPE urlset [<!ENTITY file SYSTEM "{Path("secret").resolve().as_uri()}">]>{urlset("/&file;")}'
    publish_sitemaps(Page(bomb), encoded(bomb, "utf-16", "text/xml"), Page(defaults), Page(external), Page(urlset("/last")))

    assert peak_memory_of_crawl() < 50_000_000
    assert requested_pages() == {"/", "/last"}, requested()


@test
def huge_sitemap_cannot_fill_the_memory() -> None:
    start = urlset("/first").removesuffix("</urlset>")
    long_namespace = f'<a xmlns="{"x" * 100_000}">' + "".join(f"<a{number}/>" for number in range(1000))
    for name, rest in {
        "nested elements": "<a>" * 500_000,
        "many elements": '<a b=""/>' * 300_000,
        "a long namespace": long_namespace,
        "a gzip bomb": " " * 100_000_000,
    }.items():
        publish_sitemaps(Page(gzip.compress((start + rest).encode()).decode("latin-1")), Page(urlset("/last")))
        assert peak_memory_of_crawl() < 50_000_000, name
        assert requested_pages() == {"/", "/first", "/last"}, name


@test
def crawl_saves_pictures_that_load_lazily() -> None:
    pages["/"] = Page("""
        <img src="data:," data-lazy-src="/a b.png" data-original="/c.png"><video poster="/d.png" src="/film.mp4"></video>
        <source data-srcset="/w=1,h=1/e.png 1x,/f.png, /g.png 2x">""")
    pictures = ["/a%20b.png", "/c.png", "/d.png", "/w=1,h=1/e.png", "/f.png", "/g.png"]
    pages.update(dict.fromkeys(pictures, Page("png", headers={"Content-Type": "image/png"})))
    crawl()
    assert saved_urls() == {"/", *pictures} and "GET /film.mp4" not in requested()


@test
def articles_are_saved_before_their_forms() -> None:
    for prefix, separator in [("/wiki/", "?"), ("/index.php?title=", "&")]:
        articles = [f"{prefix}{number}" for number in range(6)]
        publish({articles[0]: Page()})
        for url, following in zip(articles, [*articles[1:], "/"], strict=True):
            forms = [f"{url}{separator}action={action}" for action in ["edit", "history"]]
            pages.update(dict.fromkeys(forms, Page("form")))
            pages[url] = Page("".join(f'<a href="{link}">' for link in [*forms, following]))
        assert crawl(max_urls=9).limit == "9 URLs" and saved_urls() >= set(articles), saved_urls()


@test
def crawl_reads_large_sitemaps_but_no_file_that_it_would_discard() -> None:
    # A crawl that read this body would find it cut off, and ask again.
    publish({"/a.zip": Page("zip", headers={"Content-Type": "application/zip", "Content-Length": "99"})})
    sitemap = gzip.compress(urlset(" " * 2_000_000 + "/post").encode(), compresslevel=0)
    pages["/sitemap.xml.gz"] = Page(sitemap.decode("latin-1"), headers={"Content-Type": "application/gzip"})
    pages["/post"] = Page("text")
    crawl()
    assert requested().count("GET /a.zip") == 1 and saved_urls() == {"/", "/post"}


@test
def saved_size_follows_changed_and_dropped_pages() -> None:
    publish({"/a": Page("x" * 1000), "/b": Page("x" * 2000)})
    crawl()
    publish({"/a": Page("x" * 4000)})
    assert crawl().size == sum(entry.size for entry in script.Store().entries.values())


@test
def new_page_costs_no_pass_over_all_saved_ones() -> None:
    def count_calls(saved_before: int) -> int:
        store = script.Store()
        store.entries = {f"/{number}": script.Entry(f"/{number}", 0, 1, {}) for number in range(saved_before)}
        crawler = script.Crawler(site(max_urls=10_000), store)
        with cProfile.Profile() as profile:
            crawler.visit("/")
        return sum(it.callcount for it in profile.getstats())

    assert count_calls(10_000) < count_calls(0) + 5000


@test
def crawl_requests_nothing_forbidden() -> None:
    pages["/robots.txt"] = Page("User-agent: x\nDisallow: /\nUser-agent: *\nDisallow: /*?edit\nDisallow: /a\nAllow: /a/b$")
    publish(dict.fromkeys(["/p?edit=no", "/a/b", "/a/b/no", "/no/login", "https://example.net/no"], Page("text")))
    pages["/"].body += '<a rel="nofollow" href="/no">'
    crawl()
    assert "GET /a/b" in requested() and not [line for line in requested() if "no" in line], requested()


@test
def crawl_saves_only_complete_public_pages() -> None:
    publish({
        "/forbidden": Page("text", 403),
        "/events": Page("text", headers={"Content-Type": "text/calendar"}),
        "/meta": Page("<meta name=robots content=noarchive>"),
        "/header": Page("text", headers={"X-Robots-Tag": "noarchive"}),
        "/large": Page("x" * (script.MAX_FILE_BYTES + 1)),
        "/cut": Page("text", headers={"Content-Length": "99"}),
        "/broken": Page("text", 500),
        "/last": Page("<![nonsense]>"),
    })
    crawl()
    assert saved_urls() == {"/", "/last"}


@test
def crawl_is_paced_and_bounded() -> None:
    pages["/robots.txt"] = Page("User-agent: standby-pages\nCrawl-delay: 0.2\nSitemap: /none")
    publish({f"/{number}": Page("text") for number in range(9)})
    began = time.monotonic()
    assert crawl(max_urls=4).limit == "4 URLs" and time.monotonic() - began > 0.8
    assert len(saved_urls()) == 4


@test
def withdrawn_pages_are_dropped_first() -> None:
    picture = Page("png", headers={"Content-Type": "image/png", "ETag": "1"})
    publish({"/draft": Page("<img src=/draft.png>"), "/locked": Page("private"), "/logo": picture})
    pages["/draft.png"] = picture
    assert crawl().urls == 5

    publish({"/new": Page("text"), "/draft": Page(status=404), "/locked": Page("Password:"), "/logo": picture})
    crawl()
    assert requested().index("GET /draft") < requested().index("GET /new")
    assert saved_urls() == {"/", "/new", "/locked", "/logo"} and "private" not in saved("/locked").body

    pages["/"] = Page(status=302, headers={"Location": "/login"})
    assert crawl().failure == "the home page is not public" and not saved_urls()


@test
def crawl_that_ends_early_drops_nothing() -> None:
    publish({"/a": Page("text"), "/b": Page("text")})
    oldest = crawl().ended
    assert crawl(seconds=0).limit == "time"
    for status in [0, 429, 503]:
        pages.update(dict.fromkeys(pages, Page(status=status)))
        report = crawl()
        assert report.failure and report.oldest_check < oldest
        assert saved_urls() == {"/", "/a", "/b"}


@test
def page_with_an_error_is_kept_for_some_hours() -> None:
    publish({"/post": Page("<a href=/next>")})
    pages["/next"] = Page("text")
    crawl()
    pages["/post"] = Page(status=500)
    crawl()
    assert saved_urls() == {"/", "/post", "/next"}

    store = script.Store()
    store.entries["/post"].checked -= script.MAX_BROKEN_SECONDS
    store.record(store.entries["/post"])
    crawl()
    assert saved_urls() == {"/"}


@test
def slow_requests_and_uploads_are_passed_on_unchanged() -> None:
    publish({"/export": Page("old")})
    crawl()
    pages["/export"] = Page("new", seconds=2.5)
    assert ask("GET /export").body == "new"

    url = "/a%2Fb//c?d=%26"
    pages[url] = Page(status=201, headers={"Set-Cookie": "a=1"})
    assert ask(f"PUT {url}", {"X-Forwarded-For": "10.0.0.1", "Host": "localhost"}, "x" * 5_000_000).headers["Set-Cookie"]
    _, headers, size = requests[-1]
    assert (headers["X-Forwarded-For"], headers["Host"], size) == ("127.0.0.1", SITE, 5_000_000)
    assert ask("GET /nothing").status == 404


@test
def overloaded_application_still_gets_writes_and_logged_in_visitors() -> None:
    publish({"/draft": Page(status=302, headers={"Location": "/login"})})
    crawl()
    pages["/health"] = Page(seconds=2.2)
    assert ask("GET /draft", {"Cookie": "session=1"}).body == "private"
    assert ask("POST /", body="1").status == 200
    assert is_unavailable(saved("/draft"))


@test
def write_that_may_have_arrived_is_not_repeated() -> None:
    pages["/order"] = Page(status=0)
    page = ask("PUT /order", body="1")
    assert page.status == 502 and "Retry-After" not in page.headers
    assert is_unavailable(ask("GET /order"))
    assert requested() == ["PUT /order", "GET /order"]


@test
def failing_application_leads_to_saved_pages_but_still_gets_requests() -> None:
    crawl()
    pages["/"] = pages["/health"] = Page("no database", 500)
    assert ask("GET /").headers["Standby-Pages"] == "saved"
    assert ask("POST /", body="1").body == "no database"


@test
def hanging_application_leads_to_saved_pages() -> None:
    crawl()
    pages["/"] = pages["/health"] = Page(seconds=60)
    assert ask("GET /").headers["Standby-Pages"] == "saved"
    assert is_unavailable(ask("POST /", body="1")) and "POST /" not in requested()


@test
def stranger_at_the_address_gets_no_request() -> None:
    crawl()
    tls.load_cert_chain("stranger.crt", "stranger.key")
    assert crawl().failure
    assert ask("GET /", {"Cookie": "session=1"}).headers["Standby-Pages"] == "saved"
    for line in ["GET /nothing", "GET /a.png", "POST /", "PROPFIND /", "DELETE /"]:
        assert is_unavailable(ask(line)), line
    for headers in [{"Authorization": "token 1"}, {"Host": "shop.example.org"}]:
        assert is_unavailable(ask("GET /", headers)), headers
    assert not requests


@test
def only_the_published_check_passes_and_only_with_pages() -> None:
    assert is_unavailable(ask("GET /health", {"Standby-Pages": "check"}))
    crawl()
    assert ask("GET /health", {"Standby-Pages": "check"}).body == EXPECTED_BODY
    for purpose in ["primary", "crawl"]:
        assert is_unavailable(ask("GET /", {"Standby-Pages": purpose}))


@test
def port_80_passes_only_acme_challenges() -> None:
    url = "/.well-known/acme-challenge/a-b_c"
    pages[url] = Page("proof")
    assert ask(f"GET {url}", {"Cookie": "session=1"}, is_https=False).body == "proof"
    assert ask("GET /a?b", is_https=False).headers["Location"] == f"https://{SITE}/a?b"


@test
def closed_standby_passes_nothing_on_but_stays_ready_for_dns() -> None:
    crawl()
    requests.clear()
    script.GATE_CLOSED.touch()
    assert is_unavailable(ask("GET /")) and is_unavailable(ask("POST /", body="1"))
    assert ask("GET /.well-known/acme-challenge/a", is_https=False).status == 503
    assert is_unavailable(ask("POST /", {"Standby-Pages": "passed"}, "1")) and not requests
    assert ask("GET /health", {"Standby-Pages": "check"}).body == EXPECTED_BODY and saved("/").status == 200


@test
def request_that_arrives_just_before_the_gate_opens_is_served() -> None:
    crawl()
    script.GATE_CLOSED.touch()
    threading.Timer(0.2, script.GATE_CLOSED.unlink).start()
    assert ask("POST /", body="x" * 100_000).status == 200 and requests[-1][2] == 100_000

    pages["/"] = pages["/health"] = Page(status=502)
    empty(script.RUN / "probe")
    for url, way in [("/", "saved"), ("/nothing", "unavailable")]:
        script.GATE_CLOSED.touch()
        threading.Timer(0.2, script.GATE_CLOSED.unlink).start()
        assert ask(f"GET {url}").headers["Standby-Pages"] == way


@test
def closed_standby_answers_picoreds_visits_itself() -> None:
    crawl()
    requests.clear()
    script.GATE_CLOSED.touch()
    picored = {"User-Agent": "picored/1.0.0"}
    assert "saved copy" in ask("GET /?picored-drill-1a=1", picored).body
    assert [ask(f"GET {url}", picored).status for url in ["/picored-drill-1a", "/health"]] == [404, 200]
    assert ask("GET /", picored | {"Host": "example.org"}).headers["Location"] == f"https://{SITE}/"
    assert is_unavailable(ask("GET /health", picored | {"Host": "api.example.org"}))
    assert is_unavailable(ask("POST /", picored, "1")) and not requests


def idle_status() -> Any:
    """What picored says on the standby web2, while all is well."""
    served = {"name": "www", "state": "up", "wanted": True}
    members = [
        {"name": "web1", "state": "alive", "stopping": False, "apps": [served]},
        {"name": "web2", "state": "alive", "stopping": False, "apps": [served | {"wanted": False}]},
    ]
    receipts = [
        {"app": "www", "published": ["web1"]},
        {"app": "api", "published": ["web1"], "records": ["api.example.org"]},
        {"app": "vpn", "published": ["web1", "web2"]},
    ]
    return {"node": "web2", "quorum": True, "members": members, "receipts": receipts}


def is_open(status: Any) -> bool:
    """The status may also be the failure with which picored does not answer."""
    with mock.patch.object(script, "read_status", side_effect=[status]):
        script.update_gate("www")
    return not script.GATE_CLOSED.exists()


@test
def gate_is_closed_while_all_is_well_and_open_in_any_doubt() -> None:
    changes: list[Callable[[Any], object]] = [
        lambda status: status["members"][0]["apps"].clear(),
        lambda status: status["members"][0]["apps"][0].update(state="maintenance"),
        lambda status: status["members"][0]["apps"][0].update(wanted=False),
        lambda status: status["members"][0].update(state="suspect"),
        lambda status: status["members"][0].update(stopping=True),
        lambda status: status.update(quorum=False),
        lambda status: (status.update(quorum=False), status["members"][1]["apps"][0].update(wanted=True)),
    ]
    for change in changes:
        status = idle_status()
        assert not is_open(status)
        change(status)
        assert is_open(status), status
    assert not is_open(idle_status()) and is_open(script.Failure("picored does not run"))


@test
def gate_is_open_from_the_decision_to_publish_until_a_day_after() -> None:
    decided, written, second_name = idle_status(), idle_status(), idle_status()
    decided["members"][1]["apps"][0]["wanted"] = True
    written["receipts"][0]["published"] = ["web2"]
    second_name["receipts"][1]["published"] = ["web1", "web2"]
    for status in [decided, written, second_name]:
        assert is_open(status) and is_open(idle_status())
        for hours in [23, 25]:
            os.utime(script.LAST_PUBLISHED, (0, time.time() - hours * 3600))
            assert is_open(idle_status()) == (hours < 24)


@test
def crowdsecs_whitelists_are_recognised() -> None:
    for entry in ['"203.0.113.2"', "203.0.113.0/24  # ours", "'203.0.113.2'"]:
        assert script.is_whitelisted(f"whitelist:\n  ip:\n    - ::1\n    - {entry}\n", "203.0.113.2"), entry
    for text in [
        "whitelist:\n  ip:\n    - 203.0.113.20\n    # - 203.0.113.2\n",
        "filter: evt.Meta.service == 'ssh'\nwhitelist:\n  ip:\n    - 203.0.113.2\n",
        "statics:\n  - 203.0.113.2\n",
    ]:
        assert not script.is_whitelisted(text, "203.0.113.2"), text


@test
def allow_lists_are_recognised() -> None:
    for line in ["location /a { allow 203.0.113.0/24; }", "Require ip ::1 203.0.113", "@out not remote_ip 203.0.113.2"]:
        assert script.grants_rights(line, "203.0.113.2"), line
    for line in ["allow 203.0.113.20;", "allow 0.0.0.0/0;", "allow ::1; deny 203.0.113.2;", "server 203.0.113.2:80;"]:
        assert not script.grants_rights(line, "203.0.113.2"), line


@test
def primary_check_is_the_operators_own() -> None:
    check = {"http": "https://127.0.0.1/", "expect_body": EXPECTED_BODY, "auth": [{"user": "a"}], "headers": {"Host": SITE}}
    _, primary, _ = tomllib.loads(script.drop_in_text({"name": "www", "timeout": "9s", "check": check}, 1))["app"]
    assert primary["check"]["headers"].pop("Standby-Pages") == "primary"
    assert primary == {"name": "www-primary", "timeout": "9s", "check": check}


def start_servers() -> None:
    prepare = f"""
        mount -t tmpfs none /var/lib
        mount -t tmpfs none /run
        ip link set lo up
        mkdir -p {script.PAGES} {script.CRAWL} {script.RUN} {script.GATE_CLOSED.parent}
        for name in site stranger; do
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $name.key -out $name.crt \\
                -subj /CN=$name -addext subjectAltName=DNS:{SITE} 2> /dev/null
        done
    """
    subprocess.run(["sh", "-ec", prepare], check=True)
    for port in (80, 443):
        server = Server(("127.0.0.2", port), Handler)
        if port == 443:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    check = script.Check("/health", 2, 200, EXPECTED_BODY)
    config = script.nginx_config(site(), check, 443, (Path("site.crt").resolve(), Path("site.key").resolve()))
    script.NGINX_CONFIG.write_text(config.replace("user standby-pages", "user root").replace("listen *", "listen 127.0.0.1"))
    subprocess.run(["/usr/sbin/nginx", "-e", "stderr", "-c", script.NGINX_CONFIG], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--script", type=Path, default=Path(__file__).parents[2] / "examples/recipes/standby-pages.py")
    parser.add_argument("tests", nargs="*", choices=["all", *TESTS], default="all", metavar="TEST")
    arguments = parser.parse_args()
    # An import would leave a __pycache__ among the recipes.
    sys.modules[script.__name__] = script
    exec(compile(arguments.script.read_text(), arguments.script, "exec"), vars(script))
    script.MIN_PAUSE_SECONDS = script.RETRY_SECONDS = script.MIN_FREE_BYTES = 0
    script.PATIENT_SECONDS = 4
    script.GATE_WAIT_SECONDS = 1

    os.chdir(enter_namespaces())
    start_servers()
    for name in TESTS if "all" in arguments.tests else arguments.tests:
        empty(script.PAGES, script.CRAWL, script.RUN / "probe", script.GATE_CLOSED.parent)
        script.LAST_PUBLISHED.unlink(missing_ok=True)
        tls.load_cert_chain("site.crt", "site.key")
        pages.clear()
        requests.clear()
        publish({})
        TESTS[name]()
        print("ok", name, flush=True)


if __name__ == "__main__":
    main()
