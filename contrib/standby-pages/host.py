"""Finds out how this server is set up: the standby's config and role, the application's port, and the certificate."""

import ipaddress
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from common import LIST_WEB_SERVER, Failure

PROGRAM = Path("/usr/local/bin/standby-pages")
STANDBY_PROGRAM = Path("/usr/local/bin/standby")
STANDBY_CONFIG = Path("/etc/standby.conf")
STANDBY_STATE = Path("/var/lib/standby")
STANDBY_RUN = Path("/run/standby")
MAX_COMMAND_SECONDS = 60
MAX_CONFIG_BYTES = 1_000_000

WEB_CONFIGS = ["/etc/nginx", "/etc/apache2", "/etc/httpd", "/etc/caddy"]
UNUSED_CONFIGS = re.compile(r"-available/|(~|\.(bak|orig|old|swp|dpkg-\w+))$")
ADDRESS_RULES = re.compile(
    r"\b(allow|require\s+ip|remote_ip|client_ip|remote_addr|set_real_ip_from|trusted_proxies|RemoteIP\w+Proxy)\b([^;]*)",
    re.IGNORECASE,
)
IGNORE_NEXT_LINE = "# standby-pages: harmless"
PROXIED_PORTS = re.compile(r"\b(?:proxy_pass|reverse_proxy|ProxyPass|server)\b.*(?:127\.0\.0\.1|localhost|\s):(\d+)")
CA_FILES = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]


def run(*command: str | Path, stdin: str = "", seconds: int = MAX_COMMAND_SECONDS) -> str:
    try:
        result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds)
    except FileNotFoundError as error:
        raise Failure(f"install {command[0]}") from error
    except subprocess.TimeoutExpired as error:
        raise Failure(f"{command[0]} has not finished within {seconds} s: try again") from error
    if result.returncode != 0:
        raise Failure(result.stderr.strip() or result.stdout.strip() or f"{command[0]} has failed")
    return result.stdout


def succeeds(*command: str | Path) -> bool:
    with suppress(Failure):
        run(*command)
        return True
    return False


def is_running(unit: str) -> bool:
    return run("systemctl", "show", "--value", "--property=ActiveState", unit).strip() in ("active", "activating")


@dataclass
class Config:
    """The keys of standby.conf that matter here."""

    site: str
    app: str
    other: str
    certificates: str
    web_server: str
    units: list[str]

    def on_other(self, *command: str | Path, stdin: str = "", seconds: int = MAX_COMMAND_SECONDS) -> str:
        # The commands share one connection, because `ufw limit ssh` refuses the sixth in 30 s.
        options = ["BatchMode=yes", "ConnectTimeout=5", "ServerAliveInterval=5", "ControlMaster=auto", "ControlPersist=10"]
        options.append(f"ControlPath={STANDBY_RUN}/ssh.{os.getpid()}")
        line = shlex.join(map(str, command))
        return run("ssh", *(f"-o{it}" for it in options), self.other, line, stdin=stdin, seconds=seconds)


def read_config() -> Config:
    if not STANDBY_PROGRAM.exists() or not STANDBY_CONFIG.exists():
        raise Failure("set up the standby first: see `picored help standby`")
    # Each command of that script checks the config. bash would run the second word of `SERVICE=shop shop-worker` as root.
    run(STANDBY_PROGRAM, "revision")

    script = 'source "$0" >&2; printf "%s\\0" "$SITE" "$APP" "$OTHER" "$CERTIFICATES" "$WEB_SERVER" "${SERVICE[@]}"'
    site, app, other, certificates, web_server, *units = run("bash", "-ec", script, STANDBY_CONFIG).split("\0")[:-1]
    try:
        ipaddress.ip_address(other)
    except ValueError as error:
        raise Failure(f"set OTHER in {STANDBY_CONFIG} to an IP address, and run `standby set-up`") from error
    return Config(site.lower(), app, other, certificates, web_server, units)


def is_active() -> bool:
    for directory in (STANDBY_RUN, STANDBY_STATE):
        with suppress(FileNotFoundError):
            return os.readlink(directory / "state").startswith("active:")
    return False


def was_copied_since_takeover() -> bool:
    """The standby records the number of each copy on the active server."""
    serial = STANDBY_STATE / "serial"
    return serial.is_symlink() and serial.lstat().st_mtime > (STANDBY_STATE / "state").lstat().st_mtime


def web_config_lines() -> Iterator[tuple[str, str]]:
    """The place and the text of each line in the web servers' configs, without comments."""
    for file in sorted(file for directory in WEB_CONFIGS for file in Path(directory).rglob("*")):
        if UNUSED_CONFIGS.search(str(file)) or not file.is_file() or file.stat().st_size > MAX_CONFIG_BYTES:
            continue
        lines = file.read_text(errors="replace").splitlines()
        for number, (previous, line) in enumerate(zip(["", *lines], lines, strict=False), 1):
            if previous.strip() != IGNORE_NEXT_LINE:
                yield f"{file}:{number}", line.partition("#")[0]


def grants_rights(line: str, address: str) -> bool:
    arguments = " ".join(rule[2] for rule in ADDRESS_RULES.finditer(line)).replace("\\.", ".")
    for word in re.findall(r"[0-9a-fA-F:./]+", arguments):
        # Apache also takes the first bytes of an address.
        if "." in word and address.startswith(word.rstrip(".") + "."):
            return True
        with suppress(ValueError):
            network = ipaddress.ip_network(word, strict=False)
            if network.prefixlen > 0 and ipaddress.ip_address(address) in network:
                return True
    return False


def find_special_rights(address: str) -> str:
    for place, line in web_config_lines():
        if grants_rights(line, address):
            remedy = "Take both servers out of that rule, and run `standby-pages on`: see `picored help readable`"
            return f"{place} trusts {address}, and so its visitors. {remedy}"
    return ""


def listening_ports(units: list[str]) -> set[int]:
    groups = run("systemctl", "show", "--value", "--property=ControlGroup", "--", *units).split()
    ports = set()
    for line in run("ss", "--no-header", "--listening", "--tcp", "--numeric", "--processes").splitlines():
        for pid in re.findall(r"pid=(\d+)", line):
            with suppress(OSError):
                if Path(f"/proc/{pid}/cgroup").read_text().strip().endswith(tuple(groups)):
                    ports.add(int(line.split()[3].rpartition(":")[2]))
    return ports


def find_port(config: Config) -> int:
    """The port at which the running application speaks HTTP, or 443 if it is the web server."""
    own = listening_ports(config.units)
    if 443 in own:
        return 443
    if "fpm" in config.units[0]:
        raise Failure(f"{config.units[0]} does not speak HTTP. {LIST_WEB_SERVER}")

    # A container's port belongs to no process of the service.
    proxied = {int(port) for _, line in web_config_lines() for port in PROXIED_PORTS.findall(line)}
    candidates = (own & proxied) or own or proxied
    if len(candidates) > 1:
        raise Failure(f"the application's HTTP port may be any of {sorted(candidates)}: name it with --port")
    if not candidates:
        raise Failure(f"{config.units[0]} is stopped, or listens on no TCP port. {LIST_WEB_SERVER}")
    return candidates.pop()


def find_certificate(config: Config) -> tuple[Path, Path]:
    """The newest certificate for the site and its key, as certbot, Caddy and lego name them."""
    if not config.certificates:
        raise Failure(f"set CERTIFICATES in {STANDBY_CONFIG}, and run `standby set-up`")
    directory = Path(config.certificates)
    pairs = [(file, file.with_name("privkey.pem")) for file in directory.rglob("fullchain.pem")]
    pairs += [(file, file.with_suffix(".key")) for file in directory.rglob("*.crt")]
    pairs = [(file, key) for file, key in pairs if file.exists() and key.exists()]

    for file, key in sorted(pairs, key=lambda pair: pair[0].stat().st_mtime, reverse=True):
        with suppress(Failure):
            if "does match" in run("openssl", "x509", "-noout", "-in", file, "-checkhost", config.site):
                return file, key
    raise Failure(f"{directory} needs a certificate for {config.site}: fullchain.pem and privkey.pem, or *.crt and *.key")


def find_ca_file() -> str:
    for file in CA_FILES:
        if Path(file).exists():
            return file
    raise Failure("install ca-certificates")
