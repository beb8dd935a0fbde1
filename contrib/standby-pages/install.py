"""The steps of `on` and `off` that run on each server."""

import json
import shutil
import time
from dataclasses import asdict
from pathlib import Path

from bans import describe_exemption, would_ban
from checks import DROP_IN, PICORED_CONFIG, check_states, drop_in_text, move_primary_mode, read_app
from common import CRAWL, HOME_LINK, NAME, PAGES, PROXY_UNIT, RUN, STATE, SUSPENDED, Failure, read_report, write_file
from crawl import MAX_CRAWL_SECONDS
from gate import GATE_UNIT
from host import PROGRAM, Config, find_certificate, find_special_rights, run, succeeds
from proxy import NGINX_CONFIG
from role import (
    CRAWL_UNIT,
    SETTINGS,
    STANDBY_SINCE,
    Settings,
    follow_role,
    locked,
    reload_picored,
    update_picored,
)

UNITS = Path("/etc/systemd/system")
TIMER = f"{NAME}-review.timer"
MAX_CRAWL_UNIT_SECONDS = MAX_CRAWL_SECONDS + 600
MAX_CHECK_SECONDS = 90

UNIT_FILES = {
    TIMER: """[Timer]
OnActiveSec=1s
OnUnitInactiveSec=1min
AccuracySec=1s
[Install]
WantedBy=timers.target
""",
    f"{NAME}-review.service": f"""[Unit]
After=picored.service
[Service]
Type=oneshot
ExecStart={PROGRAM} review
TimeoutStartSec=3min
SyslogLevel=notice
LogLevelMax=notice
""",
    CRAWL_UNIT: f"""[Unit]
StartLimitIntervalSec=0
[Service]
Type=oneshot
ExecStart={PROGRAM} run-crawler
TimeoutStartSec={MAX_CRAWL_UNIT_SECONDS}
SuccessExitStatus=SIGTERM
User={NAME}
Nice=10
MemoryMax=512M
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
ReadWritePaths={PAGES} {CRAWL}
SystemCallFilter=@system-service
""",
    PROXY_UNIT: f"""[Unit]
StartLimitIntervalSec=0
[Service]
Type=forking
Group={NAME}
RuntimeDirectory={NAME}
RuntimeDirectoryMode=0750
PIDFile={RUN}/nginx.pid
ExecStart=nginx -e stderr -c {NGINX_CONFIG}
ExecReload=nginx -e stderr -c {NGINX_CONFIG} -s reload
Restart=always
RestartSec=2
TimeoutStopSec=5
""",
}


def require_programs(config: Config, settings: Settings) -> None:
    if not shutil.which("nginx"):
        raise Failure("install nginx, after `systemctl mask nginx` so that it does not take your web server's ports")
    if not shutil.which("openssl"):
        raise Failure("install openssl")

    is_nginx_used = "nginx" in [unit.removesuffix(".service") for unit in [config.web_server, *config.units]]
    if settings.port == 443 and not is_nginx_used and succeeds("systemctl", "is-enabled", "nginx"):
        raise Failure("nginx.service could take your web server's ports at the next boot: run `systemctl mask --now nginx`")


def check_server(config: Config, settings: Settings) -> None:
    require_programs(config, settings)
    if not PICORED_CONFIG.exists() or not succeeds("systemctl", "is-active", "picored"):
        raise Failure("picored does not run here: finish the steps of `picored help standby`")
    rights = find_special_rights(config.other)
    if rights:
        raise Failure(rights)
    if would_ban(config.other):
        raise Failure(describe_exemption(config.other))
    if settings.port == 443:
        find_certificate(config)
    run("picored", "check", f"--replace={DROP_IN}=-", stdin=drop_in_text(read_app(config, settings.port), 1))


def install(config: Config, settings: Settings) -> None:
    require_programs(config, settings)
    # An allow list that the operator has just corrected would otherwise still let the crawl in.
    succeeds("systemctl", "reload", "--", config.web_server or config.units[0])
    # The gate would otherwise keep running the former script.
    succeeds("systemctl", "try-restart", GATE_UNIT)
    if not succeeds("id", NAME):
        run("useradd", "--system", "--user-group", "--home-dir=/nonexistent", "--shell=/usr/sbin/nologin", NAME)
    for name, text in UNIT_FILES.items():
        write_file(UNITS / name, f"# Written by `{NAME} on`.\n{text}")
    run("systemctl", "daemon-reload")
    write_file(SETTINGS, json.dumps(asdict(settings)))
    if PICORED_CONFIG.exists():
        with locked():
            update_picored(config, read_app(config, settings.port))
    run("systemctl", "enable", "--now", TIMER)


def prove_standby(config: Config) -> None:
    """Waits for the first crawl, and for picored's two checks to tell the saved pages from the application."""
    if SUSPENDED.exists():
        # The pages are missing for a known reason, which needs no further alert.
        STANDBY_SINCE.touch()
        SUSPENDED.unlink()
    is_proven = HOME_LINK.exists() and not read_report().delivery_problem
    follow_role(config)
    if not is_proven:
        run("systemctl", "start", CRAWL_UNIT, seconds=MAX_CRAWL_UNIT_SECONDS)
    report = read_report()
    if not HOME_LINK.exists():
        raise Failure(f"cannot save https://{config.site}/: {report.failure}. See `picored help readable`")
    if report.delivery_problem:
        raise Failure(report.delivery_problem)

    deadline = time.monotonic() + MAX_CHECK_SECONDS
    for app, state in {config.app: "up", f"{config.app}-primary": "down"}.items():
        while check_states().get(app) != state:
            if time.monotonic() > deadline:
                raise Failure(f"{app} is not {state} on the standby. Check a page that the application itself answers")
            time.sleep(1)


def uninstall(config: Config) -> None:
    with locked():
        units = [name for name in UNIT_FILES if (UNITS / name).exists()]
        if units:
            run("systemctl", "disable", "--now", *units)
            succeeds("systemctl", "reset-failed", *units)
        move_primary_mode(f"{config.app}-primary", config.app)
        for file in [SETTINGS, DROP_IN, *(UNITS / name for name in units)]:
            file.unlink(missing_ok=True)

        if STATE.exists():
            shutil.rmtree(STATE)
        try:
            reload_picored()
        finally:
            run("systemctl", "daemon-reload")
            if succeeds("id", NAME):
                run("userdel", NAME)
