"""The conformance handler in Python. The README of the conformance cases specifies it."""

import asyncio
import contextlib
import os
import time
from collections.abc import Callable, Iterable

import picored
from componentize_py_types import Err
from wit_world.exports.guest import Description, Event, Outcome
from wit_world.imports import cluster, http, local, logging, values, wasi_config_store, wasi_keyvalue_store

attributes: list[tuple[str, str]] = []


def describe() -> Description:
    wants = [
        ("http", "POST {url}", "Sends the probes"),
        ("action", "*", "Runs the probes"),
        ("output", "*", "Reads their output"),
    ]
    return picored.description("conformance", "1.2.3", "Calls every function ✓", wants, [("usual:ttl", "1-60")])


async def handle(event: Event) -> Outcome:
    probe, text, count = picored.required("probe"), picored.required("text"), picored.number("count", 1, 1, 8)
    if probe == "event":
        fields = event.id, event.kind, event.app, event.member, event.time, event.attempt
        report("event", *fields, len(event.payload), pairs(event.attributes))
    elif probe == "cluster":
        probe_cluster()
    elif probe == "instances":
        probe_instances()
    elif probe == "fetch":
        body = text.encode()
        for index in range(count):
            try:
                body = report_response(index, picored.fetch(*request(index), body))
            except picored.Failure as failure:
                report("http", index, failure.kind, failure)
    elif probe == "parallel":
        await asyncio.gather(*(fetch_async(index, text.encode()) for index in range(count)))
    elif probe == "cancel":
        requests = asyncio.gather(*(fetch_async(index, text.encode()) for index in range(count)))
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(requests, 0.1)
        await fetch_async(count, text.encode())
    elif probe == "send":
        picored.send("POST", picored.required("url"))
    elif probe == "local":
        for name in local.files():
            report("file", name, attempt(picored.put, name, text))
        for name in local.actions():
            report("action", name, attempt(picored.run, name, ["first", text]) or "ok")
    elif probe == "output":
        for name in local.actions():
            report("output", name, attempt(lambda action: f"ok {picored.output(action, ['first', text])}", name))
    elif probe == "dns":
        attributes.extend(picored.dns_record("www.example.org.", ["198.51.100.9"], ttl=60, lag=30, missing=["192.0.2.2"]))
        attributes.extend(picored.dns_warning(text))
    elif probe == "values":
        for key in values.keys():
            value = picored.value(key)
            report("value", key, value and f"{value.text} {value.revision}")
    elif probe == "config":
        report("all", pairs(wasi_config_store.get_all()))
        report("get", picored.optional("ascii:zone"))
        report("get", picored.optional("missing"))
    elif probe == "keyvalue":
        with wasi_keyvalue_store.open("default") as bucket:
            for stored in bucket.get("old"), bucket.get("missing"):
                report("get", stored and stored.decode())
            bucket.set("new", text.encode())
            bucket.delete("old")
            report("exists", bucket.exists("new"))
            report("exists", bucket.exists("old"))
            report("keys", ",".join(bucket.list_keys(None).keys))
    elif probe == "system":
        start = time.monotonic()
        for level in logging.Level.DEBUG, logging.Level.INFO, logging.Level.ERROR:
            logging.log(level, "", text)
        picored.warn(text)
        report("wall", time.gmtime().tm_year > 2020)
        report("monotonic", time.monotonic() >= start)
        report("random", len(os.urandom(16)), os.urandom(16) != os.urandom(16))
    elif probe == "retry-after":
        raise picored.RetryAfter(90_000, text)
    else:
        raise {"retry": picored.Retry, "permanent": picored.Permanent}[probe](text)
    return picored.outcome(probe in ("local", "output"), text, attributes)


def probe_cluster() -> None:
    for member in cluster.node(), *cluster.members():
        report("member", member.name, member.status, ",".join(member.addresses), pairs(member.attributes))
    report("revision", cluster.revision())
    for app in cluster.apps():
        try:
            wanted = cluster.endpoints(app)
        except Err as error:
            report("app", app, error.value)
            continue
        report("app", app, wanted.revision, pairs(wanted.attributes))
        for endpoint in wanted.endpoints:
            report("endpoint", endpoint.member, endpoint.address, endpoint.port, pairs(endpoint.attributes))


def probe_instances() -> None:
    for it in picored.instances(picored.required("app")):
        since = it.since.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        report("instance", it.member, it.health, it.published, since, it.reason, it.tags.get("weight"), pairs(it.attributes))


def request(index: int) -> tuple[str, str, list[tuple[str, str]]]:
    return "POST", f"{picored.required('url')}/{index}", [(picored.required("header"), "probe")]


async def fetch_async(index: int, body: bytes) -> None:
    try:
        report_response(index, await picored.fetch_async(*request(index), body))
    except picored.Failure as failure:
        report("http", index, failure.kind, failure)


def report_response(index: int, response: http.Response) -> bytes:
    report("http", index, response.status, len(response.body), dict(response.headers).get("x-reply", ""))
    return response.body


def attempt(call: Callable[..., object], *arguments: object) -> object:
    try:
        return call(*arguments)
    except picored.Failure as failure:
        return f"{failure.kind} {failure}"


def report(key: str, *words: object) -> None:
    texts = ("-" if word is None else str(word).lower() if isinstance(word, bool) else str(word) for word in words)
    attributes.append((key, " ".join(texts)))


def pairs(items: Iterable[tuple[str, str]]) -> str:
    return ",".join(f"{key}={value}" for key, value in items)


Guest = picored.guest(describe, handle)
