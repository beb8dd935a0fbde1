"""What a handler needs beside its own logic: failures, config, and JSON over HTTP. Copy it; it has no dependency.

It never retries and never follows a redirect: the one is the host's work, the other its rule. `wit_world` is made by
componentize-py out of the contract. An error of the host is raised as an `Err` that has it as its `value`, and any
exception that leaves the component ends the run as a trap.
"""

import json as notation
import re
import traceback
from urllib.parse import quote

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports.guest import Delay, Description, Event, Failure_Permanent, Failure_Retry, Failure_RetryAfter
from wit_world.exports.guest import Outcome, Want
from wit_world.imports import cluster, http, logging
from wit_world.imports import wasi_config_store as store

LINE = 200  # so many characters of foreign text are worth repeating
REHEARSALS = 20  # after so many runs CPython has learnt what it can

# What is made here is in the component already: in a run it would be made anew each time.
DIGITS = re.compile("[0-9]{1,10}")
QUERY = re.compile("[?#]")
BLANKS = re.compile(r"[\s\x00-\x1f\x7f-\x9f]+")
ENCODER = notation.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


class Failure(Exception):
    """Why a run did not work. `kind` is that of the host's error, where one of HTTP is the cause."""

    kind = None


class Retry(Failure):
    """Tried again, after the host's backoff."""

    def said(self):
        return Failure_Retry(str(self))


class RetryAfter(Failure):
    """Tried again, no sooner than after so many milliseconds."""

    def __init__(self, milliseconds, reason):
        super().__init__(reason)
        self.milliseconds = milliseconds

    def said(self):
        return Failure_RetryAfter(Delay(self.milliseconds, str(self)))


class Permanent(Failure):
    """Not tried again: it would fail the same way."""

    def said(self):
        return Failure_Permanent(str(self))


def invalid(key, problem):
    return Permanent(f"config key `{key}`: {problem}")


def description(name, version, summary, wants):
    """What a handler is and asks for; each of `wants` is a kind, a value and a reason."""
    return Description(name, version, summary, [Want(*want) for want in wants], [])


def outcome(changed, text):
    """How a run ends that worked: whether it changed the world outside, and a line for the event log."""
    return Outcome(changed, text, [])


def guest(describe, handle):
    """The component's export. Whatever `handle` raises that is no failure is a fault in it, and tried again."""

    class Guest(exports.Guest):
        def describe(self):
            return describe()

        def handle(self, event):
            try:
                return handle(event)
            except Failure as failure:
                raise Err(failure.said())
            except Exception as error:
                place = traceback.extract_tb(error.__traceback__)[-1]
                what = one_line(f"{type(error).__name__}: {error}")
                raise Err(Failure_Retry(f"{what} (line {place.lineno} of {place.filename})"))

    return Guest


def rehearse(handle, config, endpoints, answers):
    """Runs `handle` with these in the host's place: called where the module ends, while the component is built, it has
    the component hold what CPython learns about code by running it. Each of `answers` is all that one run gets."""
    host = store.get, cluster.apps, cluster.endpoints, http.fetch
    store.get, cluster.apps, cluster.endpoints = config.get, lambda: ["www"], lambda app: endpoints
    try:
        for answer in answers:
            http.fetch = lambda request: http.Response(200, [], answer.encode())
            for _ in range(REHEARSALS):
                handle(Event("", "reconcile", None, None, "", 1, b"", []))
    finally:
        store.get, cluster.apps, cluster.endpoints, http.fetch = host


def warn(text):
    logging.log(logging.Level.WARN, "", text)


def optional(key):
    """A value of the config, if it is there and not empty."""
    try:
        return store.get(key) or None
    except Err as error:
        raise Retry(f"config key `{key}` could not be read: {error.value.value}")


def required(key):
    value = optional(key)
    if value is None:
        raise Permanent(f"config key `{key}` is missing: set it in the handler's config")
    return value


def number(key, otherwise, least, most):
    value = optional(key)
    if value is None:
        return otherwise
    if DIGITS.fullmatch(value.strip()) and least <= int(value) <= most:
        return int(value)
    raise invalid(key, f"`{value}` is not a number from {least} to {most}")


def app(key):
    """The application to publish: the one that the config names, else the only one that this handler sees."""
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


def send(method, url, headers=(), json=None):
    """Sends a request: `json` is its body, `headers` are pairs. The answer's text, if its status is 2xx; anything else
    raises the failure that fits, an error of the host with its `kind`."""
    headers = [("user-agent", "picored-handler/0.1.0"), ("accept", "application/json"), *headers]
    body = b""
    if json is not None:
        headers.append(("content-type", "application/json"))
        body = ENCODER.encode(json).encode()
    # The query is left out: it is long and may hold what is nobody's business.
    subject = one_line(f"{method} {QUERY.split(url)[0]}")
    try:
        response = http.fetch(http.Request(method, url, headers, body))
    except Err as error:
        kind, reason = error.value.kind, one_line(error.value.reason)
        failure = (Permanent if kind in ("denied", "invalid") else Retry)(f"{subject}: {kind}: {reason}")
        failure.kind = kind
        raise failure
    status = response.status
    if 200 <= status < 300:
        return response.body.decode(errors="replace")
    reason = f"{subject}: status {status}"
    found = dict(reversed(response.headers))
    said = one_line(response.body[: 8 * LINE].decode(errors="replace"))
    if 300 <= status < 400 and "location" in found:
        reason += f": redirects are not followed, and it points to {one_line(found['location'])}"
    elif said:
        reason += f": {said}"
    seconds = found.get("retry-after", "").strip()
    if status in (429, 503) and re.fullmatch("[0-9]+", seconds):
        # Digits beyond these would be more than fits all the same.
        raise RetryAfter(min(int(seconds[:12]) * 1000, 0xFFFFFFFF), reason)
    raise (Retry if status in (408, 429) or 500 <= status < 600 else Permanent)(reason)


def encoded(text):
    """Fit for one segment of a path, and for a value in a query."""
    return quote(text, safe="")


def one_line(text):
    """Foreign text as one line, cut to a length fit for a log."""
    line = " ".join(BLANKS.split(text[: 8 * LINE])).strip()
    return line if len(line) <= LINE else f"{line[:LINE]}…"
