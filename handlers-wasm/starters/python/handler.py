"""Posts the number of an application's published addresses to a URL."""

from picored import app, description, guest, outcome, required, send
from wit_world.exports.guest import Description, Event, Outcome
from wit_world.imports import cluster


def describe() -> Description:
    """Describes the handler and the permissions that it requests. It runs without any."""
    wants = [
        ("event", "app-*", "The events to report"),
        ("http", "POST {url}", "Sends the report"),
        ("config", "url", "The receiver's URL"),
    ]
    return description("notify", "0.1.0", "Posts the number of published addresses to a URL", wants)


def handle(event: Event) -> Outcome:
    """Handles one event. Returns an outcome, or raises a failure."""
    name = app("app")
    endpoints = cluster.endpoints(name).endpoints
    text = f"{name}: {len(endpoints)} published after {event.kind}"
    send("POST", required("url"), json={"text": text})
    return outcome(True, text)


Guest = guest(describe, handle)
