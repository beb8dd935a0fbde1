"""The Python SDK for picored handlers: outcomes, failures, config, files and actions, tags and values, and HTTP with or
without asyncio. It has no dependencies.

It never retries, because the host does, and it never follows redirects. componentize-py generates `wit_world` from the
contract. Host functions raise an `Err` with the contract's error in `value`. An exception that escapes from the
component ends the run as a trap.
"""

import asyncio
import re
import sys
import traceback
from collections.abc import Callable, Coroutine, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from json import JSONEncoder
from urllib.parse import quote

import picored_asyncio
import picored_http
import picored_packages
import picored_stdlib
from componentize_py_types import Err, Ok
from picored_http import QUERY, new_request
from picored_socket import NetworkError
from wit_world import exports
from wit_world.exports.guest import (
    Delay,
    Description,
    Event,
    Failure_Permanent,
    Failure_Retry,
    Failure_RetryAfter,
    Outcome,
    Want,
)
from wit_world.imports import cluster, http, local, logging, values
from wit_world.imports import wasi_config_store as store

LINE = 200  # the maximum number of characters that a failure quotes from untrusted text
MAX_WARNING = 200  # bytes
MAX_CAUSES = 10  # how far a failure follows the exceptions that libraries have wrapped
REHEARSALS = 20  # CPython has specialised the bytecode after this many runs

# Module-level values are created during the build, so that runs need not create them.
DIGITS = re.compile("[0-9]{1,10}")
BLANKS = re.compile(r"[\s\x00-\x1f\x7f-\x9f]+")
# The files of the standard library, the bindings and the SDK. A failure names the innermost line outside them.
LIBRARY = re.compile(r"^(/python/|/world/|<)|/picored(_[a-z]+)?\.py$")
ENCODER = JSONEncoder(ensure_ascii=False, separators=(",", ":"))

if sys.platform == "wasi":
    picored_asyncio.install()
    picored_http.install()
    picored_stdlib.randomize_sqlite()
    picored_stdlib.preserve()

# A plain function or an `async def`.
Handle = Callable[[Event], Outcome | Coroutine[object, None, Outcome]]
# Attributes or headers. Only a list of pairs can repeat a key.
Pairs = Mapping[str, str] | Iterable[tuple[str, str]]


class Failure(Exception):
    """Why a run failed. `kind` is the kind of the host's error, if that was the cause."""

    kind: str | None = None

    def said(self) -> Failure_Retry | Failure_RetryAfter | Failure_Permanent:
        """The failure as the contract's type."""
        return Failure_Retry(str(self))


class Retry(Failure):
    """The host retries after its backoff."""


class RetryAfter(Failure):
    """The host retries no sooner than after this delay."""

    def __init__(self, milliseconds: int, reason: str) -> None:
        super().__init__(reason)
        self.milliseconds = milliseconds

    def said(self) -> Failure_RetryAfter:
        return Failure_RetryAfter(Delay(self.milliseconds, str(self)))


class Permanent(Failure):
    """The host does not retry, because the run would fail the same way."""

    def said(self) -> Failure_Permanent:
        return Failure_Permanent(str(self))


def invalid(key: str, problem: str) -> Permanent:
    """A permanent failure about the value of a config key."""
    return Permanent(f"config key `{key}`: {problem}")


def _pairs(given: Pairs) -> list[tuple[str, str]]:
    """Checks the types, because the bindings answer a wrong one with a panic that names no line of the handler."""
    pairs = []
    for key, text in given.items() if isinstance(given, Mapping) else given:
        if not isinstance(key, str) or not isinstance(text, str):
            raise TypeError(f"the key {key!r} and its value must be strings: use str()")
        pairs.append((key, text))
    return pairs


def description(
    name: str, version: str, summary: str, wants: Iterable[tuple[str, str, str]], attributes: Pairs = ()
) -> Description:
    """Describes a handler. Each of `wants` is a permission that it requests: kind, value and reason."""
    return Description(name, version, summary, [Want(*want) for want in wants], _pairs(attributes))


def outcome(changed: bool, text: str, attributes: Pairs = ()) -> Outcome:
    """The result of a successful run: whether it changed anything, and a line for the event log."""
    return Outcome(changed, text, _pairs(attributes))


def dns_record(
    name: str, foreign: Iterable[object] = (), *, ttl: int | None = None, lag: int = 0, missing: Iterable[object] = ()
) -> list[tuple[str, str]]:
    """The attributes of an outcome whose run wrote or read the DNS record `name`, and left `foreign` addresses in it.

    `ttl` is the larger of the TTL that was read and the one written. `lag` is added to it: the seconds that the provider may
    need to serve a change. `missing` has the published addresses that the zone's operator has disabled."""
    return [
        ("dns-record", name.rstrip(".")),
        *([] if ttl is None else [("dns-ttl", str(ttl + lag))]),
        *(("dns-foreign", str(address)) for address in foreign),
        *(("dns-missing", str(address)) for address in missing),
    ]


def dns_warning(text: str) -> list[tuple[str, str]]:
    """The attribute for a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes."""
    line = one_line(text)
    if len(line.encode()) > MAX_WARNING:
        line = line.encode()[: MAX_WARNING - len("…".encode())].decode(errors="ignore") + "…"
    return [("dns-warning", line)]


def guest(describe: Callable[[], Description], handle: Handle) -> type[exports.Guest]:
    """The component's export. If `handle` raises anything other than a failure, the run is retried, unless the
    cause is a request that the host has refused."""
    if sys.platform == "wasi":
        picored_packages.preserve()

    class Guest(exports.Guest):
        def describe(self) -> Description:
            return describe()

        def handle(self, event: Event) -> Outcome:
            try:
                return _call(handle, event)
            except Failure as failure:
                raise Err(failure.said()) from None
            except Exception as error:
                raise Err(_uncaught(error).said()) from None
            finally:
                # The interpreter never exits, so nothing else would flush it.
                sys.stdout.flush()

    return Guest


def _uncaught(error: Exception) -> Failure:
    frames = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    frames = [frame for frame in frames if not LIBRARY.search(frame[0])] or frames
    # The build mounts the project and the installed packages as different top folders, and the first frame is the handler.
    project = frames[0][0].split("/")[:2]
    path, line = [frame for frame in frames if frame[0].split("/")[:2] == project][-1]
    place = f"(line {line} of {path})"
    cause: BaseException = error
    for _ in range(MAX_CAUSES):
        if isinstance(cause, NetworkError) and cause.kind in ("denied", "invalid"):
            return Permanent(f"{cause} {place}")
        cause = cause.__cause__ or cause.__context__ or cause
    return Retry(f"{one_line(f'{type(error).__name__}: {error}')} {place}")


def _call(handle: Handle, event: Event) -> Outcome:
    result = handle(event)
    if asyncio.iscoroutine(result):
        result = asyncio.run(result)
    if not isinstance(result, Outcome):
        raise Permanent(f"`handle` must return `outcome(changed, text)`, but it returned {one_line(repr(result))}")
    return result


def rehearse(
    handle: Handle,
    config: Mapping[str, str],
    endpoints: cluster.EndpointSet,
    answers: Iterable[str],
) -> None:
    """Warms up `handle` against a stub of the host. Call it at the end of the module: it then runs during the build, and
    the component keeps the bytecode that CPython has specialised. Each of `answers` answers all requests of one run."""
    body = b""
    since = ("since", "2026-01-31T12:00:00.000Z")
    healthy = [cluster.Instance(it.member, "healthy", True, [since, *it.attributes]) for it in endpoints.endpoints]

    async def exchange(request: http.Request) -> Ok[http.Response]:
        return Ok(http.Response(200, [], body))

    stubs = [
        (picored_asyncio, "exchange", exchange),
        (picored_asyncio, "exchange_blocking", lambda request, timeout: Ok(http.Response(200, [], body))),
        (store, "get", config.get),
        (cluster, "apps", lambda: ["www"]),
        (cluster, "endpoints", lambda app: endpoints),
        (cluster, "instances", lambda app: healthy),
        (http, "fetch", lambda request: http.Response(200, [], body)),
        (local, "files", lambda: [config.get("file", "file")]),
        (local, "actions", lambda: [config.get("action", "action")]),
        (local, "put", lambda file, text: True),
        (local, "run", lambda action, arguments: None),
        (local, "output", lambda action, arguments: ""),
        (values, "keys", list),
        (values, "get", lambda key: None),
    ]
    originals = [(module, name, getattr(module, name)) for module, name, _ in stubs]
    try:
        for module, name, stub in stubs:
            setattr(module, name, stub)
        for answer in answers:
            body = answer.encode()
            for _ in range(REHEARSALS):
                _call(handle, Event("", "reconcile", None, None, "", 1, b"", []))
    finally:
        for module, name, original in originals:
            setattr(module, name, original)


def warn(text: str) -> None:
    """Logs a warning."""
    logging.log(logging.Level.WARN, "", text)


def optional(key: str) -> str | None:
    """A config value, or None if it is missing or empty."""
    try:
        return store.get(key) or None
    except Err as error:
        raise Retry(f"config key `{key}` could not be read: {error.value.value}") from None


def required(key: str) -> str:
    """A config value that must be set."""
    text = optional(key)
    if text is None:
        raise Permanent(f"config key `{key}` is missing: set it in the handler's config")
    return text


def number(key: str, otherwise: int, least: int, most: int) -> int:
    """An integer from the config, from `least` to `most`. The default is `otherwise`."""
    text = optional(key)
    if text is None:
        return otherwise
    if DIGITS.fullmatch(text.strip()) and least <= int(text) <= most:
        return int(text)
    raise invalid(key, f"`{text}` is not a number from {least} to {most}")


def app(key: str) -> str:
    """The application to publish: the value of the config key, or else the only application that this handler sees."""
    wanted, seen = optional(key), cluster.apps()
    names = ", ".join(f"`{name}`" for name in seen) or "none"
    if wanted is not None:
        if wanted in seen:
            return wanted
        raise invalid(key, f"this handler does not see application `{wanted}`; it sees {names}")
    if not seen:
        raise Permanent("this handler sees no application: grant it one")
    if len(seen) > 1:
        raise invalid(key, f"is needed, since this handler sees {names}")
    return seen[0]


@dataclass
class Instance(cluster.Instance):
    """An application on one member: the contract's `member`, `health` and `published`, and its parsed `attributes`."""

    since: datetime  # when this node first saw that health
    reason: str | None  # the error of the failed check; escape it, because it quotes the application
    tags: dict[str, str]


def instances(name: str) -> list[Instance]:
    """The health of an application on each member that has it, sorted by member. Raises `Retry` if no member has it."""
    try:
        records = cluster.instances(name)
    except Err as error:
        raise Retry(error.value) from None
    return [_instance(record) for record in records]


def _instance(record: cluster.Instance) -> Instance:
    attributes = dict(record.attributes)
    since, reason = datetime.fromisoformat(attributes["since"]), attributes.get("reason")
    return Instance(record.member, record.health, record.published, record.attributes, since, reason, tags(record))


def tags(holder: cluster.Member | cluster.Endpoint | cluster.Instance) -> dict[str, str]:
    """The granted tags of a member, an endpoint or an instance."""
    return {key.removeprefix("tag:"): text for key, text in holder.attributes if key.startswith("tag:")}


def socket(endpoint: cluster.Endpoint) -> str:
    """An endpoint as `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches."""
    host = f"[{endpoint.address}]" if ":" in endpoint.address else endpoint.address
    return f"{host}:{endpoint.port}"


def value(key: str) -> values.Value | None:
    """A cluster-wide value with its `text` and `revision`, or None if it is not set or not granted."""
    return values.get(key)


def file(key: str) -> str:
    """The file to write: the value of the config key, or else the only file that this handler is granted."""
    return _chosen("files", key, local.files())


def action(key: str) -> str:
    """The action to run: the value of the config key, or else the only action that this handler is granted."""
    return _chosen("actions", key, local.actions())


def _chosen(grant: str, key: str, granted: list[str]) -> str:
    wanted = optional(key)
    if wanted is not None:
        if wanted in granted:
            return wanted
        raise invalid(key, f"`{wanted}` is not in this handler's `{grant}`")
    if not granted:
        raise Permanent(f'this handler has no {grant}: add {grant} = ["NAME"] to its section')
    if len(granted) > 1:
        raise invalid(key, f"is needed, since this handler has several {grant}")
    return granted[0]


def put(name: str, text: str) -> bool:
    """Replaces the text of a file, then runs its check and reload commands. Returns False if it already had this text.
    An error raises the matching failure, which has the `kind` of the host's error."""
    try:
        return local.put(name, text)
    except Err as error:
        raise _local_failure(f"file `{name}`", error.value) from None


def run(name: str, arguments: Iterable[str] = ()) -> None:
    """Runs an action and waits until it ends. It fails as `put` does."""
    try:
        local.run(name, list(arguments))
    except Err as error:
        raise _local_failure(f"action `{name}`", error.value) from None


def output(name: str, arguments: Iterable[str] = ()) -> str:
    """Runs an action as `run` does, and returns its standard output without the white space at its end.

    The action's section must have `share_output = true`. A description requests it with two wants, of the kinds `action`
    and `output`."""
    try:
        return local.output(name, list(arguments))
    except Err as error:
        raise _local_failure(f"action `{name}`", error.value) from None


def _local_failure(subject: str, error: local.Error) -> Failure:
    failure = (Permanent if error.kind in ("denied", "shape") else Retry)(f"{subject}: {error.kind}: {error.reason}")
    failure.kind = error.kind
    return failure


def fetch(method: str, url: str, headers: Pairs = (), body: bytes = b"") -> http.Response:
    """Sends a request and returns the response, whatever its status. If there is none, it raises the matching failure,
    which has the `kind` of the host's error."""
    try:
        return http.fetch(new_request(method, url, _pairs(headers), body))
    except Err as error:
        raise _http_failure(method, url, error.value) from None


async def fetch_async(method: str, url: str, headers: Pairs = (), body: bytes = b"") -> http.Response:
    """Like `fetch`, but other tasks and their requests run meanwhile."""
    result = await picored_asyncio.exchange(new_request(method, url, _pairs(headers), body))
    if isinstance(result, Err):
        raise _http_failure(method, url, result.value)
    return result.value


def send(method: str, url: str, headers: Pairs = (), json: object = None) -> str:
    """Sends a request with `json` as its body, and returns the text of a 2xx response. Anything else raises the matching
    failure, which has the `kind` of the host's error if there was no response."""
    return _text(method, url, fetch(method, url, *_json(headers, json)))


async def send_async(method: str, url: str, headers: Pairs = (), json: object = None) -> str:
    """Like `send`, but other tasks and their requests run meanwhile."""
    return _text(method, url, await fetch_async(method, url, *_json(headers, json)))


def _json(headers: Pairs, json: object) -> tuple[list[tuple[str, str]], bytes]:
    headers = [("accept", "application/json"), *_pairs(headers)]
    if json is None:
        return headers, b""
    return [*headers, ("content-type", "application/json")], ENCODER.encode(json).encode()


def _subject(method: str, url: str) -> str:
    # The query is omitted, because it is long and may be confidential.
    return one_line(f"{method} {QUERY.split(url)[0]}")


def _http_failure(method: str, url: str, error: http.Error) -> Failure:
    # The reason is not truncated, because it ends with advice.
    reason = f"{_subject(method, url)}: {error.kind}: {error.reason}"
    failure = (Permanent if error.kind in ("denied", "invalid") else Retry)(reason)
    failure.kind = error.kind
    return failure


def _text(method: str, url: str, response: http.Response) -> str:
    status = response.status
    if 200 <= status < 300:
        return response.body.decode(errors="replace")
    reason = f"{_subject(method, url)}: status {status}"
    found = dict(reversed(response.headers))
    message = one_line(response.body[: 8 * LINE].decode(errors="replace"))
    if 300 <= status < 400 and "location" in found:
        reason += f": redirects are not followed, and it points to {one_line(found['location'])}"
    elif message:
        reason += f": {message}"
    seconds = found.get("retry-after", "").strip()
    if status in (429, 503) and re.fullmatch("[0-9]+", seconds):
        # Twelve digits already exceed the contract's u32.
        raise RetryAfter(min(int(seconds[:12]) * 1000, 0xFFFFFFFF), reason)
    raise (Retry if status in (408, 429) or 500 <= status < 600 else Permanent)(reason)


def encoded(text: str) -> str:
    """Percent-encodes a path segment or a query value."""
    return quote(text, safe="")


def one_line(text: str) -> str:
    """Untrusted text as one line, truncated for the log."""
    line = " ".join(BLANKS.split(text[: 8 * LINE])).strip()
    return line if len(line) <= LINE else f"{line[:LINE]}…"
