"""Closes the standby to visitors while it is not needed, because it is a way around the active server's bans."""

import select
import subprocess
import time
from contextlib import suppress

from bans import BAN_TAG
from checks import Table, read_status
from common import GATE_CLOSED, NAME, PROXY_UNIT, STATE, Failure
from host import PROGRAM, is_running, run

GATE_UNIT = f"{NAME}-gate.service"
# Its modification time is when this server was last published.
LAST_PUBLISHED = STATE / "last-published"
# Some resolvers and programs keep an address for much longer than its TTL.
OPEN_SECONDS = 86400
GATE_INTERVAL_SECONDS = 10
MAX_STATUS_SECONDS = 5


def app_of(member: Table, name: str) -> Table:
    return next((app for app in member["apps"] if app["name"] == name), {})


def other_members(status: Table) -> list[Table]:
    return [it for it in status["members"] if it["name"] != status["node"] and it["state"] == "alive"]


def is_published(status: Table, app: str) -> bool:
    # The check of a second name for the same application passes through this nginx, and so can bring its visitors here.
    receipts = [receipt for receipt in status["receipts"] if receipt["app"] == app or receipt.get("records")]
    # While DNS updates fail, the record keeps a server that picored no longer wants there.
    if any(status["node"] in receipt["published"] for receipt in receipts):
        return True
    # Right after a start, picored has not heard of the active server yet, but decides nothing either.
    own = next(member for member in status["members"] if member["name"] == status["node"])
    return bool(status["quorum"] and app_of(own, app).get("wanted"))


def record_publication() -> None:
    STATE.mkdir(exist_ok=True)
    LAST_PUBLISHED.touch()


def may_close(status: Table, app: str) -> bool:
    if LAST_PUBLISHED.exists() and time.time() - LAST_PUBLISHED.stat().st_mtime < OPEN_SECONDS:
        return False
    # The active server can write the record before this one hears of that decision, so the first doubt opens the gate.
    for member in other_members(status):
        served = app_of(member, app)
        if served.get("state") == "up" and served.get("wanted") and not member["stopping"]:
            return bool(status["quorum"])
    return False


def update_gate(app: str) -> None:
    with suppress(Failure):
        status = read_status(MAX_STATUS_SECONDS)
        if is_published(status, app):
            record_publication()
        elif may_close(status, app):
            return GATE_CLOSED.touch()
    GATE_CLOSED.unlink(missing_ok=True)


def keep_gate(app: str) -> None:
    """Decides again at each of picored's events. The timer would refuse the visitors of a failover for up to a minute."""
    while True:
        with subprocess.Popen(["picored", "events", "--follow", "--json"], stdout=subprocess.PIPE, bufsize=0) as events:
            assert events.stdout
            while not select.select([events.stdout], [], [], GATE_INTERVAL_SECONDS)[0] or events.stdout.read(65536):
                update_gate(app)
        GATE_CLOSED.unlink(missing_ok=True)
        time.sleep(GATE_INTERVAL_SECONDS)


def start_gate() -> None:
    if is_running(GATE_UNIT):
        return
    # systemd removes the directory, and so opens the gate, however the process ends.
    properties = [f"RuntimeDirectory={GATE_CLOSED.parent.name}", f"BindsTo={PROXY_UNIT}", f"After={PROXY_UNIT}"]
    run("systemd-run", "--collect", f"--unit={GATE_UNIT}", *(f"-p{it}" for it in properties), PROGRAM, "keep-gate")


def is_ban_announced() -> bool:
    """Whether the other server says that its CrowdSec would ban this one."""
    with suppress(Failure):
        members = other_members(read_status(MAX_STATUS_SECONDS))
        return any(BAN_TAG.items() <= app_of(member, NAME).get("tags", {}).items() for member in members)
    return False
