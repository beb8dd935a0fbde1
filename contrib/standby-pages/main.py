"""The commands."""

import argparse
import fcntl
import json
import os
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict

from bans import describe_ban
from common import NAME, SITE_FILE, SUSPENDED, Failure, Site, read_report
from crawl import MAX_CRAWL_SECONDS, crawl_site
from gate import is_ban_announced, keep_gate
from host import PROGRAM, STANDBY_RUN, Config, find_port, is_active, read_config, run
from install import MAX_CRAWL_UNIT_SECONDS, check_server, install, prove_standby, uninstall
from role import CRAWL_UNIT, SETTINGS, Settings, describe_server, follow_role, read_settings, review, suspend

DEFAULT_MAX_URLS = 2000
QUESTION = """The standby saves what the site shows to its address, and passes visitors on from that address.
If the site trusts either server's address, everybody gets those rights. The web server's config shows no such rule,
but there may be one in an .htaccess file, the application, a plugin, a firewall or a VPN.
An exemption from CrowdSec's bans does not count.
Does {site} treat both servers' addresses like any stranger's? [yes/no]: """


@contextmanager
def no_takeover() -> Iterator[None]:
    """A takeover on either server tests this lock. It would otherwise wait for a check that is being renamed."""
    with (STANDBY_RUN / "takeover.lock").open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise Failure("a takeover or a setup is running: try again when it has ended") from error
        yield


def send_program(config: Config) -> None:
    script = 'cat >"$0.new" && chmod 755 "$0.new" && sync "$0.new" && mv "$0.new" "$0"'
    config.on_other("sh", "-c", script, PROGRAM, stdin=PROGRAM.read_text())


def confirm_no_special_rights(config: Config) -> None:
    if not sys.stdin.isatty():
        raise Failure("if the site treats both servers' addresses like any stranger's, add --no-special-rights")
    print(QUESTION.format(site=config.site), end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise Failure("nothing was turned on. Protect those pages with a login instead of an address, and try again")


def turn_on(config: Config, arguments: argparse.Namespace) -> None:
    if not is_active():
        raise Failure("run this on the active server, which `standby status` names")
    old = read_settings() if SETTINGS.exists() else None
    max_urls = arguments.max_urls or (old.max_urls if old else DEFAULT_MAX_URLS)
    settings = Settings(arguments.port or find_port(config), max_urls)
    as_json = json.dumps(asdict(settings))

    check_server(config, settings)
    send_program(config)
    config.on_other(PROGRAM, "check-standby", stdin=as_json)
    if not arguments.no_special_rights:
        confirm_no_special_rights(config)

    with no_takeover():
        print(f"Setting up {config.other} to answer on port {settings.port}, and saving the first pages.", flush=True)
        if not old:
            print(f"Expect an alert that {config.app} is down on that server, and its all-clear.", flush=True)
        try:
            install(config, settings)
            config.on_other(PROGRAM, "install", stdin=as_json)
            config.on_other(PROGRAM, "prove-standby", seconds=MAX_CRAWL_UNIT_SECONDS)
        except (Failure, OSError, KeyboardInterrupt):
            if not old:
                turn_off(config)
            raise
    print("Saved pages are on.")
    print_status(config)


def require_other(config: Config) -> None:
    """A server that returned with saved pages still on would make picored report a missing primary."""
    try:
        config.on_other("true")
    except Failure as failure:
        raise Failure(f"{config.other} does not answer. Wait for it, or add --only-here if it is gone for good") from failure


def turn_off(config: Config) -> None:
    # The standby comes first. If only that server had APP-primary, picored would report that there is no primary.
    if not is_active():
        uninstall(config)
    try:
        config.on_other("sh", "-c", 'test ! -e "$0" || { "$0" uninstall && rm "$0"; }', PROGRAM)
    except Failure as failure:
        raise Failure(f"saved pages are off only here. Run this again when {config.other} works: {failure}") from failure
    finally:
        if is_active():
            uninstall(config)
    print("Saved pages are off on both servers.")


def print_status(config: Config) -> bool:
    """Returns whether all is well."""
    read_settings()
    try:
        other = config.on_other(PROGRAM, "describe").strip()
    except Failure as failure:
        other = f"unknown\n  problem: {failure}"
    text = f"this server: {describe_server(config)}\n{config.other}: {other}"
    print(text)
    return "\n  problem: " not in text and "\n  last crawl: failed" not in text


def crawl_here(config: Config) -> None:
    if is_active():
        raise Failure("both servers are active: see `standby status`")
    if SUSPENDED.exists():
        raise Failure(SUSPENDED.read_text())
    follow_role(config)
    if is_ban_announced():
        raise Failure(describe_ban("the standby"))
    # A running crawl may already be past the page that the operator has just withdrawn.
    run("systemctl", "restart", CRAWL_UNIT, seconds=MAX_CRAWL_UNIT_SECONDS)
    if read_report().is_first:
        run("systemctl", "start", CRAWL_UNIT, seconds=MAX_CRAWL_UNIT_SECONDS)


def crawl_now(config: Config) -> None:
    read_settings()
    print(f"Crawling {config.site}, for at most {MAX_CRAWL_SECONDS // 60} minutes.", flush=True)
    if is_active():
        config.on_other(PROGRAM, "crawl-here", seconds=MAX_CRAWL_UNIT_SECONDS)
    else:
        crawl_here(config)


def check_standby(config: Config) -> None:
    if is_active():
        raise Failure("both servers are active: see `standby status`")
    with no_takeover():
        check_server(config, Settings(**json.load(sys.stdin)))


def install_other(config: Config) -> None:
    send_program(config)
    config.on_other(PROGRAM, "install", stdin=SETTINGS.read_text())


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=NAME, description="Keeps public pages readable: see `picored help readable`.")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    on = commands.add_parser("on", help="turn saved pages on for both servers; run it on the active one")
    on.add_argument("--no-special-rights", action="store_true", help="confirm that the site trusts neither server's address")
    on.add_argument("--port", type=int, help="the application's HTTP port, if it cannot be detected")
    on.add_argument("--max-urls", type=int, metavar="N", help=f"how many URLs to save (at first {DEFAULT_MAX_URLS})")
    off = commands.add_parser("off", help="turn them off on both servers, and delete them")
    off.add_argument("--only-here", action="store_true", help="leave out the other server, because it is gone for good")
    commands.add_parser("status", help="show what is saved, and exit with 1 if there is a problem")
    commands.add_parser("crawl", help="bring the saved pages up to date now, as a timer does every hour")

    arguments = parser.parse_args()
    if getattr(arguments, "port", None) not in (None, *range(1, 65536)):
        on.error("--port must be from 1 to 65535")
    if getattr(arguments, "max_urls", None) not in (None, *range(10, 20001)):
        on.error("--max-urls must be from 10 to 20000")
    return arguments


# For systemd, standby.sh and the other server.
INTERNAL_COMMANDS: dict[str, Callable[[Config], None]] = {
    "check-standby": check_standby,
    "crawl-here": crawl_here,
    "describe": lambda config: print(describe_server(config)),
    "follow-role": follow_role,
    "install": lambda config: install(config, Settings(**json.load(sys.stdin))),
    "install-other": install_other,
    "keep-gate": lambda config: keep_gate(config.app),
    "prove-standby": prove_standby,
    "review": lambda config: print(review(config), end=""),
    "suspend": lambda _: suspend(sys.stdin.read()),
    "uninstall": uninstall,
}


def prepare() -> Config:
    if os.geteuid() != 0:
        raise Failure("run this with sudo")
    if not PROGRAM.exists() or not PROGRAM.samefile(sys.argv[0]):
        raise Failure(f"install this file as {PROGRAM}, and run that")
    os.umask(0o022)
    os.environ["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    config = read_config()
    STANDBY_RUN.mkdir(mode=0o700, exist_ok=True)
    return config


def run_crawler() -> None:
    if os.geteuid() == 0:
        raise Failure(f"the crawler does not run as root: use `{NAME} crawl`")
    report = crawl_site(Site(**json.loads(SITE_FILE.read_text())), MAX_CRAWL_SECONDS)
    print(f"{report.urls} URLs are saved. {report.failure}")


def main() -> None:
    line = " ".join(sys.argv[1:])
    if line == "run-crawler":
        return run_crawler()
    if line in INTERNAL_COMMANDS:
        return INTERNAL_COMMANDS[line](prepare())

    arguments = parse_arguments()
    config = prepare()
    if arguments.command == "on":
        return turn_on(config, arguments)
    if arguments.command == "off":
        with no_takeover():
            if arguments.only_here:
                return uninstall(config)
            require_other(config)
            return turn_off(config)
    if arguments.command == "crawl":
        crawl_now(config)
    if not print_status(config):
        sys.exit(1)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as problem:
        names_server = str(problem).startswith((f"{NAME} on ", "standby on "))
        sys.exit(str(problem) if names_server else f"{NAME} on {socket.gethostname()}: {problem}")
    except KeyboardInterrupt:
        sys.exit(130)
