"""The crawl, which runs on the standby as an unprivileged user."""

import random
import shutil
import time
from collections import deque
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from answers import REDIRECTS, Answer, Client, gunzip
from common import HEADER, HOME_LINK, LIST_WEB_SERVER, PAGES, Failure, Report, Site, read_report, write_report
from links import SKIPPED_URLS, Document, Robots, Sitemap, local_url, style_links
from store import Entry, Store, cache_file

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
