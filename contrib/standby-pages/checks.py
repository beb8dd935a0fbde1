"""Derives picored's applications from the operator's own check."""

import json
import math
import re
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bans import BAN_TAG
from common import HEADER, NAME, Failure, write_file
from host import MAX_COMMAND_SECONDS, Config, is_active, run, was_copied_since_takeover
from proxy import Check

PICORED_CONFIG = Path("/etc/picored.toml")
DROP_IN = Path("/etc/picored.d/standby-pages.toml")
STANDBY_DROP_IN = Path("/etc/picored.d/standby.toml")
MIN_PROBE_SECONDS = 4

Table = dict[str, Any]


def read_toml(file: Path) -> Table:
    try:
        import tomllib
    except ImportError as error:
        raise Failure("install Python 3.11 or later as /usr/bin/python3") from error
    try:
        return tomllib.loads(file.read_text(encoding="utf-8-sig"))
    except ValueError as error:
        raise Failure(f"correct {file}: {error}") from error


def toml_value(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{toml_value(key)} = {toml_value(it)}" for key, it in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml_value, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


def merged(base: Table, addition: Table) -> Table:
    result = dict(base)
    for key, value in addition.items():
        result[key] = merged(base.get(key, {}), value) if isinstance(value, dict) else value
    return result


def read_app(config: Config, port: int) -> Table:
    """The operator's [[app]], without the drop-ins of the standby. Refuses one that cannot work with saved pages."""
    app: Table = {}
    for file in [PICORED_CONFIG, *sorted(DROP_IN.parent.glob("[!.]*.toml"))]:
        if file in (DROP_IN, STANDBY_DROP_IN):
            continue
        for section in read_toml(file).get("app", []):
            if section.get("name") in (f"{config.app}-primary", NAME) and "check" in section:
                raise Failure(f"rename the application {section['name']} in {file}, because {NAME} needs that name")
            if section.get("name") != config.app:
                continue
            for key in section.keys() & {"mode", "priority", "min_up"}:
                raise Failure(f"remove `{key}` from {config.app} in {file}, because {NAME} ranks the servers itself")
            app = merged(app, section)

    # Only a header can tell the two checks apart, and picored drops headers at a redirect from port 80.
    check = app.get("check", {})
    url = urlsplit(check.get("http", ""))
    is_reached = (url.scheme, url.port) in [("https", None), ("https", 443), ("http", port)]
    if not is_reached or any(check.get(key) for key in ("socket", "proxy_protocol", "http2", "client_cert")):
        example = f'check = {{ http = "https://127.0.0.1/", headers = {{ Host = "{config.site}" }} }}'
        raise Failure(f"{config.app} needs a plain HTTPS check on both servers, such as {example}")
    return app


def describe_check(app: Table) -> Check:
    check = app["check"]
    url = urlsplit(check["http"])
    units = {"ms": 0.001, "s": 1, "m": 60}
    timeout = sum(int(number) * units[unit] for number, unit in re.findall(r"(\d+)(ms|s|m)", app.get("timeout", "")))
    return Check(
        url=(url.path or "/") + (f"?{url.query}" if url.query else ""),
        seconds=max(math.ceil(timeout), MIN_PROBE_SECONDS),
        status=min(map(int, re.findall(r"\d+", str(check.get("expect_status", "")))), default=200),
        body=check.get("expect_body", ""),
    )


def own_priority() -> int:
    if not is_active():
        return 3
    # After a forced takeover, the old server may return with its application still running. With the same priority, both
    # would be in DNS and take writes. So the new server outranks it until it has become the standby.
    return 2 if was_copied_since_takeover() else 1


def drop_in_text(app: Table, priority: int, announces_ban: bool = False) -> str:
    timing: Table = {key: app[key] for key in ("interval", "timeout", "retry_interval", "rise", "fall") if key in app}
    sections: list[Table] = [
        {"name": app["name"], "priority": priority, "check": {"headers": {HEADER: "check"}}},
        {"name": f"{app['name']}-primary", "check": merged(app["check"], {"headers": {HEADER: "primary"}}), **timing},
        {"name": NAME, "check": {"ttl": "5m"}},
    ]
    if announces_ban:
        sections[-1]["tags"] = BAN_TAG
    lines = [f"# Written by `{NAME}`, which keeps it up to date."]
    for section in sections:
        lines += ["[[app]]", *(f"{key} = {toml_value(value)}" for key, value in section.items())]
    return "\n".join(lines) + "\n"


def move_primary_mode(old: str, new: str) -> bool:
    """Gives `mode = "primary"` to another application, as `standby set-up` would. Returns whether that is a change."""
    if not STANDBY_DROP_IN.exists():
        return False
    return write_file(STANDBY_DROP_IN, STANDBY_DROP_IN.read_text().replace(f'name = "{old}"', f'name = "{new}"'))


def read_status(seconds: int = MAX_COMMAND_SECONDS) -> Table:
    return dict(json.loads(run("picored", "status", "--json", seconds=seconds)))


def check_states() -> dict[str, str]:
    status = read_status()
    own = next(member for member in status["members"] if member["name"] == status["node"])
    return {app["name"]: app["state"] for app in own["apps"]}
