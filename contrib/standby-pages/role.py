"""Keeps this server in line with its role, and reports on the saved pages. A timer and each takeover run this."""

import fcntl
import json
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from bans import describe_ban, would_ban
from checks import (
    DROP_IN,
    PICORED_CONFIG,
    Table,
    describe_check,
    drop_in_text,
    move_primary_mode,
    own_priority,
    read_app,
)
from common import (
    CRAWL,
    HOME_LINK,
    NAME,
    PAGES,
    PROXY_UNIT,
    SITE_FILE,
    STATE,
    SUSPENDED,
    Failure,
    Site,
    read_report,
    write_file,
)
from gate import is_ban_announced, record_publication, start_gate
from host import (
    PROGRAM,
    STANDBY_RUN,
    Config,
    find_ca_file,
    find_certificate,
    find_special_rights,
    is_active,
    is_running,
    run,
    succeeds,
)
from proxy import NGINX_CONFIG, nginx_config

# standby.sh takes this file as the sign that saved pages are on.
SETTINGS = Path("/etc/standby-pages.json")
RELOAD_PENDING = STANDBY_RUN / "pages-reload-pending"
STANDBY_SINCE = STATE / "standby-since"
CRAWL_UNIT = f"{NAME}-crawl.service"

CRAWL_INTERVAL_SECONDS = 3600
FAILED_CRAWL_INTERVAL_SECONDS = 900
# After a takeover, the new standby has this long to save the home page.
GRACE_SECONDS = 300
MAX_AGE_HOURS = 4
MAX_KEPT_DAYS = 7
MAX_FAILED_CRAWLS = 4


@dataclass
class Settings:
    port: int
    max_urls: int


def read_settings() -> Settings:
    if not SETTINGS.exists():
        raise Failure(f"saved pages are off: `{NAME} on` turns them on")
    return Settings(**json.loads(SETTINGS.read_text()))


@contextmanager
def locked() -> Iterator[None]:
    """Without this, the timer could start nginx on the application's port right after a takeover has stopped it."""
    with PROGRAM.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def delete_pages() -> None:
    run("systemctl", "stop", CRAWL_UNIT, PROXY_UNIT)
    for directory in (PAGES, CRAWL):
        if directory.exists():
            shutil.rmtree(directory)


def reload_picored() -> None:
    RELOAD_PENDING.touch()
    if is_running("picored"):
        run("picored", "reload")
    RELOAD_PENDING.unlink()


def update_picored(config: Config, app: Table) -> None:
    # The operator's check may have a token in its URL.
    has_changed = write_file(DROP_IN, drop_in_text(app, own_priority(), would_ban(config.other)), like=PICORED_CONFIG)
    has_changed |= move_primary_mode(config.app, f"{config.app}-primary")
    if has_changed or RELOAD_PENDING.exists():
        reload_picored()


def update_proxy(config: Config, settings: Settings, app: Table) -> None:
    run("install", "--directory", "--mode=750", f"--group={NAME}", STATE)
    run("install", "--directory", "--mode=700", f"--owner={NAME}", PAGES, CRAWL)
    if not STANDBY_SINCE.exists():
        STANDBY_SINCE.touch()

    # The crawler may have no access to the check's own file.
    roots = STATE / "roots.pem"
    has_changed = write_file(roots, Path(app["check"].get("ca_file") or find_ca_file()).read_text())
    site = Site(config.site, config.other, str(roots), settings.max_urls)
    write_file(SITE_FILE, json.dumps(asdict(site)))

    certificate = find_certificate(config) if settings.port == 443 else None
    text = nginx_config(site, describe_check(app), settings.port, certificate)
    if certificate:
        text += f"# A renewal changes this line, which causes a reload: {certificate[0].stat().st_mtime}\n"
    has_changed |= write_file(NGINX_CONFIG, text)
    if not succeeds("systemctl", "reload-or-restart" if has_changed else "start", PROXY_UNIT):
        # Otherwise the next run would see no change, and leave nginx with its old certificate.
        NGINX_CONFIG.unlink()
        raise Failure(f"nginx does not start on port {settings.port}: see `journalctl -u {NAME}`")


def is_crawl_due() -> bool:
    report = read_report()
    if SUSPENDED.exists():
        return False
    if not HOME_LINK.exists() or (report.is_first and (report.limit == "time" or report.failure)):
        return True
    interval = FAILED_CRAWL_INTERVAL_SECONDS if report.failure or report.delivery_problem else CRAWL_INTERVAL_SECONDS
    return not 0 <= time.time() - report.ended < interval


def follow_role(config: Config) -> None:
    with locked():
        settings = read_settings()
        if is_active():
            # When this server is the standby again, today's pages may long have been withdrawn.
            delete_pages()
            STANDBY_SINCE.unlink(missing_ok=True)
            update_picored(config, read_app(config, settings.port))
            record_publication()
            return
        # A replaced server gets picored only after `standby set-up`.
        if not PICORED_CONFIG.exists():
            return

        if 0 < read_report().oldest_check < time.time() - MAX_KEPT_DAYS * 86400:
            delete_pages()
        # picored comes first. Its former check would be passed on to the active server, and succeed.
        app = read_app(config, settings.port)
        update_picored(config, app)
        update_proxy(config, settings, app)
        start_gate()
        # If CrowdSec has come to the active server since `on`, the next crawl would get this server banned.
        if is_crawl_due() and not is_ban_announced():
            run("systemctl", "start", "--no-block", CRAWL_UNIT)


def suspend(reason: str) -> None:
    with locked():
        read_settings()
        if write_file(SUSPENDED, reason):
            delete_pages()


def find_pages_problem() -> str:
    report = read_report()
    remedy = f"Run `{NAME} crawl`"
    if report.failure:
        remedy = f"Correct this, and run `{NAME} crawl`: {report.failure}"
    elif report.limit == "time" and not report.is_first:
        remedy = f"The site is too slow for so many: run `{NAME} on --max-urls {max(report.urls // 4, 10)}`"

    if SUSPENDED.exists():
        return SUSPENDED.read_text()
    if not HOME_LINK.exists():
        return f"no pages are saved. {remedy}"
    if time.time() - (report.oldest_check or HOME_LINK.lstat().st_mtime) > MAX_AGE_HOURS * 3600:
        return f"saved pages are more than {MAX_AGE_HOURS} hours old. {remedy}"
    if report.failures_in_a_row >= MAX_FAILED_CRAWLS:
        return f"pages are missing, because each crawl fails. {remedy}"
    return report.delivery_problem


def find_problem(config: Config) -> str:
    # A rule that is added months later would give its rights to everybody who connects to the standby.
    rights = find_special_rights(config.other)
    if rights and is_active():
        with suppress(Failure):
            config.on_other(PROGRAM, "suspend", stdin=rights)

    try:
        follow_role(config)
    except (Failure, OSError) as failure:
        return rights or str(failure)
    if not rights and would_ban(config.other):
        return describe_ban(config.other)
    if rights or not STANDBY_SINCE.exists():
        return rights
    is_new = time.time() - STANDBY_SINCE.stat().st_mtime < GRACE_SECONDS
    return "" if is_new and not SUSPENDED.exists() else find_pages_problem()


def review(config: Config) -> str:
    """Tells picored of the problem, if there is one, and returns it."""
    problem = find_problem(config)
    if is_running("picored"):
        succeeds("picored", "beat", NAME, *(["--fail", f"--reason={' '.join(problem.split())}"] if problem else []))
    return problem


def describe_server(config: Config) -> str:
    problem = review(config)
    lines = ["active" if is_active() else "standby"]
    if not is_active():
        problem = problem or find_pages_problem()
        lines += describe_pages()
    if problem:
        lines.append(f"problem: {problem}")
    return "\n  ".join(lines)


def describe_pages() -> list[str]:
    report = read_report()
    lines = []
    if report.urls:
        checked = time.strftime("%F %T %Z", time.localtime(report.oldest_check))
        lines.append(f"saved: {report.urls} URLs with {report.size / 10**6:.1f} MB, all checked since {checked}")
    if report.failure:
        lines.append(f"last crawl: failed: {report.failure}")
    elif report.ended and not (report.is_first and report.limit == "time"):
        lines.append(f"last crawl: stopped at its limit of {report.limit}" if report.limit else "last crawl: complete")
    if is_running(CRAWL_UNIT):
        lines.append("a crawl is running")
    return lines
