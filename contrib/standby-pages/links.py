"""Finds URLs in pages, styles and sitemaps, and decides which of them the crawler may request."""

import fnmatch
import re
from contextlib import suppress
from html.parser import HTMLParser
from urllib.parse import quote, unquote, urljoin, urlsplit
from xml.parsers import expat

from common import NAME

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
