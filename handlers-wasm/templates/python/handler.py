"""Tells a URL how many addresses of an application are up."""

from picored import app, description, guest, outcome, required, send
from wit_world.imports import cluster


def describe():
    """What it is and asks for. Called with nothing granted."""
    wants = [
        ("event", "app-*", "What there is to tell"),
        ("http", "POST {url}", "Where to tell it"),
        ("config", "url", "That URL"),
    ]
    return description("notify", "0.1.0", "Tells a URL how many addresses are up", wants)


def handle(event):
    """One event in, one outcome out; or it raises a failure."""
    name = app("app")
    endpoints = cluster.endpoints(name).endpoints
    text = f"{name}: {len(endpoints)} published after {event.kind}"
    send("POST", required("url"), json={"text": text})
    return outcome(True, text)


Guest = guest(describe, handle)
