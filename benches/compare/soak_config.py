"""The layouts of soak.py, and each server's config: the output of `picored init`, and up to four more handlers."""

import re
import subprocess
import uuid
from dataclasses import dataclass
from pathlib import Path

from agents import Picored, name
from network import Namespace, address
from soak_services import API_PORT, HUB, RECEIVERS_PORT, RECORD

DEFAULT_TTL = 60
API = f"{address(HUB)}:{API_PORT}"
RECEIVERS = f"http://{address(HUB)}:{RECEIVERS_PORT}"

# The drop-in of `picored init --refuse-connections`. Its braces are doubled, because additions are format strings.
REFUSE_FILE = Path(__file__).resolve().parents[2] / "examples/recipes/refuse.toml"
REFUSAL = REFUSE_FILE.read_text().replace("{", "{{").replace("}", "}}")

PAGER_AND_WEBHOOK = """
[[handler]]
name = "pager"
provider = "pagerduty"
on = ["app-*"]
api = "{receivers}"
token_file = "{directory}/pager.key"
allow_plaintext = true

[[handler]]
name = "hook"
provider = "webhook"
on = ["member-*", "app-*"]
url = "{receivers}/hook"
"""

ALERT_HANDLER = """
[[handler]]
name = "alert"
source = "file:{directory}/alert.js"
on = ["app-down"]
config = {{ url = "{receivers}/alert" }}

[[handler.http]]
allow = "{receivers}"
methods = ["POST"]
paths = ["/alert"]
allow_private = ["{hub}/32"]
"""

ROLLING_DEPLOY = """
[action.deploy]
command = ["{directory}/deploy", "{release_file}"]
arguments = ["{{word}}"]
timeout = "5m"
rolling = true

[[handler]]
name = "deploy"
source = "builtin:on-change"
values = ["release"]
actions = ["deploy"]
"""

ALERT_SCRIPT = """import {{ attributes, config }} from "picored";

export default async function (event) {{
  {filter}
  return await fetch(config.url, {{ method: "POST", body: `${{event.app}} is down on ${{event.member}}` }});
}}
"""
SKIP_MAINTENANCE = 'if (attributes(event).cause === "maintenance") return;'

# The release file has this text while a deploy restarts the website.
RESTARTING = "restarting"
DEPLOY_SCRIPT = f"""#!/bin/sh
echo {RESTARTING} >"$1"
sleep 3
echo "$2" >"$1"
"""

# Gives a daemon the boot id and the name server of its simulated machine. It runs in a mount namespace of its own.
MOUNT_SCRIPT = """
mount --bind "$1" /proc/sys/kernel/random/boot_id
mount --bind "$2" /etc/resolv.conf
shift 2
exec "$@"
"""


@dataclass(frozen=True)
class Layout:
    servers: frozenset[int]
    # The servers that are in the record while all are healthy. The others are backups.
    primaries: frozenset[int]

    @property
    def is_pair(self) -> bool:
        return len(self.servers) == 2


LAYOUTS = {
    "three": Layout(servers=frozenset({1, 2, 3}), primaries=frozenset({1, 2, 3})),
    "equal": Layout(servers=frozenset({1, 2}), primaries=frozenset({1, 2})),
    "backup": Layout(servers=frozenset({1, 2}), primaries=frozenset({1})),
}


def replace_line(config: str, pattern: str, line: str) -> str:
    changed, count = re.subn(f"(?m)^{pattern}$", lambda _: line, config)
    if count != 1:
        raise SystemExit(f"expected one line like `{pattern}` in the config from `picored init`, found {count}")
    return changed


class SoakPicored(Picored):
    """Owns the files of all servers. `additions` follows the output of `init` in each config."""

    def __init__(self, program: str, directory: Path, layout: Layout, ttl: int, additions: str) -> None:
        super().__init__(program, directory, "lan")
        self.layout, self.ttl, self.additions = layout, ttl, additions
        self.programs = dict.fromkeys(layout.servers, program)

        self._write("api.key", "key-of-tests\n")
        self._write("pager.key", "0123456789abcdef0123456789abcdef\n")
        self._write("resolv.conf", f"nameserver {address(HUB)}\n")
        self._write("alert.js", ALERT_SCRIPT.format(filter=SKIP_MAINTENANCE if layout.is_pair else ""))
        self._write("deploy", DEPLOY_SCRIPT, mode=0o700)

    def path(self, node: int, extension: str) -> Path:
        return self.directory / f"{name(node)}.{extension}"

    def configure(self, node: int, host: Namespace) -> None:
        result = subprocess.run(host.wrap(*self._init_command(node)), capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise SystemExit(f"`picored init` failed:\n{result.stdout}{result.stderr}")

        config = self.path(node, "toml").read_text()
        config = replace_line(config, "# state_dir = .*", f'state_dir = "{self.path(node, "state")}"')
        config = replace_line(config, "# admin_socket = .*", f'admin_socket = "{self.socket(node)}"')
        config = replace_line(config, "ttl = .*", f"ttl = {self.ttl}")
        # `init` offers these for a refusing server, but only at a terminal.
        if "builtin:refuse" in self.additions:
            config = re.sub("(?m)^(check = .*) }$", r"\1, overlap = true }", config)
            config = replace_line(config, "# interval = .*", 'interval = "1s"')
        if node not in self.layout.primaries:
            config = replace_line(config, "# rise = .*", "priority = 2")

        release_file = self.path(node, "release")
        config += self.additions.format(
            receivers=RECEIVERS, hub=address(HUB), directory=self.directory, release_file=release_file, name=name(node)
        )
        self.path(node, "toml").write_text(config)

        release_file.touch()
        self.renew_boot_id(node)

    def renew_boot_id(self, node: int) -> None:
        self.path(node, "boot_id").write_text(f"{uuid.uuid4()}\n")

    def release(self, node: int) -> str:
        """Returns the release that is deployed on the server, which is empty before the first deploy."""
        return self.path(node, "release").read_text().strip()

    def cli(self, node: int, *arguments: str) -> list[str]:
        return [self.programs[node], *arguments, "--config", str(self.path(node, "toml"))]

    def command(self, node: int) -> list[str]:
        files = [str(self.path(node, "boot_id")), str(self.directory / "resolv.conf")]
        return ["unshare", "--mount", "sh", "-ec", MOUNT_SCRIPT, "sh", *files, *self.cli(node, "run")]

    def application(self, node: int) -> list[str] | None:
        return None

    def _init_command(self, node: int) -> list[str]:
        command = [self.programs[node], "init", "--yes", "--try=no", "--name", name(node), "--publish", address(node)]
        command += ["--out", str(self.path(node, "toml")), "--key", str(self.directory / "key")]
        command += ["--expect", str(len(self.layout.servers))]
        command += [f"--seed={address(other)}" for other in sorted(self.layout.servers - {node})]
        command += ["--dns", "powerdns", "--dns-api", f"http://{API}", "--record", RECORD]
        command += ["--token-file", str(self.directory / "api.key"), "--chat", "ntfy", "--chat-url", f"{RECEIVERS}/chat"]

        # A pair has the check that `init` derives from the record.
        return command + (["--witness", API] if self.layout.is_pair else ["--check", "http://127.0.0.1/"])

    def _write(self, file_name: str, text: str, mode: int = 0o600) -> None:
        path = self.directory / file_name
        path.write_text(text)
        path.chmod(mode)
